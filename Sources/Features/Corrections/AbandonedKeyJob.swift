internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Before Dataprism 0.7.0, `ADD PRIMARY KEY` ran as a background job that copied the table's records to a new topic of
/// the log. A cluster may be upgraded while such a job is running, and the new software cannot finish the job. This
/// workflow marks the job as failed, so that its client gets an answer. The job has left the table's own topic as it
/// is, so ending the job loses no record.
struct AbandonedKeyJob: Workflow {
    static var record: (JobRecord) -> FeatureRecord? { \.feature }
    let sessions: Sessions
    let number: Int

    mutating func advance(_ record: FeatureRecord, _ catalog: Catalog, _ version: Int64) async throws(SessionError)
        -> Wake
    {
        guard record.isRunning else { return .on(.catalog) }
        let refusal = SessionError(
            .execution, .objectNotInPrerequisiteState,
            "a release before 0.7.0 has begun this statement, and an upgraded node cannot finish it",
            hint:
                "Upgrade all nodes, drop the unfinished copy with_key_… if there is one, and run the statement again. "
                + "If the table has its key already, the rows that came during the copy are in its former topic.")
        var ended: FeatureRecord = record
        ended.state = .failed(refusal.failure)
        ended.head.note = refusal.message
        do { try await sessions.services.store { [ended] _ in .feature(ended) } } catch {
            throw SessionError(any: error)
        }
        return .on(.catalog)
    }
}
