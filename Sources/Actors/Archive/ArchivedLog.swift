package import Dataflow
internal import Lake
package import Log
internal import Synchronization

/// Old records of a table may have moved from the event log to the archive (Parquet files in a folder or a bucket), but
/// replays and queries still need them. This wrapper joins the log with its archive, so that readers see one log that
/// begins where the archive does.
///
/// A read goes to the archive only for offsets that the log itself has deleted, so recent records never wait for a
/// bucket. All writes go straight to the log.
package final class ArchivedLog: EventLog {
    /// The log itself.
    package let recent: any EventLog
    package let index: ArchiveIndex
    /// Reads the archive's files. nil if the node was started without `--archive`.
    package let reader: ArchiveReader?
    /// For each partition, its earliest offset in the log when the index was last read for it, and the time of that
    /// read.
    private let seen: Mutex<[TopicPartition: (earliest: Int64, time: ContinuousClock.Instant)]> = Mutex([:])

    private static let seenMax: Int = 1 << 16
    /// A read of fewer bytes looks for single records, or for the first few, so nothing is prefetched for it.
    private static let scanBytesMin: Int = 64 << 10

    package init(_ log: any EventLog, reader: ArchiveReader?) {
        (recent, index, self.reader) = (log, ArchiveIndex(log), reader)
    }

    private static func isOfTable(_ partition: TopicPartition) -> Bool { !partition.topic.hasPrefix("_dataprism") }

    /// Returns an index that is new enough to cover what the log had deleted when it had these bounds.
    private func state(for bounds: [TopicPartition: PartitionBounds]) async throws(LogError) -> ArchiveIndex.State {
        let (state, now): (ArchiveIndex.State, ContinuousClock.Instant) = (index.state, .now)
        let isFresh: Bool = seen.withLock { seen in
            bounds.allSatisfy { partition, own in
                seen[partition].map {
                    $0.earliest == own.earliest && (state[partition.topic] == nil || now - $0.time < .seconds(1))
                } == true
            }
        }
        guard !isFresh else { return index.state }
        try await index.read()
        seen.withLock { seen in
            if seen.count > Self.seenMax { seen = [:] }
            for (partition, own) in bounds { seen[partition] = (own.earliest, now) }
        }
        return index.state
    }

    package func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds] {
        var bounds: [TopicPartition: PartitionBounds] = try await recent.bounds(partitions)
        let cut: [TopicPartition: PartitionBounds] = bounds.filter { $0.value.earliest > 0 && Self.isOfTable($0.key) }
        guard !cut.isEmpty else { return bounds }
        let state: ArchiveIndex.State = try await state(for: cut)
        for (partition, own) in cut {
            guard let first: ArchiveSegment = state[partition.topic]?.segments[partition.partition]?.first else {
                continue
            }
            bounds[partition]?.earliest = min(own.earliest, first.offsets.lowerBound)
        }
        return bounds
    }

    package func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError)
        -> [RecordBatch]
    {
        guard case .batches(let batches) = try await read(partition, from: offset, bytesMax: bytesMax, nil) else {
            preconditionFailure("columns that nobody has asked for")
        }
        return batches
    }

    fileprivate func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int, _ wanted: WantedColumns?)
        async throws(LogError) -> FetchResult
    {
        // The archive is tried first, because a read that fails is expensive in Kafka.
        if index.state[partition.topic]?.segments(of: partition.partition, from: offset).isEmpty == false,
            let found: FetchResult = try await archived(partition, offset, bytesMax, wanted)
        {
            return found
        }
        do throws(LogError) {
            return .batches(try await recent.read(partition, from: offset, bytesMax: bytesMax))
        } catch {
            guard error.code == .offsetOutOfRange, Self.isOfTable(partition),
                let found: FetchResult = try await archived(partition, offset, bytesMax, wanted)
            else { throw error }
            return found
        }
    }

    /// Reads from the archive. Returns nil if the log still has the offset, or if the archive does not have it.
    private func archived(_ partition: TopicPartition, _ offset: Int64, _ bytesMax: Int, _ wanted: WantedColumns?)
        async throws(LogError) -> FetchResult?
    {
        guard let own: PartitionBounds = try await recent.bounds([partition])[partition], offset < own.earliest else {
            return nil
        }
        _ = try await state(for: [partition: own])
        return try await reading(partition, at: offset) { reader, segments, folder in
            try await reader.read(
                offset..<own.earliest, of: segments, in: folder, wanted, readsAhead: bytesMax >= Self.scanBytesMin)
        }
    }

    /// Runs `body` on the archived segments (files) from `offset` on. After a failure it reads the index and tries
    /// again, because another file may have replaced the first segment's.
    private func reading<Value>(
        _ partition: TopicPartition, at offset: Int64,
        _ body: (ArchiveReader, ArraySlice<ArchiveSegment>, String) async throws -> Value
    ) async throws(LogError) -> Value? {
        var hasFailed: Bool = false
        while let topic: ArchivedTopic = index.state[partition.topic] {
            let segments: ArraySlice<ArchiveSegment> = topic.segments(of: partition.partition, from: offset)
            let folder: String = topic.head.folder
            guard let first: ArchiveSegment = segments.first else { break }
            guard let reader else {
                throw LogError(
                    .corrupt, "the first records of \(partition) are in the archive; start the node with --archive")
            }
            do {
                do { return try await body(reader, segments, folder) } catch let error as LakeError
                    where error.kind == .missing && hasFailed
                {
                    guard let other: ArchiveSegment = try await Self.successor(of: first, at: offset, folder, reader)
                    else {
                        throw error
                    }
                    return try await body(reader, [other], folder)
                }
            } catch {
                guard !Task.isCancelled else { throw LogError(.closed, "reading has stopped") }
                // What was fetched ahead may have failed for a reason that has passed.
                reader.forget(before: .now)
                let now: ArchiveSegment? = try await index.read()[partition.topic]?.segments(
                    of: partition.partition, from: offset
                ).first
                guard now == first, exchange(&hasFailed, with: true) else { continue }
                guard LakeError(error).kind != .passing else {
                    throw LogError(.storage, "the archive cannot be read: \(error)")
                }
                throw LogError(
                    .corrupt,
                    "the archive has lost records of \(partition): \(error). Put a copy of the file back, or check --archive"
                )
            }
        }
        return nil
    }

    /// The archived parts of `offsets` that are known to have no row within `ranges`. A scan may skip them.
    package func offsets(
        _ offsets: Range<Int64>, of partition: TopicPartition, outside ranges: [Int: ColumnRange], form: UInt64
    ) async -> [Range<Int64>] {
        guard let reader, let topic: ArchivedTopic = index.state[partition.topic] else { return [] }
        var found: [Range<Int64>] = []
        do {
            // Only offsets that the log has deleted are looked up, so that recent records never wait for a bucket.
            let old: Range<Int64> = offsets.clamped(
                to: 0..<(try await recent.bounds([partition])[partition]?.earliest ?? 0))
            for segment in topic.segments[partition.partition] ?? [] where segment.offsets.overlaps(old) {
                found += try await reader.file(segment, in: topic.head.folder).offsets(outside: ranges, form: form)
            }
        } catch {
            // The scan meets the same error, and reports it.
            return found
        }
        return found
    }

    /// Looks for another file with this offset, after the segment's own file has gone. That happens to a restored log,
    /// whose original keeps merging and rewriting the files. Every file with the offset has the same records.
    private static func successor(
        of segment: ArchiveSegment, at offset: Int64, _ folder: String, _ reader: ArchiveReader
    )
        async throws -> ArchiveSegment?
    {
        let root: String = "\(segment.home)/\(folder)/"
        var found: ArchiveSegment? = try await reader.place.files.list(
            root + ArchiveSegment.prefix(of: segment.partition)
        )
        .compactMap { ArchiveSegment(name: String($0.key.dropFirst(root.count)), bytes: $0.value) }
        .filter { $0.offsets.contains(offset) }.max { $0.offsets.count < $1.offsets.count }
        found?.home = segment.home
        return found
    }

    package func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64 {
        let found: Int64 = try await recent.offset(partition, atOrAfter: time)
        guard found > 0, Self.isOfTable(partition),
            let own: PartitionBounds = try await recent.bounds([partition])[partition], own.earliest > 0,
            let segment: ArchiveSegment = try await state(for: [partition: own])[partition.topic]?.segments[
                partition.partition]?.first(where: { $0.newest >= time }),
            segment.offsets.lowerBound < own.earliest
        else { return found }
        guard segment.oldest < time else { return segment.offsets.lowerBound }
        var next: Int64 =
            try await reading(partition, at: segment.offsets.lowerBound) { reader, segments, folder in
                try await reader.file(segments[segments.startIndex], in: folder).summary.groups.prefix {
                    $0.newest < time
                }.last?.offsets.upperBound ?? 0
            } ?? 0
        next = max(next, segment.offsets.lowerBound)
        while next < min(own.earliest, found) {
            let batches: [RecordBatch] = try await read(partition, from: next, bytesMax: 1)
            if let batch: RecordBatch = batches.first(where: { $0.appendTime >= time }) { return batch.firstOffset }
            next = batches.last?.end ?? found
        }
        return found
    }

    package func cut(
        _ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64], ends: [TopicPartition: Int64],
        limited: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64] {
        do throws(LogError) { return try await recent.cut(wanted, after: previous, ends: ends, limited: limited) } catch
        {
            // Only the log knows where appends end. Cutting at the partitions' ends is safe, because it splits no
            // append.
            guard error.code == .offsetOutOfRange, limited.contains(where: { index.state[$0.topic] != nil }) else {
                throw error
            }
            return ends
        }
    }

    // MARK: The log alone

    package var topicBytesMax: Int { recent.topicBytesMax }
    package var recordBytesMax: Int? { recent.recordBytesMax }
    package var needsOrderTimes: Bool { recent.needsOrderTimes }
    package func createTopic(_ name: String, _ configuration: TopicConfiguration) async throws(LogError) {
        try await recent.createTopic(name, configuration)
    }
    package func deleteTopic(_ name: String) async throws(LogError) { try await recent.deleteTopic(name) }
    package func topics() async throws(LogError) -> [TopicDescription] { try await recent.topics() }
    package func openWriter(_ id: String) async throws(LogError) -> any LogWriter { try await recent.openWriter(id) }
    package func openAppender(_ id: String) async throws(LogError) -> any LogWriter {
        try await recent.openAppender(id)
    }
    package func release(writers prefix: String, except living: Set<String>) async throws(LogError) {
        try await recent.release(writers: prefix, except: living)
    }
    package func ends(since mark: AppendCursor) async throws(LogError) -> (
        ends: [TopicPartition: Int64]?, mark: AppendCursor
    ) { try await recent.ends(since: mark) }
    package func confirmEnd(of partition: TopicPartition) async throws(LogError) {
        try await recent.confirmEnd(of: partition)
    }
    /// Trims only the log. The archive's files are deleted according to the control log's `trim` record.
    package func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError) {
        try await recent.trim(partition, below: offset)
    }
    package func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer? {
        try await recent.storedAnswer(topic: topic, key: key)
    }
    package func checkRoom() async throws(LogError) { try await recent.checkRoom() }
    package func lendRoom(toSnapshotsIn folder: String?) async { await recent.lendRoom(toSnapshotsIn: folder) }
    package var recentBatches: RecentBatches? { recent.recentBatches }

    package func note(ends: [TopicPartition: Int64]) { recent.note(ends: ends) }

    package func changes() -> AsyncStream<Void> { recent.changes() }
    package func close() async { await recent.close() }
}

extension EventLog {
    /// As ``read(_:from:bytesMax:)``, but archived records may come as the columns that are wanted.
    func fetch(_ partition: TopicPartition, from offset: Int64, bytesMax: Int, _ wanted: WantedColumns?)
        async throws(LogError) -> FetchResult
    {
        if let wanted, let log = self as? ArchivedLog {
            return try await log.read(partition, from: offset, bytesMax: bytesMax, wanted)
        }
        return .batches(try await read(partition, from: offset, bytesMax: bytesMax))
    }
}
