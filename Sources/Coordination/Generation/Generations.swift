internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging
internal import Synchronization

/// Takes part in one generation after the other.
@NodeActor final class Generations {
    unowned let node: Coordinator
    let context: NodeContext
    /// This node's part in the current generation. nil while it has none.
    private(set) var part: Part?
    /// Everything that is known of the generation. It is empty on nodes that do not drive it.
    var driver: EpochDriver
    private(set) var files: FileTopics
    private(set) var kafka: KafkaTopics
    private var board = NoticeBoard([])
    /// The writer of the epochs' topic, while this node drives.
    var epochWriter: (any LogWriter)?
    /// The offset after the last epoch record.
    var epochsEnd: Int64 = 0
    /// The newest generation that was broken off, and why.
    private nonisolated let broken = Mutex<(generation: Int64, reason: String)>((0, ""))
    /// The snapshot that this node cannot get at, and why. Then it can take part in no generation.
    private nonisolated let resignation = Mutex<(epoch: Int64, error: CoordinationError)?>(nil)
    nonisolated let exchangeCounters = ExchangeCounters()
    nonisolated let formerWorkers = FormerWorkers()
    /// When this node's part in the generation began, and how many microseconds it took to catch up. The latter is
    /// known only on the driver.
    private(set) var began = Instant(microseconds: 0)
    var recovery: Int64?
    /// Why a generation has ended, and which one.
    private(set) var lastEnd: (generation: Int64, reason: String)?
    let move: MovePreparation
    /// Whether the part's workers are running.
    private(set) var isAtWork = false
    /// Workers that read a snapshot before this node takes part.
    var preloading: WorkerPool?
    /// When connections to other nodes ended recently.
    var closings: [NodeName: Instant] = [:]
    /// Rings when there may be something to do between two epochs.
    nonisolated let bell = Doorbell()
    /// Rings when this node's part in a generation may be over, or when another one may begin.
    nonisolated let partBell = Doorbell()

    init(_ node: Coordinator) {
        self.node = node
        context = node.context
        move = MovePreparation(node)
        driver = EpochDriver(
            generation: 0, settings: context.configuration.driver(isAlone: context.cluster == nil))
        files = FileTopics(node)
        kafka = KafkaTopics(node)
    }

    /// Whether this node drives the epochs.
    var leads: Bool { part?.leads == true }
    var state: ControlState { node.control.state }

    private enum Outcome: Sendable {
        case background
        /// Another generation follows, or this life has ended.
        case over
        /// The generation cannot continue.
        case broken(CoordinationError)
        case driver(EpochDriver.Event)
    }

    /// Takes part in generations until the task is cancelled or something fails for good.
    func run() async throws(CoordinationError) {
        guard context.cluster != nil else {
            guard state.cluster.lives.isEmpty else {
                throw CoordinationError(
                    .refused,
                    "the log belongs to a cluster of several nodes; to join it, run `dataprism node` with "
                        + "--listen and an address of its own, and with --join and the address of another node")
            }
            while true {
                do throws(CoordinationError) {
                    return try await run(aloneForGood())
                } catch {
                    // It begins again with the snapshot before the one that it could not read.
                    if node.snapshots.takeFailure(), !Task.isCancelled { continue }
                    throw await explainTakeover(error)
                }
            }
        }
        defer { move.cancel() }
        while !Task.isCancelled, !node.seat.hasLeft {
            await preloading?.close("another generation has begun")
            guard let assignment = node.seat.adopted, let own = node.seat.own, assignment.contains(own) else {
                // This node has no part any more. Other nodes keep the rows.
                part = nil
                formerWorkers.removeAll()
                driver = EpochDriver(generation: 0, settings: driver.settings)
                node.changes.abandon()
                await partBell.wait()
                continue
            }
            try await run(try await makePart(assignment, own: own))
        }
    }

    private func aloneForGood() -> Part {
        let placement = Placement(
            generation: 1, members: [Placement.Member(name: "", workers: context.configuration.workers)])
        let member = localMember(placement, index: 0)
        return Part(
            placement: placement, member: member, group: WorkerGroup(placement: placement, members: [member]),
            leads: true, exchange: nil)
    }

