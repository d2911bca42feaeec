/// A list of records in memory, as they are appended to the log and read from it. Their keys and values are packed into
/// one buffer.
///
/// A record has an optional key and an optional value. Without a value, it is a tombstone.
package struct RecordSet: Sendable, Equatable {
    /// Keys and values, in order: key 0, value 0, key 1, value 1, …
    package private(set) var bytes: [UInt8] = []
    /// For each record, the length of its key and of its value in bytes. −1 stands for none.
    package private(set) var lengths: [Lengths] = []
    /// For each record, its position among all records of the client's request, from 0. This keeps their order when a
    /// request is spread over partitions. Empty if the request went to one partition, because offsets then show the
    /// order.
    package private(set) var places: [Int32] = []

    package struct Lengths: Sendable, Equatable, BitwiseCopyable {
        package var key: Int32
        package var value: Int32

        package init(key: Int32, value: Int32) {
            self.key = key
            self.value = value
        }
    }

    package init() {}

    /// Takes over packed records. Their lengths must add up to `bytes.count`.
    package init(bytes: [UInt8], lengths: [Lengths], places: [Int32] = []) {
        precondition(places.isEmpty || places.count == lengths.count)
        self.bytes = bytes
        self.lengths = lengths
        self.places = places
    }

    /// The records of all sets, as ``append(contentsOf:)`` joins them.
    package init(joining sets: [RecordSet]) {
        guard sets.count != 1 else {
            self = sets[0]
            return
        }
        bytes.reserveCapacity(sets.reduce(0) { $0 + $1.bytes.count })
        lengths.reserveCapacity(sets.reduce(0) { $0 + $1.count })
        for set in sets { append(contentsOf: set) }
    }

    package var count: Int { lengths.count }

    package mutating func append(key: UnsafeRawBufferPointer?, value: UnsafeRawBufferPointer?) {
        if let key { bytes.append(contentsOf: key) }
        if let value { bytes.append(contentsOf: value) }
        lengths.append(Lengths(key: key.map { Int32($0.count) } ?? -1, value: value.map { Int32($0.count) } ?? -1))
    }

    package mutating func reserve(bytes count: Int) { bytes.reserveCapacity(count) }

    package mutating func append(key: [UInt8]? = nil, value: [UInt8]?) {
        if let key { bytes.append(contentsOf: key) }
        if let value { bytes.append(contentsOf: value) }
        lengths.append(Lengths(key: key.map { Int32($0.count) } ?? -1, value: value.map { Int32($0.count) } ?? -1))
    }

    /// Appends all records of another set. If only one of the two sets has ``places``, the missing places are filled in
    /// with consecutive numbers: from 0 for this set's records, or from behind this set's last place for the other's.
    package mutating func append(contentsOf other: RecordSet) {
        if !places.isEmpty || !other.places.isEmpty {
            if places.isEmpty { places = (0..<Int32(truncatingIfNeeded: count)).map { $0 } }
            let next = (places.last ?? -1) &+ 1
            places += other.places.isEmpty ? (0..<other.count).map { next &+ Int32($0) } : other.places
        }
        bytes.append(contentsOf: other.bytes)
        lengths.append(contentsOf: other.lengths)
    }

    /// The same records with these places, one for each.
    package func with(places: [Int32]) -> RecordSet { RecordSet(bytes: bytes, lengths: lengths, places: places) }

    /// Divides the records into `count` sets, in order. `parts` has the number of the set for each record. If the
    /// records have places, the sets keep them. Otherwise they get places that begin at `first`, if that is given.
    package func split(by parts: [UInt16], into count: Int, placesFrom first: Int?) -> [RecordSet] {
        // Sorts the records' numbers by set: counts them, then places them.
        var ends: [Int] = Array(repeating: 0, count: count + 1)
        for part in parts { ends[Int(part) + 1] += 1 }
        for part in 0..<count { ends[part + 1] += ends[part] }
        var order: [Int32] = Array(repeating: 0, count: parts.count)
        var starts: [Int] = Array(repeating: 0, count: parts.count + 1)
        for (number, part) in parts.enumerated() {
            order[ends[Int(part)]] = Int32(truncatingIfNeeded: number)
            ends[Int(part)] += 1
            starts[number + 1] = starts[number] + Int(max(lengths[number].key, 0)) + Int(max(lengths[number].value, 0))
        }
        return (0..<count).map { part in
            let numbers: ArraySlice<Int32> = order[(part == 0 ? 0 : ends[part - 1])..<ends[part]]
            let size: Int = numbers.reduce(0) { $0 + starts[Int($1) + 1] - starts[Int($1)] }
            let packed: [UInt8] = Array(unsafeUninitializedCapacity: size) { target, used in
                bytes.withUnsafeBufferPointer { source in
                    guard let source = source.baseAddress, let target = target.baseAddress else { return }
                    for number in numbers {
                        let (start, end): (Int, Int) = (starts[Int(number)], starts[Int(number) + 1])
                        (target + used).update(from: source + start, count: end - start)
                        used += end - start
                    }
                }
            }
            return RecordSet(
                bytes: packed, lengths: numbers.map { lengths[Int($0)] },
                places: !places.isEmpty
                    ? numbers.map { places[Int($0)] }
                    : first.map { first in numbers.map { Int32(truncatingIfNeeded: first) &+ $0 } } ?? [])
        }
    }

    /// Each record as a copied key and value, for tests and small sets.
    package var records: [(key: [UInt8]?, value: [UInt8]?)] {
        var position = 0
        return lengths.map { length in
            var key: [UInt8]?
            var value: [UInt8]?
            if length.key >= 0 {
                key = Array(bytes[position..<position + Int(length.key)])
                position += Int(length.key)
            }
            if length.value >= 0 {
                value = Array(bytes[position..<position + Int(length.value)])
                position += Int(length.value)
            }
            return (key, value)
        }
    }
}

