internal import CRdkafka

/// When Dataprism keeps its log in Kafka, the client library librdkafka delivers records one message at a time, but
/// readers of the log expect ``RecordBatch``es, each with consecutive offsets and one append time. This class collects
/// the messages of one read of a partition into such batches.
final class BatchReader {
    private var batches: [RecordBatch] = []
    private var next: Int64
    private var first: Int64
    private var time: Int64 = 0
    private var bytes: [UInt8] = []
    private var lengths: [RecordSet.Lengths] = []
    /// Each record's position in the request that brought it. The list is empty unless all records of the batch have
    /// one.
    private var places: [Int32] = []
    /// Whether the partition may have void ``QuickRecord``s, which the reader leaves out.
    private let hasVoid: Bool

    init(from offset: Int64, hasVoid: Bool) {
        next = offset
        first = offset
        self.hasVoid = hasVoid
    }

    func append(_ message: UnsafePointer<rd_kafka_message_t>) {
        let offset = message.pointee.offset
        if hasVoid,
            QuickRecord.isVoid(key: .init(start: message.pointee.key, count: message.pointee.key_len), at: offset)
        {
            return
        }
        let order = OrderHeader(of: message)
        // A record without a time gets −1000, as it always has.
        let time: Int64 = order?.time ?? KafkaTime.microseconds(of: message) ?? -1000
        if offset != next || time != self.time || lengths.isEmpty || (order?.place == nil) != places.isEmpty {
            endBatch()
            (first, self.time) = (offset, time)
        }
        next = offset + 1
        if let place: Int32 = order?.place { places.append(place) }
        let (key, value) = (message.pointee.key, message.pointee.payload)
        if let key { bytes.append(contentsOf: UnsafeRawBufferPointer(start: key, count: message.pointee.key_len)) }
        if let value { bytes.append(contentsOf: UnsafeRawBufferPointer(start: value, count: message.pointee.len)) }
        lengths.append(
            RecordSet.Lengths(
                key: key == nil ? -1 : Int32(message.pointee.key_len),
                value: value == nil ? -1 : Int32(message.pointee.len)
            ))
    }

    private func endBatch() {
        guard !lengths.isEmpty else { return }
        let records = RecordSet(bytes: bytes, lengths: lengths, places: places)
        batches.append(RecordBatch(firstOffset: first, appendTime: time, records: records))
        bytes = []
        lengths = []
        places = []
    }

    /// Returns all batches. `position` is how far the partition was read.
    func end(at position: Int64) -> [RecordBatch] {
        endBatch()
        if position > next || batches.isEmpty {
            batches.append(RecordBatch(firstOffset: position, appendTime: time, records: RecordSet()))
        }
        return batches
    }
}
