/// When a client subscribes to a query, the node must send it each change of the answer. Running the query again after
/// every change is expensive. But if each row of the answer comes from one row of one relation, the query can be
/// applied to the relation's changes alone, which gives the changes of the answer without keeping any state.
///
/// This type recognises such queries, and applies them. Filters, projections and most row policies are of this kind.
/// Sub-queries are cut off as *parts*, whose results the caller computes and stores in ``known``.
package struct RowByRowQuery: Sendable {
    package let relation: RelationID
    /// The sub-queries, such as those of policies, under the names by which ``known`` has their rows.
    package let parts: [RelationID: QueryPlan.Part]
    package var known: [RelationID: [Delta]] = [:]
    /// The plan without the sub-queries in ``parts``.
    private let plan: QueryPlan
    /// Set if the query shows all rows, and only chooses these columns.
    private let chosen: [Int]?

    /// nil if the query is of another kind.
    ///
    /// - Parameter allowsAnyPart: whether sub-queries may join columns to the rows, and read whole relations. Otherwise
    ///   they must only test the rows, and name values. A join with a large relation is cheaper as a query that runs
    /// again.
    package init?(_ whole: QueryPlan, over relation: RelationID, allowsAnyPart: Bool) {
        guard whole.limit == nil, whole.offset == 0, whole.recursions?.isEmpty != false, whole.readsSystem != true,
            whole.isPlain
        else { return nil }
        var (plan, parts) = whole.cut(around: relation)
        var reached: Set<OperatorID> = []
        for node in plan.graph.nodes {
            let inputs: [Bool] = node.inputs.map(reached.contains)
            if node.kind == .scan(relation: relation) {
                guard reached.isEmpty else { return nil }
            } else if !inputs.contains(true) {
                continue
            } else if case .join(let join) = node.kind {
                let isOnOneSide =
                    inputs == [true, false] && join.kind != .full || inputs == [false, true] && join.kind == .inner
                guard isOnOneSide, allowsAnyPart || !join.kind.isWide else { return nil }
            } else if !node.kind.isRowByRow {
                return nil
            }
            reached.insert(node.id)
        }
        // A part, run as a query of its own, would not know that a violated expectation (a rule of data quality) holds
        // back a plain view inside it.
        let partsFit = parts.isEmpty || whole.inlined == nil && parts.values.allSatisfy { $0.plan.namesValues }
        guard reached.contains(plan.output), !plan.readsClock, allowsAnyPart || partsFit else { return nil }
        plan.orderBy = []
        self.relation = relation
        self.parts = parts
        self.plan = plan
        chosen = plan.graph.nodes.reduce(nil) { (columns: [Int]?, node: GraphNode) -> [Int]? in
            if node.id == plan.graph.nodes[0].id, node.kind == .scan(relation: relation) {
                return Array(node.types.indices)
            }
            guard let columns, case .project(let expressions) = node.kind else { return nil }
            let picked: [Int] = expressions.compactMap {
                if case .column(let index, _) = $0 { columns[index] } else { nil }
            }
            return picked.count == expressions.count ? picked : nil
        }.map { Array($0.prefix(plan.columns.count)) }
    }

    /// Whether the query shows all rows of the relation, with the relation's first columns unchanged and in order.
    package var isWhole: Bool { chosen == Array(plan.columns.indices) }

    package var types: [DataType] { plan.columns.map(\.type) }

    package var knownBytes: Int { known.values.joined().reduce(0) { $0 + $1.byteCount } }

    /// Whether these results of the sub-queries equal the results in ``known``.
    package func knows(_ results: [RelationID: [Delta]]) -> Bool {
        parts.allSatisfy { name, part in
            let difference: [Delta] = (known[name] ?? []).map { $0.negated() } + (results[name] ?? [])
            return Consolidation.consolidate(difference, types: part.plan.columns.map(\.type)).allSatisfy {
                $0.count == 0
            }
        }
    }

    /// Applies the query to rows or changes of the relation. The results may cancel each other.
    package func apply(_ rows: Delta) throws(QueryError) -> [Delta] {
        if let chosen {
            return [Delta(columns: chosen.map { rows.columns[$0] }, weights: rows.weights, count: rows.count)]
        }
        func results(of rows: Delta) throws(QueryError) -> [Delta] {
            guard rows.count > 0 else { return [] }
            var scans: [RelationID: [Delta]] = known
            scans[relation] = [rows]
            return try QueryRunner.run(plan, scans: scans).batches
        }
        guard rows.weights != nil else { return try results(of: rows) }
        return try results(of: rows.kept { rows.weight(at: $0) < 0 }.negated()).map { $0.negated() }
            + results(of: rows.kept { rows.weight(at: $0) > 0 })
    }

    /// Describes the rows of the relation that the query can show.
    package var probes: [ShardProbe] {
        let alternatives: [ShardProbe]? = plan.probes(of: relation, besideLeftJoinsWith: known)
        if let alternatives, alternatives.allSatisfy({ !$0.lists.isEmpty }) { return alternatives }
        return narrowedFragment?.probes(of: relation) ?? [ShardProbe(relation)]
    }

    /// Returns a fragment with which shards find at least the rows that the query shows, by a key or by one of these
    /// indexes. Returns nil if all rows must be read.
    package func fragment(indexes: [[SortKey]]) -> QueryFragment? {
        guard chosen == nil, let first: QueryFragment = narrowedFragment else { return nil }
        var nodes: [GraphNode] = [first.nodes[0]]
        if first.nodes.count > 1, case .filter = first.nodes[1].kind { nodes.append(first.nodes[1]) }
        return QueryFragment(nodes: nodes, wanted: first.wanted, indexes: indexes.isEmpty ? nil : indexes)
    }

    private var narrowedFragment: QueryFragment? {
        let (fragments, rest) = plan.split { $0 == relation }
        return fragments[relation].map { JoinLinks(rest).narrowed($0, of: relation, by: known) ?? $0 }
    }
}

