internal import CRdkafka
internal import CXXHash

// A source that reads a Kafka topic remembers its offsets, and later continues from them. Meanwhile Kafka may have lost
// records: retention has deleted them, a new leader has dropped them, or somebody has made the topic again. The same
// offset may then name another record, so offsets alone cannot show the loss.
//
// So the reader also keeps a fingerprint of its last record, the `KafkaSentinel`. `losses(of:id:at:)` compares the
// saved positions and fingerprints with the brokers' records, and says what has happened to each partition.

/// Identifies a record that was read from Kafka, so that a reader can later check whether records were lost. While this
/// record is still there, so are all before it, unless they were deleted by age.
package struct KafkaSentinel: Sendable, Equatable {
    package var offset: Int64
    /// The epoch of the leader that accepted the record. It is −1 if the brokers or librdkafka have no epochs.
    package var epoch: Int32
    /// The hash of the record's time, key and value.
    package var hash: UInt64

    package init(offset: Int64, epoch: Int32, hash: UInt64) {
        (self.offset, self.epoch, self.hash) = (offset, epoch, hash)
    }

    init(_ message: UnsafePointer<rd_kafka_message_t>) {
        let time = UInt64(bitPattern: rd_kafka_message_timestamp(message, nil))
        let key = XXH3_64bits_withSeed(message.pointee.key, message.pointee.key_len, time)
        self.init(
            offset: message.pointee.offset, epoch: KafkaLibrary.epochOfMessage?(message) ?? -1,
            hash: XXH3_64bits_withSeed(message.pointee.payload, message.pointee.len, key))
    }

    func isSame(as other: KafkaSentinel) -> Bool {
        hash == other.hash && (epoch == other.epoch || min(epoch, other.epoch) < 0)
    }
}

/// How far a partition was read.
package struct KafkaReadPosition: Sendable, Equatable {
    /// The offset from which to read on.
    package var next: Int64
    /// The fingerprint of the last record below `next`, or of a recent record.
    package var sentinel: KafkaSentinel?

    package init(next: Int64, sentinel: KafkaSentinel? = nil) { (self.next, self.sentinel) = (next, sentinel) }
}

/// Why a reader cannot continue in a partition from its saved position.
package enum KafkaLoss: Sendable, Equatable {
    /// The records up to this offset were deleted.
    case deleted(earliest: Int64)
    /// The topic is another one of the same name.
    case madeAnew
    /// The brokers have lost the records from this offset on. Newer records may have got the same offsets.
    case truncated(at: Int64)
    /// The topic was either recreated or has lost records, and it is not known which.
    case replaced
}

extension KafkaConsumer {
    /// A consumer for ``losses(of:id:at:)`` and other questions. It reads little ahead.
    package static func metadataClient(_ settings: KafkaSettings) throws(LogError) -> KafkaConsumer {
        try KafkaConsumer(settings, wait: .milliseconds(5), aheadBytes: 16 << 10, sideThreads: 1)
    }

    /// Finds out which records a topic has lost, by partition, since it had this id and was read up to these positions.
    ///
    /// - Throws: `busy` while nobody can tell.
    package func losses(
        of topic: String, id: String?, at places: [KafkaReadPosition]
    ) async throws(LogError) -> (state: KafkaTopicState, losses: [Int: KafkaLoss]) {
        guard try await partitionCount(of: topic) != nil, var state = try await state(of: topic) else {
            throw LogError(.topicUnknown, "there is no topic \"\(topic)\"")
        }
        if state.isOther(than: id) { state = try await confirmedState(of: topic, Array(state.partitions.keys)) }
        if state.isOther(than: id) {
            if places.count <= state.partitions.count, try await isMirror(topic, at: places) { return (state, [:]) }
            return (state, places.indices.reduce(into: [:]) { $0[$1] = .madeAnew })
        }
        let partitions = (0..<min(places.count, state.partitions.count)).map { TopicPartition(topic, $0) }
        let reached = Dictionary(uniqueKeysWithValues: zip(partitions, places.map(\.next)))
        let ends = try await ends(partitions, reached: reached)
        let starts = try await offsets(partitions, at: .earliest)
        var kept: [TopicPartition: Int64] = [:]
        for (partition, place) in zip(partitions, places) {
            guard let offset = place.sentinel?.offset else { continue }
            if offset >= starts[partition] ?? 0, offset < ends[partition] ?? 0 { kept[partition] = offset }
        }
        let found = try await sentinels(from: kept)
        var losses: [Int: KafkaLoss] = [:]
        for (partition, place) in zip(partitions, places) {
            let (earliest, end) = (starts[partition] ?? 0, ends[partition] ?? 0)
            var cut: Int64? = end < place.next ? end : nil
            if let sentinel = place.sentinel {
                // Compaction may have deleted the sentinel's record.
                let there = found[partition].flatMap { $0.offset == sentinel.offset ? $0 : nil }
                if there?.isSame(as: sentinel) != true {
                    if there != nil { cut = sentinel.offset }
                    if cut != nil || place.next >= earliest {
                        cut = try await truncation(of: partition, before: sentinel, earliest: earliest) ?? cut
                    }
                }
            }
            if let cut {
                losses[partition.partition] = id != nil && state.id == id ? .truncated(at: cut) : .replaced
            } else if place.next < earliest {
                losses[partition.partition] = .deleted(earliest: earliest)
            }
        }
        return (state, losses)
    }

