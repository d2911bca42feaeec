package import Actors
package import Dataflow
package import Log

// What a client learns after it has sent records to a table: the partition and offset of each record, and a token with
// which a later query can wait for them. `Appends` returns this as an `AppendReceipt`.
//
// `RecordOffsets` works out the offsets from the log's result. `AppendAnswer` encodes them for storage with the
// request's idempotency key, so that a client that retries gets the same answer.

/// The result of an append: where each record is.
package struct AppendReceipt: Sendable, Equatable {
    /// The partition and offset of each record of the request, in order.
    package var locations: [Location]
    private let topic: String
    /// The topic's ``ControlState/Topic/tag``.
    package let tag: String?
    /// Whether an earlier request with the same idempotency key made the append.
    package var isRepeated: Bool
    /// When the records were appended, in microseconds since 1970. This is nil if an earlier request made the append,
    /// or if there was nothing to append.
    package var appendTime: Int64?
    /// The values of all records, if they were parsed on the way.
    package var parsed: ParsedPush?
    /// The records as the log has them, if a ``PushValidator`` has refused some. Otherwise nil.
    package var screened: RecordSet?
    /// The versions of the topic's tables that were in use when the records were appended. A request may have waited
    /// while a change was deployed, so these can be other versions than those with which it began.
    package var tables: [TableSchema] = []

    package struct Location: Sendable, Hashable, BitwiseCopyable {
        package var partition: Int
        package var offset: Int64

        package init(partition: Int, offset: Int64) {
            self.partition = partition
            self.offset = offset
        }
    }

    package init(
        topic: String, tag: String? = nil, locations: [Location], isRepeated: Bool = false, appendTime: Int64? = nil
    ) {
        (self.topic, self.tag) = (topic, tag)
        self.locations = locations
        self.isRepeated = isRepeated
        self.appendTime = appendTime
    }

    /// A frontier that covers all the records.
    package var frontier: Frontier {
        var frontier = Frontier()
        var ends: [Int: Int64] = [:]
        for location in locations { ends[location.partition] = max(ends[location.partition] ?? 0, location.offset + 1) }
        for (partition, end) in ends { frontier[TopicPartition(topic, partition)] = end }
        return frontier
    }

    /// What the client passes with a query, so that the answer covers the records.
    package var token: String {
        guard let tag else { return frontier.token }
        let last: Location = locations.last ?? Location(partition: 0, offset: -1)
        return Frontier.token(of: TopicPartition(tag, last.partition), end: last.offset + 1)
    }
}

/// Where the records of a request are: runs of consecutive offsets, and the run of each record.
struct RecordOffsets {
    private(set) var runs: [(partition: Int, run: OffsetRun)] = []
    private(set) var slots: [Int]

    /// Makes one run for each partition, or several if other writers appended between the records.
    init(_ placed: PlacedRecords, _ result: AppendResult) {
        slots = placed.slots.map(Int.init)
        guard !result.runs.isEmpty else {
            for (index, partition) in placed.partitions.enumerated() {
                let count = Int64(placed.sets[index].count)
                runs.append((partition, OffsetRun(offset: result.firstOffsets[index], count: count)))
            }
            return
        }
        var current: [Int] = []
        for (partition, own) in zip(placed.partitions, result.runs) {
            current.append(runs.count)
            for run in own { runs.append((partition, run)) }
        }
        var left = runs.map(\.run.count)
        for index in slots.indices {
            let slot = slots[index]
            while left[current[slot]] == 0 { current[slot] += 1 }
            left[current[slot]] -= 1
            slots[index] = current[slot]
        }
    }

    var locations: [AppendReceipt.Location] {
        var next = runs.map(\.run.offset)
        return slots.map { slot in
            defer { next[slot] += 1 }
            return AppendReceipt.Location(partition: runs[slot].partition, offset: next[slot])
        }
    }
}

/// The stored answer of an append. For each run of offsets, it holds the partition, the first offset and the length. If
/// there are several runs, each record's run follows. Integers are varints of seven bits, lowest first. This is a
/// stored format, and begins with the version byte 1.
enum AppendAnswer {
    static func encode(_ places: RecordOffsets) -> [UInt8] {
        var bytes: [UInt8] = [1]
        append(UInt64(places.runs.count), to: &bytes)
        for (partition, run) in places.runs {
            append(UInt64(partition), to: &bytes)
            append(UInt64(run.offset), to: &bytes)
            append(UInt64(run.count), to: &bytes)
        }
        if places.runs.count > 1 {
            for slot in places.slots { append(UInt64(slot), to: &bytes) }
        }
        return bytes
    }

    /// Returns the records' locations, or nil if the bytes are not a stored answer.
    static func decode(_ bytes: [UInt8]) -> [AppendReceipt.Location]? {
        var rest = bytes[...]
        guard rest.popFirst() == 1, let partitionCount = read(&rest), partitionCount <= rest.count else { return nil }
        var partitions: [Int] = []
        var next: [Int64] = []
        var total = 0
        for _ in 0..<partitionCount {
            guard let partition = read(&rest), let offset = read(&rest), let count = read(&rest) else { return nil }
            partitions.append(Int(truncatingIfNeeded: partition))
            next.append(Int64(truncatingIfNeeded: offset))
            let (sum, overflow) = total.addingReportingOverflow(Int(truncatingIfNeeded: count))
            guard !overflow, sum >= 0, sum <= 1 << 32 else { return nil }
            total = sum
        }
        var locations: [AppendReceipt.Location] = []
        for _ in 0..<total {
            var slot = 0
            if partitions.count > 1 {
                guard let value = read(&rest), value < UInt64(partitions.count) else { return nil }
                slot = Int(value)
            }
            locations.append(AppendReceipt.Location(partition: partitions[slot], offset: next[slot]))
            next[slot] += 1
        }
        return locations
    }

    private static func append(_ value: UInt64, to bytes: inout [UInt8]) {
        var value = value
        while value >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: value) | 0x80)
            value >>= 7
        }
        bytes.append(UInt8(value))
    }

    private static func read(_ bytes: inout ArraySlice<UInt8>) -> UInt64? {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while let byte = bytes.popFirst() {
            guard shift < 63 else { return nil }
            value |= UInt64(byte & 0x7F) << shift
            if byte & 0x80 == 0 { return value }
            shift += 7
        }
        return nil
    }
}
