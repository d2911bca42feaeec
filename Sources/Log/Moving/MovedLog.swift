internal import Synchronization

/// An operator can move a log, Dataprism's store of all records, to Kafka, or restore a backup there. Snapshots and
/// clients' tokens refer to the original log's offsets, times and identity, but Kafka chooses offsets and times itself.
/// This class wraps the new ``KafkaLog``, and shows the original values to all callers.
///
/// Each partition begins with ``RecordBundle``s: Kafka records that each pack many original records with their offsets
/// and times. Reads unpack these. Records that were appended after the move follow as usual, and their offsets are
/// shifted by a constant. For example, if 3 bundles hold the offsets 0 to 999, Kafka's offset 3 is shown as 1000. See
/// `docs/decisions/0106-moving-a-log.md`.
final class MovedLog: StoredLog {
    struct Head: Sendable {
        let identity: String
        let firstEpoch: Int64
    }

    /// A partition's first `count` records in Kafka are bundles, which end at the offset `end`.
    private struct Start: Sendable {
        var count: Int64 = 0
        var end: Int64 = 0

        var shift: Int64 { end - count }

        /// Converts an offset to Kafka's. An offset within the bundles gives the first offset behind them.
        func inKafka(_ offset: Int64) -> Int64 { max(offset, end) - shift }
    }

    private struct Known {
        var starts: [String: (incarnation: Int, all: [Start])] = [:]
        /// A cache of the original offsets that a bundle holds, by the bundle's offset in Kafka.
        var bundles: [TopicPartition: [Int64: Range<Int64>]] = [:]
    }

    private let kafka: KafkaLog
    private let head: Head
    private let known = Mutex(Known())

    init(_ kafka: KafkaLog, _ head: Head) {
        self.kafka = kafka
        self.head = head
    }

    /// Returns nil if the log was not moved, but has begun in this Kafka.
    convenience init?(_ kafka: KafkaLog) throws(LogError) {
        guard let words: [Substring] = kafka.register.withLock({ $0.values["moved"] })?.split(separator: " ") else {
            return nil
        }
        guard words.count == 2, let epoch = Int64(words[0]) else {
            throw LogError(
                .corrupt,
                "a move or a restore to this prefix has not ended. If it has failed, run it again with another prefix")
        }
        self.init(kafka, Head(identity: String(words[1]), firstEpoch: epoch))
    }

    private func start(of partition: TopicPartition) async throws(LogError) -> Start {
        let incarnation: Int = kafka.incarnation(of: partition.topic)
        var all: [Start]? = known.withLock { $0.starts[partition.topic] }.flatMap {
            $0.incarnation == incarnation ? $0.all : nil
        }
        if all == nil {
            var words: [Substring] =
                try await kafka.registered()["moved " + partition.topic]?.split(separator: " ") ?? []
            // The last word may be the topic's id. A later topic of that name has no bundles.
            if words.last?.contains(",") == false, case let id = String(words.removeLast()),
                try await kafka.metadataClient.state(of: kafka.prefix + partition.topic)?.id ?? id != id
            {
                words = []
            }
            let found: [Start] = words.map { $0.split(separator: ",").compactMap { Int64($0) } }.map {
                Start(count: $0.first ?? 0, end: $0.last ?? 0)
            }
            known.withLock { $0.starts[partition.topic] = (incarnation, found) }
            all = found
        }
        return all?.dropFirst(partition.partition).first ?? Start()
    }

    private func starts(of partitions: some Sequence<TopicPartition>) async throws(LogError) -> [TopicPartition: Start]
    {
        var all: [TopicPartition: Start] = [:]
        for partition in partitions { all[partition] = try await start(of: partition) }
        return all
    }

    // MARK: Bundles

    private func bundle(_ place: Int64, of partition: TopicPartition) async throws(LogError) -> RecordBundle {
        let first: RecordBatch? = try await kafka.read(partition, from: place, bytesMax: 1).first?.slice(
            place..<place + 1)
        let bundle = try RecordBundle(bytes: first?.records.bytes ?? [])
        known.withLock { known in
            if known.bundles[partition]?.count == 1024 { known.bundles[partition] = nil }
            known.bundles[partition, default: [:]][place] = bundle.offsets
        }
        return bundle
    }

