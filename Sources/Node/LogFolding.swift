internal import Actors
internal import Coordination
internal import Log

/// Compresses the raw batches of an embedded log when the node is idle, or the disk gets full.
struct LogFolding: Job {
    /// Beyond this, appends compress their batches themselves. So a lasting load does no work twice.
    static let rawBytesMax: Int = 2 << 30

    let log: EmbeddedLog
    /// The clocks at the end of the last step.
    var last: (time: Int64, work: Int64)?

    mutating func step() async throws -> Wake {
        // Less than a quarter of a core.
        let isIdle: Bool =
            last.map { 4 * (ProcessClock.nanoseconds - $0.work) < MonotonicClock.nanoseconds - $0.time } ?? false
        defer { last = (MonotonicClock.nanoseconds, ProcessClock.nanoseconds) }
        guard isIdle || log.needsRoom else {
            _ = try await log.deleteUnusedFiles()
            return .after(.seconds(1))
        }
        // The short pause shows whether other work has begun.
        return .after(try await log.foldRawBatches() ? .milliseconds(20) : .seconds(1))
    }
}
