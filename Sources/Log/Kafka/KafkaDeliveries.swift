internal import CRdkafka

// Whoever appends records to Kafka must learn at which offsets they landed, and whether any failed. The client library
// librdkafka reports this later, one record at a time. `KafkaDeliveries` collects these reports for a `KafkaProducer`.
// The file also has the values that the producer takes and returns: the records to append (`KafkaAppend`), and the
// offsets that they got (`KafkaAppendOffsets`).

/// Records for a topic of Kafka.
package struct KafkaAppend: Sendable {
    package var topic: String
    /// nil chooses the partition by the hash of each record's key, as Java clients do.
    package var partition: Int?
    package var records: RecordSet
    /// One for each record, or none at all.
    package var envelopes: [KafkaEnvelope] = []
    /// The records in compressed form, in place of ``records``. They are unpacked only while they are being sent.
    var packed: PackedRecords?
    /// See ``PartitionAppend/parsed``.
    var parsed: (any ParsedForm)?
    /// See ``PartitionAppend/orderedAt``.
    var orderedAt: Int64?

    var count: Int { packed?.count ?? records.count }

    package init(topic: String, partition: Int?, records: RecordSet) {
        self.topic = topic
        self.partition = partition
        self.records = records
    }

    /// nil if the record has only a key and a value.
    ///
    /// - Parameter unpacked: all its records.
    func envelope(ofRecord index: Int, in unpacked: RecordSet) -> KafkaEnvelope? {
        guard let orderedAt else { return envelopes.isEmpty ? nil : envelopes[index] }
        return OrderHeader(time: orderedAt, place: unpacked.places.isEmpty ? nil : unpacked.places[index]).envelope
    }
}

/// What a record has besides its key and its value.
package struct KafkaEnvelope: Sendable {
    /// The record's partition, or nil to use the append's partition.
    package var partition: Int?
    /// The record's timestamp, in microseconds since 1970. nil stands for the present time.
    package var time: Int64?
    package var headers: [KafkaHeader] = []

    package init() {}
}

/// Where the records of an append are. Records of other writers may be between them.
package struct KafkaAppendOffsets: Sendable, Equatable {
    /// The records as runs of consecutive offsets. Empty if keys chose the partitions.
    package var runs: [OffsetRun] = []
    /// The last record's time, in microseconds since 1970.
    package var time: Int64 = 0
    /// The offset of each record whose time differs from the one before, and that time. Empty unless the brokers have
    /// set the times.
    var times: [Int64: Int64] = [:]

    package var first: Int64 { runs.first?.offset ?? 0 }
    /// The offset after the last record.
    package var end: Int64 { runs.last.map { $0.offset + $0.count } ?? 0 }
}

/// Collects the delivery reports of records on their way. Only the thread that produces and flushes uses it.
// SAFETY: librdkafka calls back only within `rd_kafka_flush` and `rd_kafka_poll`, on the producer's one thread.
final class KafkaDeliveries: @unchecked Sendable {
    /// Indexed by the number of the append.
    @exclusivity(unchecked) private(set) var places: [KafkaAppendOffsets] = []
    private(set) var failures: [Int: rd_kafka_resp_err_t] = [:]
    /// Whether a failed record may have been written anyway.
    private(set) var isIndefinite = false
    /// How many records of each append have no report yet.
    @exclusivity(unchecked) private var missing: [Int] = []

    func begin(_ appends: [KafkaAppend]) {
        places = Array(repeating: KafkaAppendOffsets(), count: appends.count)
        missing = appends.map(\.count)
        failures = [:]
        isIndefinite = false
    }

    func note(_ message: UnsafePointer<rd_kafka_message_t>) {
        // 0 stands for records whose result nobody needs.
        let number = Int(bitPattern: message.pointee._private) - 1
        guard places.indices.contains(number) else { return }
        missing[number] -= 1
        guard message.pointee.err == RD_KAFKA_RESP_ERR_NO_ERROR else {
            if rd_kafka_message_status(message) != RD_KAFKA_MSG_STATUS_NOT_PERSISTED { isIndefinite = true }
            return fail(number, message.pointee.err)
        }
        let offset = message.pointee.offset
        // If a record comes a second time, a broker may confirm it without saying where it is.
        guard KafkaOffset.range.contains(offset) else {
            isIndefinite = true
            return fail(number, RD_KAFKA_RESP_ERR_DUPLICATE_SEQUENCE_NUMBER)
        }
        if let last = places[number].runs.indices.last, places[number].runs[last].end == offset {
            places[number].runs[last].count += 1
        } else {
            places[number].runs.append(OffsetRun(offset: offset, count: 1))
        }
        let time: Int64 = KafkaTime.microseconds(of: message) ?? -1000
        guard exchange(&places[number].time, with: time) != time else { return }
        var kind: rd_kafka_timestamp_type_t = RD_KAFKA_TIMESTAMP_NOT_AVAILABLE
        rd_kafka_message_timestamp(message, &kind)
        if kind == RD_KAFKA_TIMESTAMP_LOG_APPEND_TIME { places[number].times[offset] = time }
    }

    func fail(_ number: Int, _ error: rd_kafka_resp_err_t) {
        if failures[number] == nil { failures[number] = error }
    }

    /// Gives up records without a report.
    func giveUp() {
        let late = missing.indices.filter { missing[$0] > 0 && failures[$0] == nil }
        for number in late { fail(number, RD_KAFKA_RESP_ERR__MSG_TIMED_OUT) }
        if !late.isEmpty { isIndefinite = true }
    }
}
