extension QueryFragment {
    /// A condition with more alternatives counts as if it asked for all rows that the other conditions leave.
    private static let alternativesMax: Int = 16

    /// The rows of the relation that can change what this fragment gives. There are none if its conditions are never true.
    ///
    /// - Parameter results: what the fragment has given. If it wants the first rows of an order, later ones do not matter.
    package func probes(of relation: RelationID, results: [Delta] = []) -> [ShardProbe] {
        alternatives.compactMap { fragment in
            let access = RowAccess(fragment, key: [])
            if case .nothing = access.path { return nil }
            return ShardProbe(relation, ranges: access.ranges, last: lastKeys(of: results, access.order))
        }
    }

    /// One fragment for each operand of an OR, if only the operands name values of columns, as in `owner = 1 OR guest = 1`.
    private var alternatives: [QueryFragment] {
        guard nodes.count > 1, case .filter(let condition) = nodes[1].kind else { return [self] }
        let all: [Expression] = if case .and(let operands) = condition { operands } else { [condition] }
        for case .or(let operands) in all where operands.count <= Self.alternativesMax {
            let listed: Int = listedColumns
            let narrower: [QueryFragment] = operands.map { operand in
                var fragment: QueryFragment = self
                fragment.nodes[1].kind = .filter(.and(all + [operand]))
                return fragment
            }
            if narrower.allSatisfy({ $0.listedColumns > listed }) { return narrower }
        }
        return [self]
    }

    private var listedColumns: Int { RowAccess(self, key: []).ranges.values.count { $0.values != nil } }

    /// The keys of the last row that counts. Empty if the results are fewer than the fragment wants.
    private func lastKeys(of results: [Delta], _ order: [SortKey]) -> [(key: SortKey, value: Column)] {
        guard let top, top.limit > 0, !order.isEmpty, results.reduce(0, { $0 + $1.count }) >= top.limit else {
            return []
        }
        let last: Delta = SortedRows(results, by: top.orderBy)[top.limit - 1..<top.limit]
        return zip(order, top.orderBy).map { ($0, last.columns[$1.column]) }
    }
}
