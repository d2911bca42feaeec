internal import Dataflow
package import Log
internal import Reading
internal import Synchronization

/// Reads virtual Kafka topics for the workers of a node.
final class KafkaTopicReads: Sendable {
    private let secrets: Secrets
    /// By the topic's name in frontiers.
    private let readers = Mutex<[String: KafkaTopicReader]>([:])

    /// How many bytes of a topic may be read ahead.
    private static let aheadBytes = 64 << 20

    init(_ secrets: Secrets) { self.secrets = secrets }

    /// The records of a partition from `offset` on, about `bytesMax` bytes. There must be some.
    func read(
        _ partition: TopicPartition, _ options: KafkaTopicOptions, from offset: Int64, bytesMax: Int
    ) async throws(LogError) -> [RecordBatch] {
        let reader = try reader(partition.topic, options)
        let messages = KafkaMessages(options.schema, ConnectorRegistry.formats.format(of: options.schema))
        guard options.starts.indices.contains(partition.partition) else {
            throw LogError(.partitionUnknown, "nobody knows where \(partition) begins")
        }
        let start = options.starts[partition.partition]
        let (found, end) = try await reader.read(
            partition.partition, from: start + offset, bytesMax: bytesMax, withHeaders: messages.hasHeaders)
        return messages.batches(found, partition: partition.partition, from: start, to: end)
    }

    private func reader(_ name: String, _ options: KafkaTopicOptions) throws(LogError) -> KafkaTopicReader {
        try readers.withLock { (readers) throws(LogError) in
            if let reader = readers[name] { return reader }
            let reader = KafkaTopicReader(
                try KafkaAccess(options.schema, secrets).settings(), topic: options.schema.topic,
                aheadBytes: Self.aheadBytes)
            readers[name] = reader
            return reader
        }
    }

    func close() async {
        let open = readers.withLock { readers in
            defer { readers = [:] }
            return readers.values.map { $0 }
        }
        for reader in open { await reader.close() }
    }
}

extension KafkaAccess {
    /// The access of a table whose options were accepted.
    init(_ schema: TableSchema, _ secrets: Secrets) throws(LogError) {
        do throws(OptionError) {
            try self.init(OptionValues(schema, KafkaConnector.tables), secrets)
        } catch {
            throw LogError(.nameInvalid, error.description)
        }
    }
}

extension KafkaMessages {
    /// The records as batches of a virtual topic. Its offsets count from `start`, and Kafka's partition was read up to
    /// `end`.
    ///
    /// The records of a batch share an append time: their own, rounded up to a second. So it does not depend on how
    /// many records were read at once.
    package func batches(_ found: KafkaRecords, partition: Int, from start: Int64, to end: Int64) -> [RecordBatch] {
        func time(_ index: Int) -> Int64 { max(0, (found.times[index] + 999_999) / 1_000_000 * 1_000_000) }
        let records = records(found, partition: partition)
        var batches: [RecordBatch] = []
        var (first, firstByte, byte) = (0, 0, 0)
        for index in 0...records.count {
            let isOver =
                index == records.count || found.offsets[index] != found.offsets[first] + Int64(index - first)
                || time(index) != time(first)
            if isOver, index > first {
                let part = RecordSet(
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
