package import Actors
package import Log

/// Everything that `dataprism status` shows about a running pipeline: its progress, views, sources, sinks, memory and
/// warnings. ``Reports`` builds it, and its JSON is the answer of the admin interface.
///
/// An epoch is one numbered step of the pipeline, and its frontier is the offsets up to which it has read. Fields are
/// optional where a node of an earlier build (software version) does not send them.
package struct PipelineStatus: Sendable, Hashable, Codable {
    package var phase: Phase
    package var isReady: Bool { phase == .ready }
    /// The progress of the replay at the start.
    package var replay: Progress
    package var replayPartitions: [String: Progress]
    /// How long each step of the last start or change of nodes took. nil from a node of an earlier build.
    package var recovery: [RecoveryStep]?
    /// The last epoch that began, and the newest one that queries see.
    package var epoch: Epoch
    package var committedEpoch: Epoch
    /// The token of the committed epoch's frontier.
    package var frontier: String
    package var controlVersion: Int64
    /// The coordinator's term. For a single node, the term of its log's writer.
    package var term: Term
    package var epochsPerSecond: Double
    /// How many records of all partitions the committed epochs covered per second.
    package var recordsPerSecond: Double
    package var views: [String: View]
    /// How many views and sinks an upgrade cannot compute again without their owner's decision. nil for none.
    package var correctionsWaiting: Int?
    /// Whether the cluster recovers, so that the counts of rows lack some shards. nil if it does not.
    package var isRecovering: Bool?
    package var sinks: [String: SinkTotals]
    /// The counters of each table's records (see `SourceCounters`), summed over partitions.
    package var sources: [String: Source]
    /// The dead letters of tables and views, and the changes that sinks have not written. nil if there are none.
    package var backlogs: [String: ViewShard.Size]?
    /// The rows that tables with a key keep. nil if there are none.
    package var tables: [String: ViewShard.Size]?
    package var connectors: [String: ConnectorStatus]
    package var workers: [WorkerStatus]
    /// The time until an epoch covers a record and is committed. It begins with an append on this node, or with the
    /// creation of an event by a generator with a rate.
    package var latency: Latency
    package var memoryBytes: Int64
    /// The memory that the reporting node uses and may use. This is nil from a node of an earlier build.
    package var memory: Memory?
    /// How many records clients have pushed or inserted through the reporting node since it started, by topic.
    package var appended: [String: Int64]?
    /// The problems that need an administrator's attention, one sentence each, or nil if there are none.
    package var warnings: [String]?
    /// Where PostgreSQL's clients reach this node, as host and port.
    package var postgres: String?
    /// Refused control records, newest last.
    package var rejections: [ControlState.Rejection]
    /// The log's problem. nil while it works.
    package var logTrouble: LogTrouble?
    /// The topics that no table reads. nil from a node of an earlier build.
    package var unreadTopics: Unread?
    /// The driver's background jobs, a thousand at most.
    package var jobs: [JobLine]?

    package struct Unread: Sendable, Hashable, Codable {
        package var count: Int
        package var bytes: Int64
        /// The largest of the unread topics.
        package var largest: [UnreadTopic]
    }

    package enum Phase: String, Sendable, Hashable, Codable {
        /// `run()` has not been called.
        case idle
        case replaying, ready, stopped
        /// A node was started with `--safe`.
        case paused
    }

    /// A node's use of memory and its limits, in bytes.
    package struct Memory: Sendable, Hashable, Codable {
        /// The memory of views, including those that are being built. `viewsMax` is its limit.
        package var views: Int
        package var viewsMax: Int
        /// The memory of running queries. `answers` are results that clients have not fetched, and `buffers` are data
        /// on its way into the log or to other workers.
        package var queries: Int
        package var answers: Int
        package var buffers: Int
        /// The limit for `queries`, `answers` and `buffers` together.
        package var othersMax: Int
        /// The memory limit of backlogs. `backlogsOnDisk` is the size of the files with the rest. Both are nil from an
        /// earlier build.
        package var backlogsMax: Int?
        package var backlogsOnDisk: Int?
        /// The processes of plug-ins, and what lies in the overflow file. nil from an earlier build.
        package var plugins: Int?
        package var overflow: Int?
    }

    package struct View: Sendable, Hashable, Codable {
        package var isActive: Bool
        package var rows: Int
        package var bytes: Int
        package var progress: Progress?
        /// Why the view cannot answer queries.
        package var failure: String?
        /// The tables under the view that are loading or have stopped, which make it stale.
        package var stoppedTables: [String]
        /// The tables among `stoppedTables` that are loading, or nil for none.
        package var loadingTables: [String]?
        /// Why the view is held at an earlier epoch, or nil if it is not.
        package var held: String?
        /// Why the view must be computed again after an upgrade. nil if no corrected fault affects it.
        package var correction: String?
        /// The view's share of the operators' memory, without its rows, which `bytes` counts. This is nil from an
        /// earlier build.
        package var stateBytes: Int?
        /// The bytes on disk of the view's rows and of its share of the operators. This is nil from an earlier build.
        package var diskBytes: Int?
        /// The share of its shards that have a copy on another node. nil on a node that is alone.
        package var copied: Double?

        package var memory: Int { bytes + (stateBytes ?? 0) }
    }

    package struct Source: Sendable, Hashable, Codable {
        package var topic: String
        package var partitions: Int
        /// A ``SourcePhase``. nil if no task fills the table.
        package var phase: String?
        package var counters: SourceCounters
        /// Fields of records that match no column, and how many records had each.
        package var unknownFields: [String: Int64]?
        /// How many of the topic's records the committed epoch does not cover.
        package var lag: Int64
        /// The table's watermark, in microseconds since 1970.
        package var watermark: Int64?
        /// Why the table is no longer read.
        package var failure: String?
        /// The age in microseconds of the table's oldest record in the log, or nil if the log has none.
        package var oldestAge: Int64?
        /// The table's retention in microseconds, or nil if its records stay for ever.
        package var retention: Int64?
        /// Why the table has records that are older than its retention, or nil if it has none.
        package var retentionDelay: String?
    }

    package struct WorkerStatus: Sendable, Hashable, Codable {
        /// The share of the last ten seconds in which the worker's thread was working, from 0 to 1.
        package var busyShare: Double
        package var pendingExchangeBytes: Int
    }

    package struct Latency: Sendable, Hashable, Codable {
        package var count: Int64
        /// The quantiles of the latency, in microseconds. They are upper bounds of the histogram's buckets.
        package var p50: Int64?
        package var p90: Int64?
        package var p99: Int64?
        package var p999: Int64?
        package var histogram: LatencyHistogram
    }
}
