package import Actors
package import Log

/// The numbers about the cluster that a node exports as metrics. They are the node's own view, and `Reports.figures()`
/// collects them without asking other nodes.
///
/// The coordinator is the node that assigns the work, and `term` numbers its periods in office. A generation is one
/// assignment of work, and a vnode is a fixed share of all keys. The control log is the shared record of the cluster's
/// decisions.
package struct ClusterFigures: Sendable {
    package var term: Term = 0
    package var generation: Generation = 0
    package var controlVersion: Int64 = -1
    package var controlRecords: Int64 = 0
    /// How many control records this node has refused.
    package var controlRefused = 0
    package var vnodes = 0
    package var isCoordinator = false
    /// How many members have each status, in this node's view. This node counts as alive.
    package var members: [(status: String, count: Int)] = []
    /// Events of the membership protocol, by name.
    package var membership: [(event: String, count: Int)] = []
    package var health = 0
    package var exchange = ExchangeCounts()
    /// How many microseconds the newest generation took to catch up with the log. This is nil except on the node that
    /// commits the pipeline's steps.
    package var recovery: Int64?
    /// How many tables of operator state new generations took over in memory.
    package var tablesKept = 0
}
