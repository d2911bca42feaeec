import Log
import Simulation

/// A log in memory whose reads a test can hold up or fail.
struct TamperedLog: EventLog {
    let log: MemoryLog
    let beforeRead: @Sendable (TopicPartition, _ offset: Int64) async throws(LogError) -> Void

    func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError) -> [RecordBatch] {
        try await beforeRead(partition, offset)
        return try await log.read(partition, from: offset, bytesMax: bytesMax)
    }

    func createTopic(_ name: String, _ configuration: TopicConfiguration) async throws(LogError) {
        try await log.createTopic(name, configuration)
    }
    func deleteTopic(_ name: String) async throws(LogError) { try await log.deleteTopic(name) }
    func topics() async throws(LogError) -> [TopicDescription] { try await log.topics() }
    func openWriter(_ id: String) async throws(LogError) -> any LogWriter { try await log.openWriter(id) }
    func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds] {
        try await log.bounds(partitions)
    }
    func cut(
        _ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64], ends: [TopicPartition: Int64],
        limited: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64] {
        try await log.cut(wanted, after: previous, ends: ends, limited: limited)
    }
    func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64 {
        try await log.offset(partition, atOrAfter: time)
    }
    func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError) {
        try await log.trim(partition, below: offset)
    }
    func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer? {
        try await log.storedAnswer(topic: topic, key: key)
    }
    func changes() -> AsyncStream<Void> { log.changes() }
    func close() async { await log.close() }
}
