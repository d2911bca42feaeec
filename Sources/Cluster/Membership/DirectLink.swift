/// Tracks the quality of this node's own network link to one other node (a member of the cluster), from the pings that
/// the failure detector sends anyway.
///
/// The failure detector counts a member as alive if any node can reach it. But nodes exchange rows directly, so one
/// broken or slow link holds up the pipeline. This file finds the members whose link is broken or unusually slow, which
/// the node then names in its ``SelfReport``.
struct DirectLink: Sendable {
    /// How many probes in a row got no direct answer, and since when.
    private var misses: (count: Int, since: Instant)?
    /// The round-trip times of the last probes, in microseconds.
    private var roundTrips: [Int64] = []

    /// A link is broken after this many misses in a row, over at least this many microseconds. Fewer misses happen by
    /// chance.
    private static let broken: (misses: Int, time: Int64) = (8, 2_000_000)
    private static let roundTripCount: Int = 8

    /// Whether more probes would soon show if the link is broken.
    var isInDoubt: Bool { misses.map { $0.count < Self.broken.misses } == true }

    func isBroken(now: Instant) -> Bool {
        misses.map { $0.count >= Self.broken.misses && now - $0.since >= Self.broken.time } == true
    }

    /// The shortest of the last round trips, which a busy moment does not change. It is nil until there are enough of
    /// them.
    var distance: Int64? { roundTrips.count < Self.roundTripCount ? nil : roundTrips.min() }

    mutating func noteMiss(now: Instant) { misses = ((misses?.count ?? 0) + 1, misses?.since ?? now) }

    mutating func noteAnswer(after time: Int64? = nil) {
        misses = nil
        guard let time else { return }
        if roundTrips.count == Self.roundTripCount { roundTrips.removeFirst() }
        roundTrips.append(time)
    }
}

extension Membership {
    /// A member is distant if a round trip to it takes at least `time` microseconds, and `factor` times as long as the
    /// median.
    private static let distant: (time: Int64, factor: Int64) = (25_000, 10)

    /// See ``SelfReport/unreachable``.
    package func unreachable(now: Instant) -> [NodeName] {
        members.indices.filter { members[$0].status == .alive && members[$0].link.isBroken(now: now) }
            .map { members[$0].node.name }
    }

    /// See ``SelfReport/distant``.
    package var distant: [NodeName] {
        let far: [Int] = members.indices.filter { members[$0].link.distance ?? 0 >= Self.distant.time }
        guard !far.isEmpty else { return [] }
        let all: [Int64] = members.compactMap(\.link.distance).sorted()
        let usual: Int64 = all[(all.count - 1) / 2]
        return far.filter { members[$0].link.distance ?? 0 >= Self.distant.factor * usual }.map {
            members[$0].node.name
        }
    }
}
