/// Encodes rows as bytes for a ``ColdStore``, which keeps state on disk, and decodes them. This encoding is part of the
/// snapshot format.
///
/// An operator's state (a ``StateTable``) may have several kinds of rows, its numbered *lists*. An entry's first byte
/// is twice the number of the row's list. The row follows, as an exact ``KeyEncoder`` encodes it. If the row has a
/// *wide* number, one with too many digits for a fixed-size value, the first byte is odd, and each of the row's
/// numerics is *boxed*: stored as an array of one element.
///
/// When a table's columns change, its stored rows are not rewritten. The codec converts them as it decodes them.
struct ColdCodec: Sendable {
    /// The columns of each list that has had rows.
    var shapes: [Int: [DataType]] = [:]

    /// For a table whose columns have changed, this says how to convert the rows of each earlier list to the present
    /// columns. New rows go into the list after the earlier lists. Decoding reports all rows as rows of list 0.
    var earlier: [ColumnOrigins] = []

    static let listsMax: Int = 128
    static let earlierMax: Int = 63

    /// The columns of the first list, as it is read. nil if it has had no rows.
    var firstShape: [DataType]? { earlier.first?.types ?? shapes[0] }

    /// Notes that a table's rows have other columns from now on. The stored rows are converted when they are read.
    mutating func reshape(_ origins: ColumnOrigins) {
        let hasRows: Bool = shapes[earlier.count] != nil
        earlier = earlier.map { $0.followed(by: origins) } + (hasRows ? [origins] : [])
    }

    /// Whether the entries of both codecs can lie in one store.
    func canJoin(_ other: ColdCodec) -> Bool {
        shapes.isEmpty || other.shapes.isEmpty
            || earlier == other.earlier && earlier.indices.allSatisfy { shapes[$0] == other.shapes[$0] }
    }

    mutating func join(_ other: ColdCodec) {
        if shapes.isEmpty { earlier = other.earlier }
        shapes.merge(other.shapes) { own, _ in own }
    }

    /// Hashes the keys in the same way as an exchange does when it assigns rows to workers.
    static func hashes(_ columns: [Column], count: Int) -> [UInt64] {
        let keys: EncodedKeys = KeyEncoder(types: columns.map(\.type), equality: .sql).encode(columns, count: count)
        return withExtendedLifetime(keys) { Array(UnsafeBufferPointer(start: keys.hashes, count: count)) }
    }

    /// Returns the distinct hashes in ascending order.
    static func keys(_ hashes: [UInt64]) -> [UInt64] {
        var last: UInt64?
        return hashes.sorted().filter { exchange(&last, with: $0) != $0 }
    }

    static func keys(_ columns: [Column]) -> [UInt64] { keys(hashes(columns, count: columns[0].count)) }

    mutating func encode(_ rows: Delta, list given: Int, hashes: [UInt64], to batch: inout ColdBatch) {
        let list: Int = given + earlier.count
        WorkCount.add(rows.count)
        if shapes[list] == nil { shapes[list] = rows.columns.map(\.type) }
        func encode(_ columns: [Column]) -> EncodedKeys {
            KeyEncoder(types: columns.map(\.type), equality: .exact, hashed: 0).encode(columns, count: rows.count)
        }
        func add(_ encoded: EncodedKeys, _ range: Range<Int>, tag: Int) {
            let (bytes, offsets): (UnsafeMutablePointer<UInt8>, UnsafeMutablePointer<Int>) = (
                encoded.bytes, encoded.offsets
            )
            let weights: UnsafeMutablePointer<Int64>? = rows.weights?.values.base.assumingMemoryBound(to: Int64.self)
            for row in range {
                let length: Int = offsets[row + 1] - offsets[row]
                let place: UnsafeMutableRawPointer = batch.reserve(
                    ColdEntry(hash: hashes[row], weight: weights?[row] ?? 1, length: UInt32(length + 1)))
                place.storeBytes(of: UInt8(tag), as: UInt8.self)
                (place + 1).copyMemory(from: bytes + offsets[row], byteCount: length)
            }
            withExtendedLifetime((encoded, rows)) {}
        }
        let plain: EncodedKeys = encode(rows.columns)
        guard !plain.wides.isEmpty else { return add(plain, 0..<rows.count, tag: 2 * list) }
        let boxed: EncodedKeys = encode(rows.columns.map { $0.type == .numeric ? $0.boxed() : $0 })
        for row in 0..<rows.count {
            let isWide: Bool = rows.columns.contains { column in
                column.type == .numeric && !column.isNull(row) && column.withValues(as: Decimal.self) { $0[row].isWide }
            }
            add(isWide ? boxed : plain, row..<row + 1, tag: 2 * list + (isWide ? 1 : 0))
        }
    }

    /// Decodes the rows and passes them to `body`, list by list, or with `keepsOrder` in the order of the entries.
    /// Columns that are not `needed` may lack values.
    func decode(
        _ batch: ColdBatch, keepsOrder: Bool = false, needed: Set<Int>? = nil, _ body: (_ list: Int, Delta) -> Void
    ) {
        func tag(_ entry: ColdEntry) -> Int { Int(entry.bytes.unsafelyUnwrapped.load(as: UInt8.self)) }
        WorkCount.add(batch.entries.count)
        var (entries, tags): ([ColdEntry], [Int]) = (batch.entries, [])
        for entry in entries where !tags.contains(tag(entry)) { tags.append(tag(entry)) }
        if tags.count > 1, !keepsOrder { entries = tags.sorted().flatMap { own in entries.filter { tag($0) == own } } }
        var start: Int = 0
        while start < entries.count {
            let own: Int = tag(entries[start])
            let part: ArraySlice<ColdEntry> = entries[start...].prefix(Delta.rowsMax).prefix { tag($0) == own }
            let origins: ColumnOrigins? = own / 2 < earlier.count ? earlier[own / 2] : nil
            DecimalScratch.scoped {
                let stored: Delta = part.withUnsafeBufferPointer {
                    rows($0, tag: own, origins?.origins(of: needed) ?? needed)
                }
                body(max(own / 2 - earlier.count, 0), origins?.apply(stored) ?? stored)
            }
            start = part.endIndex
        }
        withExtendedLifetime(batch) {}
    }

    private func rows(_ entries: UnsafeBufferPointer<ColdEntry>, tag: Int, _ needed: Set<Int>?) -> Delta {
        guard let types: [DataType] = shapes[tag / 2] else { preconditionFailure("cold state has no list \(tag / 2)") }
        let isBoxed: Bool = tag & 1 == 1
        let stored: [DataType] = isBoxed ? types.map { $0 == .numeric ? .array(of: $0) : $0 } : types
        var columns: [Column] = KeyEncoder(types: stored, equality: .exact).decode(entries.count, needed: needed) {
            entries[$0].bytes.unsafelyUnwrapped.assumingMemoryBound(to: UInt8.self) + 1
        }
        if isBoxed { columns = zip(columns, types).map { $1 == .numeric ? $0.unboxed().owningWides() : $0 } }
        let weights: Column? = entries.allSatisfy { $0.weight == 1 } ? nil : Column.bigints(entries.map { $0.weight })
        return Delta(columns: columns, weights: weights, count: entries.count)
    }
}
