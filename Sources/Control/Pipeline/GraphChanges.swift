internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Carries each `CREATE`, `DROP` or other accepted change of the catalog into the workers' running graph of operators
/// (the main dataflow), and says when the change has taken effect. It also takes out relations that are suspended or
/// must be computed again, and handles the end of each backfill, the separate dataflow in which a relation catches up.
/// And it ends or reverses leases, by which two versions of a view or table share one state. An epoch is one step of
/// the pipeline, and a release is a deployed change of its SQL.
///
/// The control state has a change as soon as its record is accepted, but the workers' graph can change only between two
/// epochs. So `accept` queues the change, and the ``Pipeline`` calls `next` between epochs to begin the first change
/// that need not wait. ``BackfillPlanner`` decides how the change's relations get their rows. When the workers have
/// carried out the command, the pipeline calls `changed`.
///
/// The main dataflow runs one such command at a time. A change's version stays in ``pending`` until `finish` reports
/// that the change has taken effect, or that it never will.
struct GraphChanges: Sendable {
    /// What the main dataflow's present command does.
    private enum Underway: Sendable {
        /// The command adds these relations. If `ends` is set, they are tables, and the change of that version ends
        /// with the command.
        case add(Set<RelationID>, reading: [RelationID: GraphInputs.Seed], ends: Int64?)
        case drop(version: Int64)
    }

    /// Versions that have not taken effect, including those of earlier generations.
    private(set) var pending: Set<Int64>
    private(set) var queue = ChangeQueue()
    private(set) var switches = Switches()
    /// The versions that take effect with the recovery, or nil before the generation is open.
    private var inherited: Set<Int64>?
    private var underway: Underway?
    /// Changes whose relations cannot be built, until the control log says that these are suspended.
    private var refusals: [DataflowID: (version: Int64, reason: String)] = [:]
    /// Whether a change waits for the next snapshot, and whether one can be expected.
    private(set) var awaitsSnapshot: Bool = false
    var getsSnapshots: Bool = false

    init(pending: Set<Int64>) { self.pending = pending }

    var isSettled: Bool { queue.waiting.isEmpty && !switches.isUnderway }

    func notice(_ dataflow: MainDataflow, _ controlState: ControlState) -> CommitNotice {
        dataflow.notice(switching: switches.versions, controlState)
    }

    /// Returns the relations that the main dataflow does not begin with: the idle ones, and those that are backfilled.
    ///
    /// - Parameter exchanged: sinks that have written rows of a former input. A replay of the log cannot show these.
    mutating func open(
        _ opening: EpochDriver.Opening, exchanged: [RelationID], together: [Set<RelationID>],
        _ controlState: ControlState
    ) -> Set<RelationID> {
        inherited = pending
        let missing: Set<RelationID>
        if let snapshot: SnapshotStart = opening.snapshot {
            // Another relation may have got a name since the snapshot was chosen.
            let known = snapshot.relations.filter { controlState.catalog[$0].map(snapshot.manifest.has) == true }
            missing = Set(controlState.catalog.relations.keys).subtracting(known)
        } else {
            missing = controlState.dependents(
                of: Set((opening.last?.building ?? []).filter { controlState.catalog[$0] != nil } + exchanged))
        }
        let idle: Set<RelationID> = controlState.idle
        queue.backfillEach(of: missing.subtracting(idle), beside: idle, together: together, controlState)
        return idle.union(missing)
    }

    /// Registers work that does not change the graph, such as a partial replay, so that it is finished like a change.
    mutating func expect(_ version: Int64) { pending.insert(version) }

    mutating func accept(_ change: Activation, _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        pending.insert(change.version)
        // Before it is open, the generation simply begins with the change. Relations that are dropped by then never
        // begin.
        guard inherited != nil else { return change.isDrop ? finish(change.version, nil, &dataflow, &pass) : () }
        switches.accept(change, &queue)
        // The switch of a release may create no relation, but still takes effect only with an epoch.
        if change.versions != nil { dataflow.isForced = true }
        if change.versions == nil || !change.ids.isEmpty { queue.add(resuming(change, dataflow, pass.controlState)) }
        pass.effects.append(.hurry)
    }

