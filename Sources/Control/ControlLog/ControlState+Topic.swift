package import Actors
package import Dataflow
package import Log
package import Reading

// What the control state records about each topic of the log that a table reads: its partitions, its tables, and which
// records may have been deleted. Readers need this to know where each table's records begin.

extension ControlState {
    /// A topic that at least one table reads.
    package struct Topic: Sendable, Hashable {
        package var plan: TopicPlan
        /// The name in frontiers. A virtual topic gets one that no later topic of the same name will have.
        package var frontierName: String
        package var partitionCount: Int
        /// The partitions of a virtual topic (``VirtualTopic/findPartitions()``), such as its files.
        package var files: [String] = []
        /// The offset and append time (microseconds since 1970) of the record that made its first table.
        package var createdVersion: Int64
        package var createdTime: Int64
        /// The tables that read the topic, in order of deployment, and where each begins.
        package var tables: [Table]
        /// For each partition, the offset below which records may be deleted. A partition that has all records has no
        /// entry.
        package var trimmed: [Int: Int64] = [:]
        /// The ends of the partitions at each point where another primary key may have begun to place the records,
        /// oldest first. A row before such a point and its deletion after it may lie in different partitions, so no
        /// step of a replay crosses the point.
        package var keyChanges: [[Int64]] = []
        /// How complete the topic is according to its source, or nil until the source has said so.
        package var source: SourceState?

        package struct Table: Sendable, Hashable {
            package var schema: TableSchema
            package var node: OperatorID
            package var start: [Int: Int64]
            /// For each partition, the highest event time among the deleted records. It decides which later records are
            /// late.
            package var highest: [Int: Int64]?
            /// Replaces ``highest`` for partitions whose deleted records had origin markers.
            package var origins: [Int: Origins]?
        }

        package var partitions: [TopicPartition] {
            (0..<partitionCount).map { TopicPartition(frontierName, $0) }
        }
    }
}
