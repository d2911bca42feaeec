package import Cluster
package import Log

/// A cluster needs exactly one coordinator, which admits and removes nodes and assigns their work, and it needs another
/// when that node fails. This type elects the coordinator and, on the elected node, makes the coordinator's decisions.
/// Decisions are records in the control log, which all nodes read in the same order. Gossip is the failure detector
/// that runs between the nodes. An incarnation is one membership of a node, and a term is one coordinator's time in
/// office.
///
/// Every node has one, inside its ``ClusterNode``. It is a value without I/O: ``handle(_:facts:now:)`` takes the
/// control state, the opinions of gossip and the time, and returns the records to append. A record counts only once it
/// is read back as accepted. If that takes too long, the record is appended again. This does no harm, because the
/// control state accepts only one of two equal records.
///
/// A node proposes itself as coordinator only if the coordinator's incarnation has ended, or if gossip considers the
/// coordinator dead *and* the coordinator is silent in the log. The oldest member goes first. A node that doubts the
/// coordinator asks it in the log for a heartbeat, so a quiet cluster writes nothing. The coordinator counts as silent
/// if neither a heartbeat nor an accepted record from it appears for ``Settings/leadSilence``. Two sides of a network
/// partition that both reach the log therefore do not fight: the side with the coordinator continues, and the nodes of
/// the other side are removed and join again.
///
/// A coordinator that reports that it cannot reach the log is asked and replaced in the same way. With any other
/// sickness, it hands the lead over. Sick nodes stay members, but lose their work: see ``NodeBlocklist``.
///
/// A coordinator that finds most members dead, or gets answers from none, may itself be the node that is cut off. It
/// stays silent for ``Settings/yieldTime``, so that members that see each other can take over.
package struct CoordinatorDecisions: Sendable {
    package enum Event: Sendable, Equatable {
        /// An accepted record changed the control state. `author` appended it.
        case accepted(author: Incarnation?)
        /// A heartbeat from the coordinator of this term was read.
        case signed(term: Term)
        /// A question was read: is the coordinator of this term still there?
        case asked(term: Term)
        /// Membership, the tasks or the control state may have changed, or the deadline has come.
        case look
        /// An assignment was held back, and may now be decided again at once.
        case prepared
        /// A node of the generation has not reported to this coordinator for too long, although gossip considers it
        /// alive.
        case unreported(NodeID)
        /// The nodes of this generation must go back to the recorded state in a new generation, for this reason.
        case restart(generation: Generation, reason: String)
        /// The answer to ``Effect/measure``.
        case measured(ClusterLoad)
    }

    package enum Effect: Sendable, Equatable {
        case append(ClusterRecord)
        /// Append the coordinator's heartbeat for this term.
        case heartbeat(term: Term)
        /// Append the question whether the coordinator of this term is still there.
        case ask(term: Term)
        /// Append the control state as a record that other nodes can start from.
        case appendFold
        /// The control log's records below this offset are no longer needed.
        case trim(below: Int64)
        /// Tell membership to probe this node now.
        case probe(NodeName)
        /// Read the log. The coordinator's silence counts only if the log shows it.
        case readLog
        /// Ask all nodes for their load.
        case measure
    }

    /// What a node knows when it decides.
    package struct Facts: Sendable {
        package var own: NodeID
        package var controlState: ControlState
        /// When this node last knew the log up to its end.
        package var lastRead: Instant
        /// The members that gossip knows, including this node, in order of name.
        package var members: [Member]
        /// The connector tasks that must run.
        package var tasks: [String]
        /// Where the next generation's state begins.
        package var start: StartingPoint

        /// The membership's opinion of an incarnation.
        package struct Member: Sendable, Equatable {
            package var node: NodeID
            package var status: MemberStatus
            /// When the member last answered one of this node's own probes, or nil if it never did.
            package var answered: Instant?
            /// Whether the member's process seems to have ended.
            package var isGone: Bool
            package var report: SelfReport

            package init(
                node: NodeID, status: MemberStatus, answered: Instant?, isGone: Bool = false,
                report: SelfReport = SelfReport()
            ) {
                self.report = report
                self.node = node
                self.status = status
                self.answered = answered
                self.isGone = isGone
            }
        }

        package init(
            own: NodeID, controlState: ControlState, lastRead: Instant, members: [Member], tasks: [String] = [],
            start: StartingPoint = .beginning
        ) {
            self.own = own
            self.controlState = controlState
            self.lastRead = lastRead
            self.members = members
            self.tasks = tasks
            self.start = start
        }

        package var cluster: ClusterState { controlState.cluster }

        func isGone(_ node: NodeID) -> Bool { members.contains { $0.isGone && $0.node == node } }

        func lacksLog(_ node: NodeID) -> Bool {
            members.contains { !$0.report.failing.isDisjoint(with: .log) && $0.node == node }
        }

        func status(_ node: NodeID) -> MemberStatus? {
            for index in members.indices where members[index].node == node { return members[index].status }
            return nil
        }
    }

    /// Times are in microseconds.
    package struct Settings: Sendable, Equatable {
        /// If gossip considers the coordinator dead, it may be replaced after it left a question unanswered for this
        /// long. This must be longer than the question and its answer take.
        package var leadSilence: Int64 = 1_000_000
        /// The time from a heartbeat to the next question. It limits how much doubting nodes write.
        package var askInterval: Int64 = 500_000
        /// Replaces both ``leadSilence`` and ``askInterval`` if the coordinator's process seems to have ended.
        package var goneSilence: Int64 = 200_000
        /// A coordinator checks at least this often, because no event tells it that nobody answers.
        package var leadLook: Int64 = 1_000_000
        /// Each younger member waits this much longer, so that only one proposes itself.
        package var leadStagger: Int64 = 300_000
        /// An append is repeated if it has not been read back after this time.
        package var appendTimeout: Int64 = 1_000_000
        /// Nodes that arrive within this time of each other share a generation.
        package var settle: Int64 = 250_000
        /// The longest that the first of several arriving nodes waits for the others.
        package var settleMost: Int64 = 1_500_000
        /// The time between checks while something is expected.
        package var lookInterval: Int64 = 250_000
        /// If no other member has answered a coordinator for this long, it doubts itself, as if most were dead. This
        /// must be longer than a slow node's time between probes.
        package var unansweredTime: Int64 = 12_000_000
        /// A coordinator that doubts itself stays silent for this long, once.
        package var yieldTime: Int64 = 4_000_000
        /// A node that itself finds most members dead proposes itself this much later.
        package var loneDelay: Int64 = 6_000_000
        /// A member that said goodbye is removed if its end has not been read after this time.
        package var leaveTimeout: Int64 = 3_000_000
        /// A new node that gossip considers dead is removed this much later than a member, because it owns nothing yet.
        package var joinTimeout: Int64 = 15_000_000
        /// How many control records come between two compacted states. The log keeps between one and two times as many.
        package var foldInterval: Int64 = 2_000

        /// The time between two measurements of the load, and how long a move waits for one.
        package var measureInterval: Int64 = 10_000_000
        package var measureLimit: Int64 = 3_000_000
        /// How long a new coordinator waits for the previous coordinator to hand its workers over.
        package var handoverLimit: Int64 = 8_000_000
        /// How long a node that has failed twice waits for new work. The time doubles with each further failure. After
        /// a first sickness, the node waits half as long.
        package var probation: Int64 = 10_000_000

        package init() {}
    }

    package let settings: Settings
    /// When the log last showed that the coordinator acts, by this node's clock.
    package private(set) var lastHeartbeat: Instant
    /// When the first question was read that is still unanswered.
    private var asked: Instant?
    /// When ``Event/look`` is due.
    package private(set) var deadline: Instant
    /// Whether this coordinator stays silent because it found most members dead.
    package var isYielding: Bool { yieldUntil != nil }

    private var waiting: [Waiting] = []
    var unreported: [NodeID] = []
    /// Incarnations that are removed unless they end or recover soon.
    private var condemned: [(node: NodeID, since: Instant)] = []
    /// When this node noticed that the coordinator's incarnation has ended, or that it is dead and silent.
    private var vacantSince: Instant?
    private var yieldUntil: Instant?
    private var hasYielded = false
    var leadingSince: Instant?
    /// When the change came that now waits for others, to share a generation with them.
    var firstChange: Instant?
    var lastChange: Instant?
    var lastCandidates: [NodeID] = []
    /// The current incarnations that this coordinator has seen being drained.
    var drained: [NodeID] = []
    var restart: (generation: Generation, reason: String) = (0, "")
    var watch = LoadWatch()
    var blocklist = NodeBlocklist()
    /// When this coordinator last asked the nodes for their load.
    var measuredAt: Instant?
    /// The last offset below which this coordinator asked to trim the control log.
    private var trimmed: Int64 = 0

    /// An append that has not been read back yet.
    private struct Waiting: Sendable {
        var record: Key
        var retry: Instant
    }

    enum Key: Hashable, Sendable {
        case lead(after: Term)
        case admit(Incarnation)
        case remove(Incarnation)
        case assign(after: Generation)
        case place(generation: Generation)
        case plan(after: Int64?, nodes: [NodeID])
        case move(after: Term)
        case fold(after: Int64?)
        case probe(Incarnation)
        case ask(after: Instant)
        case heartbeat(Instant)
    }

    package init(settings: Settings = Settings(), now: Instant) {
        self.settings = settings
        lastHeartbeat = now
        deadline = now
    }

    package mutating func handle(_ event: Event, facts: Facts, now: Instant) -> [Effect] {
        switch event {
        case .accepted(let author):
            if let author, author == facts.cluster.lead?.incarnation { hasActed(now) }
        case .signed(let term):
            if term == facts.cluster.term { hasActed(now) }
        case .asked(let term):
            if term == facts.cluster.term { asked = asked ?? now }
        case .look:
            break
        case .prepared:
            waiting.removeAll { $0.record == .assign(after: facts.cluster.generation) }
        case .unreported(let node):
            if !unreported.contains(node) { unreported.append(node) }
        case .restart(let generation, let reason):
            restart = (generation, reason)
        case .measured(let load):
            watch.take(load)
        }
        var effects: [Effect] = []
        deadline = .never
        guard facts.cluster.isCurrent(facts.own) else { return [] }
        waiting.removeAll { $0.retry <= now }
        if facts.cluster.currentLead?.node == facts.own {
            vacantSince = nil
            lead(facts, now: now, into: &effects)
        } else {
            stopLeading()
            propose(facts, now: now, into: &effects)
        }
        for entry in waiting { wake(at: entry.retry) }
        return effects
    }

    mutating func wake(at instant: Instant) { deadline = min(deadline, instant) }

    private mutating func hasActed(_ now: Instant) {
        lastHeartbeat = now
        asked = nil
    }

    /// Appends the record, unless it was appended a short while ago and may still be read back.
    mutating func append(_ key: Key, _ record: ClusterRecord, now: Instant, into effects: inout [Effect]) {
        guard !waiting.contains(where: { $0.record == key }) else { return }
        waiting.append(Waiting(record: key, retry: now + settings.appendTimeout))
        effects.append(.append(record))
    }

    // MARK: Proposing

    private mutating func stopLeading() {
        yieldUntil = nil
        hasYielded = false
        leadingSince = nil
        firstChange = nil
        lastChange = nil
        lastCandidates = []
        unreported = []
        condemned = []
        restart = (0, "")
        watch = LoadWatch()
        blocklist = NodeBlocklist()
        measuredAt = nil
    }

    private mutating func propose(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        let cluster = facts.cluster
        let record = { (reason: String) in
            ClusterRecord.lead(
                ClusterRecord.Lead(
                    term: cluster.term + 1, after: cluster.term, author: facts.own.incarnation, reason: reason))
        }
        if cluster.leadTarget == facts.own {
            append(
                .lead(after: cluster.term), record("the previous coordinator handed over to it"), now: now,
                into: &effects)
            return
        }
        let reason: String
        if let lead = cluster.currentLead {
            let lacksLog: Bool = facts.lacksLog(lead.node) && !facts.lacksLog(facts.own)
            guard let status = facts.status(lead.node), status > .alive || lacksLog else {
                vacantSince = nil
                return
            }
            let isGone: Bool = facts.isGone(lead.node)
            guard let asked else {
                vacantSince = nil
                ask(
                    facts.cluster.term, every: isGone ? settings.goneSilence : settings.askInterval, now: now,
                    into: &effects)
                return
            }
            let due = asked + (isGone ? settings.goneSilence : settings.leadSilence)
            guard status >= .dead || lacksLog, now >= due else {
                vacantSince = nil
                if now < due { wake(at: due) }
                return
            }
            // The log must show the silence, not this clock. A process that was held up does not know what happened
            // meanwhile.
            guard facts.lastRead >= due else {
                effects.append(.readLog)
                wake(at: now + settings.lookInterval)
                return
            }
            reason =
                status < .dead
                ? "\(lead.node) cannot reach the log"
                : "\(lead.node) is \(status) according to gossip, and silent in the log"
        } else {
            reason = cluster.lead.map { "\($0) has ended" } ?? "there was none"
        }
        let since = vacantSince ?? now
        vacantSince = since
        var delay = settings.leadStagger * Int64(rank(facts))
        if isLone(facts) { delay += settings.loneDelay }
        guard now - since >= delay else {
            wake(at: since + delay)
            return
        }
        append(.lead(after: cluster.term), record(reason), now: now, into: &effects)
    }

    /// Asks the coordinator for a heartbeat, and asks again if the question was lost.
    private mutating func ask(_ term: Term, every interval: Int64, now: Instant, into effects: inout [Effect]) {
        guard now - lastHeartbeat >= interval else { return wake(at: lastHeartbeat + interval) }
        guard !waiting.contains(where: { $0.record == .ask(after: lastHeartbeat) }) else { return }
        waiting.append(Waiting(record: .ask(after: lastHeartbeat), retry: now + settings.appendTimeout))
        effects.append(.ask(term: term))
    }

    /// How many nodes should lead rather than this one. Members come before new nodes, nodes that stay before those
    /// that drain, and older nodes before younger ones.
    private func rank(_ facts: Facts) -> Int {
        func key(_ registration: ClusterState.Registration) -> (Int, Int64) {
            (
                (registration.isAdmitted ? 0 : 2) + (registration.isDraining ? 1 : 0),
                registration.node.incarnation.rawValue
            )
        }
        guard let own = facts.cluster.registration(facts.own.incarnation) else { return 0 }
        return facts.cluster.registrations.count { registration in
            registration.node != facts.own && key(registration) < key(own)
                && (facts.status(registration.node) ?? .alive) < .dead
        }
    }

    /// Whether this node considers most of at least two others dead. Maybe it is the one that is cut off.
    private func isLone(_ facts: Facts) -> Bool {
        let others = facts.cluster.registrations.filter { $0.node != facts.own }
        let dead = others.count { (facts.status($0.node) ?? .alive) >= .dead }
        return others.count >= 2 && dead * 2 > others.count
    }

    /// Whether none of at least two other incarnations has answered this node for a long time. Its own connection may
    /// fail in one direction. The incarnations that it removes come back, so most of them never look dead to it.
    private func isUnanswered(_ facts: Facts, now: Instant) -> Bool {
        guard let leadingSince, facts.cluster.registrations.count > 2 else { return false }
        var newest = leadingSince
        for member in facts.members where member.node != facts.own {
            if let answered = member.answered { newest = max(newest, answered) }
        }
        return now - newest >= settings.unansweredTime
    }

    // MARK: Leading

    private mutating func lead(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        leadingSince = leadingSince ?? now
        wake(at: now + settings.leadLook)
        if isLone(facts) || isUnanswered(facts, now: now) {
            if !hasYielded {
                hasYielded = true
                yieldUntil = now + settings.yieldTime
            }
        } else {
            hasYielded = false
            yieldUntil = nil
        }
        if let until = yieldUntil {
            if now < until {
                wake(at: until)
                return
            }
            yieldUntil = nil
        }
        heartbeat(facts, now: now, into: &effects)
        remove(facts, now: now, into: &effects)
        admit(facts, now: now, into: &effects)
        shorten(facts, now: now, into: &effects)
        wake(at: blocklist.review(facts, probation: settings.probation, now: now))
        if handOver(facts, now: now, into: &effects) { return }
        assign(facts, now: now, into: &effects)
    }

    /// Hands the lead to another node if this coordinator is draining, is sick or lacks a plug-in, because the
    /// coordinator must take part in the work. Returns whether a handover is under way.
    private mutating func handOver(_ facts: Facts, now: Instant, into effects: inout [Effect]) -> Bool {
        let sickness: String? = blocklist.sickness(of: facts.own)
        guard let own = facts.cluster.registration(facts.own.incarnation),
            own.isDraining || sickness != nil || !facts.controlState.pluginsLacked(by: own).isEmpty
        else { return false }
        let others = facts.controlState.preferred(
            of: facts.cluster.registrations.filter {
                blocklist.sickness(of: $0.node) == nil
                    && ($0.node == facts.own || $0.isAdmitted && facts.status($0.node) == .alive)
            })
        guard !others.contains(where: { $0.node == facts.own }) else { return false }
        guard let oldest = others.min(by: { $0.node.incarnation < $1.node.incarnation }) else { return false }
        // An earlier request may name this node itself, or one that has fallen sick since.
        if !others.contains(where: { $0.node == facts.cluster.leadTarget }) {
            let record = ClusterRecord.moveLead(
                ClusterRecord.MoveLead(
                    to: oldest.node.incarnation, author: facts.own.incarnation,
                    reason: sickness.map { "\(facts.own) is sick: \($0)" }
                        ?? "\(facts.own) \(own.isDraining ? "is being drained" : "lacks a plug-in")")
            )
            append(.move(after: facts.cluster.term), record, now: now, into: &effects)
        }
        return true
    }

    /// Answers an open question with a heartbeat, and repeats the heartbeat until it is read back.
    private mutating func heartbeat(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        guard let asked, !waiting.contains(where: { $0.record == .heartbeat(asked) }) else { return }
        waiting.append(Waiting(record: .heartbeat(asked), retry: now + settings.lookInterval))
        effects.append(.heartbeat(term: facts.cluster.term))
    }

    private mutating func remove(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        unreported.removeAll { !facts.cluster.isCurrent($0) }
        condemned.removeAll { entry in
            !facts.cluster.isCurrent(entry.node) || (facts.status(entry.node) ?? .alive) < .dead
        }
        for registration in facts.cluster.registrations where registration.node != facts.own {
            let reason: String
            switch facts.status(registration.node) ?? .alive {
            case .dead:
                guard registration.isAdmitted || isCondemned(registration.node, for: settings.joinTimeout, now: now)
                else { continue }
                reason = "gossip considers it dead" + (facts.isGone(registration.node) ? ": its port is closed" : "")
            case .left:
                guard isCondemned(registration.node, for: settings.leaveTimeout, now: now) else { continue }
                reason = "it announced that it was stopping, but did not leave"
            case .alive, .suspect:
                guard unreported.contains(registration.node) else { continue }
                reason = "its reports do not reach the coordinator"
            }
            let record = ClusterRecord.remove(
                ClusterRecord.Remove(
                    incarnation: registration.node.incarnation, reason: reason, author: facts.own.incarnation,
                    term: facts.cluster.term))
            append(.remove(registration.node.incarnation), record, now: now, into: &effects)
        }
    }

    /// Whether the incarnation has been dead or gone for this long.
    private mutating func isCondemned(_ node: NodeID, for time: Int64, now: Instant) -> Bool {
        guard let entry = condemned.first(where: { $0.node == node }) else {
            condemned.append((node, now))
            wake(at: now + time)
            return false
        }
        guard now - entry.since < time else { return true }
        wake(at: entry.since + time)
        return false
    }

    private mutating func admit(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        for registration in facts.cluster.registrations where !registration.isAdmitted {
            guard let member = facts.members.first(where: { $0.node == registration.node }), member.status == .alive
            else {
                continue
            }
            let incarnation = registration.node.incarnation
            if member.answered != nil {
                let record = ClusterRecord.admit(
                    ClusterRecord.Admit(
                        incarnation: incarnation, author: facts.own.incarnation, term: facts.cluster.term))
                append(.admit(incarnation), record, now: now, into: &effects)
            } else if !waiting.contains(where: { $0.record == .probe(incarnation) }) {
                waiting.append(Waiting(record: .probe(incarnation), retry: now + settings.lookInterval))
                effects.append(.probe(registration.node.name))
            }
        }
    }

    /// Keeps the control log short. If another record overtakes a compacted state, the state is not accepted and is
    /// made again.
    private mutating func shorten(_ facts: Facts, now: Instant, into effects: inout [Effect]) {
        if let offset = facts.controlState.trimmable, offset > trimmed {
            trimmed = offset
            effects.append(.trim(below: offset))
        }
        // Once the control log has a compacted state in chunks, the job `ControlLogCompaction` writes the next ones.
        guard facts.controlState.chunks.whole == nil else { return }
        let key = Key.fold(after: facts.controlState.foldedAt)
        guard facts.controlState.isComplete,
            facts.controlState.nextOffset - (facts.controlState.foldedAt ?? 0) >= settings.foldInterval,
            !waiting.contains(where: { $0.record == key })
        else { return }
        waiting.append(Waiting(record: key, retry: now + settings.appendTimeout))
        effects.append(.appendFold)
    }
}
