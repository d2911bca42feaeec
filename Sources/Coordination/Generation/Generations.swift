internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging
internal import Synchronization

/// The main loop of a node, which takes part in one generation after another.
///
/// A generation is one assignment of the work to nodes. The cluster starts a new generation when its nodes change, when
/// work moves, or when the workers cannot go on. For each generation, ``run()`` creates this node's ``Part`` (its
/// workers and their connections), runs the part until the generation ends, and then closes it. On the driver (the node
/// that drives the epochs), the loop also carries out the effects of the ``EpochDriver`` and feeds their results back
/// as events. See `Generations+Drive.swift` for that.
///
/// A node runs at most one part at a time, and the part's tasks have ended before the next part begins. The committed
/// rows of an ended part stay readable through ``Served`` while the next generation catches up. A node without a
/// cluster makes its own assignment, and starts again only after a failure that new workers avoid. Other components
/// learn of the generation from ``CurrentGeneration``.
@NodeActor final class Generations {
    let context: NodeContext
    let control: ControlLog
    let membership: NodeMembership
    let current: CurrentGeneration
    let served: Served
    let ticks: Ticks
    let appends: Appends
    let snapshots: Snapshots
    let replays: Replays
    let sources: Sources
    let sinks: Sinks
    let changes: CatalogChanges
    let retention: Retention
    private var board = NoticeBroadcaster([])
    /// Sends commit notices to nodes that have joined since the generation began and get no work.
    private var lateBoard: NoticeBroadcaster?
    /// The snapshot that this node cannot read, and the error. Once this is set, the node cannot take part in any
    /// generation.
    private nonisolated let resignation = Mutex<(epoch: Epoch, error: CoordinationError)?>(nil)
    nonisolated let exchangeCounters = ExchangeCounters()
    nonisolated let formerWorkers = PreviousWorkers()
    /// When this node's part in the generation began, and how many microseconds it took to catch up. The latter is
    /// known only on the driver.
    private(set) var began = Instant(microseconds: 0)
    var recovery: Int64?
    /// The last generation that broke off, and the reason.
    private(set) var lastEnd: (generation: Generation, reason: String)?
    /// Whether the generation has failed for a reason that the next generation avoids, such as a damaged snapshot or a
    /// view that is now suspended.
    var mayBeginAgain = false
    private var kept: PausedState?
    /// The value that the driver sends as ``CommitNotice/copied`` with its next commit notice.
    var copied: [Int64] = []
    /// The checkpoint that each backfill restores before its first step.
    var checkpoints: [DataflowID: SnapshotSource] = [:]
    nonisolated let meter: LoadMeter
    /// When connections to other nodes ended recently.
    var closings: [NodeName: Instant] = [:]
    /// When recent generations have ended because their streams could not reach a node.
    var failedStreams: [(peer: NodeName, time: Instant)] = []
    /// When recent generations ended because this node could not restore their snapshots.
    var failedRestores: [Instant] = []

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, current: CurrentGeneration,
        served: Served,
        ticks: Ticks, appends: Appends, snapshots: Snapshots, replays: Replays, sources: Sources, sinks: Sinks,
        changes: CatalogChanges,
        retention: Retention
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.current = current
        self.served = served
        self.ticks = ticks
        self.appends = appends
        self.snapshots = snapshots
        self.replays = replays
        self.sources = sources
        self.sinks = sinks
        self.changes = changes
        self.retention = retention
        meter = LoadMeter(context, control: control, membership: membership, generation: current)
    }

    var state: ControlState { control.state }

    /// How one of a generation's concurrent tasks has ended.
    private enum Outcome: Sendable {
        case background
        /// Another generation follows, or this incarnation has ended.
        case over
        /// The generation cannot continue.
        case broken(CoordinationError)
        case driver(EpochDriver.Event)
    }

    /// Takes part in generations until the task is cancelled or something fails for good.
    func run() async throws(CoordinationError) {
        guard context.cluster != nil else {
            guard state.cluster.registrations.isEmpty else {
                throw CoordinationError(
                    .refused,
                    "the log belongs to a cluster of several nodes; to join it, run `dataprism node` with "
                        + "--listen and an address of its own, and with --join and the address of another node")
            }
            while true {
                do throws(CoordinationError) {
                    return try await run(singleNodePart())
                } catch {
                    if mayBeginAgain, !Task.isCancelled { continue }
                    throw await explainTakeover(error)
                }
            }
        }
        while !Task.isCancelled, !membership.hasLeft {
            guard let assignment = membership.adopted, let own = membership.own, assignment.contains(own) else {
                // This node has no part any more. Other nodes keep the rows.
                current.begin(nil)
                kept = nil
                formerWorkers.removeAll()
                changes.abandon()
                await current.partSignal.wait()
                continue
            }
            try await run(try await makePart(assignment, own: own))
        }
    }

    private func singleNodePart() -> Part {
        let placement = Placement(
            generation: 1, members: [Placement.Member(name: "", workers: context.configuration.workers)])
        let member = localMember(placement, index: 0)
        return Part(
            placement: placement, member: member, group: WorkerGroup(placement: placement, members: [member]),
            leads: true, exchange: nil)
    }

    private func localMember(
        _ placement: Placement, index: Int, kept: PausedState? = nil, copySender: CopySender? = nil
    )
        -> LocalMember
    {
        let memory = context.configuration.memory
        // Together, the edges that start on this node may buffer an eighth of the memory that is not reserved for
        // views.
        let workers: Int = placement.members[index].workers
        let edges: Int = workers * (workers + placement.members.count - 1)
        let pool = WorkerPool(
            placement, member: index, log: context.log, connectors: context.connectors,
            edgeBytesMax: min(context.configuration.edgeBytesMax, memory.others / 8 / edges),
            memory: ViewMemory(limit: memory.views, disk: .shared),
            former: context.cluster == nil ? nil : formerWorkers, threads: kept?.threads
        )
        return LocalMember(
            pool, memory: memory, snapshots: snapshots.store, pace: context.pace, inherited: kept?.handover,
            copySender: copySender
        ) {
            [weak self] epoch, error in
            self?.resignation.withLock { $0 = (epoch, error) }
            self?.current.partSignal.notify()
        }
    }

    private func makePart(_ assignment: Assignment, own: NodeID) async throws(CoordinationError) -> Part {
        guard let cluster = context.cluster else { preconditionFailure("a node without a seat has no assignment") }
        let nodes = assignment.nodes
        let placement = Placement(assignment)
        guard let index = nodes.firstIndex(of: own) else { preconditionFailure("\(own) is not in its assignment") }
        let left: PausedState? = kept.take()
        let goesOn: Bool = assignment.isHandedOver && left?.handover.generation == assignment.generation - 1
        let origin = CopyMessage.Origin(
            generation: assignment.generation, place: index, workers: placement.workers(ofMember: index))
        let sender: CopySender? = state.holderOfCopies(of: own, in: assignment).map {
            CopySender(origin, to: $0, cluster)
        }
        let member = localMember(placement, index: index, kept: goesOn ? left : nil, copySender: sender)
        let fabric: ExchangeFabric = member.pool.fabric
        let breakOff: @Sendable (String) -> Void = { [weak current] in current?.breakOff(assignment.generation, $0) }

        let driver: Int = nodes.firstIndex { $0 == state.cluster.driver } ?? 0
        let exchange = NodeExchange(
            fabric: fabric, nodes: nodes, collector: driver, counters: exchangeCounters, onBroken: breakOff)

        fabric.attach(exchange)
        cluster.acceptEdges(exchange)
        let members = nodes.map { node -> any Member in
            if node == own { return member }
            return served.remote(node, in: assignment, cluster)
        }
        return Part(
            placement: placement, member: member, group: WorkerGroup(placement: placement, members: members),
            leads: membership.gate?.driver == own, exchange: exchange)
    }

    /// Runs this node's part of one generation, with all its background tasks, until the generation ends or breaks.
    private func run(_ part: Part) async throws(CoordinationError) {
        begin(part)
        let failure = await withTaskGroup(of: Outcome.self) { group -> CoordinationError? in
            group.addTask {
                await part.member.pool.service.run()
                return .background
            }
            if let exchange = part.exchange, let cluster = context.cluster {
                group.addTask {
                    await exchange.run(cluster.connectEdges)
                    return .background
                }
            }
            let board = board
            group.addTask {
                await board.run()
                return .background
            }
            if part.leads, context.cluster != nil { group.addTask { await self.tellWaitingNodes(part) } }
            if current.runsEpochs {
                group.addTask {
                    await self.context.jobs.run(listing: .seconds(1)) { await self.orders() }
                    await self.retention.archiver.close()
                    return .background
                }
                group.addTask {
                    await self.sources.outside.run()
                    return .background
                }
                group.addTask { await self.untilSourceIsBack() }
                group.addTask { await self.untilConnectionChanges() }
            }
            if !part.leads { group.addTask { await self.passOnDemand(part) } }
            if let sender: CopySender = part.member.copySender {
                group.addTask { await self.keepCopies(of: part, sender) }
            }
            if membership.pluginPause != nil { group.addTask { await self.untilNoPluginIsLacked() } }
            group.addTask { await self.untilOver(part) }
            var effects = current.runsEpochs ? current.handle(.begin(with: part.remotes.map(\.node))) : []
            var failure: CoordinationError?
            var isOver = false
            while !isOver {
                for effect in effects where !doAtOnce(effect) {
                    // The task starts on this actor, so that it need not wake another thread.
                    let work: @NodeActor @Sendable () async -> Outcome = { .driver(await self.carryOut(effect, part)) }
                    group.addTask(operation: work)
                }
                if case .end(let error) = effects.last { failure = error }
                effects = []
                guard failure == nil, !Task.isCancelled, let outcome = await group.next() else { break }
                switch outcome {
                case .background: break
                case .over: isOver = true
                case .broken(let error): failure = error
                case .driver(let event):
                    effects = current.handle(event)
                    if current.finishedEpoch != nil { sinks.finished() }
                }
            }
            await end(part)
            group.cancelAll()
            await group.waitForAll()
            return failure
        }
        snapshots.forgetUnwritten()
        replays.releaseBuilds()
        guard let error = failure, !Task.isCancelled else { return }
        // If another driver has fenced a writer, the writer's generation is over, too.
        guard error.code == .superseded || error.code == .stopped, context.cluster != nil else { throw error }
        let reason = await explainEnd(of: part, error)
        lastEnd = (part.generation, reason)
        membership.feed(.broke(generation: part.generation, reason: reason))
        while !Task.isCancelled, membership.adopted?.generation == part.generation, !membership.hasLeft {
            await current.partSignal.wait()
        }
    }

    /// Opens the edges from this node's workers to all others.
    func openEdges(of part: Part) async throws(CoordinationError) {
        guard let exchange = part.exchange,
            membership.adopted?.generation == part.generation
        else { return }
        exchange.open()
    }

    /// Sends copies of this node's shards to another node. Sending starts once the generation serves queries, because
    /// the rows that exist during its recovery belong to no committed epoch.
    private func keepCopies(of part: Part, _ sender: CopySender) async -> Outcome {
        let serves: Bool = await EventWatch(.epochs, context).wait {
            served.serving?.group.placement.generation == part.generation
        }
        if serves { await sender.run(part.member.pool, beside: served.copies) }
        return .background
    }

    /// Tells the driver when a reader on this node waits for an epoch.
    private func passOnDemand(_ part: Part) async -> Outcome {
        guard let driver = part.remotes.first(where: { $0.node == membership.gate?.driver }) else { return .background }
        while !Task.isCancelled {
            await served.gate.demand.wait()
            if context.pace.isPaced, !Task.isCancelled { await driver.hurry() }
        }
        return .background
    }

    /// Ends the generation when a stopped source can be read again. The views over that source have missed records, and
    /// the next generation's workers read them.
    private func untilSourceIsBack() async -> Outcome {
        guard let topic = await sources.outside.untilBack() else { return .background }
        context.logger.info("a stopped source can be read again", metadata: ["topic": "\(topic)"])
        mayBeginAgain = true
        return .broken(CoordinationError(.superseded, "the topic \"\(topic)\" can be read again"))
    }

    /// Ends the generation when the connection of an external table changes. The running readers would keep the old
    /// connection, whereas new readers first check that the topic is still the same.
    private func untilConnectionChanges() async -> Outcome {
        guard await EventWatch(.catalog, context).wait(until: { sources.outside.isOutdated }) else {
            return .background
        }
        mayBeginAgain = true
        return .broken(CoordinationError(.superseded, "the connection of an external table has changed"))
    }

    /// Ends a paused generation when the views that need a missing plug-in have been dropped or suspended, so that the
    /// next generation can run the other views.
    private func untilNoPluginIsLacked() async -> Outcome {
        guard await EventWatch(.catalog, context).wait(until: { membership.lackedPlugins.isEmpty }) else {
            return .background
        }
        mayBeginAgain = true
        return .broken(CoordinationError(.superseded, "the missing plug-ins are available now"))
    }

    /// Waits until the cluster has replaced this generation, or until this node cannot go on with it.
    private func untilOver(_ part: Part) async -> Outcome {
        guard context.cluster != nil else { return .background }
        while !Task.isCancelled {
            if let (epoch, error) = resignation.withLock({ $0.take() }) {
                // It is not this node's fault if the snapshot was deleted meanwhile.
                await control.readUpdates()
                if state.snapshots.contains(where: { $0.epoch == epoch }) { return .broken(error) }
            }
            guard membership.adopted?.generation == part.generation, !membership.hasLeft else { return .over }
            if let reason = current.breakReason { return .broken(CoordinationError(.superseded, reason)) }
            await current.partSignal.wait()
        }
        return .over
    }

    /// The jobs that archive and delete data. They rely on the driver's progress, so they end with its generation.
    private func orders() async -> [JobOrder] {
        guard current.progress.isCaughtUp else { return [] }
        return await retention.archiver.orders() + retention.orders + [
            JobOrder("clean-up", OrphanedTopics(context: context, control: control, generation: current))
        ]
    }

    /// Resets the state of the previous generation. Queries keep seeing its last committed rows.
    private func begin(_ part: Part) {
        if context.cluster == nil { membership.notePlugins() }
        current.begin(part)
        (began, recovery, mayBeginAgain) = (context.now, nil, false)
        board = NoticeBroadcaster(part.leads ? part.remotes + onlookers(part) : [])
        copied = []
        served.forgetNotice()
        sources.reset()
        if let pause = membership.pause {
            context.logger.warning("\(pause)")
            formerWorkers.removeAll()
            changes.end(CoordinationError(.indefinite, "the change is in the control log, but \(pause)"))
        }
        if !part.leads { changes.abandon() }
        if context.cluster != nil {
            context.logger.debug(
                "generation begins",
                metadata: [
                    "generation": "\(part.generation)", "workers": "\(part.placement.workerCount)",
                    "drives": "\(part.leads)",
                ])
        }
    }

    /// Nodes that have no part in the generation but still answer queries, such as drained ones.
    private func onlookers(_ part: Part) -> [RemoteMember] {
        guard let cluster = context.cluster, let assignment = membership.adopted else { return [] }
        return state.cluster.registrations.filter { !assignment.contains($0.node) }.map {
            RemoteMember(node: $0.node, generation: part.generation, membership: cluster)
        }
    }

    /// Sends commit notices to the nodes that have no part, because they lack a plug-in, are on the blocklist, or wait
    /// for a move. Such nodes still need the notices to answer their clients.
    private func tellWaitingNodes(_ part: Part) async -> Outcome {
        var (told, sender): ([NodeID], Task<Void, Never>?) = ([], nil)
        while !Task.isCancelled {
            let blockedNodes: [NodeName] = membership.blockedNodes.map(\.name)
            let late: [NodeID] = state.cluster.registrations.filter {
                (!state.pluginsLacked(by: $0).isEmpty || blockedNodes.contains($0.node.name)
                    || state.cluster.move?.obstacle != nil || told.contains($0.node))
                    && !board.tells($0.node) && $0.node != membership.own
            }
            .map(\.node)
            if late != told {
                let next = NoticeBroadcaster(
                    onlookers(part).filter { late.contains($0.node) })
                if let notice: CommitNotice = board.last { next.post(notice) }
                sender?.cancel()
                (told, lateBoard, sender) = (late, next, Task { await next.run() })
            }
            await AsyncSignal().wait(atMost: .milliseconds(250))
        }
        sender?.cancel()
        lateBoard = nil
        return .background
    }

    private func end(_ part: Part) async {
        current.endWork()
        if await part.member.hasFailedToRestore { failedRestores.append(context.now) }
        await part.member.close("generation \(part.generation) is over")
        kept = await part.member.handover.map { PausedState(handover: $0, threads: part.member.pool.threads) }
        part.exchange?.close()
        for peer in part.exchange?.unreached.withLock({ $0 }) ?? [] { failedStreams.append((peer, context.now)) }
        snapshots.end(
            CoordinationError(
                .superseded, "the cluster's nodes changed before the snapshot was complete; ask for it again"))
        served.retain(part)
    }

    /// Shows what is committed to this node's queries and to the other nodes.
    func publish(_ given: CommitNotice) {
        guard let part = current.part else { return }
        var notice: CommitNotice = given
        if copied.contains(where: { $0 > 0 }) { notice.copied = copied }
        if notice.isReady {
            served.serve(Serving(notice, in: part.group))
        }
        board.post(notice)
        lateBoard?.post(notice)
    }

    /// Accepts a commit notice, provided that it comes from the driver of the newest generation.
    func take(_ notice: CommitNotice, from caller: NodeID?) async throws(CoordinationError) {
        if notice.controlVersion > state.version { try await control.readOn() }
        try current.checkCommand(of: caller, notice.generation)
        try await served.take(notice)
    }
}

extension Placement {
    /// The nodes and workers of an assignment, with the workers numbered in order.
    init(_ assignment: Assignment) {
        let members = assignment.nodes.map { node in
            Member(name: node.name.text, workers: assignment.workers.count { $0.node == node })
        }
        self.init(
            generation: assignment.generation, members: members, owners: assignment.owners.map { Int32($0) })
    }
}
