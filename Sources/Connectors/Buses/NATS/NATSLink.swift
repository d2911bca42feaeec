internal import Actors
internal import CNats
internal import Dataflow

/// A connection to a NATS server, with one inbox for answers. It wraps the C library for the consumer and the
/// publisher. Use an instance from one thread only.
///
/// The link does not reconnect by itself, because messages in flight would be lost unnoticed.
final class NATSLink {
    private(set) var connection: OpaquePointer?
    private var subscription: OpaquePointer?
    /// The subject of answers that ``next(within:)`` reads.
    let inbox: String = "_INBOX.\(String(UInt128.random(in: 0...UInt128.max), radix: 36))"
    private let address: String
    /// The prefix of the subjects for JetStream's requests.
    let api: String
    private var credentials: SecretFile?

    /// JetStream's error codes.
    static let (noConsumer, noMessage, noStream): (Int64, Int64, Int64) = (10_014, 10_037, 10_059)

    init(_ access: BrokerAccess) throws(ConnectorError) {
        (address, api) = (access.address, access.options.text("domain").map { "$JS.\($0).API" } ?? "$JS.API")
        var options: OpaquePointer?
        try check(natsOptions_Create(&options))
        defer { natsOptions_Destroy(options) }
        let milliseconds: Int64 = BrokerAccess.timeout.components.seconds * 1000
        let host: String = access.target.contains(":") ? "[\(access.target)]" : access.target
        try check(natsOptions_SetURL(options, "nats://\(host):\(access.port)"))
        natsOptions_SetName(options, "dataprism")
        natsOptions_SetAllowReconnect(options, false)
        natsOptions_SetTimeout(options, milliseconds)
        natsOptions_SetWriteDeadline(options, milliseconds)
        natsOptions_SetPingInterval(options, milliseconds / 2)
        natsOptions_SetFailRequestsOnDisconnect(options, true)
        // The library would print asynchronous errors. They are read from the connection when an answer fails to come.
        natsOptions_SetErrorHandler(options, { _, _, _, _ in }, nil)
        try logIn(access, options)
        let status: natsStatus = natsConnection_Connect(&connection, options)
        guard status != NATS_NO_SERVER else { throw failure(BrokerAccess.unreachable) }
        try check(status)
        try check(natsConnection_SubscribeSync(&subscription, connection, inbox))
        // The inbox needs no limit, because the server sends no more messages than were requested.
        try check(natsSubscription_SetPendingLimits(subscription, -1, -1))
    }

    private func logIn(_ access: BrokerAccess, _ options: OpaquePointer?) throws(ConnectorError) {
        if let user: String = access.user {
            try check(natsOptions_SetUserInfo(options, user, try access.secret("password")))
        }
        if let token: String = try access.secret("token") { try check(natsOptions_SetToken(options, token)) }
        credentials = try access.file("credentials")
        if let credentials { try check(natsOptions_SetUserCredentialsFromFiles(options, credentials.path, nil)) }
        guard access.usesTLS else { return }
        try check(natsOptions_SetSecure(options, true))
        try check(natsOptions_SetExpectedHostname(options, access.host))
        if let authorities: String = try access.secret("ssl_ca_pem") {
            try check(natsOptions_SetCATrustedCertificates(options, authorities))
        }
        if let certificate: String = try access.secret("ssl_certificate_pem") {
            try check(natsOptions_SetCertificatesChain(options, certificate, try access.secret("ssl_key_pem")))
        }
    }

    deinit {
        natsSubscription_Destroy(subscription)
        natsConnection_Destroy(connection)
    }

    func failure(_ reason: String, isFinal: Bool = false, isMissing: Bool = false) -> ConnectorError {
        ConnectorError("NATS server \(address): \(reason)", isFinal: isFinal, isMissing: isMissing)
    }

    /// What the server has last complained of, such as a missing right.
    var complaint: String? {
        var text: UnsafePointer<CChar>?
        guard connection != nil, natsConnection_GetLastError(connection, &text) != NATS_OK else { return nil }
        return text.map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }

    func check(_ status: natsStatus) throws(ConnectorError) {
        guard status != NATS_OK else { return }
        var last: natsStatus = NATS_OK
        // Such as "(conn.c:2014): No server available for connection".
        let said: Substring? = nats_GetLastError(&last).flatMap { String(cString: $0).split(separator: "): ").last }
        let own: String? = last == status ? said.map(String.init) : nil
        throw failure(complaint ?? own ?? String(cString: natsStatus_GetText(status)))
    }

    /// The next message of the inbox, which the caller destroys. nil if none comes in time.
    ///
    /// - Parameter unheard: what it means if nobody listens to the subject of the request.
    func next(within milliseconds: Int32, unheard: @autoclosure () -> String) throws(ConnectorError) -> OpaquePointer? {
        var message: OpaquePointer?
        let status: natsStatus = natsSubscription_NextMsg(&message, subscription, Int64(milliseconds))
        guard status != NATS_NO_RESPONDERS else { throw failure(unheard(), isMissing: true) }
        guard status == NATS_TIMEOUT else {
            try check(status)
            return message
        }
        if let complaint { throw failure(complaint) }
        return nil
    }

    /// Sends a request to JetStream's API, and returns the JSON answer. Returns nil if the answer is an error whose
    /// code is in `absent`.
    func ask(_ subject: String, _ body: String = "", absent: [Int64] = []) throws(ConnectorError) -> [UInt8]? {
        var reply: OpaquePointer?
        let status: natsStatus = natsConnection_RequestString(&reply, connection, "\(api).\(subject)", body, 5000)
        guard status != NATS_NO_RESPONDERS else { throw failure("JetStream is not enabled for this account") }
        try check(status)
        defer { natsMsg_Destroy(reply) }
        let answer: [UInt8] = Array(Self.body(reply))
        guard let problem: String = FieldPath.text("error.description", in: answer) else { return answer }
        guard absent.contains(FieldPath.integer("error.err_code", in: answer) ?? 0) else {
            throw failure("\(subject): \(problem)")
        }
        return nil
    }

    static func body(_ message: OpaquePointer?) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: natsMsg_GetData(message), count: Int(natsMsg_GetDataLength(message)))
    }

    static func header(_ name: String, of message: OpaquePointer?) -> String? {
        var value: UnsafePointer<CChar>?
        return natsMsgHeader_Get(message, name, &value) == NATS_OK ? value.map { String(cString: $0) } : nil
    }
}
