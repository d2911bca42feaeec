internal import Coordination
internal import Dataflow
internal import SQL

extension Survey {
    /// One cause for each relation whose failed rows hold back results of `relation`.
    func failedRows(holdingBack relation: Relation) -> [Cause] {
        guard measures.flows.values.contains(where: { $0.failedRows != nil }) else { return [] }
        return catalog.state.failureSources(of: relation).sorted().compactMap { id in
            guard let count: Int = flow(id).failedRows else { return nil }
            let rows: String = count == 1 ? "1 row has" : "\(count) rows have"
            return Cause(
                kind: .failedRows, subject: name(id),
                finding: "\(rows) failed in \(quoted(id)). The results that failed rows could change are held back.",
                advice: allows(.see(id))
                    ? "Query \(name(id))\(RelationID.deadSuffix), and correct or delete these rows."
                    : "Ask the owner of that relation to correct or delete these rows.")
        }
    }
}
