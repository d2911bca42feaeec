internal import Actors
package import Log

/// The operations that a ``KafkaSink`` needs from a Kafka cluster. ``KafkaTopicOutput``, below, implements them with
/// real brokers.
///
/// After a crash, a sink that delivers exactly once must find out which rows have arrived. So each of its transactions
/// writes the rows to the user's topic, and a *mark* (a small record of the sink's progress) to the topic
/// `_dataprism.sinks`. On restart, the sink fences its former producer and reads that producer's last mark.
package protocol KafkaOutput: Sendable {
    /// Fails if there is no topic to write to. The topic of marks is made if it is missing.
    func open(hasMarks: Bool) async throws(LogError)

    /// Returns the warnings for the user that ``open(hasMarks:)`` has found.
    func notes() async -> [String]

    /// Returns a description if the topic is compacted and has records, which the sink's records could replace.
    func replaceableRecords() async throws(LogError) -> String?

    /// Whether the topic is compacted, or nil if the topic is missing or the brokers do not say.
    func isCompacted() async throws(LogError) -> Bool?

    /// Fences the producer with this transactional id, so that it can never commit its open transaction.
    func end(_ id: String) async throws(LogError)

    /// Returns the offset at which the next mark will be written, or a lower offset.
    func marksEnd() async throws(LogError) -> Int64

    /// Returns the value of the newest committed mark with this key between two offsets. It is nil if there is none,
    /// and empty if the mark was deleted.
    func mark(of key: String, from start: Int64, to end: Int64) async throws(LogError) -> [UInt8]?

    /// Makes the producer of the next appends. Its transactions have that id; with nil it has none.
    func begin(_ id: String?) async throws(LogError)

    /// Appends rows and marks, all or nothing, and returns the offset after the marks. An envelope's partition is taken
    /// modulo the topic's number of partitions.
    ///
    /// The commit waits for `isAllowed`. After an error it is unknown whether the commit has happened, and nothing more
    /// is appended before ``begin(_:)``.
    func append(_ rows: RecordSet, in envelopes: [KafkaEnvelope], marks: RecordSet, if isAllowed: Task<Bool, Never>?)
        async throws(LogError) -> Int64
}

extension KafkaOutput {
    package func notes() -> [String] { [] }
    package func replaceableRecords() -> String? { nil }
    package func isCompacted() -> Bool? { nil }
}

