package import Lake
package import Log
internal import Synchronization

// The archive keeps a table's old records as Parquet files, so that the event log can delete them. A reader that needs
// such a record must then find the right file. This file is the index for that: it lists the archive's segments, each
// of which is one file's range of offsets in one partition of a topic (a table's part of the log). The index is itself
// stored in the log, so that all nodes share it.

/// The archived segments of one topic. The archive also presents a topic's Parquet files as an Apache Iceberg table, so
/// that other tools can query them, and this type has that table's columns too.
package struct ArchivedTopic: Sendable {
    /// Everything about the topic but its segments. This is a stored format.
    package struct Head: Sendable, Codable, Equatable {
        /// The topic's folder within the log's folder. No other topic ever has this name.
        package let folder: String
        /// The topic's name. nil once the topic was dropped, and its files are to be deleted.
        package var topic: String?
        /// The columns of the topic's Iceberg table, and the highest id that a column has ever had.
        package var fields: [LakeField] = []
        package var lastID: Int = 0
        /// By partition, the offsets of records that a user had erased while no table read the topic. Kafka may still
        /// have these records, so the offsets are kept here, and the records are blanked when they are archived.
        package var erased: [Int: [Range<Int64>]]?

        package init(folder: String, topic: String) { (self.folder, self.topic) = (folder, topic) }
    }

    package var head: Head
    /// The segments of each partition, in order. Each begins where the one before it ends.
    package var segments: [Int: [ArchiveSegment]] = [:]
    /// The offset of the last change to this topic. It changes whenever anything else here does.
    package var version: Int64 = 0

    /// Returns the segment that contains `offset` and all later segments. The result is empty if no segment contains
    /// it.
    package func segments(of partition: Int, from offset: Int64) -> ArraySlice<ArchiveSegment> {
        let all: [ArchiveSegment] = segments[partition] ?? []
        var (low, high): (Int, Int) = (0, all.count)
        while low < high {
            if all[(low + high) / 2].offsets.upperBound <= offset {
                low = (low + high) / 2 + 1
            } else {
                high = (low + high) / 2
            }
        }
        return all[low...].first?.offsets.contains(offset) == true ? all[low...] : []
    }
}

