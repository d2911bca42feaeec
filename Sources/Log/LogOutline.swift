/// The part of a log that a node reads at its start, before any records of users: the records of Dataprism's own
/// topics, and the bounds of all partitions.
package struct LogOutline: Sendable {
    package var bounds: [TopicPartition: PartitionBounds] = [:]
    /// The records of Dataprism's own topics.
    package var batches: [TopicPartition: [RecordBatch]] = [:]

    package init() {}

    /// Reads a log of any kind, which nodes may be using. It takes the records of these topics, in this order, and
    /// then all bounds.
    package init(of log: any EventLog, reading isWanted: [(String) -> Bool]) async throws(LogError) {
        let partitions = try await log.topics().flatMap { topic in
            (0..<topic.configuration.partitions).map { TopicPartition(topic.name, $0) }
        }
        for partition in isWanted.flatMap({ test in partitions.filter { test($0.topic) } }) {
            while batches[partition] == nil {
                do throws(LogError) {
                    batches[partition] = try await log.last(Int(Int32.max), of: partition)
                } catch  where error.code == .offsetOutOfRange {
                    // The partition's first records were deleted meanwhile, so the loop tries again.
                }
            }
        }
        bounds = try await log.bounds(partitions)
    }

    /// The values of a partition's records, with their offsets and append times.
    package func values(of partition: TopicPartition) -> [(offset: Int64, time: Int64, value: [UInt8])] {
        (batches[partition] ?? []).flatMap { batch in
            zip(batch.firstOffset..., batch.records.records).map { ($0, batch.appendTime, $1.value ?? []) }
        }
    }
}
