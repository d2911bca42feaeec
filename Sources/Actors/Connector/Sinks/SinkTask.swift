package import Dataflow
package import Log
internal import Reading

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

    /// The changes after the last ones that were requested, which end with this epoch. Both stay as they are.
    func laterChanges(after epoch: Epoch) async throws(ConnectorError) -> [Delta]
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
    private var isNetted: Bool = false
    /// The skipped changes that it undoes (``SkippedRows``), until the log has them.
    private var undone: [UInt64] = []
    /// nil until a row of that batch is refused.
    private var corrections: SinkCorrections?
    /// The newest epoch that `corrections` knows, and when they may be read again, in nanoseconds.
    private var examined: (epoch: Epoch, until: Int64) = (.min, .min)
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

    package var status: ConnectorStatus {
        var status: ConnectorStatus = progress.status(now: MonotonicClock.nanoseconds)
        if !notes.isEmpty { status.notes = notes }
        return status
    }

    private var notes: [String] = []

    /// Whether all changes up to an epoch are written.
    package func isComplete(upTo epoch: Epoch) -> Bool { progress.isComplete(upTo: epoch) }

    /// Whether it has failed for good, as when another process writes for the sink.
    package var hasEnded: Bool { progress.step == .end }

    /// Runs until it is cancelled or has ended. The next call goes on from there.
    ///
    /// - Parameter skipped: see ``SinkOrders/skipped``.
    package func run(skipping skipped: String? = nil) async {
        progress.skipped = skipped
        while !Task.isCancelled, !hasEnded {
            let outcome: SinkProgress.Outcome
            do throws(ConnectorError) {
                outcome = try await carryOut(progress.step)
            } catch {
                outcome = Task.isCancelled && !error.isFinal ? .interrupted : .failed(error)
            }
            progress.handle(outcome, now: MonotonicClock.nanoseconds)
            if !progress.hasBatch { (changes, corrections, examined) = ([], nil, (.min, .min)) }
        }
    }

    private func carryOut(_ step: SinkProgress.Step) async throws(ConnectorError) -> SinkProgress.Outcome {
        switch step {
        case .open(let last):
            let hasArrived: Bool = try await target.open(last)
            notes = await target.notes()
            return .opened(hasArrived: hasArrived)
        case .look: return .looked(newest: try await feed.newest().epoch)
        case .release(let point): _ = try await feed.changes(after: point.epoch, upTo: point)
        case .wait(let epoch): await feed.wait(after: epoch)
        case .pause(let duration): await Doorbell().wait(atMost: duration)
        case .take(let epoch, let end, let nets):
            let left: [Delta] = try await logging { () async throws(LogError) in try await log.rows(leftAt: epoch) }
            let skipped: SkippedRows = try await skippedRows(undoneAt: end?.epoch)
            let (point, new) = try await feed.changes(after: epoch, upTo: end)
            let gross: [Delta] = left + new
            let withholds: Bool = skipped.areUndone(by: gross, sink)
            let nets: Bool = nets || !left.isEmpty || withholds
            (changes, isNetted) = (nets ? netted(gross) : gross, nets)
            let hashes: [UInt64] = withholds ? skipped.withhold(from: &changes, sink) : []
            undone = end == nil ? hashes : []
            let count: Int64 = SinkBatch.count(changes)
            return .taken(upTo: point, count: count, gross: nets ? SinkBatch.count(gross) : count)
        case .prepare(let record):
            if record.part != nil, !isNetted { (changes, isNetted) = (netted(changes), true) }
            return .prepared(note: try await target.prepare(SinkBatch(record: record, changes: changes)))
        case .record(let record) where !undone.isEmpty:
            try await logging { () async throws(LogError) in try await log.append(record, withholding: undone) }
            undone = []
        case .record(let record): try await logging { () async throws(LogError) in try await log.append(record) }
        case .publish(let record): try await target.publish(SinkBatch(record: record, changes: changes))
        case .examine(let record): return .examined(hasChanged: try await hasRefusedRowChanged(since: record.to.epoch))
        case .pass(let record, let place, .nextBatch):
            let rows: [Delta] = corrections?.changes(behind: refusal.row) ?? []
            try await logging { () async throws(LogError) in try await log.append(record, leaving: rows, at: place) }
        case .pass(let record, let place, .deadLetter):
            let letter: Delta = deadLetter
            let hash: UInt64? = sink.key.isEmpty ? SkippedRows.hashes(of: refusal.row, undone: false, sink).first : nil
            try await logging { () async throws(LogError) in
                try await log.append(record, deadLetter: letter, hash: hash, at: place)
            }
        case .end: break
        }
        return .done
    }

    private func logging<Value: Sendable>(_ work: () async throws(LogError) -> Value) async throws(ConnectorError)
        -> Value
    {
        do throws(LogError) {
            return try await work()
        } catch {
            isFenced = error.code == .fenced
            throw ConnectorError(error)
        }
    }

    // MARK: Refused rows

    /// How much of a row its dead letter has.
    private static let letterBytesMax: Int = 4 << 10
    /// Between two looks at the later changes lies so many times what the last one took.
    private static let examineShare: Int64 = 10

    private var refusal: SinkRefusal {
        guard let refusal = progress.refused?.refusal else { preconditionFailure("\(progress.step) without a refusal") }
        return refusal
    }

    private func skippedRows(undoneAt end: Epoch?) async throws(ConnectorError) -> SkippedRows {
        guard sink.key.isEmpty, !sink.isAppendOnly else { return SkippedRows() }
        return try await logging { () async throws(LogError) in try await log.skippedRows(undoneAt: end) }
    }

    private func hasRefusedRowChanged(since epoch: Epoch) async throws(ConnectorError) -> Bool {
        guard await log.byteCount(leftAt: epoch) < SinkLog.leftBytesMax else {
            throw ConnectorError(
                "more than \(SinkLog.leftBytesMax >> 20) MiB of one batch were refused; RESYNC begins anew")
        }
        if corrections?.hasChanged(refusal.row) == true { return true }
        let (began, newest): (Int64, Epoch) = (MonotonicClock.nanoseconds, try await feed.newest().epoch)
        guard newest > max(epoch, examined.epoch), began >= examined.until else { return false }
        let later: [Delta] = netted(try await feed.laterChanges(after: epoch))
        if corrections == nil { corrections = SinkCorrections(changes, of: sink) }
        corrections?.read(later)
        examined = (newest, began + (MonotonicClock.nanoseconds - began) * Self.examineShare)
        return corrections?.hasChanged(refusal.row) == true
    }

    /// The refused row as one of ``TableSchema/rowErrorColumns``.
    private var deadLetter: Delta {
        var row: [UInt8] = []
        let output = FormatOutput(columns: sink.columns, key: sink.key, hasRemovals: true, isMessages: false)
        JSONRecordFormat().writer(output)?.append(
            refusal.row.columns, row: 0, isRemoved: refusal.row.weight(at: 0) < 0, to: &row)
        let texts: [String] = [
            (refusal.isTooLarge ? SQLState.programLimitExceeded : .dataException).text,
            progress.refused?.message ?? "",
            String(decoding: row.prefix(Self.letterBytesMax), as: UTF8.self),
        ]
        return Delta(columns: texts.map { Column.repeating(.text($0), type: .text, count: 1) }, count: 1)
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
