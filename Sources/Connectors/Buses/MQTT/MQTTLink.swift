internal import Actors
internal import Log
internal import CMosquitto
internal import Dataflow
internal import Glibc

/// A connection to an MQTT broker. It wraps libmosquitto for ``MQTTConsumer`` and ``MQTTPublisher``: log-in, TLS,
/// subscriptions, reading and writing. Use an instance from one thread only.
///
/// A source must not acknowledge a message before it has stored the message, but libmosquitto makes the acknowledgement
/// as soon as it has read one. So the link tells the library that the program has threads, which makes it only queue
/// its outgoing packets. No acknowledgement then reaches the broker before ``flush()``.
final class MQTTLink {
    private(set) var handle: OpaquePointer?
    let isVersion5: Bool
    private let address: String
    /// Whether the broker still had the client's session. The value is nil until the broker has answered.
    private(set) var hadSession: Bool?
    /// `refusal` is the broker's reason for ending the connection, and `logged` is the error that the library has
    /// logged.
    private var refusal: String?
    private var logged: String?
    /// The subscriptions that the broker has not answered, by their packet's number.
    private var asked: [Int32: String] = [:]
    /// Whether the last read has brought a message or a confirm.
    private var hasCalled: Bool = false
    private var files: [SecretFile?] = []
    var onMessage: (mosquitto_message, _ properties: OpaquePointer?) -> Void = { _, _ in }
    var onConfirm: (_ reason: Int32) -> Void = { _ in }

    private static let library: Int32 = mosquitto_lib_init()
    /// Reason codes from here on are failures.
    static let failed: Int32 = 0x80

    /// Begins to connect. ``awaitAnswers(while:)`` ends that.
    ///
    /// - Parameter expiry: how many seconds the broker keeps the session. With 0, it also forgets an earlier one.
    /// - Parameter window: how many messages may be on their way in each direction.
    init(_ access: BrokerAccess, id: String, expiry: UInt32 = 0, window: Int = 200) throws(ConnectorError) {
        (isVersion5, address) = (access.options.text("version") == "5", access.address)
        try check(Self.library)
        handle = mosquitto_new(id, expiry == 0, Unmanaged.passUnretained(self).toOpaque())
        guard handle != nil else { throw failure("\"\(id)\" cannot be a client's id") }
        mosquitto_threaded_set(handle, true)
        mosquitto_int_option(handle, MOSQ_OPT_PROTOCOL_VERSION, isVersion5 ? MQTT_PROTOCOL_V5 : MQTT_PROTOCOL_V311)
        mosquitto_int_option(handle, MOSQ_OPT_RECEIVE_MAXIMUM, Int32(window))
        mosquitto_int_option(handle, MOSQ_OPT_SEND_MAXIMUM, Int32(window))
        mosquitto_int_option(handle, MOSQ_OPT_TCP_NODELAY, 1)
        listen()
        try check(mosquitto_username_pw_set(handle, access.user, try access.secret("password")))
        if access.usesTLS {
            files = [
                try access.file("ssl_ca_pem"), try access.file("ssl_certificate_pem"), try access.file("ssl_key_pem"),
            ]
            let authorities: String = files[0]?.path ?? Authorities.system
            try check(mosquitto_tls_set(handle, authorities, nil, files[1]?.path, files[2]?.path) { _, _, _, _ in 0 })
        }
        var properties: OpaquePointer?
        defer { mosquitto_property_free_all(&properties) }
        if isVersion5, expiry > 0 {
            mosquitto_property_add_int32(&properties, Int32(MQTT_PROP_SESSION_EXPIRY_INTERVAL.rawValue), expiry)
        }
        let seconds = Int32(BrokerAccess.timeout.components.seconds)
        let status: Int32 = mosquitto_connect_bind_v5(
            handle, access.target, Int32(access.port), seconds, nil, properties)
        guard status != MOSQ_ERR_ERRNO.rawValue else {
            throw failure("\(BrokerAccess.unreachable): \(String(cString: strerror(errno)))")
        }
        try check(status)
    }

    /// Destroying the client sends nothing, so unacknowledged messages stay unacknowledged.
    deinit { mosquitto_destroy(handle) }

    private static func link(_ pointer: UnsafeMutableRawPointer?) -> MQTTLink {
        Unmanaged<MQTTLink>.fromOpaque(pointer.unsafelyUnwrapped).takeUnretainedValue()
    }

