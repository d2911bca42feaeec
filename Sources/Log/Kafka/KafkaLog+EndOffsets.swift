internal import Synchronization

// Dataprism processes its input in numbered steps, the epochs. Before each epoch it must know where every partition
// ends, and then it reads the new records. Asking Kafka for both would add round trips to each epoch, although this
// process has often just written those records itself.
//
// So this part of `KafkaLog` answers from memory. It notes the end offsets that it learns from its own commits, from
// epochs and from polling the brokers, in `KafkaEndOffsets`. It puts the records of its own commits into the cache
// `RecentBatches`. And it wakes the callers that wait for new records.

extension KafkaLog {
    package var recentBatches: RecentBatches? { recent }

    package var controlStamp: Int64 { controlChanges.load(ordering: .acquiring) }

    /// Whether epochs read this partition: it belongs to a table or to the clock.
    static func isInput(_ partition: TopicPartition) -> Bool {
        !partition.topic.hasPrefix(ownPrefix) || partition.topic == ownPrefix + "clock"
    }

    package func ends(since mark: AppendCursor) async throws(LogError) -> (
        ends: [TopicPartition: Int64]?, mark: AppendCursor
    ) {
        endOffsets.withLock { $0.take(since: mark) }
    }

    package func note(ends: [TopicPartition: Int64]) {
        let isFollower: Bool = endOffsets.withLock { endOffsets in
            endOffsets.hasSeenEpoch = true
            // A topic whose name has an `@` stands for an external table, whose records are not in the log.
            for (partition, end) in ends where !partition.topic.utf8.contains(UInt8(ascii: "@")) {
                endOffsets.learn(end, of: partition)
            }
            return endOffsets.isFollower
        }
        if isFollower { tail.watchers.yield() }
    }

    /// Takes the ends of appends that writers have announced before their commits, and returns the ends for which this
    /// node must poll the brokers. Only one node begins the epochs. The others learn of a source's appends from the
    /// next epoch, and need not poll for them.
    func awaited(among appended: [TopicPartition: Int64]) -> [TopicPartition: Int64] {
        guard endOffsets.withLock({ $0.isFollower }) else { return appended }
        return appended.filter { !Self.isInput($0.key) && !$0.key.topic.hasPrefix(Self.ownPrefix + "position.") }
    }

    /// The ends that partitions are known to have reached. The brokers may not show them yet.
    func highestEnds(_ partitions: [TopicPartition]) -> [TopicPartition: Int64] {
        var ends: [TopicPartition: Int64] = knownEnds(partitions)
        endOffsets.withLock { endOffsets in
            for partition in partitions { ends[partition] = max(ends[partition] ?? 0, endOffsets.ends[partition] ?? 0) }
        }
        return ends
    }

    /// Notes all appends of a committed transaction. It is called on the producer's thread.
    func noteCommitted(_ all: [(KafkaAppend, KafkaAppendOffsets)], by producer: String) {
        var runs: [(partition: TopicPartition, run: OffsetRun)] = []
        for (append, place) in all where !place.runs.isEmpty {
            let partition: TopicPartition = plainName(TopicPartition(append.topic, append.partition ?? 0))
            awaitEnd(place.end, of: partition)
            guard Self.isInput(partition) else { continue }
            runs += place.runs.map { (partition, $0) }
            handOver(append, of: partition, at: place)
        }
        guard !runs.isEmpty else { return }
        let isOrdered: Bool = all.contains { $0.0.orderedAt != nil }
        endOffsets.withLock { endOffsets in
            for (partition, offset) in endOffsets.commit(runs, by: producer, isOrdered: isOrdered, now: .now) {
                recent.add(gapAt: offset, of: partition)
            }
        }
        tail.watchers.yield()
    }

    /// Puts an append's records into the cache of recent batches, as a read would return them. The records keep their
    /// positions in their request (`places`) only if the append has `orderedAt`, because Kafka stores them only then.
    private func handOver(_ append: KafkaAppend, of partition: TopicPartition, at place: KafkaAppendOffsets) {
        guard place.runs.count == 1 else { return }
        let records: RecordSet = append.orderedAt == nil ? append.records.with(places: []) : append.records
        let whole = RecordBatch(firstOffset: place.first, appendTime: 0, records: records)
        let times: [(key: Int64, value: Int64)] =
            append.orderedAt.map { [(place.first, $0)] } ?? place.times.sorted(by: <)
        for (start, end) in zip(times, times.dropFirst().map(\.key) + [place.end]) {
            guard let part: RecordSet = whole.slice(start.key..<end)?.records else { continue }
            var own = PartitionAppend(partition: partition, records: part)
            if part.count == records.count { own.parsed = append.parsed }
            recent.add(
                own,
                at: .init(
                    topic: 0, partition: 0, firstOffset: start.key, count: Int64(part.count), appendTime: start.value))
        }
    }

    /// Notes the ends that ``KafkaWatch`` has found, by their names in Kafka, and wakes the log's watchers if any end
    /// is new. `found` is nil if the brokers have not answered.
    func noteFound(_ found: [TopicPartition: Int64]?, last: inout [TopicPartition: Int64]) {
        var isChange: Bool = found == nil
        var isControl: Bool = found == nil
        endOffsets.withLock { endOffsets in
            if found == nil { endOffsets.doubt() }
            for (name, given) in found ?? [:] {
                let partition: TopicPartition = plainName(name)
                let end: Int64 = endOffsets.withoutMarker(given, of: partition, now: .now)
                let before: Int64? = last.updateValue(end, forKey: name)
                guard end != before else { continue }
                isChange = true
                if partition.topic == Self.ownPrefix + "control" || partition.topic == Self.ownPrefix + "home" {
                    isControl = true
                }
                if Self.isInput(partition), end > endOffsets.ends[partition] ?? 0 || end < before ?? 0 {
                    endOffsets.doubt()
                }
            }
        }
        if isControl { controlChanges.add(1, ordering: .releasing) }
        if isChange { tail.watchers.yield() }
    }
}
