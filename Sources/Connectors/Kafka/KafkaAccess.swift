internal import Foundation
internal import Actors
internal import Dataflow
internal import Log

/// The settings for connecting to a Kafka cluster, taken from the options of a source, sink or connection.
///
/// Users write these options in SQL, so they are not trusted. The type declares which options a statement may contain.
/// ``settings()`` turns them into a client's settings: it reads the secrets that they name, checks that connectors may
/// reach the brokers, and refuses the topics in which Dataprism keeps its own log.
struct KafkaAccess: Sendable {
    private let brokers: String
    /// The values of the settings, by option name.
    private let properties: [String: String]
    private let outbound: OutboundAccess
    /// The topic that will be read or written. nil if the options describe only a connection.
    private let topic: String?
    private let filter: BrokerFilter

    static let brokers = ConnectorOption(
        "brokers", .address, "The brokers of the Kafka cluster, separated by commas.",
        example: "brokers = 'localhost:9092'")

    /// The librdkafka properties that a statement may set, with `_` for each dot. The list is closed, because other
    /// properties run commands, load libraries, or reveal whether a file exists (`sasl.kerberos.kinit.cmd`,
    /// `plugin.library.paths`, `ssl.ca.location`).
    static let properties: [ConnectorOption] = [
        ConnectorOption(
            "security_protocol", .oneOf(["plaintext", "ssl", "sasl_plaintext", "sasl_ssl"]),
            "How to connect to the brokers.", standard: "plaintext"
        ).inPlace,
        ConnectorOption(
            "sasl_mechanism",
            .oneOf(["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", KafkaTokens.mechanism]), "How to log in."
        ).inPlace,
        ConnectorOption(
            "sasl_oauthbearer_token_endpoint_url", .address,
            "For `OAUTHBEARER`: where the OIDC provider gives out tokens."
        ).inPlace,
        ConnectorOption("sasl_oauthbearer_scope", .text, "The scope to ask it for.").inPlace,
        ConnectorOption(
            "sasl_oauthbearer_extensions", .text,
            "What to tell the brokers besides, such as `logicalCluster=…,identityPoolId=…`."
        ).inPlace,
        ConnectorOption(
            "sasl_username", .text, "The user to log in as, the id of an OIDC client, or that of an AWS key."
        ).inPlace,
        ConnectorOption("sasl_password", .secret, "Where its password or secret is.").inPlace,
        ConnectorOption(
            "ssl_ca_pem", .secret,
            "Where the authorities are that sign the brokers' certificates. By default, the system's are used."
        ).inPlace,
        ConnectorOption("ssl_certificate_pem", .secret, "Where this client's certificate is.").inPlace,
        ConnectorOption("ssl_key_pem", .secret, "Where this client's private key is.").inPlace,
        ConnectorOption("ssl_key_password", .secret, "Where the password of the private key is.").inPlace,
        ConnectorOption(
            "ssl_endpoint_identification_algorithm", .oneOf(["https", "none"]),
            "Whether the brokers' certificates must contain their host names.", standard: "https"
        ).inPlace,
        ConnectorOption("client_id", .text, "The name that this client gives the brokers.", standard: "dataprism")
            .inPlace,
        ConnectorOption("client_rack", .text, "Where this client is, so that it reads from brokers nearby.").inPlace,
    ]

    /// The options that apply only to writing.
    static let writing: [ConnectorOption] = [
        ConnectorOption(
            "compression_type", .oneOf(["none", "gzip", "snappy", "lz4", "zstd"]), "How records are compressed.",
            standard: "none"
        ).inPlace,
        ConnectorOption(
            "message_max_bytes", .integer(1_000...1_000_000_000),
            "The largest record, in bytes. The topic must allow it too: `max.message.bytes`.", standard: "1000000"
        ).inPlace,
    ]

    private static let all = properties + writing

    /// - Parameter table: the table that reads a topic. A sink's topic is among its options.
    init(_ options: OptionValues, _ outbound: OutboundAccess, of table: TableSchema? = nil) throws(OptionError) {
        brokers = try options.required("brokers")
        var properties: [String: String] = [:]
        for option in Self.all where options.text(option.name) != option.standard {
            properties[option.name] = options.text(option.name)
        }
        self.properties = properties
        self.outbound = outbound
        topic = table?.kafkaTopic ?? options.text("topic")
        filter = BrokerFilter { host, port, address in
            switch outbound.targets.isNamed(host, port: port) {
            case true: nil
            case false where outbound.targets.refusal(of: address) == nil: nil
            default:
                "the cluster names the broker \(host):\(port), which connectors may not reach: start the node with --post-to \(host), too"
            }
        }
    }

