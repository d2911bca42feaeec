package import Dataflow
package import Log

/// The message that tells workers to add operators, as when a view is created, a node starts or a changed query is
/// deployed. It names the operators to install, the sources that feed them, and where their state comes from. Every
/// worker gets the same setup, and installs it between two steps.
///
/// A *dataflow* is a graph of operators that runs on all workers. The *main* dataflow keeps the active views up to
/// date. A new view is first built in a separate dataflow, by a *replay* of past records, so that the others keep
/// running. A *shard* holds one worker's rows of a view, and a sink's *input* is the query whose changes it writes.
package struct DataflowSetup: Hashable, Sendable {
    package var nodes: [GraphNode]
    /// Partitions that get a feed, or more tables for an existing feed.
    package var sources: [Source]
    /// The operators whose rows are placed on workers by their contents, so that they can move (``StateMove``). nil for
    /// none.
    package var spread: Set<OperatorID>?
    /// Ranges of records that contain one which has crashed a process. nil if there are none.
    package var suspects: [CrashRecord.Records]?
    package var kind: Kind
    /// False while nodes that run Dataprism 0.6.0 may take over the dataflow's state. See
    /// ``Worker/looksUpCountedRows``.
    package var looksUpCountedRows: Bool = true

    package enum Kind: Hashable, Sendable {
        /// The operators run in the main dataflow. The sinks in `inherited` take over the changes that another dataflow
        /// has left.
        case live(inherited: [RelationID: DataflowID]? = nil)
        /// The main dataflow goes on with the shards of one that has paused. See ``SnapshotSource/isInMemory``.
        case takeover
        /// A sink goes on where another one of the main dataflow stops.
        case handover(SinkHandover)
        /// Versions of views in the main dataflow begin to share their rows, or swap the roles of lender and borrower.
        case leaseChange(LeaseChange)
        /// The operators read past records, in a separate dataflow.
        case replay(Replay)
    }

    package struct Replay: Hashable, Sendable {
        package var start: Start
        package var slice: Slice
        /// The views that are computed here only as copies of views that the main dataflow has, or once had. nil for
        /// none.
        package var copies: Copies?
        /// Sinks that go on with the changes that another dataflow has left, and that dataflow.
        package var inherited: [RelationID: DataflowID]?
        package var hasCheckpoints: Bool = false

        package init(from start: Start = .log(rows: nil), only slice: Slice = .whole) {
            self.start = start
            self.slice = slice
        }
    }

    /// Where a replay gets its first state. `rows` are what upsert tables must be given before the first step.
    package enum Start: Hashable, Sendable {
        case log(rows: SnapshotRows?)
        /// All operators and shards begin with the state of a snapshot.
        case snapshot(Baseline)
        /// The dataflow also imports the state of operators in the main dataflow, which must be between two epochs.
        /// `donors` are the views that own these operators, each with the new views that need its row errors, because
        /// the errors may come from operators upstream of the imports.
        case state([ImportPlan.StateImport], donors: [RelationID: Set<RelationID>]?, rows: SnapshotRows?)
    }

    package enum Slice: Hashable, Sendable {
        case whole
        /// Only some vnodes are computed, in order to verify their rows.
        case vnodes(VNodeSlice)
        case rows(PartialBackfill)
    }

    /// Views that a dataflow computes only to feed its own relations.
    package struct Copies: Hashable, Sendable, Codable {
        /// The views that keep no rows in this dataflow.
        package var views: Set<RelationID>
        /// The relation that is charged for the memory of all copies.
        package var payer: RelationID
        /// Set if the dataflow only finds out which rows a sink has written.
        package var departure: Departure?

        /// The id under which the copies' memory is counted, so that it does not count against the payer's own limit.
        var account: RelationID { RelationID(payer.rawValue + " (copies)") }

        package init(views: Set<RelationID>, payer: RelationID, departure: Departure? = nil) {
            (self.views, self.payer, self.departure) = (views, payer, departure)
        }
    }

    /// A sink leaves an input. After the dataflow's last step (``StepPlan/departs``), the sink's changes take back all
    /// rows of that input, and wait for the next one (``Replay/inherited``). Rows that both inputs have cancel each
    /// other.
    package struct Departure: Hashable, Sendable, Codable {
        package var sink: RelationID
        /// Whether the shard must remember the rows. If not, the dataflow's last step takes them back from views.
        package var remembersRows: Bool
        /// Whether the sink has already written this dataflow's rows, so that they are only remembered, and not sent as
        /// changes. nil means no.
        package var onlyTakesBack: Bool?

        package init(sink: RelationID, remembersRows: Bool) { (self.sink, self.remembersRows) = (sink, remembersRows) }
    }

    package struct Baseline: Hashable, Sendable, Codable {
        package var epoch: Epoch
        /// See ``SnapshotSource/cuts``.
        package var cuts: [RelationID: [Epoch]]
        /// See ``SnapshotSource/successors``.
        package var successors: [RelationID: Inheritance]?

        private enum CodingKeys: String, CodingKey {
            case epoch, cuts
            case successors = "heirs"
        }

        package init(epoch: Epoch, cuts: [RelationID: [Epoch]]) { (self.epoch, self.cuts) = (epoch, cuts) }
    }

    package struct Source: Hashable, Sendable, Codable {
        package var topic: TopicPlan
        /// The topic's name in frontiers. For a stored topic, it is also the name in the log.
        package var name: String
        package var partitionCount: Int
        package var tables: [Table]

        package init(topic: TopicPlan, name: String, partitionCount: Int, tables: [Table]) {
            self.topic = topic
            self.name = name
            self.partitionCount = partitionCount
            self.tables = tables
        }
    }

    package struct Table: Hashable, Sendable, Codable {
        package var schema: TableSchema
        package var node: OperatorID
        /// Where reading begins, by partition. 0 if missing.
        package var start: [Int: Int64]
        /// Whether its dead letters are kept. Another dataflow may keep them already.
        package var keepsDeadLetters: Bool
        /// For each partition, the counters and event times of the records before `start`, if they are known.
        package var known: [Int: SourceReport]?
        /// For each partition, the offset at which the source's first load was complete. nil if that is not known yet.
        package var loadedAt: [Int64]?
        /// The former version in the same dataflow, with whose state it begins. nil if it reads its records itself.
        package var predecessor: RelationID?
        /// How a table with a key borrows the rows of its predecessor. nil for other tables.
        package var lease: StateLease?

        private enum CodingKeys: String, CodingKey {
            case schema, node, start, keepsDeadLetters, known, loadedAt, predecessor
            case lease = "loan"
        }

        package init(schema: TableSchema, node: OperatorID, start: [Int: Int64], keepsDeadLetters: Bool) {
            self.schema = schema
            self.node = node
            self.start = start
            self.keepsDeadLetters = keepsDeadLetters
        }
    }

    package init(nodes: [GraphNode], sources: [Source], _ kind: Kind = .live()) {
        self.nodes = nodes
        self.sources = sources
        self.kind = kind
    }
}

