internal import Actors
internal import Log
internal import CRabbitMQ
internal import Dataflow
internal import Glibc

/// A connection to an AMQP broker, with one channel. It wraps librabbitmq's log-in, TLS and error handling for the
/// consumer and the publisher. Use an instance from one thread only.
final class AMQPLink {
    let state: amqp_connection_state_t
    private let address: String
    private var isOpen: Bool = false
    /// The code with which the broker has closed the channel or the connection.
    private(set) var closeCode: UInt16?
    /// Why the broker takes no messages at present.
    private(set) var blocked: String?
    /// The texts that were given to the library.
    private var kept: [amqp_bytes_t] = []

    static let channel: amqp_channel_t = 1
    static let (notFound, failedCondition): (UInt16, UInt16) = (404, 406)

    init(_ access: BrokerAccess) throws(ConnectorError) {
        guard let state: amqp_connection_state_t = amqp_new_connection() else { throw ConnectorError("out of memory") }
        (self.state, address) = (state, access.address)
        var limit: timeval = timeval(tv_sec: Int(BrokerAccess.timeout.components.seconds), tv_usec: 0)
        let socket: OpaquePointer? = access.usesTLS ? try secureSocket(access) : amqp_tcp_socket_new(state)
        guard let socket else { throw failure("cannot make a socket") }
        let status: Int32 = amqp_socket_open_noblock(socket, access.target, Int32(access.port), &limit)
        guard status == 0 else {
            let isRefused: Bool = status == AMQP_STATUS_SOCKET_ERROR.rawValue
            throw failure(isRefused ? BrokerAccess.unreachable : String(cString: amqp_error_string2(status)))
        }
        amqp_set_rpc_timeout(state, &limit)
        try logIn(access)
        isOpen = true
        try call { amqp_channel_open(state, Self.channel) }
    }

    deinit {
        // The close waits for the broker's answer, because the broker might otherwise drop the last acknowledgements.
        var limit: timeval = timeval(tv_sec: 1, tv_usec: 0)
        amqp_set_rpc_timeout(state, &limit)
        if isOpen, blocked == nil { amqp_connection_close(state, AMQP_REPLY_SUCCESS) }
        amqp_destroy_connection(state)
        for bytes in kept { amqp_bytes_free(bytes) }
    }

    private func secureSocket(_ access: BrokerAccess) throws(ConnectorError) -> OpaquePointer? {
        guard let socket: OpaquePointer = amqp_ssl_socket_new(state) else { return nil }
        amqp_ssl_socket_expect(socket, access.host)
        let files: [SecretFile?] = [
            try access.file("ssl_ca_pem"), try access.file("ssl_certificate_pem"), try access.file("ssl_key_pem"),
        ]
        defer { withExtendedLifetime(files) {} }
        guard amqp_ssl_socket_set_cacert(socket, files[0]?.path ?? Authorities.system) == 0 else {
            throw failure("cannot read the authorities' certificates: set ssl_ca_pem to a PEM file")
        }
        if let certificate: SecretFile = files[1], let key: SecretFile = files[2] {
            // Without a password, OpenSSL would ask for one on the terminal.
            amqp_ssl_socket_set_key_passwd(socket, bytes("\0").bytes.assumingMemoryBound(to: CChar.self))
            guard amqp_ssl_socket_set_key(socket, certificate.path, key.path) == 0 else {
                throw failure("ssl_certificate_pem and ssl_key_pem are not a certificate and its key in PEM")
            }
        }
        return socket
    }

