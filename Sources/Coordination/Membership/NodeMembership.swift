internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Makes this node a member of its cluster: it joins, watches the other nodes, and leaves. Other components ask here
/// which nodes exist and what work this node has.
///
/// Three terms recur. An incarnation is one membership of a node, from its joining until it leaves or is removed. A
/// generation is one numbered assignment of work to the nodes. The lease is the node's right to answer queries, which
/// lasts only for a short time after each read of the control log (the shared record of the cluster's decisions).
///
/// The decisions are made by ``ClusterNode``, a state machine without I/O: when to join, whom to probe, and, on the
/// coordinator, how to assign the work. This type passes events to it through ``feed(_:)`` and carries out the effects.
/// Gossip is sent at once. Writes to the log are queued, and ``MembershipLoop`` makes them in order.
///
/// ``NodeRuntime`` calls ``take()`` once, and then runs ``runClock()`` and the loop. A node acts on an assignment only
/// after it has read the assignment back from the control log. On a node without a cluster, ``membershipState`` stays
/// nil, and the node always holds its lease.
@NodeActor final class NodeMembership {
    private let context: NodeContext
    let control: ControlLog
    private(set) var membershipState: MembershipState?
    /// Why this node is to leave. The request may come before it has a membership.
    private var leaveReason: String?
    private(set) var failure: CoordinationError?
    /// Notified when a decision may be due earlier than planned.
    private nonisolated let signal = AsyncSignal()
    nonisolated let events = Events<Event>()
    /// Announces that this node, as the coordinator, waits for ``ClusterNode/Event/measured(_:)``.
    nonisolated let wantsLoad = Events<Void>()

    enum Event {
        /// This node's incarnation has ended.
        case ended
        /// Another generation was read back.
        case adopted
        /// The control log has new records, and the state machine has seen them.
        case read
        /// The node has left, or can no longer follow the log.
        case closed
    }

    /// The most writes that may wait for the log. Dropped writes are requested again.
    private static let outboxMax = 256
    /// How many questions and heartbeats stay in the log: more than can appear between two reads of a node.
    private static let heartbeatsKept: Int64 = 64

    nonisolated init(_ context: NodeContext, control: ControlLog) {
        self.context = context
        self.control = control
        control.accepted.listen(self) { membership, accepted in
            let vnodes: Int = membership.control.state.cluster.vnodeCount
            if vnodes != accepted.before.cluster.vnodeCount { VNode.use(count: vnodes) }
            if case .cluster(let record) = accepted.record { membership.feed(.accepted(record)) }
            if case .cluster(.assign(let assign)) = accepted.record { membership.lastReason = assign.reason }
            membership.tellLack()
        }
    }

    // MARK: State

    /// Why the newest generation was assigned.
    private(set) var lastReason: String?
    /// When each current node was last heard.
    private var heard: [NodeID: Instant] = [:]
    /// The newest incarnations that have ended, and for how many microseconds each had been silent then.
    private(set) var silences: [(node: String, microseconds: Int64)] = []
    private static let silencesMax = 64

    /// This node's incarnation. nil while it has none.
    var own: NodeID? { membershipState?.own }
    /// The newest generation that this incarnation has read back.
    var adopted: Assignment? { membershipState?.adopted }
    var gate: GenerationGate? { membershipState?.node.gate }
    var gossip: Membership? { membershipState?.gossip }
    var hasLeft: Bool { membershipState?.hasLeft == true }
    /// Why the cluster refuses this process. nil if it does not.
    var refusal: String? { membershipState?.refusal }
    /// Whether an answer may be sent now: the node is a member, and has recently read the control log to its end.
    var holdsLease: Bool { holdsLease(at: context.now) }

    func holdsLease(at time: Instant) -> Bool { membershipState?.node.holdsLease(now: time) ?? true }

    /// Why the pipeline is paused for a missing plug-in, or nil. ``notePlugins()`` sets it.
    var pluginPause: String?
    /// The missing plug-ins that were last logged.
    private var toldLack: Set<String> = []

