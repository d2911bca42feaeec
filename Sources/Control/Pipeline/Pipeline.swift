internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// ``EpochDriver`` advances all views in numbered steps (epochs). Many other jobs must happen at exact points around
/// these steps: adding and dropping relations, starting sinks, taking snapshots, holding back bad rows, enforcing
/// limits, and moving work between nodes. This type coordinates those jobs, so that the driver need not know them. The
/// main dataflow is the running graph of operators, a backfill is a separate dataflow in which new views catch up, and
/// a generation is one assignment of work to nodes, which begins with a recovery.
///
/// Each of these jobs is a value with its own state, which only this type can change. The driver calls the pipeline at
/// fixed points, and the pipeline passes each call on to the parts in the right order. A generation begins with `open`,
/// `review` and `begin`. Each epoch then has `prepare` and `guardStep` before its step, and `accepts` and `committed`
/// after it. Between two epochs come `change` and, after a command, `changed`.
///
/// The pipeline does no I/O. The parts append their effects to the ``Pass``.
struct Pipeline: Sendable {
    /// What the main dataflow does next, between two epochs.
    enum Next {
        /// The main dataflow carries out a command.
        case changing
        /// The main dataflow stands still until a backfill has taken its state.
        case importing(DataflowID)
        case look(EpochDriver.Wait)
    }

    private var changes: GraphChanges
    private var sinks = ActiveSinks()
    private var snapshots: SnapshotClock
    private var holds = ViewHolds()
    private var deadLetters = DeadLetterOrders()
    private var timeRules = TimeRuleOrders()
    private var failureHolds = FailureHolds()
    private var slowViews = SlowViews()
    private var memory = MemoryLimits()
    private var replays = PartialReplays()
    private var slices = PartialVersions()
    private var moves = VNodeMoves()

    init(settings: EpochDriver.Settings, pending: Set<Int64>) {
        changes = GraphChanges(pending: pending)
        snapshots = SnapshotClock(interval: settings.snapshotInterval)
    }

    /// The parts as they are now, for ``EpochProgress``.
    var parts: EpochProgress.Parts {
        .init(changes: changes, sinks: sinks, snapshots: snapshots, deadLetters: deadLetters, replays: replays)
    }

    /// Whether the main dataflow has the graph of the control state, apart from relations that are being backfilled.
    var isSettled: Bool { changes.isSettled }

    var hasPaused: Bool { moves.hasPaused }

    func notice(_ dataflow: MainDataflow, _ controlState: ControlState) -> CommitNotice {
        changes.notice(dataflow, controlState)
    }

    func publish(_ dataflow: MainDataflow, _ pass: inout Pass) {
        pass.effects.append(.publish(notice(dataflow, pass.controlState)))
    }

    // MARK: Events