    /// Whether the topic is a mirror of the one that was read: each partition has the last record that was read, at the
    /// same offset and with the same time.
    private func isMirror(_ topic: String, at places: [KafkaReadPosition]) async throws(LogError) -> Bool {
        let partitions: [TopicPartition] = places.indices.map { TopicPartition(topic, $0) }
        let starts: [TopicPartition: Int64] = try await offsets(partitions, at: .earliest)
        let ends: [TopicPartition: Int64] = try await offsets(partitions, at: .end)
        var wanted: [TopicPartition: KafkaSentinel] = [:]
        for (partition, place) in zip(partitions, places) where place.next != starts[partition] {
            guard let sentinel: KafkaSentinel = place.sentinel, sentinel.offset >= starts[partition] ?? 0,
                place.next <= ends[partition] ?? 0
            else { return false }
            wanted[partition] = sentinel
        }
        let found: [TopicPartition: KafkaSentinel] = try await sentinels(from: wanted.mapValues(\.offset))
        guard !wanted.isEmpty, wanted.allSatisfy({ found[$0]?.offset == $1.offset && found[$0]?.hash == $1.hash })
        else { return false }
        // Where the original had the marker of a transaction, a copy may have its next record.
        return try await sentinels(from: wanted.mapValues { $0.offset + 1 }).allSatisfy {
            $1.offset >= places[$0.partition].next
        }
    }

    /// The first record from an offset on in each partition, if there is one.
    package func sentinels(
        from offsets: [TopicPartition: Int64]
    ) async throws(LogError) -> [TopicPartition: KafkaSentinel] {
        var found: [TopicPartition: KafkaSentinel] = [:]
        try await reading(from: offsets) { (partition, cursor) async throws(LogError) in
            try await cursor.takeFirst { if found[partition] == nil { found[partition] = KafkaSentinel($0) } }
        }
        return found
    }

    /// Asks the leader where the records of the sentinel's leader epoch end. Returns that offset if it is before the
    /// sentinel.
    private func truncation(
        of partition: TopicPartition, before sentinel: KafkaSentinel, earliest: Int64
    ) async throws(LogError) -> Int64? {
        guard sentinel.epoch >= 0, KafkaLibrary.setEpoch != nil else { return nil }
        var end: Int64?
        try await reading(from: [partition: earliest]) { (_, cursor) async throws(LogError) in
            try await call { () throws(LogError) in try cursor.seek(behind: sentinel) }
            do throws(LogError) {
                try await cursor.takeFirst { _ in }
            } catch  where error.code == .offsetOutOfRange {
                end = cursor.truncation
            }
        }
        return end
    }

    private func reading(
        from offsets: [TopicPartition: Int64], _ each: (TopicPartition, KafkaCursor) async throws(LogError) -> Void
    ) async throws(LogError) {
        var cursors: [(TopicPartition, KafkaCursor)] = []
        var failure: LogError?
        do throws(LogError) {
            for (partition, offset) in offsets {
                cursors.append((partition, try await cursor(partition.topic, partition.partition, from: offset)))
            }
            for (partition, cursor) in cursors { try await each(partition, cursor) }
        } catch {
            // The bounds have moved meanwhile.
            failure = error.code == .offsetOutOfRange ? LogError(.busy, error.message) : error
        }
        for (_, cursor) in cursors { await end(cursor) }
        if let failure { throw failure }
    }
}

extension KafkaTopicState {
    /// Whether this is known to be another topic than the one with the id `other`.
    package func isOther(than other: String?) -> Bool { id != nil && other != nil && id != other }
}

extension KafkaCursor {
    package var place: KafkaReadPosition { KafkaReadPosition(next: position, sentinel: sentinel) }

    /// Waits for a record, or for the end.
    fileprivate func takeFirst(_ each: (UnsafePointer<rd_kafka_message_t>) -> Void) async throws(LogError) {
        let limit = Duration.milliseconds(KafkaConsumer.answerMilliseconds)
        var progress: Progress = .markers
        while progress == .markers { progress = try await take(bytesMax: 1, atMost: limit, each) }
        guard progress == .nothing else { return }
        throw LogError(.busy, "Kafka: nothing of \(topic)/\(partition) came from offset \(position) on in \(limit)")
    }
}
