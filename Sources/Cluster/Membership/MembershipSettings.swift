/// The intervals, time-outs and limits of ``Membership``, the protocol with which nodes detect each other's failures. A
/// node pings (probes) the others in turn, suspects a node that does not answer, and declares it dead after a time-out.
/// These values trade quick detection against false alarms and traffic. Times are in microseconds.
///
/// A node whose process has ended is dead at once (``Member/isGone``). With the defaults, a node that just goes silent
/// is dead after about 2 s.
package struct MembershipSettings: Sendable, Equatable {
    /// The time between two regular probes. Halving it would find silent nodes sooner, but double the idle traffic.
    package var probeInterval: Int64 = 500_000
    /// How long a direct probe may take before others help. This must be longer than the usual pauses of a busy
    /// machine.
    package var probeTimeout: Int64 = 300_000
    /// How long indirect probes may take before their target is suspect.
    package var indirectTimeout: Int64 = 300_000
    /// How many members are asked to probe for this node.
    package var indirectProbes = 3
    /// How many probes of this node may run at once. Members to be probed out of turn wait for a place.
    package var probesMax = 8
    /// How many probes for other nodes may run at once. Further requests get no answer.
    package var relaysMax = 32
    /// The shortest time-out of a suspicion, in clusters of up to ten nodes. It grows with the logarithm of the
    /// members.
    package var suspicionMin: Int64 = 1_000_000
    /// The time-out of an unconfirmed suspicion, as a multiple of the shortest one.
    package var suspicionFactor: Int64 = 5
    /// How many confirmations reduce the time-out to the shortest one, at most 3.
    package var confirmations = 2
    /// The worst value of this node's own health. Intervals and time-outs are multiplied by 1 + health.
    package var healthMax = 8
    /// The time between full exchanges with a random member. Up to half of it is added at random.
    package var exchangeInterval: Int64 = 5_000_000
    /// With more members than this, exchanges get rarer in proportion. Each exchange names all members, so a node's
    /// traffic stays the same.
    package var exchangeMembers: Int = 50
    /// The time between attempts to reach a dead member that the control log still lists.
    package var reconnectInterval: Int64 = 1_500_000
    /// How often a claim is passed on, as a multiple of the binary logarithm of the members.
    package var transmissionFactor = 3
    /// How many claims one message carries besides those about its receiver.
    package var claimsMax = 8
    /// If an event is handled later than this after its time, this process was held up. It then moves its own
    /// deadlines.
    package var stallMin: Int64 = 200_000
    /// The most incarnations in the table. The control log lists no more.
    package static let membersMax = 1_024

    package init() {}
}
