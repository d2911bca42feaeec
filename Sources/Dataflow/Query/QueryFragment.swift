/// A query such as `SELECT count(*) FROM orders WHERE paid` should not copy all orders to one place. A *fragment* is
/// the part of a query that is pushed down to the workers that keep the rows of one table or view. It runs on all of
/// them at once, so that only its results travel: the columns that are read, the sums of groups, or the first rows of
/// an order (a *top-n*).
///
/// ``QueryPlan/split(_:)`` below cuts fragments out of a plan, and ``FragmentRunner`` runs them.
package struct QueryFragment: Hashable, Sendable, Codable {
    /// The scan, then nodes that each have one input: the node before. Only the last may be an aggregate or a top-n.
    package var nodes: [GraphNode]
    /// The keys of committed rows that the query must not see, because its transaction has replaced them.
    package var hidden: HiddenKeys?
    /// If set, only the rows with these values count. The values are of a key, or of one column.
    package var wanted: HiddenKeys?
    /// The orders of the relation's indexes. nil for none.
    package var indexes: [[SortKey]]?
    /// Whether the fragment returns all rows that it has looked at, for `EXPLAIN ANALYZE`. nil means false.
    package var isAnalyzed: Bool?
    /// Whether each worker returns only a sample, each row with the number of rows that it stands for. nil means false.
    package var isSample: Bool?
    /// The roles whose limit of processor time the query counts against; see ``QueryPlan/shares``.
    package var shares: [RoleShare]?
    /// If set, only the rows of these vnodes (ranges of key hashes) count.
    package var vnodes: VNodeRows?

    /// The greatest limit for which a top-n is pushed down to the workers.
    static let topMax = 10_000

    /// Set if only the first rows of an order count.
    package var top: OperatorKind.TopN? { if case .topN(let top) = nodes[nodes.count - 1].kind { top } else { nil } }

    var hasGroups: Bool { if case .aggregate = nodes[nodes.count - 1].kind { true } else { false } }

    /// The columns of the relation that are read; nil means all.
    package var needed: Set<Int>? {
        var needed: Set<Int> = Set(vnodes?.columns ?? [])
        for node in nodes.dropFirst() {
            switch node.kind {
            case .filter(let condition): needed.formUnion(condition.columns)
            case .project(let expressions):
                return expressions.reduce(into: needed.union(hidden?.columns ?? [])) { $0.formUnion($1.columns) }
            case .aggregate(let aggregate):
                needed.formUnion(aggregate.groupBy + (hidden?.columns ?? []))
                return aggregate.calls.reduce(into: needed) { $0.formUnion($1.columnsRead) }
            default: return nil
            }
        }
        return nil
    }

    /// Translates the leading keys of an order of the fragment's results into columns of the relation.
    package func sources(of order: [SortKey]) -> [SortKey] {
        var finder: RangeFinder = RangeFinder(types: nodes[0].types)
        for case .project(let expressions) in nodes.map(\.kind) { finder.project(expressions) }
        return hasGroups ? [] : finder.sources(of: order)
    }

    /// Whether the results of each of the table's partitions are in this order already.
    package func followsArrival(_ order: [SortKey], in table: TableSchema) -> Bool {
        let (partition, offset): (Int, Int) = (table.columns.count, table.columns.count + 1)
        for key in sources(of: order) where key.column != partition {
            guard !key.descending, key.column == offset || key.column == offset + 1 else { return false }
            if key.column == offset { return true }
        }
        return false
    }

    /// Creates a fragment that returns some columns of at most `limit` rows, wherever it runs.
    package static func columns(_ columns: [Int], of types: [DataType], limit: Int) -> QueryFragment {
        let list: [Expression] = columns.map { .column($0, type: types[$0]) }
        let order: [SortKey] = list.indices.map { SortKey(column: $0, descending: false, nullsFirst: false) }
        let top: OperatorKind.TopN = OperatorKind.TopN(
            partitionBy: [], orderBy: order, limit: limit, emitsRowNumber: false, inputIsAppendOnly: true)
        let kinds: [OperatorKind] = [.scan(relation: ""), .project(list), .topN(top)]
        return QueryFragment(
            nodes: kinds.enumerated().map { place, kind in
                GraphNode(
                    id: OperatorID(place + 1), kind: kind, inputs: place == 0 ? [] : [OperatorID(place)],
                    types: place == 0 ? types : list.map(\.type), owner: "")
            })
    }

    /// The values that these columns must have for a row to be shown, as columns of one row; nil if the query does not
    /// fix all of them.
    package func values(of key: [Int]) -> [Column]? {
        guard nodes.count > 1, case .filter(let condition) = nodes[1].kind, !key.isEmpty else { return nil }
        var conditions = [condition]
        if case .and(let all) = condition { conditions = all }
        var values: [Int: Column] = [:]
        for case .call(let name, let operands, _) in conditions where name.hasPrefix("=(") && operands.count == 2 {
            for (column, literal) in [(operands[0], operands[1]), (operands[1], operands[0])] {
                guard case .column(let index, let type) = column, case .literal(let value, type) = literal else {
                    continue
                }
                let builder = ColumnBuilder(type: type, capacity: 1)
                builder.append(value)
                values[index] = builder.finish()
            }
        }
        let found = key.compactMap { values[$0] }
        return found.count == key.count ? found : nil
    }
}

