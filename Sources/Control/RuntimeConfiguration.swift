package import Actors
package import Dataflow

/// The settings of a node's runtime: its threads, limits, timeouts and storage locations. They are fixed when the node
/// starts. Several concern epochs, the numbered batches in which the pipeline processes its input.
package struct RuntimeConfiguration: Sendable {
    /// The number of worker threads, usually one for each core.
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
    /// How many bytes a compacted state must save the control log before it is written. Fewer bytes hardly slow a
    /// start.
    package var foldBytes: Int = 256 << 10
    /// How long the records before a compacted state stay in a cluster. A node that is further behind must start again.
    package var foldGrace: Duration = .seconds(60)
    /// The connectors and formats that tables and sinks can use.
    package var connectors: ConnectorRegistry
    /// The most bytes of one append's records.
    package var appendBytesMax = 64 << 20
    /// The most bytes of rows that a query may read from tables. They are replayed for it.
    package var tableReadBytesMax = 1 << 30
    /// The memory that views, queries, answers and buffers may take. When the views outgrow their share, the view with
    /// the most state is suspended.
    package var memory = MemoryBudget()
    /// How long one view may work on a large epoch on one worker. A slower view is built again in the background, so
    /// that the new rows of other views do not wait for it.
    package var viewTime: Duration = .seconds(10)
    /// How many queries may replay tables at once. Further queries are refused.
    package var tableReadsMax = 4

    /// How long the driver of a generation tries to reach a node that gossip considers alive.
    package var beginLimit: Duration = .seconds(15)

    /// How long a change may take that another node decides. It may have to build a view.
    package var changeLimit: Duration = .seconds(600)

    /// Where snapshots are stored, and how often one is made. It is nil if the node uses no snapshots.
    package var snapshots: SnapshotSettings?

    /// Where old records are archived, or nil if there is no archive.
    package var archive: (any ArchiveLocation)?

    /// The folder of an embedded log.
    package var logFolder: String?
    /// This node's own folder, whose disk it checks when its work stalls.
    package var dataFolder: String?

    /// The pause between two rounds of verifying views in the background, or nil if views are not verified.
    package var verifyInterval: Duration?

    /// Sinks and sources that stay stopped.
    package var holds = Holds()

    /// How long a reader's reservation of snapshots and records stays in force after its process has ended.
    package var holdTime: Duration = .seconds(60)

    /// Whether the pipeline is paused: nothing is read, computed or written. A cluster's nodes also say so in their
    /// descriptions.
    package var isSafe = false

    /// The record of the crash that ended this node's last process, or nil if that process did not crash.
    package var crashFile: CrashFile?

    /// The fields of the node's log lines.
    package var logFields = LogFields()

    package init(workers: Int, connectors: ConnectorRegistry) {
        self.connectors = connectors
        self.workers = workers
    }
}

/// Where and how often a node makes snapshots. All nodes of a cluster share the bucket, or else the folder.
package struct SnapshotSettings: Sendable {
    package var folder: String
    package var bucket: (any SnapshotBucket)?
    /// The shortest time between two snapshots while there is input. If nil, the node makes no snapshots, but still
    /// starts from existing ones.
    package var interval: Duration?
    /// How many of the newest snapshots are kept, besides the daily snapshots.
    package var kept: Int
    /// While all snapshots in a folder take more bytes than this, daily snapshots are deleted, oldest first.
    package var bytesMax: Int?
    /// Whether snapshots are only read, as in a test restore. None is then made, deleted or imported.
    package var isReadOnly = false

    package static let keptDefault = 3
    /// The allowed values of ``kept``. A damaged snapshot needs another to fall back on, and all manifests must fit
    /// into one record of the control log.
    package static let keptRange = 2...30

    package init(folder: String, interval: Duration? = .seconds(10), kept: Int = keptDefault) {
        (self.folder, self.interval, self.kept) = (folder, interval, kept)
    }
}
