package import Dataflow
package import Log
internal import Reading

// A sink writes the changes of a table or view (its *input*) to an external system (its *target*). This file has the
// task that runs one sink, and the feed from which it gets the changes. The task writes at its own pace, so a slow
// target does not hold up the views. It also handles the rows that the target refuses, which may be skipped and kept as
// *dead letters*.
//
// Changes come by *epoch*, a numbered step of the pipeline. To *net* changes means to drop the additions and removals
// that cancel each other.

/// Gives a ``SinkTask`` the committed changes of the sink's input. For a target that ``SinkTarget/awaitsRecord``, the
/// commit of the newest epoch may not be in the log yet.
package protocol SinkFeed: Sendable {
    /// The newest committed epoch.
    func newest() async throws(ConnectorError) -> SinkPoint

    /// Waits until there is a committed epoch after this one, or until the task is cancelled.
    func wait(after epoch: Epoch) async

    /// Waits until the log has the commit of an epoch that the feed has returned. Returns false if cancelled first.
    func waitForCommit(of epoch: Epoch) async -> Bool

    /// The net change after one epoch, up to another epoch or the newest one, and the end epoch.
    ///
    /// The changes are kept until later ones are requested.
    func changes(
        after epoch: Epoch, upTo end: SinkPoint?
    ) async throws(ConnectorError) -> (upTo: SinkPoint, changes: [Delta])

    /// Returns the changes after the last requested ones, which end with `epoch`. It takes and releases nothing.
    func laterChanges(after epoch: Epoch) async throws(ConnectorError) -> [Delta]

    /// Whether keys (in hash ranges called vnodes) have moved between workers since an epoch, or are about to. The
    /// changes of one key may then lie on several workers.
    func hasMoved(since epoch: Epoch) async -> Bool

    /// Calls `take` with the newest committed epoch, and keeps that epoch readable meanwhile. `take` makes each writing
    /// node take its changes up to that epoch, and returns their count.
    func holdingNewest(_ take: @Sendable (SinkPoint) async throws(ConnectorError) -> Int64)
        async throws(ConnectorError) -> (upTo: SinkPoint, count: Int64)
}

extension SinkFeed {
    package func waitForCommit(of epoch: Epoch) async -> Bool { true }

    package func hasMoved(since epoch: Epoch) async -> Bool { false }

    package func holdingNewest(_ take: @Sendable (SinkPoint) async throws(ConnectorError) -> Int64)
        async throws(ConnectorError) -> (upTo: SinkPoint, count: Int64)
    {
        let point: SinkPoint = try await newest()
        return (point, try await take(point))
    }
}