    private func localMember(_ placement: Placement, index: Int) -> LocalMember {
        let memory = context.configuration.memory
        // The edges that begin here may fill an eighth of what is not for views.
        let edges = placement.workers(ofMember: index).count * placement.workerCount
        let pool = WorkerPool(
            placement, member: index, log: context.log, files: context.files,
            edgeBytesMax: min(context.configuration.edgeBytesMax, max(memory.others / 8 / edges, Self.edgeBytesMin)),
            memory: ViewMemory(limit: memory.views), former: context.cluster == nil ? nil : formerWorkers)
        return LocalMember(pool, files: context.files, memory: memory, snapshots: node.snapshots.store) {
            [weak self] epoch, error in
            self?.resignation.withLock { $0 = (epoch, error) }
            self?.partBell.ring()
        }
    }

    /// Bytes that an edge may hold however many there are: some batches.
    private static let edgeBytesMin = 256 << 10

    private func makePart(_ assignment: Assignment, own: NodeID) async throws(CoordinationError) -> Part {
        guard let cluster = context.cluster else { preconditionFailure("a node without a seat has no assignment") }
        let nodes = assignment.nodes
        let placement = Placement(assignment)
        guard let index = nodes.firstIndex(of: own) else { preconditionFailure("\(own) is not in its assignment") }
        let member = localMember(placement, index: index)
        let exchange = RemoteExchange(fabric: member.pool.fabric, nodes: nodes, counters: exchangeCounters) {
            [weak self] reason in
            self?.breakOff(assignment.generation, reason)
        }
        member.pool.fabric.attach(exchange)
        cluster.acceptEdges(exchange)
        let members = nodes.map { node -> any Member in
            if node == own { return member }
            return RemoteMember(node: node, generation: assignment.generation, seat: cluster)
        }
        return Part(
            placement: placement, member: member, group: WorkerGroup(placement: placement, members: members),
            leads: node.seat.gate?.driver == own, exchange: exchange)
    }

    /// Ends a generation of a cluster, from any thread. Once an edge has broken, its results may be incomplete.
    nonisolated func breakOff(_ generation: Int64, _ reason: String) {
        broken.withLock { broken in
            if generation > broken.generation { broken = (generation, reason) }
        }
        partBell.ring()
    }

    private func run(_ part: Part) async throws(CoordinationError) {
        begin(part)
        let failure = await withTaskGroup(of: Outcome.self) { group -> CoordinationError? in
            group.addTask {
                await part.member.pool.service.run()
                return .background
            }
            let board = board
            group.addTask {
                await board.run()
                return .background
            }
            if part.leads {
                group.addTask {
                    await self.node.sinks.run(part)
                    return .background
                }
                group.addTask {
                    await Retention(self.node).run()
                    return .background
                }
                let kafka = kafka
                group.addTask {
                    await kafka.run()
                    return .background
                }
            }
            group.addTask { await self.untilOver(part) }
            var effects = part.leads ? handle(.begin(with: part.remotes.map(\.node))) : []
            var failure: CoordinationError?
            var isOver = false
            while !isOver {
                for effect in effects where !doAtOnce(effect) {
                    group.addTask { .driver(await self.carryOut(effect, part)) }
                }
                if case .end(let error) = effects.last { failure = error }
                effects = []
                guard failure == nil, !Task.isCancelled, let outcome = await group.next() else { break }
                switch outcome {
                case .background: break
                case .over: isOver = true
                case .broken(let error): failure = error
                case .driver(let event): effects = handle(event)
                }
            }
            await end(part)
            group.cancelAll()
            await group.waitForAll()
            return failure
        }
        node.snapshots.forgetUnwritten()
        guard let error = failure, !Task.isCancelled else { return }
        // If another driver has fenced a writer, the writer's generation is over, too.
        guard error.code == .superseded || error.code == .stopped, context.cluster != nil else { throw error }
        let reason = await explainEnd(of: part, error)
        lastEnd = (part.generation, reason)
        node.seat.feed(.broke(generation: part.generation, reason: reason))
        while !Task.isCancelled, node.seat.adopted?.generation == part.generation, !node.seat.hasLeft {
            await partBell.wait()
        }
    }

    private func handle(_ event: EpochDriver.Event) -> [EpochDriver.Effect] {
        driver.handle(event, fold: state, now: context.now)
    }

