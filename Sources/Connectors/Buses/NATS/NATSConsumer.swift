internal import Actors
internal import CNats
internal import Dataflow
internal import Glibc

/// Reads one subject of a JetStream stream in order for a ``BusSource``, with a durable pull consumer.
///
/// The source stores the stream's sequence number together with the messages, and that number alone decides which
/// messages are new. If the server has delivered later messages to a reader that crashed before storing them, these are
/// first fetched from the stream itself. If a delivery goes missing, the consumer throws, and the source connects anew.
///
/// The consumer also detects *gaps*: the stream has deleted unread messages, was made anew, or was restored to an
/// earlier state. The option `on_gap` decides whether a gap stops the source.
final class NATSConsumer: BusConsumer {
    private let link: NATSLink
    private var stream: NATSStream
    private let subject: String
    private let name: String
    private let messages: BusMessages
    private let bus: NATSBus
    /// All messages up to this sequence of the stream were added.
    private var sequence: Int64 = 0
    /// The stream sequence up to which the server had delivered before this connection.
    private var delivered: Int64 = 0
    /// The number that the server gave its last delivery.
    private var delivery: Int64 = 0
    /// How many messages the open request may still bring.
    private var wanted: Int = 0
    private var deadline: BrokerDeadline = BrokerDeadline()
    /// The subjects to acknowledge to, each with a zero byte behind it.
    private var replies: [CChar] = []
    /// Whether each message needs an acknowledgement of its own.
    private let acknowledgesEach: Bool
    /// Whether the log has stored the position at which the consumer begins. Nothing is pulled before that.
    private var isRecorded: Bool = false
    private(set) var backlog: Int64?

    /// The sequence and time of the last delivered message. If the stream has another message at that sequence, it was
    /// restored to an earlier state and has grown again.
    private var sentinel: (sequence: Int64, time: Int64)?

    var position: [UInt8] {
        Array("\(sequence) \(sentinel.map { "\($0.sequence) \($0.time) " } ?? "")\(stream.created)".utf8)
    }

    init(_ link: NATSLink, _ bus: NATSBus, _ split: BusSplit, into messages: BusMessages) throws(ConnectorError) {
        (self.link, self.bus, self.messages) = (link, bus, messages)
        (subject, name) = (split.name, NATSBus.consumerName(split))
        stream = try NATSStream(bus.stream, link)
        acknowledgesEach = stream.retention != "limits"
        let words: [Substring] = split.position.map { String(decoding: $0, as: UTF8.self).split(separator: " ") } ?? []
        var known: Int64? = words.first.flatMap { Int64($0) }
        var info: [UInt8]? = try link.ask("CONSUMER.INFO.\(stream.name).\(name)", absent: [NATSLink.noConsumer])
        // A changed creation time alone does not prove that the stream is new, because some servers change it when they
        // restart. The consumer must be missing too.
        if let last: Int64 = known, last > stream.last || info == nil && words.last != stream.created[...] {
            let isNew: Bool = words.last != stream.created[...]
            try gap(isNew ? "was deleted and made anew" : "has lost its messages \(stream.last + 1) to \(last)")
            known = isNew ? 0 : stream.last
            info = try remove()
        } else if words.count == 4, let place: Int64 = Int64(words[1]), let time: Int64 = Int64(words[2]) {
            if try stream.time(of: place, link) ?? time == time {
                sentinel = (place, time)
            } else {
                try gap("was put back to an earlier state, and has another message \(place) than the one that was read")
                known = info.flatMap { FieldPath.integer("ack_floor.stream_seq", in: $0) } ?? 0
                info = try remove()
            }
        }
        // In a stream with interest or work-queue retention, removing the consumer would delete the messages that wait
        // for it.
        if known == nil, info != nil, !acknowledgesEach { info = try remove() }
        let isKept: Bool = info != nil
        let state: [UInt8] = if let info { info } else { try create(after: known) }
        delivered = FieldPath.integer("delivered.stream_seq", in: state) ?? 0
        delivery = FieldPath.integer("delivered.consumer_seq", in: state) ?? 0
        backlog = FieldPath.integer("num_pending", in: state)
        sequence = known ?? (isKept ? FieldPath.integer("ack_floor.stream_seq", in: state) ?? 0 : delivered)
        if sequence == 0 { sequence = max(0, stream.first - 1) }
        try checkBeginning()
    }