    private func listen() {
        mosquitto_connect_v5_callback_set(handle) { _, own, code, flags, _ in
            let link: MQTTLink = MQTTLink.link(own)
            guard code != 0 else { return link.hadSession = flags & 1 != 0 }
            link.refusal = String(cString: code < 0x80 ? mosquitto_connack_string(code) : mosquitto_reason_string(code))
            if code == MQTT_RC_UNSUPPORTED_PROTOCOL_VERSION.rawValue { link.refusal?.append(". Set version = '3.1.1'") }
        }
        mosquitto_disconnect_v5_callback_set(handle) { _, own, code, _ in
            guard code >= 0x80, MQTTLink.link(own).refusal == nil else { return }
            MQTTLink.link(own).refusal = String(cString: mosquitto_reason_string(code))
        }
        mosquitto_subscribe_v5_callback_set(handle) { _, own, number, count, granted, _ in
            let link: MQTTLink = MQTTLink.link(own)
            let filter: String = link.asked.removeValue(forKey: number) ?? ""
            guard count > 0, let code: Int32 = granted?.pointee, code != 1 else { return }
            let reason: String = code == 0 ? "it gives only QoS 0" : String(cString: mosquitto_reason_string(code))
            link.refusal = "cannot subscribe to \"\(filter)\": \(code == 0x80 ? "the user may lack the right" : reason)"
        }
        mosquitto_unsubscribe_callback_set(handle) { _, own, number in MQTTLink.link(own).asked[number] = nil }
        mosquitto_message_v5_callback_set(handle) { _, own, message, properties in
            MQTTLink.link(own).hasCalled = true
            if let message { MQTTLink.link(own).onMessage(message.pointee, properties) }
        }
        mosquitto_publish_v5_callback_set(handle) { _, own, _, reason, _ in
            MQTTLink.link(own).hasCalled = true
            MQTTLink.link(own).onConfirm(reason)
        }
        // Only the library's log says why TLS has failed.
        mosquitto_log_callback_set(handle) { _, own, level, text in
            guard level == MOSQ_LOG_ERR, let text, MQTTLink.link(own).logged == nil else { return }
            MQTTLink.link(own).logged = String(cString: text)
        }
    }

    func failure(_ reason: String) -> ConnectorError { ConnectorError("MQTT broker \(address): \(reason)") }

    func check(_ status: Int32) throws(ConnectorError) {
        guard status != 0 || refusal != nil else { return }
        throw failure(refusal ?? logged ?? String(cString: mosquitto_strerror(status)))
    }

    /// Subscribes to `filter`. Call it before ``awaitAnswers(while:)``, because sending the request later could also
    /// acknowledge messages.
    func subscribe(_ filter: String) throws(ConnectorError) {
        var number: Int32 = 0
        let options: Int32 = isVersion5 ? Int32(MQTT_SUB_OPT_SEND_RETAIN_NEW.rawValue) : 0
        try check(mosquitto_subscribe_v5(handle, &number, filter, 1, options, nil))
        asked[number] = filter
    }

    /// Ends a subscription. The same rule about the time of the call applies as for ``subscribe(_:)``.
    func unsubscribe(_ filter: String) throws(ConnectorError) {
        var number: Int32 = 0
        try check(mosquitto_unsubscribe(handle, &number, filter))
        asked[number] = filter
    }

    var hasAllAnswers: Bool { asked.isEmpty }

    /// Waits until the broker has accepted the connection and the subscriptions.
    ///
    /// - Parameter isEmpty: whether no message has come. A message ends the wait, because it must be stored first.
    func awaitAnswers(while isEmpty: () -> Bool = { true }) throws(ConnectorError) {
        let deadline: BrokerDeadline = BrokerDeadline()
        while isEmpty(), hadSession == nil || !asked.isEmpty {
            try deadline.check("MQTT broker \(address) has not answered")
            try check(mosquitto_loop_write(handle, 1))
            _ = try read(within: 10)
        }
        // Logging ends here, because the library would otherwise format a text for each message.
        mosquitto_log_callback_set(handle, nil)
    }

    /// Reads a packet or a few. false if nothing has come within so many milliseconds.
    func read(within milliseconds: Int32) throws(ConnectorError) -> Bool {
        // The library also leaves EAGAIN after a message, when its pipe for waking threads is full.
        (errno, hasCalled) = (0, false)
        let status: Int32 = mosquitto_loop_read(handle, 1)
        let hasRead: Bool = errno != EAGAIN || hasCalled
        try check(status)
        guard !hasRead, milliseconds > 0 else { return hasRead }
        wait(for: POLLIN, milliseconds)
        return try read(within: 0)
    }

    /// Sends all that is queued, with a heartbeat if one is due.
    func flush() throws(ConnectorError) {
        try check(mosquitto_loop_misc(handle))
        guard mosquitto_want_write(handle) else { return }
        // The library writes each packet separately, so the socket is corked to send them together.
        cork(1)
        defer { cork(0) }
        let deadline: BrokerDeadline = BrokerDeadline()
        while true {
            try check(mosquitto_loop_write(handle, 1))
            guard mosquitto_want_write(handle) else { return }
            try deadline.check("MQTT broker \(address) has not accepted any data")
            wait(for: POLLOUT, BrokerDeadline.pollMilliseconds)
        }
    }

    /// Ends the connection in order. That acknowledges all messages.
    func disconnect() throws(ConnectorError) {
        try check(mosquitto_disconnect(handle))
        try check(mosquitto_loop_write(handle, 1))
    }

    private func cork(_ value: Int32) {
        var value: Int32 = value
        setsockopt(mosquitto_socket(handle), Int32(IPPROTO_TCP), TCP_CORK, &value, 4)
    }

    private func wait(for event: Int32, _ milliseconds: Int32) {
        var entry: pollfd = pollfd(fd: mosquitto_socket(handle), events: Int16(event), revents: 0)
        poll(&entry, 1, milliseconds)
    }
}
