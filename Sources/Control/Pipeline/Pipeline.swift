internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// All that the epochs of a generation are for. Each part is a value with its own state, which only this type can call.
///
/// The ``EpochDriver`` calls it at fixed points, and it passes each call on. It decides nothing itself.
struct Pipeline: Sendable {
    /// What the main lane does next, between two epochs.
    enum Next {
        /// It carries out a command.
        case changing
        /// It stands still until a backfill has taken its state.
        case tapping(LaneID)
        case look(EpochDriver.Wait)
    }

    private var changes: GraphChanges
    private var sinks = SinkRoster()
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

    /// Whether the main lane has the graph of the control state, but for backfills.
    var isSettled: Bool { changes.isSettled }

    var hasPaused: Bool { moves.hasPaused }

    func notice(_ lane: MainLane, _ fold: ControlState) -> CommitNotice { changes.notice(lane, fold) }

    func publish(_ lane: MainLane, _ pass: inout Pass) { pass.effects.append(.publish(notice(lane, pass.fold))) }

    // MARK: Events

    /// Takes an event that nobody has asked for. Returns false for the others.
    mutating func take(request event: EpochDriver.Event, _ lane: inout MainLane, _ pass: inout Pass) -> Bool {
        switch event {
        case .accepted(let change): changes.accept(change, &lane, &pass)
        case .found(let topic, let ends): lane.sources.find(topic, ends: ends)
        case .stopped(let topic, let source): lane.sources.stop(topic, source, &pass)
        case .replay(let slice, let version): replays.request(slice, version: version, &changes, &lane, &pass)
        case .wanted: snapshots.request(&lane, &pass)

        case .damaged:
            snapshots.noteDamage()
            // An erasure asks for this too. Checkpoints may have the erased rows, and so may what backfills have still to write.
            lane.checkpoints.forgetAll()
            for id in lane.backfills.keys { lane.backfills[id]?.hasCheckpoints = false }
        default: return false
        }
        return true
    }

    /// Takes the answer to an effect of a part. Returns a step that has waited for it, and counts now.
    mutating func take(answer event: EpochDriver.Event, _ lane: inout MainLane, _ pass: inout Pass) -> (
        LaneID, [StepReport]
    )? {
        switch event {
        case .saved(let bytes, let grown):
            snapshots.saved(bytes: bytes, grown: grown, &lane, &pass)
            if changes.awaitsSnapshot { pass.effects.append(.hurry) }
        case .moveNoted: moves.noted(&pass)
        case .checkpointed(let id, let made):
            guard var backfill: Backfill = lane.backfills[id] else { return nil }
            lane.checkpoints.written(made, by: &backfill, interval: lane.settings.snapshotInterval ?? 0, now: pass.now)
            lane.backfills[id] = backfill
            snapshots.request(&lane, &pass)
            return (id, [])
        case .sinkOpened(let id, let last): sinks.opened(id, last, changes.queue, lane, &pass)
        case .sinkEnded(let id, let ending): sinks.ended(id, ending, &pass)
        case .suspended(let id):
            if changes.suspended(id, &lane, &pass) { return nil }
            let reports: [StepReport] = memory.release(id)
            changes.detachSuspended(&lane, &pass)
            if id == .main { changes.giveUpSinks(behindLostViews: reports, &lane, pass.fold) }
            return (id, reports)
        default: preconditionFailure("no part has asked for \(event)")
        }
        return nil
    }

    /// After each event that the driver has asked for.
    mutating func settle(_ lane: inout MainLane, _ pass: inout Pass) {
        if sinks.review(changes.queue, lane, &pass) { snapshots.request(&lane, &pass) }
    }

    // MARK: Recovery

    /// Returns the relations that the main lane does not begin with, and where its replay must stop.
    mutating func open(_ opening: EpochDriver.Opening, _ lane: inout MainLane, _ fold: ControlState) -> (
        absent: Set<RelationID>, stops: [SinkStop]
    ) {
        moves.open(opening, lane, fold)
        lane.holds = holds.open(opening, fold)
        failureHolds.read(fold)
        let written: [RelationID: SinkRecord] = sinks.open(opening, fold)
        let absent: Set<RelationID> = changes.open(
            opening, exchanged: sinks.exchanged(written),
            together: lane.checkpoints.saved.map { Set($0.relations.keys) }, fold)
        let stops: [SinkStop] = SinkStop.all(written.filter { !absent.contains($0.key) }, in: fold)
            .reading(ahead: fold.nodes.lookedUpTables, until: opening.last?.frontier ?? Frontier(), fold)
        return (absent, stops.filter { $0.epoch > opening.snapshot?.manifest.epoch ?? .min })
    }

    /// Whether the recovery must run a step even if it has nothing to replay.
    var needsReports: Bool { holds.watched != nil || failureHolds.watched != nil || moves.first != nil }

