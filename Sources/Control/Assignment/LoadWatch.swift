internal import Cluster

/// Decides when a cluster should rebalance its work by itself.
///
/// Work is divided into *vnodes*, fixed sets of keys that can move between nodes. The coordinator (the node that
/// assigns work) passes each measurement of the load to ``take(_:)``. ``reason`` is set if a node's state fills too
/// much of its memory, or the node has been too busy for several measurements, and if ``Balance`` shows that moving
/// vnodes would clearly help. A *share* is the used fraction of a node's memory or time.
package struct LoadWatch: Sendable {
    package private(set) var load: ClusterLoad?
    /// Why vnodes should move now. nil if they should not.
    package private(set) var reason: String?
    /// The node that has been too busy, and in how many measurements in a row.
    private var streak: (node: NodeID, count: Int)?
    /// For how many measurements in a row no vnode has moved.
    private var calmCount: Int = 0

    /// A move is worthwhile only if it lowers the load of the fullest or busiest node to this fraction of its present
    /// value.
    private static let worthwhile: Double = 0.87
    /// Below these shares of the memory and the time, no node needs help.
    private static let fullnessMin: Double = 0.08
    private static let busyMin: Double = ClusterLoad.busyMin
    /// How many measurements in a row must find a node too busy. Work comes in bursts, unlike the size of state.
    private static let streakMin: Int = 4

    package init() {}

    package mutating func take(_ new: ClusterLoad) {
        calmCount = load?.assignment.hasSameOwners(as: new.assignment) == true ? calmCount + 1 : 0
        load = new
        reason = nil
        let before = streak.take()
        guard new.isComplete, case let now = Balance(new.assignment, new),
            now.fullest.share >= Self.fullnessMin || now.busiest.share >= Self.busyMin
        else { return }
        var better = now
        better.improve()
        if now.fullest.share >= max(Self.fullnessMin, now.busiest.share),
            better.fullest.share <= Self.worthwhile * now.fullest.share
        {
            // A node that is far from full can wait until a burst of work has shown whether it lasts. The limit for
            // "far from full" is the same fraction as `busyMin`.
            if calmCount >= Self.streakMin || now.fullest.share >= Self.busyMin {
                reason = "\(now.fullest.node.name) has too much state for its memory"
            }
        } else if calmCount > 0, now.busiest.share >= Self.busyMin,
            better.busiest.share <= Self.worthwhile * now.busiest.share
        {
            let node: NodeID = now.busiest.node
            // The streak continues even if another node is now the busiest, as long as the previous one is still busier
            // than any node would be after the move.
            let count: Int = 1 + (before.map { now.load(of: $0.node).busy > better.busiest.share ? $0.count : 0 } ?? 0)
            streak = (node, count)
            if count >= Self.streakMin { reason = "\(node.name) is busier than the others" }
        }
    }
}