    /// Logs, once for each set of missing plug-ins, why this node gets no work.
    private func tellLack() {
        let state: ControlState = control.state
        let lacking: Set<String> =
            own.flatMap { state.cluster.registration($0.incarnation) }.map(state.pluginsLacked) ?? []
        guard exchange(&toldLack, with: lacking) != lacking, !lacking.isEmpty else { return }
        context.logger.warning(
            "this node gets no work, because it lacks \(state.need(of: lacking)); start it with --plugins")
    }

    /// Why nothing is read, computed or written. nil unless a node of the generation was started with `--safe`, or
    /// lacks a plug-in.
    var pause: String? {
        if let pluginPause { return pluginPause }
        let remedy = "DROP and ALTER work. To go on, start"
        guard context.cluster != nil else {
            guard context.configuration.isSafe else { return nil }
            return "the pipeline is paused, because the node was started with --safe. \(remedy) it without"
        }
        let cluster = control.state.cluster
        let safe = cluster.registrations.filter { $0.description.isSafe == true && adopted?.contains($0.node) == true }
        guard !safe.isEmpty, gate?.driver.map(cluster.isCurrent) == true else {
            return nil
        }
        let names = safe.map(\.node.name.text).joined(separator: ", ")
        return "the pipeline is paused, because --safe was given to \(names). \(remedy) every node without"
    }

    /// The names of the tasks of sources that this node runs. nil stands for all.
    var ownTasks: Set<String>? {
        guard let membershipState else { return nil }
        guard let own = membershipState.own, let assignment = control.state.cluster.assignment else { return [] }
        return Set(assignment.tasks(of: own))
    }

    // MARK: Running

    /// Prepares this node to join its cluster, by creating the state machine and the topics that it needs. Does nothing
    /// on a node without a cluster.
    func take() async throws(CoordinationError) {
        guard let cluster = context.cluster else { return }
        // The clock's topic is created here too. Any node may append a tick for a query, and the driver must know of
        // the topic.
        for partition in [SystemTopic.clock, SystemTopic.heartbeats] { try await context.createTopic(partition.topic) }
        let bounds = try await context.bounds([SystemTopic.heartbeats])
        let value = ClusterNode(
            name: cluster.name, directory: cluster.directory, description: cluster.description,
            settings: context.configuration.node, now: context.now)
        membershipState = MembershipState(node: value, heartbeatOffset: bounds[SystemTopic.heartbeats]?.end ?? 0)
        if let leaveReason { feed(.leave(reason: leaveReason)) }
    }

    /// Reads the control log and the heartbeats to their ends. Returns when it began.
    func read() async throws(CoordinationError) -> Instant {
        let began = context.now
        try await control.readOn()
        try await readHeartbeats()
        noteFold()
        noteSilences()
        return began
    }

    /// Notes that the membership loop has ended. With a failure, the node counts as having left.
    func close(_ failure: CoordinationError?) {
        self.failure = failure
        if failure != nil { membershipState?.hasLeft = true }
        events.send(.closed)
    }

    /// Feeds a tick to the state machine at each of its deadlines, even while the log is slow.
    func runClock() async {
        while !Task.isCancelled, let membershipState, !membershipState.hasLeft {
            let due = membershipState.node.deadline
            if due <= context.now {
                feed(.tick)
            } else {
                await signal.wait(atMost: .microseconds(min(due - context.now, 1_000_000)))
            }
        }
    }

    /// Hands over this node's work and then ends its incarnation.
    func leave(_ reason: String) {
        leaveReason = reason
        feed(.leave(reason: reason))
        control.signal.notify()
    }

    /// The cluster's id. The first node creates it together with the log.
    func clusterID() async throws(CoordinationError) -> String {
        while true {
            let vnodes: Int? = try newVNodes()
            if let id = control.state.cluster.id {
                reportTimeZones()
                return id
            }
            // The top bit is set, so that the id always has 32 hexadecimal digits.
            let id = String(UInt128.random(in: 1 << 127 ... .max), radix: 16)
            let found = ClusterRecord.Found(id: id, tzdata: TimeZones.version, vnodes: vnodes)
            await control.append(try ControlCodec.encode(.cluster(.found(found))))
            try await control.readOn()
        }
    }

