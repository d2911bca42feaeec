internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// This node's *seat* in its cluster. It carries out what the node's life, its membership and, on the coordinator, its
/// decisions ask for.
@NodeActor final class NodeSeat {
    unowned let node: Coordinator
    private let context: NodeContext
    private(set) var seat: Seat?
    /// Why this node is to leave. The request may come before it has a seat.
    private var leaveReason: String?
    private(set) var failure: CoordinationError?
    /// Rings when a decision may be due earlier than planned.
    private nonisolated let bell = Doorbell()

    /// The log is read at least this often. This renews the node's lease, and shows when the coordinator is silent.
    private static let readInterval: Duration = .milliseconds(1_000)
    /// The most writes that may wait for the log. Dropped writes are requested again.
    private static let outboxMax = 256

    init(_ node: Coordinator) {
        self.node = node
        context = node.context
    }

    // MARK: State

    /// When each current node was last heard.
    private var heard: [NodeID: Instant] = [:]
    /// The newest lives that have ended, and for how many microseconds each had been silent then.
    private(set) var silences: [(node: String, microseconds: Int64)] = []
    private static let silencesMax = 64

    /// This node's life. nil while it has none.
    var own: NodeID? { seat?.own }
    /// The newest generation that this life has read back.
    var adopted: Assignment? { seat?.adopted }
    var gate: GenerationGate? { seat?.node.gate }
    var membership: Membership? { seat?.membership }
    var hasLeft: Bool { seat?.hasLeft == true }
    /// Why the cluster refuses this process. nil if it does not.
    var refusal: String? { seat?.refusal }
    /// Whether an answer may be sent now: the node is alive, and has known the log's end within its lease.
    var holdsLease: Bool { seat?.node.holdsLease(now: context.now) ?? true }

    /// Whether this node runs a table's connector task.
    func runsTask(of table: String) -> Bool {
        guard let seat else { return true }
        guard let own = seat.own, let assignment = node.control.state.cluster.assignment,
            assignment.generation == seat.adopted?.generation
        else { return false }
        return assignment.tasks(of: own).contains(table)
    }

    // MARK: Running

    func take() async throws(CoordinationError) {
        guard let cluster = context.cluster else { return }
        // It creates the clock's topic, too. Any node may append a tick for a query, and the driver must know of it.
        for partition in [PlatformTopic.clock, PlatformTopic.signs] { try await context.createTopic(partition.topic) }
        let bounds = try await context.bounds([PlatformTopic.signs])
        let value = ClusterNode(
            name: cluster.name, directory: cluster.directory, description: cluster.description,
            settings: context.configuration.node, now: context.now)
        seat = Seat(node: value, signOffset: bounds[PlatformTopic.signs]?.end ?? 0)
        if let leaveReason { feed(.leave(reason: leaveReason)) }
    }

    /// Appends decided records and reads the log, until the node has left or the task is cancelled.
    func run() async {
        do throws(CoordinationError) {
            while !Task.isCancelled, seat?.hasLeft == false {
                try await writeDecided()
                let began = context.now
                try await node.control.readOn()
                try await readSigns()
                noteFold()
                noteSilences()
                feed(.read(began: began, committed: node.served.serving?.epoch ?? 0))
                if seat?.outbox.isEmpty == true { await node.control.bell.wait(atMost: Self.readInterval) }
            }
        } catch {
            failure = error
            seat?.hasLeft = true
        }
        node.generations.bell.ring()
        node.generations.partBell.ring()
    }

    /// Tells the decisions that time has passed, even while the log is slow.
    func runClock() async {
        while !Task.isCancelled, let seat, !seat.hasLeft {
            let due = seat.node.deadline
            if due <= context.now {
                feed(.tick)
            } else {
                await bell.wait(atMost: .microseconds(min(due - context.now, 1_000_000)))
            }
        }
    }

    /// Hands over this node's work and then ends its life.
    func leave(_ reason: String) {
        leaveReason = reason
        feed(.leave(reason: reason))
        node.control.bell.ring()
    }

    /// The cluster's id. The first node creates it together with the log.
    func clusterID() async throws(CoordinationError) -> String {
        while true {
            if let id = node.control.state.cluster.id {
                reportTimeZones()
                return id
            }
            // 32 digits.
            let id = String(UInt128.random(in: 1 << 127 ... .max), radix: 16)
            await node.control.append(
                try ControlCodec.encode(.cluster(.found(ClusterRecord.Found(id: id, tzdata: TimeZones.version)))))
            try await node.control.readOn()
        }
    }

    /// Warns if the time zone rules have changed. Views depend on them, so a replay may give other rows.
    private func reportTimeZones() {
        guard let first = node.control.state.cluster.tzdata, first != TimeZones.version else { return }
        context.logger.warning(
            "the system's tzdata has changed: times in zones named by views may differ in a replay",
            metadata: ["first": "\(first)", "now": "\(TimeZones.version)"])
    }

    private var clusterHash: UInt64 {
        var hash = StateHash()
        hash.mix(node.control.state.cluster.id ?? "")
        return hash.value
    }

    // MARK: Decisions

    /// Passes an event to the node's decisions and carries out their effects. ``run()`` makes the appends, in order.
    func feed(_ event: ClusterNode.Event) {
        for effect in seat?.handle(event, fold: node.control.state, now: context.now) ?? [] { carryOut(effect) }
        bell.ring()
    }

