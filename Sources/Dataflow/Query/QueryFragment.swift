/// The part of a query that can process the rows of one relation one by one. It runs on all workers at once, where the
/// rows are kept, so that only its results travel: the columns that are read, the sums of groups, the first rows of an
/// order.
package struct QueryFragment: Hashable, Sendable, Codable {
    /// The scan, then nodes that each have one input: the node before.
    package var nodes: [GraphNode]
    /// How rows may be combined, if only aggregates read them.
    package var combine: OperatorKind.Combine?

    /// The most rows for which each worker finds the first rows of an order itself.
    static let topMax = 10_000

    /// The columns of the relation that are read; nil means all.
    package var needed: Set<Int>? {
        var needed: Set<Int> = []
        for node in nodes.dropFirst() {
            switch node.kind {
            case .filter(let condition): needed.formUnion(condition.columns)
            case .project(let expressions): return expressions.reduce(into: needed) { $0.formUnion($1.columns) }
            default: return nil
            }
        }
        guard let combine else { return nil }
        return needed.union(combine.roles.indices.filter { combine.roles[$0] != .ignored })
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
    /// Whether the plan reads nothing of the relation but the row with this key, and works out nothing from it. Then it
    /// takes no time.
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
            var fragment = QueryFragment(nodes: chain)
            let end = chain[chain.count - 1]
            if next.count == 1, case .aggregate(let aggregate) = next[0].kind {
                fragment.combine = RowCombining.combine(
                    end.types, isAppendOnly: true, aggregate.groupBy, aggregate.calls)
            } else if end.id == output, let limit, limit <= QueryFragment.topMax - offset {
                let top = OperatorKind.TopN(
                    partitionBy: [], orderBy: orderBy, limit: limit + offset, emitsRowNumber: false,
                    inputIsAppendOnly: true)
                let id = OperatorID((graph.nodes.map(\.id.rawValue).max() ?? 0) + 1)
                fragment.nodes.append(
                    GraphNode(id: id, kind: .topN(top), inputs: [end.id], types: end.types, owner: end.owner))
            }
            fragments[relation] = fragment
            let made = Set(chain.map(\.id))
            rest.graph.nodes = rest.graph.nodes.compactMap { node in
                guard made.contains(node.id) else { return node }
                guard node.id == end.id else { return nil }
                var scan = node
                (scan.kind, scan.inputs) = (.scan(relation: relation), [])
                return scan
            }
        }
        return (fragments, rest)
    }
}

extension OperatorKind {
    /// Whether the result for a row depends neither on other rows nor on which worker computes it.
    fileprivate var looksAtRowsAlone: Bool {
        switch self {
        case .filter, .project: !expressions.contains { $0.callsSystem || $0.sleeps }
        default: false
        }
    }
}

/// Runs a fragment over the rows of one place, part by part.
package final class FragmentRunner {
    private let source: OperatorID
    private let worker: Worker?
    private let collector: RowCollector
    private let large = LargeBuffers()
    private let combiner: Combiner?
    private let types: [DataType]
    /// The number of rows at which to combine them.
    private var combinesAt = FragmentRunner.combineMin
    private static let combineMin = 4 * Delta.rowsMax

    /// `isCancelled` is asked before each batch and between the parts of long work. `room` counts large batches.
    package init(
        _ fragment: QueryFragment, in room: MemoryBudget.Share? = nil, isCancelled: @escaping () -> Bool = { false }
    ) throws(QueryError) {
        let end = fragment.nodes[fragment.nodes.count - 1]
        source = fragment.nodes[0].id
        types = end.types
        collector = RowCollector(types)
        combiner = fragment.combine.map { Combiner($0, types: end.types) }
        worker = fragment.nodes.count > 1 ? try RowCollector.worker(fragment.nodes, output: end.id, collector) : nil
        worker?.pause = { [collector, large, weak worker] in
            let bytes = large.byteCount
            if collector.error == nil, bytes > 0, let room, !room.set(collector.bytes + bytes) {
                collector.error = room.queryError
            }
            if collector.error == nil, isCancelled() { collector.error = .cancelled }
            if collector.error != nil { worker?.end() }
        }
        worker?.beginEpoch(watermarks: [:])
    }

    /// The size of the results so far.
    package var byteCount: Int { collector.bytes }

    package func push(_ rows: [Delta]) throws(QueryError) {
        large.counting {
            for delta in rows {
                if let worker { worker.push(delta, source: source) } else { collector.consume(delta) }
            }
        }
        if let error = collector.error { throw error }
        if combiner != nil, collector.count >= combinesAt {
            combine()
            combinesAt = max(collector.count * 2, Self.combineMin)
        }
    }

    package func finish() throws(QueryError) -> [Delta] {
        worker?.finishSources()
        if let error = collector.error { throw error }
        if combiner != nil { combine() }
        return collector.rows
    }

    private func combine() {
        guard let combiner, collector.count > 0 else { return }
        let all = collector.take()
        var weights: Column?
        if all.contains(where: { $0.weights != nil }) {
            weights = Column.concatenating(
                all.map { $0.weights ?? Column.repeating(.bigint(1), type: .bigint, count: $0.count) })
        }
        let whole = Delta(
            columns: types.indices.map { index in Column.concatenating(all.map { $0.columns[index] }) },
            weights: weights, count: all.reduce(0) { $0 + $1.count })
        for delta in combiner.combinedAll(whole) { collector.consume(delta) }
    }
}
