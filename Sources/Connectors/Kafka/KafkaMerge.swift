internal import Actors
internal import Dataflow
internal import Log

/// Merges the records of a Kafka topic's partitions into one order, for a table with a primary key. Each partition
/// keeps its own order.
///
/// After a topic has got more partitions, a key may have old records in one partition and new records in another. Their
/// timestamps tell which is newer. But any producer's clock may be wrong, and that must not decide the order of other
/// keys. So a timestamp that is out of line with its neighbours does not count for the merge. If a key's older record
/// still comes after its newer record, the older record is left out.
struct KafkaMerge {
    /// The records of a partition that were read, and not taken yet.
    private struct Queue {
        var batch = KafkaRecords()
        /// For each record, the time by which it is merged. These times never decrease.
        var mergeTimes: [Int64] = []
        var next: Int = 0
        var nextByte: Int = 0
    }

    /// A record's partition and its original timestamp.
    private typealias Stamp = (partition: Int, time: Int64)

    private let placement: KeyPlacement
    private let partitionCount: Int
    /// False for a table with `newest_by`, which chooses among a key's rows by itself.
    private let dropsOlderRecords: Bool
    /// The records that wait to be merged, with one queue for each partition.
    private var queues: [Queue] = []
    /// The last record of each key in the present backlog, by the key's hash. When `recent` is full, it replaces
    /// `earlier`.
    private var recent: [UInt64: Stamp] = [:]
    private var earlier: [UInt64: Stamp] = [:]

    private static let recentKeysMax: Int = 390_000

    /// Returns nil for a table without a primary key. `partitionCount` is the number of partitions of the table's topic
    /// in the log.
    init?(_ table: TableSchema, partitionCount: Int) {
        guard !table.primaryKey.isEmpty else { return nil }
        placement = KeyPlacement(table, partitionCount: partitionCount)
        self.partitionCount = partitionCount
        dropsOlderRecords = table.options["newest_by"] == nil
    }

    /// The offset of a partition's first record that waits. nil if none does.
    func firstOffset(in partition: Int) -> Int64? {
        partition < queues.count ? queues[partition].batch.offsets.dropFirst(queues[partition].next).first : nil
    }

    /// Returns how many bytes of a partition's records wait to be merged.
    func waitingBytes(in partition: Int) -> Int {
        partition < queues.count ? queues[partition].batch.records.bytes.count - queues[partition].nextByte : 0
    }

    /// Adds the next records of a partition. They may show that the time of a record that waits is out of line.
    mutating func add(_ batch: KafkaRecords, of partition: Int) {
        while queues.count <= partition { queues.append(Queue()) }
        var all: KafkaRecords = batch
        if case let old = queues[partition], old.next < old.mergeTimes.count {
            all.records = RecordSet(
                bytes: Array(old.batch.records.bytes[old.nextByte...]) + batch.records.bytes,
                lengths: Array(old.batch.records.lengths[old.next...]) + batch.records.lengths)
            all.offsets = Array(old.batch.offsets[old.next...]) + batch.offsets
            all.times = Array(old.batch.times[old.next...]) + batch.times
        }
        queues[partition] = Queue(batch: all, mergeTimes: Self.inLine(all.times))
    }

    /// Returns `times` without outliers. The longest subsequence that never goes back stays as it is, and each other
    /// time is replaced by that of its neighbour in the subsequence.
    private static func inLine(_ times: [Int64]) -> [Int64] {
        guard zip(times, times.dropFirst()).contains(where: { $0 > $1 }) else { return times }
        // For each length, the index of the least time at which such a sequence ends.
        var ends: [Int] = []
        var predecessors: [Int?] = []
        for (index, time) in times.enumerated() {
            var low: Int = 0
            var high: Int = ends.count
            while low < high {
                let middle = (low + high) / 2
                if times[ends[middle]] <= time { low = middle + 1 } else { high = middle }
            }
            predecessors.append(low == 0 ? nil : ends[low - 1])
            if low == ends.count { ends.append(index) } else { ends[low] = index }
        }
        var kept: Int = ends[ends.count - 1]
        var result: [Int64] = times
        for index in times.indices.reversed() {
            if index < kept, let predecessor: Int = predecessors[kept] { kept = predecessor }
            result[index] = times[kept]
        }
        return result
    }

    /// Takes the records that are due, divided among the log's partitions, or returns nil if none is due. A record is
    /// due if the partitions that are `behind` can bring no older record.
    mutating func take(behind: [Int]) -> PlacedRecords? {
        let limit: Int64 = behind.map { $0 < queues.count ? queues[$0].mergeTimes.last ?? .min : .min }.min() ?? .max
        let (records, stamps): (RecordSet, [Stamp]) = take(upTo: limit)
        // Once the source has caught up, a record that comes later was written later, whatever its time says.
        defer {
            if behind.isEmpty {
                recent = [:]
                earlier = [:]
            }
        }
        guard records.count > 0 else { return nil }
        guard dropsOlderRecords, queues.count > 1, !records.hasTruncation else { return placement.place(records) }
        let hashes: [UInt64] = placement.hashes(of: records)
        let isKept: [Bool] = zip(hashes, stamps).map { $0 == 0 || remember($1, ofKey: $0) }
        var kept: RecordSet = records
        if isKept.contains(false) {
            kept = records.split(by: isKept.map { $0 ? 0 : 1 }, into: 2, placesFrom: nil)[0]
        }
        let partitions: [Int] = zip(hashes, isKept).filter(\.1).map { Int($0.0 % UInt64(partitionCount)) }
        return PlacedRecords(kept, partitions: partitions, placesFrom: Set(partitions).count > 1 ? 0 : nil)
    }

    private mutating func take(upTo limit: Int64) -> (RecordSet, [Stamp]) {
        var order: [(time: Int64, partition: Int)] = []
        for (partition, queue) in queues.enumerated() {
            for time in queue.mergeTimes[queue.next...].prefix(while: { $0 <= limit }) {
                order.append((time, partition))
            }
        }
        order.sort(by: <)
        var bytes: [UInt8] = []
        var stamps: [Stamp] = []
        let lengths: [RecordSet.Lengths] = order.map { _, partition in
            let index: Int = queues[partition].next
            let length: RecordSet.Lengths = queues[partition].batch.records.lengths[index]
            let start: Int = queues[partition].nextByte
            let end: Int = start + Int(max(0, length.key)) + Int(max(0, length.value))
            queues[partition].batch.records.bytes.withUnsafeBufferPointer {
                bytes += UnsafeBufferPointer(rebasing: $0[start..<end])
            }
            stamps.append((partition, queues[partition].batch.times[index]))
            queues[partition].next += 1
            queues[partition].nextByte = end
            return length
        }
        return (RecordSet(bytes: bytes, lengths: lengths), stamps)
    }

    /// Notes a record as its key's last one. Returns false instead if another partition has brought a younger record of
    /// that key.
    private mutating func remember(_ stamp: Stamp, ofKey hash: UInt64) -> Bool {
        if let last: Stamp = recent[hash] ?? earlier[hash], last.partition != stamp.partition, last.time > stamp.time {
            return false
        }
        if recent.count >= Self.recentKeysMax { earlier = exchange(&recent, with: [:]) }
        recent[hash] = stamp
        return true
    }
}
