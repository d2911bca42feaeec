internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Finishes a `REPLAY` of a part of a view (a "slice") when the session that began it has failed. `REPLAY` computes a
/// view's rows again from the log, and stores a record in the catalog that blocks other changes of the view meanwhile.
/// Normally the client's session takes all steps and ends that record.
///
/// This background job watches the record. If no replay has been running for five seconds, the job reads from the
/// replay's journal which slice was asked for, and takes the remaining steps. If the session had not yet written the
/// journal, the job discards the replay.
struct ReplayWorkflow: Workflow {
    /// How long a record may exist without a running replay: before its client has started the replay, or after the
    /// replay is done.
    private static let timeout: Duration = .seconds(5)
    private static let interval: Duration = .seconds(1)

    static var record: (JobRecord) -> ReplayRecord? { \.replay }
    let sessions: Sessions
    let number: Int
    /// How long no replay was found. Only the time between steps counts, and there are no steps during a recovery.
    var idle: Duration = .zero

    mutating func advance(_ record: ReplayRecord, _: Catalog, _ version: Int64) async throws(SessionError) -> Wake {
        let services: CorrectionServices = sessions.services
        var mayReplay: Bool = await services.mayReplay
        for id in record.ids where !mayReplay {
            // If the view has stopped, the next try ends the record with that reason.
            do { mayReplay = try await services.isBeingBuilt(id) } catch { break }
        }
        idle = mayReplay ? .zero : idle + Self.interval
        guard record.state == .replaying, idle >= Self.timeout else { return .after(Self.interval) }
        idle = .zero
        do {
            if let work: SliceWork = try await services.journaledWork(of: record) {
                // The end of the record ends this job, and more steps follow it. A failure goes into the record.
                Task { [sessions] in await Self.takeOver(work, of: record, Action.Context(ofNode: sessions)) }
                return .after(Self.interval)
            }
            var ended: ReplayRecord = record
            ended.state = .discarded
            ended.head.note = "the replay was cut off before it began; run it again"
            try await services.change([.job(.replay(ended))], after: version)
        } catch { throw SessionError(any: error) }
        return .on(.catalog)
    }

    private static func takeOver(_ work: SliceWork, of record: ReplayRecord, _ context: Action.Context) async {
        let services: CorrectionServices = context.services
        do {
            _ = try await context.end(record) {
                while true {
                    let (catalog, version): (Catalog, Int64) = await services.catalog()
                    do {
                        return try await context.replay(work.partialBackfill, of: record, catalog, after: version)
                    } catch {
                        guard (error as? CoordinationError)?.code == .conflict else { throw error }
                    }
                    try await services.readControlLog()
                }
            }
            _ = try await context.replay(whole: work.whole, record.head.source)
        } catch {
            await services.noteFailure(of: record, SessionError(any: error).message)
        }
    }
}
