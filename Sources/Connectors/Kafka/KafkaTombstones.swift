internal import Actors
internal import Dataflow
internal import Log

/// Detects that a source may have missed deletions. A compacted topic keeps its tombstones only for a limited time, so
/// a source that was behind for longer may never see some of them.
struct KafkaTombstones {
    /// How long the topic keeps tombstones, in microseconds.
    private let lifetime: Int64
    /// Whether the table goes on although deletions may be missing.
    private let continues: Bool
    private var hasTold: Bool = false

    /// Returns nil unless the table has a key and its topic is known to be compacted.
    init?(of table: TableSchema, _ metadataClient: KafkaConsumer) async throws(ConnectorError) {
        guard !table.primaryKey.isEmpty else { return nil }
        let settings: [String: String]
        do { settings = try await metadataClient.configurations(of: [table.kafkaTopic])[table.kafkaTopic] ?? [:] } catch
        {
            // Not every service describes its topics.
            guard error.code == .busy else { return nil }
            throw ConnectorError(kafka: error)
        }
        guard settings["cleanup.policy"]?.contains("compact") == true,
            let time: Int64 = settings["delete.retention.ms"].flatMap({ Int64($0) }).flatMap(KafkaTime.microseconds)
        else { return nil }
        lifetime = time
        continues = table.options["on_gap"] == "continue"
    }

    /// Notes in `position` when the source was last caught up, and returns a message if deletions may be missing.
    ///
    /// - Throws: if deletions may be missing, unless the table has `on_gap = 'continue'`.
    mutating func look(at cursors: [KafkaCursor], _ position: inout KafkaPosition, _ metadataClient: KafkaConsumer)
        async throws(ConnectorError) -> [(partition: Int, text: String)]
    {
        let now: Int64 = WallClock.microseconds
        guard let last: Int64 = position.caughtUp, !cursors.allSatisfy(\.isCaughtUp) else {
            if now - (position.caughtUp ?? 0) > lifetime / 8 { position.caughtUp = now }
            hasTold = false
            return []
        }
        guard now - last > lifetime, !hasTold else { return [] }
        let young: [TopicPartition: Int64]
        do {
            young = try await metadataClient.offsets(
                cursors.map { TopicPartition($0.topic, $0.partition) }, at: .time(now - lifetime))
        } catch { throw ConnectorError(kafka: error) }
        guard
            let behind: KafkaCursor = cursors.first(where: {
                young[TopicPartition($0.topic, $0.partition)] ?? 0 > $0.place.next
            })
        else { return [] }
        let text: String =
            "deletions may be missing: the source was behind for longer than the topic's delete.retention.ms of \(lifetime / 1000). "
            + "To be sure of its rows, drop the source and its topic in the log, and create it again"
        guard continues else {
            throw ConnectorError(
                kafka: LogError(
                    .offsetOutOfRange,
                    text
                        + ". To go on with rows that may have been deleted, say ALTER TABLE … SET (on_gap = 'continue')"
                ))
        }
        hasTold = true
        return [(behind.partition, text)]
    }
}