    private func offsets(at place: Int64, of partition: TopicPartition) async throws(LogError) -> Range<Int64> {
        if let seen: Range<Int64> = known.withLock({ $0.bundles[partition]?[place] }) { return seen }
        return try await bundle(place, of: partition).offsets
    }

    /// Finds the first remaining bundle that passes `test`, by binary search. All later bundles must pass it too.
    /// Returns nil if there is none.
    private func search(_ partition: TopicPartition, _ start: Start, _ test: (Int64) async throws(LogError) -> Bool)
        async throws(LogError) -> Int64?
    {
        var low: Int64 = try await kafka.bounds([partition])[partition]?.earliest ?? 0
        var high: Int64 = start.count
        while low < high {
            if try await test((low + high) / 2) { high = (low + high) / 2 } else { low = (low + high) / 2 + 1 }
        }
        return low < start.count ? low : nil
    }

    private func place(of offset: Int64, in partition: TopicPartition, _ start: Start) async throws(LogError) -> Int64?
    {
        if let last = known.withLock({ $0.bundles[partition]?.first { $0.value.upperBound == offset } }) {
            return last.key + 1
        }
        return try await search(partition, start) { place async throws(LogError) in
            try await offsets(at: place, of: partition).upperBound > offset
        }
    }

    // MARK: Offsets

