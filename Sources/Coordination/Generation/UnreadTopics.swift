internal import Actors
internal import Cluster
internal import Dataflow
internal import Lake
internal import Log
internal import Logging

// Finds the topics that no table reads any more. Such topics keep their records and take space, so the status warns of
// them until a user deletes them.

/// A topic of the log that no table reads: its tables were dropped, or their rows were copied to another topic.
package struct UnreadTopic: Sendable, Hashable, Codable {
    package var topic: String
    package var partitions: Int
    /// The topic's size, including its archive. In Kafka, `records` and `bytes` are estimates.
    package var records: Int64
    package var bytes: Int64
}

/// Finds the topics that no table reads, so that the status can warn of them and users can delete them.
///
/// Listing topics calls the log, which may be slow. So ``adding(to:)`` uses a cached list, and refreshes it when the
/// catalog has changed or the list is a minute old.
@NodeActor final class UnreadTopics {
    private let context: NodeContext
    private let control: ControlLog
    /// The cached list for the status. `looked` has the catalog version and the time at which it was made.
    private var known: [UnreadTopic] = []
    private var looked: (version: Int64, time: ContinuousClock.Instant)?
    /// The callers that wait for the running refresh, or nil if no refresh is running.
    private var waiters: [AsyncSignal]?

    /// How long the status waits for a refresh. After that it shows the cached list, so a stalled log cannot block it.
    private static let timeout: Duration = .milliseconds(250)
    /// How often the list is refreshed, because records can be trimmed or appended without a change of the catalog.
    private static let interval: Duration = .seconds(60)

    nonisolated init(_ context: NodeContext, control: ControlLog) {
        self.context = context
        self.control = control
    }

    /// Returns the topics that no table reads, ordered by name.
    func descriptions(in state: ControlState) async throws(LogError) -> [TopicDescription] {
        guard let log: any StoredLog = context.stored else { return [] }
        let unread: [TopicDescription] = try await log.tableTopics().filter { !state.reads(stored: $0.name) }
        guard let first: TopicDescription = unread.first, log.outsideName(of: first.name) != nil else { return unread }
        let used: Set<String> = Self.kafkaTopics(of: state.catalog.ordered, state.nodes)
        return unread.filter { !used.contains(log.outsideName(of: $0.name) ?? "") }
    }

    /// The topics that tables and sinks with the connector `kafka` name. These may be on the log's own brokers.
    static func kafkaTopics(of relations: [Relation], _ nodes: [GraphNode]) -> Set<String> {
        var names: Set<String> = Set(relations.compactMap { $0.schema?.connector == "kafka" ? $0.schema?.topic : nil })
        for node in nodes {
            guard case .sink(let sink) = node.kind, sink.connector == "kafka" else { continue }
            if let name: String = sink.options["topic"] { names.insert(name) }
        }
        return names
    }

    /// Returns the unread topics with their sizes.
    ///
    /// - Parameter former: an earlier result. Its size in bytes is reused for each topic whose record count is the
    ///   same.
    func list(former: [UnreadTopic] = []) async throws(LogError) -> [UnreadTopic] {
        guard let log: any StoredLog = context.stored else { return [] }
        let sizes: [String: UnreadTopic] = Dictionary(former.map { ($0.topic, $0) }) { $1 }
        var found: [UnreadTopic] = []
        for topic in try await descriptions(in: control.state) {
            let count: Int = topic.configuration.partitions
            do throws(LogError) {
                let bounds = try await context.log.bounds((0..<count).map { TopicPartition(topic.name, $0) })
                let records: Int64 = bounds.values.reduce(0) { $0 + $1.end - $1.earliest }
                var bytes: Int64? = sizes[topic.name].flatMap { $0.records == records ? $0.bytes : nil }
                if bytes == nil {
                    let archived: [Int: [ArchiveSegment]] = context.archived?.index.state[topic.name]?.segments ?? [:]
                    bytes = archived.values.joined().reduce(try await log.bytes(of: topic)) { $0 + Int64($1.bytes) }
                }
                found.append(UnreadTopic(topic: topic.name, partitions: count, records: records, bytes: bytes ?? 0))
            } catch {
                // The topic was deleted in the meantime.
                guard error.code == .topicUnknown else { throw error }
            }
        }
        return found.filter { !control.state.reads(stored: $0.topic) }
    }

    // MARK: The status

    /// Returns `given` with the unread topics added, and with a warning if any of them has records.
    func adding(to given: PipelineStatus) async -> PipelineStatus {
        guard control.isFollowing else { return given }
        if looked.map({ $0.version != control.state.catalogVersion || .now - $0.time > Self.interval }) != false {
            let signal = AsyncSignal()
            if waiters == nil { Task { await look() } }
            waiters = (waiters ?? []) + [signal]
            await signal.wait(atMost: Self.timeout)
            waiters?.removeAll { $0 === signal }
        }
        var status: PipelineStatus = given
        status.unreadTopics = PipelineStatus.Unread(
            count: known.count, bytes: known.reduce(0) { $0 + $1.bytes }, largest: Array(known.prefix(20)))
        let names: [String] = known.filter { $0.records > 0 }.map { "\"\($0.topic)\"" }
        guard !names.isEmpty else { return status }
        let warning: String =
            "the log keeps topics that no table reads: \(Alike.list(names)). dataprism.unread_topics lists them, and DROP TOPIC or DROP UNREAD TOPICS deletes them"
        status.warnings = (status.warnings ?? []) + [warning]
        return status
    }

    private func look() async {
        let version: Int64 = control.state.catalogVersion
        do throws(LogError) {
            known = try await list(former: known).sorted { ($1.bytes, $0.topic) < ($0.bytes, $1.topic) }
            looked = (version, .now)
        } catch {
            context.logger.debug("unread topics cannot be listed", metadata: ["error": "\(error)"])
        }
        for waiter in waiters.take() ?? [] { waiter.notify() }
    }
}

extension NodeRuntime {
    /// The topics that no table reads, by name.
    package func unreadTopics() async throws(CoordinationError) -> [UnreadTopic] {
        try await control.readOn()
        do throws(LogError) { return try await unread.list() } catch { throw CoordinationError(error) }
    }
}