    /// The number of vnodes that this node is to give a new log. nil if the log's number stays.
    private func newVNodes() throws(CoordinationError) -> Int? {
        let present: Int = control.state.cluster.vnodeCount
        guard let wanted: Int = context.cluster?.vnodes, wanted != present else { return nil }
        guard control.state.version < 0 else {
            throw CoordinationError(
                .refused,
                "vnodes: \(wanted), but this log was made with \(present), and the number cannot change; leave out --vnodes"
            )
        }
        return wanted
    }

    /// Warns if the time zone rules have changed. Views depend on them, so a replay may give other rows.
    private func reportTimeZones() {
        guard let first = control.state.cluster.tzdata, first != TimeZones.version else { return }
        context.logger.warning(
            "the system's tzdata has changed: times in zones named by views may differ in a replay",
            metadata: ["first": "\(first)", "now": "\(TimeZones.version)"])
    }

    private var clusterHash: UInt64 {
        var hash = StateHash()
        hash.mix(control.state.cluster.id ?? "")
        return hash.value
    }

    // MARK: Decisions

    /// Passes an event to the state machine and carries out its effects. Appends are only queued, and
    /// ``MembershipLoop`` makes them in order.
    func feed(_ event: ClusterNode.Event) {
        for effect in membershipState?.handle(event, controlState: control.state, now: context.now) ?? [] {
            carryOut(effect)
        }
        signal.notify()
    }

    private func carryOut(_ effect: ClusterNode.Effect) {
        switch effect {
        case .append(let record): enqueue(.record(record))
        case .appendFold: enqueue(.fold)
        case .trim(let offset): enqueue(.trim(below: offset))
        case .appendHeartbeat(let term): enqueue(.heartbeat(term: term))
        case .appendQuestion(let term): enqueue(.question(term: term))
        case .readLog: control.signal.notify()
        case .measure: wantsLoad.send(())
        case .gossip(let message, let to):
            context.cluster?.gossip(
                MembershipCodec.encodeAsUsed(message, cluster: clusterHash), message.kind.pingSequence, to)
        case .memberChanged(let member, let from, let to):
            context.logger.debug("member", metadata: ["member": "\(member)", "from": "\(from)", "to": "\(to)"])
        case .began(let node):
            membershipState?.refusal = nil
            locate()
            noteLogFields()
            context.logger.info("this node has joined", metadata: ["who": "\(node)"])
            if WireVersions.isNext { enqueue(.hint("\(node) is of the next version")) }
        case .ended(let node):
            events.send(.ended)
            noteLogFields()
            context.logger.log(
                level: leaveReason == nil ? .warning : .debug, "this node is no longer a member of the cluster",
                metadata: ["who": "\(node)"])
        case .adopted:
            noteLogFields()
            notePlugins()
            events.send(.adopted)
        case .refused(let reason):
            membershipState?.refusal = reason
            context.logger.error("the cluster refuses this node", metadata: ["reason": "\(reason)"])
        case .left:
            membershipState?.hasLeft = true
            context.logger.debug("left the cluster")
            control.signal.notify()
        }
    }

    private func enqueue(_ write: MembershipState.Write) {
        guard let waiting = membershipState?.outbox.count, waiting < Self.outboxMax else { return }
        membershipState?.outbox.append(write)
        control.signal.notify()
    }

    var hasWrites: Bool { membershipState?.outbox.isEmpty == false }

    /// The writes that were decided since the last call, in order.
    func takeWrites() -> [MembershipState.Write] {
        defer { membershipState?.outbox = [] }
        return membershipState?.outbox ?? []
    }

    func write(_ write: MembershipState.Write) async throws(CoordinationError) {
        switch write {
        case .record(let record): await control.append(try ControlCodec.encode(.cluster(record)))
        case .fold: await control.append(try ControlCodec.encode(.state(control.state.folded)))
        case .trim(let offset): await control.trim(below: offset)
        case .heartbeat(let term): await heartbeat(ControlCodec.encodeHeartbeat(term: term))
        case .question(let term): await heartbeat(ControlCodec.encodeQuestion(term: term))
        case .hint(let text): await control.append(try ControlCodec.encodeHint(text))
        }
    }

