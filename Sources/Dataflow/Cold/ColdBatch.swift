// The in-memory form of rows that are on their way to or from a `ColdStore`, which keeps state on disk ("cold" state).
// A `ColdEntry` is one encoded row, and a `ColdBatch` owns many entries and sorts them for writing.

internal import Glibc

/// One encoded row of the state on disk.
struct ColdEntry: BitwiseCopyable {
    /// The hash of the row's key, which stands for that key. Keys with the same hash are read and written together.
    var hash: UInt64
    /// The row as ``ColdCodec`` encodes it. A tombstone, which only says that its key is gone, has no bytes.
    var bytes: UnsafeRawPointer?
    /// How many copies of the row this entry adds. A negative weight removes copies.
    var weight: Int64 = 0
    var length: UInt32 = 0
    /// If true, this entry starts its key afresh: readers ignore the key's entries that were written earlier.
    var resets: Bool = false

    @inline(__always)
    func compare(_ other: ColdEntry) -> Int {
        guard let bytes, let others: UnsafeRawPointer = other.bytes else { return Int(length) - Int(other.length) }
        let order: Int32 = memcmp(bytes, others, Int(min(length, other.length)))
        return order != 0 ? Int(order) : Int(length) - Int(other.length)
    }
}

/// A list of ``ColdEntry`` values in memory, which owns the bytes that the entries point to. "Cold" state is state that
/// is kept on disk; see ``ColdStore``.
struct ColdBatch {
    var entries: [ColdEntry] = []
    private(set) var byteCount: Int = 0
    private var blocks: [ColumnBuffer] = []
    /// The unused space in the last block.
    private var free: UnsafeMutableRawBufferPointer = UnsafeMutableRawBufferPointer(start: nil, count: 0)

    /// Adds an entry, and returns the place for its bytes.
    @inline(__always)
    mutating func reserve(_ entry: ColdEntry) -> UnsafeMutableRawPointer {
        let length: Int = Int(entry.length)
        if length >= free.count { grow(length + 1) }
        var (entry, place): (ColdEntry, UnsafeMutableRawPointer) = (entry, free.baseAddress.unsafelyUnwrapped)
        free = UnsafeMutableRawBufferPointer(start: place + length, count: free.count &- length)
        entry.bytes = UnsafeRawPointer(place)
        entries.append(entry)
        byteCount &+= length &+ MemoryLayout<ColdEntry>.stride
        return place
    }

    private mutating func grow(_ least: Int) {
        let block: ColumnBuffer = ColumnBuffer(capacity: max(least, min(byteCount + 512, 128 << 10)))
        blocks.append(block)
        free = UnsafeMutableRawBufferPointer(start: block.base, count: block.capacity)
    }

    @inline(__always)
    mutating func append(_ entry: ColdEntry) {
        let place: UnsafeMutableRawPointer = reserve(entry)
        if let bytes: UnsafeRawPointer = entry.bytes { place.copyMemory(from: bytes, byteCount: Int(entry.length)) }
    }

    /// Returns the entries whose hashes `isKept` accepts. The result shares this batch's memory, and must only be read.
    func kept(_ isKept: (UInt64) -> Bool) -> ColdBatch {
        var part: ColdBatch = ColdBatch()
        (part.entries, part.blocks) = (entries.filter { isKept($0.hash) }, blocks)
        return part
    }

    /// The distinct hashes of the entries, which must be sorted.
    var keys: [UInt64] {
        var keys: [UInt64] = []
        keys.reserveCapacity(entries.count)
        for entry in entries where entry.hash != keys.last { keys.append(entry.hash) }
        return keys
    }

    /// Sorts the entries by hash. With `addsUp`, equal rows become one entry with the sum of their weights, which is
    /// dropped if the sum is 0. Otherwise a key's rows keep their order.
    mutating func sort(addsUp: Bool) {
        guard entries.count > 1 else { return }
        @inline(__always) func isBefore(_ a: ColdEntry, _ b: ColdEntry) -> Bool {
            a.hash != b.hash ? a.hash < b.hash : addsUp && a.compare(b) < 0
        }
        let ends: [Int32] = spread()
        entries.withUnsafeMutableBufferPointer { all in
            var start: Int = 0
            for case let end in ends.lazy.map({ Int($0) }) {
                defer { start = end }
                if end - start > 16 {
                    var bucket: UnsafeMutableBufferPointer<ColdEntry> = .init(rebasing: all[start..<end])
                    bucket.sort(by: isBefore)
                    continue
                }
                for var place in start..<end {
                    while place > start, isBefore(all[place], all[place - 1]) {
                        all.swapAt(place, place - 1)
                        place -= 1
                    }
                }
            }
        }
        if addsUp { addUp() }
    }

    /// Distributes the entries into buckets by the first bits of their hashes. Hashes are evenly spread, so little is
    /// left to sort. Returns where each bucket ends.
    private mutating func spread() -> [Int32] {
        var (low, high): (UInt64, UInt64) = (.max, 0)
        for entry in entries { (low, high) = (min(low, entry.hash), max(high, entry.hash)) }
        let shift: UInt64 = UInt64(max(entries.count.leadingZeroBitCount - (high - low).leadingZeroBitCount, 0))
        var places: [Int32] = Array(repeating: 0, count: Int((high - low) >> shift) + 1)
        for entry in entries { places[Int((entry.hash &- low) &>> shift)] += 1 }
        var sum: Int32 = 0
        for bucket in places.indices { sum += exchange(&places[bucket], with: sum) }
        entries = [ColdEntry](unsafeUninitializedCapacity: entries.count) { [entries] sorted, count in
            for entry in entries {
                let bucket: Int = Int((entry.hash &- low) &>> shift)
                sorted[Int(places[bucket])] = entry
                places[bucket] += 1
            }
            count = entries.count
        }
        return places
    }

    /// Combines equal neighbouring rows. Afterwards, only the first entry of a key can have `resets` set.
    private mutating func addUp() {
        var (kept, next): (Int, Int) = (0, 0)
        entries.withUnsafeMutableBufferPointer { all in
            while next < all.count {
                let (hash, first): (UInt64, Int) = (all[next].hash, kept)
                var resets: Bool = false
                while next < all.count, all[next].hash == hash {
                    var entry: ColdEntry = all[next]
                    next += 1
                    if exchange(&entry.resets, with: false) { resets = true }
                    if kept > first, all[kept - 1].compare(entry) == 0 {
                        kept -= 1
                        entry.weight += all[kept].weight
                    }
                    all[kept] = entry
                    if entry.weight != 0 { kept += 1 }
                }
                if resets, kept == first { (all[first], kept) = (ColdEntry(hash: hash), first + 1) }
                if resets { all[first].resets = true }
            }
        }
        entries.removeLast(entries.count - kept)
    }
}
