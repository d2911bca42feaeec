/// A query that joins a few orders with a large table of customers needs only the customers of these orders. This type
/// finds such *links* in a query's joins: pairs of columns through which the rows of one relation determine which rows
/// of another relation are needed.
///
/// The code that reads the relations asks it which relation to read next, and lets it narrow that relation's
/// ``QueryFragment`` (the part of the query that runs where the rows are kept) to the values found so far. The partners
/// can then be fetched by key or by index. The extensions at the end help to match integers of different widths.
package struct JoinLinks: Sendable {
    private typealias ColumnReference = (relation: RelationID, column: Int)

    /// Pairs of scanned columns. A row of `target` matters only if some row of `source` has the same value.
    private var links: [(source: ColumnReference, target: ColumnReference)] = []

    /// The relation whose first rows give the first rows of the answer. It is set if the answer has a limit, and its
    /// order begins with these columns of that relation.
    package private(set) var leader: (relation: RelationID, order: [SortKey])?

    /// A relation with more rows than this is not used to narrow other relations.
    private static let rowsMax: Int = 10_000

    package init() {}

    /// - Parameter plan: the rest of the plan, as ``QueryPlan/split(_:)`` returns it.
    package init(_ plan: QueryPlan) {
        // An open transaction's own rows are added later, so the values read here could be incomplete.
        guard plan.hidden == nil, plan.graph.nodes.count > 2 else { return }
        let nodes: [OperatorID: GraphNode] = Dictionary(plan.graph.nodes.map { ($0.id, $0) }) { first, _ in first }
        var readers: [OperatorID: Int] = [plan.output: 1]
        for input in plan.graph.nodes.flatMap(\.inputs) { readers[input, default: 0] += 1 }
        /// Traces a node's column back to the scan that it comes from. For a target, leaving out the scan's rows of a
        /// value must remove only the rows of that value from the node, and nothing from other nodes.
        func trace(_ id: OperatorID, _ column: Int, isTarget: Bool) -> ColumnReference? {
            guard let node: GraphNode = nodes[id], !isTarget || readers[id] == 1 else { return nil }
            var (port, column): (Int, Int) = (0, column)
            switch node.kind {
            case .scan(let relation): return (relation, column)
            case .filter: break
            case .project(let expressions):
                guard case .column(let index, _) = expressions[column].unwidened else { return nil }
                column = index
            case .aggregate(let aggregate) where column < aggregate.groupBy.count: column = aggregate.groupBy[column]
            case .topN(let top) where !isTarget && (!top.emitsRowNumber || column < node.types.count - 1): break
            case .topN(let top) where top.partitionBy.contains(column): break
            case .over(let over) where over.partitionBy.contains(column): break
            case .expand where column < nodes[node.inputs[0]]?.types.count ?? 0: break
            case .join(let join):
                let width: Int = nodes[node.inputs[0]]?.types.count ?? 0
                if column >= width { (port, column) = (1, column - width) }
                guard !isTarget || join.kind == .inner || port == 0 && join.kind != .full else { return nil }
            default: return nil
            }
            return trace(node.inputs[port], column, isTarget: isTarget)
        }
        for var key in plan.limit == nil ? [] : plan.orderBy {
            guard let place: ColumnReference = trace(plan.output, key.column, isTarget: true),
                place.relation == leader?.relation ?? place.relation
            else { break }
            key.column = place.column
            leader = (place.relation, (leader?.order ?? []) + [key])
        }
        for node in plan.graph.nodes {
            guard case .join(let join) = node.kind, join.kind != .full else { continue }
            let keys: [[Int]] = [join.leftKeys, join.rightKeys]
            for place in join.leftKeys.indices where !join.nullSafe.contains(place) {
                for side in join.kind == .inner || join.kind == .semi ? [0, 1] : [1] {
                    if let target: ColumnReference = trace(node.inputs[side], keys[side][place], isTarget: true),
                        let source: ColumnReference = trace(
                            node.inputs[1 - side], keys[1 - side][place], isTarget: false)
                    {
                        links.append((source, target))
                    }
                }
            }
        }
    }

    /// Narrows a relation's fragment by the results of the relations that were `read`. Returns nil if these do not
    /// help.
    package func narrowed(_ fragment: QueryFragment, of id: RelationID, by read: [RelationID: [Delta]])
        -> QueryFragment?
    {
        var best: (column: Int, values: Column)?
        for (source, target) in links where target.relation == id && fragment.top == nil {
            guard let rows: [Delta] = read[source.relation], let column: Int = fragment.source(of: target.column) else {
                continue
            }
            let (count, type): (Int, DataType) = (rows.reduce(0) { $0 + $1.count }, fragment.nodes[0].types[column])
            guard count <= Self.rowsMax, count < best?.values.count ?? .max else { continue }
            // NULL has no partner.
            best = (
                column,
                Column.concatenating(
                    rows.map { $0.columns[source.column].integers(as: type) } + [Column(nulls: 1, of: type)])
            )
        }
        guard let best else { return nil }
        var narrowed: QueryFragment = fragment
        narrowed.wanted = HiddenKeys([best.values], of: [best.column])
        return narrowed
    }

    /// Returns the relations whose rows determine which values of `column` are needed from the relation `id`.
    func sources(of column: Int, _ fragment: QueryFragment, of id: RelationID) -> [RelationID] {
        links.filter { $0.target.relation == id && fragment.source(of: $0.target.column) == column }
            .map(\.source.relation)
    }

    /// Chooses the relation to read next: a relation that can be narrowed, or else the relation that seems to give the
    /// fewest rows.
    package func next(
        among ids: [RelationID], _ fragments: [RelationID: QueryFragment], read: [RelationID: [Delta]]
    ) -> Int {
        guard !links.isEmpty, ids.count > 1 else { return 0 }
        let ranks: [Int] = ids.map { id in
            guard let fragment: QueryFragment = fragments[id] else { return 4 }
            if narrowed(fragment, of: id, by: read) != nil { return 0 }
            let ranges: [Int: ColumnRange] = RowAccess(fragment, key: []).ranges
            if fragment.top != nil || ranges.values.contains(where: { $0.values != nil }) { return 1 }
            return ranges.isEmpty ? 3 : 2
        }
        return ranks.indices.min { ranks[$0] < ranks[$1] } ?? 0
    }
}

