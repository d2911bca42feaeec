internal import Synchronization

// Each epoch, a numbered step of the pipeline, is committed by a small record in the log, and sinks store such records
// for their batches. A Kafka transaction would take three requests for each record. This file stores the record with
// one request and no transaction, which works because each of these topics has a single writer.
//
// Transactions also *fence* a writer that was replaced, so that it cannot append any more. Here the record's key does
// that: it names the offset at which the writer expects the record. A record that lands at another offset is *void*,
// and readers skip it.

/// Records that only one writer appends, and that need no transaction: those of epochs, and of the batches of a sink.
package enum QuickRecord {
    /// The key of a record that may be stored without a transaction. Earlier versions of Dataprism must refuse the
    /// record's value, because they neither fence such records nor skip void ones.
    package static var quickKey: [UInt8] { [UInt8(ascii: "@")] }

    static let epochs = TopicPartition("_dataprism.epochs", 0)
    package static let sinkPrefix: String = "_dataprism.sink."

    static func canBe(in partition: TopicPartition) -> Bool {
        partition == epochs || partition.topic.hasPrefix(sinkPrefix)
    }

    /// Returns the partition to which the writer with this id appends quick records, or nil if it has none.
    static func partition(ofWriter id: String) -> TopicPartition? {
        id == "_dataprism.coordinator" ? epochs : id.hasPrefix(sinkPrefix) ? TopicPartition(id, 0) : nil
    }

    /// The key of a record that counts only at this offset.
    static func key(at offset: Int64) -> [UInt8] { quickKey + String(offset).utf8 }

    static func isVoid(key: UnsafeRawBufferPointer, at offset: Int64) -> Bool {
        key.count > quickKey.count && key.starts(with: quickKey) && !key.elementsEqual(Self.key(at: offset))
    }
}

/// Stores a ``QuickRecord`` with one request, where a transaction takes three.
///
/// The record's key names the offset right behind the writer's last record, and the record is void anywhere else. So a
/// newer writer fences this writer by taking that offset. After an error or an unexpected offset, a transaction shows
/// whether this writer is still the newest. See docs/decisions/0060-epochs-in-kafka.md.
final class KafkaQuickWriter: LogWriter {
    private let writer: KafkaWriter
    private let log: KafkaLog
    private let partition: TopicPartition
    /// Where its last append ended. nil if the next one must be a transaction.
    private let last: Mutex<(end: Int64, wasTransaction: Bool)?> = Mutex(nil)

    var id: String { writer.id }
    var epoch: Int64 { writer.epoch }

    /// - Parameter writer: a writer that has ended the transactions of older writers.
    init(_ writer: KafkaWriter, _ log: KafkaLog, _ partition: TopicPartition) async throws(LogError) {
        self.partition = partition
        (self.writer, self.log) = (writer, log)
        guard let newest = try await log.last(1, of: partition).last?.records.records.last,
            newest.key?.starts(with: QuickRecord.quickKey) == true
        else { return }
        // Two void records fence the older writer; one alone could be mistaken for the marker that ends a transaction.
        // Their value is one that earlier versions of Dataprism refuse to read.
        var void: RecordSet = RecordSet()
        for _ in 0..<2 { void.append(key: QuickRecord.key(at: -1), value: newest.value) }
        _ = try await send(void)
    }

    func append(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
        guard appends.contains(where: { $0.partition == partition }) else {
            return try await writer.append(appends, idempotency: idempotency)
        }
        let before: (end: Int64, wasTransaction: Bool)? = last.withLock { $0.take() }
        guard appends.count == 1, appends[0].count == 1, idempotency == nil,
            let record = appends[0].records.records.first, record.key == QuickRecord.quickKey
        else { return try await writer.append(appends, idempotency: idempotency) }
        if let before, let offset: Int64 = before.wasTransaction ? try await end(behind: before.end) : before.end {
            var placed: RecordSet = RecordSet()
            placed.append(key: QuickRecord.key(at: offset), value: record.value)
            let places: [KafkaAppendOffsets] = try await send(placed)
            if places[0].first == offset {
                last.withLock { $0 = (offset + 1, false) }
                await log.trimUnneeded(appends, places)
                return AppendResult(appends: places)
            }
        }
        let result: AppendResult = try await writer.append(appends, idempotency: nil)
        last.withLock { $0 = (result.firstOffsets[0] + 1, true) }
        return result
    }

    /// The topic's end, if at most a transaction's marker lies between it and `offset`.
    private func end(behind offset: Int64) async throws(LogError) -> Int64? {
        let end: Int64 = try await log.bounds([partition])[partition]?.end ?? 0
        return (offset...offset + 1).contains(end) ? end : nil
    }

    private func send(_ records: RecordSet) async throws(LogError) -> [KafkaAppendOffsets] {
        do throws(LogError) {
            return try await (partition == QuickRecord.epochs ? log.epochs : log.batches).append([
                KafkaAppend(topic: log.kafka(partition).topic, partition: 0, records: records)
            ])
        } catch {
            // The error `fenced` is about the shared producer, and not about this writer.
            throw error.code == .fenced ? LogError(.indefinite, error.message) : error
        }
    }
}
