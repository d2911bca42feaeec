package import Dataflow
package import Log

/// Operators that a worker installs into a lane between two steps, and their sources.
package struct LaneSetup: Hashable, Sendable, Codable {
    package var nodes: [GraphNode]
    /// Partitions that get a feed, or more tables for an existing feed.
    package var sources: [Source]
    /// Nodes whose state has moved, see ``StateMove``; nil for none.
    package var spread: Set<OperatorID>?
    /// What the lane must be given before its first step. nil for nothing.
    package var rows: SnapshotRows?
    /// Records among which one has ended a process. nil for none.
    package var suspects: [Trap.Records]?
    /// nil unless the lane has copies of views that the main lane has, or once had.
    package var copies: Copies?
    /// The snapshot whose state all operators and shards begin with. nil if they begin empty.
    package var baseline: Baseline?
    /// Sinks that go on with the changes that another lane has left, and that lane.
    package var inherited: [RelationID: LaneID]?
    /// Set if the nodes are those of a sink that goes on where another one of the main lane stops.
    package var handover: SinkHandover?
    /// nil unless the lane builds only a slice.
    package var splice: Splice?
    /// Where the lane gets rows from the main lane, which must be between two epochs. nil for nowhere.
    package var taps: [Supply.Tap]?
    /// Views whose row errors may be those of operators before the taps, each with the new views that need these.
    package var donors: [RelationID: Set<RelationID>]?
    /// nil unless the lane computes only some vnodes of a view, to verify them.
    package var cut: VNodeCut?
    /// Set if the lane goes on with the shards of one that has paused. See ``SnapshotSource/isInMemory``.
    package var takesOver: Bool?
    /// Set if the lane may write checkpoints.
    package var hasCheckpoints: Bool?

    /// Views that a lane computes only to feed its own relations.
    package struct Copies: Hashable, Sendable, Codable {
        /// Those that keep no rows here.
        package var views: Set<RelationID>
        /// The relation that answers for the memory of all copies.
        package var payer: RelationID
        /// nil unless the lane only finds out what a sink has written.
        package var departure: Departure?

        /// What their memory is counted under, so that it does not count against the payer's own limit.
        var account: RelationID { RelationID(payer.rawValue + " (copies)") }

        package init(views: Set<RelationID>, payer: RelationID, departure: Departure? = nil) {
            (self.views, self.payer, self.departure) = (views, payer, departure)
        }
    }

    /// A sink leaves an input. After the lane's last step (``StepPlan/departs``), the sink's changes take back all rows
    /// of that input, and wait for the next one (``LaneSetup/inherited``). Rows that both inputs have cancel each other.
    package struct Departure: Hashable, Sendable, Codable {
        package var sink: RelationID
        /// Whether the shard must remember the rows. If not, the lane's last step takes them back from views.
        package var remembersRows: Bool
        /// Whether the sink has got the lane's rows before, so that they are no changes. nil means no.
        package var onlyTakesBack: Bool?

        package init(sink: RelationID, remembersRows: Bool) { (self.sink, self.remembersRows) = (sink, remembersRows) }
    }

    package struct Baseline: Hashable, Sendable, Codable {
        package var epoch: Epoch
        /// See ``SnapshotSource/cuts``.
        package var cuts: [RelationID: [Epoch]]
        /// See ``SnapshotSource/heirs``.
        package var heirs: [RelationID: Inheritance]?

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
        /// Whether its dead letters are kept. Another lane may keep them already.
        package var keepsDeadLetters: Bool
        /// Per partition, what came of the records before `start`, if that is known.
        package var known: [Int: SourceReport]?

        package init(schema: TableSchema, node: OperatorID, start: [Int: Int64], keepsDeadLetters: Bool) {
            self.schema = schema
            self.node = node
            self.start = start
            self.keepsDeadLetters = keepsDeadLetters
        }
    }

    package init(nodes: [GraphNode], sources: [Source]) {
        self.nodes = nodes
        self.sources = sources
    }
}
