internal import Actors
internal import CNats
internal import Dataflow

/// Publishes a ``BusSink``'s messages to NATS JetStream, and waits until a stream has confirmed each. A stream drops a
/// message whose id it has lately seen, which makes repeats harmless.
final class NATSPublisher: BusPublisher {
    private let link: NATSLink
    private let payloadMax: Int
    /// The number of messages that were sent and are not confirmed yet.
    private var open: Int = 0
    /// The subjects of the messages since the last confirm, each followed by a zero byte.
    private var subjects: [UInt8] = []
    /// The sink's subject, with `*` for the parts that rows fill in.
    private let pattern: String
    private(set) var blamesMessage: Bool = false

    /// The bytes reserved for the header with the message's id, which the server counts as payload.
    private static let headerBytes: Int = 128
    /// JetStream's number for a message beyond the stream's `max_msg_size`.
    private static let tooLarge: Int64 = 10_054

    init(_ access: BrokerAccess) throws(ConnectorError) {
        link = try NATSLink(access)
        payloadMax = Int(natsConnection_GetMaxPayload(link.connection))
        let template: String = access.options.text("subject") ?? ""
        let levels: [String] = template.split(separator: ".").map { $0.contains("{") ? "*" : String($0) }
        // A template that is nothing but one column takes its value as the subject, with any number of levels.
        let isOneColumn: Bool = template.hasPrefix("{") && template.firstIndex(of: "}") == template.indices.last
        pattern = isOneColumn ? ">" : levels.joined(separator: ".")
    }

    func refusal(route: UnsafeRawBufferPointer, bodyBytes: Int) -> BusRefusal? {
        guard bodyBytes + Self.headerBytes <= payloadMax else {
            return BusRefusal(
                reason: "its message has \(bodyBytes) bytes and a header; the server's max_payload is \(payloadMax)",
                isTooLarge: true)
        }
        // A blank or a line end would let a value write commands. The server ends a connection at a very long line.
        var (previous, isValid): (UInt8, Bool) = (UInt8(ascii: "."), route.count <= 1024)
        for byte in route {
            let isSign: Bool = byte == UInt8(ascii: "*") || byte == UInt8(ascii: ">")
            if byte <= 0x20 || isSign || byte == previous && byte == UInt8(ascii: ".") { isValid = false }
            previous = byte
        }
        if isValid, previous != UInt8(ascii: "."), !route.starts(with: "$JS.".utf8), !route.starts(with: "$SYS.".utf8) {
            return nil
        }
        return BusRefusal(
            reason:
                "\"\(String(decoding: route.prefix(200), as: UTF8.self))\" cannot be a NATS subject: it has an empty part, a blank, * or >, is too long, or is the server's own"
        )
    }

    func send(
        _ body: UnsafeRawBufferPointer, route: UnsafeRawBufferPointer, id: UnsafeRawBufferPointer, isRemoved: Bool
    )
        throws(ConnectorError)
    {
        if open == 0 { subjects.removeAll(keepingCapacity: true) }
        subjects.append(contentsOf: route)
        subjects.append(0)
        var message: OpaquePointer?
        try link.check(
            natsMsg_Create(
                &message, route.assumingMemoryBound(to: CChar.self).baseAddress, link.inbox,
                body.assumingMemoryBound(to: CChar.self).baseAddress, Int32(body.count)))
        defer { natsMsg_Destroy(message) }
        try link.check(natsMsgHeader_Set(message, "Nats-Msg-Id", id.assumingMemoryBound(to: CChar.self).baseAddress))
        try link.check(natsConnection_PublishMsg(link.connection, message))
        open += 1
    }

    func confirm() throws(ConnectorError) {
        var deadline: BrokerDeadline = BrokerDeadline()
        var problem = FieldPath("error")
        var sequence = FieldPath("seq")
        while open > 0 {
            let answer: OpaquePointer?
            do {
                answer = try link.next(
                    within: BrokerDeadline.pollMilliseconds,
                    unheard: "no stream takes the subject \"\(pattern)\": create one")
            } catch {
                throw error.isMissing ? strayRow() ?? error : error
            }
            guard let answer else {
                try deadline.check("no NATS stream has confirmed the messages")
                continue
            }
            defer { natsMsg_Destroy(answer) }
            let body: UnsafeRawBufferPointer = NATSLink.body(answer)
            if let error: [UInt8] = problem.find(in: body).map({ Array($0) }) {
                blamesMessage = FieldPath.integer("err_code", in: error) == Self.tooLarge
                throw link.failure("a message is refused: \(FieldPath.text("description", in: error) ?? "")")
            }
            // Other subscribers may answer, too.
            guard sequence.find(in: body) != nil else { continue }
            open -= 1
            deadline.renew()
        }
    }

    /// Finds a sent subject that no stream takes. A row is to blame only if some stream takes the sink's other
    /// subjects.
    private func strayRow() -> ConnectorError? {
        do { try look(at: pattern) } catch { return nil }
        for subject in Set(subjects.split(separator: 0)) {
            do { try look(at: String(decoding: subject, as: UTF8.self)) } catch {
                blamesMessage = error.isMissing
                return error
            }
        }
        return nil
    }

    func look(at route: String?) throws(ConnectorError) {
        guard let route,
            let answer: [UInt8] = try link.ask("STREAM.NAMES", "{\"subject\":\(JSONFormat.quoted(route))}"),
            FieldPath.text("streams.0", in: answer) == nil
        else { return }
        throw link.failure("no stream takes the subject \"\(route)\": create one", isMissing: true)
    }

    /// The library sends heartbeats by itself.
    func keepAlive() throws(ConnectorError) {
        guard !natsConnection_IsClosed(link.connection) else { throw link.failure("the connection is closed") }
    }
}
