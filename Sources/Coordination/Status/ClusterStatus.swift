package import Log

/// The answer to an administrator who asks about the cluster: which nodes it has, whether they are alive, which of them
/// is the coordinator, and how the work is spread. It is the view of the one node that answers, and `Reports.cluster()`
/// builds it.
///
/// A generation is one assignment of work to the nodes, a vnode is a fixed share of all keys, and an epoch is one
/// numbered step of the pipeline. The control version says how far a node has read the shared log of the cluster's
/// decisions.
package struct ClusterStatus: Sendable, Hashable, Codable {
    package var id: String?
    /// The node that answers.
    package var node: String?
    package var coordinator: String?
    package var term: Term
    package var generation: Generation
    package var controlVersion: Int64
    /// The hash of the control state. It is the same on all nodes at one version.
    package var controlHash: String
    package var epoch: Epoch
    /// Whether the work has caught up, and is where it is meant to be.
    package var isReady: Bool
    package var members: [Member]
    /// The connector tasks, with the node that runs each.
    package var tasks: [String: String]
    /// The running moves of vnodes, or nil if nothing moves.
    package var moves: [MoveLine]?

    package struct Member: Sendable, Hashable, Codable {
        package var name: String
        package var incarnation: Int64
        package var listen: String
        package var http: String?
        package var zone: String
        package var build: String
        package var workers: Int
        package var vnodes: Int
        /// `alive`, `suspect`, `dead` or `left`, according to this node's membership.
        package var status: String
        package var isCoordinator: Bool
        package var isAdmitted: Bool
        package var isDraining: Bool
        package var controlVersion: Int64
        package var committedEpoch: Epoch
        /// Why the node has no work, or else what it cannot do. This is nil if all is well.
        package var trouble: String?
    }
}