    private func carryOut(_ effect: ClusterNode.Effect) {
        switch effect {
        case .append(let record): leaveToWrite(.record(record))
        case .appendFold: leaveToWrite(.fold)
        case .trim(let offset): leaveToWrite(.trim(below: offset))
        case .appendSign(let term): leaveToWrite(.sign(term: term))
        case .appendQuestion(let term): leaveToWrite(.question(term: term))
        case .readLog: node.control.bell.ring()
        case .gossip(let message, let to):
            context.cluster?.gossip(
                MembershipCodec.encodeAsUsed(message, cluster: clusterHash), message.kind.pingSequence, to)
        case .memberChanged(let member, let from, let to):
            context.logger.debug("member", metadata: ["member": "\(member)", "from": "\(from)", "to": "\(to)"])
        case .began(let life):
            seat?.refusal = nil
            locate()
            noteLogFields()
            context.logger.info("this node has joined", metadata: ["life": "\(life)"])
            if WireVersions.isNext { leaveToWrite(.hint("\(life) is of the next version")) }
        case .ended(let life):
            node.served.outlive()
            node.generations.fence()
            noteLogFields()
            context.logger.log(
                level: leaveReason == nil ? .warning : .debug, "this life has ended", metadata: ["life": "\(life)"])
            node.generations.partBell.ring()
        case .adopted:
            node.generations.fence()
            noteLogFields()
            node.connectors.update()
            node.generations.partBell.ring()
        case .refused(let reason):
            seat?.refusal = reason
            context.logger.error("the cluster refuses this node", metadata: ["reason": "\(reason)"])
        case .left:
            seat?.hasLeft = true
            context.logger.debug("left the cluster")
            node.control.bell.ring()
        }
    }

    private func leaveToWrite(_ write: Seat.Write) {
        guard let waiting = seat?.outbox.count, waiting < Self.outboxMax else { return }
        seat?.outbox.append(write)
        node.control.bell.ring()
    }

    private func writeDecided() async throws(CoordinationError) {
        let outbox = seat?.outbox ?? []
        seat?.outbox = []
        for write in outbox {
            switch write {
            case .record(let record):
                if case .assign(let assign) = record, !node.generations.move.allows(assign.assignment) { continue }
                await node.control.append(try ControlCodec.encode(.cluster(record)))
            case .fold: await node.control.append(try ControlCodec.encode(.state(node.control.state.folded)))
            case .trim(let offset): await node.control.trim(below: offset)
            case .sign(let term): await sign(ControlCodec.encodeSign(term: term))
            case .question(let term): await sign(ControlCodec.encodeQuestion(term: term))
            case .hint(let text): await node.control.append(try ControlCodec.encodeHint(text))
            }
        }
    }

    private func noteSilences() {
        let cluster = node.control.state.cluster
        for member in membership?.members ?? [] where cluster.isCurrent(member.node) {
            heard[member.node] = member.heard
        }
        for (other, time) in heard where !cluster.isCurrent(other) {
            heard[other] = nil
            silences = silences.suffix(Self.silencesMax - 1) + [("\(other)", context.now - time)]
        }
    }

    /// Acts on what the control state says about other nodes.
    private func noteFold() {
        guard let seat, seat.notedVersion < node.control.state.version else { return }
        self.seat?.notedVersion = node.control.state.version
        locate()
        feed(.tasks(tasks))
        node.connectors.update()
    }

    private func locate() {
        let nodes = node.control.state.cluster.lives.map { ($0.node, $0.description.cluster) }
        context.cluster?.located(seat?.own, Dictionary(uniqueKeysWithValues: nodes))
    }

    /// The tables whose connectors have a task.
    private var tasks: [String] {
        node.control.state.orderedTopics.flatMap(\.tables).filter { ConnectorRegistry.hasTask($0.schema) }
            .map(\.schema.name).sorted()
    }

    /// Puts this life and its generation on all later log lines.
    private func noteLogFields() {
        guard let seat else { return }
        context.configuration.logFields.set(
            node: seat.own.map { "\($0)" } ?? seat.node.life.name.text, generation: seat.adopted?.generation ?? 0)
    }

    private func sign(_ value: [UInt8]) async {
        await node.ticks.sign(value, readUpTo: seat?.signOffset ?? 0)
    }

    private func readSigns() async throws(CoordinationError) {
        guard let offset = seat?.signOffset else { return }
        let partition = PlatformTopic.signs
        guard let bounds = try await context.bounds([partition])[partition], bounds.end > offset else { return }
        let batches = try await context.retrying { () async throws(LogError) -> [RecordBatch] in
            do throws(LogError) {
                return try await context.log.read(partition, from: max(offset, bounds.earliest), bytesMax: 1 << 16)
            } catch {
                // Trimmed meanwhile, so there is something newer to read.
                guard error.code == .offsetOutOfRange else { throw error }
                return []
            }
        }
        seat?.signOffset = batches.last?.end ?? bounds.earliest
        for batch in batches {
            for record in batch.records.records {
                let value = record.value ?? []
                if let term = ControlCodec.decodeSign(value) { feed(.signed(term: term)) }
                if let term = ControlCodec.decodeQuestion(value) { feed(.asked(term: term)) }
            }
        }
    }

    // MARK: Messages

    /// Takes a membership message from another node.
    func receiveGossip(_ bytes: [UInt8]) throws(CoordinationError) {
        let message: MembershipMessage
        do throws(MembershipCodecError) {
            message = try MembershipCodec.decode(bytes, cluster: clusterHash)
        } catch {
            throw CoordinationError(.refused, "\(error)")
        }
        feed(.membership(message))
    }
}

extension MembershipMessage.Kind {
    /// The sequence number of a ping. It is reported if the ping cannot be delivered.
    fileprivate var pingSequence: UInt32? {
        if case .ping(let sequence, _) = self { sequence } else { nil }
    }
}
