internal import Cluster
internal import Log

/// This node as a member of its cluster: the value that decides, and the effects that wait to be carried out.
struct MembershipState {
    /// A decided write to the log.
    enum Write: Sendable {
        case record(ClusterRecord)
        /// The control state, as it is when the write is made.
        case fold
        /// Delete the control log's records below this offset.
        case trim(below: Int64)
        case heartbeat(term: Term)
        case question(term: Term)
        /// A record of the next version. Nodes of this version skip it.
        case hint(String)
    }

    private(set) var node: ClusterNode
    private var random = SystemRandomNumberGenerator()
    /// In the order of the decisions.
    var outbox: [Write] = []
    /// How far the heartbeats' topic was read.
    var heartbeatOffset: Int64
    /// The last version of the control state that the transport and the connector tasks know.
    var notedVersion: Int64 = -1
    var hasLeft = false
    /// Why the process cannot have its name.
    var refusal: String?

    init(node: ClusterNode, heartbeatOffset: Int64) {
        self.node = node
        self.heartbeatOffset = heartbeatOffset
    }

    var own: NodeID? { node.own }
    var adopted: Assignment? { node.adopted }
    /// nil while this process is no node.
    var gossip: Membership? { node.membership }

    mutating func handle(_ event: ClusterNode.Event, controlState: ControlState, now: Instant) -> [ClusterNode.Effect] {
        node.handle(event, controlState: controlState, now: now, using: &random)
    }
}