    /// Handles an event that is a request from outside. Returns false if the event is instead the answer to an effect.
    mutating func take(request event: EpochDriver.Event, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> Bool {
        switch event {
        case .accepted(let change): changes.accept(change, &dataflow, &pass)
        case .found(let topic, let ends): dataflow.sources.find(topic, ends: ends)
        case .stopped(let topic, let source): dataflow.sources.stop(topic, source, &pass)
        case .replay(let slice, let version): replays.request(slice, version: version, &changes, &dataflow, &pass)
        case .wanted: snapshots.request(&dataflow, &pass)

        case .damaged:
            snapshots.noteDamage()
            // An erasure sends this event too. Existing checkpoints may have the erased rows, and so may those that
            // running backfills would still write.
            dataflow.checkpoints.forgetAll()
            for id in dataflow.backfills.keys { dataflow.backfills[id]?.hasCheckpoints = false }
        default: return false
        }
        return true
    }

    /// Handles the answer to a part's effect. Returns a step that was held back for this answer and now counts as done.
    mutating func take(answer event: EpochDriver.Event, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> (
        DataflowID, [StepReport]
    )? {
        switch event {
        case .saved(let bytes, let grown):
            snapshots.saved(bytes: bytes, grown: grown, &dataflow, &pass)
            if changes.awaitsSnapshot { pass.effects.append(.hurry) }
        case .moveNoted: moves.noted(&pass)
        case .checkpointed(let id, let made):
            guard var backfill: Backfill = dataflow.backfills[id] else { return nil }
            dataflow.checkpoints.written(
                made, by: &backfill, interval: dataflow.settings.snapshotInterval ?? 0, now: pass.now)
            dataflow.backfills[id] = backfill
            snapshots.request(&dataflow, &pass)
            return (id, [])
        case .sinkOpened(let id, let last): sinks.opened(id, last, changes.queue, dataflow, &pass)
        case .sinkEnded(let id, let ending): sinks.ended(id, ending, &pass)
        case .suspended(let id):
            if changes.suspended(id, &dataflow, &pass) { return nil }
            let reports: [StepReport] = memory.release(id)
            changes.detachSuspended(&dataflow, &pass)
            if id == .main { changes.giveUpSinks(behindLostViews: reports, &dataflow, pass.controlState) }
            return (id, reports)
        default: preconditionFailure("no part has asked for \(event)")
        }
        return nil
    }

    /// Opens, starts and stops sinks as needed, after each event that the driver has asked for.
    mutating func settle(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        if sinks.review(changes.queue, dataflow, &pass) { snapshots.request(&dataflow, &pass) }
    }

    // MARK: Recovery

    /// Returns the relations that the main dataflow does not begin with, and where its replay must stop.
    mutating func open(_ opening: EpochDriver.Opening, _ dataflow: inout MainDataflow, _ controlState: ControlState)
        -> (
            absent: Set<RelationID>, stops: [SinkStop]
        )
    {
        moves.open(opening, dataflow, controlState)
        dataflow.holds = holds.open(opening, controlState)
        failureHolds.read(controlState)
        let written: [RelationID: SinkRecord] = sinks.open(opening, controlState)
        let absent: Set<RelationID> = changes.open(
            opening, exchanged: sinks.exchanged(written),
            together: dataflow.checkpoints.saved.map { Set($0.relations.keys) }, controlState)
        let stops: [SinkStop] = SinkStop.all(written.filter { !absent.contains($0.key) }, in: controlState)
            .reading(
                ahead: controlState.nodes.lookedUpTables, until: opening.last?.frontier ?? Frontier(), controlState)
        return (absent, stops.filter { $0.epoch > opening.snapshot?.manifest.epoch ?? .min })
    }

    /// Whether the recovery must run a step even if it has nothing to replay.
    var needsReports: Bool { holds.watched != nil || failureHolds.watched != nil || moves.first != nil }

    /// Between two steps of the recovery, relations can be dropped. Returns whether the main dataflow does that.
    mutating func changeWithinReplay(_ dataflow: inout MainDataflow, _ pass: inout Pass) -> Bool {
        changes.dropAny(&dataflow, &pass)
    }

    /// The recovery has ended with these reports. Queries do not see its rows yet.
    mutating func review(
        _ recovery: Recovery, _ reports: [StepReport], _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) {
        dataflow.holds = holds.review(
            reports, after: nil, dataflow, partial: [], isSwitching: changes.switches.isUnderway, pass.controlState)
        dataflow.holds += failureHolds.review(
            reports, dataflow, isSwitching: changes.switches.isUnderway, pass.controlState)
        let misled: Set<RelationID> = recovery.misledSinks(dataflow, pass.controlState)
        if !misled.isEmpty {
            let absent: Set<RelationID> = Set(pass.controlState.catalog.relations.keys).filter { !dataflow.has($0) }
            changes.backfillAgain(misled, detaching: misled, beside: absent, &dataflow, &pass)
        }
        if changes.switches.hasReleases { dataflow.isForced = true }
    }

    mutating func begin(from start: SnapshotStart?, _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        snapshots.begin(from: start, &dataflow, &pass)
        publish(dataflow, &pass)
        changes.finishInherited(&dataflow, &pass)
    }

    // MARK: Epochs

    /// Whether a part needs an epoch even without input.
    mutating func wantsEpoch(_ dataflow: MainDataflow, _ controlState: ControlState) -> Bool {
        let hasOrders: Bool = deadLetters.read(controlState, dataflow.sources.reports)
        let hasHolds: Bool = failureHolds.isDue(isSwitching: changes.switches.isUnderway, controlState)
        return holds.isDue(controlState) || hasHolds || hasOrders
    }

    mutating func clockWentBack(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        changes.backfillClockReaders(&dataflow, &pass)
    }

    /// Lets each part add its orders to an epoch's plan, and what later generations must know to the epoch's record.
    mutating func prepare(
        _ plan: inout StepPlan, _ record: inout EpochRecord, records: Int64, _ dataflow: inout MainDataflow,
        _ pass: Pass
    ) {
        holds.prepare(&plan, &record, pass.controlState)
        changes.prepare(&plan, &record, dataflow, pass.controlState)
        deadLetters.prepare(&plan)
        dataflow.checkpoints.forgetDropped(pass.controlState)
        if !moves.displacesRows(dataflow), !dataflow.checkpoints.isWriting {
            plan.snapshot = snapshots.order(dataflow, pass)
        }
        if allowsMoves { plan.move = moves.order(records: records, &dataflow, pass) }
        if plan.move != nil { plan.isSmall = nil }
    }

    private var allowsMoves: Bool { snapshots.epoch == nil && slices.views.isEmpty }

    /// The relations that a snapshot leaves out, because a recovery could not use their state.
    private var unfit: Set<RelationID> {
        changes.queue.ids.union(slices.views).union(sinks.unreadable).union(changes.queue.failed.keys)
    }

    /// Lets a backfill write a checkpoint between two steps. Returns true if the backfill must wait for that
    /// checkpoint.
    func checkpoints(_ id: DataflowID, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> Bool {
        guard var backfill: Backfill = dataflow.backfills[id] else { return false }
        defer { dataflow.backfills[id] = backfill }
        return dataflow.checkpoints.advance(
            &backfill, isFree: snapshots.epoch == nil && !snapshots.isWanted, dataflow, &pass)
    }

    /// Adds the limits that every step has. `records` is the number of records that the step reads.
    mutating func guardStep(
        _ plan: inout StepPlan, records: Int64, _ dataflow: MainDataflow, _ controlState: ControlState
    ) {
        memory.limit(&plan, controlState)
        timeRules.prepare(&plan, controlState)
        guard plan.dataflow == .main else { return }
        let canRestore: Bool = !snapshots.isInDoubt
        plan.viewTime = slowViews.viewTime(records: records, canRestore: canRestore, dataflow, controlState)
        if !sinks.sinks.isEmpty { plan.resumesSinks = true }
        plan.watched = holds.watched
        failureHolds.read(controlState)
        plan.watchedLetters = failureHolds.watched
        if plan.step == 1, let first: MoveOrder = moves.first { plan.move = first }
    }

    /// Reviews a finished step, in which the workers may have given up some views. Returns false if the step does not
    /// count until their suspension is recorded.
    mutating func accepts(
        _ reports: [StepReport], of id: DataflowID, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) -> Bool {
        if id == .main {
            slowViews.detach(reports, &changes, &dataflow, &pass)
            // An earlier driver's record may suspend views that this one runs. Workers stop them at once.
            if pass.controlState.suspended.keys.contains(where: dataflow.has) {
                changes.detachSuspended(&dataflow, &pass)
            }
        }
        replays.review(id, &dataflow, pass.controlState)
        if memory.holdsBack(reports, of: id, &dataflow, &pass) { return false }
        if id == .main { changes.giveUpSinks(behindLostViews: reports, &dataflow, pass.controlState) }
        return true
    }

    mutating func committed(
        _ reports: [StepReport], after before: EpochDriver.Committed, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) {
        let partial: Set<RelationID> = slices.views
        if !dataflow.leases.isEmpty { changes.reviewLeases(&dataflow, pass) }
        dataflow.holds = holds.review(
            reports, after: before, dataflow, partial: partial, isSwitching: changes.switches.isUnderway,
            pass.controlState)
        dataflow.holds += failureHolds.review(
            reports, dataflow, isSwitching: changes.switches.isUnderway, pass.controlState)
        slowViews.committed(dataflow, pass)
        snapshots.save(dataflow, &pass) { unfit }
        // A snapshot may have waited for the move's step.
        if moves.displacesRows(dataflow), snapshots.isWanted { dataflow.isForced = true }
        switch moves.committed(reports, &dataflow, pass)?.action {
        case .pause(let leaving):
            moves.handOver(
                snapshots.manifest(dataflow, pass.controlState, unfit: unfit), snapshots, leaving: leaving, dataflow,
                &pass)
        // Until the next snapshot, a failure would make all workers read all their state.
        case .transfer(_, isLast: true): snapshots.noteChange()
        default: break
        }
        let borrowers: [RelationID] = changes.switches.isUnderway ? Array(dataflow.leases.keys) : []
        changes.endReleases(partial: partial.union(borrowers), sinks, &dataflow, pass.controlState)
        publish(dataflow, &pass)
        changes.finishCommitted(but: replays.waitingVersion, &dataflow, &pass)
    }

    // MARK: Between two epochs

    mutating func change(orWait given: EpochDriver.Wait, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> Next {
        snapshots.review(&dataflow, &pass)
        let due: Instant? = moves.review(isFree: allowsMoves, isAmending: !slices.views.isEmpty, &dataflow, &pass)
        let wait: EpochDriver.Wait = due.map { $0 <= pass.now } == true ? .none : given.ending(at: due)
        if moves.displacesRows(dataflow) { return changes.dropAny(&dataflow, &pass) ? .changing : .look(wait) }
        if changes.reverseLeases(sinks, &dataflow, &pass) {
            snapshots.noteLeases(now: pass.now)
            return .changing
        }
        replays.begin(&changes, &dataflow, &pass)
        guard let slice: PartialBackfill = slices.takeDue(&changes, &dataflow, &pass) else {
            changes.getsSnapshots = snapshots.isWorking
            let leaseCount: Int = dataflow.leases.count
            let next: Next = changes.next(orWait: wait.ending(at: snapshots.postponedUntil), &sinks, &dataflow, &pass)
            if dataflow.leases.count > leaseCount { snapshots.noteLeases(now: pass.now) }
            if changes.awaitsSnapshot, snapshots.epoch == nil, !snapshots.isWanted {
                snapshots.request(&dataflow, &pass)
            }
            return next
        }
        pass.effects.append(.command(join(slice, from: .main, &dataflow), .main))
        return .changing
    }

    /// Returns the command that adopts, merges or discards the result of a backfill that has ended.
    mutating func use(_ backfill: Backfill, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> EpochDriver.Command {
        dataflow.checkpoints.end(backfill)
        switch (backfill.use, backfill.aborted) {
        case (.adopt(let tables), nil):
            slices.add(backfill, tables: tables, since: dataflow.clock.epoch + 1)
            changes.adopt(backfill)
            return dataflow.adopt(backfill, tables: tables)
        case (.adoptEquivalents, nil): return dataflow.adopt(backfill, tables: [])
        case (.adoptEquivalents, let reason?): changes.giveUp(equivalents: backfill, reason)
        case (.replaceSlice(let views), _):
            if let slice: PartialBackfill = replays.end(backfill, of: views, &changes, &dataflow, &pass) {
                return join(slice, from: backfill.dataflow, &dataflow)
            }
        case (.passOn(let progress), nil): changes.passOn(backfill, progress, pass.controlState)
        case (_, let reason?): changes.giveUp(backfill, reason, &dataflow, &pass)
        }
        dataflow.sources.mayHaveUnread = true
        return .close(backfill.dataflow)
    }

    private mutating func join(_ slice: PartialBackfill, from id: DataflowID, _ dataflow: inout MainDataflow)
        -> EpochDriver.Command
    {
        dataflow.isForced = true
        dataflow.sources.touched = nil
        snapshots.noteChange()
        return .joinSlice(slice, from: id)
    }

    /// The main dataflow has carried out its command.
    mutating func changed(_ reports: [StepReport], _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        replays.joined(reports)
        timeRules.mainDataflowChanged()
        changes.changed(&dataflow, &pass)
    }
}
