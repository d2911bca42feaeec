internal import Actors
internal import CMosquitto
internal import Dataflow

/// Publishes a ``BusSink``'s messages to an MQTT broker with QoS 1. With MQTT 5, each message has its id as the user
/// property `message_id`.
final class MQTTPublisher: BusPublisher {
    private let link: MQTTLink
    private let retains: Bool
    /// The number of messages that were sent and are not confirmed yet.
    private var open: Int = 0
    /// The first reason for which the broker has refused a message.
    private var refused: Int32?
    private(set) var blamesMessage: Bool = false

    /// The most messages that may wait in the library, which searches all of them for each new message.
    private static let openMax: Int = 200

    init(_ access: BrokerAccess) throws(ConnectorError) {
        link = try MQTTLink(access, id: MQTTBus.passingID, window: Self.openMax)
        retains = access.options.isOn("retain")
        link.onConfirm = { [unowned self] reason in
            open -= 1
            if reason >= MQTTLink.failed { refused = refused ?? reason }
        }
        try link.awaitAnswers()
    }

    /// Looks for retained messages that a new sink would overwrite. Returns a description if the broker retains a
    /// message in a topic that the template can produce, and otherwise nil.
    static func retainedMessages(under route: RowTemplate, _ access: BrokerAccess) throws(ConnectorError) -> String? {
        let marked: [UInt8] = route.chunks.flatMap {
            if case .text(let text) = $0 { text } else { [UInt8(ascii: "+")] }
        }
        let levels = String(decoding: marked, as: UTF8.self).split(
            separator: "/", omittingEmptySubsequences: false
        )
        .map { $0.contains("+") ? "+" : $0 }.joined(separator: "/")
        // A template that is only a column gives the whole topic.
        let filter: String = route.chunks.count == 1 && !route.columns.isEmpty ? "#" : levels
        let link = try MQTTLink(access, id: MQTTBus.passingID)
        var isFound: Bool = false
        link.onMessage = { message, _ in isFound = isFound || message.retain && message.payloadlen > 0 }
        do throws(ConnectorError) {
            try link.subscribe(filter)
            try link.awaitAnswers { !isFound }
            // A broker sends retained messages right after it has accepted the subscription, and does not say when it
            // is done.
            let end: ContinuousClock.Instant = .now + .milliseconds(500)
            while !isFound, .now < end { _ = try link.read(within: 50) }
        } catch {
            guard link.hadSession != nil else { throw error }
            throw ConnectorError(
                "\(error.message). A new sink looks for retained messages of others, unless it has take_over = true")
        }
        return isFound ? "the MQTT broker \(access.address) retains messages in \(filter)" : nil
    }

    func refusal(route: UnsafeRawBufferPointer, bodyBytes: Int) -> BusRefusal? {
        let topic: UnsafePointer<CChar>? = route.assumingMemoryBound(to: CChar.self).baseAddress
        guard
            route.isEmpty || mosquitto_pub_topic_check(topic) != 0
                || mosquitto_validate_utf8(topic, Int32(route.count)) != 0
        else { return nil }
        return BusRefusal(
            reason:
                "\"\(String(decoding: route.prefix(200), as: UTF8.self))\" is no MQTT topic: it is empty, or has +, # or a control character"
        )
    }

    func send(
        _ body: UnsafeRawBufferPointer, route: UnsafeRawBufferPointer, id: UnsafeRawBufferPointer, isRemoved: Bool
    )
        throws(ConnectorError)
    {
        if open >= Self.openMax { try wait(untilOpen: Self.openMax / 2) }
        var properties: OpaquePointer?
        defer { mosquitto_property_free_all(&properties) }
        if link.isVersion5 {
            mosquitto_property_add_string_pair(
                &properties, Int32(MQTT_PROP_USER_PROPERTY.rawValue), "message_id",
                id.assumingMemoryBound(to: CChar.self).baseAddress)
        }
        // An empty message removes the retained one.
        let length: Int32 = retains && isRemoved ? 0 : Int32(clamping: body.count)
        let status: Int32 = mosquitto_publish_v5(
            link.handle, nil, route.assumingMemoryBound(to: CChar.self).baseAddress, length, body.baseAddress, 1,
            retains,
            properties)
        blamesMessage = status == MOSQ_ERR_OVERSIZE_PACKET.rawValue || status == MOSQ_ERR_PAYLOAD_SIZE.rawValue
        guard !blamesMessage else { throw link.failure("a message of \(body.count) bytes is too large") }
        try link.check(status)
        open += 1
    }

    func confirm() throws(ConnectorError) { try wait(untilOpen: 0) }

    private func wait(untilOpen rest: Int) throws(ConnectorError) {
        var deadline: BrokerDeadline = BrokerDeadline()
        while open > rest {
            try link.flush()
            try deadline.check("the MQTT broker has not confirmed the messages")
            if try link.read(within: BrokerDeadline.pollMilliseconds) { deadline.renew() }
            guard let refused else { continue }
            blamesMessage = [
                MQTT_RC_NOT_AUTHORIZED, MQTT_RC_TOPIC_NAME_INVALID, MQTT_RC_PAYLOAD_FORMAT_INVALID,
                MQTT_RC_PACKET_TOO_LARGE,
            ].contains { $0.rawValue == refused }
            throw link.failure("a message is refused: \(String(cString: mosquitto_reason_string(refused)))")
        }
    }

    func keepAlive() throws(ConnectorError) {
        while try link.read(within: 0) {}
        try link.flush()
    }
}