/// Knows which files the archive has. The index is stored as changes in the topic `_dataprism.archive`, so that backups
/// of the log include it, and every node rebuilds it by applying these changes in order.
///
/// Any node may call ``read()`` to catch up. Only one writer appends at a time: ``openWriter()`` fences the others.
package final class ArchiveIndex: Sendable {
    /// A record of the index's topic. This is a stored format.
    package enum Change: Sendable, Codable {
        /// Discards all earlier changes. The rest of the same append restates the index in fewer records.
        case restart
        case head(ArchivedTopic.Head)
        /// Adds consecutive segments of a partition (`stretches`), which replace the existing segments that they
        /// overlap.
        case put(folder: String, stretches: [ArchiveSegment])
        case expire(folder: String, partition: Int, below: Int64)
        case forget(folder: String)
    }

    package struct State: Sendable {
        /// All archived topics, by their folders.
        package fileprivate(set) var all: [String: ArchivedTopic] = [:]
        fileprivate var folders: [String: String] = [:]
        fileprivate var next: Int64 = 0
        /// How many changes were applied since the last restart.
        fileprivate var changes: Int = 0

        package subscript(topic: String) -> ArchivedTopic? { folders[topic].flatMap { all[$0] } }

        fileprivate mutating func apply(_ change: Change, at offset: Int64) {
            changes += 1
            switch change {
            case .restart: (all, folders, changes) = ([:], [:], 0)
            case .head(let head):
                if let former: String = all[head.folder]?.head.topic { folders[former] = nil }
                if let topic: String = head.topic { folders[topic] = head.folder }
                all[head.folder] = ArchivedTopic(
                    head: head, segments: all[head.folder]?.segments ?? [:], version: offset)
            case .put(let folder, let new):
                guard let first: ArchiveSegment = new.first, let last: ArchiveSegment = new.last else { break }
                var own: [ArchiveSegment] = all[folder]?.segments.removeValue(forKey: first.partition) ?? []
                let start: Int = 1 + (own.lastIndex { $0.offsets.upperBound <= first.offsets.lowerBound } ?? -1)
                own.replaceSubrange(
                    own[start...].prefix { $0.offsets.lowerBound < last.offsets.upperBound }.indices, with: new)
                all[folder]?.segments[first.partition] = own
                all[folder]?.version = offset
            case .expire(let folder, let partition, let end):
                all[folder]?.segments[partition]?.removeAll { $0.offsets.upperBound <= end }
                all[folder]?.version = offset
            case .forget(let folder): all[folder] = nil
            }
        }
    }

    package static let partition: TopicPartition = TopicPartition("_dataprism.archive", 0)
    /// This number serves as two limits: the most segments in one record, and the number of superfluous changes that
    /// are tolerated before the index is compacted.
    private static let countMax: Int = 256

    private let log: any EventLog
    private let known: Mutex<State> = Mutex(State())

    package init(_ log: any EventLog) { self.log = log }

    /// The index as of the last ``read()``.
    package var state: State { known.withLock { $0 } }

    /// Reads all changes that any process has appended, and returns the index.
    @discardableResult
    package func read() async throws(LogError) -> State {
        if state.next == 0, try await !log.topics().contains(where: { $0.name == Self.partition.topic }) {
            return state
        }
        try await log.confirmEnd(of: Self.partition)
        do throws(LogError) { try await readOn() } catch  where error.code == .offsetOutOfRange {
            // The index was compacted meanwhile, which has deleted the offset that was being read.
            try await readOn()
        }
        return state
    }

    private func readOn() async throws(LogError) {
        var new: State = state
        guard let bounds: PartitionBounds = try await log.bounds([Self.partition])[Self.partition] else { return }
        new.next = max(new.next, bounds.earliest)
        while new.next < bounds.end {
            let batches: [RecordBatch] = try await log.read(Self.partition, from: new.next, bytesMax: 1 << 20)
            guard let last: RecordBatch = batches.last else {
                throw LogError(.busy, "\(Self.partition) cannot be read to its end")
            }
            for batch in batches.compactMap({ $0.slice(new.next..<bounds.end) }) {
                for (offset, record) in zip(batch.firstOffset..., batch.records.records) {
                    do { new.apply(try StableJSON.decode(record.value ?? []), at: offset) } catch {
                        throw LogError(.formatUnknown, "record \(offset) of \(Self.partition): \(error)")
                    }
                }
            }
            new.next = min(last.end, bounds.end)
        }
        known.withLock { if new.next > $0.next { $0 = new } }
    }

    /// Fences all earlier writers and reads the index to its end. So every later append is based on the whole index.
    package func openWriter() async throws(LogError) -> any LogWriter {
        try await log.createTopic(Self.partition.topic, TopicConfiguration(partitions: 1))
        let writer: any LogWriter = try await log.openWriter(Self.partition.topic)
        try await read()
        return writer
    }

    /// Appends a change, and compacts the index if it has grown long. After an error, the writer must not be used
    /// again.
    package func append(_ change: Change, with writer: any LogWriter) async throws(LogError) {
        let before: State = state
        // Compact once the changes outnumber, by more than `countMax`, a rough count of what the index holds: one for
        // each segment, one for each partition, and two for each topic that has segments.
        let restarts: Bool =
            before.changes
            > before.all.values.reduce(Self.countMax) { $1.segments.values.reduce($0 + 2) { $0 + $1.count + 1 } }
        var changes: [Change] = restarts ? [.restart] : []
        for (folder, topic) in before.all where restarts {
            changes.append(.head(topic.head))
            for own in topic.segments.values {
                changes += stride(from: 0, to: own.count, by: Self.countMax).map {
                    .put(folder: folder, stretches: Array(own[$0...].prefix(Self.countMax)))
                }
            }
        }
        var records: RecordSet = RecordSet()
        for each in changes + [change] { records.append(value: StableJSON.encode(each)) }
        let first: Int64 = try await writer.append(
            [PartitionAppend(partition: Self.partition, records: records)], idempotency: nil
        ).firstOffsets[0]
        guard try await read().next > first else {
            throw LogError(.busy, "\(Self.partition) does not show its last record yet")
        }
        if restarts { try await log.trim(Self.partition, below: first) }
    }
}
