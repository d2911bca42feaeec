internal import SQL
internal import Coordination
internal import Dataflow

/// Only its session knows the slice of a partial replay, and ends its record. This ends the record if that session has failed.
struct ReplayWorkflow: Workflow {
    /// So long a record may be without a replay, before its client has asked for that or after it is done.
    private static let patience: Duration = .seconds(5)
    private static let interval: Duration = .seconds(1)

    let sessions: Sessions
    let number: Int
    /// Only the time between steps that have found no replay counts. There are no steps during a recovery.
    var idle: Duration = .zero

    /// The record that is due. nil if there is none.
    static func step(of release: Release, idle: Duration) -> Release? {
        guard release.state == .replaying, idle >= patience else { return nil }
        var ended: Release = release
        ended.state = .discarded
        ended.note = "it was cut off; run it again"
        return ended
    }

    mutating func advance(_ release: Release, _: Catalog, _ version: Int64) async throws(SessionError) -> Wake {
        idle = await sessions.coordinator.mayReplay ? .zero : idle + Self.interval
        guard let ended: Release = Self.step(of: release, idle: idle) else { return .after(Self.interval) }
        do throws(CoordinationError) {
            try await sessions.coordinator.change([.release(ended)], after: version)
        } catch { throw SessionError(error) }
        return .on(.catalog)
    }
}
