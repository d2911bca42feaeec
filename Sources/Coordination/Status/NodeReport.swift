package import Actors
package import Log

// The data behind the administrator's lists of workers, connectors, progress and lag. Each node describes itself in a
// `NodeReport`. The node that the administrator asks collects these reports, and `Reports` turns them into the
// `...Line` values below, each of which is one row of a list.
//
// An epoch is one numbered step of the pipeline, and its frontier is the offsets up to which it has read. The driver is
// the node that commits the epochs. A generation is one assignment of work to the nodes.

/// A node's report about itself. The node that an administrator asks collects one from each member.
package struct NodeReport: Sendable, Hashable, Codable {
    /// A worker in the generation that the node takes part in.
    package struct Worker: Sendable, Hashable, Codable {
        /// The worker's number on its node, from 0.
        package var worker: Int
        package var vnodes: Int
        /// The share of the last ten seconds in which its thread was working, from 0 to 1.
        package var busyShare: Double
        package var pendingExchangeBytes: Int

        package init(worker: Int, vnodes: Int, busyShare: Double, pendingExchangeBytes: Int) {
            self.worker = worker
            self.vnodes = vnodes
            self.busyShare = busyShare
            self.pendingExchangeBytes = pendingExchangeBytes
        }
    }

    /// The generation that the node takes part in. 0 if there is none.
    package var generation: Generation
    /// Whether the node drives that generation's epochs.
    package var drives: Bool
    package var isReady: Bool
    package var committedEpoch: Epoch
    /// The token of the committed epoch's frontier.
    package var frontier: String
    package var workers: [Worker]
    /// The connector tasks that it runs, by table.
    package var connectors: [String: ConnectorStatus]
    /// The ends of the partitions that it reads, by topic and partition (`topic/0`). Only the driver reports them.
    package var ends: [String: Int64]
    /// The node's clock, in microseconds since 1970. This is nil from an earlier build.
    package var time: Int64?

    package init(
        generation: Generation, drives: Bool, isReady: Bool, committedEpoch: Epoch, frontier: String, workers: [Worker],
        connectors: [String: ConnectorStatus], ends: [String: Int64]
    ) {
        self.generation = generation
        self.drives = drives
        self.isReady = isReady
        self.committedEpoch = committedEpoch
        self.frontier = frontier
        self.workers = workers
        self.connectors = connectors
        self.ends = ends
    }
}

/// A worker of the cluster. For nodes that do not answer, it comes from the assignment.
package struct WorkerLine: Sendable, Hashable, Codable {
    /// The name of the worker's node, or nil without a cluster.
    package var node: String?
    package var worker: Int
    package var vnodes: Int
    package var busyShare: Double?
    package var pendingExchangeBytes: Int?
    /// Why the node did not report it.
    package var error: String?
}

/// A table's connector, and the node that runs its task.
package struct ConnectorLine: Sendable, Hashable, Codable {
    package var table: String
    package var connector: String
    /// The node that runs the connector's task. This is nil if there is no task, or if no node runs it.
    package var node: String?
    package var state: ConnectorStatus.State
    package var records: Int64
    package var bytes: Int64
    package var restarts: Int64
    /// For how many microseconds a sink has had changes that have not reached its target.
    package var lag: Int64?
    package var error: String?
    /// How far a source is behind its system.
    package var behind: SourceLag?
    /// The status of each task, if the connector has several.
    package var tasks: [ConnectorStatus]?
}

/// One node's committed epoch and lag, as the status lists them.
package struct EpochLine: Sendable, Hashable, Codable {
    package var node: String?
    package var generation: Generation?
    package var committedEpoch: Epoch?
    package var frontier: String?
    /// How many records of the log its committed epoch does not cover. nil if the driver does not report the log's end.
    package var lag: Int64?
    package var drives: Bool
    package var isReady: Bool
    /// Why the node did not report.
    package var error: String?
}

/// How far the committed epoch covers a partition.
package struct LagLine: Sendable, Hashable, Codable {
    package var topic: String
    package var partition: Int
    package var end: Int64
    /// The offset up to which the committed epoch covers the partition, or nil if nothing reads the topic.
    package var covered: Int64?
    package var lag: Int64?
}
