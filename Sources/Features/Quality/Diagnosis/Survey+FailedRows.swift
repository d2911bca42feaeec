internal import Coordination
internal import Dataflow
internal import SQL

// The part of `EXPLAIN WHY` (which tells a user why a view lags) that reports failed rows. When a row's computation
// fails, as in a division by zero, the results that the row could change are held back, which makes a view look late.

extension Survey {
    /// One cause for each relation whose failed rows hold back results of `relation`.
    func failedRows(holdingBack relation: Relation) -> [Cause] {
        guard measures.flows.values.contains(where: { $0.failedRows != nil }) else { return [] }
        let holder: RelationID? = flow(relation.id).heldBy.flatMap { catalog[$0]?.expectation == nil ? $0 : nil }
        let sources: Set<RelationID> = catalog.state.failureSources(of: relation).union([holder].compactMap(\.self))
        return sources.sorted().compactMap { id in
            guard let count: Int = flow(id).failedRows else { return nil }
            let rows: String = count == 1 ? "1 row has" : "\(count) rows have"
            let effect: String =
                id == holder
                ? "It is not known which results these rows could change, so all results are held back."
                : catalog.state.readsCachedPlan(relation)
                    ? "A plan that CORRECT … KEEP ROWS has kept may treat failed rows as if they did not exist."
                    : "The results that failed rows could change are held back."
            return Cause(
                kind: .failedRows, subject: name(id),
                finding: "\(rows) failed in \(quoted(id)). \(effect)",
                advice: allows(.see(id))
                    ? "Query \(name(id))\(RelationID.deadSuffix), and correct or delete these rows."
                    : "Ask the owner of that relation to correct or delete these rows.")
        }
    }
}
