internal import Actors
internal import Dataflow
internal import Log

/// Asks the brokers how many records each partition of a Kafka topic has, and waits for new records. It serves an
/// external table (`storage = 'virtual'`), which Dataprism reads in place without a copy: the counts tell each epoch
/// (one step of the pipeline) how far to read. The actor also finds a new table's start offsets, and tells which
/// records Kafka's retention will soon delete.
///
/// Computing a view again must find the same records again, so the actor checks that the topic was not replaced or
/// truncated. For that it keeps *sentinels*: the offset and hash of a recent record in each partition.
package actor KafkaTopicEnds {
    private let source: KafkaTopic
    private var consumer: KafkaConsumer?
    nonisolated let group: KafkaGroup?
    /// A second consumer, whose cursors wait at the partitions' ends while no record comes.
    private var listener: KafkaConsumer?
    private var cursors: [KafkaCursor] = []
    /// When the topic itself was last checked.
    private var checked: ContinuousClock.Instant?
    /// The highest ends that were seen or read, with the id and sentinels that identify the topic.
    private var position: KafkaPosition
    /// Whether the topic was compared with the position since the last error.
    private var isCompared = false
    /// Whether other records may have the offsets of those that were read.
    private(set) var isReplaced = false
    private var hasGrown: Bool = false
    private var lastMemo: [UInt8]?
    /// The ends below which sentinels were last looked for.
    private var marked: [Int: (end: Int64, time: ContinuousClock.Instant)] = [:]

    private static let checkInterval = Duration.seconds(10)
    /// How often a partition that grows gets a new sentinel. Each costs a read.
    private static let sentinelInterval = Duration.seconds(1)

    init(_ source: KafkaTopic) {
        self.source = source
        group = KafkaGroup(of: source.table)
        position = KafkaPosition(places: source.starts.map { KafkaReadPosition(next: $0) })
    }

    /// Returns the bytes that the log should store to recognise the topic later, or nil if there is nothing new.
    func memo() -> [UInt8]? {
        guard position.identity != lastMemo, isCompared else { return nil }
        lastMemo = position.identity
        return lastMemo
    }

    func remember(_ memo: [UInt8]?) throws(ConnectorError) {
        position = try KafkaPosition(position.bytes, identity: memo)
        lastMemo = memo
        for (partition, place) in position.places.enumerated() {
            position.places[partition].next = max(place.next, (place.sentinel?.offset ?? -1) + 1)
        }
    }

    private var topic: String { source.table.kafkaTopic }

    /// Where a new source begins in each partition.
    ///
    /// A replay must find the same records again, so a compacted topic is refused.
    func starts() async throws(ConnectorError) -> [Int64] {
        try await asking { (consumer) async throws(LogError) in
            guard let count = try await consumer.partitionCount(of: topic) else { throw missing }
            let settings = try await consumer.configurations(of: [topic])[topic] ?? [:]
            if let reason = Self.loss(settings) {
                throw LogError(
                    .nameInvalid,
                    "an external table needs a topic that deletes only its oldest records, but \"\(topic)\" \(reason)")
            }
            if !source.table.primaryKey.isEmpty,
                let found: String = try await consumer.partitionsWithOneKey(of: topic, partitions: count)
            {
                throw LogError(.nameInvalid, found + ". Leave out storage = 'virtual': a copy orders them by time")
            }
            return try await KafkaStart(of: source.table).find(in: topic, partitions: count, consumer)
        }
    }

    func expiry() async throws(ConnectorError) -> TopicExpiry {
        try await asking { (consumer) async throws(LogError) in
            func count(_ position: KafkaConsumer.Position) async throws(LogError) -> [Int64] {
                let offsets: [Int64] = try await KafkaStart.position(position).find(
                    in: topic, partitions: source.starts.count, consumer)
                return zip(offsets, source.starts).map { $0 - $1 }
            }
            let settings: [String: String] = try await consumer.configurations(of: [topic])[topic] ?? [:]
            let lifetime: Int64? = settings["retention.ms"].flatMap { Int64($0) }.flatMap(KafkaTime.microseconds)
            let gone: [Int64] = try await count(.earliest)
            var aging: [Int64] = gone
            if let lifetime { aging = try await count(.time(WallClock.microseconds - lifetime / 2)) }
            // Nobody can tell when a topic will reach its size limit. So the older half of its records counts as aging.
            if settings["retention.bytes"] ?? "-1" != "-1" {
                aging = zip(aging, zip(gone, try await count(.end))).map { max($0, ($1.0 + $1.1) / 2) }
            }
            return TopicExpiry(
                gone: gone, aging: aging,
                pause: min(max(.microseconds((lifetime ?? .max) / 10), .seconds(1)), Self.checkInterval))
        }
    }

    /// Returns when a record or the end of a transaction may have come, or after a second.
    func waitForRecords() async {
        let deadline: ContinuousClock.Instant = .now + .seconds(1)
        do throws(LogError) {
            if listener == nil {
                listener = try KafkaConsumer(
                    try await source.access.settings(), aheadBytes: 16 << 10)
            }
            guard let listener else { return }
            // New cursors wait for the fetch that is under way.
            listener.fetch(within: cursors.isEmpty ? .milliseconds(100) : KafkaConsumer.idleWait, gather: false)
            for (partition, place) in position.places.enumerated().dropFirst(cursors.count) {
                cursors.append(try await listener.cursor(topic, partition, from: place.next))
            }
            while .now < deadline, !Task.isCancelled {
                for cursor in cursors {
                    while cursor.hasUpdates, cursor.position <= position.places[cursor.partition].next {
                        _ = try await cursor.next(bytesMax: 1 << 20, atMost: .zero)
                    }
                }
                if cursors.contains(where: { $0.position > position.places[$0.partition].next }) { return }
                await listener.waitForArrival(atMost: deadline - .now)
            }
        } catch {
            // The next count finds out what is wrong.
            await stopListening()
            await AsyncSignal().wait(atMost: .milliseconds(100))
        }
    }

    private func stopListening() async { for cursor in exchange(&cursors, with: []) { await listener?.end(cursor) } }

    /// Why a topic with these settings may lose other records than its oldest. nil if it does not.
    package static func loss(_ settings: [String: String]) -> String? {
        guard let policy = settings["cleanup.policy"] else {
            return "does not show its settings: that takes the right DescribeConfigs"
        }
        return policy.contains("compact") ? "is compacted. Leave out storage = 'virtual' to copy it" : nil
    }

    /// How many records each partition has. It is never less than before, or than what epochs have `covered`.
    ///
    /// - Throws: a final error if the topic has lost records.
    func counts(covered: [Int64]) async throws(ConnectorError) -> [Int64] {
        for (partition, count) in zip(position.places.indices, covered) {
            position.places[partition].next = max(position.places[partition].next, source.starts[partition] + count)
        }
        return try await asking { (consumer) async throws(LogError) in
            let partitions = source.starts.indices.map { TopicPartition(topic, $0) }
            let isDue = checked.map { .now - $0 > Self.checkInterval } ?? true
            if !isCompared { try await compare(consumer) }
            if isDue { try await check(partitions, consumer) }
            let found = try await consumer.offsets(partitions, at: .end)
            let (ends, before) = (partitions.map { found[$0] ?? 0 }, position.places.map(\.next))
            var isDoubted = zip(ends, before).contains { $0 < $1 }
            if position.id != nil, !isDoubted, isDue || ends != before {
                isDoubted = try await consumer.state(of: topic)?.id != position.id
            }
            if isDoubted { try await compare(consumer) }
            position.move(to: zip(ends, before).map { KafkaReadPosition(next: max($0, $1)) })
            try await findSentinels(consumer)
            if isDue { checked = .now }
            // While records keep coming, the listener stops, because it would fetch them all a second time.
            if exchange(&hasGrown, with: ends != before), hasGrown { await stopListening() }
            group?.report(
                Dictionary(uniqueKeysWithValues: zip(0..., zip(source.starts, covered).map { $0 + $1 })), consumer)
            return zip(position.places, source.starts).map { $0.next - $1 }
        }
    }

    /// Throws if the topic was replaced or truncated since `position` was noted.
    private func compare(_ consumer: KafkaConsumer) async throws(LogError) {
        let (state, losses) = try await consumer.losses(of: topic, id: position.id, at: position.places)
        // Only the readers know whether anybody still needs deleted records.
        let gaps = position.gaps(losses.filter { if case .deleted = $0.value { false } else { true } })
        guard gaps.isEmpty else {
            isReplaced = true
            throw LogError(.offsetOutOfRange, gaps.map(\.text).joined(separator: "; ") + ". Create the source anew")
        }
        position.follow(state)
        isCompared = true
    }

    /// Notes a recent record of the partitions that have grown.
    private func findSentinels(_ consumer: KafkaConsumer) async throws(LogError) {
        var offsets: [TopicPartition: Int64] = [:]
        for (partition, (place, start)) in zip(position.places, source.starts).enumerated() {
            let last = marked[partition]
            guard place.next > last?.end ?? start, last.map({ .now - $0.time > Self.sentinelInterval }) ?? true else {
                continue
            }
            // The last offset may be the end of a transaction.
            offsets[TopicPartition(topic, partition)] = max(start, place.next - 2)
            marked[partition] = (place.next, .now)
        }
        let earliest: [TopicPartition: Int64] = try await consumer.offsets(Array(offsets.keys), at: .earliest)
        offsets.merge(earliest, uniquingKeysWith: max)
        let found = try await consumer.sentinels(from: offsets)
        // Only a new leader can have lost records, and then the old sentinel is the evidence.
        let isLeaderNew = found.contains { partition, new in
            position.places[partition.partition].sentinel.map { $0.epoch != new.epoch || new.epoch < 0 } ?? false
        }
        if isLeaderNew { try await compare(consumer) }
        for (partition, sentinel) in found { position.places[partition.partition].sentinel = sentinel }
    }

    private func check(_ partitions: [TopicPartition], _ consumer: KafkaConsumer) async throws(LogError) {
        guard let count = try await consumer.partitionCount(of: topic) else { throw missing }
        guard count == partitions.count else {
            throw LogError(
                // A broker that is behind may name fewer.
                count > partitions.count ? .offsetOutOfRange : .busy,
                "topic \"\(topic)\" has \(count) partitions, and had \(partitions.count) when the source was created. Create it anew"
            )
        }
    }

    private var missing: LogError { LogError(.topicUnknown, "there is no topic \"\(topic)\"") }

    /// Runs a request to the brokers. After an error, the next call connects again.
    private func asking<Value: Sendable>(
        _ body: (KafkaConsumer) async throws(LogError) -> Value
    ) async throws(ConnectorError) -> Value {
        do throws(LogError) {
            let open: KafkaConsumer
            if let consumer {
                open = consumer
            } else {
                open = try KafkaConsumer.metadataClient(try await source.access.settings())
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
        (consumer, checked, isCompared) = (nil, nil, false)
        await open?.close()
        await stopListening()
        let waiting: KafkaConsumer? = listener.take()
        await waiting?.close()
    }
}
