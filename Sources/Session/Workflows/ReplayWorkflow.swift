internal import SQL
internal import Coordination
internal import Dataflow

/// A partial replay lives in the driver's memory, and its client ends its record. This ends the record if both have failed.
struct ReplayWorkflow: Workflow {
    /// So long a record may be without a replay, before its client has asked for that or after it is done.
    private static let patience: Duration = .seconds(5)

    let sessions: Sessions
    let number: Int
    var idleSince: ContinuousClock.Instant = .now

    /// The record that is due. nil if there is none.
    static func step(of release: Release, idle: Duration) -> Release? {
        guard release.state == .replaying, idle >= patience else { return nil }
        var ended: Release = release
        ended.state = .discarded
        ended.note = "it was cut off; run it again"
        return ended
    }

    mutating func advance(_ release: Release, _: Catalog, _ version: Int64) async throws(SessionError) -> Wake {
        if let view: RelationID = release.members.first?.new?.id,
            await sessions.coordinator.replayProgress(of: view) != nil
        {
            idleSince = .now
        }
        guard let ended: Release = Self.step(of: release, idle: .now - idleSince) else { return .after(.seconds(1)) }
        do throws(CoordinationError) {
            try await sessions.coordinator.change([.release(ended)], after: version)
        } catch { throw SessionError(error) }
        return .on(.catalog)
    }
}
