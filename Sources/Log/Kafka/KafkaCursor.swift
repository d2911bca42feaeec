internal import CRdkafka
internal import Synchronization

/// Reads one Kafka partition in order, from a given offset on, while the client library librdkafka fetches ahead. The
/// cursor tracks its position, also past the offsets that Kafka's transaction markers take, and notices when a new
/// leader has lost records that were already read. A ``KafkaConsumer`` creates the cursor. Only one task may use it at
/// a time. The types at the end of the file hold the records that a Kafka source gets from a cursor.
// SAFETY: librdkafka's calls for the queue and the topic may be made from any thread. Only one task uses the position.
package final class KafkaCursor: @unchecked Sendable {
    package let topic: String
    package let partition: Int
    /// The offset from which to read on.
    package private(set) var position: Int64
    /// Whether the last news from the broker was that the partition has no more records.
    package private(set) var isCaughtUp: Bool = false
    /// The fingerprint of the last record that was taken.
    package private(set) var sentinel: KafkaSentinel?
    /// The broker that sent that record.
    package private(set) var broker: Int32?
    /// The offset from which a new leader has lost records that this cursor had read.
    private(set) var truncation: Int64?
    let signal: KafkaSignal
    private let consumer: KafkaConsumer
    private var handle: OpaquePointer?
    private var queue: OpaquePointer?
    /// The position that an earlier cursor may have left in librdkafka.
    private var formerPosition: Int64 = -1
    /// An error after records that were already returned. The next call throws it.
    private var failure: LogError?

    /// About how many bytes a record has, judging by the last records. It starts high, so that the first call takes few
    /// records at once.
    private var recordBytes = 1 << 20

    /// How many records are taken from librdkafka at once.
    private static let messagesMax = 4096

    init(consumer: KafkaConsumer, topic: String, partition: Int, from offset: Int64) {
        self.consumer = consumer
        signal = KafkaSignal(with: consumer.arrival)
        self.topic = topic
        self.partition = partition
        position = offset
    }

    deinit { stop() }

    /// How many offsets cannot be read yet because another producer's transaction is open. It is 0 until all earlier
    /// records have been read. This asks no broker.
    package var heldBack: Int64 { isCaughtUp ? max(0, highWatermark - position) : 0 }

    /// The partition's high watermark, as the last fetch has reported it.
    private var highWatermark: Int64 {
        var low: Int64 = 0
        var high: Int64 = -1
        rd_kafka_get_watermark_offsets(consumer.client.pointer, topic, Int32(partition), &low, &high)
        return high
    }

    func start() throws(LogError) {
        let client = consumer.client
        guard let handle = rd_kafka_topic_new(client.pointer, topic, nil),
            let queue = rd_kafka_queue_new(client.pointer)
        else { throw client.error(rd_kafka_last_error(), "cannot read \(topic)/\(partition)") }
        (self.handle, self.queue) = (handle, queue)
        rd_kafka_queue_cb_event_enable(
            queue,
            { _, signal in if let signal { Unmanaged<KafkaSignal>.fromOpaque(signal).takeUnretainedValue().notify() } },
            Unmanaged.passUnretained(signal).toOpaque())
        formerPosition = libraryPosition
        guard rd_kafka_consume_start_queue(handle, Int32(partition), position, queue) == 0 else {
            let error = rd_kafka_last_error()
            release()
            throw client.error(error, "cannot read \(topic)/\(partition) from offset \(position)")
        }
    }

    /// Continues behind the sentinel's record, once the leader has confirmed that it has that record. This may wait for
    /// librdkafka's threads.
    func seek(behind sentinel: KafkaSentinel) throws(LogError) {
        let list = rd_kafka_topic_partition_list_new(1)
        defer { rd_kafka_topic_partition_list_destroy(list) }
        let place = rd_kafka_topic_partition_list_add(list, topic, Int32(partition))
        position = sentinel.offset + 1
        place?.pointee.offset = position
        KafkaLibrary.setEpoch?(place, sentinel.epoch)
        var code = RD_KAFKA_RESP_ERR_NO_ERROR
        if let failure = rd_kafka_seek_partitions(consumer.client.pointer, list, KafkaConsumer.answerMilliseconds) {
            code = rd_kafka_error_code(failure)
            rd_kafka_error_destroy(failure)
        } else if let place {
            code = place.pointee.err
        }
        guard code != RD_KAFKA_RESP_ERR_NO_ERROR else { return }
        throw consumer.client.error(code, "cannot read \(topic)/\(partition) from offset \(position)")
    }

    /// Whether records have been read ahead. One entry may be just the news of the end.
    var isBehind: Bool { queue.map { rd_kafka_queue_length($0) > 1 } ?? false }

    /// Whether anything has come that was not taken.
    package var hasUpdates: Bool { failure != nil || queue.map { rd_kafka_queue_length($0) > 0 } == true }

    /// Stops reading. This may wait for librdkafka's threads.
    func stop() {
        consumer.forget(signal)
        guard let handle else { return }
        rd_kafka_consume_stop(handle, Int32(partition))
        release()
    }

    private func release() {
        // librdkafka holds its lock while it notifies the signal, so no such call is running after this.
        if let queue {
            rd_kafka_queue_cb_event_enable(queue, nil, nil)
            rd_kafka_queue_destroy(queue)
        }
        if let handle { rd_kafka_topic_destroy(handle) }
        (handle, queue) = (nil, nil)
    }

    /// The result of ``take(bytesMax:atMost:_:)``.
    enum Progress {
        /// Records were taken.
        case records
        /// The position has moved over offsets without records.
        case markers
        /// There are no records from this position on.
        case end
        /// Nothing came in time.
        case nothing
    }

    /// Passes records to `each` in order, about `bytesMax` bytes of them. It takes what is there, or else waits for the
    /// first record.
    func take(
        bytesMax: Int, atMost limit: Duration, _ each: (UnsafePointer<rd_kafka_message_t>) -> Void
    ) async throws(LogError) -> Progress {
        let deadline = ContinuousClock.now + limit
        while true {
            if let progress = try takeWaiting(bytesMax: bytesMax, each) { return progress }
            // Nobody wakes callers of a closed consumer.
            guard !consumer.isClosed else { throw LogError(.closed, "the Kafka consumer is closed") }
            if Task.isCancelled || ContinuousClock.now >= deadline { return .nothing }
            await signal.wait(until: deadline)
        }
    }

    /// Passes on the records that have arrived, without waiting. Returns nil if nothing has arrived.
    private func takeWaiting(
        bytesMax: Int, _ each: (UnsafePointer<rd_kafka_message_t>) -> Void
    ) throws(LogError) -> Progress? {
        guard let queue else { throw LogError(.closed, "\(topic)/\(partition) is not read any more") }
        var (bytes, count) = (0, 0)
        var isAtEnd = false
        withUnsafeTemporaryAllocation(of: UnsafeMutablePointer<rd_kafka_message_t>?.self, capacity: Self.messagesMax) {
            messages in
            while bytes < bytesMax, failure == nil, !isAtEnd {
                let size = min(Self.messagesMax, max(1, (bytesMax - bytes) / recordBytes))
                let taken = rd_kafka_consume_batch_queue(queue, 0, messages.baseAddress, size)
                guard taken > 0 else { break }
                var payload = 0
                if let last = messages[..<taken].last(where: { $0?.pointee.err == RD_KAFKA_RESP_ERR_NO_ERROR }) ?? nil {
                    sentinel = KafkaSentinel(last)
                    broker = rd_kafka_message_broker_id(last)
                }
                for index in 0..<taken {
                    guard let message = messages[index] else { continue }
                    defer { rd_kafka_message_destroy(message) }
                    let isPlace =
                        message.pointee.err == RD_KAFKA_RESP_ERR_NO_ERROR
                        || message.pointee.err == RD_KAFKA_RESP_ERR__PARTITION_EOF
                    if isPlace, !KafkaOffset.range.contains(message.pointee.offset) {
                        failure =
                            failure ?? KafkaOffset.error(message.pointee.offset, of: TopicPartition(topic, partition))
                    } else if message.pointee.err == RD_KAFKA_RESP_ERR_NO_ERROR {
                        guard failure == nil else { continue }
                        each(message)
                        position = message.pointee.offset + 1
                        payload += message.pointee.len + message.pointee.key_len
                        count += 1
                        isAtEnd = false
                    } else if message.pointee.err == RD_KAFKA_RESP_ERR__PARTITION_EOF {
                        // This also moves past the markers of transactions, which are not records.
                        position = max(position, message.pointee.offset)
                        isAtEnd = true
                    } else if failure == nil {
                        failure = error(in: message)
                    }
                }
                bytes += payload
                if payload > 0 { recordBytes = max(1, payload / taken) }
            }
        }
        let hasPassedMarkers: Bool = failure == nil && !isAtEnd && passMarkers()
        if count > 0 || isAtEnd || hasPassedMarkers { isCaughtUp = isAtEnd || position == highWatermark }
        if count > 0 { return .records }
        if let failure {
            self.failure = nil
            throw failure
        }
        return isAtEnd ? .end : hasPassedMarkers ? .markers : nil
    }

    /// Moves the position past the markers of transactions, and returns whether it has moved. librdkafka does not
    /// deliver the markers, and reports the end only after a fetch that has waited in vain.
    private func passMarkers() -> Bool {
        let next: Int64 = libraryPosition
        guard next > position, next != formerPosition, KafkaOffset.range.contains(next) else { return false }
        position = next
        return true
    }

    private var libraryPosition: Int64 {
        let list = rd_kafka_topic_partition_list_new(1)
        defer { rd_kafka_topic_partition_list_destroy(list) }
        let place = rd_kafka_topic_partition_list_add(list, topic, Int32(partition))
        rd_kafka_position(consumer.client.pointer, list)
        return place?.pointee.offset ?? -1
    }

    private func error(in message: UnsafePointer<rd_kafka_message_t>) -> LogError {
        let attempt = "cannot read \(topic)/\(partition) at offset \(position)"
        // Only its text tells a truncation from other offsets that are out of range.
        let text = rd_kafka_message_errstr(message).map { String(cString: $0) } ?? ""
        guard message.pointee.err == RD_KAFKA_RESP_ERR__AUTO_OFFSET_RESET, text.contains("truncation detected at"),
            let start = text.firstRange(of: "broker end offset is ")?.upperBound,
            let end = Int64(text[start...].prefix(while: \.isNumber))
        else { return consumer.client.error(message.pointee.err, attempt) }
        truncation = end
        return LogError(.offsetOutOfRange, "Kafka: \(attempt): a new leader has lost the records from \(end) on")
    }
}

