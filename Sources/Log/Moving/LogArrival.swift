/// Fills a new log in Kafka with the records of an existing log, when an operator moves that log to Kafka or restores a
/// backup there. The caller adds each topic, and then calls ``finish()``. Nobody can open the new log before that.
///
/// Kafka would give the records new offsets and times. So they are written as ``RecordBundle``s, which contain the
/// original ones, and ``MovedLog`` later unpacks the bundles for readers.
package struct LogArrival: Sendable {
    private let kafka: KafkaLog
    private let head: MovedLog.Head

    /// - Parameter firstEpoch: a number above the epochs of all writers of the original log.
    package init(at location: LogLocation, identity: String, firstEpoch: Int64) async throws(LogError) {
        guard let log = try await location.open() as? KafkaLog, try await log.topics().isEmpty else {
            throw LogError(.topicExists, "\(location) has topics already; name a new prefix in Kafka")
        }
        kafka = log
        head = MovedLog.Head(identity: identity, firstEpoch: firstEpoch)
        try await kafka.register([("moved", "")])
    }

    /// Adds a topic whose partitions go on at the offsets `ends`. `fill` supplies one partition's bundles, in order.
    package func add(
        _ topic: String, ends: [Int64],
        _ fill: (TopicPartition, (RecordBundle) async throws -> Void) async throws -> Void
    ) async throws {
        try await kafka.createTopic(topic, TopicConfiguration(partitions: ends.count))
        var words: [String] = []
        for (number, end) in ends.enumerated() {
            var count: Int64 = 0
            try await fill(TopicPartition(topic, number)) { bundle in
                guard bundle.bytes.count < KafkaLog.messageBytesMax else {
                    throw LogError(
                        .recordTooLarge,
                        "\(TopicPartition(topic, number)) has a record just below offset \(bundle.offsets.upperBound) that is too large for Kafka. Archive or trim the table to beyond it, and try again with a new prefix"
                    )
                }
                var records = RecordSet()
                records.append(value: bundle.bytes)
                let places: [KafkaAppendOffsets] = try await kafka.plain.append([
                    KafkaAppend(topic: kafka.prefix + topic, partition: number, records: records)
                ])
                guard places[0].first == count else {
                    throw LogError(
                        .storage,
                        "somebody else writes to \(kafka.prefix + topic); stop that writer, and try again with a new prefix"
                    )
                }
                count += 1
            }
            words.append("\(count),\(end)")
        }
        let id: String? = try await kafka.metadataClient.state(of: kafka.prefix + topic)?.id
        try await kafka.register([("moved " + topic, (words + [id].compactMap(\.self)).joined(separator: " "))])
    }

    /// The log with the topics that were added.
    package var log: any StoredLog { MovedLog(kafka, head) }

    package func finish() async throws(LogError) {
        try await kafka.register([("moved", "\(head.firstEpoch) \(head.identity)")])
        await kafka.close()
    }
}
