internal import Synchronization

/// The log, Dataprism's durable store of all records, as it is kept in Kafka so that nodes on several machines can
/// share it. This class creates and deletes topics, reads and trims partitions, finds their ends, and opens writers.
/// The names of all its topics begin with the log's prefix.
///
/// Readers see only committed records. A writer commits all its waiting appends in one transaction. Four extra topics
/// hold what Kafka does not keep by itself: ``AppendNotice`` says which offsets belong to one append, so that no reader
/// processes half an append; ``KafkaKeys`` says which idempotency keys are in use; ``KafkaRegistrations`` says which
/// writer of an id is the newest; and ``KafkaRegister`` says which topics the log has made.
package final class KafkaLog: EventLog {
    package struct Options: Sendable {
        /// Microseconds since 1970, to date the records of idempotency keys.
        package var now: @Sendable () -> Int64 = { WallClock.microseconds }
        /// The number of replicas of new topics. With nil, it is three if there are so many brokers.
        package var replicas: Int?
        /// How many bytes readers may read ahead, all together.
        package var readAheadBytes = 128 << 20

        package init() {}
    }

    /// Brokers and properties, for producers.
    let settings: KafkaSettings
    let prefix: String
    let options: Options
    /// A consumer that reads no records, so that its requests never wait behind them.
    let metadataClient: KafkaConsumer
    private let readers: KafkaReaders
    let tail: KafkaTail
    let claims = KafkaClaims()
    /// Writes records that are not part of a transaction.
    let plain: KafkaPlainProducer
    /// The producer for the records that commit epochs, the pipeline's steps. It is separate, so that other writes go
    /// on if the broker of that topic hangs.
    let epochs: KafkaPlainProducer
    /// The producer for the records of sinks' batches, which are written outside a transaction.
    let batches: KafkaPlainProducer
    let endOffsets = Mutex(KafkaEndOffsets())
    let recent = RecentBatches(cutsBatches: true)
    let controlChanges = Atomic<Int64>(0)
    private let known = Mutex(Known())
    let register = Mutex(KafkaRegister())
    /// When the brokers last said that they do not compact a topic, by topic.
    let uncompacted = Mutex<[String: ContinuousClock.Instant]>([:])
    /// The replication factor of new topics. nil stands for the brokers' default.
    let replicas: Int?

    private struct Known {
        var partitionCounts: [String: Int] = [:]
        /// The highest known ends.
        var ends: [TopicPartition: Int64] = [:]
        /// The offsets below which records were to be deleted.
        var trimmed: [TopicPartition: Int64] = [:]
        /// Where this process's last transactions ended, and until when ``bounds(_:)`` waits for them to show.
        var committed: [TopicPartition: (end: Int64, until: ContinuousClock.Instant)] = [:]

        /// See ``KafkaLog/incarnation(of:)``.
        var incarnations: [String: Int] = [:]
        var lastIncarnation: Int = 0

        mutating func forget(_ topic: String) {
            incarnations[topic] = nil
            partitionCounts[topic] = nil
            ends = ends.filter { $0.key.topic != topic }
            trimmed = trimmed.filter { $0.key.topic != topic }
            committed = committed.filter { $0.key.topic != topic }
        }
    }

    static let ownPrefix = "_dataprism."
    static let noticeTopic = "_dataprism.appends"
    static let keyTopic = "_dataprism.answers"
    static let writerTopic = "_dataprism.writers"
    /// The topic with the log's identity. The first process to open the log writes the first record.
    static let identityTopic = "_dataprism.identity"
    private static let own = [noticeTopic, keyTopic, writerTopic, identityTopic, KafkaRegister.topic]
    /// A start reads only so many notices. Older appends have ended, and a node shows no epoch before it covers them.
    private static let noticesAtStart: Int64 = 10_000
    /// Unneeded records are deleted once there are this many.
    private static let trimmedAtOnce: Int64 = 1_000
    /// The largest message. Kafka's default is below the size that a table's record may have.
    static let messageBytesMax: Int = 8 << 20
    /// Kafka's limit also covers the headers of a record and of its batch, and what compression may add.
    private static let messageOverhead: Int = 64 << 10
    /// The settings of a topic that keeps everything, whatever the brokers' defaults are.
    private static let keeping = [
        "cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1",
        "max.message.bytes": "\(messageBytesMax)",
    ]

    /// The settings of a table's topic. Readers rely on append times, and only the brokers know them.
    static let created: [String: String] = keeping.merging(["message.timestamp.type": "LogAppendTime"]) { $1 }

    /// Opens the log, and creates its own topics if they are missing.
    package init(_ settings: KafkaSettings, prefix: String, options: Options = Options()) async throws(LogError) {
        var writing = settings
        writing.properties.merge(["message.max.bytes": "\(Self.messageBytesMax)"]) { given, _ in given }
        if settings.properties["compression.codec"] == nil {
            writing.properties.merge(["compression.type": "lz4"]) { given, _ in given }
        }
        self.settings = writing
        self.prefix = prefix.isEmpty ? "" : prefix + "."
        self.options = options
        metadataClient = try KafkaConsumer(settings, sideThreads: 3)
        readers = KafkaReaders(settings, aheadBytes: options.readAheadBytes)
        plain = KafkaPlainProducer(writing)
        epochs = KafkaPlainProducer(writing)
        batches = KafkaPlainProducer(writing)
        tail = try KafkaTail(
            settings, ranges: self.prefix + Self.noticeTopic, keys: self.prefix + Self.keyTopic,
            writers: self.prefix + Self.writerTopic)
        replicas =
            if let given: Int = options.replicas { given } else {
                try await metadataClient.usualReplicas(beside: self.prefix + Self.identityTopic)
            }
        try await metadataClient.checkOverlap(of: self.prefix)
        let day = "\(25 * 3_600_000)"
        for (topic, configuration) in [
            (Self.noticeTopic, ["retention.ms": day]),
            (Self.keyTopic, ["retention.ms": day, "message.timestamp.type": "LogAppendTime"]),
            (Self.writerTopic, ["cleanup.policy": "compact"]), (Self.identityTopic, [:]),
            (KafkaRegister.topic, ["cleanup.policy": "compact"]),
        ] {
            do throws(LogError) {
                try await metadataClient.createTopic(
                    self.prefix + topic, partitions: 1, replicas: replicas,
                    configuration: Self.keeping.merging(configuration) { $1 })
            } catch  where error.code == .topicExists {
                continue
            }
        }
        let followed = [Self.noticeTopic, Self.keyTopic, Self.writerTopic].map { kafka(TopicPartition($0, 0)) }
        var starts: [TopicPartition: Int64] = try await metadataClient.offsets(followed, at: .earliest)
        let ends: [TopicPartition: Int64] = try await metadataClient.offsets(followed, at: .end)
        let keysBegin: Int64 = ends[followed[1]] ?? 0
        starts[followed[0]] = max(starts[followed[0]] ?? 0, (ends[followed[0]] ?? 0) - Self.noticesAtStart)
        let watch = KafkaWatch(self)
        try tail.start(
            Dictionary(uniqueKeysWithValues: starts.map { ($0.key.topic, $0.value) }), keysBegin: keysBegin
        ) { [weak self, readers, prefix = self.prefix] appended in
            self?.forgetCreated()
            readers.stopIdle()
            var named: [TopicPartition: Int64] = [:]
            for (partition, end) in self?.awaited(among: appended) ?? [:] {
                named[TopicPartition(prefix + partition.topic, partition.partition)] = end
            }
            return watch.look(named)
        }
        try await completeRegister()
    }

    /// The partitions whose ends were requested, by their names in Kafka.
    var knownPartitions: [TopicPartition] { known.withLock { $0.ends.keys.map { kafka($0) } } }

    private func forgetCreated() {
        tail.seen.withLock { seen in
            for topic in seen.created { forget(topic) }
            seen.created = []
        }
    }

    func forget(_ topic: String) {
        uncompacted.withLock { $0[topic] = nil }
        known.withLock { known in
            known.forget(topic)
            endOffsets.withLock { $0.forget(topic) }
        }
    }

    /// A number that changes when the topic is deleted or made again.
    func incarnation(of topic: String) -> Int {
        known.withLock { known in
            if let incarnation: Int = known.incarnations[topic] { return incarnation }
            known.lastIncarnation += 1
            known.incarnations[topic] = known.lastIncarnation
            return known.lastIncarnation
        }
    }

    func knownEnds(_ partitions: [TopicPartition]) -> [TopicPartition: Int64] {
        known.withLock { known in partitions.reduce(into: [:]) { $0[$1] = known.ends[$1] } }
    }

    /// Fails if a partition has fewer records than it had.
    func check(_ partition: TopicPartition, endsAt end: Int64, before: [TopicPartition: Int64]) throws(LogError) {
        guard let before = before[partition], end < before else { return }
        throw LogError(
            partition.topic.hasPrefix(Self.ownPrefix) ? .storage : .offsetOutOfRange,
            "Kafka: \(kafka(partition)) ends at offset \(end), but had reached \(before): it was made anew or has lost records"
        )
    }

    /// Makes ``bounds(_:)`` wait a moment for a commit to show. It cannot wait for ever, because another writer's open
    /// transaction also hides the commit.
    func awaitEnd(_ end: Int64, of partition: TopicPartition) {
        known.withLock {
            if end > $0.committed[partition]?.end ?? 0 {
                $0.committed[partition] = (end, .now + KafkaEndOffsets.freshTime)
            }
        }
    }

    func plainName(_ partition: TopicPartition) -> TopicPartition {
        TopicPartition(String(partition.topic.dropFirst(prefix.count)), partition.partition)
    }

    /// The name of a partition in Kafka.
    func kafka(_ partition: TopicPartition) -> TopicPartition {
        TopicPartition(prefix + partition.topic, partition.partition)
    }

    package func identity() async throws(LogError) -> String {
        let partition = TopicPartition(Self.identityTopic, 0)
        if try await bounds([partition])[partition]?.end == 0 {
            var records = RecordSet()
            records.append(value: Array(KafkaRegistrations.token().utf8))
            _ = try await plain.append([
                KafkaAppend(topic: kafka(partition).topic, partition: 0, records: records)
            ])
        }
        // Other processes may do this at the same time. The first record counts.
        let first = try await read(partition, from: 0, bytesMax: 1).first?.records.records.first
        return String(decoding: first?.value ?? [], as: UTF8.self)
    }

    // MARK: topics

    package var topicBytesMax: Int { TopicConfiguration.nameBytesMax - prefix.utf8.count }

    package var needsOrderTimes: Bool { true }

    package var recordBytesMax: Int? {
        let ofProducer: Int = settings.properties["message.max.bytes"].flatMap { Int($0) } ?? .max
        let limit: Int = min(ofProducer, Self.messageBytesMax)
        return max(limit - Self.messageOverhead, limit / 2)
    }

    package func createTopic(_ name: String, _ configuration: TopicConfiguration) async throws(LogError) {
        try TopicConfiguration.check(name: name)
        guard name.utf8.count <= topicBytesMax else {
            throw LogError(
                .nameInvalid,
                "the topic name \"\(name)\" is too long: behind the log's prefix, Kafka allows \(topicBytesMax) bytes")
        }
        try configuration.check(name)
        var values = Self.created
        if let age = configuration.retentionAge { values["retention.ms"] = "\(age / 1000 + (age % 1000 > 0 ? 1 : 0))" }
        if let bytes = configuration.retentionBytes { values["retention.bytes"] = "\(bytes)" }
        try await willCreate(name)
        do throws(LogError) {
            try await metadataClient.createTopic(
                prefix + name, partitions: configuration.partitions, replicas: replicas, configuration: values)
            if !name.hasPrefix(Self.ownPrefix) { try await own(name) }
            return try await forgetEverywhere(name)
        } catch  where error.code == .topicExists {
            // The configuration is compared below.
        }
        var found = try await metadataClient.configurations(of: [prefix + name])[prefix + name] ?? [:]
        found["partitions"] = "\(try await partitionCount(name))"
        values["partitions"] = "\(configuration.partitions)"
        for setting in ["partitions", "cleanup.policy", "retention.ms", "retention.bytes"] {
            guard let has = found[setting], let needs = values[setting], has != needs else { continue }
            throw LogError(.topicExists, "the Kafka topic \(prefix + name) has \(setting)=\(has), but needs \(needs)")
        }
    }

    package func deleteTopic(_ name: String) async throws(LogError) {
        _ = try await currentPartitionCount(name)
        try await metadataClient.deleteTopic(prefix + name)
        forget(name)
        try await forgetEverywhere(name)
        try await unregister(name)
    }

    /// Tells all processes that use the log to drop their cached facts about a topic.
    private func forgetEverywhere(_ name: String) async throws(LogError) {
        let notices = prefix + Self.noticeTopic
        let places = try await plain.append([
            KafkaAppend(topic: notices, partition: 0, records: AppendNotice(created: name).records)
        ])
        try await tail.reach(notices, places[0].end)
        forgetCreated()
    }

    package func topics() async throws(LogError) -> [TopicDescription] {
        let counts = try await metadataClient.partitionCounts().filter {
            $0.key.hasPrefix(prefix) && !$0.key.hasPrefix("__")
        }
        let configurations = try await metadataClient.configurations(of: counts.keys.sorted())
        var topics: [TopicDescription] = []
        for (full, count) in counts {
            let name = String(full.dropFirst(prefix.count))
            guard !Self.own.contains(name) else { continue }
            let retention = configurations[full] ?? [:]
            topics.append(
                TopicDescription(
                    name: name,
                    configuration: TopicConfiguration(
                        partitions: count,
                        retentionAge: retention["retention.ms"].flatMap { Int64($0) }.flatMap(KafkaTime.microseconds),
                        retentionBytes: retention["retention.bytes"].flatMap { Int64($0) }.flatMap { $0 < 0 ? nil : $0 }
                    )))
        }
        return topics.sorted { $0.name < $1.name }
    }

    private func partitionCount(_ topic: String) async throws(LogError) -> Int {
        if let count = known.withLock({ $0.partitionCounts[topic] }) { return count }
        let count: Int = try await currentPartitionCount(topic)
        try await checkIsSame(topic)
        known.withLock { $0.partitionCounts[topic] = count }
        return count
    }

    private func currentPartitionCount(_ topic: String) async throws(LogError) -> Int {
        guard let count = try await metadataClient.partitionCount(of: prefix + topic) else {
            throw LogError(.topicUnknown, "Kafka has no topic \(prefix + topic)")
        }
        return count
    }

    func check(_ partition: TopicPartition) async throws(LogError) {
        var count = try await partitionCount(partition.topic)
        if partition.partition >= count {
            // The topic may have more partitions than before.
            known.withLock { $0.partitionCounts[partition.topic] = nil }
            count = try await partitionCount(partition.topic)
        }
        guard (0..<count).contains(partition.partition) else {
            throw LogError(
                .partitionUnknown, "topic \(partition.topic) has \(count) partitions and no \(partition.partition)")
        }
    }

    // MARK: reading

    package func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError)
        -> [RecordBatch]
    {
        try await check(partition)
        if offset >= highestEnds([partition])[partition] ?? 0 {
            if try await wholeEnds([partition], in: [partition.topic: incarnation(of: partition.topic)])?[partition]
                == offset
            {
                return []
            }
        }
        if offset >= highestEnds([partition])[partition] ?? 0 {
            guard let bounds = try await bounds([partition])[partition] else { return [] }
            if offset > bounds.end, try await hasReached(offset, partition) {
                throw LogError(.busy, "Kafka: \(kafka(partition)) cannot be read from offset \(offset) on yet")
            }
            guard offset <= bounds.end, offset >= bounds.earliest else {
                throw LogError(
                    .offsetOutOfRange, "\(partition) has offsets \(bounds.earliest) to \(bounds.end), and not \(offset)"
                )
            }
            if offset == bounds.end { return [] }
        }
        let reader = BatchReader(from: offset, hasVoid: QuickRecord.canBe(in: partition))
        let position = try await readers.read(kafka(partition), from: offset, bytesMax: bytesMax) { reader.append($0) }
        let batches: [RecordBatch] = reader.end(at: position)
        if batches.reduce(0, { $0 + $1.records.count }) < position - offset {
            try await checkIsNotCompacted(partition.topic)
        }
        endOffsets.withLock { $0.note(batches, of: partition, from: offset) }
        return batches
    }

    /// Whether a partition's true end is at least this offset.
    private func hasReached(_ offset: Int64, _ partition: TopicPartition) async throws(LogError) -> Bool {
        try await metadataClient.ends([kafka(partition)], reached: [kafka(partition): offset])[kafka(partition)] ?? 0
            >= offset
    }

    package func confirmEnd(of partition: TopicPartition) async throws(LogError) {
        try await check(partition)
        try await metadataClient.confirmLeaders(of: [kafka(partition)])
        guard !partition.topic.hasPrefix(Self.ownPrefix) else { return }
        // Another writer's open transaction can hide a committed one, but not its notice.
        try await readNotices()
        let noticed: Int64 = tail.seen.withLock { $0.ranges.end(of: partition) }
        let deadline: ContinuousClock.Instant = .now + .milliseconds(2 * KafkaTransactions.timeoutMilliseconds)
        while try await bounds([partition])[partition]?.end ?? 0 < noticed {
            guard .now < deadline else {
                throw LogError(.busy, "Kafka: a transaction in \(kafka(partition)) has not ended yet")
            }
            try await KafkaConsumer.pause(.milliseconds(10))
        }
    }

    private func readNotices() async throws(LogError) {
        let notices: TopicPartition = kafka(TopicPartition(Self.noticeTopic, 0))
        try await tail.reach(notices.topic, try await metadataClient.offsets([notices], at: .end)[notices] ?? 0)
    }

    package func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds] {
        while true {
            for partition in partitions { try await check(partition) }
            let incarnations: [String: Int] = Dictionary(partitions.map { ($0.topic, incarnation(of: $0.topic)) }) {
                $1
            }
            async let asked: Result<[TopicPartition: Int64], LogError> = starts(of: partitions)
            guard let ends: [TopicPartition: Int64] = try await wholeEnds(partitions, in: incarnations) else {
                continue
            }
            let earliest: [TopicPartition: Int64] = try await asked.get()
            return ends.reduce(into: [:]) {
                $0[$1.key] = PartitionBounds(earliest: min(earliest[$1.key] ?? 0, $1.value), end: $1.value)
            }
        }
    }

    private func starts(of partitions: [TopicPartition]) async -> Result<[TopicPartition: Int64], LogError> {
        do throws(LogError) {
            return .success(
                plainNames(
                    try await metadataClient.offsets(partitions.map { kafka($0) }, at: .earliest, inOrder: false)))
        } catch {
            return .failure(error)
        }
    }

    /// Returns end offsets that lie in the middle of no append. Returns nil if one of the topics was deleted or made
    /// again meanwhile, because the ends may then be those of the old topic.
    private func wholeEnds(_ partitions: [TopicPartition], in incarnations: [String: Int]) async throws(LogError)
        -> [TopicPartition: Int64]?
    {
        // For Dataprism's own topics, only one partition at a time matters.
        let isCut = partitions.contains { !$0.topic.hasPrefix(Self.ownPrefix) }
        let open = isCut ? tail.seen.withLock { $0.ranges.openPartitions } : []
        let before = knownEnds(partitions)
        let committed = known.withLock { known in partitions.map { known.committed[$0] } }
        var ends = try await ends(of: Set(partitions), and: open)
        for (partition, committed) in zip(partitions, committed) {
            while let committed, ends[partition] ?? 0 < committed.end, .now < committed.until {
                try await KafkaConsumer.pause(.milliseconds(1))
                ends = try await self.ends(of: Set(partitions), and: open)
            }
            if let reached = before[partition], ends[partition] ?? 0 < reached, try await hasReached(reached, partition)
            {
                ends[partition] = reached
            }
        }
        endOffsets.withLock { endOffsets in
            for (partition, end) in ends { ends[partition] = endOffsets.withoutMarker(end, of: partition, now: .now) }
        }
        // Ends that were returned before split no append. Only the notices tell an empty topic from a recreated one.
        let mayCut: Bool = isCut && (ends != before || ends.values.allSatisfy { $0 == 0 })
        if mayCut {
            // If these ends cover a part of an append, there is already a notice about the rest.
            try await readNotices()
            forgetCreated()
        }
        let closed: [TopicPartition: Int64] = mayCut ? tail.seen.withLock { [ends] in $0.ranges.closed(ends) } : ends
        return try known.withLock { [ends] known throws(LogError) in
            guard incarnations.allSatisfy({ known.incarnations[$0.key] == $0.value }) else { return nil }
            var whole: [TopicPartition: Int64] = [:]
            for partition in partitions {
                try check(partition, endsAt: ends[partition] ?? 0, before: before)
                // A later call may have returned first.
                let end = max(closed[partition] ?? 0, known.ends[partition] ?? 0)
                known.ends[partition] = end
                whole[partition] = end
            }
            endOffsets.withLock { endOffsets in
                for (partition, end) in whole where Self.isInput(partition) {
                    endOffsets.learn(end, of: partition)
                    whole[partition] = endOffsets.ends[partition]
                }
            }
            return whole
        }
    }

    /// Returns the ends of `partitions`, and of the `open` partitions, which have appends that are not yet covered.
    private func ends(
        of partitions: Set<TopicPartition>, and open: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64] {
        let tables = Set(partitions.union(open).map(\.topic)).filter { !$0.hasPrefix(Self.ownPrefix) }
        do throws(LogError) {
            // `AppendRanges` needs the ends of tables in the order in which they were found.
            return plainNames(
                try await metadataClient.offsets(
                    partitions.union(open).map { kafka($0) }, at: .end, inOrder: !tables.isEmpty))
        } catch {
            // Somebody may have deleted a table's topic. Nothing can cut an append there any more.
            guard error.code == .storage, !tables.isEmpty else { throw error }
            let counts = try await metadataClient.partitionCounts()
            let gone: Set<String> = tables.union(open.map(\.topic)).filter { counts[prefix + $0] == nil }
            guard !gone.isEmpty else { throw error }
            known.withLock { known in for topic in gone { known.partitionCounts[topic] = nil } }
            for partition in partitions { try await check(partition) }
            tail.seen.withLock { $0.ranges.forget(gone) }
            let rest = partitions.union(open.filter { !gone.contains($0.topic) })
            return plainNames(try await metadataClient.offsets(rest.map { kafka($0) }, at: .end))
        }
    }

    private func plainNames(_ offsets: [TopicPartition: Int64]) -> [TopicPartition: Int64] {
        Dictionary(uniqueKeysWithValues: offsets.map { (plainName($0), $1) })
    }

    package func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64 {
        try await check(partition)
        return try await metadataClient.offsets([kafka(partition)], at: .time(time))[kafka(partition)] ?? 0
    }

    package func cut(
        _ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64], ends: [TopicPartition: Int64],
        limited: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64] {
        guard !limited.isEmpty else { return wanted }
        try await tail.reach(prefix + Self.noticeTopic, tail.seen.withLock { $0.ownNoticesEnd })
        return tail.seen.withLock { $0.ranges.cut(wanted, after: previous) }
    }

    package func changes() -> AsyncStream<Void> { tail.watchers.stream() }

    // MARK: deleting

    package func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError) {
        guard let bounds = try await bounds([partition])[partition] else { return }
        guard offset <= bounds.end else {
            throw LogError(.offsetOutOfRange, "\(partition) ends at offset \(bounds.end), before \(offset)")
        }
        guard offset > bounds.earliest else { return }
        if let reason: String = try await reasonToKeep(topic: partition.topic) { throw LogError(.topicExists, reason) }
        try await metadataClient.deleteRecords([kafka(partition): offset])
    }

    /// Deletes records that appends no longer need, once there are enough of them. If this fails, the next append tries
    /// again.
    func trimUnneeded(_ appends: [PartitionAppend], _ places: [KafkaAppendOffsets]) async {
        let due = known.withLock { known in
            var due: [TopicPartition: Int64] = [:]
            for (append, place) in zip(appends, places) {
                let needed = min(append.neededFrom, place.first)
                guard needed - (known.trimmed[append.partition] ?? 0) >= Self.trimmedAtOnce else { continue }
                known.trimmed[append.partition] = needed
                due[kafka(append.partition)] = needed
            }
            return due
        }
        guard !due.isEmpty else { return }
        do throws(LogError) {
            try await metadataClient.deleteRecords(due)
        } catch {
            known.withLock { known in for append in appends { known.trimmed[append.partition] = nil } }
        }
    }

    // MARK: writing

    package func openWriter(_ id: String) async throws(LogError) -> any LogWriter {
        let (producer, epoch) = try await register(id, epoch: nil)
        let writer: KafkaWriter = KafkaWriter(log: self, id: id, epoch: epoch, producer: producer)
        guard let partition: TopicPartition = QuickRecord.partition(ofWriter: id) else { return writer }
        return try await KafkaQuickWriter(writer, self, partition)
    }

    package func openAppender(_ id: String) async throws(LogError) -> any LogWriter { KafkaAppender(log: self, id: id) }

    /// Creates a producer for a writer's transactions, and ends the transactions of all others with the same id.
    ///
    /// - Parameter epoch: the writer's epoch. nil for a new writer.
    func register(_ id: String, epoch: Int64?) async throws(LogError) -> (producer: KafkaProducer, epoch: Int64) {
        let topic = kafka(TopicPartition(Self.writerTopic, 0))
        let own = KafkaRegistrations.Name(id: id, token: KafkaRegistrations.token())
        let places = try await plain.append([
            KafkaAppend(topic: topic.topic, partition: 0, records: own.record(epoch: epoch))
        ])
        let offset = places[0].first
        try await tail.reach(topic.topic, offset + 1)
        var known = tail.seen.withLock { $0.writers.registrations(of: id) }
        var ended = RecordSet()
        if !known.contains(where: { $0.epoch > epoch ?? offset }) {
            let producer = try makeProducer(own)
            ended = try await end(known.filter { $0.offset < offset }, of: id, beginning: [producer])
            // A newer writer may have ended this one's transactions before it began any. But that writer registered
            // first.
            try await tail.reach(topic.topic, try await metadataClient.offsets([topic], at: .end)[topic] ?? 0)
            known = tail.seen.withLock { $0.writers.registrations(of: id) }
            if !known.contains(where: { $0.epoch > epoch ?? offset }) {
                if ended.count > 0 {
                    _ = try await plain.append([KafkaAppend(topic: topic.topic, partition: 0, records: ended)])
                }
                return (producer, offset)
            }
        }
        ended = RecordSet()
        ended.append(key: own.bytes, value: nil)
        _ = try await plain.append([KafkaAppend(topic: topic.topic, partition: 0, records: ended)])
        throw LogError(.fenced, "writer \(id): a newer one exists")
    }

    /// Ends the transactions of these producers. Returns the records that delete their registrations.
    ///
    /// - Parameter new: producers that start meanwhile. Each fence takes several round trips, and a recovery waits for
    ///   all.
    private func end(
        _ registrations: [KafkaRegistrations.Registration], of id: String, beginning new: [KafkaProducer] = []
    ) async throws(LogError) -> RecordSet {
        var ended = RecordSet()
        var producers: [KafkaProducer] = new
        for registration in registrations {
            let name = KafkaRegistrations.Name(id: id, token: registration.token)
            producers.append(try makeProducer(name))
            ended.append(key: name.bytes, value: nil)
        }
        let fences: [Task<Void, any Error>] = producers.map { producer in Task { try await producer.fence() } }
        var failure: LogError?
        for fence in fences {
            if case .failure(let error) = await fence.result { failure = failure ?? error as? LogError }
        }
        if let failure { throw failure }
        return ended
    }

    package func release(writers prefix: String, except living: Set<String>) async throws(LogError) {
        try await forget(writers: try await writers().filter { $0.hasPrefix(prefix) && !living.contains($0) })
    }

    package func writers() async throws(LogError) -> [String] {
        let topic = kafka(TopicPartition(Self.writerTopic, 0))
        try await tail.reach(topic.topic, try await metadataClient.offsets([topic], at: .end)[topic] ?? 0)
        return tail.seen.withLock { $0.writers.ids }
    }

    package func forget(writers: [String]) async throws(LogError) {
        let topic = kafka(TopicPartition(Self.writerTopic, 0))
        let gone = tail.seen.withLock { seen in writers.map { ($0, seen.writers.registrations(of: $0)) } }
        for (id, registrations) in gone where !registrations.isEmpty {
            let ended = try await end(registrations, of: id)
            _ = try await plain.append([KafkaAppend(topic: topic.topic, partition: 0, records: ended)])
        }
    }

    private func makeProducer(_ name: KafkaRegistrations.Name) throws(LogError) -> KafkaProducer {
        let (plain, tail, notices, length) = (plain, tail, prefix + Self.noticeTopic, prefix.count)
        return try KafkaProducer(settings, transactionalID: prefix + name.text) { (places) throws(LogError) in
            var ranges: [(partition: TopicPartition, start: Int64, end: Int64)] = []
            for (append, place) in places where !place.runs.isEmpty {
                let topic = String(append.topic.dropFirst(length))

                ranges.append((TopicPartition(topic, append.partition ?? 0), place.first, place.end))
            }
            // Only a backup needs a source's position together with its records.
            guard ranges.contains(where: { !$0.partition.topic.hasPrefix(Self.ownPrefix) }) else { return }
            tail.seen.withLock { [ranges] seen in for range in ranges { seen.ownEnds[range.partition] = range.end } }
            var notice = AppendNotice(isAtomic: true, ranges: ranges)
            if places.contains(where: { $0.0.orderedAt != nil }) { notice.writer = name.id }
            let records: RecordSet = notice.records
            let end: Int64 = try plain.appendWaiting([KafkaAppend(topic: notices, partition: 0, records: records)])[0]
                .end
            tail.seen.withLock { $0.ownNoticesEnd = max($0.ownNoticesEnd, end) }
        } committed: { [weak self] in
            self?.noteCommitted($0, by: name.text)
        }
    }

    /// Appends records outside a transaction.
    func appendPlain(_ append: PartitionAppend) async throws(LogError) -> AppendResult {
        try await check(append.partition)
        let partition = append.partition
        let places = try await plain.append([
            KafkaAppend(topic: prefix + partition.topic, partition: partition.partition, records: append.records)
        ])
        if !places[0].runs.isEmpty {
            if Self.isInput(partition) { endOffsets.withLock { $0.doubt() } }
            let notice = AppendNotice(isAtomic: false, ranges: [(partition, places[0].first, places[0].end)])
            plain.send(KafkaAppend(topic: prefix + Self.noticeTopic, partition: 0, records: notice.records))
        }
        await trimUnneeded([append], places)
        return AppendResult(appends: places)
    }

    package func close() async {
        tail.close()
        await readers.close()
        await plain.close()
        await epochs.close()
        await batches.close()
        await metadataClient.close()
    }
}
