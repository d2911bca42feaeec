internal import Actors
internal import CMosquitto
internal import Glibc

/// Receives MQTT messages with QoS 1 for a ``BusSource``. It uses a session that the broker keeps while the source is
/// away, and reports possibly lost messages if the broker has forgotten that session. It also ends the subscriptions
/// that the user has removed, and skips retained messages that the broker sends a second time.
final class MQTTConsumer: BusConsumer {
    private let link: MQTTLink
    private let messages: BusMessages
    private let batchMax: Int
    /// Whether the session has already received its retained messages. MQTT 3.1.1 sends them again for each connection.
    private var hasRetained: Bool
    private var skipsRetained: Bool
    private let filters: [String]
    /// The filters that the session had before, and those of them that the source no longer has.
    private let former: [String]
    private let dropped: [String]

    /// The backlog is unknown, because MQTT does not say how many messages wait.
    let backlog: Int64? = nil
    /// The state that the source stores: whether the retained messages have come, and the session's filters, because
    /// the broker does not tell which filters a session has.
    var position: [UInt8] {
        [hasRetained ? 2 : 1] + Array((link.hasAllAnswers ? filters : filters + dropped).joined(separator: "\0").utf8)
    }

    init(_ link: MQTTLink, filters: [String], at position: [UInt8]?, window: Int, into messages: BusMessages)
        throws(ConnectorError)
    {
        (self.link, self.messages, batchMax) = (link, messages, window)
        (hasRetained, skipsRetained) = (position?.first == 2, position?.first == 2)
        let known: [String] = (position ?? []).dropFirst().split(separator: 0).map {
            String(decoding: $0, as: UTF8.self)
        }
        (self.filters, former, dropped) = (
            filters, known.isEmpty ? filters : known, known.filter { !filters.contains($0) }
        )
        link.onMessage = { [unowned self] in add($0, $1) }
        for filter in filters { try link.subscribe(filter) }
        for filter in dropped { try link.unsubscribe(filter) }
        try link.awaitAnswers { messages.count == 0 }
        guard link.hadSession == false, position != nil else { return }
        (hasRetained, skipsRetained) = (false, false)
        messages.addGap(
            "the MQTT broker has forgotten the source's session, so messages may be missing. It needs persistence, and a longer session_expiry than the source is away"
        )
    }

    func receive() throws(ConnectorError) {
        let hasRead: Bool = try link.read(within: messages.count == 0 ? BrokerDeadline.pollMilliseconds : 0)
        if !hasRead, messages.count == 0 { hasRetained = true }
        while messages.count < batchMax, !messages.isFull, try link.read(within: 0) {}
    }

    func acknowledge() throws(ConnectorError) { try link.flush() }

    private func add(_ message: mosquitto_message, _ properties: OpaquePointer?) {
        if message.retain, skipsRetained, link.hadSession == true,
            former.contains(where: { MQTTBus.overlap($0, String(cString: message.topic)) })
        {
            return
        }
        if properties != nil, messages.wantsHeaders { addHeaders(properties) }
        messages.add(
            BusMessage(
                body: UnsafeRawBufferPointer(start: message.payload, count: Int(message.payloadlen)),
                route: UnsafeRawBufferPointer(cString: message.topic)))
    }

    private func addHeaders(_ properties: OpaquePointer?) {
        var (next, skipsFirst): (OpaquePointer?, Bool) = (properties, false)
        while true {
            var (name, value): (UnsafeMutablePointer<CChar>?, UnsafeMutablePointer<CChar>?) = (nil, nil)
            next = mosquitto_property_read_string_pair(
                next, Int32(MQTT_PROP_USER_PROPERTY.rawValue), &name, &value, skipsFirst)
            guard next != nil else { return }
            messages.header(UnsafeRawBufferPointer(cString: name), UnsafeRawBufferPointer(cString: value))
            free(name)
            free(value)
            skipsFirst = true
        }
    }
}
