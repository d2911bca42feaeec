// When a user corrects a few records of a table, most rows of its views stay right. A partial backfill is a plan that
// computes only the affected rows again and keeps the rest. That plan names the operators of the running views by id.
// If the views get new versions, their operators have other ids. This file pairs the new operators with the old ones,
// and rewrites the plan for the new versions.

extension PartialBackfill {
    /// Returns this plan with the operators of the new versions, which take the unaffected rows from the old versions.
    /// Returns nil unless the old and the new versions have the same operators.
    ///
    /// - Parameter views: maps the operator of each new view to the operator of its old version.
    package func carried(to views: [OperatorID: OperatorID], _ catalog: CatalogState) -> PartialBackfill? {
        let nodes: [OperatorID: GraphNode] = Dictionary(catalog.nodes.map { ($0.id, $0) }) { $1 }
        var (olds, news): ([OperatorID: OperatorID], [OperatorID: OperatorID]) = ([:], [:])
        var open: [(new: OperatorID, old: OperatorID)] = views.map { ($0.key, $0.value) }
        while let (new, old) = open.popLast() {
            guard new != old, olds[new] != old else { continue }
            guard olds.updateValue(old, forKey: new) == nil, news.updateValue(new, forKey: old) == nil,
                let first: GraphNode = nodes[new], let second: GraphNode = nodes[old], first.types == second.types,
                first.inputs.count == second.inputs.count, first.kind.withoutIDs == second.kind.withoutIDs
            else { return nil }
            open += zip(first.inputs, second.inputs).map { ($0, $1) }
        }
        var partialBackfill = PartialBackfill()
        for (new, old) in olds {
            partialBackfill.prefilters[new] = prefilters[old]
            if rests[old] != nil { partialBackfill.rests[new] = old }
        }
        return partialBackfill.rests.isEmpty ? nil : partialBackfill
    }
}

extension OperatorKind {
    /// The operator without the ids of the relations that it names.
    fileprivate var withoutIDs: OperatorKind {
        switch self {
        case .source: return .source(table: "")
        case .records: return .records(table: "")
        case .watermark: return .watermark(tables: [])
        case .view(let view): return .view(View(id: "", key: view.key))
        case .join(var join):
            join.leftExpiry?.sources = []
            join.rightExpiry?.sources = []
            return .join(join)
        case .asOf(var join):
            join.leftExpiry?.sources = []
            join.rightExpiry?.sources = []
            return .asOf(join)
        case .aggregate(var aggregate):
            aggregate.expiry?.sources = []
            aggregate.resultExpiry?.sources = []
            return .aggregate(aggregate)
        case .topN(var top):
            top.expiry?.sources = []
            return .topN(top)
        case .over(var over):
            over.expiry?.sources = []
            over.rowExpiry?.sources = []
            return .over(over)
        case .session(var session):
            session.expiry?.sources = []
            return .session(session)
        default: return self
        }
    }
}