    private func logIn(_ access: BrokerAccess) throws(ConnectorError) {
        let hasCertificate: Bool = access.options.text("ssl_certificate_pem") != nil
        let password: String? = try access.secret("password") ?? (hasCertificate ? nil : "guest")
        var abilities: [amqp_table_entry_t] = ["consumer_cancel_notify", "connection.blocked"].map {
            amqp_table_entry_t(key: bytes($0), value: .init(kind: UInt8(ascii: "t"), value: .init(boolean: 1)))
        }
        let reply: amqp_rpc_reply_t = abilities.withUnsafeMutableBufferPointer { abilities in
            let table: amqp_table_t = amqp_table_t(num_entries: Int32(abilities.count), entries: abilities.baseAddress)
            var entries: [amqp_table_entry_t] = [
                .init(key: bytes("capabilities"), value: .init(kind: UInt8(ascii: "F"), value: .init(table: table))),
                .init(
                    key: bytes("connection_name"),
                    value: .init(kind: UInt8(ascii: "S"), value: .init(bytes: bytes("dataprism")))),
            ]
            return entries.withUnsafeMutableBufferPointer {
                var properties: amqp_table_t = amqp_table_t(num_entries: Int32($0.count), entries: $0.baseAddress)
                return amqp_log_in(
                    state, access.options.text("vhost") ?? "/", Int32(BrokerAccess.timeout.components.seconds),
                    &properties, access.user ?? "guest", password)
            }
        }
        try check(reply)
    }

    /// Copies a text into the library's representation. The copy lasts as long as the link.
    func bytes(_ text: String) -> amqp_bytes_t {
        var text: String = text
        let copy: amqp_bytes_t = text.withUTF8 { amqp_bytes_malloc_dup(amqp_bytes_t(UnsafeRawBufferPointer($0))) }
        kept.append(copy)
        return copy
    }

    func failure(_ reason: String) -> ConnectorError {
        ConnectorError("AMQP broker \(address): \(reason)", isMissing: closeCode == Self.notFound)
    }

    /// Makes a call that waits for the broker's answer.
    func call<Answer>(_ request: () -> Answer) throws(ConnectorError) {
        _ = request()
        try check(amqp_get_rpc_reply(state))
    }

    private func check(_ reply: amqp_rpc_reply_t) throws(ConnectorError) {
        guard reply.reply_type != AMQP_RESPONSE_NORMAL else { return }
        if reply.reply_type == AMQP_RESPONSE_SERVER_EXCEPTION { try handle(reply.reply) }
        try check(reply.library_error == 0 ? AMQP_STATUS_UNEXPECTED_STATE.rawValue : reply.library_error)
    }

    func check(_ status: Int32) throws(ConnectorError) {
        guard status != 0 else { return }
        isOpen = false
        throw failure(String(cString: amqp_error_string2(status)))
    }

    /// Reads the next frame, and also sends heartbeats. false if none comes within so many milliseconds.
    func read(_ frame: inout amqp_frame_t, within milliseconds: Int32) throws(ConnectorError) -> Bool {
        var limit: timeval = timeval(tv_sec: 0, tv_usec: Int(milliseconds) * 1000)
        let status: Int32 = amqp_simple_wait_frame_noblock(state, &frame, &limit)
        guard status != AMQP_STATUS_TIMEOUT.rawValue else { return false }
        try check(status)
        if frame.frame_type == AMQP_FRAME_METHOD { try handle(frame.payload.method) }
        return true
    }

    /// Lets the library free the frames that were read. They must not be used afterwards.
    func release() { amqp_maybe_release_buffers_on_channel(state, Self.channel) }

    private func handle(_ method: amqp_method_t) throws(ConnectorError) {
        switch method.id {
        case AMQP_CHANNEL_CLOSE_METHOD:
            let close: amqp_channel_close_t = method.decoded.load(as: amqp_channel_close_t.self)
            closeCode = close.reply_code
            throw failure(close.reply_text.text)
        case AMQP_CONNECTION_CLOSE_METHOD:
            let close: amqp_connection_close_t = method.decoded.load(as: amqp_connection_close_t.self)
            (closeCode, isOpen) = (close.reply_code, false)
            throw failure(close.reply_text.text)
        case AMQP_CONNECTION_BLOCKED_METHOD:
            blocked = method.decoded.load(as: amqp_connection_blocked_t.self).reason.text
        case AMQP_CONNECTION_UNBLOCKED_METHOD: blocked = nil
        default: break
        }
    }
}

extension amqp_bytes_t {
    init(_ buffer: UnsafeRawBufferPointer) {
        self.init(len: buffer.count, bytes: UnsafeMutableRawPointer(mutating: buffer.baseAddress))
    }

    var buffer: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: bytes, count: bytes == nil ? 0 : len) }
    var text: String { String(decoding: buffer, as: UTF8.self) }
}
