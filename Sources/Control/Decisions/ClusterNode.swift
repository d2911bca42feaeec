package import Cluster
package import Log

/// A process in a cluster must join it, notice failed nodes, help to elect a coordinator, and follow each new
/// assignment of the work (a *generation*). This state machine makes all of these decisions for one process, and
/// composes the health report that the process sends to the others. It does no I/O, so that tests can simulate whole
/// clusters.
///
/// It combines four smaller state machines:
/// - ``NodeLifecycle`` joins and leaves the cluster. The time from one join to its end is an *incarnation*.
/// - `Membership` detects failed nodes.
/// - ``GenerationGate`` refuses the messages of old generations.
/// - ``CoordinatorDecisions`` elects the coordinator and assigns the work. A *term* is one coordinator's time in
///   office.
///
/// The caller reads logs and sockets, passes what it finds to ``handle(_:controlState:now:using:)``, and carries out
/// the returned effects in order. It also sends ``Event/tick`` when ``deadline`` has come.
///
/// Nodes agree through the *control log*, the shared, ordered list of the cluster's decisions, whose records add up to
/// the *control state*. Control records and heartbeats must arrive in the order of their topics, each once, and every
/// event comes with the control state up to that event. A decision takes effect only once its record has been appended
/// and read back. So this value need not be durable, and a restarted process begins with a new one.
package struct ClusterNode: Sendable {
    package enum Event: Sendable {
        /// The control log has a new accepted record. If it begins a generation, messages of earlier generations are
        /// refused at once. All other reactions follow with ``read(began:committed:)``.
        case accepted(ClusterRecord)
        /// The control log was read up to the end that it had at `began`. `committed` is the newest epoch that queries
        /// see on this node.
        case read(began: Instant, committed: Epoch)
        /// A heartbeat, the sign of life of the coordinator of this term, was read from the log.
        case signed(term: Term)
        /// A question was read: is the coordinator of this term still there?
        case asked(term: Term)
        case membership(MembershipMessage)
        /// One of this node's membership messages could not be delivered.
        case undeliverable(sequence: UInt32)
        /// A membership message could not be delivered, because no process listens at the receiver's port.
        case refused(sequence: UInt32)
        /// A connection to a node was closed.
        case closed(NodeName)
        /// The connector tasks that the catalog needs.
        case tasks([String])
        /// This node is the generation's *driver*, and cannot continue the generation, for this reason. A new
        /// generation is needed. The driver begins and commits the pipeline's steps (epochs). It is the node that was
        /// the coordinator when the generation began.
        case broke(generation: Generation, reason: String)
        /// This node is the driver, and a node of the generation does not answer, although the failure detector
        /// considers that node alive.
        case unreported(NodeID)
        /// The caller did not append the last assignment of work, because it first had to prepare for moving state, by
        /// taking a fresh snapshot. That preparation is over, so the assignment can be decided again.
        case prepared
        /// The answer to ``Effect/measure``.
        case measured(ClusterLoad)
        /// This node's own health checks have a result. The report says nothing of the control log or the blocklist,
        /// which ``ClusterNode`` adds itself.
        case checked(SelfReport)
        case leave(reason: String)
        /// The time ``ClusterNode/deadline`` has come.
        case tick
    }

    package enum Effect: Sendable, Equatable {
        /// Append to the control log. The record counts once it is read back as accepted. If it is lost, this effect
        /// comes again.
        case append(ClusterRecord)
        /// Compact the control log: append the present control state as one record (a *fold*), from which other nodes
        /// can start without reading earlier records. It counts once it is read back as accepted.
        case appendFold
        /// Delete the control log's records below this offset. A compacted state that was read back replaces them.
        case trim(below: Int64)
        /// Append the coordinator's heartbeat for this term.
        case appendHeartbeat(term: Term)
        /// Append the question whether the coordinator of this term is still there.
        case appendQuestion(term: Term)
        /// Read the control log now, because a peer knows more.
        case readLog
        /// Ask all nodes for their load.
        case measure
        case gossip(MembershipMessage, to: NodeID)
        case memberChanged(NodeID, from: MemberStatus, to: MemberStatus)
        /// This process has joined the cluster, and a new incarnation with this id begins.
        case began(NodeID)
        /// This incarnation is over. Drop its work.
        case ended(NodeID)
        /// The process cannot join under its name, for this reason. It will try again.
        case refused(String)
        /// The process has left the cluster as it asked to, and may stop.
        case left
        /// This generation was read back. Stop the work of earlier ones, then take part in this one, as its driver if
        /// `driver` is this node.
        case adopted(Assignment, driver: NodeID?)
    }

    package struct Settings: Sendable {
        package var lifecycle = NodeLifecycle.Settings()
        package var membership = MembershipSettings()
        package var decisions = CoordinatorDecisions.Settings()

        package init() {}
    }

    package let settings: Settings
    package private(set) var lifecycle: NodeLifecycle
    /// The failure detector of the current incarnation, or nil while this process has no incarnation.
    package private(set) var membership: Membership?
    package private(set) var gate = GenerationGate()
    package private(set) var decisions: CoordinatorDecisions
    /// The newest generation read back in this incarnation.
    package private(set) var adopted: Assignment?
    private var tasks: [String] = []
    private var vitals = Vitals()
    private var checked = SelfReport()
    /// When this node last failed to read the control log, and when it last sent its report out of turn.
    private var lackedLogAt: Instant?
    private var reportedAt: Instant?
    /// The authors of the records accepted since the last ``Event/read(began:committed:)``.
    private var authors: Set<Incarnation> = []

    package init(
        name: NodeName, directory: String, description: NodeDescription, settings: Settings = Settings(), now: Instant
    ) {
        self.settings = settings
        lifecycle = NodeLifecycle(
            name: name, directory: directory, description: description, settings: settings.lifecycle, now: now)
        decisions = CoordinatorDecisions(settings: settings.decisions, now: now)
    }

    package var own: NodeID? { lifecycle.own }

    /// What this node tells the others about itself.
    package var report: SelfReport { vitals.report }

    /// The nodes that the coordinator gives no work, as far as this node has heard.
    package func blockedNodes(in cluster: ClusterState) -> [SelfReport.BlockedNode] {
        guard let lead: NodeID = cluster.currentLead?.node else { return [] }
        return lead == own ? report.blockedNodes : membership?[lead.name]?.vitals.report.blockedNodes ?? []
    }

    /// When ``Event/tick`` is due.
    package var deadline: Instant {
        guard let membership else { return lifecycle.deadline }
        return min(lifecycle.deadline, membership.deadline, decisions.deadline)
    }

    /// Whether this node may answer queries and other requests now. It may not if it is no member, or has not read the
    /// control log lately, because its knowledge may then be out of date. See ``NodeLifecycle/holdsLease(now:)``.
    package func holdsLease(now: Instant) -> Bool { lifecycle.holdsLease(now: now) }

    /// Handles one event, and returns the effects that the caller must carry out in order.
    /// - Parameter controlState: the control state after all records so far.
    package mutating func handle(
        _ event: Event, controlState: ControlState, now: Instant, using rng: inout some RandomNumberGenerator
    ) -> [Effect] {
        var context = EventContext(controlState: controlState, now: now)
        switch event {
        case .accepted(let record): accepted(record, controlState)
        case .read(let began, let committed): read(began: began, committed: committed, &context, using: &rng)
        case .signed(let term): decide(.signed(term: term), &context, using: &rng)
        case .asked(let term): decide(.asked(term: term), &context, using: &rng)
        case .membership(let message):
            let known: SelfReport? = membership?[message.sender.name]?.vitals.report
            suggest(.received(message), &context, using: &rng)
            // The sender's health report has changed. `.look` makes the coordinator's logic review the cluster.
            if known != nil, known != message.vitals.report { decide(.look, &context, using: &rng) }
        case .undeliverable(let sequence): suggest(.undeliverable(sequence: sequence), &context, using: &rng)
        case .refused(let sequence): suggest(.refused(sequence: sequence), &context, using: &rng)
        case .closed(let name): suggest(.closed(name), &context, using: &rng)
        case .tasks(let tasks):
            self.tasks = tasks
            decide(.look, &context, using: &rng)
        case .broke(let generation, let reason):
            decide(.restart(generation: generation, reason: reason), &context, using: &rng)
        case .unreported(let node): decide(.unreported(node), &context, using: &rng)
        case .prepared: decide(.prepared, &context, using: &rng)
        case .measured(let load): decide(.measured(load), &context, using: &rng)
        case .checked(let report):
            checked = report
            renewReport(&context, using: &rng)
        case .leave(let reason): live(.leave(reason: reason), &context, using: &rng)
        case .tick: tick(&context, using: &rng)
        }
        return context.effects
    }

    /// The inputs of one event's handling, and its effects.
    private struct EventContext {
        let controlState: ControlState
        let now: Instant
        var effects: [Effect] = []

        var cluster: ClusterState { controlState.cluster }
    }

    private mutating func tick(_ context: inout EventContext, using rng: inout some RandomNumberGenerator) {
        if lifecycle.deadline <= context.now { live(.tick, &context, using: &rng) }
        if let deadline = membership?.deadline, deadline <= context.now { suggest(.tick, &context, using: &rng) }
        if membership != nil, decisions.deadline <= context.now { decide(.look, &context, using: &rng) }
        renewReport(&context, using: &rng)
    }

    // MARK: This node's report

    /// After this many microseconds without a read of the control log, a node reports that it cannot reach the log. A
    /// healthy node reads it every second.
    private static let logTimeout: Int64 = 3_000_000
    /// After an outage of the log itself, other nodes may need this many microseconds longer than this node to reach
    /// the log again.
    package static let outageTail: Int64 = 12_000_000
    /// While a node has trouble, it repeats its report to the coordinator at this interval, in microseconds.
    private static let reportInterval: Int64 = 1_000_000

    private mutating func renewReport(_ context: inout EventContext, using rng: inout some RandomNumberGenerator) {
        guard membership != nil, let lastRead: Instant = lifecycle.lastRead else { return }
        var next: SelfReport = checked
        if context.now - lastRead >= Self.logTimeout {
            next.failing.insert(.controlLog)
            lackedLogAt = context.now
        } else if lackedLogAt.map({ context.now - $0 >= Self.outageTail }) != false,
            context.now - lastRead < Self.logTimeout / 2, hasMember(failingAt: .controlLog)
        {
            next.passing.insert(.controlLog)
        }
        next.unreachable = Set(next.unreachable + (membership?.unreachable(now: context.now) ?? [])).sorted()
        next.distant = membership?.distant ?? []
        next.blockedNodes = decisions.blocklist.entries
        let isChange: Bool = exchange(&vitals.report, with: next) != next
        if isChange {
            suggest(.vitals(vitals), &context, using: &rng)
            decide(.look, &context, using: &rng)
        }
        guard isChange || next.hasTrouble && reportedAt.map({ context.now - $0 >= Self.reportInterval }) != false else {
            return
        }
        reportedAt = context.now
        // A probe carries the report. The oldest members are the first to take over from a sick coordinator.
        let lead: NodeID? = context.cluster.currentLead?.node
        let successors: [NodeID] = context.cluster.registrations.map(\.node).filter { $0 != own }.sorted {
            $0.incarnation < $1.incarnation
        }
        let told: [NodeName] =
            lead == own
            ? successors.prefix(3).map(\.name) + next.blockedNodes.map(\.name) : lead.map { [$0.name] } ?? []
        for name in told { suggest(.probe(name), &context, using: &rng) }
    }

    private func hasMember(failingAt duty: SelfReport.Duties) -> Bool {
        membership?.members.contains { $0.vitals.report.failing.contains(duty) } == true
    }

    // MARK: The log

    private mutating func accepted(_ record: ClusterRecord, _ controlState: ControlState) {
        if let author = record.author { authors.insert(author) }
        if case .assign(let assign) = record, own != nil {
            gate.raise(to: assign.assignment, driver: controlState.cluster.driver)
        }
    }

    private mutating func read(
        began: Instant, committed: Epoch, _ context: inout EventContext, using rng: inout some RandomNumberGenerator
    ) {
        // `.folded` tells the lifecycle that the control state includes all records up to the log's end.
        live(.folded(began: began), &context, using: &rng)
        list(&context, using: &rng)
        vitals.committedEpoch = committed.rawValue
        vitals.controlVersion = context.controlState.version
        suggest(.vitals(vitals), &context, using: &rng)
        if let lead = context.cluster.lead?.incarnation, authors.contains(lead) {
            decide(.accepted(author: lead), &context, using: &rng)
        }
        authors.removeAll(keepingCapacity: true)
        decide(.look, &context, using: &rng)
        renewReport(&context, using: &rng)
    }

    /// Gives the failure detector the list of registered nodes, if the control state is newer than its last list.
    private mutating func list(_ context: inout EventContext, using rng: inout some RandomNumberGenerator) {
        guard let version = membership?.version, version < context.controlState.version else { return }
        let listed = context.cluster.registrations.map { Membership.Listed(node: $0.node, description: $0.description) }
        suggest(.listed(listed, version: context.controlState.version), &context, using: &rng)
    }

    // MARK: Lifecycle

    /// Handles joining and leaving: passes an event to the ``NodeLifecycle``, and collects its effects.
    private mutating func live(
        _ event: NodeLifecycle.Event, _ context: inout EventContext, using rng: inout some RandomNumberGenerator
    ) {
        for effect in lifecycle.handle(event, cluster: context.cluster, now: context.now, using: &rng) {
            switch effect {
            case .append(let record):
                if case .leave = record { suggest(.leave, &context, using: &rng) }
                context.effects.append(.append(record))
            case .began(let node):
                membership = Membership(own: node, settings: settings.membership, now: context.now)
                // Heartbeats and questions between two incarnations were for nobody, and an old question may have been
                // answered since.
                decisions = CoordinatorDecisions(settings: settings.decisions, now: context.now)
                context.effects.append(.began(node))
            case .ended(let node):
                membership = nil
                adopted = nil
                gate.close()
                context.effects.append(.ended(node))
            case .adopt(let assignment):
                gate.raise(to: assignment, driver: context.cluster.driver)
                adopted = assignment
                context.effects.append(.adopted(assignment, driver: context.cluster.driver))
            case .refused(let reason):
                context.effects.append(.refused(reason))
            case .left:
                context.effects.append(.left)
            }
        }
    }

    // MARK: Membership

    /// Passes an event to the failure detector, and collects its effects. The detector only *suggests* which nodes have
    /// failed, and ``CoordinatorDecisions`` decides what follows.
    private mutating func suggest(
        _ event: Membership.Event, _ context: inout EventContext, using rng: inout some RandomNumberGenerator
    ) {
        guard let suggested = membership?.handle(event, now: context.now, using: &rng) else { return }
        var isChange = false
        for effect in suggested {
            switch effect {
            case .send(let message, let node): context.effects.append(.gossip(message, to: node))
            case .changed(let node, let from, let to):
                context.effects.append(.memberChanged(node, from: from, to: to))
                isChange = true
            case .behind: context.effects.append(.readLog)
            case .refuted: break
            }
        }
        if isChange { decide(.look, &context, using: &rng) }
    }

    // MARK: Decisions

    /// Passes an event to the ``CoordinatorDecisions``, and collects their effects.
    private mutating func decide(
        _ event: CoordinatorDecisions.Event, _ context: inout EventContext, using rng: inout some RandomNumberGenerator
    ) {
        guard let own, let members = membership?.views(ownReport: vitals.report) else { return }
        let facts = CoordinatorDecisions.Facts(
            own: own, controlState: context.controlState, lastRead: lifecycle.lastRead ?? context.now, members: members,
            tasks: tasks)
        for effect in decisions.handle(event, facts: facts, now: context.now) {
            switch effect {
            case .append(let record): context.effects.append(.append(record))
            case .heartbeat(let term): context.effects.append(.appendHeartbeat(term: term))
            case .ask(let term): context.effects.append(.appendQuestion(term: term))
            case .appendFold: context.effects.append(.appendFold)
            case .trim(let offset): context.effects.append(.trim(below: offset))
            case .readLog: context.effects.append(.readLog)
            case .measure: context.effects.append(.measure)
            case .probe(let name): suggest(.probe(name), &context, using: &rng)
            }
        }
    }
}

extension Membership {
    /// The membership's opinions, as the decisions need them.
    fileprivate func views(ownReport: SelfReport) -> [CoordinatorDecisions.Facts.Member] {
        var views: [CoordinatorDecisions.Facts.Member] = []
        views.reserveCapacity(members.count)
        for index in members.indices {
            views.append(
                .init(
                    node: members[index].node, status: members[index].status,
                    answered: members[index].answered, isGone: members[index].isGone,
                    report: members[index].node == own ? ownReport : members[index].vitals.report))
        }
        return views
    }
}
