package import Actors
package import Cluster
package import Dataflow
package import Log

/// Drives the epochs of one generation and holds everything that the generation knows. It is a value without I/O. Each
/// generation gets a new one.
///
/// ```
/// gathering ──all take part──► opening ──► installing ──► measuring ──► replaying ──the last recorded epoch──► looking
///                                          installing ──a snapshot──► restoring ──► measuring
/// looking ──input──► fixing ──► running ──recorded, and done by all──► looking
/// looking ──a change, between two epochs──► changing ──► looking
/// ```
/// The shell carries out the effects in order and reports their results. The main lane does one thing at a time, except
/// that an epoch's record is written during its step. Lanes that build relations aside go on by themselves.
///
/// An epoch is committed when its record is durable *and* all workers have finished its step. A failed call ends the
/// generation, and the next one goes back to the recorded state.
package struct EpochDriver: Sendable {
    package enum Event: Sendable {
        /// This node drives the generation, together with these others.
        case begin(with: [NodeID])
        /// A node takes part.
        case began(NodeID)
        /// A node does not take part yet, or cannot be reached.
        case unreached(NodeID, CoordinationError)
        /// This node is now the only writer of the epochs' topic, and the control state has all earlier decisions.
        case opened(Opening)
        case looked(Look)
        /// The frontier of the new epoch, moved so that it cuts no atomic append. `clock` is the last tick below it.
        case fixed(Frontier, clock: Int64?)
        /// The running epoch's record is durable.
        case recorded
        /// All workers have carried out the lane's last command.
        case done(LaneID, [StepReport])
        /// The control log says which views are suspended.
        case suspended(LaneID)
        /// The lane's last command failed. For the main lane, this also covers any other effect that failed.
        case failed(LaneID, CoordinationError)
        /// The fold has accepted a change of the catalog.
        case accepted(Activation)
        /// A table is about to be created on a topic that no other reads. These are the ends of its partitions.
        case found(topic: String, ends: [TopicPartition: Int64])
        /// A file topic can no longer be read.
        case stopped(topic: String, StoppedSource)
        /// The snapshot that was to be written is in the control log, with so many bytes. nil if that failed.
        /// `grown` of them replace nothing that was written before.
        case saved(bytes: Int?, grown: Int = 0)
        /// An operator wants a snapshot now.
        case wanted
        /// An operator wants a slice of some views built again. It ends like a change of this version.
        case replay(Splice, version: Int64)
        /// A join or a drain waits for a snapshot.
        case moving
        /// A file that the newest snapshot needs is damaged.
        case damaged
        /// This node is now the only writer of a sink's log, which has this last batch.
        case sinkOpened(Int64, Result<SinkRecord?, CoordinationError>)
        case sinkEnded(Int64, SinkRoster.Ending)
    }

    package enum Effect: Sendable, Equatable {
        // An event answers each of these.

        /// After this many microseconds, ask the node whether it takes part. Answer: `began` or `unreached`.
        case begin(NodeID, after: Int64)
        /// Connect the workers, become the writer of the epochs' topic and read the control log to its end. Answer:
        /// `opened`.
        case open
        /// Find the ends of everything that is read. Answer: `looked`.
        case look(Wait)
        /// Move the frontier so that it cuts no atomic append. The limited partitions have more input than the epoch
        /// takes. Answer: `fixed`.
        case fix(Frontier, limited: Set<TopicPartition>)
        /// Append to the epochs' topic. Answer: `recorded`.
        case record(EpochRecord)
        /// Append to the control log and read it back. It is also fine if the views are gone. Answer: `suspended` with
        /// the same lane.
        case suspend(ControlRecord.Suspend, LaneID)
        /// Make all workers do this. Answer: `done` with the same lane.
        case command(Command, LaneID)
        /// The epoch is committed whose state the workers are putting out. Have them write it, and append the manifest to
        /// the control log. Epochs go on meanwhile. Answer: `saved`.
        case save(SnapshotManifest, SnapshotContent)
        /// Become the only writer of the sink's log. Answer: `sinkOpened`.
        case openSink(SinkDefinition)
        /// Write the changes of a sink that the main lane has since an epoch, with the log that was opened last. If it
        /// `nets`, all nodes can read the record of a netted batch. Answer: `sinkEnded`.
        case runSink(SinkDefinition, since: Epoch, nets: Bool)

        // These have no answer.

        /// An epoch was committed. The one before covered `after`. `isLive` is false for epochs that the log held when
        /// the generation began.
        case committed(after: Frontier, isLive: Bool)
        /// The generation covers everything that the log held when it began.
        case caughtUp
        /// Tell this node's queries and the other nodes what is committed, or how far the replay has got.
        case publish(CommitNotice)
        /// The change of this version has taken effect. With an error, it never will.
        case finish(version: Int64, CoordinationError?)
        /// End the wait of a ``look(_:)``, because there is something to do between two epochs.
        case hurry
        /// Make `runSink` end.
        case stopSink(Int64)
        case sourceStopped(topic: String, StoppedSource)
        case buildFailed([RelationID], CoordinationError)
        /// Views that held up the others are built again beside them, after so many microseconds.
        case heldUp(by: [RelationID], pause: Int64)
        /// Gossip considers the node alive, but it does not answer.
        case unreported(NodeID)
        /// The generation cannot continue. No effects follow.
        case end(CoordinationError)
    }

    /// What all workers do between two steps, or as a step.
    package enum Command: Sendable, Equatable {
        /// Install into the command's lane. Create the lane first if `isNew`.
        case install(LaneSetup, isNew: Bool)
        /// Give the main lane what former workers kept, before its first step.
        case restore(SnapshotSource)
        case run(StepPlan)
        /// The main lane takes over what another lane has built, and that lane ends.
        case adopt(Set<OperatorID>, tables: Set<RelationID>, from: LaneID)
        /// The main lane joins a slice with the rest. If another lane has built it, that one ends.
        case splice(Splice, from: LaneID)
        /// Remove relations, and close these topics.
        case remove(Set<RelationID>, nodes: Set<OperatorID>, topics: Set<String>)
        /// Give up the lane.
        case close(LaneID)
    }

    /// How long a look waits first.
    package enum Wait: Sendable, Equatable {
        case none
        /// Until the log or the graph may have changed.
        case news
        /// Until the log or the graph may have changed, but no longer than this.
        case until(Instant)

        /// The same, but until `end` at the latest.
        func ending(at end: Instant?) -> Wait {
            guard let end else { return self }
            return switch self {
            case .none: .none
            case .news: .until(end)
            case .until(let time): .until(min(time, end))
            }
        }
    }

    /// What this node found when it became the writer of the epochs' topic.
    package struct Opening: Sendable {
        /// The number of its writer.
        package var term: Term
        /// The newest valid epoch. nil before the first.
        package var last: EpochRecord?
        package var beforeLast: EpochRecord?
        /// The last tick below that epoch's frontier.
        package var clock: Int64?
        /// For each sink, the last batch that it wrote.
        package var sinks: [RelationID: SinkRecord]
        /// Why that cannot be read, by ``SinkDefinition/id``. These sinks stay stopped.
        package var unreadableSinks: [Int64: String] = [:]
        /// What the generation begins with. nil to replay everything.
        package var snapshot: SnapshotStart?

        package init(
            term: Term, last: EpochRecord?, clock: Int64?, sinks: [RelationID: SinkRecord] = [:],
            snapshot: SnapshotStart? = nil
        ) {
            self.snapshot = snapshot
            self.sinks = sinks
            self.term = term
            self.last = last
            self.clock = clock
        }
    }

    /// What is there to read.
    package struct Look: Sendable {
        /// The ends, as one consistent cut. After a generation's first look, partitions without input may be missing.
        package var ends: [TopicPartition: Int64]
        /// Partitions that grow by the clock alone.
        package var paced: Set<TopicPartition>
        /// The oldest epoch that a query is reading now.
        package var pinned: Epoch?

        package init(ends: [TopicPartition: Int64], paced: Set<TopicPartition> = [], pinned: Epoch? = nil) {
            self.ends = ends
            self.paced = paced
            self.pinned = pinned
        }
    }

    /// Times are in microseconds.
    package struct Settings: Sendable {
        package var limits: EpochClock.Limits
        /// How long to wait for a node of the generation that gossip considers alive.
        package var beginLimit: Int64 = 15_000_000
        /// How long other nodes can read an epoch's rows after the next epoch. 0 for a single node.
        package var keptTime: Int64 = 10_000_000
        /// How long one view may work on an epoch on a worker at most. Then the epoch is committed without it, and it is built again beside
        /// the others.
        package var viewTime: Int64 = 10_000_000
        /// The shortest time between two snapshots. nil to make none.
        package var snapshotInterval: Int64?

        package init(limits: EpochClock.Limits) {
            self.limits = limits
        }
    }

    /// A committed epoch.
    package struct Committed: Sendable, Equatable {
        package var epoch: Epoch
        package var frontier: Frontier
        /// The last tick below the frontier, in microseconds since 1970; nil before the first.
        package var clock: Int64?

        package init(epoch: Epoch = 0, frontier: Frontier = Frontier(), clock: Int64? = nil) {
            self.epoch = epoch
            self.frontier = frontier
            self.clock = clock
        }
    }

    enum Phase: Sendable {
        /// Another node drives the generation, or none has begun.
        case resting
        /// These nodes do not take part yet.
        case gathering(Set<NodeID>)
        case opening
        case installing, restoring, measuring
        case replaying(Replay)
        case looking, fixing
        case running(Running)
        case changing(Change)
        case over
    }

    struct Running: Sendable {
        var record: EpochRecord
        var isRecorded = false
        /// nil while workers are still running it.
        var reports: [StepReport]?
    }

    /// The inputs of one event's handling, and its effects.
    struct Turn {
        let fold: ControlState
        let now: Instant
        var effects: [Effect] = []
    }

    package let settings: Settings
    package let generation: Generation
    private(set) var term: Term = 0
    var phase = Phase.resting

    // Progress.
    /// The last epoch that began, and what it covers.
    var clock: EpochClock
    /// The last tick below that epoch's frontier.
    var time: Int64?
    var step: Int64 = 0
    package var committed = Committed()
    /// Whether the generation covers everything that the log held when it began.
    package private(set) var isCaughtUp = false
    /// The ends when the generation began.
    var startEnds: [TopicPartition: Int64] = [:]
    /// ``replayTotal`` once it no longer changes.
    private var caughtUpTotal: Progress?
    /// How far it has read.
    var reached = Frontier()
    /// The ends at the last look.
    var ends: [TopicPartition: Int64] = [:]
    private var pinned: Epoch?
    /// When epochs were committed, oldest first.
    private var history: [(epoch: Epoch, time: Instant)] = []

    // The graph, and the changes that wait for it.
    /// What the generation began with. nil before.
    var start: Start?
    /// Accepted changes that have not reached the graph, in order.
    var changes: [Activation] = []
    /// Changes whose names switch once their new relations have rows, by version.
    var switching: [Int64: Activation] = [:]
    /// Versions that have not taken effect, including those of earlier generations.
    package var pending: Set<Int64>
    /// The operators in the main lane.
    var nodes: Set<OperatorID> = []
    /// Relations with operators in the main lane, and the epoch from which their rows are correct.
    var activeSince: [RelationID: Epoch] = [:] {
        didSet { activeVersion += 1 }
    }
    private(set) var activeVersion: Int64 = 0
    /// The first epoch of the relations that came last.
    var lastActivation: Epoch = .min
    /// Whether all workers can follow a ``Course``.
    private(set) var resumesBuilds: Bool = false
    /// Whether all workers can leave operators out of an epoch that nothing reaches.
    private var sparesUnchanged: Bool = false
    /// Whether all workers take plans that name only what has moved.
    private var takesBriefPlans: Bool = false
    /// The same as ``ControlState/hasCutTables``.
    var hasCutTables = ByCatalog<Bool>()
    var seeds: [StepPlan.Seed] = []
    /// An epoch is wanted even without input.
    var isForced = false
    var builds: [LaneID: Build] = [:]
    var slices: Slices = Slices()
    var holding: Holding = Holding()
    var nextLane = 1
    /// Views whose shared operators must run again, to find their row errors.
    var repeatsErrors: Set<RelationID> = []
    /// Relations that could not be built, and why.
    var failedBuilds: [RelationID: String] = [:]
    /// The relations that leave the main lane with its next step.
    var asides: [StepPlan.SetAside] = []
    /// For views that are no longer kept up to date, the last epoch with correct rows.
    var stale: [RelationID: CommitNotice.Stale] = [:]
    /// Views that were too slow, and those of them that wait until they are built again.
    var setbacks: [RelationID: Setback] = [:]
    var pauses: [Pause] = []
    /// Steps that do not count until the control log records their suspended views.
    var held: [LaneID: [StepReport]] = [:]
    /// Changes whose relations cannot be built, until the control log says that these are suspended.
    var refusals: [LaneID: (version: Int64, error: CoordinationError)] = [:]
    /// By relation, until it is built.
    var misfits: [RelationID: [Misfit]] = [:]
    /// The memory limits of single views, as of a version of the control state.
    var limits: (version: Int64, bytes: [RelationID: Int]) = (-1, [:])
    package var roster = SinkRoster()
    /// A replay that waits until a relation is gone.
    var interrupted: Replay?
    /// What the generation began with, if it was a snapshot.
    private(set) var origin: SnapshotStart?
    /// The epochs of the newer snapshots that it could not begin with.
    private(set) var passedOver: Set<Epoch> = []
    var snapshots = SnapshotClock()
    /// Nodes in the main lane whose state has moved: see ``StateMove``.
    var spread: Set<OperatorID> = []
    var recovery = Recovery()
    /// A number for relations that are built again. It is below those of control records.
    var lastRebuild: Int64 = -1

    // Sources.
    /// The frontier names of topics with feeds in the main lane.
    var readTopics: Set<String> = []
    var topics = TopicChanges()
    var reports = SourceReports()
    var deadLetters: DeadLetters = DeadLetters()
    /// By frontier name.
    var stoppedSources: [String: StoppedSource] = [:]

    private var giveUpAt = Instant.never
    private var tries: [NodeID: Int64] = [:]

    /// - Parameter pending: changes that an earlier generation left unfinished.
    package init(generation: Generation, settings: Settings, pending: Set<Int64> = []) {
        self.generation = generation
        self.settings = settings
        self.pending = pending
        clock = EpochClock(limits: settings.limits, epoch: 0, frontier: Frontier())
    }

    /// - Parameter fold: the control state after all records so far.
    package mutating func handle(_ event: Event, fold: ControlState, now: Instant) -> [Effect] {
        var turn = Turn(fold: fold, now: now)
        defer { noteRecovery(now) }
        switch event {
        case .accepted(let change): accepted(change, &turn)
        case .found(let topic, let ends): topics.found[topic] = ends.values.contains { $0 > 0 } ? ends : nil
        case .stopped(let topic, let source): stop(topic, source, &turn)
        case .replay(let splice, let version): want(splice, version: version, &turn)
        case .wanted: wantSnapshot(&turn)
        case .damaged: snapshots.isDamaged = true
        case .moving:
            snapshots.isBeforeMove = true
            wantSnapshot(&turn)
        default:
            if case .over = phase { return [] }
            proceed(event, &turn)
            if case .over = phase { break }
            reviewSinks(&turn)
        }
        return turn.effects
    }

    private mutating func proceed(_ event: Event, _ turn: inout Turn) {
        switch event {
        case .begin(let others): begin(with: others, &turn)
        case .began(let node): began(node, &turn)
        case .unreached(let node, let error): unreached(node, error, &turn)
        case .opened(let opening): opened(opening, &turn)
        case .looked(let look): looked(look, &turn)
        case .fixed(let frontier, let clock):
            if let clock, let time, clock < time { turnBack(&turn) }
            run(to: frontier, clock: clock, &turn)
        case .recorded:
            guard case .running(var running) = phase else { preconditionFailure("no epoch is running") }
            running.isRecorded = true
            finish(running, &turn)
        case .done(let lane, let reports):
            if lane == .main {
                setSlowAside(reports, &turn)
                followSuspensions(&turn)
            }
            if replayOutgrew(lane, reports, &turn) || suspend(lane, reports, &turn) { return }
            if lane == .main { done(reports, &turn) } else { builtOn(lane, reports, &turn) }
        case .suspended(let lane): suspended(lane, &turn)
        case .failed(let lane, let error):
            // A source that cannot be read affects only the relations that read it.
            if lane != .main, error.code == .sourceFailed { return buildFailed(lane, error, &turn) }
            end(error, &turn)
        case .saved(let bytes, let grown): saved(bytes, grown: grown, &turn)
        case .sinkOpened(let id, let last): sinkOpened(id, last, &turn)
        case .sinkEnded(let id, let ending): sinkEnded(id, ending, &turn)
        case .accepted, .found, .replay, .stopped, .wanted, .moving, .damaged: break
        }
    }

    mutating func end(_ error: CoordinationError, _ turn: inout Turn) {
        phase = .over
        turn.effects.append(.end(error))
    }

    mutating func done(_ reports: [StepReport], _ turn: inout Turn) {
        giveUpDroppedSinks(reports, turn.fold)
        switch phase {
        case .installing:
            guard let origin else { return measure(&turn) }
            phase = .restoring
            turn.effects.append(.command(.restore(origin.source), .main))
        case .restoring:
            reached = origin?.frontier ?? Frontier()
            measure(&turn)
        case .replaying(let replay): replayed(replay, reports, &turn)
        case .running(var running):
            running.reports = reports
            finish(running, &turn)
        case .changing(let change):
            if case .splicing(let lane) = change { spliced(lane, reports) }
            changed(change, &turn)
        case .resting, .gathering, .opening, .measuring, .looking, .fixing, .over:
            preconditionFailure("the main lane had nothing to do")
        }
    }

    private mutating func measure(_ turn: inout Turn) {
        phase = .measuring
        turn.effects.append(.look(.none))
    }

    // MARK: Start

    private mutating func begin(with others: [NodeID], _ turn: inout Turn) {
        giveUpAt = turn.now + settings.beginLimit
        phase = .gathering(Set(others))
        for node in others { turn.effects.append(.begin(node, after: 0)) }
        openIfGathered(&turn)
    }

    private mutating func began(_ node: NodeID, _ turn: inout Turn) {
        guard case .gathering(var missing) = phase else { return }
        missing.remove(node)
        phase = .gathering(missing)
        openIfGathered(&turn)
    }

    private mutating func openIfGathered(_ turn: inout Turn) {
        guard case .gathering(let missing) = phase, missing.isEmpty else { return }
        phase = .opening
        turn.effects.append(.open)
    }

    private mutating func unreached(_ node: NodeID, _ error: CoordinationError, _ turn: inout Turn) {
        guard error.code == .superseded else { return end(error, &turn) }
        guard turn.now < giveUpAt else {
            turn.effects.append(.unreported(node))
            return end(error, &turn)
        }
        let count = tries[node] ?? 0
        tries[node] = count + 1
        turn.effects.append(.begin(node, after: min(200_000, 5_000 << min(count, 6))))
    }

    private mutating func opened(_ opening: Opening, _ turn: inout Turn) {
        term = opening.term
        time = opening.clock
        sparesUnchanged = turn.fold.cluster.speaks(WireVersions.changesOnly, in: generation)
        takesBriefPlans = turn.fold.cluster.speaks(WireVersions.movedOffsets, in: generation)
        resumesBuilds = turn.fold.cluster.speaks(WireVersions.resumedBuilds, in: generation)
        origin = opening.snapshot
        holding.begin(opening, turn.fold)
        passedOver = Set(turn.fold.snapshots.map(\.epoch).filter { $0 > opening.snapshot?.manifest.epoch ?? .min })
        // Everything accepted until now is in the control state, so it belongs to the generation from its start.
        let idle = turn.fold.idle
        let written = takeOverSinks(opening, turn.fold)
        let building = beginning(from: origin, opening.last, written, turn.fold).subtracting(idle)
        let absent = idle.union(building)
        let missing = Set(turn.fold.nodes(onlyFor: absent).map(\.id))
        start = Start(
            last: opening.last,
            stops: Stop.all(written.filter { !absent.contains($0.key) }, in: turn.fold).filter {
                $0.epoch > origin?.manifest.epoch ?? .min
            },
            versions: pending,
            relations: turn.fold.catalog.ordered.map(\.id).filter { !absent.contains($0) })
        buildEach(of: building, beside: idle, turn.fold)
        var sources: [LaneSetup.Source] = []
        for topic in turn.fold.orderedTopics where turn.fold.isRead(topic) {
            let tables = topic.tables.filter { !absent.contains($0.schema.id) }
            var source = LaneSetup.Source(topic, tables: tables)
            if origin != nil { source.start(behind: reports) }
            guard !source.tables.isEmpty else { continue }
            sources.append(source)
            readTopics.insert(topic.frontierName)
        }
        phase = .installing
        var setup = LaneSetup(nodes: turn.fold.nodes.filter { !missing.contains($0.id) }, sources: sources)
        setup.spread = spread.isEmpty ? nil : spread
        install(setup, isNew: true, &turn)
    }

    func isCovered(_ ends: [TopicPartition: Int64]) -> Bool {
        ends.allSatisfy { committed.frontier[$0.key] >= $0.value }
    }

    mutating func catchUp(_ turn: inout Turn) {
        guard !isCaughtUp else { return }
        isCaughtUp = true
        caughtUpTotal = replayTotal
        turn.effects.append(.caughtUp)
    }

    // MARK: Epochs

    private mutating func looked(_ look: Look, _ turn: inout Turn) {
        ends = look.ends
        pinned = look.pinned
        if case .measuring = phase { return replay(&turn) }
        guard case .looking = phase else { preconditionFailure("nobody asked for a look") }
        noteTrims(turn.fold)
        holding.read(turn.fold)
        if holding.isDue { isForced = true }
        let decided = clock.handle(.ends(ends, paced: look.paced, isForced: isForced), now: turn.now.microseconds)
        switch decided.first {
        case .begin(_, let frontier, let limited):
            phase = .fixing
            turn.effects.append(.fix(frontier, limited: limited))
        case .wake(let time): changeOrLook(&turn, wait: .until(Instant(microseconds: time)))
        case nil: changeOrLook(&turn, wait: .news)
        }
    }

    /// Makes all workers run the new epoch, while its record becomes durable.
    private mutating func run(to aligned: Frontier, clock tick: Int64?, _ turn: inout Turn) {
        clock.align(aligned)
        let frontier: Frontier = clock.frontier
        let moved: [TopicPartition: Int64] = frontier.moved(since: committed.frontier)
        // While a change waits, the lane may still feed a table that the fold no longer has.
        let isSettled: Bool = changes.isEmpty && switching.isEmpty
        let touched: Set<String>? = exchange(&topics.touched, with: isSettled ? [] : nil)
        let named: Set<String>? = takesBriefPlans && isSettled ? touched : nil
        time = tick ?? time
        var record = EpochRecord(
            epoch: clock.epoch, frontier: frontier, controlVersion: turn.fold.version, generation: generation,
            term: term)
        holding.read(turn.fold)
        (record.building, record.holds) = (unfinished(turn.fold), holding.record)
        step += 1
        var plan = StepPlan(
            lane: .main, step: step, epoch: clock.epoch,
            bounds: named.map { bounds(frontier, of: moved.keys, and: $0, turn.fold) } ?? bounds(frontier, turn.fold),
            watermarks: reports.takeWatermarks(onlyChanged: named != nil, turn.fold), clock: time, seeds: seeds,
            forgetBefore: forgetLimit,
            setAside: takeAsides())
        plan.isBrief = named == nil ? nil : true
        plan.viewTime = viewTime(upTo: moved, after: committed.frontier, turn.fold)
        (plan.deadBelow, plan.dismissed) = (takeDeadBelow(), takeDismissed())
        plan.snapshot = beginSnapshot(turn)
        (plan.memoryLimits, plan.watched) = (memoryLimits(turn.fold), holding.watched)
        plan.superseded = takeSuperseded()
        if sparesUnchanged, isSettled { plan.changed = sources(of: moved.keys, turn.fold) }
        seeds = []
        isForced = false
        phase = .running(Running(record: record))
        turn.effects += [.record(record), .command(.run(plan), .main)]
    }

    /// Commits the epoch if its record is durable and all workers are done.
    private mutating func finish(_ running: Running, _ turn: inout Turn) {
        phase = .running(running)
        guard running.isRecorded, let stepReports = running.reports else { return }
        let (before, former) = (committed.frontier, committed)
        committed = Committed(epoch: running.record.epoch, frontier: running.record.frontier, clock: time)
        reached = committed.frontier
        history.append((committed.epoch, turn.now))
        while history.count > 1, history[1].time <= turn.now + -settings.keptTime { history.removeFirst() }
        take(stepReports, &turn)
        reviewHolds(stepReports, after: former, isLive: true, turn.fold)
        var bytesRead: [TopicPartition: Int] = [:]
        for report in stepReports { bytesRead.merge(report.bytesRead) { $0 + $1 } }
        _ = clock.handle(.finished(bytesRead: bytesRead), now: turn.now.microseconds)
        save(&turn)
        turn.effects.append(.committed(after: before, isLive: isCaughtUp))
        if !isCaughtUp, isCovered(startEnds) { catchUp(&turn) }
        endSwitchesOfVersions(&turn)
        publish(&turn)
        finishChanges(&turn)
        changeOrLook(&turn)
    }

    /// Versions below this are never read again.
    private var forgetLimit: Epoch {
        min(committed.epoch, pinned ?? .max, history.first?.epoch ?? .max, holding.kept ?? .max)
    }

    func publish(_ turn: inout Turn) { turn.effects.append(.publish(notice(turn.fold))) }

    /// The news for queries and other nodes.
    package func notice(_ fold: ControlState) -> CommitNotice {
        var progress: [RelationID: Progress] = [:]
        for build in builds.values {
            for id in build.ids.union(build.replayed?.map(Self.replay) ?? []) {
                progress[id] = build.progress(to: clock.frontier)
            }
        }
        var notice: CommitNotice = CommitNotice(
            generation: generation, controlVersion: fold.version, epoch: committed.epoch,
            frontier: committed.frontier, clock: committed.clock, activeSince: activeSince, isReady: isCaughtUp,
            replay: caughtUpTotal ?? replayTotal, builds: progress, stale: stale.isEmpty ? nil : stale)
        notice.activeVersion = activeVersion
        notice.holds = holding.holds.isEmpty ? nil : holding.holds
        notice.switching = switching.isEmpty ? nil : Set(switching.keys)
        return notice
    }
}
