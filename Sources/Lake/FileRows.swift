internal import CXXHash
package import Dataflow

// When a row disappears from a view that Dataprism writes to an Iceberg table, the row must be deleted there too.
// Iceberg's *position deletes* name a row by its data file and its position in that file, but the writer knows only the
// row's values. `RowHash` hashes those values, and `FileRows` is an in-memory index from the hashes to the positions in
// one data file.

/// A hash of some values of a row. With 128 bits, no two rows have the same hash by chance.
package struct RowHash: Hashable, Sendable {
    fileprivate var (low, high): (UInt64, UInt64) = (1, 2)

    /// - Parameter columns: as ``LakeField/stored(_:lost:)`` gives them.
    package static func of(_ columns: [Column], count: Int) -> [RowHash] {
        var hashes: [RowHash] = Array(repeating: RowHash(), count: count)
        for column in columns {
            column.forEachValue { row, raw in
                let own: XXH128_hash_t = XXH3_128bits(raw?.baseAddress, raw?.count ?? 0)
                let words: (RowHash, UInt64, UInt64) = (hashes[row], own.low64, raw == nil ? ~own.high64 : own.high64)
                let both: XXH128_hash_t = withUnsafeBytes(of: words) { XXH3_128bits($0.baseAddress, $0.count) }
                (hashes[row].low, hashes[row].high) = (both.low64, both.high64)
            }
        }
        return hashes
    }
}

/// Finds the positions of rows in a data file, by their hashes. It takes at most 32 bytes for each row.
package final class FileRows {
    private let hashes: [RowHash]
    /// A chained hash table. `heads` has the first position of each slot, and `links` has for each position the next
    /// one in the same slot. −1 ends a chain.
    private var heads: [Int32] = []
    private var links: [Int32] = []

    /// Call ``reset(without:)`` next.
    package init(_ hashes: [RowHash]) { self.hashes = hashes }

    /// Rebuilds the index with all rows of the file, except those at the sorted positions `deleted`.
    package func reset(without deleted: [Int64]) {
        heads = Array(repeating: -1, count: 1 << (Int.bitWidth - hashes.count.leadingZeroBitCount))
        links = Array(repeating: -1, count: hashes.count)
        for position in Self.positions(0..<hashes.count, without: deleted) {
            links[Int(position)] = exchange(&heads[slot(of: hashes[Int(position)])], with: position)
        }
    }

    private func slot(of hash: RowHash) -> Int { Int(truncatingIfNeeded: hash.low) & (heads.count - 1) }

    /// Takes one row out of the index for each hash in `wanted` that the file has, and leaves the other hashes in
    /// `wanted`. Returns the positions of the taken rows, sorted.
    package func take(_ wanted: inout [RowHash]) -> [Int64] {
        var found: [Int64] = []
        wanted = wanted.filter { hash in
            var (before, position): (Int, Int) = (-1, Int(heads[slot(of: hash)]))
            while position >= 0, hashes[position] != hash { (before, position) = (position, Int(links[position])) }
            guard position >= 0 else { return true }
            if before < 0 { heads[slot(of: hash)] = links[position] } else { links[before] = links[position] }
            found.append(Int64(position))
            return false
        }
        return found.sorted()
    }

    /// The positions that are not among the sorted `deleted`, counted from the range's first.
    package static func positions(_ range: Range<Int>, without deleted: [Int64]) -> [Int32] {
        var rest: ArraySlice<Int64> = deleted[...]
        return (0..<Int32(range.count)).filter { index in
            let position: Int64 = Int64(range.lowerBound) + Int64(index)
            while let first: Int64 = rest.first, first < position { rest.removeFirst() }
            return rest.first != position
        }
    }
}