    func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError) -> [RecordBatch] {
        let start: Start = try await start(of: partition)
        guard offset < start.end else {
            return try await kafka.read(partition, from: offset - start.shift, bytesMax: bytesMax).map {
                RecordBatch(firstOffset: $0.firstOffset + start.shift, appendTime: $0.appendTime, records: $0.records)
            }
        }
        guard let place: Int64 = try await place(of: offset, in: partition, start),
            case let bundle = try await bundle(place, of: partition), bundle.offsets.contains(offset)
        else { throw LogError(.offsetOutOfRange, "\(partition) no longer has offset \(offset)") }
        let batches: [RecordBatch] = try bundle.batches().compactMap { $0.slice(offset..<Int64.max) }
        guard batches.last?.end != bundle.offsets.upperBound else { return batches }
        return batches + [
            RecordBatch(
                firstOffset: bundle.offsets.upperBound, appendTime: batches.last?.appendTime ?? 0, records: RecordSet())
        ]
    }

    func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds] {
        var all: [TopicPartition: PartitionBounds] = try await kafka.bounds(partitions)
        for (partition, own) in all {
            let start: Start = try await start(of: partition)
            let earliest: Int64 =
                own.earliest < start.count
                ? try await offsets(at: own.earliest, of: partition).lowerBound : own.earliest + start.shift
            all[partition] = PartitionBounds(earliest: earliest, end: own.end + start.shift)
        }
        return all
    }

    func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64 {
        let start: Start = try await start(of: partition)
        let found: Int64 = try await kafka.offset(partition, atOrAfter: time)
        guard found <= start.count else { return found + start.shift }
        let place: Int64? = try await search(partition, start) { place async throws(LogError) in
            try await bundle(place, of: partition).batches().last?.appendTime ?? .max >= time
        }
        guard let place else { return start.end }
        let own: RecordBundle = try await bundle(place, of: partition)
        return try own.batches().first { $0.appendTime >= time }?.firstOffset ?? own.offsets.upperBound
    }

    /// Chooses where an epoch, one step of processing, ends in each partition. An epoch may end anywhere within the
    /// bundles, because no node shows results before it has processed all of them.
    func cut(
        _ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64], ends: [TopicPartition: Int64],
        limited: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64] {
        guard !limited.isEmpty else { return wanted }
        let all: [TopicPartition: Start] = try await starts(of: wanted.keys)
        func inKafka(_ offsets: [TopicPartition: Int64]) -> [TopicPartition: Int64] {
            all.reduce(into: [:]) { $0[$1.key] = $1.value.inKafka(offsets[$1.key] ?? 0) }
        }
        let cut: [TopicPartition: Int64] = try await kafka.cut(
            inKafka(wanted), after: inKafka(previous), ends: inKafka(ends), limited: limited)
        return all.reduce(into: [:]) { result, own in
            let end: Int64 = (cut[own.key] ?? 0) + own.value.shift
            result[own.key] = end > own.value.end ? end : min(end, wanted[own.key] ?? 0)
        }
    }

    func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError) {
        let start: Start = try await start(of: partition)
        let end: Int64? = offset < start.end ? try await place(of: offset, in: partition, start) : offset - start.shift
        if let end { try await kafka.trim(partition, below: end) }
    }

    // MARK: Writing

    private struct Writer: LogWriter {
        let log: MovedLog
        let inner: any LogWriter

        var id: String { inner.id }
        var epoch: Int64 { inner.epoch + log.head.firstEpoch }

        func append(_ given: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
            let all: [TopicPartition: Start] = try await log.starts(of: given.map(\.partition))
            let starts: [Start] = given.map { all[$0.partition] ?? Start() }
            @Sendable func shifted(_ result: AppendResult) -> AppendResult {
                AppendResult(
                    firstOffsets: zip(result.firstOffsets, starts).map { $0 + $1.shift }, appendTime: result.appendTime,
                    runs: zip(result.runs, starts).map { runs, start in
                        runs.map { OffsetRun(offset: $0.offset + start.shift, count: $0.count) }
                    })
            }
            var appends: [PartitionAppend] = given
            for (place, start) in starts.enumerated() {
                appends[place].neededFrom =
                    given[place].neededFrom < start.end ? 0 : given[place].neededFrom - start.shift
            }
            var key: Idempotency? = idempotency
            if let answer = idempotency?.answer { key?.answer = { answer(shifted($0)) } }
            return shifted(try await inner.append(appends, idempotency: key))
        }
    }

    func openWriter(_ id: String) async throws(LogError) -> any LogWriter {
        Writer(log: self, inner: try await kafka.openWriter(id))
    }
    func openAppender(_ id: String) async throws(LogError) -> any LogWriter {
        Writer(log: self, inner: try await kafka.openAppender(id))
    }

    // MARK: What has no offsets

    var controlStamp: Int64 { kafka.controlStamp }
    var topicBytesMax: Int { kafka.topicBytesMax }
    var recordBytesMax: Int? { kafka.recordBytesMax }
    var needsOrderTimes: Bool { kafka.needsOrderTimes }
    func identity() -> String { head.identity }
    func outsideName(of topic: String) -> String? { kafka.outsideName(of: topic) }
    func reclaimSpace() -> Bool { true }
    func changes() -> AsyncStream<Void> { kafka.changes() }
    func close() async { await kafka.close() }
    func createTopic(_ name: String, _ own: TopicConfiguration) async throws(LogError) {
        try await kafka.createTopic(name, own)
        known.withLock { $0.starts[name] = nil }
    }
    func deleteTopic(_ name: String) async throws(LogError) { try await kafka.deleteTopic(name) }
    func deleteTopic(_ name: String, identity: String) async throws(LogError) {
        try await kafka.deleteTopic(name, identity: identity)
    }
    func topics() async throws(LogError) -> [TopicDescription] { try await kafka.topics() }
    func tableTopics() async throws(LogError) -> [TopicDescription] { try await kafka.tableTopics() }
    func reasonToKeep(topic: String) async throws(LogError) -> String? { try await kafka.reasonToKeep(topic: topic) }
    func checkKeepsRecords(topics: [String]) async throws(LogError) {
        try await kafka.checkKeepsRecords(topics: topics)
    }
    func checkUnshared(topic: String) async throws(LogError) { try await kafka.checkUnshared(topic: topic) }
    func beginReading(topic: String) async throws(LogError) { try await kafka.beginReading(topic: topic) }
    func adopt(topic: String) async throws(LogError) { try await kafka.adopt(topic: topic) }
    func dangers(to all: [String: Int]) async throws(LogError) -> [String] { try await kafka.dangers(to: all) }
    func bytes(of topic: TopicDescription) async throws(LogError) -> Int64 { try await kafka.bytes(of: topic) }
    func identity(ofTopic name: String) async throws(LogError) -> String? { try await kafka.identity(ofTopic: name) }
    func confirmEnd(of own: TopicPartition) async throws(LogError) { try await kafka.confirmEnd(of: own) }
    func writers() async throws(LogError) -> [String] { try await kafka.writers() }
    func forget(writers: [String]) async throws(LogError) { try await kafka.forget(writers: writers) }
    func release(writers prefix: String, except living: Set<String>) async throws(LogError) {
        try await kafka.release(writers: prefix, except: living)
    }
    func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer? {
        try await kafka.storedAnswer(topic: topic, key: key)
    }
}
