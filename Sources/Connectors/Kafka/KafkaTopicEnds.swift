internal import Actors
internal import Dataflow
internal import Log

/// Tells how many records the partitions of a virtual Kafka topic have.
package actor KafkaTopicEnds {
    private let source: KafkaTopic
    private var consumer: KafkaConsumer?
    /// When the topic itself was last checked.
    private var checked: ContinuousClock.Instant?

    private static let checkInterval = Duration.seconds(10)

    init(_ source: KafkaTopic) { self.source = source }

    private var topic: String { source.table.topic }

    /// Where a new source begins in each partition.
    ///
    /// A replay must find the same records again, so a topic that deletes any is refused.
    func starts() async throws(ConnectorError) -> [Int64] {
        try await asking { (consumer) async throws(LogError) in
            guard let count = try await consumer.partitionCount(of: topic) else { throw missing }
            let settings = try await consumer.configurations(of: [topic])[topic] ?? [:]
            if let reason = Self.loss(settings) {
                throw LogError(
                    .nameInvalid, "a virtual source needs a topic that keeps all records, but \"\(topic)\" \(reason)")
            }
            let position: KafkaConsumer.Position
            do throws(OptionError) {
                position = try KafkaConnector.start(OptionValues(source.table, KafkaConnector.tables))
            } catch {
                throw LogError(.nameInvalid, error.description)
            }
            let offsets = try await consumer.offsets((0..<count).map { TopicPartition(topic, $0) }, at: position)
            return (0..<count).map { offsets[TopicPartition(topic, $0)] ?? 0 }
        }
    }

    /// Why a topic with these settings may lose records. nil if it keeps them all.
    package static func loss(_ settings: [String: String]) -> String? {
        guard let policy = settings["cleanup.policy"] else {
            return "does not show its settings: that takes the right DescribeConfigs"
        }
        if policy.contains("compact") { return "is compacted. Leave out storage = 'virtual' to copy it" }
        for name in ["retention.ms", "retention.bytes"] where settings[name] != "-1" {
            return
                "has \(name)=\(settings[name] ?? "?"). Set it to -1 there, or leave out storage = 'virtual' to copy it"
        }
        return nil
    }

    /// How many records each partition has.
    func counts() async throws(ConnectorError) -> [Int64] {
        try await asking { (consumer) async throws(LogError) in
            let partitions = source.starts.indices.map { TopicPartition(topic, $0) }
            if checked.map({ .now - $0 > Self.checkInterval }) ?? true {
                try await check(partitions, consumer)
                checked = .now
            }
            let ends = try await consumer.offsets(partitions, at: .end)
            return zip(partitions, source.starts).map { max(0, (ends[$0] ?? 0) - $1) }
        }
    }

    private func check(_ partitions: [TopicPartition], _ consumer: KafkaConsumer) async throws(LogError) {
        guard let count = try await consumer.partitionCount(of: topic) else { throw missing }
        guard count == partitions.count else {
            throw LogError(
                .offsetOutOfRange,
                "topic \"\(topic)\" has \(count) partitions, and had \(partitions.count) when the source was created. Create it anew"
            )
        }
        let earliest = try await consumer.offsets(partitions, at: .earliest)
        for (partition, start) in zip(partitions, source.starts) {
            guard let first = earliest[partition], first > start else { continue }
            throw LogError(
                .offsetOutOfRange,
                "the records \(start) to \(first - 1) of \(partition) were deleted, so a replay would miss them")
        }
    }

    private var missing: LogError { LogError(.topicUnknown, "there is no topic \"\(topic)\"") }

    /// After an error, the next call connects anew.
    private func asking<Value: Sendable>(
        _ body: (KafkaConsumer) async throws(LogError) -> Value
    ) async throws(ConnectorError) -> Value {
        do throws(LogError) {
            let open: KafkaConsumer
            if let consumer {
                open = consumer
            } else {
                open = try KafkaConsumer(try source.access.settings())
                consumer = open
            }
            return try await body(open)
        } catch {
            await close()
            throw ConnectorError(kafka: error)
        }
    }

    func close() async {
        let open = consumer
        (consumer, checked) = (nil, nil)
        await open?.close()
    }
}
