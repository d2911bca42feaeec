package import Dataflow
internal import Log

/// The committed changes of a sink's input.
package protocol SinkFeed: Sendable {
    /// The newest committed epoch.
    func newest() async throws(ConnectorError) -> SinkPoint

    /// Waits until there is a committed epoch after this one, or until the task is cancelled.
    func wait(after epoch: Int64) async

    /// The net change after one epoch, up to another epoch or the newest one, and the end epoch.
    ///
    /// The changes are kept until later ones are requested.
    func changes(
        after epoch: Int64, upTo end: SinkPoint?
    ) async throws(ConnectorError) -> (upTo: SinkPoint, changes: [Delta])
}

/// Sends a sink's changes to its target, independently of all views. It goes batch by batch, and tries each until it
/// has arrived.
///
/// While the target is slow or away, the epochs committed meanwhile wait as one net change. So they never take more
/// memory than the rows that the sink's input had and has.
package actor SinkTask {
    package nonisolated let sink: SinkDefinition
    private let target: any SinkTarget
    private let log: SinkLog
    private let feed: any SinkFeed
    /// The shortest time between two batches.
    private let interval: Duration
    private let stopBell = Doorbell()
    private var backoff: Backoff

    /// All changes up to here are written or pending. nil before the first.
    private var position: SinkPoint?
    private var pending: (batch: SinkBatch, stage: Stage)?
    private var isOpen = false
    /// When the last batch was taken, and when the target last had everything that was committed, in nanoseconds of the
    /// monotonic clock.
    private var taken: Int64 = .min
    private var complete: Int64
    private var isBehind = true
    private var state: ConnectorStatus

    /// The log's record of a batch.
    private var recorded: SinkRecord?

    /// How far a batch is.
    /// It has stopped because another process has opened the sink's log.
    package private(set) var isFenced = false

    private enum Stage {
        case taken, prepared, recorded
        /// It has arrived, but only this task knows that.
        case published
        /// Its publication has failed: it may have arrived or not.
        case doubtful
    }

    package init(
        _ sink: SinkDefinition, target: any SinkTarget, log: SinkLog, feed: any SinkFeed, interval: Duration,
        backoff: Backoff = Backoff(first: .milliseconds(100), most: .seconds(15))
    ) {
        self.sink = sink
        self.target = target
        self.log = log
        self.feed = feed
        self.interval = interval
        self.backoff = backoff
        recorded = log.last
        complete = MonotonicClock.nanoseconds
        state = ConnectorStatus(connector: sink.connector, state: .starting)
    }

    package var status: ConnectorStatus {
        var status = state
        status.lag = isBehind ? (MonotonicClock.nanoseconds - complete) / 1_000 : 0
        return status
    }

    /// Whether all changes up to an epoch are written.
    package func isComplete(upTo epoch: Int64) -> Bool { !isBehind && (position?.epoch ?? 0) >= epoch }

    /// Runs until it is stopped or cancelled, or until another process writes for the sink.
    package func run() async {
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.stepUntilStopped() }
            group.addTask { await self.stopBell.wait() }
            await group.next()
            group.cancelAll()
        }
    }

    private func stepUntilStopped() async {
        while !Task.isCancelled {
            do throws(ConnectorError) {
                try await step()
                // A batch that was tried in vain comes to its last step again and again.
                guard pending == nil else { continue }
                backoff.reset()
                state.state = .running
            } catch {
                if Task.isCancelled { break }
                state.lastError = error.message
                state.state = error.isFinal ? .stopped : .waiting
                if error.isFinal { return }
                state.restarts += 1
                await pause(backoff.next())
            }
        }
        state.state = .stopped
    }

    /// Ends the task for good.
    package nonisolated func stop() { stopBell.ring() }

    private func pause(_ duration: Duration) async {
        do {
            try await Task.sleep(for: duration)
        } catch {
            // Cancelled. The loop will notice.
        }
    }

    /// Does one step: it opens the target, continues the pending batch or takes the next one.
    private func step() async throws(ConnectorError) {
        guard isOpen else { return try await open() }
        if let (batch, stage) = pending {
            pending = try await bring(batch, from: stage)
            return
        }
        let after = position?.epoch ?? 0
        if try await feed.newest().epoch <= after {
            // No changes wait, so none need to be kept.
            if let position { _ = try await feed.changes(after: after, upTo: position) }
            isBehind = false
            await feed.wait(after: after)
            complete = MonotonicClock.nanoseconds
            isBehind = true
        }
        if taken != .min {
            let rest = interval - .nanoseconds(MonotonicClock.nanoseconds - taken)
            if rest > .zero { await pause(rest) }
        }
        if Task.isCancelled { return }
        let time = MonotonicClock.nanoseconds
        let (next, changes) = try await feed.changes(after: after, upTo: nil)
        if changes.isEmpty {
            complete = time
        } else {
            let record = SinkRecord(writer: log.number, from: position, to: next)
            pending = (SinkBatch(record: record, changes: changes), .taken)
            taken = time
        }
        position = next
    }

    /// Moves a batch to its next stage. nil once it has arrived.
    private func bring(
        _ batch: SinkBatch, from stage: Stage
    ) async throws(ConnectorError) -> (batch: SinkBatch, stage: Stage)? {
        var batch = batch
        switch stage {
        case .taken:
            batch.record.writer = log.number
            batch.record.note = try await target.prepare(batch)
            return (batch, .prepared)
        case .prepared:
            try await record(batch.record)
            return (batch, .recorded)
        case .recorded:
            do throws(ConnectorError) {
                try await target.publish(batch)
            } catch {
                pending = (batch, .doubtful)
                throw error
            }
            if !target.knowsArrival { return (batch, .published) }
        case .published:
            batch.record.note = SinkRecord.arrived
            try await record(batch.record)
        case .doubtful:
            guard try await target.open(batch.record) else { return (batch, .taken) }
        }
        complete = max(complete, taken)
        state.records += batch.changeCount
        return nil
    }

    private func record(_ record: SinkRecord) async throws(ConnectorError) {
        guard record != recorded else { return }
        do throws(LogError) {
            try await log.append(record)
        } catch {
            isFenced = error.code == .fenced
            throw ConnectorError(error)
        }
        recorded = record
    }

    private func open() async throws(ConnectorError) {
        let last = log.last
        if try await !target.open(last?.note == SinkRecord.arrived ? nil : last), let last {
            let (_, changes) = try await feed.changes(after: last.from?.epoch ?? 0, upTo: last.to)
            pending = (SinkBatch(record: last, changes: changes), .taken)
        }
        position = last?.to
        isOpen = true
    }
}
