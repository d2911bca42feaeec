internal import Actors
internal import CRabbitMQ
internal import CXXHash
internal import Log

/// A consumer's position in one of RabbitMQ's stream queues. For an ordinary queue, the broker remembers which messages
/// were acknowledged. For a stream it does not, so ``AMQPConsumer`` uses this type to store its offset, to resume there
/// after a restart, and to notice lost messages.
///
/// A stream has no id that would show that it was deleted and created again. So reading resumes with the last message
/// that was read, whose hash must still be the same.
struct AMQPStream {
    private let queue: String
    private var last: (offset: Int64, hash: UInt64)?
    /// Each consumer of a stream gets all messages, so only the queue's first consumer adds them to the log.
    private let isFirstConsumer: Bool
    /// Earlier versions of Dataprism stored no offset. After an upgrade from such a version, reading begins at this
    /// time, in seconds since 1970.
    private let since: UInt64?
    private var isChecked: Bool = false
    private let began: ContinuousClock.Instant = .now

    /// The name of the consumer's argument, and of each message's header.
    static let offsetName: String = "x-stream-offset"

    init(_ queue: String, at position: [UInt8]?, isFirstConsumer: Bool) {
        (self.queue, self.isFirstConsumer) = (queue, isFirstConsumer)
        let words: [Substring] = String(decoding: position ?? [], as: UTF8.self).split(separator: " ")
        since = position == [1] ? UInt64(WallClock.microseconds / 1_000_000) : words.count == 1 ? UInt64(words[0]) : nil
        if words.count == 2, let offset: Int64 = Int64(words[0]), let hash: UInt64 = UInt64(words[1]) {
            last = (offset, hash)
        }
    }

    var position: [UInt8] {
        last.map { Array("\($0.offset) \($0.hash)".utf8) } ?? since.map { Array("\($0)".utf8) } ?? [2]
    }

    /// Whether a message with an offset has arrived. Brokers other than RabbitMQ may ignore the offset argument, so
    /// only such a message proves that the queue is a stream.
    var hasOffsets: Bool { isChecked }

    /// Returns the value of the offset argument, which tells the broker where to begin.
    func start(_ link: AMQPLink) -> amqp_field_value_t {
        if let last { return .init(kind: UInt8(ascii: "l"), value: .init(i64: last.offset)) }
        if let since { return .init(kind: UInt8(ascii: "T"), value: .init(u64: since)) }
        return .init(
            kind: UInt8(ascii: "S"), value: .init(bytes: link.bytes(isFirstConsumer ? "first" : "next")))
    }

    private func replaced(isFinal: Bool) -> ConnectorError {
        ConnectorError(
            "the stream \"\(queue)\" does not have the message \(last?.offset ?? 0) that was read last. If it was made anew, reset the source",
            isFinal: isFinal)
    }

    /// Throws if the message that was read last has not come again in time. A stream that is shorter than the requested
    /// offset sends nothing at all.
    func checkSilence() throws(ConnectorError) {
        if last != nil, !isChecked, .now - began > BrokerAccess.timeout { throw replaced(isFinal: false) }
    }

    /// Returns whether a message is new, and if so, advances the position to it. The first message of a connection also
    /// shows whether the stream was replaced or has deleted unread messages.
    mutating func takes(_ body: UnsafeRawBufferPointer, at offset: Int64, _ messages: BusMessages)
        throws(ConnectorError) -> Bool
    {
        let hash: UInt64 = XXH3_64bits(body.baseAddress, body.count)
        if !exchange(&isChecked, with: true), let last {
            guard offset > last.offset || offset == last.offset && hash == last.hash else {
                throw replaced(isFinal: true)
            }
            if offset > last.offset + 1 {
                messages.addGap(
                    "the stream \"\(queue)\" has deleted its messages \(last.offset + 1) to \(offset - 1) before they were read"
                )
            }
        }
        guard isFirstConsumer, offset > last?.offset ?? -1 else { return false }
        last = (offset, hash)
        return true
    }
}
