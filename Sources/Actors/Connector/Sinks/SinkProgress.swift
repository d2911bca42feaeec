package import Log

/// The state machine that decides what one sink does next. A sink writes the changes of a view to an external *target*
/// in batches, and each batch must arrive once, although the process or the target may fail at any step. So a batch is
/// *taken* from the workers that compute the view, *prepared* at the target, *recorded* in the sink's log, and only
/// then *published*. A batch ends at an *epoch*, a numbered step of the pipeline.
///
/// If the target refuses a batch, the machine writes ever smaller *parts* to find the bad row. It then waits at that
/// row, or *passes* it: the row is skipped, or left to the next batch.
///
/// This is a value without I/O: ``SinkTask`` carries out ``step``, and passes the outcome to ``handle(_:now:)``.
///
/// ```
/// open ──► look ──► take ──► prepare ──► record ──► publish ──► (record that it has arrived) ──► look
/// open ──the last batch may be missing──► take it again ──► prepare
/// look ──nothing new──► release ──► wait ──► take
/// publish ──it fails──► open ──► look, or prepare
/// publish ──rows are refused──► open, with the first half of them as the part
/// publish ──a part has arrived──► prepare, with the next part
/// publish ──one row is refused──► (examine) ──► pass ──► open, with the next part; or else pause ──► open
/// ```
/// A step that fails is tried again after a pause. Each part is recorded before it goes out, so after a crash no row
/// goes out together with other rows than before. A row is passed only right after a refusal, when it has surely not
/// arrived.
package struct SinkProgress: Sendable {
    package enum Step: Sendable, Equatable {
        /// Make the target ready, and ask whether this batch has arrived. Outcome: `opened`.
        case open(SinkRecord?)
        /// Find the newest committed epoch. Outcome: `looked`.
        case look
        /// Tell the workers that they need not keep the changes up to this point.
        case release(SinkPoint)
        /// Wait until a later epoch is committed.
        case wait(after: Epoch)
        case pause(Duration)
        /// Fetch the changes after an epoch, up to a point or else the newest one. If it `nets`, let the rows of
        /// different workers cancel each other. The rows that the batch before has left come with them. Outcome:
        /// `taken`.
        case take(after: Epoch, upTo: SinkPoint?, nets: Bool)
        /// Have the target prepare the changes that were taken. Outcome: `prepared`.
        case prepare(SinkRecord)
        /// Append to the sink's log.
        case record(SinkRecord)
        case publish(SinkRecord)
        /// Find out whether the refused row has changed since the end of its batch. Outcome: `examined`.
        case examine(SinkRecord)
        /// Append to the sink's log that the batch goes on without the refused row, which is at this place.
        case pass(SinkRecord, place: String, Disposition)
        /// The sink has failed for good.
        case end
    }

    /// What becomes of a refused row.
    package enum Disposition: Sendable, Equatable {
        case deadLetter
        /// The row is left to the next batch, where a later change corrects it.
        case nextBatch
    }

    package enum Outcome: Sendable {
        /// The step has succeeded and has no result.
        case done
        case opened(hasArrived: Bool)
        case looked(newest: Epoch)
        /// The batch adds or removes `count` rows. Before netting, there were `gross`.
        case taken(upTo: SinkPoint, count: Int64, gross: Int64)
        case prepared(note: String?)
        case examined(hasChanged: Bool)
        case failed(ConnectorError)
        /// The step was cancelled, and may or may not have taken effect.
        case interrupted
    }

    package struct Settings: Sendable {
        /// The number of the writer of the sink's log.
        package var writer: Int64
        /// See ``SinkTarget/knowsArrival``.
        package var knowsArrival: Bool
        /// See ``SinkTarget/hasSchema``.
        package var hasSchema: Bool = false
        /// The shortest time between two batches.
        package var interval: Duration
        /// A batch that begins before this epoch must be netted (opposite changes cancel). It may span a switch of the
        /// sink to another query, and equal rows of the two queries lie on different workers.
        package var netsBefore: Epoch
        package var backoff: Backoff
        /// See ``SinkProgress/arrivedUpTo``: what the task before this one has seen.
        package var arrivedUpTo: Epoch = .min

        package init(writer: Int64, knowsArrival: Bool, interval: Duration, netsBefore: Epoch, backoff: Backoff) {
            (self.writer, self.knowsArrival, self.interval) = (writer, knowsArrival, interval)
            (self.netsBefore, self.backoff) = (netsBefore, backoff)
        }
    }

    package private(set) var step: Step
    private var afterPause = Step.end
    private var settings: Settings
    /// The newest record of the sink's log.
    private var recorded: SinkRecord?
    /// All changes up to here are written or on their way. nil before the first.
    private var position: SinkPoint?
    /// The number of rows in the batch that is being written. nil between batches.
    private var pendingCount: Int64?
    /// When the last batch was taken, and when the target last had everything that was committed, in nanoseconds.
    private var taken: Int64?
    private var complete: Int64
    private var report: ConnectorStatus
    /// All changes up to here are at the target. nil before the first.
    package private(set) var written: SinkPoint?
    /// The rows of the batches that arrived at the first try, and the nanoseconds that these batches took. `last` is
    /// the time from the commit of the last batch's oldest changes to its arrival.
    package private(set) var pace: (rows: Int64, nanoseconds: Int64, last: Int64?) = (0, 0, nil)
    private var restartsBefore: Int64 = 0
    /// Whether the batch that ends at `position` has left rows to the next one.
    private var hasLeftRows: Bool
    private let sink: SinkDefinition
    /// See ``SinkOrders/skipped``.
    package var skipped: String?
    /// The last refusal of a single row.
    package private(set) var refused: ConnectorError?

    /// A refused row is tried again at least this often, so that a correction is soon noticed.
    private static let refusalPauseMax: Duration = .seconds(5)

    /// - Parameters:
    ///   - last: the newest record of the sink's log.
    ///   - now: in nanoseconds, as all times here.
    package init(_ sink: SinkDefinition, last: SinkRecord?, settings: Settings, now: Int64) {
        (self.sink, self.settings) = (sink, settings)
        hasLeftRows = sink.written(last)?.leavesRows == true
        step = .open(last?.note == SinkRecord.arrived ? nil : sink.written(last))
        recorded = last
        position = sink.written(last)?.to
        written = last?.note == SinkRecord.arrived ? position : sink.written(last)?.from
        complete = now
        report = ConnectorStatus(connector: sink.connector, state: .starting)
    }

    private var isBehind: Bool { if case .wait = step { false } else { true } }

    /// The end of the last batch that was seen to arrive. The workers no longer have that batch's rows. So a later task
    /// that takes changes from the same workers must not repeat the batch, even if the target no longer shows that it
    /// has arrived.
    package var arrivedUpTo: Epoch { settings.arrivedUpTo }

    /// Whether the changes that were taken last are still needed.
    package var hasBatch: Bool { pendingCount != nil }

    /// The input that the sink had at the end of a recorded batch, or at its beginning.
    func input(at epoch: Epoch) -> Int64? { recorded?.to.epoch == epoch ? recorded?.to.input : recorded?.from?.input }

    package func status(now: Int64) -> ConnectorStatus {
        var status = report
        status.lag = isBehind ? (now - complete) / 1_000 : 0
        return status
    }

    /// Whether all changes up to an epoch are written.
    package func isComplete(upTo epoch: Epoch) -> Bool { !isBehind && (position?.epoch ?? 0) >= epoch }

    package mutating func handle(_ outcome: Outcome, now: Int64) {
        let (pending, since): (Int64?, Int64) = (pendingCount, complete)
        advance(outcome, now: now)
        guard !hasBatch else { return }
        if step == .look { written = position }
        if let pending, let taken, report.restarts == restartsBefore {
            (pace.rows, pace.nanoseconds) = (pace.rows + pending, pace.nanoseconds + now - taken)
        }
        if pending != nil { pace.last = now - since }
        restartsBefore = report.restarts
    }

    private mutating func advance(_ outcome: Outcome, now: Int64) {
        switch (step, outcome) {
        case (.publish(let batch), .failed(let error)) where error.refusal != nil:
            return narrow(batch, error)
        case (.examine(let batch), .examined(hasChanged: true)): return pass(batch, .nextBatch)
        case (.examine(let batch), .examined): return wait(at: batch, nil)
        case (.examine(let batch), .failed(let error)) where !error.isFinal: return wait(at: batch, error.message)
        case (_, .failed(let error)): return fail(error)
        case (_, .interrupted): return step = again
        case (.pass(let batch, _, let disposition), .done):
            (recorded, hasLeftRows, step) = (batch, batch.leavesRows, .open(batch))
            pendingCount = pendingCount.map { $0 - 1 }
            if disposition == .deadLetter { report.skipped = (report.skipped ?? 0) + 1 }
            return goOn()
        case (.publish(var batch), .done) where batch.part?.rows != nil:
            batch.part = batch.part?.next(times: 2)
            step = .prepare(batch)
            return goOn()
        case (.pause, .done): return step = afterPause
        case (.open(let last), .opened(let hasArrived)): step = opened(hasArrived ? nil : last)
        case (.look, .looked(let newest)):
            let isIdle: Bool = newest <= position?.epoch ?? 0
            step = isIdle ? position.map(Step.release) ?? .wait(after: 0) : takeNext(now)
        case (.release(let point), .done): step = .wait(after: point.epoch)
        case (.wait, .done):
            complete = now
            step = takeNext(now)
        case (.take(_, nil, _), .taken(let end, let count, let gross)): step = took(upTo: end, count, gross, now)
        case (.take, .taken(_, let count, _)):
            pendingCount = count
            step = recorded.map(prepare) ?? .look
        case (.prepare(var batch), .prepared(let note)):
            batch.note = note
            step = batch == recorded ? .publish(batch) : .record(batch)
        case (.record(let batch), .done):
            recorded = batch
            step = batch.note == SinkRecord.arrived ? arrived() : .publish(batch)
        case (.publish(var batch), .done):
            (batch.note, batch.part) = (SinkRecord.arrived, nil)
            step = settings.knowsArrival ? arrived() : .record(batch)
        default: preconditionFailure("\(outcome) is no outcome of \(step)")
        }
        // A failing batch repeats steps that succeed, so the backoff is reset only once no batch is pending.
        if !hasBatch { goOn() }
    }

    private mutating func goOn() {
        settings.backoff.reset()
        (report.state, report.refusedAt, refused) = (.running, nil, nil)
    }

    /// - Parameter missing: the recorded batch, unless it is known to have arrived.
    private mutating func opened(_ missing: SinkRecord?) -> Step {
        guard let missing, missing.to.epoch > arrivedUpTo else { return arrived() }
        if hasBatch { return prepare(missing) }
        return .take(after: missing.from?.epoch ?? 0, upTo: missing.to, nets: missing.isNetted)
    }

    private mutating func takeNext(_ now: Int64) -> Step {
        let nets: Bool =
            position.map { $0.epoch < settings.netsBefore } ?? (sink.input != nil && settings.netsBefore > 0)
        afterPause = .take(after: position?.epoch ?? 0, upTo: nil, nets: nets)
        let rest: Duration = taken.map { settings.interval - .nanoseconds(now - $0) } ?? .zero
        return rest > .zero ? .pause(rest) : afterPause
    }

    private mutating func took(upTo end: SinkPoint, _ count: Int64, _ gross: Int64, _ now: Int64) -> Step {
        var batch = SinkRecord(writer: settings.writer, from: position, to: end)
        batch.isNetted = count < gross
        (batch.inheritsRows, hasLeftRows) = (hasLeftRows, false)
        position = end
        let hasNewInput: Bool = batch.from.map { $0.input != end.input } ?? false
        guard count == 0, !hasNewInput && batch.from != nil || !settings.hasSchema else {
            pendingCount = count
            if count > 0 { taken = now }
            return .prepare(batch)
        }
        complete = now
        // An empty batch is still recorded in two cases. If its rows have cancelled each other, the workers forget them
        // one worker after the other, so a snapshot may have only some of them. And if the sink has a new input
        // (query), the former input can be dropped only once the log names the new one.
        guard batch.isNetted || hasNewInput else { return .look }
        batch.note = SinkRecord.arrived
        return .record(batch)
    }

    private func prepare(_ batch: SinkRecord) -> Step {
        var batch = batch
        batch.writer = settings.writer
        return .prepare(batch)
    }

    private mutating func arrived() -> Step {
        complete = max(complete, taken ?? .min)
        settings.arrivedUpTo = recorded?.to.epoch ?? .min
        report.records += pendingCount ?? 0
        pendingCount = nil
        return .look
    }

    private mutating func fail(_ error: ConnectorError) {
        report.lastError = error.message
        report.state = error.isFinal ? .stopped : .waiting
        guard !error.isFinal else { return step = .end }
        report.restarts += 1
        if error.followsProgress { settings.backoff.reset() }
        (afterPause, step) = (again, .pause(settings.backoff.next()))
    }

    /// The step with which to continue if it is unknown whether the current step has taken effect.
    private var again: Step {
        switch step {
        case .publish(let batch), .examine(let batch): .open(batch)
        default: step
        }
    }

    // MARK: Refused rows

    private mutating func narrow(_ batch: SinkRecord, _ error: ConnectorError) {
        var batch = batch
        if batch.part == nil, !sink.isAppendOnly, let part: SinkPart = error.refusal?.part {
            // Row numbers are stable only after netting, so the slice is first tried again as a whole.
            batch.part = SinkPart(slices: part.slices, slice: part.slice, task: part.task)
            return step = .open(batch)
        }
        batch.part = error.refusal?.part
        guard batch.part?.rows?.count == 1 else {
            batch.part = batch.part?.firstHalf
            return step = .open(batch)
        }
        refused = error
        guard sink.options["on_error"] == "skip" || skipped == batch.place else { return step = .examine(batch) }
        pass(batch, .deadLetter)
    }

    private var refusalText: String { "the row \(refused?.refusal?.name ?? "") is refused: \(refused?.message ?? "")" }

    private mutating func pass(_ batch: SinkRecord, _ disposition: Disposition) {
        var rest = batch
        // Refused rows often follow each other.
        rest.part = batch.part?.next(times: 1)
        if disposition == .nextBatch { rest.leavesRows = true }
        report.lastError = refusalText + (disposition == .nextBatch ? ". It has changed since" : ". It was skipped")
        step = .pass(rest, place: batch.place, disposition)
    }

    /// - Parameter problem: why a correction cannot help now. nil if it can.
    private mutating func wait(at batch: SinkRecord, _ problem: String?) {
        let remedy: String = problem.map { "Corrections are not seen: \($0). Fix" } ?? "Correct it, fix"
        report.lastError = "\(refusalText). \(remedy) the target, or skip it with ALTER SINK … SKIP"
        (report.state, report.refusedAt) = (.waiting, batch.place)
        report.restarts += 1
        (afterPause, step) = (.open(batch), .pause(min(settings.backoff.next(), Self.refusalPauseMax)))
    }
}