/// Stored records of one partition with consecutive offsets. An empty batch says that there are no records below its
/// offset.
package struct RecordBatch: Sendable, Equatable {
    package var firstOffset: Int64
    /// In microseconds since 1970. All records of the batch share it.
    package var appendTime: Int64
    package var records: RecordSet
    /// What the writer has already parsed of the records. Only batches from ``RecentBatches`` have this.
    package let parsed: (any ParsedForm)?

    package init(firstOffset: Int64, appendTime: Int64, records: RecordSet, parsed: (any ParsedForm)? = nil) {
        self.firstOffset = firstOffset
        self.appendTime = appendTime
        self.records = records
        self.parsed = parsed
    }

    package static func == (a: RecordBatch, b: RecordBatch) -> Bool {
        a.firstOffset == b.firstOffset && a.appendTime == b.appendTime && a.records == b.records
    }

    /// The offset after its last record.
    package var end: Int64 { firstOffset + Int64(records.count) }

    /// Its records within these offsets. nil if there are none.
    package func slice(_ offsets: Range<Int64>) -> RecordBatch? {
        let part = offsets.clamped(to: firstOffset..<end)
        guard !part.isEmpty else { return nil }
        if part == firstOffset..<end { return self }
        let (first, last) = (Int(part.lowerBound - firstOffset), Int(part.upperBound - firstOffset))
        func bytes(_ lengths: ArraySlice<RecordSet.Lengths>) -> Int {
            lengths.reduce(0) { $0 + Int(max(0, $1.key)) + Int(max(0, $1.value)) }
        }
        let begin = bytes(records.lengths[..<first])
        let size = bytes(records.lengths[first..<last])
        return RecordBatch(
            firstOffset: part.lowerBound, appendTime: appendTime,
            records: RecordSet(
                bytes: Array(records.bytes[begin..<begin + size]), lengths: Array(records.lengths[first..<last]),
                places: records.places.isEmpty ? [] : Array(records.places[first..<last])))
    }
}