    /// Between two steps of the recovery, relations can be dropped. Returns whether the main lane does that.
    mutating func changeWithinReplay(_ lane: inout MainLane, _ pass: inout Pass) -> Bool {
        changes.dropAny(&lane, &pass)
    }

    /// The recovery has ended with these reports. Queries do not see its rows yet.
    mutating func review(_ recovery: Recovery, _ reports: [StepReport], _ lane: inout MainLane, _ pass: inout Pass) {
        lane.holds = holds.review(
            reports, after: nil, lane, partial: [], isSwitching: changes.switches.isUnderway, pass.fold)
        lane.holds += failureHolds.review(reports, lane, isSwitching: changes.switches.isUnderway, pass.fold)
        let misled: Set<RelationID> = recovery.misledSinks(lane, pass.fold)
        if !misled.isEmpty {
            let absent: Set<RelationID> = Set(pass.fold.catalog.relations.keys).filter { !lane.has($0) }
            changes.backfillAgain(misled, detaching: misled, beside: absent, &lane, &pass)
        }
        if changes.switches.hasReleases { lane.isForced = true }
    }

    mutating func begin(from start: SnapshotStart?, _ lane: inout MainLane, _ pass: inout Pass) {
        snapshots.begin(from: start, &lane, &pass)
        publish(lane, &pass)
        changes.finishInherited(&lane, &pass)
    }

    // MARK: Epochs

    /// Whether a part needs an epoch even without input.
    mutating func wantsEpoch(_ lane: MainLane, _ fold: ControlState) -> Bool {
        let hasOrders: Bool = deadLetters.read(fold, lane.sources.reports)
        let hasHolds: Bool = failureHolds.isDue(isSwitching: changes.switches.isUnderway, fold)
        return holds.isDue(fold) || hasHolds || hasOrders
    }

    mutating func clockWentBack(_ lane: inout MainLane, _ pass: inout Pass) {
        changes.backfillClockReaders(&lane, &pass)
    }

    /// Adds what the parts have to say to the workers, and to later generations.
    mutating func prepare(
        _ plan: inout StepPlan, _ record: inout EpochRecord, records: Int64, _ lane: inout MainLane, _ pass: Pass
    ) {
        holds.prepare(&plan, &record, pass.fold)
        changes.prepare(&plan, &record, lane, pass.fold)
        deadLetters.prepare(&plan)
        lane.checkpoints.forgetDropped(pass.fold)
        if !moves.displacesRows(lane), !lane.checkpoints.isWriting { plan.snapshot = snapshots.order(lane, pass) }
        if allowsMoves { plan.move = moves.order(records: records, &lane, pass) }
        if plan.move != nil { plan.isSmall = nil }
    }

    private var allowsMoves: Bool { snapshots.epoch == nil && slices.views.isEmpty }

    /// Relations whose state is of no use to another generation.
    private var unfit: Set<RelationID> {
        changes.queue.ids.union(slices.views).union(sinks.unreadable).union(changes.queue.failed.keys)
    }

    /// Between two steps of a backfill. Returns true if it waits for a checkpoint.
    func checkpoints(_ id: LaneID, _ lane: inout MainLane, _ pass: inout Pass) -> Bool {
        guard var backfill: Backfill = lane.backfills[id] else { return false }
        defer { lane.backfills[id] = backfill }
        return lane.checkpoints.advance(&backfill, isFree: snapshots.epoch == nil && !snapshots.isWanted, lane, &pass)
    }

    /// Adds the limits that every step has. It reads so many `records`.
    mutating func guardStep(_ plan: inout StepPlan, records: Int64, _ lane: MainLane, _ fold: ControlState) {
        memory.limit(&plan, fold)
        timeRules.prepare(&plan, fold)
        guard plan.lane == .main else { return }
        let canRestore: Bool = !snapshots.isInDoubt
        plan.viewTime = slowViews.viewTime(records: records, canRestore: canRestore, lane, fold)
        if !sinks.sinks.isEmpty { plan.resumesSinks = true }
        plan.watched = holds.watched
        failureHolds.read(fold)
        plan.watchedLetters = failureHolds.watched
        if plan.step == 1, let first: MoveOrder = moves.first { plan.move = first }
    }

    /// A lane has done a step, maybe without some views. Returns false if the step does not count yet.
    mutating func accepts(_ reports: [StepReport], of id: LaneID, _ lane: inout MainLane, _ pass: inout Pass) -> Bool {
        if id == .main {
            slowViews.detach(reports, &changes, &lane, &pass)
            // An earlier driver's record may suspend views that this one runs. Workers stop them at once.
            if pass.fold.suspended.keys.contains(where: lane.has) { changes.detachSuspended(&lane, &pass) }
        }
        replays.review(id, &lane, pass.fold)
        if memory.holdsBack(reports, of: id, &lane, &pass) { return false }
        if id == .main { changes.giveUpSinks(behindLostViews: reports, &lane, pass.fold) }
        return true
    }

