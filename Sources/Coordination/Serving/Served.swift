internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Synchronization

/// Tracks what queries see on this node: the newest committed epoch (numbered step of the pipeline) that they may read,
/// and the nodes that hold its rows. It also says whether the node is ready for clients, and answers other nodes'
/// requests for rows.
///
/// The driver, which is the node that commits the epochs, calls ``serve(_:)`` after each commit. Other nodes call
/// ``take(_:)`` with the driver's notice. Readers wait at ``gate`` for an epoch that covers their input, take
/// ``serving``, and pin its epoch while they read, so that the workers keep its rows.
///
/// When the nodes change, a new generation (assignment of work) begins with new workers. The old workers and
/// ``serving`` are retained, so reads go on while the new workers catch up. But once this node's membership (its
/// "incarnation") has ended, its own queries no longer see the epoch, because the cluster has gone on without the node.
@NodeActor final class Served {
    private let context: NodeContext
    let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    /// The epoch that queries see, or nil before the first commit that they may see.
    private(set) var serving: Serving?
    /// Whether `serving` comes from an incarnation of this node that has ended. The other nodes have gone on since, so
    /// queries must not see it. But other nodes may still read its rows here.
    private(set) var isOutlived = false
    /// The epoch from which all relations of `serving` have their rows.
    private var allActiveAt: Epoch = .min
    /// When queries first saw the generation of `serving`, and the control version at that time.
    private var began: (time: ContinuousClock.Instant, version: Int64) = (.now, -1)
    /// On nodes that do not drive: the driver's newest notice.
    private(set) var notice: CommitNotice?
    /// This node's workers of earlier generations whose committed rows are still read, by generation.
    private var retained: [Generation: LocalMember] = [:]
    /// How many reads are using each epoch.
    private var pins: [Epoch: Int] = [:]
    /// When `serving` was last renewed, in nanoseconds of the monotonic clock. `recoveringSince` has the same value
    /// during a recovery, and is 0 otherwise.
    private var servedAt: Int64 = 0
    private nonisolated let recoveringSince = Atomic<Int64>(0)
    /// The copies of other nodes' shards.
    nonisolated let copies: CopyStore
    private var stage = PipelineStatus.Phase.idle
    var throughput = Throughput()
    var appendTimes: AppendTimes = AppendTimes()
    /// Lets readers wait until the ``LogPosition/reach`` of `serving` covers a frontier.
    nonisolated let gate = CommitGate()
    /// The names of topics by their ``ControlState/Topic/tag``, and the version of the catalog that they are of.
    var tagged: (version: Int64?, names: [String: String]) = (nil, [:])
    nonisolated let tickets: LookUpTickets = LookUpTickets()
    /// Announces that queries see other relations than before.
    nonisolated let relationsChanged = Events<Void>()
    /// Announces that the driver has said what is committed. The epoch need not be newer than before.
    nonisolated let committed: Events<Void> = Events()