    /// Opens the edges from this node's workers to all others.
    func openEdges(of part: Part) async throws(CoordinationError) {
        guard let cluster = context.cluster, let exchange = part.exchange, let assignment = node.seat.adopted,
            assignment.generation == part.generation
        else { return }
        try await cluster.openEdges(exchange, assignment.nodes)
    }

    private func untilOver(_ part: Part) async -> Outcome {
        guard context.cluster != nil else { return .background }
        while !Task.isCancelled {
            if let (epoch, error) = resignation.withLock({ $0.take() }) {
                // It is not this node's fault if the snapshot was deleted meanwhile.
                await node.control.readNews()
                if state.snapshots.contains(where: { $0.epoch == epoch }) { return .broken(error) }
            }
            guard node.seat.adopted?.generation == part.generation, !node.seat.hasLeft else { return .over }
            let broken = self.broken.withLock { $0 }
            if broken.generation == part.generation {
                return .broken(CoordinationError(.superseded, broken.reason))
            }
            await partBell.wait()
        }
        return .over
    }

    /// Forgets the previous generation, but not what queries see.
    private func begin(_ part: Part) {
        self.part = part
        (began, recovery, isAtWork) = (context.now, nil, true)
        board = NoticeBoard(part.leads ? part.remotes + onlookers(part) : [], of: state.cluster)
        node.served.forgetNotice()
        // Changes that waited when the last generation ended belong to this one from its start.
        driver = EpochDriver(
            generation: part.generation, settings: driver.settings, pending: part.leads ? driver.pending : [])
        files = FileTopics(node)
        kafka = KafkaTopics(node)
        if !part.leads { node.changes.abandon() }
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
        guard let cluster = context.cluster, let assignment = node.seat.adopted else { return [] }
        return state.cluster.lives.filter { !assignment.contains($0.node) }.map {
            RemoteMember(node: $0.node, generation: part.generation, seat: cluster)
        }
    }

    private func end(_ part: Part) async {
        isAtWork = false
        await part.member.close("generation \(part.generation) is over")
        part.exchange?.close()
        node.snapshots.end(CoordinationError(.superseded, "the generation of workers has ended: ask again"))
        node.served.retain(part)
    }

    /// Another generation was read back, or this life has none any more. From now on, nothing of this part is accepted.
    func fence() {
        if let part, part.generation != node.seat.adopted?.generation { part.exchange?.fence() }
    }

    /// Shows what is committed to this node's queries and to the other nodes.
    func publish(_ notice: CommitNotice) {
        guard let part else { return }
        if notice.isReady {
            node.served.serve(
                Serving(
                    group: part.group, epoch: notice.epoch, frontier: driver.committed.frontier, clock: notice.clock,
                    activeSince: notice.activeSince, stale: notice.stale ?? [:]))
        }
        board.post(notice)
    }

    // MARK: Calls from other nodes

    /// This node's part in a generation, for a call from another node.
    ///
    /// - Throws: `superseded` if this node takes part in another generation.
    func part(_ generation: Int64) throws(CoordinationError) -> Part {
        guard let part, part.generation == generation, node.seat.gate?.generation == generation else {
            // The log may already hold what the caller knows.
            node.control.bell.ring()
            let own = part?.generation ?? 0
            throw CoordinationError(
                .superseded,
                own == generation
                    ? "generation \(own) is over" : "this node takes part in generation \(own), not in \(generation)")
        }
        return part
    }

    /// The same for a call that changes something. Only the driver may make it.
    func part(_ generation: Int64, drivenBy caller: NodeID?) throws(CoordinationError) -> Part {
        let part = try part(generation)
        try checkCommand(of: caller, generation)
        return part
    }

    /// Accepts the news of what is committed from the driver of the newest generation.
    func take(_ notice: CommitNotice, from caller: NodeID?) async throws(CoordinationError) {
        if notice.controlVersion > state.version { try await node.control.readOn() }
        try checkCommand(of: caller, notice.generation)
        try await node.served.take(notice)
    }

    private func checkCommand(of caller: NodeID?, _ generation: Int64) throws(CoordinationError) {
        if let caller, node.seat.gate?.judge(generation, commandOf: caller) == .accepted { return }
        node.control.bell.ring()
        throw CoordinationError(
            .superseded, "\(caller.map { "\($0)" } ?? "nobody") does not drive generation \(generation)")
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