    private func remove() throws(ConnectorError) -> [UInt8]? {
        _ = try link.ask("CONSUMER.DELETE.\(stream.name).\(name)", absent: [NATSLink.noConsumer])
        return nil
    }

    private func create(after known: Int64?) throws(ConnectorError) -> [UInt8] {
        var start: String = "\"all\""
        if let known, stream.retention != "workqueue" {
            start = "\"by_start_sequence\",\"opt_start_seq\":\(known + 1)"
        } else if known == nil, bus.start == "latest" {
            start = "\"new\""
        } else if known == nil, let time: Int64 = OptionType.time(bus.start) {
            var text: [UInt8] = []
            withUnsafeBytes(of: time) { TextFormat.append(.timestamp, $0, to: &text) }
            start =
                "\"by_start_time\",\"opt_start_time\":\"\(String(decoding: text, as: UTF8.self).replacing(" ", with: "T"))Z\""
        }
        let filter: String = isWhole ? "" : ",\"filter_subject\":\(JSONFormat.quoted(subject))"
        let settings: String =
            "\"durable_name\":\"\(name)\",\"deliver_policy\":\(start),\"ack_policy\":\"\(acknowledgesEach ? "explicit" : "all")\""
        return try link.ask(
            "CONSUMER.DURABLE.CREATE.\(stream.name).\(name)",
            "{\"stream_name\":\(JSONFormat.quoted(stream.name)),\"config\":{\(settings),\"max_ack_pending\":-1\(filter)}}"
        )
            ?? []
    }

    private var isWhole: Bool { subject == ">" || subject == stream.onlySubject }

    /// Whether a sequence that is left out can only mean that a message was deleted before it was read.
    private var readsEach: Bool { isWhole && !acknowledgesEach && !stream.replacesMessages }

    /// Reports it if the stream has deleted messages that were not read yet.
    private func checkBeginning(before end: Int64 = .max) throws(ConnectorError) {
        guard stream.first > sequence + 1 else { return }
        let last: Int64 = min(stream.first, end) - 1
        guard readsEach else {
            guard stream.hasLimits else { return }
            return messages.notes.append(
                "the stream \"\(stream.name)\" no longer has its messages \(sequence + 1) to \(last). Its limits may have deleted unread ones of \"\(subject)\""
            )
        }
        try gap("has deleted its messages \(sequence + 1) to \(last) before they were read")
        sequence = last
    }

    /// Stops the source at a gap, or reports the gap as a dead letter if the option `on_gap` is `continue`.
    private func gap(_ what: String) throws(ConnectorError) {
        let text: String = "the stream \"\(stream.name)\" \(what)"
        guard bus.continuesAfterGaps else {
            throw link.failure(
                "\(text). Reset the source, or create it with on_gap = 'continue' so that it continues after such a gap",
                isFinal: true)
        }
        messages.addGap(text)
    }

    // MARK: Receiving

    func receive() throws(ConnectorError) {
        guard isRecorded else { return }
        while sequence < delivered {
            guard messages.count < bus.prefetch, !messages.isFull, !Task.isCancelled else { return }
            sequence = try stream.fetch(subject, after: sequence, upTo: delivered, link, into: messages) ?? delivered
        }
        if wanted == 0 { try pull() }
        var count: Int = 0
        while count < bus.prefetch, !messages.isFull, wanted > 0,
            let message: OpaquePointer = try link.next(
                within: count + messages.count == 0 ? BrokerDeadline.pollMilliseconds : 0,
                unheard: "the consumer \"\(name)\" is gone")
        {
            defer { natsMsg_Destroy(message) }
            count += 1
            try take(message)
        }
        // The library's thread reads the next messages while the log syncs.
        if wanted == 0 { try pull() }
        if count > 0 { deadline.renew() } else { try deadline.check("the NATS consumer \"\(name)\" has not answered") }
    }

    private func pull() throws(ConnectorError) {
        let bytes: Int64 = max(8 << 20, 2 * natsConnection_GetMaxPayload(link.connection))
        let request: String = "{\"batch\":\(bus.prefetch),\"max_bytes\":\(bytes),\"expires\":2000000000}"
        try link.check(
            natsConnection_PublishRequestString(
                link.connection, "\(link.api).CONSUMER.MSG.NEXT.\(stream.name).\(name)", link.inbox, request))
        wanted = bus.prefetch
        deadline.renew()
    }