    /// How long other nodes can read the rows of a generation after the next one has begun to serve.
    private static let keptTime: Duration = .seconds(10)

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        copies = CopyStore(memory: context.configuration.memory)
        control.accepted.listen(self) { served, _ in
            served.tickets.revoke()
            served.noteRecovery()
        }
        membership.events.listen(self) { served, event in
            served.tickets.revoke()
            if case .ended = event { served.isOutlived = served.serving != nil }
            if case .adopted = event, served.membership.pause != nil { served.forgetRows() }
        }
    }

    // MARK: Committed rows

    /// Forgets the last notice, because a new generation's driver now decides what is committed.
    func forgetNotice() { notice = nil }

    private func forgetRows() {
        (serving, notice, retained) = (nil, nil, [:])
        gate.commit(Frontier(), isOpen: false)
        relationsChanged.send(())
        context.eventBus.announce(.catalog)
    }

    func serve(_ next: Serving) {
        guard membership.pause == nil else { return }
        let isChanged = serving?.activeSince != next.activeSince
        if isChanged { allActiveAt = next.activeSince.values.max() ?? .min }
        let isOnlyLater: Bool =
            !isChanged && serving?.epoch ?? .min >= allActiveAt && serving?.controlVersion == next.controlVersion
            && serving?.switching == next.switching
        if serving?.group.placement.generation != next.group.placement.generation {
            began = (.now, next.controlVersion)
            copies.forget(before: next.group.placement.generation)
            if !retained.isEmpty { Task { await releaseRetained(before: next.group.placement.generation) } }
        }
        for (member, number) in zip(next.group.members, next.copied) {
            (member as? RemoteMember)?.standIn?.expect(number)
        }
        serving = next
        servedAt = MonotonicClock.nanoseconds
        if recoveringSince.load(ordering: .relaxed) != 0 { noteRecovery() }
        tickets.revoke()
        isOutlived = false
        gate.commit(next.logPosition.reach, isOpen: true)
        if isChanged { relationsChanged.send(()) }
        committed.send(())
        context.eventBus.announce(isOnlyLater ? .epochs : .catalog)
    }

    /// Frees the rows of earlier generations, once no query of another node can be reading them.
    private func releaseRetained(before generation: Generation) async {
        await AsyncSignal().wait(atMost: Self.keptTime)
        retained = retained.filter { $0.key >= generation }
    }

    /// Keeps the workers of an ended part readable, if queries still see that part's rows.
    func retain(_ part: Part) {
        guard serving?.group.placement == part.placement else { return }
        retained[part.generation] = part.member
    }

    /// On a node that does not drive: takes the driver's update of what is committed.
    func take(_ notice: CommitNotice) async throws(CoordinationError) {
        if notice.controlVersion > control.state.version { try await control.readOn() }
        guard let group = keepers(of: notice.generation) else {
            throw CoordinationError(
                .superseded, "generation \(notice.generation) is not the one that this node takes part in")
        }
        if let known = self.notice, known.generation == notice.generation, known.isReady,
            !notice.isReady || notice.isOlder(than: known)
        {
            return
        }
        var notice: CommitNotice = notice
        if notice.changes != nil {
            guard let known: CommitNotice = self.notice, let whole: CommitNotice = notice.whole(after: known) else {
                throw CoordinationError(.superseded, "the notice needs one that this node does not have")
            }
            notice = whole
        }
        self.notice = notice
        guard notice.isReady else { return }
        if let before = serving, notice.epoch > before.epoch {
            throughput.committed(
                notice.frontier, after: before.frontier, epochs: before.epoch.distance(to: notice.epoch), control.state)
        }
        context.configuration.logFields.set(epoch: notice.epoch)
        serve(Serving(notice, in: group))
    }

    /// The nodes that keep the rows of a generation that another node drives. nil unless it is the generation that was
    /// read back.
    private func keepers(of generation: Generation) -> WorkerGroup? {
        // An incarnation that has ended accepts no notices, although its part may still be stopping.
        guard let assignment = membership.adopted, assignment.generation == generation else { return nil }
        if let part = self.generation.part {
            return part.generation == generation && !part.leads ? part.group : nil
        }
        guard let cluster = context.cluster, let own = membership.own, !assignment.contains(own) else { return nil }
        if let serving, serving.group.placement.generation == generation { return serving.group }
        return WorkerGroup(
            placement: Placement(assignment),
            members: assignment.nodes.map { remote($0, in: assignment, cluster) })
    }

    /// The workers of another node, with the way to their copies.
    func remote(_ node: NodeID, in assignment: Assignment, _ cluster: ClusterContext) -> RemoteMember {
        var member = RemoteMember(node: node, generation: assignment.generation, membership: cluster)
        guard let holder: NodeID = control.state.holderOfCopies(of: node, in: assignment),
            let place: Int = assignment.nodes.firstIndex(of: node)
        else { return member }
        member.standIn = FailoverReader(
            for: node, place: place, holder: holder == membership.own ? .here(copies) : .other(holder), cluster)
        return member
    }

    /// The relations that queries can name.
    var catalog: CatalogState {
        guard let serving, !control.state.switches.isEmpty else { return control.state.catalog }
        return control.state.catalogForQueries(
            isPending: serving.awaits, hasRows: serving.isActive)
    }

    /// The oldest epoch that a query is reading now.
    var pinned: Epoch? { pins.keys.min() }

    /// Keeps a committed epoch's rows readable until it is released.
    func pin(_ epoch: Epoch) { pins[epoch, default: 0] += 1 }

    func release(_ epoch: Epoch) {
        if let count = pins[epoch] { pins[epoch] = count > 1 ? count - 1 : nil }
    }

    // MARK: Readiness

    var phase: PipelineStatus.Phase {
        guard stage == .replaying else { return stage }
        if serving != nil { return .ready }
        return membership.pause == nil ? .replaying : .paused
    }

    /// Notes that the node has begun to run.
    func open() {
        precondition(stage == .idle, "a node runs once")
        stage = .replaying
    }

    /// Notes that the node is stopping, and wakes all readers, because nothing more will be committed.
    func close() {
        stage = .stopped
        tickets.revoke()
        gate.close()
        context.eventBus.announce(.catalog)
    }

    /// Whether this node covers everything that the log held when the generation began.
    var isReady: Bool { phase == .ready && isServing && (generation.progress.isCaughtUp || notice?.isReady == true) }

    /// See ``NodeRuntime/unreadiness``.
    var unreadiness: CoordinationError? {
        if let sickness: String = membership.sickness {
            return CoordinationError(.notReady, "this node is sick: \(sickness)")
        }
        guard phase == .ready, isServing else { return catchingUp }
        return membership.holdsLease ? nil : CoordinationError(.notReady, "this node cannot reach the log")
    }

    /// See ``NodeRuntime/ageOfRows``.
    nonisolated var ageOfRows: Duration? {
        let since: Int64 = recoveringSince.load(ordering: .relaxed)
        return since == 0 ? nil : .nanoseconds(MonotonicClock.nanoseconds - since)
    }

    private func noteRecovery() {
        let isRecovering: Bool =
            context.cluster != nil && serving != nil
            && (serving?.group.placement.generation != control.state.cluster.generation
                || control.state.cluster.assignment?.nodes.allSatisfy(control.state.cluster.isCurrent) == false)
        recoveringSince.store(isRecovering ? servedAt : 0, ordering: .relaxed)
    }

    /// Whether the command that runs this node has still to deploy its pipeline.
    var awaitsPipeline = false

    /// Checks that queries may see a committed epoch. From then on the node serves appends and reads, even while a new
    /// generation catches up.
    func check() throws(CoordinationError) {
        if phase == .stopped { throw CoordinationError(.stopped, "the node is stopping") }
        if !isServing { throw catchingUp }
    }

    /// Whether something was committed in this incarnation that queries may see.
    var isServing: Bool { serving != nil && !isOutlived }

    /// Whether queries get the last rows of a former generation, while the present one catches up.
    var isRecovering: Bool { ageOfRows != nil && isServing }

    /// Why the node does not serve requests yet.
    var catchingUp: CoordinationError {
        if let pause = membership.pause { return CoordinationError(.notReady, pause) }
        if isRecovering {
            return CoordinationError(
                .notReady, "the cluster is recovering after a change of its nodes; try again in a moment")
        }
        let progress = replay
        return progress.done < progress.total
            ? CoordinationError(.notReady, "the node is replaying its log", progress: progress)
            : CoordinationError(.notReady, "the node is starting, or waiting for the other nodes")
    }

    /// The progress of the generation's replay, as far as this node knows.
    var replay: Progress { notice?.replay ?? generation.progress.replayTotal }

    /// The progress of a relation's build. nil if none is running.
    func buildProgress(_ name: RelationID) -> Progress? {
        notice?.builds[name] ?? generation.progress.progress(ofBuild: name)
    }

    private nonisolated static let buildWaitMax: Duration = .seconds(5)

    /// Waits a few seconds for relations that will soon have rows, or progress to show. A relation has neither just
    /// before and just after its backfill. This also waits for relations that a new generation's snapshot lacks,
    /// because they are mostly new and small.
    func awaitBuilds(of relations: [RelationID], atMost limit: Duration = Served.buildWaitMax) async {
        func isComing(_ relation: RelationID) -> Bool {
            let id: RelationID = relation.ownerOfDeadLetters.map { RelationID($0) } ?? relation
            guard let serving, !serving.isActive(id), serving.stale[id] == nil,
                let created: Int64 = catalog[id]?.sequence,
                control.state.suspension(of: id) == nil, generation.progress.failedBuilds[id] == nil
            else { return false }
            return buildProgress(id) == nil || created >> 16 <= began.version && .now < began.time + Self.buildWaitMax
        }
        guard relations.contains(where: isComing) else { return }
        let deadline: ContinuousClock.Instant = .now + min(limit, Self.buildWaitMax)
        while relations.contains(where: isComing), .now < deadline {
            do { try await Task.sleep(for: .milliseconds(5)) } catch { return }
        }
    }

    /// Waits while the cluster recovers. Returns whether to read again, which is also worth it after a broken
    /// connection.
    func awaitNewer(than old: Serving, until deadline: ContinuousClock.Instant) async -> Bool {
        _ = await EventWatch(.epochs, context).wait(atMost: min(deadline - .now, .milliseconds(500))) {
            phase == .stopped || serving?.epoch != old.epoch || serving?.group.placement != old.group.placement
        }
        return .now < deadline && phase != .stopped && !Task.isCancelled
    }

    /// Waits until the transactions that have created any of these relations have committed their rows.
    func awaitCommit(of relations: [RelationID], atMost timeout: Duration) async throws(CoordinationError) {
        guard !control.state.catalog.commits.isEmpty,
            let id: RelationID = relations.first(where: control.state.catalog.awaitsCommit)
        else { return }
        let isDone: Bool = await EventWatch(.catalog, context).wait(atMost: timeout) {
            phase == .stopped || !relations.contains(where: control.state.catalog.awaitsCommit)
        }
        try check()
        guard isDone else {
            throw CoordinationError(
                .timeout,
                "the transaction that changes \"\(catalog.name(of: id))\" has not ended its COMMIT within \(timeout)")
        }
    }

    /// Whether a query would find rows: this node knows the log's end, and all nodes that keep the newest committed
    /// rows are alive.
    var findsRows: Bool {
        guard membership.holdsLease, !isOutlived, let serving else { return false }
        return serving.group.members.allSatisfy { member in
            (member as? RemoteMember).map { control.state.cluster.isCurrent($0.node) } ?? true
        }
    }

    // MARK: Rows for other nodes

    /// Serves a ``ShardRequest`` or a ``CopyMessage``.
    nonisolated func rows(_ body: [UInt8]) async throws(CoordinationError) -> [UInt8] {
        if let message = try CopyMessage(body) { return try await copies.answer(message) }
        let request = try ShardRequest(body)
        return try await request.answer(by: try await member(of: request.subject.generation).reader)
    }

    private func member(of generation: Generation) throws(CoordinationError) -> LocalMember {
        let current = self.generation.part.flatMap { $0.generation == generation ? $0.member : nil }
        guard let member = current ?? retained[generation] else {
            throw CoordinationError(.superseded, "rows of generation \(generation) are no longer kept here")
        }
        return member
    }
}

extension Serving {
    var logPosition: LogPosition { LogPosition(epoch: epoch, frontier: frontier, clock: clock) }

    /// Whether these workers have computed that epoch of a relation. They may have forgotten it since.
    func hasSeen(_ epoch: Epoch, of id: RelationID) -> Bool {
        epoch <= self.epoch && stale[id] == nil && activeSince[id].map { $0 <= epoch } == true
    }
}
