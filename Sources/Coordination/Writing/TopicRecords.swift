internal import Actors
internal import Dataflow
package import Log

/// A transaction's writes must stay invisible until `COMMIT`. Until then, this type buffers, in order, the records that
/// the transaction will append to one *topic* (a table's stream in the log). All but the newest records are compressed,
/// so that a large transaction needs less memory.
///
/// This file also has the append at the commit, which writes the buffers of all topics atomically.
package struct TopicRecords: Sendable {
    package private(set) var packed: [PackedRecords] = []
    package private(set) var rest: RecordSet = RecordSet()
    package private(set) var count: Int = 0
    private var packedBytes: Int = 0
    /// The partition that the records must go to, because the check for late records was made against that partition.
    /// nil if the append chooses a partition.
    package var partition: Int?

    /// About how many bytes of records are compressed together.
    package static let partBytes: Int = 1 << 20

    package init() {}

    package var byteCount: Int { packedBytes + rest.bytes.count + 8 * rest.count }

    package mutating func append(_ records: RecordSet) {
        if rest.count == 0 { rest = records } else { rest.append(contentsOf: records) }
        count += records.count
        if rest.bytes.count >= Self.partBytes { packRest() }
    }

    package mutating func append(_ records: PackedRecords) {
        packRest()
        packed.append(records)
        (count, packedBytes) = (count + records.count, packedBytes + records.byteCount)
    }

    /// Prepares for a copy of this value that is kept while more records arrive. Returns how many bytes the copy will
    /// not share with the original.
    package mutating func prepareCopy() -> Int {
        if rest.bytes.count >= Self.partBytes / 256 { packRest() }
        // An array has up to twice the room that it needs.
        return 2 * (byteCount - packedBytes + packed.count * MemoryLayout<PackedRecords>.stride)
    }

    private mutating func packRest() {
        guard rest.count > 0 else { return }
        packed.append(PackedRecords(exchange(&rest, with: RecordSet())))
        packedBytes += packed[packed.count - 1].byteCount
    }

    /// Calls `body` with one part after another, starting at the record with the index `first`.
    package func forEachPart(from first: Int = 0, _ body: (RecordSet) -> Void) throws(CoordinationError) {
        var start: Int = 0
        for place in 0...packed.count {
            let end: Int = start + (place < packed.count ? packed[place].count : rest.count)
            defer { start = end }
            guard end > max(first, start) else { continue }
            let records: RecordSet = place < packed.count ? try Self.unpack(packed[place]) : rest
            let batch: RecordBatch = RecordBatch(firstOffset: Int64(start), appendTime: 0, records: records)
            if let part: RecordBatch = batch.slice(Int64(first)..<Int64(end)) { body(part.records) }
        }
    }

    fileprivate static func unpack(_ packed: PackedRecords) throws(CoordinationError) -> RecordSet {
        do throws(LogError) { return try packed.unpacked() } catch { throw CoordinationError(error) }
    }

    /// The appends that bring the records to their partitions. Parts are sorted by key on several threads.
    fileprivate func appends(
        to topic: String, _ target: Appends.AppendTarget
    ) async throws(CoordinationError) -> [PartitionAppend] {
        let last: [PartitionAppend] =
            rest.count == 0 ? [] : target.place(rest, from: count - rest.count).appends(to: topic)
        guard target.keyed != nil, !packed.isEmpty else {
            return packed.map { PartitionAppend(partition: TopicPartition(topic, target.partition), packed: $0) } + last
        }
        typealias Placed = Result<[PartitionAppend], CoordinationError>
        let placed: [Placed] = await withTaskGroup(of: (Int, Placed).self) { group in
            var first: Int = 0
            for (number, part) in packed.enumerated() {
                group.addTask(priority: .low) { [first] in
                    do throws(CoordinationError) {
                        let appends: [PartitionAppend] =
                            target.place(try Self.unpack(part), from: first).appends(to: topic)
                        return (
                            number,
                            .success(
                                appends.map {
                                    PartitionAppend(partition: $0.partition, packed: PackedRecords($0.records))
                                })
                        )
                    } catch { return (number, .failure(error)) }
                }
                first += part.count
            }
            var placed: [Placed] = Array(repeating: .success([]), count: packed.count)
            for await (number, result) in group { placed[number] = result }
            return placed
        }
        var appends: [PartitionAppend] = []
        for result in placed { appends += try result.get() }
        return appends + last
    }
}

extension NodeRuntime {
    /// Appends to several topics, all or nothing. With `lock`, the append succeeds only if the transaction still has
    /// its locks, and then releases them.
    ///
    /// - Parameter once: the idempotency key, for an append without locks.
    /// - Throws: as ``append(topic:records:requests:idempotency:)`` does, and `conflict` if a lock was lost.
    @concurrent package nonisolated func append(
        _ writes: [String: TopicRecords], in lock: TableLock?, once: Idempotency? = nil
    ) async throws(CoordinationError) -> Frontier {
        let start: Int64 = MonotonicClock.nanoseconds
        var all: [PartitionAppend] = []
        var writer: (any LogWriter)?
        let topics: [(key: String, value: TopicRecords)] = writes.filter { $0.value.count > 0 }.sorted {
            $0.key < $1.key
        }
        for (name, records) in topics {
            let target: Appends.AppendTarget = try await appends.target(name, [], partition: records.partition)
            writer = target.writer
            all += try await records.appends(to: name, target)
        }
        guard let writer else { return Frontier() }
        let result: AppendResult
        if let lock, !lock.isEmpty {
            result = try await lock.commit(all)
        } else {
            do throws(LogError) {
                result = try await writer.append(all, idempotency: once)
            } catch {
                throw error.code == .topicUnknown
                    ? CoordinationError(.topicUnknown, error.message) : CoordinationError(error)
            }
        }
        let frontier: Frontier = result.frontier(of: all)
        for (name, records) in topics { await appends.note(frontier, records.count, of: name, start: start) }
        return frontier
    }

    /// Chooses the ``TopicRecords/partition`` of the next append. nil if the records' keys decide.
    package func choosePartition(of topic: String) throws(CoordinationError) -> Int? {
        let target: Appends.AppendTarget = try appends.target(topic, [])
        return target.keyed == nil ? target.partition : nil
    }
}
