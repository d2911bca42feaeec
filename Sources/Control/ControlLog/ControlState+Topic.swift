package import Actors
package import Dataflow
package import Log
package import Reading

// A table's records lie in a topic, a partitioned part of the log, and several tables may read the same topic. Every
// node must know where each table's records begin, also after retention has deleted the oldest records. This is the
// entry that `ControlState`, the state on which all nodes agree, keeps for each topic: its partitions, its tables, and
// which records may have been deleted.

extension ControlState {
    /// A topic that at least one table reads.
    package struct Topic: Sendable, Hashable {
        package var plan: TopicPlan
        /// The topic's name in frontiers, the sets of offsets that say how far the pipeline has read. A virtual topic,
        /// whose records are not stored in the log, gets a name that no later topic will have.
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
        /// The end offsets of the partitions at each change of the primary key, oldest first. The key chooses a
        /// record's partition, so a row before such a point and its deletion after it may lie in different partitions.
        /// No step of a replay therefore crosses the point.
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
            /// Replaces ``highest`` for partitions whose deleted records came from several named source partitions
            /// (origins), each of which has its own highest event time.
            package var origins: [Int: Origins]?
        }

        package var partitions: [TopicPartition] {
            (0..<partitionCount).map { TopicPartition(frontierName, $0) }
        }
    }
}