    mutating func committed(
        _ reports: [StepReport], after before: EpochDriver.Committed, _ lane: inout MainLane, _ pass: inout Pass
    ) {
        let partial: Set<RelationID> = slices.views
        if !lane.loans.isEmpty { changes.reviewLoans(&lane, pass) }
        lane.holds = holds.review(
            reports, after: before, lane, partial: partial, isSwitching: changes.switches.isUnderway, pass.fold)
        lane.holds += failureHolds.review(reports, lane, isSwitching: changes.switches.isUnderway, pass.fold)
        slowViews.committed(lane, pass)
        snapshots.save(lane, &pass) { unfit }
        // A snapshot may have waited for the move's step.
        if moves.displacesRows(lane), snapshots.isWanted { lane.isForced = true }
        switch moves.committed(reports, &lane, pass)?.action {
        case .pause(let leaving):
            moves.handOver(snapshots.manifest(lane, pass.fold, unfit: unfit), snapshots, leaving: leaving, lane, &pass)
        // Until the next snapshot, a failure would make all workers read all their state.
        case .transfer(_, isLast: true): snapshots.noteChange()
        default: break
        }
        let borrowers: [RelationID] = changes.switches.isUnderway ? Array(lane.loans.keys) : []
        changes.endReleases(partial: partial.union(borrowers), sinks, &lane, pass.fold)
        publish(lane, &pass)
        changes.finishCommitted(but: replays.waitingVersion, &lane, &pass)
    }

    // MARK: Between two epochs

    mutating func change(orWait given: EpochDriver.Wait, _ lane: inout MainLane, _ pass: inout Pass) -> Next {
        snapshots.review(&lane, &pass)
        let due: Instant? = moves.review(isFree: allowsMoves, isAmending: !slices.views.isEmpty, &lane, &pass)
        let wait: EpochDriver.Wait = due.map { $0 <= pass.now } == true ? .none : given.ending(at: due)
        if moves.displacesRows(lane) { return changes.dropAny(&lane, &pass) ? .changing : .look(wait) }
        if changes.reverseLoans(sinks, &lane, &pass) {
            snapshots.noteLoans(now: pass.now)
            return .changing
        }
        replays.begin(&changes, &lane, &pass)
        guard let slice: Splice = slices.takeDue(&changes, &lane, &pass) else {
            changes.getsSnapshots = snapshots.isWorking
            let loanCount: Int = lane.loans.count
            let next: Next = changes.next(orWait: wait.ending(at: snapshots.postponedUntil), &sinks, &lane, &pass)
            if lane.loans.count > loanCount { snapshots.noteLoans(now: pass.now) }
            if changes.awaitsSnapshot, snapshots.epoch == nil, !snapshots.isWanted { snapshots.request(&lane, &pass) }
            return next
        }
        pass.effects.append(.command(join(slice, from: .main, &lane), .main))
        return .changing
    }

    /// What the main lane does with a backfill that has ended.
    mutating func use(_ backfill: Backfill, _ lane: inout MainLane, _ pass: inout Pass) -> EpochDriver.Command {
        lane.checkpoints.end(backfill)
        switch (backfill.use, backfill.aborted) {
        case (.adopt(let tables), nil):
            slices.add(backfill, tables: tables, since: lane.clock.epoch + 1)
            changes.adopt(backfill)
            return lane.adopt(backfill, tables: tables)
        case (.adoptTwins, nil): return lane.adopt(backfill, tables: [])
        case (.adoptTwins, let reason?): changes.giveUp(twins: backfill, reason)
        case (.replaceSlice(let views), _):
            if let slice: Splice = replays.end(backfill, of: views, &changes, &lane, &pass) {
                return join(slice, from: backfill.lane, &lane)
            }
        case (.passOn(let progress), nil): changes.passOn(backfill, progress, pass.fold)
        case (_, let reason?): changes.giveUp(backfill, reason, &lane, &pass)
        }
        lane.sources.mayHaveUnread = true
        return .close(backfill.lane)
    }

    private mutating func join(_ slice: Splice, from id: LaneID, _ lane: inout MainLane) -> EpochDriver.Command {
        lane.isForced = true
        lane.sources.touched = nil
        snapshots.noteChange()
        return .joinSlice(slice, from: id)
    }

    /// The main lane has carried out its command.
    mutating func changed(_ reports: [StepReport], _ lane: inout MainLane, _ pass: inout Pass) {
        replays.joined(reports)
        timeRules.mainLaneChanged()
        changes.changed(&lane, &pass)
    }
}
