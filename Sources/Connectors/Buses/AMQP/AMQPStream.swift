internal import Actors
internal import CRabbitMQ
internal import CXXHash
internal import Log

/// A consumer's position in one of RabbitMQ's stream queues, for which the broker keeps no position.
///
/// A stream has no id that would show that it was deleted and created again. So reading begins with the last message
/// that was read, which must still be the same.
struct AMQPStream {
    private let queue: String
    private var last: (offset: Int64, hash: UInt64)?
    /// Each consumer of a stream gets all messages, so only the queue's first consumer adds them to the log.
    private let isFirstConsumer: Bool
    /// Earlier releases kept no offset. After them, reading begins at this time, in seconds since 1970.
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

    /// Other brokers than RabbitMQ may ignore the argument, so only a message shows that the queue is a stream.
    var hasOffsets: Bool { isChecked }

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

    /// A stream that is shorter than the offset sends nothing.
    func checkSilence() throws(ConnectorError) {
        if last != nil, !isChecked, .now - began > BrokerAccess.timeout { throw replaced(isFinal: false) }
    }

    /// Whether a message is new.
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
