internal import Actors
internal import CRabbitMQ
internal import Dataflow

/// Receives the messages of an AMQP queue for a ``BusSource``, through librabbitmq. It assembles each message from its
/// frames, converts the headers to JSON, and acknowledges the messages once the source has stored them. One
/// acknowledgement covers a message and all messages before it.
///
/// The consumer also asks the broker regularly how long the queue is, and reports lost messages if the queue is
/// deleted.
final class AMQPConsumer: BusConsumer {
    private let link: AMQPLink
    private let queue: amqp_bytes_t
    private let messages: BusMessages
    /// Half of the prefetch, so that the broker sends the other half while the log syncs.
    private let batchMax: Int
    /// The delivery tag of the last message that was added, until that message is acknowledged.
    private var tag: UInt64?
    /// The body of a message of several frames.
    private var body: [UInt8] = []
    private var asked: ContinuousClock.Instant = .now
    private var isCancelled: Bool = false
    private(set) var backlog: Int64?

    /// The position in a stream queue, or nil if the broker keeps the position.
    private var stream: AMQPStream?
    /// The position to store if the queue is not a stream. It records that the queue existed, and may be followed by
    /// the queue's bindings.
    var mark: [UInt8] = [2]

    var position: [UInt8] { stream?.position ?? mark }

    init(_ link: AMQPLink, queue: String, prefetch: Int, stream: AMQPStream? = nil, into messages: BusMessages)
        throws(ConnectorError)
    {
        (self.link, self.queue, self.messages, self.stream) = (link, link.bytes(queue), messages, stream)
        batchMax = (prefetch + 1) / 2
        try link.call { amqp_basic_qos(link.state, AMQPLink.channel, 0, UInt16(prefetch), 0) }
        var arguments: [amqp_table_entry_t] =
            stream.map { [.init(key: link.bytes(AMQPStream.offsetName), value: $0.start(link))] } ?? []
        try link.call {
            arguments.withUnsafeMutableBufferPointer {
                amqp_basic_consume(
                    link.state, AMQPLink.channel, self.queue, amqp_empty_bytes, 0, 0, 0,
                    amqp_table_t(num_entries: Int32($0.count), entries: $0.baseAddress))
            }
        }
        try ask()
    }

    /// Asks how long the queue is. The answer comes among the messages.
    private func ask() throws(ConnectorError) {
        var declare: amqp_queue_declare_t = amqp_queue_declare_t()
        (declare.queue, declare.passive, asked) = (queue, 1, .now)
        try link.check(amqp_send_method(link.state, AMQPLink.channel, AMQP_QUEUE_DECLARE_METHOD, &declare))
    }

    func receive() throws(ConnectorError) {
        guard !isCancelled else { throw link.failure("the queue \"\(queue.text)\" was deleted") }
        do throws(ConnectorError) { try readFrames() } catch {
            // If the queue was deleted, the request for its length may fail before the broker's cancel notice arrives.
            guard error.isMissing else { throw error }
            noteDeletion()
        }
    }

    private func noteDeletion() {
        isCancelled = true
        messages.addGap(
            "the broker has ended the reading of the queue \"\(queue.text)\": it was deleted with the messages that it had, or its node has failed"
        )
    }

    private func readFrames() throws(ConnectorError) {
        try stream?.checkSilence()
        if .now - asked > .seconds(1) { try ask() }
        var frame: amqp_frame_t = amqp_frame_t()
        while messages.count < batchMax || messages.samples != nil, !messages.isFull,
            try link.read(&frame, within: messages.count == 0 ? BrokerDeadline.pollMilliseconds : 0)
        {
            defer { link.release() }
            guard frame.frame_type == AMQP_FRAME_METHOD else { continue }
            let method: amqp_method_t = frame.payload.method
            switch method.id {
            case AMQP_BASIC_DELIVER_METHOD: try add(method.decoded.load(as: amqp_basic_deliver_t.self))
            case AMQP_QUEUE_DECLARE_OK_METHOD:
                backlog = Int64(method.decoded.load(as: amqp_queue_declare_ok_t.self).message_count)
                // A stream also counts the messages that were read.
                if stream?.hasOffsets == true { backlog = nil }
            case AMQP_BASIC_CANCEL_METHOD: return noteDeletion()
            default: break
            }
        }
    }

    func acknowledge() throws(ConnectorError) {
        guard let tag: UInt64 = exchange(&tag, with: nil) else { return }
        try link.check(amqp_basic_ack(link.state, AMQPLink.channel, tag, 1))
    }

    /// Reads the next frame of a message.
    private func rest(_ type: Int32) throws(ConnectorError) -> amqp_frame_t {
        var frame: amqp_frame_t = amqp_frame_t()
        var deadline: BrokerDeadline?
        while try !link.read(&frame, within: BrokerDeadline.pollMilliseconds) || frame.channel != AMQPLink.channel {
            deadline = deadline ?? BrokerDeadline()
            try deadline?.check("the rest of an AMQP message has not come")
        }
        guard frame.frame_type == type else { throw link.failure("a message has frames in the wrong order") }
        return frame
    }