/// The ``KafkaOutput`` that writes to a real Kafka cluster.
actor KafkaTopicOutput: KafkaOutput {
    private let access: KafkaAccess
    private let topic: String
    private var producer: KafkaProducer?
    private var found: [String] = []
    private var partitionCount: Int = 1

    /// The partition with the marks of all sinks that write to the cluster. A producer's newest mark replaces its older
    /// marks.
    private static let marks = TopicPartition("_dataprism.sinks", 0)
    /// A deleted mark stays known for a year, because a backup may still name its producer.
    private static let settingsOfMarks: [String: String] = [
        "cleanup.policy": "compact", "delete.retention.ms": "31536000000",
    ]
    /// How long reading the marks may stand still, because a transaction is open. Brokers end it after ten seconds.
    private static let timeout = Duration.seconds(30)
    /// How long a fetch of marks waits at the broker, which delays noticing their end.
    private static let wait = Duration.milliseconds(5)

    init(_ access: KafkaAccess, topic: String) {
        self.access = access
        self.topic = topic
    }

    func notes() async -> [String] { found }

    func open(hasMarks: Bool) async throws(LogError) {
        producer = nil
        found = try await using(try KafkaConsumer(try await access.settings())) {
            [topic] (consumer) async throws(LogError) in
            guard let state = try await consumer.state(of: topic) else {
                throw LogError(.topicUnknown, "there is no topic \"\(topic)\": create it there")
            }
            partitionCount = max(1, state.partitions.count)
            guard hasMarks else { return [] }
            // All sinks of the cluster need the topic of marks, so it gets up to three replicas even if this sink's
            // topic has fewer.
            let (marks, brokers) = (Self.marks.topic, try await consumer.addresses().count)
            let replicas = max(state.partitions.values.map(\.replicas).max() ?? 1, min(3, brokers))
            if let has = try await consumer.state(of: marks)?.partitions[Self.marks.partition]?.replicas {
                guard has == 1, replicas > 1 else { return [] }
                return [
                    "the topic \(marks) has one replica, so this sink stops while that broker is away. Give it \(replicas) with kafka-reassign-partitions"
                ]
            }
            do throws(LogError) {
                try await consumer.createTopic(
                    marks, partitions: 1, replicas: replicas, configuration: Self.settingsOfMarks)
                return []
            } catch  where error.code == .topicExists {
                return []
            } catch {
                throw LogError(
                    error.code,
                    "\(error.message). Create it with cleanup.policy=compact, or the sink with delivery = 'at_least_once'"
                )
            }
        }
    }

    func replaceableRecords() async throws(LogError) -> String? {
        try await using(try KafkaConsumer(try await access.settings())) { [topic] (consumer) async throws(LogError) in
            let count: Int = try await consumer.partitionCount(of: topic) ?? 0
            let partitions: [TopicPartition] = (0..<count).map { TopicPartition(topic, $0) }
            guard count > 0,
                try await consumer.offsets(partitions, at: .earliest) != consumer.offsets(partitions, at: .end)
            else { return nil }
            return try await Self.isCompacted(topic, consumer) == true
                ? "the compacted topic \"\(topic)\" has records" : nil
        }
    }

    func isCompacted() async throws(LogError) -> Bool? {
        try await using(try KafkaConsumer(try await access.settings())) { [topic] (consumer) async throws(LogError) in
            try await consumer.partitionCount(of: topic) == nil ? nil : try await Self.isCompacted(topic, consumer)
        }
    }

    private static func isCompacted(_ topic: String, _ consumer: KafkaConsumer) async throws(LogError) -> Bool? {
        do throws(LogError) {
            return try await consumer.configurations(of: [topic])[topic].map {
                $0["cleanup.policy"]?.contains("compact") == true
            }
        } catch  where error.code != .busy {
            // Some services cannot describe their topics.
            return nil
        }
    }

    /// Runs `body` with a consumer, and closes the consumer afterwards.
    private func using<Value: Sendable>(
        _ consumer: KafkaConsumer, _ body: (KafkaConsumer) async throws(LogError) -> Value
    ) async throws(LogError) -> Value {
        do throws(LogError) {
            let value = try await body(consumer)
            await consumer.close()
            return value
        } catch {
            await consumer.close()
            throw error
        }
    }

    func end(_ id: String) async throws(LogError) {
        try await KafkaProducer(try await access.settings(), transactionalID: id).fence()
    }

    func marksEnd() async throws(LogError) -> Int64 {
        // The end must include other sinks' open transactions, because their marks lie below the marks to come.
        try await using(try KafkaConsumer(try await access.settings(), seesOpen: true)) {
            (consumer) async throws(LogError) in
            // An old end would hide marks, and their rows would be written again.
            try await consumer.confirmLeaders(of: [Self.marks])
            return try await consumer.offsets([Self.marks], at: .end)[Self.marks] ?? 0
        }
    }

    func mark(of key: String, from start: Int64, to end: Int64) async throws(LogError) -> [UInt8]? {
        guard start <= end else {
            // A mirror may have the marks at other offsets.
            found.append(
                "these brokers lack the marks that the sink has written before. Its last batch may come twice, and earlier ones may be missing"
            )
            return try await mark(of: key, from: 0, to: end)
        }
        let key = Array(key.utf8)
        return try await using(
            try KafkaConsumer(try await access.settings(), wait: Self.wait)
        ) { (consumer) async throws(LogError) in
            let earliest = try await consumer.offsets([Self.marks], at: .earliest)[Self.marks] ?? 0
            let cursor = try await consumer.cursor(
                Self.marks.topic, Self.marks.partition, from: max(start, min(earliest, end)))
            var found: [UInt8]?
            do throws(LogError) {
                // There may be the marks of months to read.
                var position = cursor.position
                var deadline = ContinuousClock.now + Self.timeout
                while cursor.position < end {
                    guard !Task.isCancelled else { throw LogError(.closed, "the sink has stopped") }
                    if cursor.position > position { (position, deadline) = (cursor.position, .now + Self.timeout) }
                    guard .now < deadline else {
                        throw LogError(
                            .busy,
                            "\(Self.marks.topic) could not be read from offset \(position) on for \(Self.timeout): a transaction is open there"
                        )
                    }
                    let next = try await cursor.next(bytesMax: 1 << 20)
                    for record in next.records.records where record.key == key { found = record.value ?? [] }
                }
            } catch {
                await consumer.end(cursor)
                // A broker that has lost the lead may not have the offset.
                throw error.code == .offsetOutOfRange ? LogError(.busy, error.message) : error
            }
            await consumer.end(cursor)
            // Compaction leaves the newest mark, and nothing else may delete any.
            guard found != nil || earliest <= start else {
                throw Self.lost("begins at offset \(earliest), behind \(start)")
            }
            return found
        }
    }

    private static func lost(_ what: String) -> LogError {
        LogError(
            .storage,
            "the topic \(marks.topic) \(what): the sink can no longer tell whether its last rows have arrived. Create the sink anew"
        )
    }

    func begin(_ id: String?) async throws(LogError) {
        let producer = try KafkaProducer(try await access.settings(), transactionalID: id)
        if id != nil { try await producer.fence() }
        self.producer = producer
    }

    func append(_ rows: RecordSet, in envelopes: [KafkaEnvelope], marks: RecordSet, if isAllowed: Task<Bool, Never>?)
        async throws(LogError) -> Int64
    {
        guard let producer else { throw LogError(.closed, "no producer has begun") }
        var own = KafkaAppend(topic: topic, partition: nil, records: rows)
        own.envelopes = envelopes
        for place in envelopes.indices { own.envelopes[place].partition? %= partitionCount }
        let appends = [
            own,
            KafkaAppend(topic: Self.marks.topic, partition: Self.marks.partition, records: marks),
        ].filter { $0.records.count > 0 }
        guard !appends.isEmpty else { return 0 }
        return try await producer.append(appends, if: isAllowed).last?.end ?? 0
    }
}