    /// Gives resumed relations another try. A relation whose backfill has not noticed the suspension yet continues with
    /// that backfill, and is left out of the returned change.
    private mutating func resuming(_ change: Activation, _ dataflow: MainDataflow, _ controlState: ControlState)
        -> Activation
    {
        guard case .build(let ids, _) = change.change else { return change }
        for id in ids { queue.failed[id] = nil }
        let coming: Set<RelationID> = queue.coming(dataflow)
        let rest: Set<RelationID> = Set(ids).subtracting(coming)
        guard rest.count < ids.count else { return change }
        let others: Set<RelationID> = controlState.idle.union(controlState.dependents(of: coming).subtracting(rest))
        return Activation(backfilling: rest, beside: others, version: change.version, controlState)
    }

    // MARK: Between two epochs

    /// Begins the next possible change.
    mutating func next(
        orWait given: EpochDriver.Wait, _ sinks: inout ActiveSinks, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) -> Pipeline.Next {
        // A relation must have left the main dataflow before it can come back.
        guard dataflow.leaving.isEmpty else { return .look(.none) }
        var wait: EpochDriver.Wait = given.ending(at: queue.endPauses(pass))
        var position: Int = 0
        awaitsSnapshot = false
        while position < queue.waiting.count {
            guard dataflow.leaving.isEmpty else { return .look(.none) }
            let change: Activation = queue.waiting[position]
            let next: Pipeline.Next? =
                change.isDrop ? drop(change, &dataflow, &pass) : add(change, &sinks, &dataflow, &pass)
            guard let next else {
                position += 1
                continue
            }
            let place: Int = queue.waiting.firstIndex { $0.version == change.version } ?? position
            queue.waiting.remove(at: place)
            guard case .look = next else { return next }
            // The end of a switch puts a drop at the front of the queue, and that drop must come next.
            if place != position { position = 0 }
            wait = .none
        }
        // A change that an earlier generation began is finished by the next epoch, which must not wait for input.
        if !pending.isEmpty, queue.waiting.isEmpty, dataflow.backfills.isEmpty, refusals.isEmpty {
            dataflow.isForced = true
        }
        return .look(wait)
    }

    /// Begins to add a change's relations. Returns nil if they must wait.
    private mutating func add(
        _ change: Activation, _ sinks: inout ActiveSinks, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) -> Pipeline.Next? {
        let controlState: ControlState = pass.controlState
        switch decide(change, sinks, &dataflow, controlState) {
        case .wait: return nil
        case .awaitSnapshot:
            awaitsSnapshot = true
            return nil
        case .endLeases(let tables):
            endLeases(of: tables, &dataflow, controlState)
            return nil
        case .equivalentsFirst(let backfill):
            dataflow.spread.subtract(backfill.setup.refilledNodes)
            dataflow.spread.formUnion(backfill.setup.spread ?? [])
            dataflow.begin(backfill, &pass)
            return nil
        case .install(let setup, let views):
            if let former: SinkHandover.Path = setup.handover?.former {
                dataflow.forget([former.sink], nodes: Set(former.nodes.map(\.id)))
                sinks.keepChanges(of: change.ids[0], controlState)
            } else {
                // Operators that are made anew take their rows as they come, wherever the former ones had them.
                dataflow.spread.subtract(setup.nodes.map(\.id))
            }
            let ids = Set(change.ids)
            // Tables keep no rows, so they are correct at once. One that borrows waits for its views.
            let isDone: Bool = change.tables == ids && setup.sources.flatMap(\.tables).allSatisfy { $0.lease == nil }
            underway = .add(ids, reading: views, ends: isDone ? change.version : nil)
            dataflow.install(setup, &pass)
            return .changing
        case .backfill(let backfill):
            dataflow.spread.subtract(backfill.hasCopies ? backfill.setup.refilledNodes : backfill.nodes)
            dataflow.spread.formUnion(backfill.setup.spread ?? [])
            dataflow.begin(backfill, &pass)
            if backfill.setup.imports != nil { return .importing(backfill.dataflow) }
        case .first(let first):
            // Whoever waits for the change waits for the first group.
            let rest: Set<RelationID> = Set(change.ids).subtracting(first)
            queue.waiting.append(
                Activation(
                    backfilling: first, beside: controlState.idle.union(controlState.dependents(of: rest)),
                    version: change.version,
                    controlState))
            queue.backfill(rest, beside: controlState.idle, controlState)
        case .only(let left):
            queue.backfill(left, beside: controlState.idle, controlState)
            finish(change.version, nil, &dataflow, &pass)
        case .failWithInput(let reason):
            for id in change.ids { queue.failed[id] = reason }
            finish(change.version, CoordinationError(.sourceFailed, reason), &dataflow, &pass)
        case .fail(let reason):
            fail(Set(change.ids), change.version, CoordinationError(.sourceFailed, reason), &dataflow, &pass)
        case .suspend(let reason): suspend(Set(change.ids), change.version, reason, &dataflow, &pass)
        }
        return .look(.none)
    }

