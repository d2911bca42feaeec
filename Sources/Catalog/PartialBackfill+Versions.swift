// Transfers a partial backfill to new versions of its views. A partial backfill computes only some of a view's rows
// again, and it names operators by their ids. New versions have other ids, so this file pairs their operators with the
// old ones.

extension PartialBackfill {
    /// This partial backfill names the nodes of old versions. The result names those of their new versions, which take the rest
    /// from the old ones. nil unless both have the same plans.
    ///
    /// - Parameter views: the nodes of the new views, with those of the old ones.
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