/// Records that other systems have written to Kafka, with their offsets, times and headers, for a source connector.
package struct KafkaRecords: Sendable {
    package var records = RecordSet()
    /// The offset of each record.
    package var offsets: [Int64] = []
    /// The time of each record, in microseconds since 1970. −1 if its writer set none.
    package var times: [Int64] = []
    /// The headers of each record, if they were requested.
    package var headers: [[KafkaHeader]] = []

    package init() {}
}

package struct KafkaHeader: Sendable, Hashable {
    package var name: String
    package var value: [UInt8]?

    package init(name: String, value: [UInt8]?) {
        self.name = name
        self.value = value
    }
}

extension KafkaCursor {
    /// The next records, about `bytesMax` bytes. None if the end is reached or nothing comes in time. In each case,
    /// ``position`` shows how far the partition was read.
    package func next(
        bytesMax: Int, atMost limit: Duration = .seconds(1), withHeaders: Bool = false
    ) async throws(LogError) -> KafkaRecords {
        var found = KafkaRecords()
        if case let waiting:Int = queue.map(rd_kafka_queue_length) ?? 0, waiting > 1 {
            found.records.reserve(bytes: min(bytesMax, waiting * recordBytes) / 8 * 9)
        }
        _ = try await take(bytesMax: bytesMax, atMost: limit) { message in
            found.append(message, withHeaders: withHeaders)
        }
        return found
    }
}

