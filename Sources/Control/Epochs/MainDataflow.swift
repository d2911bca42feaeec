internal import Actors
internal import Cluster
package import Dataflow
internal import Log

/// The main dataflow is the graph of operators that keeps all active tables and views up to date, in numbered steps
/// (epochs). Its operators run on the workers of all nodes. The one node that commands them, the driver, must know what
/// they have and how far they are, and this value is its bookkeeping. A backfill is a separate dataflow in which a new
/// view catches up, and a generation is one assignment of work to nodes.
///
/// It says which relations and operators the workers have, which epoch has begun and which is committed, and which
/// backfills run beside the main dataflow. It holds no rows, and does no I/O. ``EpochDriver`` creates one for each
/// generation and advances its epochs, while the ``Pipeline`` adds and removes relations. This value is all the state
/// that the two share. Methods that need the workers to act append a command to the ``Pass``.
package struct MainDataflow: Sendable {
    let generation: Generation
    package let settings: EpochDriver.Settings

    /// The last epoch that began, and what it covers.
    package var clock: EpochClock
    /// The last tick below that epoch's frontier.
    private(set) var time: Int64?
    private(set) var committed = EpochDriver.Committed()
    var catchUp = CatchUp()
    /// Whether the recovery is over, so that queries see the committed rows.
    var isLive: Bool = false
    /// Whether an epoch is wanted even without input.
    var isForced: Bool = false
    /// The views that queries must read at an earlier epoch, or not at all, because of bad rows.
    var holds: [ViewHold] = []
    private var step: Int64 = 0
    /// The oldest epoch that a query is reading.
    private var pinned: Epoch?
    /// When epochs were committed, oldest first.
    private var history: [(epoch: Epoch, time: Instant)] = []

    package var sources = DataflowSources()
    var lookups = Lookups()
    package private(set) var nodes: Set<OperatorID> = []
    /// The operators whose state has moved: see ``StateMove``.
    var spread: Set<OperatorID> = []
    /// Relations with operators here, and the epoch from which their rows are correct.
    private(set) var activeSince: [RelationID: Epoch] = [:] {
        didSet { activeVersion += 1 }
    }
    private(set) var activeVersion: Int64 = 0
    /// How many relations have become active since the recovery, and the first epoch of the latest of them.
    private(set) var activations: (count: Int, epoch: Epoch) = (0, .min)
    /// Relations that become active at the end of the recovery.
    private var recovering: Set<RelationID> = []
    /// For views that are no longer kept up to date, the last epoch with correct rows.
    private var stale: [RelationID: CommitNotice.Stale] = [:]
    /// What goes with the next step: rows of views for their new readers, and relations that leave.
    private var seeds: [StepPlan.Seed] = []
    private(set) var leaving: [StepPlan.SetAside] = []

    /// The leases by borrower. A borrower is an active view or table that keeps no state, and shows the rows of another
    /// version of itself.
    private(set) var leases: [RelationID: StateLease] = [:]
    /// The last epoch before leases were reversed, and the views that have borrowed since.
    private var lastReversal: (epoch: Epoch, borrowers: Set<RelationID>)?
    /// Views and tables whose leases have ended. They get operators of their own.
    private(set) var endedLeases: Set<RelationID> = []
    /// The leases of views whose tables are being built. The leases may continue when these tables are back.
    private(set) var pausedLeases: [RelationID: StateLease] = [:]
    /// See ``StepReport/lendersWithErrors``.
    private(set) var lendersWithErrors: Set<RelationID> = []
    /// For each table that borrows rows and also has values of its own, when it got those values.
    var ownValuesSince: [RelationID: Instant] = [:]

    var backfills: [DataflowID: Backfill] = [:]
    var checkpoints = Checkpoints()
    /// The owners of the vnodes when the generation began, and those at the committed epoch if vnodes have moved since.
    private(set) var firstOwners: [Int32] = []
    package internal(set) var owners: [Int32]?
    var split: VNode.Split?
    /// The last epoch that did something for a move.
    var movedAt: Epoch?
    private var nextDataflow = DataflowID(1)
    /// The epochs of snapshots that the generation could not begin with. Backfills try them last.
    private(set) var doubtedSnapshots: Set<Epoch> = []

    init(generation: Generation, settings: EpochDriver.Settings) {
        self.generation = generation
        self.settings = settings
        clock = EpochClock(limits: settings.limits, epoch: 0, frontier: Frontier())
    }

    /// Makes the notice that tells queries and other nodes what is committed.
    func notice(switching: Set<Int64>, _ controlState: ControlState) -> CommitNotice {
        var progress: [RelationID: Progress] = [:]
        for checkpoint in checkpoints.saved {
            for id in checkpoint.relations.keys { progress[id] = checkpoint.progress }
        }
        for backfill in backfills.values {
            for id in backfill.names { progress[id] = backfill.progress(to: clock.frontier) }
        }
        var notice = CommitNotice(
            generation: generation, controlVersion: controlState.version, epoch: committed.epoch,
            frontier: committed.frontier,
            clock: committed.clock, activeSince: activeSince, isReady: catchUp.isDone, replay: catchUp.total,
            builds: progress, stale: stale.isEmpty ? nil : stale)
        notice.activeVersion = activeVersion
        notice.owners = owners
        notice.split = split
        notice.holds = holds.isEmpty ? nil : holds
        notice.switching = switching.isEmpty ? nil : switching
        return notice
    }

    var snapshotContent: SnapshotContent {
        var content = SnapshotContent(reports: sources.reports.all, spread: spread.sorted())
        content.owners = owners ?? firstOwners
        return content
    }

    // MARK: Recovery

    mutating func open(_ opening: EpochDriver.Opening, _ controlState: ControlState) {
        time = opening.clock
        firstOwners = opening.owners
        checkpoints.open(opening, controlState)
        doubtedSnapshots = Set(
            controlState.snapshots.map(\.epoch).filter { $0 > opening.snapshot?.manifest.epoch ?? .min })
        guard let snapshot: SnapshotStart = opening.snapshot else { return }
        sources.reports.take([StepReport(worker: 0, sources: snapshot.reports, bytesRead: [:])])
        spread = snapshot.spread
        catchUp.restored = snapshot.frontier
    }

    /// Installs all relations of the catalog except the `absent` ones. Every change accepted so far is in the control
    /// state, so it belongs to the generation from its start.
    mutating func installAll(but absent: Set<RelationID>, from start: SnapshotStart?, _ pass: inout Pass) {
        let missing = Set(pass.controlState.nodes(onlyFor: absent).map(\.id))
        recovering = Set(pass.controlState.catalog.relations.keys).subtracting(absent)
        var setup = DataflowSetup(nodes: pass.controlState.nodes.filter { !missing.contains($0.id) }, sources: [])
        setup.spread = spread.isEmpty ? nil : spread
        if start?.source.isInMemory == true { setup.kind = .takeover }
        for topic in pass.controlState.orderedTopics where pass.controlState.isRead(topic) {
            var source = DataflowSetup.Source(topic, tables: topic.tables.filter { !absent.contains($0.schema.id) })
            if start != nil { source.start(behind: sources.reports) }
            if !source.tables.isEmpty { setup.sources.append(source) }
        }
        install(setup, isNew: true, &pass)
    }

    mutating func recovered(to last: EpochRecord?, keeping first: Epoch?, nodeCount: Int, now: Instant) {
        if let last {
            history = (first.map { [($0, now)] } ?? []) + [(last.epoch, now)]
            clock = EpochClock(limits: settings.limits, epoch: last.epoch, frontier: last.frontier)
            committed = EpochDriver.Committed(epoch: last.epoch, frontier: last.frontier, clock: time)
        }
        clock.nodeCount = nodeCount
        for id in exchange(&recovering, with: []) { activeSince[id] = first ?? committed.epoch }
        // Constant rows, and aggregates over no rows, appear with the first epoch. Detached relations leave with it.
        isForced = !leaving.isEmpty || last == nil && !nodes.isEmpty
    }

    // MARK: Epochs

    mutating func take(_ look: EpochDriver.InputPoll) {
        sources.ends = look.ends
        pinned = look.pinned
    }

    /// Asks for an epoch at once, even without input.
    mutating func force(_ pass: inout Pass) {
        isForced = true
        pass.effects.append(.hurry)
    }

    /// Makes the plan of the next step, which is a step of the recovery or an epoch.
    mutating func nextStep(
        epoch: Epoch, bounds: [TopicPartition: SourceBound], watermarks: [RelationID: Int64], clock: Int64?,
        forgetBefore: Epoch
    ) -> StepPlan {
        step += 1
        return StepPlan(
            dataflow: .main, step: step, epoch: epoch, bounds: bounds, watermarks: watermarks, clock: clock,
            seeds: exchange(&seeds, with: []), forgetBefore: forgetBefore,
            setAside: leaving.isEmpty ? nil : exchange(&leaving, with: []))
    }

    /// Begins an epoch, and returns its plan and the number of new records.
    /// - Parameter isSettled: false while a change waits. The dataflow may then still feed a table that the control
    ///   state no longer has.
    mutating func beginEpoch(to frontier: Frontier, tick: Int64?, isSettled: Bool, _ controlState: ControlState)
        -> (StepPlan, records: Int64)
    {
        clock.align(frontier)
        time = tick ?? time
        isForced = false
        let moved: [TopicPartition: Int64] = clock.frontier.moved(since: committed.frontier)
        let touched: Set<String>? = exchange(&sources.touched, with: isSettled ? [] : nil)
        let named: Set<String>? = isSettled ? touched : nil
        let bounds: [TopicPartition: SourceBound] =
            named.map { sources.bounds(clock.frontier, of: moved.keys, and: $0, controlState) }
            ?? sources.bounds(clock.frontier, controlState)
        let watermarks: [RelationID: Int64] = sources.reports.takeWatermarks(onlyChanged: named != nil, controlState)
        var plan: StepPlan = nextStep(
            epoch: clock.epoch, bounds: bounds, watermarks: watermarks, clock: time,
            forgetBefore: min(committed.epoch, pinned ?? .max, history.first?.epoch ?? .max))
        plan.nextIn = clock.nextIn
        plan.isBrief = named == nil ? nil : true
        if isSettled {
            let topics = Set(moved.keys.map(\.topic))
            plan.changed = Set(topics.flatMap { controlState.topic(inFrontiers: $0)?.tables.map(\.node) ?? [] })
        }
        let records: Int64 = moved.reduce(0) { $0 + max(0, $1.value - committed.frontier[$1.key]) }
        if records <= EpochClock.smallRecordsMax, plan.seeds.isEmpty, backfills.isEmpty { plan.isSmall = true }
        return (plan, records)
    }

    mutating func commit(_ record: EpochRecord, _ reports: [StepReport], _ pass: inout Pass) {
        let before: Frontier = committed.frontier
        committed = EpochDriver.Committed(epoch: record.epoch, frontier: record.frontier, clock: time)
        history.append((record.epoch, pass.now))
        // Old epochs are forgotten in batches, because forgetting visits every shard.
        if history.count > 1, history[1].time <= pass.now + -(settings.keptTime + settings.keptTime / 10) {
            let oldest: Instant = pass.now + -settings.keptTime
            history.removeFirst(history.dropFirst().prefix { $0.time <= oldest }.count)
        }
        sources.take(reports, &pass)
        lendersWithErrors = reports.reduce(into: []) { all, report in all.formUnion(report.lendersWithErrors ?? []) }
        var bytesRead: [TopicPartition: Int] = [:]
        for report in reports { bytesRead.merge(report.bytesRead) { $0 + $1 } }
        _ = clock.handle(.finished(bytesRead: bytesRead), now: pass.now.microseconds)
        pass.effects.append(.committed(after: before, isLive: catchUp.isDone))
        catchUp.reached = record.frontier
        catchUp.check(record.frontier, stopped: sources.stopped, &pass)
    }

    /// Updates the frontier between two epochs, so that it names the topics that tables read and no others.
    mutating func followTopics(_ controlState: ControlState) {
        // The frontier skips the records that a new table found in its topic. The table is then backfilled, and has
        // these records when it becomes active. No poll takes them for new input, and a table that begins after them
        // needs no epoch of its own.
        for ends in sources.takeFound(controlState) {
            clock.skip(to: ends)
            isForced = true
        }
        guard sources.mayHaveUnread else { return }
        func isUnread(_ name: String) -> Bool {
            name != SystemTopic.clock.topic && controlState.topic(inFrontiers: name) == nil
        }
        // No epoch will cover unread topics, so catching up must not wait for them.
        if !catchUp.isDone { catchUp.ends = catchUp.ends.filter { !isUnread($0.key.topic) } }
        sources.mayHaveUnread = false
        var unread = Set(clock.frontier.topics.filter(isUnread))
        guard !unread.isEmpty else { return }
        // A table that a change replaces keeps its feeds until the names switch.
        unread.subtract(sources.reports.topics.union(backfills.values.flatMap(\.topics)))
        clock.forget(unread)
        if !unread.isEmpty { isForced = true }
    }

    // MARK: Adding relations

    /// Whether the dataflow has the relation, or gets it at the end of the recovery.
    func has(_ id: RelationID) -> Bool { activeSince[id] != nil || recovering.contains(id) }

    /// Whether the dataflow has the relation and runs operators for it, which it does not for a borrower.
    func runs(_ id: RelationID) -> Bool { has(id) && leases[id] == nil }

    /// Whether the view has had its operators up to the last epoch, and has only given them to its other version since.
    func hasJustBegunToBorrow(_ id: RelationID) -> Bool {
        lastReversal.map { $0.epoch == clock.epoch && $0.borrowers.contains(id) } == true
    }

    /// Whether the relation's rows are correct at the committed epoch.
    func isCommitted(_ id: RelationID) -> Bool { activeSince[id] ?? .max <= committed.epoch }

    mutating func install(_ setup: DataflowSetup, isNew: Bool = false, _ pass: inout Pass) {
        if let leaseChange: LeaseChange = setup.leaseChange, case .borrow = leaseChange.step {
            leases.merge(leaseChange.leases) { $1 }
        }
        nodes.formUnion(setup.nodes.map(\.id))
        sources.open(setup.sources.map(\.name))
        for table in setup.sources.flatMap(\.tables) {
            if let former: RelationID = table.predecessor { sources.reports.copy(from: former, to: table.schema.id) }
            if let lease: StateLease = table.lease { leases[table.schema.id] = lease }
        }
        pass.effects.append(.command(.install(setup, isNew: isNew), .main))
    }

    /// Makes borrowers and lenders change places. `reversed` holds the leases of the former lenders.
    mutating func reverseLeases(by setup: DataflowSetup, to reversed: [RelationID: StateLease], _ pass: inout Pass) {
        guard let leaseChange: LeaseChange = setup.leaseChange, case .reverse(let removed) = leaseChange.step else {
            return
        }
        for id in leaseChange.leases.keys { leases[id] = nil }
        leases.merge(reversed) { $1 }
        let earlier: Set<RelationID> = lastReversal.flatMap { $0.epoch == clock.epoch ? $0.borrowers : nil } ?? []
        lastReversal = (clock.epoch, earlier.union(reversed.keys))
        nodes.subtract(removed)
        spread = spread.subtracting(setup.nodes.map(\.id)).union(setup.spread ?? [])
        install(setup, &pass)
        isForced = true
    }

    /// Deactivates borrowers. The `paused` borrowers may borrow again later. Tables leave with the next step.
    mutating func endLeases(of ids: Set<RelationID>, pausing paused: Set<RelationID>, _ controlState: ControlState) {
        // A table that the catalog no longer has leaves with its drop.
        let tables: Set<RelationID> = ids.filter { leases[$0]?.rows != nil && controlState.catalog[$0] != nil }
        let gone = Set(controlState.catalog.nodes(ownedBy: tables).map(\.id))
        endedLeases.formUnion(ids)
        for id in paused { pausedLeases[id] = leases[id] }
        forget(ids.union(paused), nodes: gone)
        guard !tables.isEmpty else { return }
        sources.reports.remove(tables)
        leaving.append(StepPlan.SetAside(names: tables, nodes: gone, epoch: nil))
    }

    mutating func adopt(_ backfill: Backfill, tables: Set<RelationID>) -> EpochDriver.Command {
        nodes.formUnion(backfill.nodes)
        sources.open(backfill.topics)
        sources.reports.merge(backfill.reports, tables: tables)
        for table in backfill.setup.sources.flatMap(\.tables) where table.lease != nil {
            leases[table.schema.id] = table.lease
        }
        return .adopt(backfill.nodes, tables: tables, from: backfill.dataflow)
    }

    /// Activates relations whose operators are installed. They get the rows of the views that they read with the next
    /// epoch.
    mutating func activate(_ ids: Set<RelationID>, reading views: [RelationID: GraphInputs.Seed], atOnce: Bool) {
        for (id, view) in views.sorted(by: { $0.key < $1.key }) {
            seeds.append(StepPlan.Seed(view: id, output: view.output, consumers: view.consumers, epoch: clock.epoch))
        }
        for id in ids {
            activeSince[id] = atOnce ? clock.epoch : clock.epoch + 1
            stale[id] = nil
            pausedLeases[id] = nil
        }
        checkpoints.forget(ids)
        activations.count += ids.count
        guard !atOnce else { return }
        activations.epoch = clock.epoch + 1
        isForced = true
        clock.beginSlowly()
    }

    // MARK: Removing relations

    /// Notes that the relations are no longer active, and that the operators `gone` are removed.
    mutating func forget(_ ids: Set<RelationID>, nodes gone: Set<OperatorID> = []) {
        for id in ids {
            activeSince[id] = nil
            leases[id] = nil
        }
        recovering.subtract(ids)
        nodes.subtract(gone)
    }

    /// Removes relations with their rows.
    mutating func drop(_ ids: Set<RelationID>, _ removed: [GraphNode], _ pass: inout Pass) {
        let gone = Set(removed.map(\.id))
        forget(ids, nodes: gone)
        stopFeeding(ids, gone)
        for id in ids {
            stale[id] = nil
            pausedLeases[id] = nil
        }
        endedLeases.subtract(ids)
        sources.newFieldOffsets.remove(ids)
        let hasTables: Bool = removed.contains { if case .source = $0.kind { true } else { false } }
        sources.reports.remove(ids)
        let topics: Set<String> = hasTables ? sources.closeUnread(pass.controlState) : []
        pass.effects.append(.command(.remove(ids, nodes: gone, topics: topics), .main))
    }

    /// The relations leave with the next step, and so do their operators `gone` and the `others` that need these.
    ///
    /// Their rows of the last correct epoch stay, until they are backfilled or dropped, or the generation ends.
    mutating func detach(
        _ ids: Set<RelationID>, with others: Set<RelationID>, nodes gone: Set<OperatorID>, _ pass: inout Pass
    ) {
        abortBackfills(.outdated) { !$0.ids.isDisjoint(with: ids) || $0.seeds.keys.contains(where: ids.contains) }
        for id in ids where isLive && isCommitted(id) { stale[id] = CommitNotice.Stale(committed) }
        forget(ids.union(others), nodes: gone)
        guard !gone.isEmpty else { return }
        abortBackfills(.outdated) { !$0.shared.isDisjoint(with: gone) }
        stopFeeding(ids, gone)
        leaving.append(StepPlan.SetAside(names: ids.union(others), nodes: gone, epoch: isLive ? committed.epoch : nil))
        force(&pass)
    }

    private mutating func stopFeeding(_ ids: Set<RelationID>, _ gone: Set<OperatorID>) {
        for index in seeds.indices { seeds[index].consumers.subtract(gone) }
        seeds.removeAll { ids.contains($0.view) || $0.consumers.isEmpty }
    }

    // MARK: Backfills

    /// The point that backfills must reach.
    var head: EpochDriver.Committed { .init(epoch: committed.epoch, frontier: clock.frontier, clock: time) }

    /// A backfill that is ready to end, if there is one. A backfill that computes its own copies of views waits until
    /// newly activated relations have got their rows, which they do with the next epoch.
    var endingBackfill: DataflowID? {
        backfills.values.filter { $0.isEnding && (!$0.hasCopies || activations.epoch <= clock.epoch) }.map(\.dataflow)
            .min()
    }

    mutating func takeDataflow() -> DataflowID { exchange(&nextDataflow, with: DataflowID(nextDataflow.rawValue + 1)) }

    /// Makes a replay for the next backfill. A table whose first records are deleted begins with snapshot rows from
    /// below `limit`, or else from below the current frontier.
    func replay(
        _ nodes: [GraphNode], from start: Replay.Start, below limit: Frontier? = nil, only slice: Replay.Slice = .whole,
        own: Set<RelationID> = [], avoiding bad: [Epoch] = [], _ controlState: ControlState
    ) throws(Replay.Lost) -> Replay {
        try Replay(
            nodes, from: start, below: limit ?? clock.frontier, only: slice, own: own,
            avoiding: doubtedSnapshots.union(bad),
            in: nextDataflow, controlState)
    }

    /// A replay for the next backfill, which reads the sources of `setup` from their starts.
    func replay(_ setup: DataflowSetup) -> Replay { Replay(setup, in: nextDataflow) }

    mutating func begin(_ backfill: Backfill, _ pass: inout Pass) {
        backfills[takeDataflow()] = backfill
        pass.effects.append(.command(.install(backfill.setup, isNew: true), backfill.dataflow))
    }

    mutating func abortBackfills(_ reason: Backfill.Abort, where isMeant: (Backfill) -> Bool) {
        for (id, backfill) in backfills where isMeant(backfill) { backfills[id]?.abort(reason) }
    }
}
