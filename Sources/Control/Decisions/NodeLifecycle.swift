package import Cluster
package import Log

/// Takes one process into the cluster, keeps it there and takes it out again. Membership is decided by records in the
/// control log, which all nodes read in the same order. Each stay in the cluster is an *incarnation*, and each
/// assignment of work to the nodes is a *generation*. This is a state machine without I/O, which ``ClusterNode`` feeds
/// with events.
///
/// The process appends a `Join` record, and is a node once it reads that record back as accepted. Likewise, it acts on
/// a generation only after reading the generation back. If the process finds that its incarnation has ended, it drops
/// all work and begins another incarnation. It never trusts its memory of what it appended. Only the control state
/// counts, so lost answers, duplicates and delays of the log do no harm.
///
/// The ``Phase`` goes from `outside` to `joining` when the record is appended, and to `living` when it is read back.
/// When the end of the incarnation is read back, the phase is `outside` again, or `gone` if the process wanted to
/// leave.
package struct NodeLifecycle: Sendable {
    package enum Event: Sendable, Equatable {
        /// The log was read up to the end that it had at `began`, by this node's clock. The control state comes with
        /// it.
        case folded(began: Instant)
        case tick
        /// The process wants to stop. It hands over its work first.
        case leave(reason: String)
    }

    package enum Effect: Sendable, Equatable {
        /// Append to the control log. The record counts once it is read back as accepted.
        case append(ClusterRecord)
        /// This incarnation has begun. Take part in membership and answer probes.
        case began(NodeID)
        /// This incarnation is over. Refuse its streams, drop its work and forget its membership.
        case ended(NodeID)
        /// A generation was read back. Stop the work of earlier ones, then do what it says.
        case adopt(Assignment)
        /// The process cannot have this name, for this reason. It will try again.
        case refused(String)
        /// The process wanted to leave, and its incarnation has ended. It may stop.
        case left
    }

    /// Times are in microseconds.
    package struct Settings: Sendable, Equatable {
        /// An append is repeated if it has not been read back after this time.
        package var appendTimeout: Int64 = 1_500_000
        /// How long to wait after the end of an incarnation before the next begins. It doubles each time up to
        /// ``rejoinMost``, and starts over once an incarnation has lasted that long. So an unstable node costs the
        /// others little.
        package var rejoinFirst: Int64 = 100_000
        package var rejoinMost: Int64 = 5_000_000
        /// A node that wants to leave does so after this time, even if it still owns something. Its process stops soon
        /// after.
        package var drainTimeout: Int64 = 20_000_000
        /// If a node has not read the log for this long, it answers nothing, because its knowledge may be out of date.
        package var lease: Int64 = 5_000_000

        package init() {}
    }

    package enum Phase: Sendable, Equatable {
        case outside(rejoin: Instant)
        case joining(nonce: String, retry: Instant)
        case living(NodeID)
        case gone
    }

    package let name: NodeName
    package let directory: String
    package let description: NodeDescription
    package let settings: Settings
    package private(set) var phase: Phase
    /// The newest generation that this incarnation has read back. 0 before the first.
    package private(set) var generation: Generation = 0
    /// When this node last knew the log up to its end, by its own clock.
    package private(set) var lastRead: Instant?
    private var rejoinDelay: Int64
    private var incarnationBegan: Instant?
    private var leaving: (reason: String, giveUp: Instant)?
    private var nextAppend: Instant
    private var refusal: String?
    /// The newest incarnation with this name when the process last tried to join.
    private var expected: Incarnation?

    package init(
        name: NodeName, directory: String, description: NodeDescription, settings: Settings = Settings(), now: Instant
    ) {
        self.name = name
        self.directory = directory
        self.description = description
        self.settings = settings
        phase = .outside(rejoin: now)
        rejoinDelay = settings.rejoinFirst
        nextAppend = now
    }

    /// This incarnation; nil while there is none.
    package var own: NodeID? {
        if case .living(let node) = phase { return node }
        return nil
    }

    /// When ``Event/tick`` is due.
    package var deadline: Instant {
        switch phase {
        case .outside(let rejoin): lastRead == nil ? .never : rejoin
        case .joining(_, let retry): retry
        case .living: leaving == nil ? .never : nextAppend
        case .gone: .never
        }
    }

    /// Whether the node may answer anybody now: it is a member, and has read the control log to its end within
    /// ``Settings/lease``.
    ///
    /// Ask this after an answer is computed and just before it is sent. Use a clock that counts suspended time.
    package func holdsLease(now: Instant) -> Bool {
        guard own != nil, let lastRead else { return false }
        return now - lastRead < settings.lease
    }

    package mutating func handle(
        _ event: Event, cluster: ClusterState, now: Instant, using rng: inout some RandomNumberGenerator
    ) -> [Effect] {
        var effects: [Effect] = []
        switch event {
        case .folded(let began):
            lastRead = max(lastRead ?? began, began)
        case .tick:
            break
        case .leave(let reason):
            if leaving == nil {
                leaving = (reason, now + settings.drainTimeout)
                nextAppend = now
            }
        }
        // Nothing is decided before the log has been read once.
        guard lastRead != nil else { return [] }
        follow(cluster, now: now, using: &rng, into: &effects)
        return effects
    }

    /// Finds what the control state says about this process, and reacts.
    private mutating func follow(
        _ cluster: ClusterState, now: Instant, using rng: inout some RandomNumberGenerator, into effects: inout [Effect]
    ) {
        if case .living(let node) = phase, !cluster.isCurrent(node) {
            end(node, now: now, using: &rng, into: &effects)
        }
        switch phase {
        case .outside(let rejoin):
            if leaving != nil {
                phase = .gone
                effects.append(.left)
            } else if now >= rejoin {
                join(nonce: Self.nonce(using: &rng), cluster, now: now, into: &effects)
            }
        case .joining(let nonce, let retry):
            if let registration = cluster.registration(named: name), registration.nonce == nonce {
                begin(registration.node, now: now, into: &effects)
                live(registration.node, cluster, now: now, into: &effects)
            } else if leaving != nil, refusal != nil || now >= retry {
                // Another process has the name, or the record was lost. There is no incarnation to end.
                phase = .gone
                effects.append(.left)
            } else if now >= retry {
                // The name has had another incarnation since. Maybe it came from this very record and ended before it
                // was read. Then the record is used up.
                let isSpent = cluster.newest(name) != expected
                join(nonce: isSpent ? Self.nonce(using: &rng) : nonce, cluster, now: now, into: &effects)
            }
        case .living(let node):
            live(node, cluster, now: now, into: &effects)
        case .gone:
            break
        }
    }

    private mutating func join(nonce: String, _ cluster: ClusterState, now: Instant, into effects: inout [Effect]) {
        phase = .joining(nonce: nonce, retry: now + settings.appendTimeout)
        if let current = cluster.registration(named: name), current.directory != directory {
            let reason = ClusterState.taken(by: current.node)
            if refusal != reason { effects.append(.refused(reason)) }
            refusal = reason
            return
        }
        refusal = nil
        expected = cluster.newest(name)
        effects.append(
            .append(
                .join(
                    ClusterRecord.Join(
                        name: name, directory: directory, nonce: nonce, after: expected,
                        description: description))))
    }

    private mutating func begin(_ node: NodeID, now: Instant, into effects: inout [Effect]) {
        phase = .living(node)
        incarnationBegan = now
        generation = 0
        effects.append(.began(node))
    }

    private mutating func end(
        _ node: NodeID, now: Instant, using rng: inout some RandomNumberGenerator, into effects: inout [Effect]
    ) {
        if let incarnationBegan, now - incarnationBegan >= settings.rejoinMost { rejoinDelay = settings.rejoinFirst }
        phase = .outside(rejoin: now + Int64.random(in: rejoinDelay / 2...rejoinDelay, using: &rng))
        rejoinDelay = min(settings.rejoinMost, rejoinDelay * 2)
        incarnationBegan = nil
        generation = 0
        effects.append(.ended(node))
    }

    private mutating func live(
        _ node: NodeID, _ cluster: ClusterState, now: Instant, into effects: inout [Effect]
    ) {
        if let assignment = cluster.assignment, assignment.generation > generation {
            generation = assignment.generation
            effects.append(.adopt(assignment))
        }
        guard let leaving, now >= nextAppend else { return }
        nextAppend = now + settings.appendTimeout
        let isOwner = cluster.assignment?.contains(node) ?? false
        let isAlone = !cluster.registrations.contains { $0.node != node && $0.isAdmitted && !$0.isDraining }
        if !isOwner || isAlone || now >= leaving.giveUp {
            effects.append(
                .append(.leave(ClusterRecord.Leave(author: node.incarnation, reason: leaving.reason))))
        } else if cluster.registration(node.incarnation)?.isDraining == false {
            effects.append(
                .append(
                    .drain(
                        ClusterRecord.Drain(
                            incarnation: node.incarnation, isDraining: true, author: node.incarnation,
                            reason: leaving.reason))
                ))
        } else {
            // The node is draining, and waits for a generation in which it has no work.
            nextAppend = now + settings.appendTimeout / 8
        }
    }

    /// Returns 128 random bits as hexadecimal digits.
    private static func nonce(using rng: inout some RandomNumberGenerator) -> String {
        let digits = Array("0123456789abcdef".utf8)
        var text: [UInt8] = []
        for _ in 0..<2 {
            var bits = rng.next()
            for _ in 0..<16 {
                text.append(digits[Int(bits & 15)])
                bits >>= 4
            }
        }
        return String(decoding: text, as: UTF8.self)
    }
}
