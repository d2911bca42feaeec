internal import Actors
internal import Dataflow
package import Log
internal import Reading
internal import Synchronization

/// Fetches the records of an external Kafka table (`storage = 'virtual'`) for the threads that compute a node's views.
///
/// Dataprism keeps no copy of such a table. So each epoch (one step of the pipeline) and each replay (computing a view
/// again) asks this reader for a range of offsets. The reader gets the records from the brokers, and converts them to
/// the same batches that Dataprism's own log would return.
final class KafkaReader: TopicReader {
    private let topic: KafkaTopic
    /// The connection to the brokers, which is nil before the first read.
    private let connection = Mutex<KafkaTopicReader?>(nil)
    /// The converters that no read uses at the moment. They keep the schemas that they have fetched and compiled.
    private let idle = Mutex<[IdleMessages]>([])

    // SAFETY: A read takes a converter out of the list, so only one task at a time uses it.
    private struct IdleMessages: @unchecked Sendable {
        let messages: KafkaMessages
    }

    /// How many bytes of the topic may be read ahead.
    private static let aheadBytes = 64 << 20

    init(_ topic: KafkaTopic) { self.topic = topic }

    func read(
        partition: Int, from offset: Int64, bytesMax: Int, dataflow: DataflowID
    ) async throws(ConnectorError) -> [RecordBatch] {
        guard topic.starts.indices.contains(partition) else {
            throw ConnectorError(
                "the first offset of partition \(partition) of \(topic.table.kafkaTopic) is not known", isFinal: true)
        }
        let start: Int64 = topic.starts[partition]
        let borrowed: IdleMessages =
            idle.withLock { $0.popLast() } ?? IdleMessages(messages: KafkaMessages(topic.table, topic.format))
        defer { idle.withLock { $0.append(borrowed) } }
        let messages: KafkaMessages = borrowed.messages
        let (found, end): (KafkaRecords, Int64)
        do throws(LogError) {
            (found, end) = try await connected().read(
                partition, from: start + offset, bytesMax: bytesMax, withHeaders: messages.hasHeaders)
        } catch {
            guard error.code != .offsetOutOfRange else {
                throw ConnectorError(
                    "partition \(partition) of \"\(topic.table.kafkaTopic)\" no longer has the records from offset \(start + offset) on: "
                        + "they were deleted before they were read, or before a snapshot covered them. If this lasts, create the source anew",
                    isFinal: true)
            }
            let passing: [LogError.Code] = [.busy, .storage, .diskFull, .indefinite, .recordTooLarge, .fenced]
            throw ConnectorError(error.description, isFinal: !passing.contains(error.code))
        }
        try await messages.prepare(for: found)
        return messages.batches(found, partition: partition, from: start, to: end)
    }

    private func connected() async throws(LogError) -> KafkaTopicReader {
        if let open: KafkaTopicReader = connection.withLock({ $0 }) { return open }
        let settings: KafkaSettings = try await topic.access.settings()
        return connection.withLock { connection in
            if let connection { return connection }
            let made = KafkaTopicReader(
                settings, topic: topic.table.kafkaTopic, aheadBytes: Self.aheadBytes)
            connection = made
            return made
        }
    }

    func close() async { await connection.withLock { $0.take() }?.close() }
}

extension KafkaMessages {
    /// Converts the records to batches. The batches' offsets count from Kafka's offset `start`, and Kafka's partition
    /// was read up to `end`.
    ///
    /// The records of a batch share an append time: their Kafka timestamp, rounded up to a second. So a record's append
    /// time does not depend on how many records were read at once.
    package func batches(_ found: KafkaRecords, partition: Int, from start: Int64, to end: Int64) -> [RecordBatch] {
        func time(_ index: Int) -> Int64 { max(0, (found.times[index] + 999_999) / 1_000_000 * 1_000_000) }
        let converted: RecordSet = records(found, partition: partition)
        let records: RecordSet = refusals?.withTombstonesAsKeys(converted, of: found, self) ?? converted
        var batches: [RecordBatch] = []
        var (first, firstByte, byte) = (0, 0, 0)
        for index in 0...records.count {
            let isOver =
                index == records.count || found.offsets[index] != found.offsets[first] + Int64(index - first)
                || time(index) != time(first)
            if isOver, index > first {
                let part =
                    index - first == records.count
                    ? records
                    : RecordSet(
                        bytes: Array(records.bytes[firstByte..<byte]), lengths: Array(records.lengths[first..<index]))
                batches.append(
                    RecordBatch(firstOffset: found.offsets[first] - start, appendTime: time(first), records: part))
                (first, firstByte) = (index, byte)
            }
            guard index < records.count else { break }
            byte += Int(max(0, records.lengths[index].key)) + Int(max(0, records.lengths[index].value))
        }
        if end - start > batches.last?.end ?? -1 {
            batches.append(RecordBatch(firstOffset: end - start, appendTime: 0, records: RecordSet()))
        }
        return batches
    }
}