    private func noteSilences() {
        let cluster = control.state.cluster
        for member in gossip?.members ?? [] where cluster.isCurrent(member.node) {
            heard[member.node] = member.heard
        }
        for (other, time) in heard where !cluster.isCurrent(other) {
            heard[other] = nil
            silences = silences.suffix(Self.silencesMax - 1) + [("\(other)", context.now - time)]
        }
    }

    /// If the control log has new records, passes the nodes' addresses and the sources' tasks on, and tells the
    /// listeners.
    private func noteFold() {
        guard let membershipState, membershipState.notedVersion < control.state.version else { return }
        self.membershipState?.notedVersion = control.state.version
        locate()
        feed(.tasks(tasks))
        events.send(.read)
    }

    /// Tells the network layer the address of each node.
    private func locate() {
        let nodes = control.state.cluster.registrations.map { ($0.node, $0.description.cluster) }
        context.cluster?.located(membershipState?.own, Dictionary(uniqueKeysWithValues: nodes))
    }

    /// The tasks of all sources.
    private var tasks: [String] {
        control.state.sourceGroups.flatMap { (0..<$0.taskCount).map($0.name(ofTask:)) }.sorted()
    }

    /// Puts this incarnation and its generation on all later log lines.
    private func noteLogFields() {
        guard let membershipState else { return }
        context.configuration.logFields.set(
            node: membershipState.own.map { "\($0)" } ?? membershipState.node.lifecycle.name.text,
            generation: membershipState.adopted?.generation ?? 0)
    }

    /// Appends a question to the coordinator, or the coordinator's heartbeat. If it is not read back in time, it is
    /// appended again.
    private func heartbeat(_ value: [UInt8]) async {
        let needed = (membershipState?.heartbeatOffset ?? 0) - Self.heartbeatsKept
        do throws(CoordinationError) {
            _ = try await control.append(value, to: SystemTopic.heartbeats, neededFrom: needed)
        } catch {
            context.logger.debug(
                "a heartbeat, or the request for one, was not appended", metadata: ["error": "\(error)"])
        }
    }

    private func readHeartbeats() async throws(CoordinationError) {
        guard let offset = membershipState?.heartbeatOffset else { return }
        let partition = SystemTopic.heartbeats
        guard let bounds = try await context.bounds([partition])[partition], bounds.end > offset else { return }
        let batches = try await context.retrying { () async throws(LogError) -> [RecordBatch] in
            do throws(LogError) {
                return try await context.log.read(partition, from: max(offset, bounds.earliest), bytesMax: 1 << 16)
            } catch {
                // The topic was trimmed in the meantime, so there is something newer to read.
                guard error.code == .offsetOutOfRange else { throw error }
                return []
            }
        }
        membershipState?.heartbeatOffset = batches.last?.end ?? bounds.earliest
        for batch in batches {
            for record in batch.records.records {
                let value = record.value ?? []
                if let term = ControlCodec.decodeHeartbeat(value) { feed(.signed(term: term)) }
                if let term = ControlCodec.decodeQuestion(value) { feed(.asked(term: term)) }
            }
        }
    }

    // MARK: Messages

    /// Reports an undeliverable ping to the failure detector, after finding out whether the member's port is closed.
    /// The probe does not wait for this beyond its time-out.
    func pingFailed(_ sequence: UInt32) {
        guard let cluster: ClusterContext = context.cluster, let target: NodeID = gossip?.target(ofProbe: sequence)
        else { return feed(.undeliverable(sequence: sequence)) }
        Task {
            var isClosed: Bool = false
            do throws(CallError) { _ = try await cluster.connectEdges(target) } catch { isClosed = error.isPortClosed }
            feed(isClosed ? .refused(sequence: sequence) : .undeliverable(sequence: sequence))
        }
    }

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
