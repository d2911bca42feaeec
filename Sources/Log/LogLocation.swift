import Binary
internal import Glibc

// Dataprism keeps all records in its *log*, which is either a local SQLite file (the embedded log) or a set of Kafka
// topics. The operator chooses with the setting `--log`. `LogLocation` parses that setting and opens the log. The
// result is a `StoredLog`: a protocol that adds administration, such as listing and deleting unused topics, to the
// reading and writing of `EventLog`.

/// An ``EventLog`` in lasting storage, with the operations that administer its topics and writers.
package protocol StoredLog: EventLog {
    /// Identifies this log. A log that was deleted and created again has another identity.
    func identity() async throws(LogError) -> String

    /// A number that stays the same while no process appends to the control log, the topic that records changes of the
    /// pipeline and the cluster. In Kafka, appends to `_dataprism.home` change the number too.
    var controlStamp: Int64 { get }

    /// The topics that this log has made for tables, by name. Those of other systems and other logs are left out.
    func tableTopics() async throws(LogError) -> [TopicDescription]

    /// Returns why the log must not delete records of a table's topic, or nil if the log has made that topic itself.
    func reasonToKeep(topic name: String) async throws(LogError) -> String?

    /// Refuses the topic of a new table if it may be another log's.
    func checkUnshared(topic name: String) async throws(LogError)

    /// Refuses new tables on these topics if the log's store would delete their records by itself.
    func checkKeepsRecords(topics names: [String]) async throws(LogError)

    /// Forgets what former tables have read under this topic's name, so that a topic that was made again since is
    /// accepted. No table may be reading the topic.
    func beginReading(topic name: String) async throws(LogError)

    /// From now on, the log treats a topic as if it had made it.
    func adopt(topic name: String) async throws(LogError)

    /// Returns warnings about settings that can lose records, in the log's own topics and in the given ones.
    /// `partitions` says how many partitions of each topic the tables read.
    func dangers(to partitions: [String: Int]) async throws(LogError) -> [String]

    /// The name by which other programs know a topic. nil if only Dataprism can reach it.
    func outsideName(of topic: String) -> String?

    /// The bytes of a topic's records: as they are stored, or an estimate if the log cannot tell.
    func bytes(of topic: TopicDescription) async throws(LogError) -> Int64

    /// Returns a text that tells a topic from earlier and later topics of the same name, or nil if there is no such
    /// topic.
    func identity(ofTopic name: String) async throws(LogError) -> String?

    /// Deletes a topic and its idempotency keys, if it still has this identity. Call ``reclaimSpace()`` afterwards.
    func deleteTopic(_ name: String, identity: String) async throws(LogError)

    /// Gives the room of deleted topics back. Returns false if only later records can use it.
    func reclaimSpace() async throws(LogError) -> Bool

    /// The ids of the writers that the log keeps.
    func writers() async throws(LogError) -> [String]

    /// Deletes the log's entries for these writers. A writer that is still alive can go on appending, until a newer
    /// writer with its id is opened.
    func forget(writers: [String]) async throws(LogError)
}

extension EmbeddedLog: StoredLog {
    package func reasonToKeep(topic name: String) -> String? { nil }
    package func checkUnshared(topic name: String) {}
    package func checkKeepsRecords(topics names: [String]) {}
    package func beginReading(topic name: String) {}
    package func adopt(topic name: String) {}
    package func dangers(to partitions: [String: Int]) -> [String] { [] }
}

extension KafkaLog: StoredLog {}

