internal import Actors
internal import Dataflow
internal import Glibc

/// The address of a message broker and the settings for logging in, which the connectors for AMQP, MQTT and NATS share.
/// This type declares and checks these options, looks up their secrets, and connects only to the addresses that the
/// node's settings allow.
struct BrokerAccess: Sendable {
    let host: String
    let port: Int
    let user: String?
    let usesTLS: Bool
    let options: OptionValues
    private let outbound: OutboundAccess
    /// The address that the client library connects to. It is valid within ``connect(_:)``.
    private(set) var target: String

    /// How long a broker may take for an answer, and how long it may be silent before it counts as gone.
    static let timeout: Duration = .seconds(15)

    static func options(port: Int, tlsPort: Int) -> [ConnectorOption] {
        [
            ConnectorOption("host", .address, "The server's name or address.", example: "host = 'localhost'"),
            ConnectorOption(
                "port", .integer(1...65_535),
                "The server's port. By default \(port)" + (port == tlsPort ? "." : ", or \(tlsPort) with TLS.")),
            ConnectorOption("user", .text, "The user to log in as.").inPlace,
            ConnectorOption("password", .secret, "Where the password is.").inPlace,
            ConnectorOption(
                "tls", .boolean, "Whether to use TLS. The server's certificate must fit `host`.", standard: "false"
            ).inPlace,
            ConnectorOption(
                "ssl_ca_pem", .secret,
                "Where the authorities are that sign the server's certificate. By default, the system's are used."
            ).inPlace,
            ConnectorOption("ssl_certificate_pem", .secret, "Where this client's certificate is.").inPlace,
            ConnectorOption("ssl_key_pem", .secret, "Where this client's private key is.").inPlace,
        ]
    }

    static func check(_ options: [String: String]) throws(OptionProblem) {
        if let host: String = options["host"], host.contains("/") || host.contains("@") || host.contains(" ") {
            throw OptionProblem(
                "option \"host\" must be only a name or an address",
                hint: "The rest has options of its own: port, user, password and tls.", option: "host")
        }
        let given: [String] = ["ssl_ca_pem", "ssl_certificate_pem", "ssl_key_pem"].filter { options[$0] != nil }
        if let name: String = given.first, options["tls"] != "true" {
            throw OptionProblem("option \"\(name)\" needs tls = 'true'", option: name)
        }
        guard given.contains("ssl_certificate_pem") == given.contains("ssl_key_pem") else {
            throw OptionProblem("the options \"ssl_certificate_pem\" and \"ssl_key_pem\" need each other")
        }
    }

    init(_ options: OptionValues, _ outbound: OutboundAccess, port: Int, tlsPort: Int) throws(OptionError) {
        self.options = options
        self.outbound = outbound
        (host, user, usesTLS) = (try options.required("host"), options.text("user"), options.isOn("tls"))
        self.port = try options.integer("port").map { Int($0) } ?? (usesTLS ? tlsPort : port)
        target = host
    }

    /// How the errors of a server that is not there begin.
    static let unreachable: String = "cannot connect"

    /// Calls `open` with each address of the host that the node may reach, until one accepts the connection. With TLS,
    /// the client library gets the host's name instead, because it must check the certificate against that name.
    func connect<Link>(_ open: (BrokerAccess) async throws(ConnectorError) -> Link) async throws(ConnectorError) -> Link
    {
        let addresses: [String] = try await outbound.addresses(of: host, port: port)
        var access: BrokerAccess = self
        if usesTLS { return try await open(access) }
        for address in addresses.dropLast() {
            access.target = address
            do throws(ConnectorError) {
                return try await open(access)
            } catch {
                guard error.message.contains(Self.unreachable) else { throw error }
            }
        }
        access.target = addresses.last ?? host
        return try await open(access)
    }

    var address: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// Returns the present value of the secret that `option` names.
    func secret(_ option: String) throws(ConnectorError) -> String? {
        guard let reference: String = options.text(option) else { return nil }
        do throws(ConnectorError) {
            return try outbound.secrets.value(reference)
        } catch {
            throw ConnectorError("option \"\(option)\": \(error.message)")
        }
    }

    /// Provides the secret that `option` names as a file, for a library that reads secrets only from files.
    func file(_ option: String) throws(ConnectorError) -> SecretFile? {
        try secret(option).map { (text) throws(ConnectorError) in try SecretFile(text) }
    }
}

/// A secret as a file in memory. It has no name that another user could open, and lasts as long as this object.
final class SecretFile {
    private let descriptor: Int32

    var path: String { "/proc/self/fd/\(descriptor)" }

    init(_ text: String) throws(ConnectorError) {
        let name: String = "/dataprism-\(UInt64.random(in: 0...UInt64.max))"
        descriptor = shm_open(name, O_RDWR | O_CREAT | O_EXCL, 0o600)
        guard descriptor >= 0, shm_unlink(name) == 0,
            write(descriptor, text + "\n", text.utf8.count + 1) == text.utf8.count + 1
        else { throw ConnectorError("cannot keep a secret in /dev/shm: \(String(cString: strerror(errno)))") }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }
}