    /// Adds a delivered message. The function reads the frames itself, because the library would copy each part of a
    /// message.
    private func add(_ delivery: amqp_basic_deliver_t) throws(ConnectorError) {
        let header: amqp_frame_t = try rest(AMQP_FRAME_HEADER)
        let size: UInt64 = header.payload.properties.body_size
        let properties: amqp_basic_properties_t = header.payload.properties.decoded.load(
            as: amqp_basic_properties_t.self)
        var message: BusMessage = BusMessage(body: .init(start: nil, count: 0), route: delivery.routing_key.buffer)
        if properties.has(AMQP_BASIC_TIMESTAMP_FLAG), properties.timestamp < Self.secondsMax {
            message.time = Int64(properties.timestamp) * 1_000_000
        }
        if properties.has(AMQP_BASIC_CONTENT_ENCODING_FLAG) {
            // Spring adds the character set, as in `gzip:UTF-8`.
            message.encoding = BusEncoding(
                rawValue: properties.content_encoding.text.prefix(while: \.isLetter).lowercased())
        }
        if size > 0 { message.body = try rest(AMQP_FRAME_BODY).payload.body_fragment.buffer }
        if message.body.count < size {
            body.removeAll(keepingCapacity: body.capacity <= 1 << 20)
            body.append(contentsOf: message.body)
            while body.count < size { body.append(contentsOf: try rest(AMQP_FRAME_BODY).payload.body_fragment.buffer) }
            try body.withUnsafeBytes { whole in
                message.body = whole
                return Result { () throws(ConnectorError) in try add(message, properties) }
            }.get()
        } else {
            try add(message, properties)
        }
        tag = delivery.delivery_tag
    }

    private func add(_ message: BusMessage, _ properties: amqp_basic_properties_t) throws(ConnectorError) {
        if stream != nil, properties.has(AMQP_BASIC_HEADERS_FLAG),
            let offset = properties.headers.all.first(where: { $0.key.buffer.elementsEqual(AMQPStream.offsetName.utf8) }
            ),
            offset.value.kind == UInt8(ascii: "l"),
            try stream?.takes(message.body, at: offset.value.value.i64, messages) == false
        {
            return
        }
        if messages.wantsHeaders { addHeaders(properties) }
        messages.add(message)
    }

    // MARK: Headers

    /// The end of the year 9999.
    private static let secondsMax: UInt64 = 253_402_300_800

    /// Adds a message's headers. Properties that have a text count as headers, too.
    private func addHeaders(_ properties: amqp_basic_properties_t) {
        func add(_ name: StaticString, _ flag: Int32, _ value: amqp_bytes_t) {
            guard properties.has(flag) else { return }
            messages.header(UnsafeRawBufferPointer(start: name.utf8Start, count: name.utf8CodeUnitCount), value.buffer)
        }
        add("message_id", AMQP_BASIC_MESSAGE_ID_FLAG, properties.message_id)
        add("correlation_id", AMQP_BASIC_CORRELATION_ID_FLAG, properties.correlation_id)
        add("content_type", AMQP_BASIC_CONTENT_TYPE_FLAG, properties.content_type)
        add("type", AMQP_BASIC_TYPE_FLAG, properties.type)
        add("reply_to", AMQP_BASIC_REPLY_TO_FLAG, properties.reply_to)
        add("app_id", AMQP_BASIC_APP_ID_FLAG, properties.app_id)
        add("user_id", AMQP_BASIC_USER_ID_FLAG, properties.user_id)
        guard properties.has(AMQP_BASIC_HEADERS_FLAG) else { return }
        for entry in properties.headers.all {
            let isText: Bool = entry.value.kind == UInt8(ascii: "S") || entry.value.kind == UInt8(ascii: "x")
            messages.header(entry.key.buffer, id: isText ? entry.value.value.bytes.buffer : nil) {
                Self.append(entry.value, depth: 0, to: &$0)
            }
        }
    }

    private static func append(_ field: amqp_field_value_t, depth: Int, to text: inout [UInt8]) {
        func plain(_ value: some CustomStringConvertible) { text.append(contentsOf: value.description.utf8) }
        switch Unicode.Scalar(field.kind) {
        case "t": plain(field.value.boolean != 0)
        case "b": plain(field.value.i8)
        case "B": plain(field.value.u8)
        case "s": plain(field.value.i16)
        case "u": plain(field.value.u16)
        case "I": plain(field.value.i32)
        case "i": plain(field.value.u32)
        case "l": plain(field.value.i64)
        case "L", "T": plain(field.value.u64)
        case "f" where field.value.f32.isFinite: plain(field.value.f32)
        case "d" where field.value.f64.isFinite: plain(field.value.f64)
        case "D": plain("\(Int32(bitPattern: field.value.decimal.value))e-\(field.value.decimal.decimals)")
        case "S", "x": BusMessages.appendText(field.value.bytes.buffer, to: &text)
        case "A" where depth < 16:
            plain("[")
            for index in 0..<Int(field.value.array.num_entries) {
                if index > 0 { plain(",") }
                append(field.value.array.entries[index], depth: depth + 1, to: &text)
            }
            plain("]")
        case "F" where depth < 16:
            plain("{")
            for (index, entry) in field.value.table.all.enumerated() {
                if index > 0 { plain(",") }
                BusMessages.appendText(entry.key.buffer, to: &text)
                plain(":")
                append(entry.value, depth: depth + 1, to: &text)
            }
            plain("}")
        default: plain("null")
        }
    }
}

extension amqp_basic_properties_t {
    fileprivate func has(_ flag: Int32) -> Bool { _flags & amqp_flags_t(flag) != 0 }
}

extension amqp_table_t {
    fileprivate var all: UnsafeBufferPointer<amqp_table_entry_t> {
        UnsafeBufferPointer(start: entries, count: entries == nil ? 0 : Int(num_entries))
    }
}