/// Writes a sink's changes to its target, batch by batch, without ever delaying the views.
///
/// ``SinkProgress`` decides each step, and this actor does the step's I/O: it takes changes from the ``SinkFeed``,
/// records batches in the ``SinkLog``, and calls the ``SinkTarget``. At most one batch is in flight.
///
/// While the target is slow or away, the epochs committed meanwhile wait as one net change. So they never take more
/// memory than the rows that the sink's input had and has.
package actor SinkTask {
    package nonisolated let sink: SinkDefinition
    private let target: any SinkTarget
    private let log: SinkLog
    private let feed: any SinkFeed
    private var progress: SinkProgress
    /// The changes of the batch in flight.
    private var changes: [Delta] = []
    private var isNetted: Bool = false
    /// The outcome of the next `publish` step, if that step has already run in parallel with `record`.
    private var published: Result<Void, ConnectorError>?
    /// The sink's definition with the columns of the batch in flight.
    private var shaped: SinkDefinition
    /// Whether the batch's rows have stayed on the nodes that write them, so that `changes` is empty.
    private var isAfar: Bool = false
    /// Whether the task returns before it begins another batch.
    private var isEnding: Bool = false
    /// The hashes of the skipped changes that the batch undoes (``SkippedRows``), until the log has them.
    private var undone: [UInt64] = []
    /// The keys of the dead letters that the batch sends again, until the log has them.
    private var resent: [String] = []
    /// Whether a user may have asked for dead letters to be sent again.
    private var retries: Bool = false
    /// Tracks later changes to the batch's rows. nil until the target refuses a row of the batch.
    private var corrections: SinkCorrections?
    /// The newest epoch that `corrections` covers, and the time in nanoseconds from which later changes may be read
    /// again.
    private var examined: (epoch: Epoch, until: Int64) = (.min, .min)
    /// Whether the target must be empty: the sink has written nothing yet, and was not told to take the target over.
    private var needsEmptyTarget: Bool
    /// Whether the task has stopped because another process has opened the sink's log.
    package private(set) var isFenced = false

    /// See ``SinkProgress/Settings``.
    package init(
        _ sink: SinkDefinition, target: any SinkTarget, log: SinkLog, feed: any SinkFeed, interval: Duration,
        netsBefore: Epoch = .min, arrivedUpTo: Epoch = .min,
        backoff: Backoff = Backoff(first: .milliseconds(100), most: .seconds(15))
    ) {
        (self.sink, shaped) = (sink, sink)
        self.target = target
        self.log = log
        self.feed = feed
        needsEmptyTarget =
            log.last == nil && sink.forgetsUpTo == nil && sink.options[ConnectorOption.takeOver.name] == "false"
        var settings = SinkProgress.Settings(
            writer: log.number, knowsArrival: target.knowsArrival, interval: interval, netsBefore: netsBefore,
            backoff: backoff)
        settings.arrivedUpTo = arrivedUpTo
        settings.hasSchema = target.hasSchema
        progress = SinkProgress(sink, last: log.last, settings: settings, now: MonotonicClock.nanoseconds)
    }

    package var status: ConnectorStatus {
        var status: ConnectorStatus = progress.status(now: MonotonicClock.nanoseconds)
        if !notes.isEmpty { status.notes = notes }
        return status
    }

    private var notes: [String] = []

    /// See ``SinkProgress/written`` and ``SinkProgress/pace``.
    package var reach: (written: SinkPoint?, pace: (rows: Int64, nanoseconds: Int64, last: Int64?)) {
        (progress.written, progress.pace)
    }

    /// Whether all changes up to an epoch are written.
    package func isComplete(upTo epoch: Epoch) -> Bool { progress.isComplete(upTo: epoch) }

    /// See ``SinkProgress/arrivedUpTo``.
    package var arrivedUpTo: Epoch { progress.arrivedUpTo }

    /// Whether the task has failed for good, for example because another process writes for the sink.
    package var hasEnded: Bool { progress.step == .end }

    /// Makes ``run(skipping:retries:stepped:)`` return once no batch is in flight, or once that batch fails.
    package func endSoon() { isEnding = true }

    /// Whether a batch is on its way, and has not failed.
    package var isWriting: Bool {
        if case .pause = progress.step { false } else { progress.hasBatch && !hasEnded }
    }

    /// Runs until it is cancelled or has ended. The next call goes on from there.
    ///
    /// - Parameter skipped: see ``SinkOrders/skipped``.
    /// - Parameter stepped: called after each step.
    package func run(skipping skipped: String? = nil, retries: Bool = false, stepped: @Sendable () -> Void = {}) async {
        self.retries = retries
        progress.skipped = skipped
        while !Task.isCancelled, !hasEnded, !isEnding || isWriting {
            let outcome: SinkProgress.Outcome
            do throws(ConnectorError) {
                outcome = try await carryOut(progress.step)
            } catch {
                outcome = Task.isCancelled && !error.isFinal ? .interrupted : .failed(error)
            }
            progress.handle(outcome, now: MonotonicClock.nanoseconds)
            if !progress.hasBatch { (changes, corrections, examined) = ([], nil, (.min, .min)) }
            stepped()
        }
    }

    private func carryOut(_ step: SinkProgress.Step) async throws(ConnectorError) -> SinkProgress.Outcome {
        switch step {
        case .open(let last):
            try await checkEmptyTarget()
            let hasArrived: Bool = try await target.open(last)
            notes = await target.notes()
            return .opened(hasArrived: hasArrived)
        case .look: return .looked(newest: try await feed.newest().epoch)
        case .release(let point): _ = try await feed.changes(after: point.epoch, upTo: point)
        case .wait(let epoch): await feed.wait(after: epoch)
        case .pause(let duration): await AsyncSignal().wait(atMost: duration)
        case .take(let epoch, let end, let nets): return try await take(after: epoch, upTo: end, nets: nets)
        case .prepare(let record):
            // The first rows may come long after the sink was opened.
            try await checkEmptyTarget()
            if isAfar, await (target as? SinkWriters)?.hasRows(upTo: record.to.epoch) != true {
                _ = try await take(after: record.from?.epoch ?? 0, upTo: record.to, nets: false)
            }
            // Netting would move the events of slices that have arrived.
            if record.part != nil, !isNetted, shaped.isOrdered != true { (changes, isNetted) = (netted(changes), true) }
            return .prepared(note: try await target.prepare(SinkBatch(record: record, changes: changes)))
        case .record(let record)
        where target.awaitsRecord && record.note != SinkRecord.arrived && published == nil && undone.isEmpty
            && resent.isEmpty:
            try await recordAndPublish(record)
        case .record(let record): try await append(record)
        case .publish(let record):
            if let outcome = published.take() {
                try outcome.get()
            } else {
                try await target.publish(SinkBatch(record: record, changes: changes))
            }
            // The target's columns may have changed since the target was opened.
            notes = await target.notes()
        case .examine(let record): return .examined(hasChanged: try await hasRefusedRowChanged(since: record.to.epoch))
        case .pass(let record, let place, .nextBatch):
            let rows: [Delta] = corrections?.changes(behind: refusal.row) ?? []
            try await logging { () async throws(LogError) in try await log.append(record, leaving: rows, at: place) }
        case .pass(let record, let place, .deadLetter):
            let letter: Delta = deadLetter
            let hash: UInt64? = SkippedRows.hashes(of: refusal.row, undone: false, shaped).first
            try await logging { () async throws(LogError) in
                try await log.append(record, deadLetter: letter, row: refusal.row, hash: hash, at: place)
            }
        case .end: break
        }
        return .done
    }

    private func checkEmptyTarget() async throws(ConnectorError) {
        guard needsEmptyTarget, let found: String = try await target.foreignData() else { return }
        throw ConnectorError(Self.refusal(ofForeignData: found) + ", or say ALTER SINK … RESYNC")
    }

    /// Returns the error message for a target that has others' data. `found` is from ``SinkTarget/foreignData()``.
    static func refusal(ofForeignData found: String) -> String {
        "\(found) that this sink has not written, and could overwrite or delete. Remove them, or name another target. "
            + "To write there anyway, create the sink with take_over = true"
    }

    /// Appends a batch's record to the sink's log, once the batch's last epoch is committed. The log must not name an
    /// uncommitted epoch, because after a crash that epoch's number could stand for other records.
    private func append(_ record: SinkRecord) async throws(ConnectorError) {
        guard await feed.waitForCommit(of: record.to.epoch) else { throw ConnectorError("the sink has stopped") }
        try await logging { () async throws(LogError) in
            guard !undone.isEmpty || !resent.isEmpty else { return try await log.append(record) }
            try await log.append(record, withholding: undone, sending: resent)
        }
        (undone, resent) = ([], [])
        needsEmptyTarget = false
    }

    private func recordAndPublish(_ record: SinkRecord) async throws(ConnectorError) {
        let recording = Task<ConnectorError?, Never> {
            do throws(ConnectorError) {
                try await append(record)
                return nil
            } catch {
                return error
            }
        }
        var batch = SinkBatch(record: record, changes: changes)
        batch.isRecorded = Task { await recording.value == nil }
        let failure: ConnectorError? = await withTaskCancellationHandler {
            do throws(ConnectorError) { published = .success(try await target.publish(batch)) } catch {
                published = .failure(error)
            }
            return await recording.value
        } onCancel: {
            recording.cancel()
        }
        if let failure { throw failure }
    }

    private func take(after epoch: Epoch, upTo end: SinkPoint?, nets: Bool) async throws(ConnectorError)
        -> SinkProgress.Outcome
    {
        let left: [Delta] = try await logging { () async throws(LogError) in try await log.rows(leftAt: epoch) }
        let skipped: SkippedRows = try await skippedRows(undoneAt: end?.epoch)
        let wanted: [SinkLetter] = try await letters(sentAt: end?.epoch)
        resent = []
        let writers: SinkWriters? = target as? SinkWriters
        if let writers, writers.hasNodes, end == nil, !nets, left.isEmpty, skipped.isEmpty, wanted.isEmpty,
            await !feed.hasMoved(since: epoch)
        {
            let (point, count) = try await feed.holdingNewest { (point) async throws(ConnectorError) in
                try await writers.take(after: epoch, upTo: point)
            }
            if await !feed.hasMoved(since: epoch) {
                (changes, isNetted, isAfar, undone, shaped) = ([], false, true, [], sink)
                return .taken(upTo: point, count: count, gross: count)
            }
        }
        await writers?.gather()
        let (point, new) = try await feed.changes(after: epoch, upTo: end)
        var parts: [Int64: [Delta]] = sink.byShape(new)
        let before: Int64? = progress.input(at: epoch)
        parts[sink.shape(of: before), default: []].insert(
            contentsOf: left.map(sink.with(input: before).withPlaces), at: 0)
        (shaped, isAfar) = (sink.with(input: point.input), false)
        let gross: [Delta] = sink.joined(parts, at: point.input)
        let withholds: Bool = sink.key.isEmpty && skipped.areUndone(by: gross, shaped)
        let nets: Bool = await feed.hasMoved(since: epoch) || nets || !left.isEmpty || withholds
        (changes, isNetted) = (nets ? netted(gross) : gross, nets)
        let hashes: [UInt64] = withholds ? skipped.withhold(from: &changes, shaped) : []
        undone = end != nil ? [] : sink.key.isEmpty ? hashes : skipped.undone(by: changes, shaped)
        let all: Int64 = SinkBatch.count(nets ? parts.values.flatMap { $0 } : changes)
        let gone: Set<UInt64?> = Set(undone)
        // A batch is identified by its last epoch, so dead letters are sent again only with a new epoch.
        let again: [SinkLetter] = wanted.filter { point.epoch > epoch && !gone.contains(SinkLetter.hash(in: $0.key)) }
        let rows: [Delta] = again.compactMap(\.row).map(shaped.withPlaces)
        if !rows.isEmpty { (changes, isNetted) = (netted(changes + rows), true) }
        resent = end == nil ? again.map(\.key) : []
        return .taken(upTo: point, count: SinkBatch.count(changes), gross: all + SinkBatch.count(rows))
    }

    /// Returns the dead letters that a new batch must send again. If `end` is given, returns the letters that were sent
    /// with the recorded batch which ends at that epoch.
    private func letters(sentAt end: Epoch?) async throws(ConnectorError) -> [SinkLetter] {
        guard retries || end != nil else { return [] }
        let all: [SinkLetter] = try await logging { () async throws(LogError) in try await log.letters() }
        guard end == nil else { return all.filter { $0.sentAt == end } }
        let wanted: [SinkLetter] = all.filter { $0.isWanted && $0.isOpen && $0.canBeSent(by: sink) }
        retries = !wanted.isEmpty
        return wanted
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

    /// The most bytes of a row's text that its dead letter keeps.
    private static let letterBytesMax: Int = 4 << 10
    /// The pause between two reads of the later changes is this many times the time that the last read took.
    private static let examineShare: Int64 = 10

    private var refusal: SinkRefusal {
        guard let refusal = progress.refused?.refusal else { preconditionFailure("\(progress.step) without a refusal") }
        return refusal
    }

    private func skippedRows(undoneAt end: Epoch?) async throws(ConnectorError) -> SkippedRows {
        guard !sink.isAppendOnly else { return SkippedRows() }
        return try await logging { () async throws(LogError) in try await log.skippedRows(undoneAt: end) }
    }

    private func hasRefusedRowChanged(since epoch: Epoch) async throws(ConnectorError) -> Bool {
        guard await log.byteCount(leftAt: epoch) < SinkLog.leftBytesMax else {
            throw ConnectorError(
                "more than \(SinkLog.leftBytesMax >> 20) MiB of one batch were refused; ALTER SINK … RESYNC writes all rows again"
            )
        }
        if corrections?.hasChanged(refusal.row) == true { return true }
        let (began, newest): (Int64, Epoch) = (MonotonicClock.nanoseconds, try await feed.newest().epoch)
        guard newest > max(epoch, examined.epoch), began >= examined.until else { return false }
        let shape: Int64 = sink.shape(of: progress.input(at: epoch))
        let later: [Delta] = netted(sink.byShape(try await feed.laterChanges(after: epoch))[shape] ?? [])
        if corrections == nil { corrections = SinkCorrections(changes, of: shaped) }
        corrections?.read(later)
        examined = (newest, began + (MonotonicClock.nanoseconds - began) * Self.examineShare)
        return corrections?.hasChanged(refusal.row) == true
    }

    /// The refused row as one of ``TableSchema/rowErrorColumns``.
    private var deadLetter: Delta {
        var row: [UInt8] = []
        let output = FormatOutput(columns: shaped.columns, key: shaped.key, hasRemovals: true, isMessages: false)
        JSONRecordFormat().writer(output)?.append(
            refusal.row.columns, row: 0, isRemoved: refusal.row.weight(at: 0) < 0, to: &row)
        let texts: [String] = [
            (refusal.isTooLarge ? SQLState.programLimitExceeded : .dataException).text,
            progress.refused?.message ?? "",
            String(decoding: row.prefix(Self.letterBytesMax), as: UTF8.self),
        ]
        return Delta(columns: texts.map { Column.repeating(.text($0), type: .text, count: 1) }, count: 1)
    }

    private func netted(_ changes: [Delta]) -> [Delta] { shaped.netted(changes) }
}
