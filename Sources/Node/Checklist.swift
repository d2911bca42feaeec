internal import Commands
internal import Coordination
internal import Logging

/// Warns of two omissions that an operator would otherwise notice only after a loss or a leak: no backup was ever made,
/// or no user exists, so that anybody can connect. A background job looks for backups. The warnings appear in the
/// node's status, its metrics and its log output. Both are items of the checklist in docs/production.md.
final class Checklist: Sendable {
    private let runtime: NodeRuntime
    private let gate: Gate
    /// When the newest backup was made, in microseconds since 1970, or 0 if none was. nil until the log has been read.
    private let backupTime: Mutexed<Int64?> = Mutexed(nil)

    init(_ runtime: NodeRuntime, _ gate: Gate) {
        self.runtime = runtime
        self.gate = gate
    }

    /// One message for each omission, with the command that mends it.
    var openItems: [String] {
        var items: [String] = []
        if backupTime.with({ $0 }) == 0 {
            items.append(
                "no backup was ever made, so the records are lost if the log is. Schedule `dataprism backup create`")
        }
        if gate.isOpen {
            items.append(
                "there are no users, so every program that reaches the node may read and change all data. Run CREATE USER"
            )
        }
        return items
    }

    func append(to metrics: inout MetricsText) {
        metrics.gauge("open", "1 if the node asks for no log-in, because there are no users.", gate.isOpen ? 1 : 0)
        guard let time: Int64 = backupTime.with({ $0 }) else { return }
        metrics.gauge(
            "backup_time_seconds", "When the newest backup was made, in seconds since 1970. 0 if none was.",
            Double(time) / 1e6)
    }

    /// The job that reads the notes of backups from the log, so that the status never waits for the log. Once after the
    /// start, it writes the open items to `logger`.
    func order(telling logger: Logger?) -> JobOrder {
        let job = StatefulJob<Logger?>(logger) { [self] untold in
            guard await runtime.status(isBrief: true).isReady else { return .after(.milliseconds(500)) }
            let time: Int64
            do throws(CoordinationError) { time = try await runtime.backupNotes().map(\.time).max() ?? 0 } catch {
                // The error is not reported, because the node's status already shows an outage of the log.
                return .after(.seconds(10))
            }
            backupTime.with { $0 = time }
            if let logger: Logger = untold.take() { for item in openItems { logger.warning("\(item)") } }
            return .after(.seconds(time == 0 ? 10 : 60))
        }
        return JobOrder("checklist", job)
    }
}
