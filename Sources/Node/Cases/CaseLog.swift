internal import Log
internal import Synchronization

/// An in-memory stand-in for the event log, so that `dataprism test` can run a user's pipeline without SQLite or Kafka.
/// The test case adds its input records here, and the workers that compute the views read them. Each topic has one
/// partition. All other ways to change the log are refused.
final class CaseLog: EventLog {
    private let batches: Mutex<[String: [RecordBatch]]> = Mutex([:])
    private static let refusal: LogError = LogError(.closed, "the log of a test case can only be read")

    func add(_ records: RecordSet, to topic: String, at time: Int64) {
        batches.withLock { all in
            let batch = RecordBatch(firstOffset: all[topic]?.last?.end ?? 0, appendTime: time, records: records)
            all[topic, default: []].append(batch)
        }
    }

    func end(of topic: String) -> Int64 { batches.withLock { $0[topic]?.last?.end ?? 0 } }

    func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) -> [RecordBatch] {
        batches.withLock { $0[partition.topic]?.filter { $0.end > offset } ?? [] }
    }

    func bounds(_ partitions: [TopicPartition]) -> [TopicPartition: PartitionBounds] {
        partitions.reduce(into: [:]) { $0[$1] = PartitionBounds(earliest: 0, end: end(of: $1.topic)) }
    }

    func offset(_ partition: TopicPartition, atOrAfter time: Int64) throws(LogError) -> Int64 { throw Self.refusal }
    func createTopic(_ name: String, _ configuration: TopicConfiguration) throws(LogError) { throw Self.refusal }
    func deleteTopic(_ name: String) throws(LogError) { throw Self.refusal }
    func openWriter(_ id: String) throws(LogError) -> any LogWriter { throw Self.refusal }
    func trim(_ partition: TopicPartition, below offset: Int64) throws(LogError) { throw Self.refusal }
    func topics() -> [TopicDescription] { [] }
    func storedAnswer(topic: String, key: String) -> IdempotentAnswer? { nil }
    func changes() -> AsyncStream<Void> { AsyncStream { nil } }
    func close() {}
}
