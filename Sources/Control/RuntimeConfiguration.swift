package import Actors
package import Dataflow

/// The node runtime's settings. Each default comes with its reason.
package struct RuntimeConfiguration: Sendable {
    /// Worker threads. One for each core.
    package var workers: Int
    /// The most records per partition in one epoch. Larger epochs cost less per record but answer later: a million
    /// records take a worker about half a second.
    package var epochRecordsMax: Int64 = 1_000_000
    /// The most payload bytes per partition in one epoch, estimated from earlier records.
    package var epochBytesMax: Int64 = 256 << 20
    /// The longest that records wait for more, so that they share an epoch.
    package var delayMax: Duration = .milliseconds(150)
    /// How many bytes an exchange edge may hold before its sender stops reading sources.
    package var edgeBytesMax = 16 << 20
    /// The number of partitions of a stored topic if its table does not set one.
    package var partitionsDefault = 4
    /// The shortest time between two epochs if only rate-driven virtual topics have input.
    package var virtualTick: Duration = .milliseconds(20)
    /// The settings for decisions about the cluster.
    package var node = ClusterNode.Settings()
    /// How many bytes a compacted state must spare the control log before it is written. Fewer cost a start little.
    package var foldBytes: Int = 256 << 10
    /// How long the records before a compacted state stay in a cluster. A node that is further behind must start again.
    package var foldGrace: Duration = .seconds(60)
    /// The connectors and formats that tables and sinks can use.
    package var connectors: ConnectorRegistry
    /// The most bytes of one append's records.
    package var appendBytesMax = 64 << 20
    /// The most bytes of rows that a query may read from tables. They are replayed for it.
    package var tableReadBytesMax = 1 << 30
    /// What views, queries, answers and buffers may take. The view that keeps most is suspended when they outgrow theirs.
    package var memory = MemoryBudget()
    /// How long one view may work on an epoch on a worker, if that has many records, before it is built again beside the others, whose new rows
    /// wait for it.
    package var viewTime: Duration = .seconds(10)
    /// Queries that replay tables at once; more are refused.
    package var tableReadsMax = 4

    /// How long the driver of a generation tries to reach a node that gossip considers alive.
    package var beginLimit: Duration = .seconds(15)

    /// How long a change may take that another node decides. It may have to build a view.
    package var changeLimit: Duration = .seconds(600)

    /// Where snapshots are, and how often one is made. nil for none.
    package var snapshots: SnapshotSettings?

    /// nil for none.
    package var archive: (any ArchiveLocation)?

    /// The folder of an embedded log.
    package var logFolder: String?
    /// This node's own folder, whose disk it checks when its work stalls.
    package var dataFolder: String?

    /// The pause between two turns of verifying views in the background. nil if none are.
    package var verifyInterval: Duration?

    /// Sinks and sources that stay stopped.
    package var holds = Holds()

    /// How long the hold of a reader counts after its process has ended.
    package var holdTime: Duration = .seconds(60)

    /// Whether the pipeline is paused: nothing is read, computed or written. A cluster's nodes also say so in their
    /// descriptions.
    package var isSafe = false

    /// The crash that ended this node's last process. nil if none did.
    package var crashFile: CrashFile?

    /// The fields of the node's log lines.
    package var logFields = LogFields()

    package init(workers: Int, connectors: ConnectorRegistry) {
        self.connectors = connectors
        self.workers = workers
    }
}

/// Snapshots of a node. All nodes of a cluster share the bucket, or else the folder.
package struct SnapshotSettings: Sendable {
    package var folder: String
    package var bucket: (any SnapshotBucket)?
    /// The shortest time between two, while there is input. nil to make none and only begin from those that are there.
    package var interval: Duration?
    /// So many of the newest stay, besides daily ones.
    package var kept: Int
    /// Daily ones in a folder go, the oldest first, while all take more.
    package var bytesMax: Int?
    /// In a drill, none is made, deleted or imported.
    package var isReadOnly = false

    package static let keptDefault = 3
    /// A damaged one needs another to fall back on. All manifests must fit into one record of the control log.
    package static let keptRange = 2...30

    package init(folder: String, interval: Duration? = .seconds(10), kept: Int = keptDefault) {
        (self.folder, self.interval, self.kept) = (folder, interval, kept)
    }
}
