/// A log's metadata in memory, without the users' records: the first and last offsets of all partitions, and the
/// records of Dataprism's own bookkeeping topics. A starting node reads this part first. So backup commands use an
/// outline to check whether a node could start on a log, without starting one.
package struct LogOutline: Sendable {
    package var bounds: [TopicPartition: PartitionBounds] = [:]
    /// The records of Dataprism's own topics.
    package var batches: [TopicPartition: [RecordBatch]] = [:]

    package init() {}

    /// Reads the outline of a log that nodes may be using. For each test in `isWanted`, in order, it reads the records
    /// of the topics whose names pass the test. Then it reads the bounds of all partitions.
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
