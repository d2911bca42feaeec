internal import Actors
package import Cluster
internal import Dataflow
package import Log

/// The central loop of the pipeline. It tells the workers of all nodes what to do next: it recovers their state after a
/// start or a failure, begins and commits epochs, and brings backfills (the catching up of new views) up to date. A
/// generation is one assignment of work to nodes. The main dataflow is the running graph of all active views, and its
/// frontier is the offset up to which it has read each partition.
///
/// An epoch is a numbered batch of input. All workers process the same epoch, so that queries see all views at one
/// consistent point. One node drives, and each generation gets a new driver.
///
/// The driver is a value without I/O. Its caller, the shell, passes each ``Event`` to ``handle(_:controlState:now:)``,
/// carries out the effects in order, and reports their results as further events. The phases are:
/// - Start: `gathering` waits for all nodes. Then come `opening`, `installing`, `restoring` (only from a snapshot),
///   `measuring`, and `replaying` up to the last recorded epoch.
/// - Each epoch: `looking` waits for input, `fixing` settles the frontier, and `running` lasts until the commit.
/// - Between two epochs: `changing` applies a change, and `closing` first finishes a backfill that is nearly done.
/// - When the nodes change, `running` leads to `paused`.
///
/// The main dataflow does one thing at a time, except that an epoch's record is written during its step. Backfills go
/// on independently. An epoch is committed when its record is durable *and* all workers have finished its step. A
/// failed call ends the generation, and the next generation goes back to the recorded state.
///
/// The driver leaves relations, sinks and snapshots to the ``Pipeline``, which it calls at fixed points.
package struct EpochDriver: Sendable {
    private enum Phase: Sendable {
        /// Another node drives the generation, or none has begun.
        case resting
        /// The nodes that do not take part yet, with how often each was asked.
        case gathering([NodeID: Int64], until: Instant)
        case opening, installing, restoring, measuring, replaying
        case looking, fixing
        /// `reports` is nil while workers are still running the epoch.
        case running(EpochRecord, isRecorded: Bool, reports: [StepReport]?)
        case changing
        /// The main dataflow stands still while a backfill takes its state, or runs its last steps.
        case importing(DataflowID), closing(DataflowID)
        /// The workers keep their state for the next generation.
        case paused
        case over
    }

    package let generation: Generation
    private var term: Term = 0
    private var nodeCount: Int = 1
    private var phase: Phase = .resting
    package private(set) var dataflow: MainDataflow
    private var recovery = Recovery()
    private var pipeline: Pipeline
    private var timeline = RecoveryTimeline()
    /// An epoch that all workers have finished, and whose commit waits only for its record to be durable. It is set
    /// only if nothing in the epoch holds a sink back, so sinks may begin to write it.
    package private(set) var finished: Committed?

    /// Creates a driver that rests until it gets ``Event/begin(with:)``.
    /// - Parameter pending: changes that an earlier generation left unfinished.
    package init(generation: Generation, settings: Settings, pending: Set<Int64> = []) {
        self.generation = generation
        dataflow = MainDataflow(generation: generation, settings: settings)
        pipeline = Pipeline(settings: settings, pending: pending)
    }

    package var committed: Committed { dataflow.committed }
    /// Whether the generation covers everything that the log held when it began.
    package var isCaughtUp: Bool { dataflow.catchUp.isDone }
    package var progress: EpochProgress {
        EpochProgress(term: term, inherited: recovery.last, dataflow: dataflow, parts: pipeline.parts)
    }

    /// Returns the next epoch's record ahead of time, if the driver waits for input and only the frontier is still
    /// open. The record may then be stored together with the input: see ``InputPoll/isRecorded``.
    package func record(after last: EpochRecord, _ controlState: ControlState) -> EpochRecord? {
        guard case .looking = phase, isCaughtUp, !dataflow.isForced, pipeline.isSettled, dataflow.backfills.isEmpty,
            last.term == term, last.epoch == dataflow.clock.epoch, last.frontier == dataflow.clock.frontier,
            last.building == nil, last.holds == nil
        else { return nil }
        var next = last
        next.epoch += 1
        next.controlVersion = controlState.version
        return next
    }

    /// Makes the notice that tells queries and other nodes what is committed.
    package func notice(_ controlState: ControlState) -> CommitNotice { pipeline.notice(dataflow, controlState) }

    /// How long each step of this generation's start has taken so far.
    package func recoverySteps(now: Instant) -> [RecoveryStep] { timeline.steps(now: now) }

    /// Handles one event, and returns the effects that the shell must carry out in order.
    /// - Parameter controlState: the control state after all records so far.
    package mutating func handle(_ event: Event, controlState: ControlState, now: Instant) -> [Effect] {
        var pass = Pass(controlState: controlState, now: now)
        if pipeline.take(request: event, &dataflow, &pass) { return pass.effects }
        if case .over = phase { return [] }
        proceed(event, &pass)
        if case .end? = pass.effects.last {
            phase = .over
        } else {
            pipeline.settle(&dataflow, &pass)
            timeline.note(recoveryStep, now: now)
        }
        return pass.effects
    }

    private mutating func proceed(_ event: Event, _ pass: inout Pass) {
        switch (event, phase) {
        case (.begin(let others), _):
            nodeCount = others.count + 1
            pass.effects += others.map { .begin($0, after: 0) }
            gather(Dictionary(others.map { ($0, 0) }) { $1 }, until: pass.now + dataflow.settings.beginLimit, &pass)
        case (.began(let node), .gathering(var missing, let limit)):
            missing[node] = nil
            gather(missing, until: limit, &pass)
        case (.unreached(let node, let error), .gathering(var missing, let limit)):
            guard error.code == .superseded else { return pass.effects.append(.end(error)) }
            guard pass.now < limit else { return pass.effects += [.unreported(node), .end(error)] }
            pass.effects.append(.begin(node, after: min(200_000, 5_000 << min(missing[node] ?? 0, 6))))
            missing[node]? += 1
            gather(missing, until: limit, &pass)
        case (.began, _), (.unreached, _): break
        case (.opened(let opening), _): open(opening, &pass)
        case (.looked(let look), .measuring):
            dataflow.take(look)
            // After a handover, queries go on at once with the rows that they had.
            dataflow.catchUp.ends = recovery.snapshot?.handover?.isCaughtUp == true ? [:] : look.ends
            if recovery.begin(dataflow, needsStep: pipeline.needsReports, pass.controlState) {
                replay(&pass)
            } else {
                recovered([], &pass)
            }
        case (.looked(let look), .looking): looked(look, &pass)
        case (.fixed(let frontier, let tick), _):
            let whole: Frontier = dataflow.lookups.completed(frontier, ends: dataflow.sources.ends)
            if whole != frontier { return pass.effects.append(.fix(whole, limited: [])) }
            run(to: frontier, tick: tick, &pass)
        case (.recorded, .running(let record, _, let reports)): commit(record, isRecorded: true, reports, &pass)
        case (.looked, _), (.recorded, _): preconditionFailure("nobody asked for \(event)")
        case (.done(.main, let reports), .installing), (.done(.main, let reports), .restoring),
            (.done(.main, let reports), .changing):
            done(.main, reports, &pass)
        case (.done(let id, let reports), _):
            if pipeline.accepts(reports, of: id, &dataflow, &pass) { done(id, reports, &pass) }
        case (.failed(let id, let error), _):
            // A source that cannot be read affects only the relations that read it.
            guard id != .main, error.code == .sourceFailed else { return pass.effects.append(.end(error)) }
            dataflow.backfills[id]?.abort(.failed(error))
            advance(id, &pass)
        default:
            if let (id, reports) = pipeline.take(answer: event, &dataflow, &pass) { done(id, reports, &pass) }
        }
    }

    /// All workers have carried out a dataflow's command.
    private mutating func done(_ id: DataflowID, _ reports: [StepReport], _ pass: inout Pass) {
        guard id == .main else {
            dataflow.backfills[id]?.finishStep(reports)
            return advance(id, &pass)
        }
        switch phase {
        case .installing, .restoring:
            if case .installing = phase, let snapshot: SnapshotStart = recovery.snapshot {
                phase = .restoring
                return pass.effects.append(.command(.restore(snapshot.source), .main))
            }
            dataflow.catchUp.reached = dataflow.catchUp.restored
            phase = .measuring
            pass.effects.append(.look(.none))
        case .replaying:
            dataflow.sources.take(reports, &pass)
            if recovery.finishStep(&dataflow) { return recovered(reports, &pass) }
            pipeline.publish(dataflow, &pass)
            if pipeline.changeWithinReplay(&dataflow, &pass) { phase = .changing } else { replay(&pass) }
        case .running(let record, let isRecorded, _): commit(record, isRecorded: isRecorded, reports, &pass)
        case .changing:
            pipeline.changed(reports, &dataflow, &pass)
            if dataflow.isLive { changeOrLook(&pass) } else { replay(&pass) }
        case .resting, .gathering, .opening, .measuring, .looking, .fixing, .importing, .closing, .paused, .over:
            preconditionFailure("the main dataflow had nothing to do")
        }
    }

    // MARK: Recovery

    private mutating func gather(_ missing: [NodeID: Int64], until limit: Instant, _ pass: inout Pass) {
        phase = missing.isEmpty ? .opening : .gathering(missing, until: limit)
        if missing.isEmpty { pass.effects.append(.open) }
    }

    private mutating func open(_ opening: Opening, _ pass: inout Pass) {
        term = opening.term
        dataflow.open(opening, pass.controlState)
        let (absent, stops) = pipeline.open(opening, &dataflow, pass.controlState)
        recovery = Recovery(opening, stops: stops, pass.controlState)
        phase = .installing
        dataflow.installAll(but: absent, from: opening.snapshot, &pass)
    }

    private mutating func replay(_ pass: inout Pass) {
        var (plan, records) = recovery.nextStep(&dataflow, pass)
        pipeline.guardStep(&plan, records: records, dataflow, pass.controlState)
        phase = .replaying
        pass.effects.append(.command(.run(plan), .main))
    }

    /// The workers have the state of the last recorded epoch. Epochs and changes follow.
    private mutating func recovered(_ reports: [StepReport], _ pass: inout Pass) {
        dataflow.recovered(to: recovery.last, keeping: recovery.firstKept, nodeCount: nodeCount, now: pass.now)
        pipeline.review(recovery, reports, &dataflow, &pass)
        dataflow.isLive = true
        if !dataflow.isForced {
            dataflow.catchUp.check(dataflow.committed.frontier, stopped: dataflow.sources.stopped, &pass)
        }
        pipeline.begin(from: recovery.snapshot, &dataflow, &pass)
        changeOrLook(&pass)
    }

    /// The step that the generation's start is in, or nil once the generation has caught up.
    private var recoveryStep: RecoveryStep.Kind? {
        switch phase {
        case .resting, .gathering, .opening: .gather
        case .installing, .restoring, .measuring: .restore
        default: isCaughtUp ? nil : dataflow.isLive ? .catchUp : .replay
        }
    }

    // MARK: Epochs

    private mutating func looked(_ look: InputPoll, _ pass: inout Pass) {
        dataflow.take(look)
        dataflow.lookups.follow(pass.controlState)
        dataflow.clock.unlimited = dataflow.lookups.topics
        if pipeline.wantsEpoch(dataflow, pass.controlState) { dataflow.isForced = true }
        if look.isRecorded {
            dataflow.clock.begin(recorded: look.ends, now: pass.now.microseconds)
            // Any other reason for an epoch may need a record of its own, so the request outlasts this epoch.
            let isWanted = dataflow.isForced
            run(to: dataflow.clock.frontier, tick: nil, isRecorded: true, &pass)
            return dataflow.isForced = isWanted
        }
        let input: EpochClock.Event = .ends(look.ends, paced: look.paced, isForced: dataflow.isForced)
        switch dataflow.clock.handle(input, now: pass.now.microseconds).first {
        case .begin(_, let frontier, let limited):
            phase = .fixing
            pass.effects.append(.fix(frontier, limited: limited))
        case .wake(let time): changeOrLook(&pass, wait: .until(Instant(microseconds: time)))
        case .rest(let time): changeOrLook(&pass, wait: .rest(Instant(microseconds: time)))
        case nil:
            if !dataflow.sources.stopped.isEmpty {
                dataflow.catchUp.check(dataflow.committed.frontier, stopped: dataflow.sources.stopped, &pass)
            }
            changeOrLook(&pass, wait: .updates)
        }
    }

    /// Makes all workers run the new epoch, while its record becomes durable.
    private mutating func run(to frontier: Frontier, tick: Int64?, isRecorded: Bool = false, _ pass: inout Pass) {
        if let tick, let time = dataflow.time, tick < time { pipeline.clockWentBack(&dataflow, &pass) }
        var (plan, records) = dataflow.beginEpoch(
            to: frontier, tick: tick, isSettled: pipeline.isSettled, pass.controlState)
        dataflow.lookups.begin(&plan, at: dataflow.clock.frontier, ends: dataflow.sources.ends, now: pass.now)
        var record = EpochRecord(
            epoch: plan.epoch, frontier: dataflow.clock.frontier, controlVersion: pass.controlState.version,
            generation: generation,
            term: term)
        pipeline.prepare(&plan, &record, records: records, &dataflow, pass)
        pipeline.guardStep(&plan, records: records, dataflow, pass.controlState)
        phase = .running(record, isRecorded: isRecorded, reports: nil)
        if !isRecorded { pass.effects.append(.record(record)) }
        pass.effects.append(.command(.run(plan), .main))
    }

    /// Commits the epoch if its record is durable and all workers are done.
    private mutating func commit(_ record: EpochRecord, isRecorded: Bool, _ reports: [StepReport]?, _ pass: inout Pass)
    {
        phase = .running(record, isRecorded: isRecorded, reports: reports)
        guard let reports else { return }
        guard isRecorded else {
            if pipeline.isSettled, record.holds == nil, pass.controlState.move == nil,
                reports.allSatisfy({ $0.failures.isEmpty && $0.holdingLetters == nil })
            {
                finished = Committed(epoch: record.epoch, frontier: record.frontier, clock: dataflow.time)
            }
            return
        }
        finished = nil
        let before: Committed = dataflow.committed
        dataflow.commit(record, reports, &pass)
        pipeline.committed(reports, after: before, &dataflow, &pass)
        if pipeline.hasPaused { phase = .paused } else { changeOrLook(&pass) }
    }

    /// Between two epochs, makes the next possible change, or else looks for input.
    private mutating func changeOrLook(_ pass: inout Pass, wait: Wait = .none) {
        let wasForced: Bool = dataflow.isForced
        dataflow.followTopics(pass.controlState)
        if let id: DataflowID = dataflow.endingBackfill { return close(id, &pass) }
        switch pipeline.change(orWait: dataflow.isForced && !wasForced ? .none : wait, &dataflow, &pass) {
        case .changing: phase = .changing
        case .importing(let id): phase = .importing(id)
        case .look(let wait):
            phase = .looking
            pass.effects.append(.look(wait))
        }
    }

    // MARK: Backfills

    /// A backfill has finished its command. It goes on with steps until it is at most one epoch behind.
    private mutating func advance(_ id: DataflowID, _ pass: inout Pass) {
        if case .closing(id) = phase { return close(id, &pass) }
        if pipeline.checkpoints(id, &dataflow, &pass) { return }
        let head = dataflow.head
        let most = dataflow.settings.limits.recordsMax
        dataflow.lookups.follow(pass.controlState)
        let isEnding: Bool =
            !dataflow.lookups.isHeadIncomplete
            && dataflow.backfills[id]?.endIfNear(head, recordsMax: most, now: pass.now) == true
        if !isEnding { step(id, isClosing: false, &pass) }
        if case .importing(id) = phase { return changeOrLook(&pass) }
        if isEnding { return pass.effects.append(.hurry) }
        // Other nodes learn a backfill's progress with each epoch. Without input there are no epochs, so it is
        // published here.
        if dataflow.backfills[id]?.isProgressDue(now: pass.now) == true, isCaughtUp {
            pipeline.publish(dataflow, &pass)
        }
    }

    private mutating func step(_ id: DataflowID, isClosing: Bool, _ pass: inout Pass) {
        let head: Committed = dataflow.head
        let most: Int64 = dataflow.lookups.isHeadIncomplete && !isClosing ? 0 : dataflow.settings.limits.recordsMax
        let isNearlyDone: Bool = dataflow.backfills[id]?.hasFewRecordsLeft(to: head) == true
        guard var plan = dataflow.backfills[id]?.nextStep(head, recordsMax: most, isClosing: isClosing, now: pass.now)
        else { preconditionFailure("dataflow \(id.rawValue) has no backfill") }
        pipeline.guardStep(&plan, records: 0, dataflow, pass.controlState)
        // The main dataflow waits for the last steps, so these must not rest.
        if isClosing || isNearlyDone { for index in plan.shares?.indices ?? 0..<0 { plan.shares?[index].cpu = nil } }
        pass.effects.append(.command(.run(plan), id))
    }

    /// Between two epochs, brings a backfill to the main dataflow's frontier. Then the pipeline says what becomes of
    /// it.
    private mutating func close(_ id: DataflowID, _ pass: inout Pass) {
        if dataflow.backfills[id]?.isBehind(dataflow.head) == true {
            phase = .closing(id)
            step(id, isClosing: true, &pass)
        } else if let backfill: Backfill = dataflow.backfills.removeValue(forKey: id) {
            phase = .changing
            let command: Command = pipeline.use(backfill, &dataflow, &pass)
            pass.effects.append(.command(command, .main))
        }
    }
}