    private func take(_ message: OpaquePointer) throws(ConnectorError) {
        let reply: UnsafeRawBufferPointer = UnsafeRawBufferPointer(cString: natsMsg_GetReply(message))
        guard let numbers: Numbers = Numbers(reply) else {
            // This is a status message, which normally says that the pull request has expired or has reached its byte
            // limit.
            let reason: String = NATSLink.header("Description", of: message) ?? ""
            guard NATSLink.header("Status", of: message) == "408" || reason.contains("MaxBytes") else {
                throw link.failure("the consumer \"\(name)\" has ended: \(reason)")
            }
            return wanted = 0
        }
        guard numbers.delivery == delivery + 1 else {
            throw link.failure("a message of the consumer \"\(name)\" went elsewhere, and is read again")
        }
        (delivery, wanted, backlog) = (numbers.delivery, wanted - 1, numbers.pending)
        if acknowledgesEach || numbers.sequence >= sequence || replies.isEmpty {
            if !acknowledgesEach { replies.removeAll(keepingCapacity: true) }
            replies.append(contentsOf: reply.assumingMemoryBound(to: CChar.self))
            replies.append(0)
        }
        guard numbers.sequence > sequence else { return }
        if numbers.sequence > sequence + 1, readsEach {
            stream = try NATSStream(stream.name, link)
            try checkBeginning(before: numbers.sequence)
        }
        sequence = numbers.sequence
        sentinel = (numbers.sequence, numbers.nanoseconds / 1000)
        if messages.wantsHeaders { addHeaders(message) }
        messages.add(
            BusMessage(
                body: NATSLink.body(message), route: UnsafeRawBufferPointer(cString: natsMsg_GetSubject(message)),
                time: numbers.nanoseconds / 1000, sequence: sequence))
    }

    private func addHeaders(_ message: OpaquePointer) {
        var (names, count): (UnsafeMutablePointer<UnsafePointer<CChar>?>?, Int32) = (nil, 0)
        guard natsMsgHeader_Keys(message, &names, &count) == NATS_OK else { return }
        defer { free(names) }
        for name in UnsafeBufferPointer(start: names, count: Int(count)) {
            var value: UnsafePointer<CChar>?
            guard natsMsgHeader_Get(message, name, &value) == NATS_OK else { continue }
            messages.header(UnsafeRawBufferPointer(cString: name), UnsafeRawBufferPointer(cString: value))
        }
    }

    func acknowledge() throws(ConnectorError) {
        isRecorded = true
        var start: Int = 0
        while start < replies.count {
            try link.check(
                replies.withUnsafeBufferPointer {
                    let subject: UnsafePointer<CChar> = $0.baseAddress.unsafelyUnwrapped + start
                    start += strlen(subject) + 1
                    return natsConnection_Publish(link.connection, subject, nil, 0)
                })
        }
        replies.removeAll(keepingCapacity: true)
    }

    /// The numbers in a message's reply subject. They are parsed here, because the library would allocate for them.
    private struct Numbers {
        var (sequence, delivery, nanoseconds, pending): (Int64, Int64, Int64, Int64) = (0, 0, 0, 0)

        /// `$JS.ACK.stream.consumer.tries.sequence.delivery.time.pending`. Newer servers may have two more parts before
        /// the stream, and others at the end.
        init?(_ reply: UnsafeRawBufferPointer) {
            let dots: Int = reply.count { $0 == UInt8(ascii: ".") }
            guard dots == 8 || dots >= 10 else { return nil }
            var part: Int = dots == 8 ? 0 : -2
            for byte in reply {
                let digit: Int64 = Int64(byte &- 0x30)
                switch part {
                case _ where byte == UInt8(ascii: "."): part += 1
                case 5: sequence = sequence &* 10 &+ digit
                case 6: delivery = delivery &* 10 &+ digit
                case 7: nanoseconds = nanoseconds &* 10 &+ digit
                case 8: pending = pending &* 10 &+ digit
                default: break
                }
            }
        }
    }
}