extension QueryPlan {
    /// A part of a plan that can run as a query of its own.
    package typealias Part = (plan: QueryPlan, relations: [RelationID])

    /// Cuts off the largest parts of the plan that do not read `given`. In the remaining plan, a scan of a made-up name
    /// stands for each part.
    fileprivate func cut(around given: RelationID) -> (rest: QueryPlan, parts: [RelationID: Part]) {
        var read: [OperatorID: Set<RelationID>] = [:]
        for node in graph.nodes {
            read[node.id] = Set(node.inputs.flatMap { read[$0] ?? [] })
            if case .scan(let relation) = node.kind { read[node.id] = [relation] }
        }
        var rest: QueryPlan = self
        for (place, node) in graph.nodes.enumerated() {
            guard let own = read[node.id], !own.isEmpty, !own.contains(given) else { continue }
            rest.graph.nodes[place].kind = .scan(relation: RelationID("? \(node.id.rawValue)"))
            rest.graph.nodes[place].inputs = []
        }
        rest.graph.nodes = rest.nodes(upTo: output)
        var parts: [RelationID: Part] = [:]
        for node in rest.graph.nodes {
            guard case .scan(let name) = node.kind, name != given else { continue }
            let columns = node.types.map { ColumnSchema(name: "", type: $0) }
            let plan = QueryPlan(graph: Graph(nodes: nodes(upTo: node.id)), output: node.id, columns: columns)
            parts[name] = (plan, read[node.id]?.sorted() ?? [])
        }
        return (rest, parts)
    }

    /// Whether the plan restricts a column of any relation to a list of values.
    fileprivate var namesValues: Bool {
        split { _ in true }.fragments.values.contains {
            RowAccess($0, key: []).ranges.values.contains { $0.values != nil }
        }
    }

    private func nodes(upTo last: OperatorID) -> [GraphNode] {
        var needed: Set<OperatorID> = [last]
        for node in graph.nodes.reversed() where needed.contains(node.id) { needed.formUnion(node.inputs) }
        return graph.nodes.filter { needed.contains($0.id) }
    }
}
