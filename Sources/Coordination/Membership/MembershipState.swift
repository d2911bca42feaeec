internal import Cluster
internal import Log

/// The data that a node keeps while it is part of a cluster: the state machine ``ClusterNode``, which decides when to
/// join, leave and assign work, and the queue of log writes that it has asked for. ``NodeMembership`` owns this value.
/// A node without a cluster has none.
struct MembershipState {
    /// A write to the log that has been decided but not yet made.
    enum Write: Sendable {
        case record(ClusterRecord)
        /// Append the compacted control state, as it is at the time of the write.
        case fold
        /// Delete the control log's records below this offset.
        case trim(below: Int64)
        case heartbeat(term: Term)
        case question(term: Term)
        /// A record that imitates the next software version. Nodes of this version skip it.
        case hint(String)
    }

    private(set) var node: ClusterNode
    private var random = SystemRandomNumberGenerator()
    /// The pending writes, in the order in which they were decided.
    var outbox: [Write] = []
    /// How far the heartbeats' topic was read.
    var heartbeatOffset: Int64
    /// The last version of the control state that the transport and the connector tasks know.
    var notedVersion: Int64 = -1
    var hasLeft = false
    /// Why the cluster refuses this process, or nil if it does not.
    var refusal: String?

    init(node: ClusterNode, heartbeatOffset: Int64) {
        self.node = node
        self.heartbeatOffset = heartbeatOffset
    }

    var own: NodeID? { node.own }
    var adopted: Assignment? { node.adopted }
    /// The failure detector's view of the members, or nil while this process has not joined.
    var gossip: Membership? { node.membership }

    mutating func handle(_ event: ClusterNode.Event, controlState: ControlState, now: Instant) -> [ClusterNode.Effect] {
        node.handle(event, controlState: controlState, now: now, using: &random)
    }
}
