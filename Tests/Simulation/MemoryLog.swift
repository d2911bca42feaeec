import Glibc
package import Log
import Synchronization

/// An event log in memory with scripted failures: for tests of what the node runtime does with a log, not of logs.
package final class MemoryLog: EventLog {
    /// Offsets behind each append that hold no record, as Kafka has them for the ends of transactions.
    private let gap: Int64

    /// `TEST_LOG_GAP=1 make quick …` runs tests with gaps.
    package static let standardGap = getenv("TEST_LOG_GAP").flatMap { Int64(String(cString: $0)) } ?? 0

    package init(gap: Int64 = MemoryLog.standardGap) { self.gap = gap }

    private struct Partition {
        var batches: [RecordBatch] = []
        var earliest: Int64 = 0
        var end: Int64 = 0
    }

    private struct State {
        var configurations: [String: TopicConfiguration] = [:]
        var partitions: [TopicPartition: Partition] = [:]
        var writers: [String: Int64] = [:]
        var answers: [String: IdempotentAnswer] = [:]
        var time: Int64 = 1_000_000
        var watchers: [AsyncStream<Void>.Continuation] = []
        /// Appends to a topic that begins like this fail, and so does its making, this many times.
        var failures: (prefix: String, error: LogError, count: Int)?
        var stall: (partition: TopicPartition, offset: Int64)?
        var stalledReads: Int = 0

        /// Whether writing to the topic fails this time.
        mutating func failure(of topic: String) -> LogError? {
            guard let failure = failures, failure.count > 0, topic.hasPrefix(failure.prefix) else { return nil }
            failures?.count -= 1
            return failure.error
        }
    }

    private let state = Mutex(State())

    /// Microseconds since 1970 of the next append; each adds one.
    package func advance(to time: Int64) { state.withLock { $0.time = max($0.time, time) } }

    package func fail(_ prefix: String, with error: LogError, times: Int) {
        state.withLock { $0.failures = (prefix, error, times) }
    }

    /// Reads end before the batch with this offset, and those that begin there find the log busy. nil ends that.
    package func stall(_ partition: TopicPartition, at offset: Int64?) {
        state.withLock { $0.stall = offset.map { (partition, $0) } }
    }

    package var stalledReads: Int { state.withLock { $0.stalledReads } }

    package func createTopic(_ name: String, _ configuration: TopicConfiguration) async throws(LogError) {
        let error = state.withLock { state -> LogError? in
            if let existing = state.configurations[name] {
                return existing == configuration ? nil : LogError(.topicExists, "topic \(name) exists")
            }
            if let error = state.failure(of: name) { return error }
            state.configurations[name] = configuration
            for partition in 0..<configuration.partitions {
                state.partitions[TopicPartition(name, partition)] = Partition()
            }
            return nil
        }
        if let error { throw error }
    }

    package func deleteTopic(_ name: String) async throws(LogError) {
        state.withLock { state in
            state.configurations[name] = nil
            state.partitions = state.partitions.filter { $0.key.topic != name }
        }
    }

    package func topics() async throws(LogError) -> [TopicDescription] {
        state.withLock { state in
            state.configurations.keys.sorted().compactMap { name in
                state.configurations[name].map { TopicDescription(name: name, configuration: $0) }
            }
        }
    }

    package func openWriter(_ id: String) async throws(LogError) -> any LogWriter {
        let epoch = state.withLock { state in
            let epoch = state.writers[id].map { $0 + 1 } ?? 0
            state.writers[id] = epoch
            return epoch
        }
        return Writer(log: self, id: id, epoch: epoch)
    }

    package func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError)
        -> [RecordBatch]
    {
        let found: Result<[RecordBatch], LogError> = state.withLock { state in
            guard let stored = state.partitions[partition] else {
                return .failure(LogError(.topicUnknown, "\(partition)"))
            }
            guard offset >= stored.earliest, offset <= stored.end else {
                return .failure(LogError(.offsetOutOfRange, "\(partition) \(offset)"))
            }
            let stall: Int64? = state.stall?.partition == partition ? state.stall?.offset : nil
            if offset == stall {
                state.stalledReads += 1
                return .failure(LogError(.busy, "\(partition) is stalled"))
            }
            var bytes = 0
            var batches: [RecordBatch] = []
            for batch in stored.batches where batch.end > offset && bytes <= bytesMax {
                if batch.firstOffset == stall, !batches.isEmpty { break }
                batches.append(batch)
                bytes += batch.records.bytes.count
            }
            let isWhole = batches.last?.firstOffset == stored.batches.last?.firstOffset || batches.isEmpty
            if isWhole, max(offset, batches.last?.end ?? 0) < stored.end {
                batches.append(RecordBatch(firstOffset: stored.end, appendTime: state.time, records: RecordSet()))
            }
            return .success(batches)
        }
        return try found.get()
    }

    package func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds] {
        state.withLock { state in
            var bounds: [TopicPartition: PartitionBounds] = [:]
            for partition in partitions {
                if let stored = state.partitions[partition] {
                    bounds[partition] = PartitionBounds(earliest: stored.earliest, end: stored.end)
                }
            }
            return bounds
        }
    }

    package func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64 {
        state.withLock { state in
            guard let stored = state.partitions[partition] else { return 0 }
            return stored.batches.first { $0.appendTime >= time }?.firstOffset ?? stored.end
        }
    }

    package func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError) {
        state.withLock { state in
            state.partitions[partition]?.batches.removeAll { $0.firstOffset + Int64($0.records.count) <= offset }
            if let stored = state.partitions[partition] {
                state.partitions[partition]?.earliest = stored.batches.first?.firstOffset ?? stored.end
            }
        }
    }

    /// As if so many records were appended and trimmed before anybody could read them.
    package func skip(_ partition: TopicPartition, _ count: Int64) {
        state.withLock { state in
            guard let end = state.partitions[partition]?.end else { return }
            state.partitions[partition] = Partition(batches: [], earliest: end + count, end: end + count)
        }
    }

    /// As if the storage had lost the records from `offset` on.
    package func lose(_ partition: TopicPartition, from offset: Int64) {
        state.withLock { state in
            state.partitions[partition]?.batches.removeAll { $0.end > offset }
            state.partitions[partition]?.end = offset
        }
    }

    package func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer? {
        state.withLock { $0.answers[topic + "/" + key] }
    }

    package func changes() -> AsyncStream<Void> {
        let (stream, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        state.withLock { $0.watchers.append(continuation) }
        return stream
    }

    package func close() async {
        let watchers = state.withLock { $0.watchers }
        for watcher in watchers { watcher.finish() }
    }

    fileprivate func append(
        _ appends: [PartitionAppend], _ idempotency: Idempotency?, by writer: Writer
    ) throws(LogError) -> AppendResult {
        let (result, watchers): (Result<AppendResult, LogError>, [AsyncStream<Void>.Continuation]) = state.withLock {
            state in
            guard state.writers[writer.id] == writer.epoch else {
                return (.failure(LogError(.fenced, "writer \(writer.id) \(writer.epoch)")), [])
            }
            for append in appends {
                if let error = state.failure(of: append.partition.topic) { return (.failure(error), []) }
            }
            if let idempotency, state.answers[idempotency.topic + "/" + idempotency.key] != nil {
                return (.failure(LogError(.idempotencyConflict, idempotency.key)), [])
            }
            state.time += 1
            var firstOffsets: [Int64] = []
            for append in appends {
                guard var partition = state.partitions[append.partition] else {
                    return (.failure(LogError(.topicUnknown, "\(append.partition)")), [])
                }
                firstOffsets.append(partition.end)
                partition.batches.append(
                    RecordBatch(firstOffset: partition.end, appendTime: state.time, records: append.records))
                partition.end += Int64(append.records.count) + gap
                while let oldest = partition.batches.first, partition.batches.count > 1,
                    oldest.firstOffset + Int64(oldest.records.count) <= append.neededFrom
                {
                    partition.batches.removeFirst()
                    partition.earliest = partition.batches[0].firstOffset
                }
                state.partitions[append.partition] = partition
            }
            let result = AppendResult(firstOffsets: firstOffsets, appendTime: state.time)
            if let idempotency {
                state.answers[idempotency.topic + "/" + idempotency.key] = IdempotentAnswer(
                    bodyHash: idempotency.bodyHash, answer: idempotency.answer(result))
            }
            return (.success(result), state.watchers)
        }
        for watcher in watchers { watcher.yield() }
        return try result.get()
    }

    fileprivate final class Writer: LogWriter {
        let log: MemoryLog
        let id: String
        let epoch: Int64

        init(log: MemoryLog, id: String, epoch: Int64) {
            self.log = log
            self.id = id
            self.epoch = epoch
        }

        func append(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
            try log.append(appends, idempotency, by: self)
        }
    }
}