    /// Asks the planner how a change's relations get their rows. A backfill continues from its checkpoint if it can.
    private func decide(
        _ given: Activation, _ sinks: ActiveSinks, _ dataflow: inout MainDataflow, _ controlState: ControlState
    )
        -> BackfillPlanner.Decision
    {
        let change: Activation = dataflow.checkpoints.resuming(given)
        let skipsDataflows: Bool = change.departed != nil && given.departed == nil
        let planner = BackfillPlanner(
            change: change, dataflow: dataflow, queue: queue, sinks: sinks, controlState: controlState,
            getsSnapshots: getsSnapshots)
        switch planner.decide() {
        case .wait: return .wait
        case .backfill(var backfill):
            guard dataflow.checkpoints.admit(&backfill, dataflow, controlState) else { return .wait }
            if backfill.resumed != nil || !skipsDataflows { return .backfill(backfill) }
        case let other: if !skipsDataflows { return other }
        }
        // The output of the sink's earlier dataflows was only in the checkpoint, which cannot be used. So the sink
        // starts over.
        dataflow.checkpoints.forget(given.ids)
        return decide(given, sinks, &dataflow, controlState)
    }

    /// Begins to remove relations. Returns nil if the drop must wait, as when one of them is being backfilled together
    /// with relations that stay.
    private mutating func drop(_ change: Activation, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> Pipeline
        .Next?
    {
        let ids = Set(change.ids)
        for other in queue.waiting {
            guard case .build(let own, _) = other.change, ids.isSuperset(of: own) else { continue }
            queue.waiting.removeAll { $0.version == other.version }
            finish(other.version, CoordinationError(.refused, "dropped before it was built"), &dataflow, &pass)
        }
        for backfill in dataflow.backfills.values where !backfill.ids.isDisjoint(with: ids) {
            guard backfill.ids.isSubset(of: ids) else { return nil }
            dataflow.backfills[backfill.dataflow]?.abort(.cancelled)
            finish(backfill.version, CoordinationError(.refused, "dropped while it was being built"), &dataflow, &pass)
        }
        // A waiting deployment comes first.
        if queue.waiting.contains(where: { $0.version < change.version && !ids.isDisjoint(with: $0.ids) }) {
            return nil
        }
        for id in ids {
            queue.failed[id] = nil
            queue.badSnapshots[id] = nil
        }
        queue.forgetPauses(of: ids)
        underway = .drop(version: change.version)
        dataflow.abortBackfills(.outdated) { $0.ids.isEmpty && !$0.shared.isDisjoint(with: change.removed.map(\.id)) }
        dataflow.drop(ids, change.removed, &pass)
        return .changing
    }

    /// Begins the first possible drop. Returns false if there is none.
    mutating func dropAny(_ dataflow: inout MainDataflow, _ pass: inout Pass) -> Bool {
        for change in queue.waiting where change.isDrop && drop(change, &dataflow, &pass) != nil {
            queue.waiting.removeAll { $0.version == change.version }
            return true
        }
        return false
    }

    /// The main dataflow has carried out a command.
    mutating func changed(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        var ended: Int64?
        switch underway.take() {
        case .add(let ids, let views, let version):
            dataflow.activate(ids, reading: views, atOnce: version != nil)
            for id in ids {
                queue.badSnapshots[id] = nil
                guard let table: Relation = pass.controlState.catalog[id], table.mayTakeState,
                    let former: RelationID = table.inheritance?.from
                else { continue }
                dataflow.sources.newFieldOffsets.copy(from: former, to: id)
            }
            ended = version
        case .drop(let version): ended = version
        case nil: break
        }
        guard let ended else { return }
        pass.effects.append(.publish(notice(dataflow, pass.controlState)))
        finish(ended, nil, &dataflow, &pass)
    }

    // MARK: Leases

    /// A borrower is a version that shows the rows of another version, its lender. Once a borrower is the version that
    /// queries use, it takes over its lender's operators, between two epochs. Returns whether the main dataflow does
    /// that now.
    mutating func reverseLeases(_ sinks: ActiveSinks, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> Bool {
        guard !dataflow.leases.isEmpty, dataflow.leaving.isEmpty else { return false }
        let controlState: ControlState = pass.controlState
        let serving: Set<RelationID> = StateLeases(dataflow: dataflow, controlState: controlState).serving
        if let first: RelationID = serving.min() {
            guard serving.allSatisfy(dataflow.isCommitted) else { return false }
            // The sinks that are handed over next miss no change.
            let coming: Set<RelationID> = queue.coming(dataflow)
            let formerSinks: [RelationID] = queue.ids.compactMap { id in
                guard let handover: SinkHandover = sinks.handover(to: id, coming: coming, dataflow, controlState),
                    dataflow.allows(handover)
                else { return nil }
                return handover.former.sink
            }
            let leaving: [GraphNode] = (switches.removed + queue.waiting.flatMap(\.removed)).filter {
                !formerSinks.contains($0.owner)
            }
            let leases = StateLeases(dataflow: dataflow, controlState: controlState)
            let tables: Set<RelationID> = serving.filter { dataflow.leases[$0]?.rows != nil }
            for ids in tables.isEmpty ? [serving, leases.withRelatives([first])] : [serving] {
                guard let (setup, reversed) = leases.reversal(of: ids, besides: leaving) else { continue }
                // A table that gives up some of its columns can answer queries only until the next epoch.
                if reversed.values.contains(where: { $0.rows != nil && $0.rows?.columns == nil }),
                    switches.awaits(anyOf: coming.filter { controlState.catalog[$0]?.kind != .sink })
                {
                    continue
                }
                dataflow.reverseLeases(by: setup, to: reversed, &pass)
                return true
            }
            endLeases(of: tables.isEmpty ? [first] : tables, &dataflow, controlState)
            return reverseLeases(sinks, &dataflow, &pass)
        }
        if !queue.waiting.isEmpty {
            endLeases(
                of: StateLeases(dataflow: dataflow, controlState: controlState).needed(by: queue), &dataflow,
                controlState)
        }
        return false
    }

    /// How long a borrowing table may have values of its own, in microseconds. No snapshot has such a table, and
    /// retention waits for a snapshot that does.
    private static let ownValuesTimeMax: Int64 = 60_000_000

    /// An epoch is committed. Ends the leases that cannot go on.
    mutating func reviewLeases(_ dataflow: inout MainDataflow, _ pass: Pass) {
        let leases = StateLeases(dataflow: dataflow, controlState: pass.controlState)
        var since: [RelationID: Instant] = [:]
        for (id, lease) in dataflow.leases where leases.hasOwnValues(id, lease) {
            since[id] = dataflow.ownValuesSince[id] ?? pass.now
        }
        let ended: Set<RelationID> = leases.outdated.union(
            since.filter { pass.now - $0.value > Self.ownValuesTimeMax }.keys)
        dataflow.ownValuesSince = since
        endLeases(of: ended, &dataflow, pass.controlState)
    }

    /// Ends leases, and queues the borrowers to be built like relations that have lost their operators. The views over
    /// a table borrow again afterwards.
    private mutating func endLeases(
        of given: Set<RelationID>, _ dataflow: inout MainDataflow, _ controlState: ControlState
    ) {
        guard !given.isEmpty else { return }
        let leases = StateLeases(dataflow: dataflow, controlState: controlState)
        let ids: Set<RelationID> = leases.withRelatives(given)
        let paused: Set<RelationID> = leases.borrowers(over: ids).subtracting(ids)
        dataflow.endLeases(of: ids, pausing: paused, controlState)
        queue.backfillEach(of: ids.filter { controlState.catalog[$0] != nil }, beside: controlState.idle, controlState)
        queue.backfill(paused.filter { controlState.catalog[$0] != nil }, beside: controlState.idle, controlState)
        dataflow.isForced = true
    }

    // MARK: Backfills that end

    mutating func adopt(_ backfill: Backfill) { underway = .add(backfill.ids, reading: backfill.seeds, ends: nil) }

    mutating func passOn(_ backfill: Backfill, _ progress: Resumption.Progress, _ controlState: ControlState) {
        var next = Activation(again: backfill, controlState)
        next.departed = (backfill.dataflow, progress)
        queue.waiting.append(next)
    }

    /// Notes the snapshot with which a backfill of equivalent operators has failed. Its change is still queued, and
    /// next tries another snapshot or the log.
    mutating func giveUp(equivalents backfill: Backfill, _ reason: Backfill.Abort) {
        guard case .failed(let error) = reason, let epoch: Epoch = backfill.setup.baseline?.epoch else { return }
        for id in backfill.ids { queue.badSnapshots[id, default: []].append((epoch, error.message)) }
    }

    mutating func giveUp(
        _ backfill: Backfill, _ reason: Backfill.Abort, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) {
        let idle: Set<RelationID> = pass.controlState.idle
        switch reason {
        case .cancelled: break
        case .outdated:
            // Unless some of its relations are suspended, the backfill is queued again, and its change stays pending.
            guard let id: RelationID = backfill.ids.intersection(idle).min() else {
                return queue.waiting.append(Activation(again: backfill, pass.controlState))
            }
            let error = CoordinationError(.tooLarge, pass.controlState.suspension(of: id) ?? "it is suspended")
            finish(backfill.version, error, &dataflow, &pass)
            queue.backfill(backfill.ids.subtracting(idle), beside: idle, pass.controlState)
        case .failed where backfill.resumed != nil: queue.waiting.append(Activation(again: backfill, pass.controlState))
        case .failed(let error):
            guard backfill.hasCopies || backfill.setup.baseline != nil else {
                return fail(backfill.ids, backfill.version, error, &dataflow, &pass)
            }
            guard let epoch: Epoch = backfill.setup.baseline?.epoch else {
                return suspend(backfill.ids, backfill.version, error.message, &dataflow, &pass)
            }
            // The next backfill may succeed with another snapshot, or with the log.
            for id in backfill.ids { queue.badSnapshots[id, default: []].append((epoch, error.message)) }
            queue.waiting.append(Activation(again: backfill, pass.controlState))
        }
    }

    /// Marks the relations as failed, so that they have no rows in this generation, and finishes their change with the
    /// error.
    private mutating func fail(
        _ ids: Set<RelationID>, _ version: Int64, _ error: CoordinationError, _ dataflow: inout MainDataflow,
        _ pass: inout Pass
    ) {
        for id in ids { queue.failed[id] = error.message }
        pass.effects.append(.buildFailed(ids.sorted(), error))
        finish(version, error, &dataflow, &pass)
    }

    /// Asks the control log to suspend the relations. They stay without operators until somebody resumes them.
    private mutating func suspend(
        _ ids: Set<RelationID>, _ version: Int64, _ reason: String, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) {
        var views: [RelationID: Int64] = [:]
        for id in ids {
            views[id] = pass.controlState.catalog[id]?.sequence
            queue.badSnapshots[id] = nil
        }
        let id: DataflowID = dataflow.takeDataflow()
        refusals[id] = (version, reason)
        pass.effects.append(.suspend(ControlRecord.Suspend(views: views, epoch: nil, reason: reason), id))
    }

    /// Finishes a change whose relations were suspended because they cannot be built. Returns false if the suspension
    /// had another cause.
    mutating func suspended(_ id: DataflowID, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> Bool {
        guard let (version, reason) = refusals.removeValue(forKey: id) else { return false }
        finish(version, CoordinationError(.sourceFailed, reason), &dataflow, &pass)
        // Other changes have waited for this, and end with an epoch.
        if !pending.isEmpty { dataflow.isForced = true }
        pass.effects.append(.hurry)
        return true
    }

    // MARK: Relations that leave while all others go on

    private func detach(_ ids: Set<RelationID>, _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        // Workers have also given up the operators that only relations still to come would share. Those relations
        // install the operators again.
        let gone: Set<OperatorID> = dataflow.nodes.intersection(
            pass.controlState.missing(ids, beside: queue.coming(dataflow)).map(\.id))
        let replaced: [GraphNode] = switches.replaced(behind: gone, among: dataflow.nodes)
        dataflow.detach(ids, with: Set(replaced.map(\.owner)), nodes: gone.union(replaced.map(\.id)), &pass)
    }

    mutating func detachSuspended(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        let idle: Set<RelationID> = pass.controlState.idle
        queue.forgetPauses(of: idle)
        detach(idle, &dataflow, &pass)
    }

    /// Detaches `all` from the main dataflow, and queues one backfill for `ids`. The `others` have no operators either.
    mutating func backfillAgain(
        _ ids: Set<RelationID>, detaching all: Set<RelationID>, beside others: Set<RelationID>,
        _ dataflow: inout MainDataflow,
        _ pass: inout Pass
    ) {
        detach(all, &dataflow, &pass)
        queue.backfill(ids, beside: others, pass.controlState)
    }

    /// Detaches `all` from the main dataflow, and queues separate backfills for `ids`, to begin after `pause`
    /// microseconds.
    mutating func backfillEach(
        of ids: Set<RelationID>, detaching all: Set<RelationID>, after pause: Int64, _ dataflow: inout MainDataflow,
        _ pass: inout Pass
    ) {
        detach(all, &dataflow, &pass)
        guard pause > 0 else { return queue.backfillEach(of: ids, beside: all, pass.controlState) }
        queue.pause(ids, until: pass.now + pause, pass.controlState)
    }

    /// Builds the relations that read the clock again, after the clock has gone back. Running operators cannot bring
    /// back rows that have expired.
    mutating func backfillClockReaders(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        let readers: Set<RelationID> = pass.controlState.clockReaders.subtracting(pass.controlState.idle)
        let installed: Set<RelationID> = readers.filter(dataflow.has)
        dataflow.abortBackfills(.outdated) { $0.hasCopies && !$0.ids.isDisjoint(with: readers) }
        // Where records are gone, expired rows stay away until the time is reached again.
        guard !installed.isEmpty, pass.controlState.cutTable(neededFor: readers) == nil else { return }
        let others: Set<RelationID> = pass.controlState.idle.union(readers.subtracting(installed))
        backfillAgain(installed, detaching: readers, beside: others, &dataflow, &pass)
    }

    /// Gives up the sinks behind a view that the workers stopped within a step, while a change dropped it. No record
    /// can suspend such a view. These sinks have missed changes, so their changes are neither written nor handed over.
    func giveUpSinks(
        behindLostViews reports: [StepReport], _ dataflow: inout MainDataflow, _ controlState: ControlState
    ) {
        var lost: Set<RelationID> = []
        for report in reports where report.slow != nil || report.overgrown != nil {
            lost.formUnion((report.slow ?? []).union((report.overgrown ?? [:]).keys))
        }
        guard lost.contains(where: { controlState.catalog[$0] == nil }) else { return }
        var behind: Set<OperatorID> = []
        for node in (switches.removed + queue.waiting.flatMap(\.removed)).sorted(by: { $0.id < $1.id })
        where lost.contains(node.owner) || !behind.isDisjoint(with: node.inputs) {
            behind.insert(node.id)
            if case .sink = node.kind { dataflow.forget([node.owner]) }
        }
    }

    // MARK: Epochs

    mutating func prepare(
        _ plan: inout StepPlan, _ record: inout EpochRecord, _ dataflow: MainDataflow, _ controlState: ControlState
    ) {
        let unfinished: Set<RelationID> = queue.coming(dataflow).filter {
            controlState.catalog[$0]?.isMaintained == true
        }
        record.building = unfinished.isEmpty ? nil : unfinished.sorted()
        plan.superseded = switches.takeSuperseded()
    }

    /// Ends the releases that are ready when an epoch is committed. The epoch's notice then says which names have gone
    /// to other versions.
    mutating func endReleases(
        partial: Set<RelationID>, _ sinks: ActiveSinks, _ dataflow: inout MainDataflow, _ controlState: ControlState
    ) {
        guard switches.hasReleases else { return }
        let coming: Set<RelationID> = queue.coming(dataflow)
        let isLeft: Bool = switches.endReleases(&queue) { [dataflow] id in
            if partial.contains(id) { return false }
            if dataflow.has(id) { return dataflow.isCommitted(id) }
            // Sinks that need a backfill follow later.
            return !coming.contains(id)
                || controlState.catalog[id]?.kind == .sink
                    && sinks.handover(to: id, coming: coming, dataflow, controlState) == nil
        }
        if isLeft { dataflow.isForced = true }
    }

    /// The recovery is over, so the changes of earlier generations have taken effect.
    mutating func finishInherited(_ dataflow: inout MainDataflow, _ pass: inout Pass) {
        for version in (inherited ?? []).sorted() where !isAwaited(version, dataflow, pass.controlState) {
            finish(version, nil, &dataflow, &pass)
        }
    }

    /// An epoch was committed, so the changes that waited for it have taken effect.
    mutating func finishCommitted(but waiting: Int64?, _ dataflow: inout MainDataflow, _ pass: inout Pass) {
        guard refusals.isEmpty else { return }
        let controlState: ControlState = pass.controlState
        for version in pending.sorted() where version != waiting && !switches.isRelease(version) {
            guard !queue.waiting.contains(where: { $0.version == version }),
                !dataflow.backfills.values.contains(where: { $0.version == version }),
                !isAwaited(version, dataflow, controlState)
            else { continue }
            // Sinks with another input are built in changes of their own.
            let stopped: RelationID? = controlState.suspended.keys.sorted().first { id in
                controlState.catalog[id].map { $0.history != nil && $0.sequence >> 16 == version } == true
            }
            finish(
                version, stopped.flatMap(controlState.suspension).map { CoordinationError(.sourceFailed, $0) },
                &dataflow, &pass)
        }
    }

    /// Whether relations of the change are still being built, under another version.
    private func isAwaited(_ version: Int64, _ dataflow: MainDataflow, _ controlState: ControlState) -> Bool {
        queue.ids.union(dataflow.backfills.values.flatMap(\.ids)).contains { id in
            controlState.catalog[id].map { $0.sequence >> 16 == version } == true
        }
    }

    /// Reports that a change has taken effect or, with an error, that it never will.
    mutating func finish(
        _ version: Int64, _ given: CoordinationError?, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) {
        // The names of a release move with an epoch, whatever becomes of its sinks.
        let awaitsEpoch: Bool = switches.isRelease(version)
        if awaitsEpoch { dataflow.isForced = true }
        guard !awaitsEpoch || given != nil, pending.remove(version) != nil else { return }
        var error: CoordinationError? = given
        if switches.versions.contains(version) {
            if let given {
                error?.message = "the change was made, and what it has dropped is gone, but \(given.message)"
            }
            if !awaitsEpoch {
                switches.end(version, &queue)
                pass.effects.append(.publish(notice(dataflow, pass.controlState)))
            }
        }
        pass.effects.append(.finish(version: version, error))
    }
}
