// A row that fails in a view, as on a division by zero, is set aside as a *dead letter* and is missing downstream.
// After a filter, the result is then only incomplete. But an aggregate or an outer join would be wrong, so their
// affected results are *held back*. This file analyses stored plans to find where rows can fail, and whose failed rows
// can hold back a view's results or be missing from them. Queries and diagnostic reports use the answers to point to
// the dead letters.

extension CatalogState {
    /// The relations whose failed rows can hold back results of a materialized view or a sink. That includes the
    /// relation itself, and the views that it reads.
    package func failureSources(of relation: Relation) -> Set<RelationID> {
        guard let last: OperatorID = relation.node else { return [] }
        // For each operator, `failed` has the relations in which its rows may have failed, and `holding` has the
        // relations whose failed rows may hold back its results.
        var failed: [OperatorID: Set<RelationID>] = [:]
        var holding: [OperatorID: Set<RelationID>] = [:]
        let all: [GraphNode] = nodes(upTo: [last])
        let owners: [OperatorID: RelationID] = Self.reportingRelations(of: all, relation.id)
        for node in all {
            let own: Set<RelationID> = node.kind.failsRows ? [owners[node.id] ?? node.owner] : []
            let inputs: [Set<RelationID>] = node.inputs.map { failed[$0] ?? [] }
            failed[node.id] = inputs.reduce(own) { $0.union($1) }
            var sources: Set<RelationID> = node.inputs.reduce([]) { $0.union(holding[$1] ?? []) }
            for port in node.kind.inputsThatChangeOtherRows { sources.formUnion(inputs[port]) }
            if case .join(let join) = node.kind, join.kind != .inner, join.kind != .semi { sources.formUnion(own) }
            if case .process(let process) = node.kind, process.stopsFailedKeys == true {
                sources.formUnion(inputs[0].union([owners[node.id] ?? node.owner]))
            }
            // Plans of version 0.6.0 computed the failing arguments of window functions, and values beside row numbers,
            // after the window or ranking step.
            if !own.isEmpty, followsNumbers(node) { sources.formUnion(own) }
            holding[node.id] = sources
        }
        return holding[last] ?? []
    }

    /// Whether a plan may go on without a row that a processor, a recursion, an aggregate or a window call has failed.
    func mayPassOverFailures(_ relation: Relation) -> Bool {
        // The operators whose rows may lack such a row.
        var lacking: Set<OperatorID> = []
        for node in nodes(upTo: Set([relation.node].compactMap(\.self))) {
            if case .process = node.kind { return true }
            if node.kind.inputsThatChangeOtherRows.contains(where: { lacking.contains(node.inputs[$0]) }) {
                return true
            }
            if node.inputs.contains(where: lacking.contains) || untracedFailures(in: node) != nil {
                lacking.insert(node.id)
            }
        }
        return false
    }

    /// Whether a materialized view, or one that it reads, can have dead letters.
    package func mayHaveDeadLetters(_ view: Relation) -> Bool {
        view.kind == .materializedView
            && nodes(upTo: Set([view.node].compactMap(\.self))).contains {
                $0.kind.failsRows || untracedFailures(in: $0) != nil
            }
    }

    /// The materialized views whose failed rows may be missing from this view, the nearest first.
    package func sourcesOfMissingRows(in view: RelationID) -> [RelationID] {
        guard let relation: Relation = self[view], relation.kind == .materializedView, let node = relation.node else {
            return []
        }
        return materializedViews(upTo: node).filter { self[$0].map(mayHaveDeadLetters) == true }
    }

    /// Whether an expression can fail rows on their way into a materialized view.
    package func mayFailRows(of view: Relation) -> Bool {
        view.kind == .materializedView
            && nodes(upTo: Set([view.node].compactMap(\.self))).contains(where: \.kind.failsRows)
    }

    /// Whether the operator reads the results of window functions, or numbered rows of a ranking.
    private func followsNumbers(_ reader: GraphNode) -> Bool {
        guard let input: GraphNode = reader.inputs.first.flatMap({ node($0) }) else { return false }
        switch input.kind {
        case .over: return true
        case .topN(let top): return top.emitsRowNumber && top.limit > 1
        default: return false
        }
    }

    /// Finds the nearest downstream view of each operator. A shared operator reports its errors there, whoever owns it.
    private static func reportingRelations(of nodes: [GraphNode], _ last: RelationID) -> [OperatorID: RelationID] {
        var found: [OperatorID: RelationID] = [:]
        for node in nodes.reversed() {
            if case .view(let view) = node.kind { found[node.id] = view.id }
            for input in node.inputs { found[input] = found[node.id] ?? last }
        }
        return found
    }
}

extension OperatorKind {
    package var failsRows: Bool {
        switch self {
        case .expand(let expand): expand.failsRows
        case .aggregate(let aggregate): aggregate.calls.failGroups
        case .filter, .project, .join: expressions.contains(where: \.failsRows)
        default: false
        }
    }

    /// The inputs on which a missing row leaves other rows wrong, and not only missing.
    fileprivate var inputsThatChangeOtherRows: [Int] {
        switch self {
        case .aggregate(let aggregate): aggregate.calls.isEmpty ? [] : [0]
        case .topN, .over, .session: [0]
        case .asOf: [1]
        case .join(let join): join.kind == .full ? [0, 1] : join.kind == .left || join.kind == .anti ? [1] : []
        case .lookup(let lookup): lookup.join.kind == .left ? [1] : []
        default: []
        }
    }
}
