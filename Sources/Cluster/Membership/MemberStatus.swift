/// What one node thinks of another node (a member of the cluster), in the gossip protocol that detects failures. This
/// file also has the other values of that protocol: ``Claim``, ``Vitals`` and ``Member``.
///
/// Nodes pass on claims about each other, and a member that is wrongly suspected objects. Claims about one run of a
/// member have an order: alive(r) < suspect(r) < dead(r) < alive(r + 1) < …, where r counts the member's objections.
/// `left` ends the run. A node considers a member dead only after its own time-out, or if the member is
/// ``Member/isGone``. Other nodes can only make it suspect the member.
///
/// ```
/// alive ──probe failed──► suspect ──time-out──► dead
///   ▲                        │                   │
///   └──────── refuted (r + 1) ┴───────────────────┘      any ──said goodbye──► left
/// ```
package enum MemberStatus: UInt8, Sendable, Hashable, CaseIterable, Comparable {
    case alive = 0
    case suspect = 1
    case dead = 2
    case left = 3

    package static func < (first: MemberStatus, second: MemberStatus) -> Bool { first.rawValue < second.rawValue }
}

/// A piece of gossip: one node's statement that a member is alive, suspect, dead or has left.
package struct Claim: Hashable, Sendable {
    package var node: NodeID
    package var refutation: UInt32
    package var status: MemberStatus
    /// The node that suspects it or found it dead. Independent accusers shorten the time-out. For other claims, the
    /// member's own name.
    package var accuser: NodeName

    package init(node: NodeID, refutation: UInt32, status: MemberStatus, accuser: NodeName) {
        self.node = node
        self.refutation = refutation
        self.status = status
        self.accuser = accuser
    }
}

/// A node's own report about how it is doing, which each of its membership messages carries. The figures are shown to
/// administrators. Among them, only ``report`` influences decisions.
package struct Vitals: Hashable, Sendable {
    /// How far the node has read the cluster's control log. A receiver that has read less then reads the log.
    package var controlVersion: Int64
    package var committedEpoch: Int64
    /// How many records its sources are behind.
    package var lag: Int64
    /// How busy its workers were, in thousandths of their time.
    package var load: UInt16
    package var report = SelfReport()

    package init(controlVersion: Int64 = -1, committedEpoch: Int64 = 0, lag: Int64 = 0, load: UInt16 = 0) {
        self.controlVersion = controlVersion
        self.committedEpoch = committedEpoch
        self.lag = lag
        self.load = load
    }
}

/// A member as one node sees it.
package struct Member: Sendable {
    package let node: NodeID
    package let description: NodeDescription
    package internal(set) var status = MemberStatus.alive
    package internal(set) var refutation: UInt32 = 0
    package internal(set) var vitals = Vitals()
    /// When the member last answered one of this node's own probes, which shows that both directions worked. It is nil
    /// if the member never has.
    package internal(set) var answered: Instant?
    /// When the member's last message arrived.
    package internal(set) var heard: Instant?
    /// Whether the member is dead because its process seems to have ended: it has answered before, its port now refuses
    /// this node, and all members that were asked say that they cannot reach it either.
    package internal(set) var isGone: Bool = false
    var link = DirectLink()
    /// The running suspicion, while the member is suspect.
    var suspicion: Suspicion?
    /// How many more times the claim about the member is passed on.
    var transmissions = 0
    /// Whether to probe the member out of turn.
    var wantsProbe = false

    init(node: NodeID, description: NodeDescription) {
        self.node = node
        self.description = description
    }
}
