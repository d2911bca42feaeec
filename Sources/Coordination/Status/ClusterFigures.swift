package import Actors
package import Log

/// What this node itself knows about its cluster, for metrics.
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
    /// How many microseconds the newest generation took to cover the log. nil if another node drives it.
    package var recovery: Int64?
    /// Tables of state that new generations took over in memory.
    package var tablesKept = 0
}
