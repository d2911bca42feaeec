internal import CRdkafka
internal import Glibc

/// How to reach a Kafka cluster: its brokers, and the properties that the user gives for the client library librdkafka.
/// The type checks those properties, reads secrets from variables and files, and builds each client's configuration.
///
/// Properties may hold secrets, so no text about these settings shows a value.
package struct KafkaSettings: Sendable, Hashable {
    /// `host:port` of each broker, separated by commas.
    package var brokers: String
    /// Properties by their names in librdkafka. With `env:NAME` or `file:PATH`, the value is in a variable or a file.
    package var properties: [String: String]
    /// Further properties, whose values are taken literally.
    package var values: [String: String]
    /// Limits the brokers that a client may connect to. With nil, all are allowed.
    package var filter: BrokerFilter?

    package init(brokers: String, properties: [String: String] = [:], values: [String: String] = [:]) {
        self.brokers = brokers
        self.properties = properties
        self.values = values
    }

    /// Asks the brokers for the name that their cluster has given itself.
    package func clusterID() async throws(LogError) -> String {
        let metadataClient = try KafkaConsumer(self)
        let answer: Result<String, LogError>
        do throws(LogError) { answer = .success(try await metadataClient.clusterID()) } catch {
            answer = .failure(error)
        }
        await metadataClient.close()
        return try answer.get()
    }

    /// Longer files of secrets are refused.
    private static let fileBytesMax = 65_536

    /// Fails if librdkafka does not know a property, refuses its value, or would ignore it.
    func check() throws(LogError) {
        rd_kafka_conf_destroy(try configuration(defaults: [:], fixed: [:]))
        for (name, value) in properties.sorted(by: <) where Self.settled[name]?.contains(value) == false {
            throw LogError(
                .nameInvalid,
                "the property \"\(name)\" would have no effect, because Dataprism decides that. Leave it out")
        }
        guard let idle = Self.idleProperty(among: properties) else { return }
        throw LogError(
            .nameInvalid, "the property \"\(idle.name)\" would have no effect unless \(idle.needs) is \(idle.values)")
    }

    /// The properties that Dataprism decides itself, each with the values that a user may still give because they mean
    /// the same.
    private static let settled: [String: [String]] = [
        "bootstrap.servers": [], "metadata.broker.list": [], "transactional.id": [], "group.id": [],
        "acks": ["all", "-1"],
        "request.required.acks": ["all", "-1"], "enable.idempotence": ["true"], "isolation.level": ["read_committed"],
        "enable.auto.commit": ["false"],
    ]

    /// Finds a property for log-in or TLS that librdkafka would ignore, and the other property that it needs.
    package static func idleProperty(among properties: [String: String]) -> (
        name: String, needs: String, values: String
    )? {
        func lacks(_ value: String?, _ words: String...) -> Bool {
            !(words + ["env:", "file:"]).contains { value?.lowercased().contains($0) == true }
        }
        for name in properties.keys.sorted() {
            if name.hasPrefix("sasl."), lacks(properties["security.protocol"], "sasl") {
                return (name, "security.protocol", "sasl_ssl or sasl_plaintext")
            }
            if name.hasPrefix("ssl."), lacks(properties["security.protocol"], "ssl") {
                return (name, "security.protocol", "ssl or sasl_ssl")
            }
            if name.hasPrefix("sasl.oauthbearer."),
                lacks(properties["sasl.mechanism"] ?? properties["sasl.mechanisms"], "oauthbearer")
            {
                return (name, "sasl.mechanism", "OAUTHBEARER")
            }
        }
        return nil
    }

    /// The properties of one client. The user's properties override `defaults`, but not `fixed`.
    func configuration(defaults: [String: String], fixed: [String: String]) throws(LogError) -> OpaquePointer {
        guard let configuration = rd_kafka_conf_new() else { throw LogError(.storage, "no memory for a Kafka client") }
        var values = Self.common.merging(defaults) { $1 }
        // A limit for requests must fit the one for transactions. librdkafka takes care of that, unless it is set.
        if fixed["transactional.id"] != nil { values["socket.timeout.ms"] = nil }
        do throws(LogError) {
            for (name, value) in properties { values[name] = try Self.resolve(name, value) }
            values.merge(self.values) { $1 }
            values.merge(fixed) { $1 }
            values["bootstrap.servers"] = brokers
            // The bundled library would look for the authorities of a token's provider only where its makers' system has them.
            if values["https.ca.location"] == nil, values["https.ca.pem"] == nil,
                values["sasl.oauthbearer.token.endpoint.url"] != nil
            {
                values["https.ca.location"] = Authorities.system
            }
            KafkaTokens.prepare(configuration, &values)
            for (name, value) in values.sorted(by: { $0.key < $1.key }) {
                switch rd_kafka_conf_set(configuration, name, value, nil, 0) {
                case RD_KAFKA_CONF_OK: continue
                case RD_KAFKA_CONF_UNKNOWN:
                    // Dataprism's own properties are only refinements, so one that this version of librdkafka lacks is
                    // skipped.
                    guard properties[name] != nil || self.values[name] != nil else { continue }
                    throw LogError(.nameInvalid, "librdkafka has no property \"\(name)\"")
                default:
                    throw LogError(.nameInvalid, "librdkafka refuses the value of the property \"\(name)\"")
                }
            }
        } catch {
            rd_kafka_conf_destroy(configuration)
            throw error
        }
        return configuration
    }

    /// For every client: a returning broker is found within a second, and only Dataprism creates topics.
    private static let common = [
        "log.thread.name": "false",
        "client.id": "dataprism", "reconnect.backoff.ms": "50", "reconnect.backoff.max.ms": "1000",
        "socket.connection.setup.timeout.ms": "5000", "socket.timeout.ms": "10000",
        "socket.keepalive.enable": "true", "socket.nagle.disable": "true", "allow.auto.create.topics": "false",
    ]

    private static func resolve(_ name: String, _ value: String) throws(LogError) -> String {
        if value.hasPrefix("env:") {
            let variable = String(value.dropFirst(4))
            guard let found = getenv(variable) else {
                throw LogError(.nameInvalid, "\(name): the environment has no variable \(variable)")
            }
            return String(cString: found)
        }
        guard value.hasPrefix("file:") else { return value }
        let path = String(value.dropFirst(5))
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        defer { if descriptor >= 0 { close(descriptor) } }
        var bytes = [UInt8](repeating: 0, count: fileBytesMax + 1)
        let count = descriptor < 0 ? -1 : read(descriptor, &bytes, bytes.count)
        guard count >= 0, count <= fileBytesMax else {
            let reason = count < 0 ? String(cString: strerror(errno)) : "it has more than \(fileBytesMax) bytes"
            throw LogError(.nameInvalid, "\(name): cannot read \(path): \(reason)")
        }
        var text = String(decoding: bytes.prefix(count), as: UTF8.self)
        while text.last?.isNewline == true { text.removeLast() }
        return text
    }
}

extension KafkaSettings: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    package var description: String { brokers }
    package var debugDescription: String { brokers }
    package var customMirror: Mirror { Mirror(self, children: ["brokers": brokers]) }
}