extension QueryPlan {
    /// Whether the plan only reads the relation's row with this key, and computes nothing from it. Such a query is very
    /// quick.
    package func findsRow(in relation: RelationID, key: [Int]) -> Bool {
        guard let fragment = split({ $0 == relation }).fragments[relation], fragment.values(of: key) != nil,
            !key.contains(where: { fragment.nodes[0].types[$0].hasSeveralEncodings })
        else { return false }
        return fragment.nodes.dropFirst().allSatisfy { node in
            switch node.kind {
            case .filter(.and(let conditions)): conditions.count == key.count
            case .filter: key.count == 1
            case .project(let expressions): expressions.allSatisfy { if case .column = $0 { true } else { false } }
            default: false
            }
        }
    }

    /// Splits a plan into the parts that run where the rows are, by relation, and the rest, whose scans read the
    /// results of those parts.
    package func split(_ isKept: (_ relation: RelationID) -> Bool) -> (
        fragments: [RelationID: QueryFragment], rest: QueryPlan
    ) {
        var readers: [OperatorID: [GraphNode]] = [:]
        for node in graph.nodes { for input in node.inputs { readers[input, default: []].append(node) } }
        var (fragments, rest) = ([RelationID: QueryFragment](), self)
        var lastID: Int = graph.nodes.map(\.id.rawValue).max() ?? 0
        // The steps of a recursion read whole rows.
        guard recursions?.isEmpty ?? true else { return (fragments, rest) }
        for node in graph.nodes {
            guard case .scan(let relation) = node.kind, isKept(relation) else { continue }
            var chain = [node]
            var next = node.id == output ? [] : readers[node.id] ?? []
            while next.count == 1, next[0].kind.looksAtRowsAlone {
                chain.append(next[0])
                next = next[0].id == output ? [] : readers[next[0].id] ?? []
            }
            var fragment = QueryFragment(
                nodes: chain, hidden: hidden?[relation], wanted: wanted, isAnalyzed: isAnalyzed, isSample: isSample,
                shares: shares)
            var end = chain[chain.count - 1]
            let ids: (OperatorID, OperatorID) = (OperatorID(lastID + 1), OperatorID(lastID + 2))
            lastID += 2
            // The replacements for the chain's nodes, and for the node after the chain.
            var made: [OperatorID: [GraphNode]] = Dictionary(uniqueKeysWithValues: chain.map { ($0.id, []) })
            let last: OperatorID = end.id
            if next.count == 1, let split: SplitAggregate = SplitAggregate(next[0], inputTypes: end.types, ids: ids) {
                fragment.nodes.append(split.partial)
                (end, made[next[0].id]) = (split.partial, split.final)
            } else if let top: OperatorKind.TopN = top(behind: end, next) {
                fragment.nodes.append(
                    GraphNode(id: ids.0, kind: .topN(top), inputs: [end.id], types: end.types, owner: end.owner))
            }
            fragments[relation] = fragment
            guard isAnalyzed != true else { continue }
            (end.kind, end.inputs) = (.scan(relation: relation), [])
            made[last] = [end]
            rest.graph.nodes = rest.graph.nodes.flatMap { made[$0.id] ?? [$0] }
        }
        return (fragments, rest)
    }

    /// Returns a top-n for the node's rows, if its readers or the answer need only the first rows of an order.
    private func top(behind node: GraphNode, _ readers: [GraphNode]) -> OperatorKind.TopN? {
        var wanted: (order: [SortKey], count: Int)?
        if node.id == output, let limit, limit <= QueryFragment.topMax - offset {
            wanted = (orderBy, limit == 0 ? 0 : limit + offset)
        } else if readers.count == 1, case .topN(let top) = readers[0].kind, top.partitionBy.isEmpty,
            top.ranking == .rowNumber, top.limit <= QueryFragment.topMax
        {
            wanted = (top.orderBy, top.limit)
        }
        return wanted.map {
            OperatorKind.TopN(
                partitionBy: [], orderBy: $0.order, limit: $0.count, emitsRowNumber: false, inputIsAppendOnly: true)
        }
    }
}

extension OperatorKind {
    /// Whether the result for a row depends neither on other rows nor on which worker computes it.
    var looksAtRowsAlone: Bool {
        switch self {
        case .filter, .project: !expressions.contains { $0.callsSystem || $0.sleeps }
        default: false
        }
    }
}
