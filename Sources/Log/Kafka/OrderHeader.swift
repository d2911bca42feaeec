internal import CRdkafka

/// A Kafka header that lets readers restore the order in which a client sent its records, after the records were spread
/// over several partitions.
///
/// Brokers give each partition of an append a time of its own, and know nothing of a record's *place*, its position in
/// the request that brought it. So if an append has a ``PartitionAppend/orderedAt``, each record carries that time and
/// its place in this header. Readers use the header's time instead of the broker's.
///
/// The value has the time in eight bytes, and then the place in four if the record has one. Both are little-endian.
/// This is a stored format.
struct OrderHeader {
    static let name: String = "dp"
    /// The most bytes that the header adds to a record, including the lengths of its name and its value.
    static let bytesMax: Int = 16

    /// The append time, in microseconds since 1970.
    let time: Int64
    let place: Int32?

    init(time: Int64, place: Int32?) {
        self.time = time
        self.place = place
    }

    /// Reads a record's header. Returns nil if the record has no valid one.
    init?(of message: UnsafePointer<rd_kafka_message_t>) {
        var headers: OpaquePointer?
        var start: UnsafeRawPointer?
        var size: Int = 0
        guard rd_kafka_message_headers(message, &headers) == RD_KAFKA_RESP_ERR_NO_ERROR,
            rd_kafka_header_get_last(headers, Self.name, &start, &size) == RD_KAFKA_RESP_ERR_NO_ERROR,
            size == 8 || size == 12, let start,
            case let time = Int64(littleEndian: start.loadUnaligned(as: Int64.self)),
            KafkaTime.microseconds(time / 1000) != nil
        else { return nil }
        self.time = time
        place = size == 8 ? nil : Int32(littleEndian: start.loadUnaligned(fromByteOffset: 8, as: Int32.self))
    }

    var envelope: KafkaEnvelope {
        var value: [UInt8] = withUnsafeBytes(of: time.littleEndian, Array.init)
        if let place { withUnsafeBytes(of: place.littleEndian) { value += $0 } }
        var envelope = KafkaEnvelope()
        envelope.headers = [KafkaHeader(name: Self.name, value: value)]
        return envelope
    }
}