    @Sendable static func check(_ options: [String: String]) throws(OptionProblem) {
        var given: [String: String] = [:]
        for option in properties { given[option.name.replacing("_", with: ".")] = options[option.name] }
        guard let idle = KafkaSettings.idleProperty(among: given) else { return }
        let name: String = idle.name.replacing(".", with: "_")
        throw OptionProblem(
            "option \"\(name)\" would have no effect unless \(idle.needs.replacing(".", with: "_")) is \(idle.values)",
            option: name)
    }

    /// Returns the client's settings. Each call reads the secrets again.
    func settings() async throws(LogError) -> KafkaSettings {
        try await checkBrokers()
        var values: [String: String] = [:]
        for option in Self.all {
            guard var value = properties[option.name] else { continue }
            let name = option.name.replacing("_", with: ".")
            if case .secret = option.type {
                do throws(ConnectorError) {
                    value = try outbound.secrets.value(value)
                } catch {
                    throw LogError(.nameInvalid, "option \"\(option.name)\": \(error.message)")
                }
            }
            values[name] = value
        }
        if values["sasl.mechanism"] == KafkaTokens.mechanism {
            let places: [String] = brokers.split { $0 == "," || $0 == " " }.map { "kafka://" + $0 }
            let isLent: Bool = values["sasl.username"] == nil && places.allSatisfy(AmbientIdentity.isLent)
            guard values["sasl.password"]?.isEmpty == false || isLent,
                ![brokers, values["sasl.username"], values["sasl.password"]].contains(where: {
                    $0?.utf8.contains { $0 < 0x20 } == true
                })
            else {
                throw LogError(
                    .nameInvalid,
                    "\(KafkaTokens.mechanism) needs a key in sasl_username and sasl_password. Or \(AmbientIdentity.remedy(for: places.joined(separator: ",")))"
                )
            }
        }
        if values["sasl.mechanism"] == "OAUTHBEARER" {
            try await check(endpoint: values["sasl.oauthbearer.token.endpoint.url"] ?? "")
            values["sasl.oauthbearer.method"] = "oidc"
            values["sasl.oauthbearer.client.id"] = values["sasl.username"]
            values["sasl.oauthbearer.client.secret"] = values["sasl.password"]
        }
        var settings = KafkaSettings(brokers: brokers, values: values)
        settings.filter = filter
        if let topic, try await outbound.secrets.own?.isOfLog(topic, at: settings) == true {
            throw LogError(
                .nameInvalid,
                "the topic \"\(topic)\" belongs to the node's own log, which no connector may use: read or write its table instead"
            )
        }
        return settings
    }

    private func check(endpoint: String) async throws(LogError) {
        guard let url = URLComponents(string: endpoint), let host: String = url.host, url.user == nil,
            let port: Int = ["http": 80, "https": 443][url.scheme]
        else {
            throw LogError(.nameInvalid, "OAUTHBEARER needs an https:// address in sasl_oauthbearer_token_endpoint_url")
        }
        do throws(ConnectorError) { _ = try await outbound.addresses(of: host, port: url.port ?? port) } catch {
            throw LogError(.nameInvalid, error.message)
        }
    }

    /// Checks the brokers' addresses. Each is `[PROTOCOL://]HOST[:PORT]`, with brackets around an IPv6 address.
    private func checkBrokers() async throws(LogError) {
        for broker in brokers.split(whereSeparator: { $0 == "," || $0 == " " }) {
            let address: Substring =
                broker.firstRange(of: "://").map { broker[$0.upperBound...].prefix { $0 != "/" } } ?? broker
            var (name, port): (Substring, Int) = (address, 9092)
            if let colon: String.Index = address.lastIndex(of: ":"),
                address.firstIndex(of: ":") == colon || address[..<colon].hasSuffix("]")
            {
                (name, port) = (address[..<colon], Int(address[colon...].dropFirst()) ?? port)
            }
            let host: String = name.isEmpty ? "localhost" : String(name.filter { $0 != "[" && $0 != "]" })
            // A broker whose name does not resolve is skipped, because one broker of the list may be gone.
            if outbound.targets.isNamed(host, port: port) == false, await HostAddress.all(of: host).isEmpty { continue }
            do throws(ConnectorError) { _ = try await outbound.addresses(of: host, port: port) } catch {
                throw LogError(.nameInvalid, error.message)
            }
        }
    }
}