extension KafkaRecords {
    mutating func append(_ message: UnsafePointer<rd_kafka_message_t>, withHeaders: Bool) {
        records.append(message)
        offsets.append(message.pointee.offset)
        times.append(KafkaTime.microseconds(of: message) ?? -1)
        if withHeaders { headers.append(Self.headers(of: message)) }
    }

    private static func headers(of message: UnsafePointer<rd_kafka_message_t>) -> [KafkaHeader] {
        var list: OpaquePointer?
        guard rd_kafka_message_headers(message, &list) == RD_KAFKA_RESP_ERR_NO_ERROR else { return [] }
        var headers: [KafkaHeader] = []
        var name: UnsafePointer<CChar>?
        var value: UnsafeRawPointer?
        var size = 0
        while rd_kafka_header_get_all(list, headers.count, &name, &value, &size) == RD_KAFKA_RESP_ERR_NO_ERROR,
            let name
        {
            headers.append(
                KafkaHeader(
                    name: String(cString: name),
                    value: value.map { Array(UnsafeRawBufferPointer(start: $0, count: size)) }))
        }
        return headers
    }
}

extension RecordSet {
    mutating func append(_ message: UnsafePointer<rd_kafka_message_t>) {
        append(
            key: message.pointee.key.map { UnsafeRawBufferPointer(start: $0, count: message.pointee.key_len) },
            value: message.pointee.payload.map { UnsafeRawBufferPointer(start: $0, count: message.pointee.len) })
    }
}
