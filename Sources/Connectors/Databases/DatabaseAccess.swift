internal import Actors
internal import Dataflow

/// The address of a database server and the settings for logging in, taken from a connector's options. Sources and
/// sinks open their sessions with ``connect()``.
struct DatabaseAccess: Sendable {
    enum Security: String, Sendable, CaseIterable { case disable, prefer, require, verify = "verify-full" }

    let kind: any (DatabaseSession & SendableMetatype).Type
    let host: String
    let port: Int
    let database: String
    let user: String
    let security: Security
    private let options: OptionValues
    private let outbound: OutboundAccess

    static func options(port: Int) -> [ConnectorOption] {
        [
            ConnectorOption("host", .address, "The server's name or address.", example: "host = 'db'"),
            ConnectorOption("port", .integer(1...65_535), "Its port.", standard: "\(port)"),
            ConnectorOption("database", .text, "The database.", example: "database = 'shop'"),
            ConnectorOption("user", .text, "The user to log in as.", example: "user = 'cdc'").inPlace,
            ConnectorOption("password", .secret, "Where the password is.").inPlace,
            ConnectorOption(
                "sslmode", .oneOf(Security.allCases.map(\.rawValue)),
                "Whether to use TLS. Only `verify-full` checks the server's certificate. That is the default, "
                    + "but for `localhost` and other loopback addresses without an `ssl_ca_pem` it is `prefer`."
            ).inPlace,
            ConnectorOption(
                "ssl_ca_pem", .secret,
                "Where the authorities are that sign the server's certificate. By default, the system's are used."
            ).inPlace,
            ConnectorOption("ssl_certificate_pem", .secret, "Where this client's certificate is.").inPlace,
            ConnectorOption("ssl_key_pem", .secret, "Where this client's private key is.").inPlace,
        ]
    }

    init(_ kind: any (DatabaseSession & SendableMetatype).Type, _ options: OptionValues, _ outbound: OutboundAccess)
        throws(OptionError)
    {
        self.kind = kind
        self.options = options
        self.outbound = outbound
        (host, database) = (try options.required("host"), try options.required("database"))
        (user, port) = (try options.required("user"), Int(try options.integer("port") ?? Int64(kind.product.port)))
        security =
            options.text("sslmode").flatMap(Security.init) ?? (options.text("ssl_ca_pem") == nil ? .prefer : .verify)
    }

    /// The PostgreSQL publication that the user has named, or nil if Dataprism manages the publications.
    var publication: String? { options.text("publication") }

    /// Opens a session. The call blocks, so make it on a ``DedicatedThread``.
    func connect() async throws(ConnectorError) -> any DatabaseSession { try kind.init(self, hosts: await hosts()) }

    func hosts() async throws(ConnectorError) -> [String] {
        // The client libraries would read any other text as a list of hosts, or as a socket on the node's own machine.
        guard host.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || ".-_:".contains($0)) }) else {
            // It may be a URL with a password, so it is not shown.
            throw ConnectorError(
                "the option host must be one name or address, without a scheme, a user or a path", isFinal: true)
        }
        return try await outbound.addresses(of: host, port: port)
    }

    func secret(_ option: String) throws(ConnectorError) -> String? {
        guard let reference: String = options.text(option) else { return nil }
        return try outbound.secrets.value(reference)
    }

    /// Provides the secret that `option` names as a file, for a library that reads secrets only from files.
    func file(_ option: String) throws(ConnectorError) -> SecretFile? {
        guard let text: String = try secret(option) else { return nil }
        return try SecretFile(text)
    }

    /// Makes an error for a failure of the server or of the network. Its message names the server.
    func failure(_ message: String) -> ConnectorError {
        var line: String = message.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        if security == .verify, Self.certificateFaults.contains(where: line.lowercased().contains) {
            line +=
                ". The server must show a certificate for \"\(host)\" from a known authority: name yours in ssl_ca_pem. "
                + "On a network that you trust, sslmode = 'require' encrypts without that check, and 'disable' does neither"
        }
        return Task.isCancelled ? .cancelled : ConnectorError("\(kind.product.name) at \(host):\(port): \(line)")
    }

    /// What the client libraries say if a server has no TLS, or its certificate fails the check.
    private static let certificateFaults: [String] = [
        "certificate", "not support ssl", "ssl is required", "has no tls",
    ]

    static let connectTimeout: Duration = .seconds(10)
    /// How long a statement may go without a byte of its answer.
    static let silenceMax: Duration = .seconds(600)
    /// How long a stream may be silent. Its server sends heartbeats.
    static let streamSilenceMax: Duration = .seconds(60)
}

/// A session with a thread of its own. It connects when it is needed, and anew after an error.
// SAFETY: only the thread uses `session`, for one call at a time.
final class DatabaseLink: @unchecked Sendable {
    private let access: DatabaseAccess
    private let thread = DedicatedThread()
    private var session: (any DatabaseSession)?

    init(_ access: DatabaseAccess) { self.access = access }

    func run<Value: Sendable>(
        _ body: @escaping @Sendable (any DatabaseSession) async throws(ConnectorError) -> Value
    ) async throws(ConnectorError) -> Value {
        try await thread.run { [self] () async throws(ConnectorError) in
            let used: any DatabaseSession
            if let open: any DatabaseSession = session.take() { used = open } else { used = try await access.connect() }
            let value: Value = try await body(used)
            session = used
            return value
        }
    }
}
