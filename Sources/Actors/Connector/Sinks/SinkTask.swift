package import Dataflow
package import Log

/// The committed changes of a sink's input.
package protocol SinkFeed: Sendable {
    /// The newest committed epoch.
    func newest() async throws(ConnectorError) -> SinkPoint

    /// Waits until there is a committed epoch after this one, or until the task is cancelled.
    func wait(after epoch: Epoch) async

    /// The net change after one epoch, up to another epoch or the newest one, and the end epoch.
    ///
    /// The changes are kept until later ones are requested.
    func changes(
        after epoch: Epoch, upTo end: SinkPoint?
    ) async throws(ConnectorError) -> (upTo: SinkPoint, changes: [Delta])
}

/// Sends a sink's changes to its target, independently of all views. ``SinkProgress`` decides each step.
///
/// While the target is slow or away, the epochs committed meanwhile wait as one net change. So they never take more
/// memory than the rows that the sink's input had and has.
package actor SinkTask {
    package nonisolated let sink: SinkDefinition
    private let target: any SinkTarget
    private let log: SinkLog
    private let feed: any SinkFeed
    private var progress: SinkProgress
    /// Of the batch that is on its way.
    private var changes: [Delta] = []
    /// It has stopped because another process has opened the sink's log.
    package private(set) var isFenced = false

    /// See ``SinkProgress/Settings``.
    package init(
        _ sink: SinkDefinition, target: any SinkTarget, log: SinkLog, feed: any SinkFeed, interval: Duration,
        netsBefore: Epoch = .min, backoff: Backoff = Backoff(first: .milliseconds(100), most: .seconds(15))
    ) {
        self.sink = sink
        self.target = target
        self.log = log
        self.feed = feed
        let settings = SinkProgress.Settings(
            writer: log.number, knowsArrival: target.knowsArrival, interval: interval, netsBefore: netsBefore,
            backoff: backoff)
        progress = SinkProgress(sink, last: log.last, settings: settings, now: MonotonicClock.nanoseconds)
    }

    package var status: ConnectorStatus { progress.status(now: MonotonicClock.nanoseconds) }

    /// Whether all changes up to an epoch are written.
    package func isComplete(upTo epoch: Epoch) -> Bool { progress.isComplete(upTo: epoch) }

    /// Runs until it is cancelled or fails for good, as when another process writes for the sink.
    package func run() async {
        while !Task.isCancelled, progress.step != .end {
            let outcome: SinkProgress.Outcome
            do throws(ConnectorError) {
                outcome = try await carryOut(progress.step)
            } catch {
                if Task.isCancelled { break }
                outcome = .failed(error)
            }
            progress.handle(outcome, now: MonotonicClock.nanoseconds)
            if !progress.hasBatch { changes = [] }
        }
        changes = []
    }

    private func carryOut(_ step: SinkProgress.Step) async throws(ConnectorError) -> SinkProgress.Outcome {
        switch step {
        case .open(let last): return .opened(hasArrived: try await target.open(last))
        case .look: return .looked(newest: try await feed.newest().epoch)
        case .release(let point): _ = try await feed.changes(after: point.epoch, upTo: point)
        case .wait(let epoch): await feed.wait(after: epoch)
        case .pause(let duration): await Doorbell().wait(atMost: duration)
        case .take(let epoch, let end, let nets):
            let (point, gross) = try await feed.changes(after: epoch, upTo: end)
            changes = nets ? netted(gross) : gross
            let count: Int64 = SinkBatch.count(changes)
            return .taken(upTo: point, count: count, gross: nets ? SinkBatch.count(gross) : count)
        case .prepare(let record):
            return .prepared(note: try await target.prepare(SinkBatch(record: record, changes: changes)))
        case .record(let record):
            do throws(LogError) {
                try await log.append(record)
            } catch {
                isFenced = error.code == .fenced
                throw ConnectorError(error)
            }
        case .publish(let record): try await target.publish(SinkBatch(record: record, changes: changes))
        case .end: break
        }
        return .done
    }

    /// The same changes without rows that cancel each other, within the budget of backlogs.
    private func netted(_ changes: [Delta]) -> [Delta] {
        let removes: Bool = changes.contains {
            $0.weights?.withValues(as: Int64.self) { $0.contains { $0 < 0 } } == true
        }
        guard removes else { return changes }
        let table = ViewTable(types: sink.columns.map(\.type), key: [], in: .backlog)
        for delta in changes {
            table.apply(delta, epoch: 0)
            table.forget(before: 0)
        }
        return table.backlog(asOf: 0)
    }
}