/// Shortcuts to the values inside ``kind``. Each is nil if the kind does not carry that value.
extension DataflowSetup {
    package var replay: Replay? {
        get { if case .replay(let own) = kind { own } else { nil } }
        set { if let newValue { kind = .replay(newValue) } }
    }

    package var handover: SinkHandover? { if case .handover(let own) = kind { own } else { nil } }
    package var leaseChange: LeaseChange? { if case .leaseChange(let own) = kind { own } else { nil } }
    package var inherited: [RelationID: DataflowID]? {
        if case .live(let own) = kind { own } else { replay?.inherited }
    }
    package var copies: Copies? { replay?.copies }
    package var baseline: Baseline? { if case .snapshot(let own)? = replay?.start { own } else { nil } }
    package var imports: [ImportPlan.StateImport]? {
        if case .state(let own, _, _)? = replay?.start { own } else { nil }
    }
    package var partialBackfill: PartialBackfill? { if case .rows(let own)? = replay?.slice { own } else { nil } }
    var donors: [RelationID: Set<RelationID>]? { if case .state(_, let own, _)? = replay?.start { own } else { nil } }
    var cut: VNodeSlice? { if case .vnodes(let own)? = replay?.slice { own } else { nil } }

    package var rows: SnapshotRows? {
        switch replay?.start {
        case .log(let rows)?, .state(_, _, let rows)?: rows
        case .snapshot?, nil: nil
        }
    }
}

extension DataflowSetup.Start {
    /// Returns a start with the same imports and the given `rows`. A start from a snapshot becomes a start from the
    /// log.
    package func with(rows: SnapshotRows?) -> DataflowSetup.Start {
        if case .state(let imports, let donors, _) = self {
            .state(imports, donors: donors, rows: rows)
        } else {
            .log(rows: rows)
        }
    }
}
