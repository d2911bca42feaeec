internal import Actors
internal import Dataflow
internal import Log

// Finds out where a Kafka topic ends now. A query that must see every record that producers have written waits until
// the source has read up to these offsets.

extension KafkaConnector: PositionedConnector {
    func positioning(of table: TableSchema) -> Positioning {
        Positioning(.records(topic: table.kafkaTopic), server: table.options["brokers"] ?? "")
    }
}

extension KafkaTopic: PositionedTopic {
    func endFinder() -> any EndFinder { KafkaEndFinder(access, topic: table.kafkaTopic) }
}

/// Asks the brokers for the high watermarks of a topic. A confirmed record may lie behind another producer's open
/// transaction, so the last stable offsets would not do.
actor KafkaEndFinder: EndFinder {
    private let access: KafkaAccess
    private let topic: String
    private var consumer: KafkaConsumer?
    private var isClosed = false

    /// How long the end offsets may lag, because a producer with `acks = 1` gets its offset before the replicas have
    /// the record.
    private static let replicationTime = Duration.seconds(2)

    init(_ access: KafkaAccess, topic: String) {
        self.access = access
        self.topic = topic
    }

    func end() async throws(ConnectorError) -> SourceEnd {
        do throws(LogError) {
            let consumer = try await connected()
            guard let count = try await consumer.partitionCount(of: topic) else {
                throw LogError(.topicUnknown, "there is no topic \"\(topic)\"")
            }
            let offsets = try await KafkaStart.position(.end).find(in: topic, partitions: count, consumer)
            var end = SourceEnd(offsets: offsets.map { UInt64(max($0, 0)) })
            end.lag = Self.replicationTime
            return end
        } catch {
            throw ConnectorError(kafka: error)
        }
    }

    private func connected() async throws(LogError) -> KafkaConsumer {
        if let consumer { return consumer }
        let settings = try await access.settings()
        guard !isClosed else { throw LogError(.closed, "the source has ended") }
        let new = try KafkaConsumer(settings, seesOpen: true, aheadBytes: 16 << 10)
        consumer = new
        return new
    }

    func close() async {
        isClosed = true
        let open = consumer.take()
        await open?.close()
    }
}
