import Synchronization

// A cache that hands freshly appended batches straight to the readers in the same process, so that they need not fetch
// and decode them from the log.

/// The result of a writer's parsing of its records, which a reader in the same process can reuse.
package protocol ParsedForm: AnyObject, Sendable {
    var byteCount: Int { get }
}

/// A cache of the batches that this process has just committed, which keeps each until a reader takes it. The reader
/// then need not read, check and decompress what was in memory a moment ago.
///
/// Only an erasure, which removes records on a user's demand, changes a committed batch. An erasure empties this cache
/// on every node.
package final class RecentBatches: Sendable {
    private static let bytesMax: Int = 64 << 20
    /// After this many microseconds, an append may drop a batch. Its reader is probably in another process.
    private static let ageMax: Int64 = 2_000_000
    /// The size from which a batch counts as large. A reader that queries the database anyway gets smaller batches from
    /// there.
    private static let largeBytesMin: Int = 16 << 10

    private struct Start: Hashable {
        let partition: TopicPartition
        let offset: Int64
    }

    private struct Entry {
        let place: BatchCodec.Location
        let records: RecordSet
        let parsed: (any ParsedForm)?
        let number: Int
        /// Whether the batch was read once, and is kept only for a second reader.
        var isTaken: Bool = false

        var bytes: Int { records.bytes.capacity + 12 * records.count + (parsed?.byteCount ?? 0) + 256 }
    }

    private struct State {
        var entries: [Start: Entry] = [:]
        var bytes: Int = 0
        var addedCount: Int = 0
        var sweptAt: Int64 = 0
        /// For each partition, how many backfills read it. A backfill replays the log to fill a new view.
        var followers: [TopicPartition: Int] = [:]

        mutating func removeTaken(where isMeant: (TopicPartition) -> Bool) {
            for (start, entry) in entries where entry.isTaken && isMeant(start.partition) { remove(start) }
        }

        mutating func remove(_ start: Start) { bytes -= entries.removeValue(forKey: start)?.bytes ?? 0 }

        /// Returns the first offset of the batch that contains `offset`. Earlier batches were read from the log, so
        /// they are dropped unless a backfill still reads the partition.
        mutating func start(around offset: Int64, in partition: TopicPartition) -> Int64 {
            guard entries[Start(partition: partition, offset: offset)] == nil else { return offset }
            var found: Int64 = offset
            for (start, entry) in entries.filter({ $0.key.offset < offset && $0.key.partition == partition }) {
                if start.offset + Int64(entry.records.count) > offset {
                    found = start.offset
                } else if followers[partition] == nil {
                    remove(start)
                }
            }
            return found
        }
    }

    private let state = Mutex(State())
    /// Whether a read of the log may end within a batch.
    private let cutsBatches: Bool

    init(cutsBatches: Bool = false) { self.cutsBatches = cutsBatches }

    /// How many batches have ever been added.
    package var addedCount: Int { state.withLock { $0.addedCount } }

    /// While this object exists, a partition's batches stay for two readers: the main dataflow, and a backfill behind
    /// it.
    package final class Follower: Sendable {
        private let batches: RecentBatches
        private let partition: TopicPartition

        package init(of partition: TopicPartition, in batches: RecentBatches) {
            self.batches = batches
            self.partition = partition
            batches.state.withLock { $0.followers[partition, default: 0] += 1 }
        }

        deinit {
            batches.state.withLock { [partition] state in
                state.followers[partition]? -= 1
                guard state.followers[partition] == 0 else { return }
                state.followers[partition] = nil
                state.removeTaken { $0 == partition }
            }
        }
    }

    /// Adds a committed batch. If the cache is full, the new batch is left out, because readers need the older batches
    /// first.
    func add(_ append: PartitionAppend, at place: BatchCodec.Location) {
        state.withLock { state in
            if abs(place.appendTime - state.sweptAt) > Self.ageMax / 2 {
                state.sweptAt = place.appendTime
                let old = state.entries.filter { abs(place.appendTime - $0.value.place.appendTime) > Self.ageMax }
                for start in old.keys { state.remove(start) }
            }
            let entry = Entry(place: place, records: append.records, parsed: append.parsed, number: state.addedCount)
            if state.bytes + entry.bytes > Self.bytesMax, !state.followers.isEmpty { state.removeTaken { _ in true } }
            guard append.records.count > 0, state.bytes + entry.bytes <= Self.bytesMax,
                !append.partition.topic.hasPrefix(LogCopy.ownPrefix)
            else { return }
            let start = Start(partition: append.partition, offset: place.firstOffset)
            state.remove(start)
            state.entries[start] = entry
            state.bytes += entry.bytes
            state.addedCount += 1
        }
    }

    /// Notes that `offset`, which lies right before a cached batch, has no record.
    func add(gapAt offset: Int64, of partition: TopicPartition) {
        state.withLock { state in
            guard let next: Entry = state.entries[Start(partition: partition, offset: offset + 1)] else { return }
            let gap = Entry(place: next.place, records: RecordSet(), parsed: nil, number: next.number)
            state.remove(Start(partition: partition, offset: offset))
            state.entries[Start(partition: partition, offset: offset)] = gap
            state.bytes += gap.bytes
        }
    }

    /// Takes the batches that follow each other from `offset` on, without asking the database.
    ///
    /// - Parameter first: ``addedCount`` at a time when the topic existed. Earlier batches may belong to a deleted topic
    ///   of the same name.
    package func take(_ partition: TopicPartition, from offset: Int64, bytesMax: Int, addedFrom first: Int)
        -> [RecordBatch]
    {
        state.withLock { state in
            var batches: [RecordBatch] = []
            let offset: Int64 = cutsBatches ? state.start(around: offset, in: partition) : offset
            var bytes: Int = 0
            while bytes < bytesMax {
                let start = Start(partition: partition, offset: batches.last?.end ?? offset)
                guard let entry = state.entries[start], entry.number >= first else { break }
                bytes += entry.bytes
                if entry.isTaken || state.followers[partition] == nil {
                    state.remove(start)
                } else {
                    state.entries[start]?.isTaken = true
                }
                batches.append(
                    RecordBatch(
                        firstOffset: entry.place.firstOffset, appendTime: entry.place.appendTime,
                        records: entry.records,
                        parsed: entry.parsed))
            }
            return batches
        }
    }

    /// The records of a large batch that the database has at this place.
    func peek(_ partition: TopicPartition, at place: BatchCodec.Location) -> RecordSet? {
        let entry: Entry? = state.withLock { $0.entries[Start(partition: partition, offset: place.firstOffset)] }
        guard let entry, entry.place == place, entry.records.bytes.count >= Self.largeBytesMin else { return nil }
        return entry.records
    }

    func remove(_ partition: TopicPartition, at offset: Int64) {
        state.withLock { $0.remove(Start(partition: partition, offset: offset)) }
    }

    package func removeAll() { state.withLock { $0 = State(addedCount: $0.addedCount, followers: $0.followers) } }
}
