internal import CXXHash
internal import Glibc

/// A hash index that finds the rows of a ``RowStore`` by their whole contents, so that a join can find the stored row
/// that a retraction cancels. It keeps only the rows' hashes, and compares with the store.
final class ContentIndex {
    /// The result of a search, which groups the equal rows of a batch.
    struct Found {
        /// The group of each row of the batch. Equal rows have the same group.
        var groups: [Int32] = []
        /// For each group, the number of the stored row; −1 for none.
        var stored: [Int32] = []
        var hashes: [UInt32] = []
    }

    private struct Bucket: BitwiseCopyable {
        var row: Int32 = -1
        var hash: UInt32 = 0
    }

    private let rows: RowStore
    private let encoder: KeyEncoder
    /// Small batches are encoded here.
    private let kept = EncodedKeys()
    private let keptCandidates = EncodedKeys()
    /// The arrays for the next small batch. They keep their room.
    private var spare = Found()
    private var spareCandidates: [Int32] = []
    /// Open addressing with linear probing.
    private var places: UnsafeMutablePointer<Bucket>
    private var mask: Int = 15
    private(set) var count: Int = 0
    /// The hash of each row, by row number.
    private var hashes: StateArray<UInt32> = StateArray()

    /// Creates an empty index, which knows none of the store's rows yet.
    init(_ rows: RowStore) {
        self.rows = rows
        encoder = KeyEncoder(types: rows.types, equality: .exact)
        places = StateMemory.allocate(16)
        places.initialize(repeating: Bucket(), count: 16)
    }

    deinit { StateMemory.free(places, count: mask + 1) }

    var byteCount: Int { (mask + 1) * MemoryLayout<Bucket>.stride + hashes.byteCount }

    func find(_ columns: [Column], count: Int) -> Found {
        if count <= Consolidation.fewRows, !rows.hasLongRows { return findFew(columns, count: count) }
        let batch = KeyTable(encoder: encoder)
        batch.reserve(count)
        var groups: [Int32] = Array(repeating: 0, count: count)
        batch.findOrInsert(encode(columns, count: count), &groups)
        // The hash's lowest bits are used. The highest bits may tell the vnode, so they vary little on one worker.
        let wanted: [UInt32] = (0..<batch.slotEnd).map { UInt32(truncatingIfNeeded: batch.hash(of: $0)) }
        var stored: [Int32] = Array(repeating: -1, count: wanted.count)
        var candidates: [Int32] = []
        addCandidates(for: wanted, to: &candidates)
        TableRows.forEachBatch(of: candidates) { numbers in
            var equals: [Int32] = Array(repeating: -1, count: numbers.count)
            batch.find(encode(rows.gather(numbers), count: numbers.count), &equals)
            for (number, group) in zip(numbers, equals) where group >= 0 { stored[Int(group)] = number }
        }
        return Found(groups: groups, stored: stored, hashes: wanted)
    }

    private func findFew(_ columns: [Column], count: Int) -> Found {
        encoder.encode(columns, count: count, into: kept)
        spare.groups.removeAll(keepingCapacity: true)
        spare.stored.removeAll(keepingCapacity: true)
        spare.hashes.removeAll(keepingCapacity: true)
        for row in 0..<count {
            spare.groups.append(Int32(kept.firstRow(equalTo: row, of: kept) ?? row))
            spare.stored.append(-1)
            spare.hashes.append(UInt32(truncatingIfNeeded: kept.hashes[row]))
        }
        spareCandidates.removeAll(keepingCapacity: true)
        addCandidates(for: spare.hashes, to: &spareCandidates)
        if !spareCandidates.isEmpty {
            let stored: [Column] = spareCandidates.withUnsafeBufferPointer { rows.gather($0) }
            encoder.encode(stored, count: spareCandidates.count, into: keptCandidates)
        }
        for (place, number) in spareCandidates.enumerated() {
            if let row: Int = kept.firstRow(equalTo: place, of: keptCandidates) { spare.stored[row] = number }
        }
        return exchange(&spare, with: Found())
    }

    /// Takes back the arrays of a result that is no longer needed.
    func reuse(_ found: Found) { if found.groups.count <= Consolidation.fewRows { spare = found } }

    private func encode(_ columns: [Column], count: Int) -> EncodedKeys {
        let keys: EncodedKeys = count <= 64 && !rows.hasLongRows ? kept : EncodedKeys(count: count)
        encoder.encode(columns, count: count, into: keys)
        return keys
    }

    private func addCandidates(for wanted: [UInt32], to found: inout [Int32]) {
        let places: UnsafeMutablePointer<Bucket> = places
        let mask: Int = mask
        found.reserveCapacity(wanted.count)
        for (index, hash) in wanted.enumerated() {
            if index &+ 16 < wanted.count { cache_prefetch(places + Int(wanted[index &+ 16]) & mask) }
            var position: Int = Int(hash) & mask
            while places[position].row >= 0 {
                if places[position].hash == hash { found.append(places[position].row) }
                position = (position &+ 1) & mask
            }
        }
    }

    func insert(_ row: Int32, hash: UInt32) {
        if count * 8 >= mask * 5 { grow() }
        hashes.grow(to: Int(rows.rowEnd), with: 0)
        hashes[Int(row)] = hash
        put(Bucket(row: row, hash: hash))
        count += 1
    }

    @inline(__always)
    private func put(_ place: Bucket) {
        var position: Int = Int(place.hash) & mask
        while places[position].row >= 0 { position = (position &+ 1) & mask }
        places[position] = place
    }

    private func grow() {
        let old: UnsafeMutablePointer<Bucket> = places
        let size: Int = mask + 1
        places = StateMemory.allocate(2 * size, isHot: true)
        places.initialize(repeating: Bucket(), count: 2 * size)
        mask = 2 * size - 1
        for position in 0..<size where old[position].row >= 0 { put(old[position]) }
        StateMemory.free(old, count: size)
    }

    /// Prefetches what ``remove(_:hash:)`` of this row will read.
    func prepareRemoval(of row: Int32) {
        if Int(row) < hashes.count { cache_prefetch(places + Int(hashes[Int(row)]) & mask) }
    }

    /// Removes a row from the index. Passing its hash saves a wait for memory.
    func remove(_ row: Int32, hash: UInt32? = nil) {
        var gap: Int = Int(hash ?? hashes[Int(row)]) & mask
        while places[gap].row != row {
            precondition(places[gap].row >= 0, "the index has lost row \(row)")
            gap = (gap &+ 1) & mask
        }
        // Close the gap: move each later entry into it whose search would otherwise stop at the gap.
        var next: Int = (gap &+ 1) & mask
        while places[next].row >= 0 {
            if (next &- Int(places[next].hash)) & mask >= (next &- gap) & mask {
                places[gap] = places[next]
                gap = next
            }
            next = (next &+ 1) & mask
        }
        places[gap] = Bucket()
        count -= 1
    }
}

extension EncodedKeys {
    func firstRow(equalTo wanted: Int, of other: EncodedKeys) -> Int? {
        let length = other.offsets[wanted + 1] - other.offsets[wanted]
        return (0..<count).first { row in
            hashes[row] == other.hashes[wanted] && offsets[row + 1] - offsets[row] == length
                && memcmp(bytes + offsets[row], other.bytes + other.offsets[wanted], length) == 0
        }
    }
}
