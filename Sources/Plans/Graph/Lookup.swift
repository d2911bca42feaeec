// A join of many tables, built as a chain of two-way joins, would store every intermediate result. A *multiway join*
// avoids that: it keeps each input in an index, and sends each changed row through a chain of *lookups* in the other
// indexes. This file has the settings of one lookup in a plan. It also converts a multiway join back into ordinary
// joins, for tracing where a row came from.

extension OperatorKind {
    /// Finds the partners of input 0's rows in input 1, which is an ``OperatorKind/index(key:)``. It keeps nothing.
    ///
    /// Output: the columns of both. See `docs/decisions/0101-multiway-joins.md`.
    package struct Lookup: Hashable, Sendable, Codable {
        /// An inner join on keys alone, or a left join on a unique key.
        package var join: Join
        /// Whether the lookup sees the index with the epoch's changes, or as it was before them.
        package var seesChanges: Bool
        /// Whether changes that undo each other are left out first.
        package var consolidates: Bool

        package init(_ join: Join, seesChanges: Bool, consolidates: Bool) {
            self.join = join
            self.seesChanges = seesChanges
            self.consolidates = consolidates
        }
    }

    /// The join of a join operator or of a lookup operator.
    package var anyJoin: Join? {
        switch self {
        case .join(let join): join
        case .lookup(let lookup): lookup.join
        default: nil
        }
    }
}

extension GraphNode {
    /// Turns the nodes of a multiway join into ordinary joins that give the same rows.
    package var withPlainJoins: GraphNode {
        var node: GraphNode = self
        switch kind {
        case .index(let key): node.kind = .exchange(key: key)
        case .lookup(let lookup): node.kind = .join(lookup.join)
        case .paths:
            node.kind = .exchange(key: [])
            node.inputs = [inputs[0]]
        default: break
        }
        return node
    }
}