/// Where an event log is: `embedded:DIRECTORY`, or `kafka://HOST:PORT,HOST:PORT/PREFIX?OPTION=VALUE`.
///
/// An option is a librdkafka property, or `replication.factor` for new topics. Its value may be a secret, so no text
/// about a location shows values.
package enum LogLocation: Sendable, Hashable {
    case embedded(directory: String)
    /// The names of its topics begin with the prefix and a dot. See ``KafkaLog/Options/replicas``.
    case kafka(KafkaSettings, prefix: String, replicas: Int?)

    /// The possible forms, for help texts.
    package static let forms = "embedded:DIRECTORY or kafka://HOST:PORT,…/PREFIX?OPTION=VALUE"
    /// The prefix of topics in Kafka if none is given.
    private static let prefixDefault = "dataprism"

    /// - Parameter properties: more properties for Kafka. Those in the text override them.
    package init(_ text: String, properties: [String: String] = [:]) throws(LogError) {
        if text.hasPrefix("embedded:"), text.utf8.count > "embedded:".utf8.count {
            self = .embedded(directory: String(text.dropFirst("embedded:".count)))
            return
        }
        let named = text.prefix { $0 != "?" }
        // Errors and logs show this part, so no password may get into it.
        guard !named.contains("@"), !named.contains("=") else {
            throw LogError(
                .nameInvalid,
                "the address has @ or = before its ?; write kafka://HOST:PORT/PREFIX?sasl.username=NAME&sasl.password=env:VARIABLE"
            )
        }
        guard text.hasPrefix("kafka://") else { throw LogError(.nameInvalid, "\"\(named)\" is not \(Self.forms)") }
        let parts = named.dropFirst("kafka://".count).split(
            separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard let brokers = parts.first, Self.areBrokers(brokers) else {
            throw LogError(.nameInvalid, "\"\(named)\" names no brokers; write kafka://HOST:PORT,HOST:PORT/PREFIX")
        }
        let prefix = parts.count > 1 && !parts[1].isEmpty ? String(parts[1]) : Self.prefixDefault
        guard prefix.utf8.count <= Self.prefixBytesMax else {
            throw LogError(
                .nameInvalid, "the prefix \"\(prefix.prefix(200))\" has more than \(Self.prefixBytesMax) bytes")
        }
        try TopicConfiguration.check(name: prefix)
        var options = properties
        for option in text.dropFirst(named.count + 1).split(separator: "&") {
            let pair = option.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard pair.count == 2, let name = PercentEncoding.decode(pair[0]),
                let value = PercentEncoding.decode(pair[1]), !name.isEmpty
            else {
                throw LogError(.nameInvalid, "the options of \(named) are not NAME=VALUE&NAME=VALUE")
            }
            options[name] = value
        }
        var replicas: Int?
        if let factor = options.removeValue(forKey: "replication.factor") {
            guard let count = Int(factor), (1...100).contains(count) else {
                throw LogError(.nameInvalid, "replication.factor: \"\(factor)\" is not a number from 1 to 100")
            }
            replicas = count
        }
        let settings = KafkaSettings(brokers: String(brokers), properties: options)
        try settings.check()
        self = .kafka(settings, prefix: prefix, replicas: replicas)
    }

    /// Longer prefixes leave no room for the topics' own names.
    private static let prefixBytesMax = 100

    private static func areBrokers(_ text: Substring) -> Bool {
        text.split(separator: ",", omittingEmptySubsequences: false).allSatisfy { broker in
            guard let colon = broker.lastIndex(of: ":"), colon != broker.startIndex,
                let port = Int(broker[broker.index(after: colon)...])
            else { return false }
            return (1...65_535).contains(port) && !broker.contains { $0.isWhitespace }
        }
    }

    /// Opens the log, and creates it if it is missing.
    ///
    /// - Parameter readAheadBytes: how much a log in Kafka may read ahead for its readers. nil means the default.
    package func open(readAheadBytes: Int? = nil) async throws(LogError) -> any StoredLog {
        switch self {
        case .embedded(let directory):
            return try EmbeddedLog(directory: directory)
        case .kafka(let settings, let prefix, let replicas):
            var options = KafkaLog.Options()
            options.replicas = replicas
            if let readAheadBytes { options.readAheadBytes = readAheadBytes }
            let log = try await KafkaLog(settings, prefix: prefix, options: options)
            return try MovedLog(log) ?? log
        }
    }

    /// The directory of an embedded log.
    package var directory: String? {
        if case .embedded(let directory) = self { directory } else { nil }
    }

    /// The word that its text begins with.
    package var scheme: String {
        switch self {
        case .embedded: "embedded"
        case .kafka: "kafka"
        }
    }

    /// A warning for the operator about the log's folder or the Kafka library, or nil.
    package var problem: String? {
        switch self {
        case .embedded(let directory): LogAccess.problem(directory)
        case .kafka: KafkaLibrary.shortcomings
        }
    }

    /// Whether the log is certainly missing. This does not open it.
    package var isMissing: Bool { directory.map { access($0 + "/log.sqlite", F_OK) != 0 } ?? false }

    /// The place in words: the directory, or the brokers and the prefix.
    package var place: String { directory ?? description }
}

extension LogLocation: CustomStringConvertible {
    /// The location without its options.
    package var description: String {
        switch self {
        case .embedded(let directory): "embedded:\(directory)"
        case .kafka(let settings, let prefix, _): "kafka://\(settings.brokers)/\(prefix)"
        }
    }
}