extension QueryFragment {
    /// Returns the relation's column that a column of the results copies.
    fileprivate func source(of column: Int) -> Int? {
        var column: Int = column
        for node in isAnalyzed == true ? [] : nodes.reversed() {
            if case .aggregate(let aggregate) = node.kind {
                guard column < aggregate.groupBy.count else { return nil }
                column = aggregate.groupBy[column]
            } else if case .project(let expressions) = node.kind {
                guard case .column(let index, _) = expressions[column].unwidened else { return nil }
                column = index
            }
        }
        return column
    }
}

extension Expression {
    /// The expression without a cast of an integer to a wider type.
    package var unwidened: Expression {
        guard case .call(let name, let operands, _) = self,
            ["cast_integer(smallint)", "cast_bigint(smallint)", "cast_bigint(integer)"].contains(name)
        else { return self }
        return operands[0]
    }
}

extension Datum {
    /// Converts an integer to another width, and leaves other values as they are. Returns nil for NULL, and if the
    /// integer does not fit.
    func integer(as type: DataType) -> Datum? {
        let number: Int64
        switch self {
        case .null: return nil
        case .smallint(let small): number = Int64(small)
        case .integer(let small): number = Int64(small)
        case .bigint(let large): number = large
        default: return self
        }
        return switch type {
        case .smallint: Int16(exactly: number).map(Datum.smallint)
        case .integer: Int32(exactly: number).map(Datum.integer)
        default: .bigint(number)
        }
    }
}

extension Column {
    /// Converts integers to another width. Values that do not fit become NULL.
    func integers(as other: DataType) -> Column {
        guard type != other else { return self }
        let builder = ColumnBuilder(type: other, capacity: count)
        for row in 0..<count { builder.append(datum(at: row).integer(as: other) ?? .null) }
        return builder.finish()
    }
}
