internal import CXXHash
import Glibc

/// Turns the key columns of a batch of rows into one byte string and one hash for each row, and back. Hash tables
/// compare these bytes, the hash decides which worker owns a row, and state on disk stores both. So the encoding is
/// part of the stored format, and must not change.
///
/// Each column, from left to right, has one tag byte: 0 for NULL (the value's bytes are then zero), 1 for a value. The
/// value follows, little-endian: boolean 1 byte, smallint 2, integer, date and real 4, bigint, time, timestamp,
/// timestamptz and double 8, numeric 17 (mantissa, scale; for one that is not narrow see ``WideKey``), interval and
/// uuid 16; text, character, bytea, jsonb, ranges and arrays have a 4-byte length and the bytes that a column has.
///
/// There are two kinds of ``Equality``:
///
/// - `sql`: values that SQL calls equal have equal bytes. Numerics (in jsonb too) have no trailing zeros, −0.0 is 0.0,
///   there is one NaN, intervals are their span of microseconds (16 bytes; in arrays days and microseconds), and
///   characters have no trailing blanks.
/// - `exact`: values that print differently have different bytes.
package struct KeyEncoder: Sendable {
    package enum Equality: Sendable {
        case sql, exact
    }

    package let types: [DataType]
    package let equality: Equality
    /// Bytes per row when all columns have a fixed width.
    package let stride: Int?
    /// How many columns, from the left, make up the hash: rows that are equal in these have the same hash. nil means
    /// all columns.
    package let hashed: Int?
    private let normalizes: Bool

    package init(types: [DataType], equality: Equality, hashed: Int? = nil) {
        self.types = types
        self.equality = equality
        self.hashed = hashed
        normalizes = equality == .sql && types.contains { $0.storage == .bytes && $0.hasSeveralEncodings }
        stride = types.contains { $0.storage == .bytes } ? nil : types.reduce(0) { $0 + 1 + Self.width($1) }
    }

    /// Whether a row's hash equals the hash by which rows are assigned to workers, if these columns decide the worker.
    func isHashed(by columns: [Int]) -> Bool {
        columns == Array(0..<(hashed ?? types.count))
            && (equality == .sql || !columns.contains { types[$0].hasSeveralEncodings })
    }

    static func width(_ type: DataType) -> Int {
        switch type {
        case .boolean: 1
        case .smallint: 2
        case .integer, .real, .date: 4
        case .bigint, .time, .timestamp, .timestamptz, .double: 8
        case .numeric: 17
        case .interval, .uuid: 16
        case .text, .character, .bytea, .jsonb, .json, .range, .array: 4
        }
    }

    /// The rows' bytes and their hashes.
    package func encode(_ columns: [Column], count: Int) -> EncodedKeys {
        let keys = EncodedKeys(count: count)
        encode(columns, count: count, into: keys)
        return keys
    }

    /// Like ``encode(_:count:)``, but reuses the memory of `keys`.
    package func encode(_ columns: [Column], count: Int, into keys: EncodedKeys) {
        precondition(columns.count == types.count)
        encode(columns, at: nil, count: count, into: keys)
    }

    /// Encodes the columns with these numbers.
    func encode(_ places: [Int], of rows: Delta, into keys: EncodedKeys) {
        encode(rows.columns, at: places, count: rows.count, into: keys)
    }

    private func encode(_ all: [Column], at places: [Int]?, count: Int, into keys: EncodedKeys) {
        // Equal values are brought to one form, which may create wide numbers.
        let scratch = DecimalScratch.count
        defer { DecimalScratch.release(to: scratch) }
        keys.reset(count: count)
        if let stride {
            keys.reserve(bytes: count * stride)
            let offsets = keys.offsets
            for row in 0...count { offsets[row] = row &* stride }
            var base = keys.bytes
            for (index, type) in types.enumerated() {
                let start = base
                write(all[places?[index] ?? index], type, count, keys) { row in start + row &* stride }
                base += 1 + Self.width(type)
            }
        } else {
            let columns = normalizes ? types.indices.map { all[places?[$0] ?? $0].normalized() } : all
            let places = normalizes ? nil : places
            measure(columns, at: places, count, keys)
            // Each row's write position moves on from column to column.
            let cursor = keys.cursors
            cursor.update(from: keys.offsets, count: count)
            for (index, type) in types.enumerated() {
                let column = columns[places?[index] ?? index]
                if type.storage == .bytes {
                    writeText(column, count, keys.bytes, cursor)
                } else {
                    let size = 1 + Self.width(type)
                    let bytes = keys.bytes
                    write(column, type, count, keys) { row in
                        let at = bytes + cursor[row]
                        cursor[row] += size
                        return at
                    }
                }
                guard index + 1 == hashed else { continue }
                let (hashes, bytes, offsets) = (keys.hashes, keys.bytes, keys.offsets)
                for row in 0..<count {
                    hashes[row] = xxh3_inline(bytes + offsets[row], cursor[row] &- offsets[row])
                }
            }
        }
        if hashed != nil, stride == nil { return }
        let (hashes, bytes, offsets) = (keys.hashes, keys.bytes, keys.offsets)
        let length = hashed.map { types.prefix($0).reduce(0) { $0 + 1 + Self.width($1) } } ?? stride
        switch (stride, length) {
        // With a constant length, the hash compiles to a few instructions.
        case (let stride?, 9): for row in 0..<count { hashes[row] = xxh3_fixed(bytes + row &* stride, 9) }
        case (let stride?, 5): for row in 0..<count { hashes[row] = xxh3_fixed(bytes + row &* stride, 5) }
        case (let stride?, 14): for row in 0..<count { hashes[row] = xxh3_fixed(bytes + row &* stride, 14) }
        case (let stride?, 18): for row in 0..<count { hashes[row] = xxh3_fixed(bytes + row &* stride, 18) }
        case (let stride?, 27): for row in 0..<count { hashes[row] = xxh3_fixed(bytes + row &* stride, 27) }
        case (let stride?, let length?):
            for row in 0..<count { hashes[row] = xxh3_inline(bytes + row &* stride, length) }
        default:
            for row in 0..<count { hashes[row] = xxh3_inline(bytes + offsets[row], offsets[row &+ 1] &- offsets[row]) }
        }
    }

    private func measure(_ columns: [Column], at places: [Int]?, _ count: Int, _ keys: EncodedKeys) {
        let fixed = types.reduce(0) { $0 + 1 + Self.width($1) }
        let (sizes, starts) = (keys.cursors, keys.offsets)
        sizes.update(repeating: fixed, count: count)
        for index in types.indices where types[index].storage == .bytes {
            let column = columns[places?[index] ?? index]
            let hasNulls: Bool = column.validity != nil
            column.withText { offsets, _ in
                for row in 0..<count where !hasNulls || !column.isNull(row) {
                    sizes[row] &+= Int(offsets[row &+ 1] &- offsets[row])
                }
            }
        }
        var total = 0
        starts[0] = 0
        for row in 0..<count {
            total &+= sizes[row]
            starts[row &+ 1] = total
        }
        keys.reserve(bytes: total)
    }

    private func writeText(
        _ column: Column, _ count: Int, _ bytes: UnsafeMutablePointer<UInt8>, _ cursor: UnsafeMutablePointer<Int>
    ) {
        column.withText { offsets, source in
            for row in 0..<count {
                let at = UnsafeMutableRawPointer(bytes + cursor[row])
                let start = Int(offsets[row])
                let isNull = column.isNull(row)
                let length = isNull ? 0 : Int(offsets[row + 1]) - start
                at.storeBytes(of: isNull ? 0 : 1, as: UInt8.self)
                at.storeBytes(of: UInt32(length), toByteOffset: 1, as: UInt32.self)
                (at + 5).copyMemory(from: source + start, byteCount: length)
                cursor[row] += 5 + length
            }
        }
    }

    @inline(__always)
    private func write(
        _ column: Column, _ type: DataType, _ count: Int, _ keys: EncodedKeys,
        _ at: (Int) -> UnsafeMutablePointer<UInt8>
    ) {
        switch type {
        case .boolean: writeFixed(column, count, at) { (value: UInt8) in value }
        case .smallint: writeFixed(column, count, at) { (value: Int16) in value }
        case .integer, .date: writeFixed(column, count, at) { (value: Int32) in value }
        case .bigint, .time, .timestamp, .timestamptz: writeFixed(column, count, at) { (value: Int64) in value }
        case .uuid: writeFixed(column, count, at) { (value: UUIDValue) in value }
        case .real:
            let exact = equality == .exact
            writeFixed(column, count, at) { (value: Float) -> UInt32 in
                if value.isNaN { return 0x7FC0_0000 }
                return !exact && value == 0 ? 0 : value.bitPattern
            }
        case .double:
            let exact = equality == .exact
            writeFixed(column, count, at) { (value: Double) -> UInt64 in
                if value.isNaN { return 0x7FF8_0000_0000_0000 }
                return !exact && value == 0 ? 0 : value.bitPattern
            }
        case .numeric:
            let exact = equality == .exact
            writeFixed(column, count, at) { (value: Decimal) -> PackedDecimal in
                let shown = exact ? value : value.normalized
                guard shown.isNarrow else { return keys.pack(shown) }
                return PackedDecimal(
                    low: UInt64(truncatingIfNeeded: shown.mantissa),
                    high: Int64(truncatingIfNeeded: shown.mantissa >> 64),
                    scale: UInt8(truncatingIfNeeded: shown.scale))
            }
        case .interval:
            if equality == .exact {
                writeFixed(column, count, at) { (value: Interval) in value }
            } else {
                writeFixed(column, count, at) { (value: Interval) in value.span }
            }
        case .text, .character, .bytea, .jsonb, .json, .range, .array:
            preconditionFailure("\(type.name) has no fixed width")
        }
    }

    @inline(__always)
    private func writeFixed<Value: FixedWidthValue, Stored: BitwiseCopyable>(
        _ column: Column, _ count: Int, _ at: (Int) -> UnsafeMutablePointer<UInt8>, _ map: (Value) -> Stored
    ) {
        let size = MemoryLayout<Stored>.size
        column.withValues(as: Value.self) { values in
            if column.validity == nil {
                for row in 0..<count {
                    let target = UnsafeMutableRawPointer(at(row))
                    target.storeBytes(of: 1, as: UInt8.self)
                    withUnsafeBytes(of: map(values[row])) {
                        _ = memcpy(target + 1, $0.baseAddress.unsafelyUnwrapped, size)
                    }
                }
            } else {
                for row in 0..<count {
                    let target = UnsafeMutableRawPointer(at(row))
                    if column.isNull(row) {
                        target.initializeMemory(as: UInt8.self, repeating: 0, count: size + 1)
                    } else {
                        target.storeBytes(of: 1, as: UInt8.self)
                        withUnsafeBytes(of: map(values[row])) {
                            _ = memcpy(target + 1, $0.baseAddress.unsafelyUnwrapped, size)
                        }
                    }
                }
            }
        }
    }

    /// Reads encoded rows back into columns. From `sql` keys each value comes in the one form that stands for all equal
    /// ones.
    ///
    /// `wides` has the blocks of all wide numbers in the rows. Columns that are not `needed` only have NULLs.
    package func decode(
        _ rows: Int, needed: Set<Int>? = nil, wides: [WideKey: ColumnBuffer] = [:],
        unread: (_ index: Int) -> Column? = { _ in nil }, _ row: (Int) -> UnsafePointer<UInt8>
    ) -> [Column] {
        let last = needed.map { $0.max() ?? -1 } ?? types.count - 1
        return withUnsafeTemporaryAllocation(of: UnsafeRawPointer.self, capacity: rows) { places in
            for index in 0..<rows { places[index] = UnsafeRawPointer(row(index)) }
            // Where each row's bytes for this column begin. After each text the positions of later columns move on.
            var offset = 0
            return Column.list(types.count, rows: rows) { index in
                let type: DataType = types[index]
                let isNeeded = needed?.contains(index) ?? true
                let starts = UnsafeBufferPointer(places)
                let column =
                    isNeeded ? decode(starts, offset, type, wides) : unread(index) ?? Column(nulls: rows, of: type)
                offset += 1 + Self.width(type)
                if type.storage == .bytes, index < last {
                    for row in 0..<rows {
                        let place = places[row] + offset
                        places[row] = place + Int((place - 4).loadUnaligned(as: UInt32.self))
                    }
                    offset = 0
                }
                return column
            }
        }
    }

    private func decode(
        _ starts: UnsafeBufferPointer<UnsafeRawPointer>, _ offset: Int, _ type: DataType,
        _ wides: [WideKey: ColumnBuffer]
    ) -> Column {
        switch type {
        case .boolean: return decode(starts, offset, type) { $0.load(as: UInt8.self) }
        case .smallint: return decode(starts, offset, type) { $0.loadUnaligned(as: Int16.self) }
        case .integer, .date: return decode(starts, offset, type) { $0.loadUnaligned(as: Int32.self) }
        case .real: return decode(starts, offset, type) { $0.loadUnaligned(as: Float.self) }
        case .uuid: return decode(starts, offset, type) { $0.loadUnaligned(as: UUIDValue.self) }
        case .bigint, .time, .timestamp, .timestamptz:
            return decode(starts, offset, type) { $0.loadUnaligned(as: Int64.self) }
        case .double:
            return decode(starts, offset, type) { Double(bitPattern: $0.loadUnaligned(as: UInt64.self)) }
        case .numeric:
            let column = decode(starts, offset, type) { Decimal(key: $0, wides) }
            return wides.isEmpty ? column : column.owningWides()
        case .interval:
            if equality == .exact {
                return decode(starts, offset, type) { $0.loadUnaligned(as: Interval.self) }
            }
            return decode(starts, offset, type) { Interval(span: $0.loadUnaligned(as: Int128.self)) }
        case .text, .character, .bytea, .jsonb, .json, .range, .array: return decodeText(starts, offset, type)
        }
    }

    private func decodeText(
        _ rows: UnsafeBufferPointer<UnsafeRawPointer>, _ offset: Int, _ type: DataType
    ) -> Column {
        let offsets = ColumnBuffer(capacity: (rows.count + 1) * 4)
        let ends = offsets.base.assumingMemoryBound(to: UInt32.self)
        var total = 0
        ends[0] = 0
        for row in 0..<rows.count {
            total += Int(rows[row].loadUnaligned(fromByteOffset: offset + 1, as: UInt32.self))
            ends[row + 1] = UInt32(total)
        }
        let bytes = ColumnBuffer(capacity: total)
        for row in 0..<rows.count {
            memcpy(bytes.base + Int(ends[row]), rows[row] + offset + 5, Int(ends[row + 1] - ends[row]))
        }
        return Column(
            type: type, count: rows.count, validity: validity(rows, offset), values: offsets, bytes: bytes)
    }

    /// nil if none is NULL.
    private func validity(_ rows: UnsafeBufferPointer<UnsafeRawPointer>, _ offset: Int) -> Validity? {
        guard rows.contains(where: { $0.load(fromByteOffset: offset, as: UInt8.self) == 0 }) else { return nil }
        return Validity(count: rows.count) { rows[$0].load(fromByteOffset: offset, as: UInt8.self) != 0 }
    }

    @inline(__always)
    private func decode<Value: FixedWidthValue>(
        _ rows: UnsafeBufferPointer<UnsafeRawPointer>, _ offset: Int, _ type: DataType,
        _ read: (UnsafeRawPointer) -> Value
    ) -> Column {
        var hasNulls = false
        let buffer = ColumnBuffer(capacity: rows.count * MemoryLayout<Value>.stride)
        let values = buffer.base.assumingMemoryBound(to: Value.self)
        for row in 0..<rows.count {
            if rows[row].load(fromByteOffset: offset, as: UInt8.self) == 0 { hasNulls = true }
            values[row] = read(rows[row] + offset + 1)
        }
        let validity =
            hasNulls ? Validity(count: rows.count) { rows[$0].load(fromByteOffset: offset, as: UInt8.self) != 0 } : nil
        return Column(type: type, count: rows.count, validity: validity, values: buffer, bytes: nil)
    }
}

/// Encoded rows: row *i* is `bytes[offsets[i] ..< offsets[i + 1]]`, with its XXH3 hash of 64 bits, seed 0.
package final class EncodedKeys {
    package private(set) var count = 0
    package private(set) var bytes: UnsafeMutablePointer<UInt8>
    package private(set) var offsets: UnsafeMutablePointer<Int>
    package private(set) var hashes: UnsafeMutablePointer<UInt64>
    fileprivate private(set) var cursors: UnsafeMutablePointer<Int>
    /// The blocks of the wide numbers in the keys.
    package fileprivate(set) var wides: [WideKey: ColumnBuffer] = [:]
    private var rowCapacity = 0
    private var byteCapacity = 0

    /// The hash of one row. Unlike a pointer taken from ``hashes``, this call keeps the memory alive.
    package func hash(at row: Int) -> UInt64 {
        precondition(row < count)
        return withExtendedLifetime(self) { hashes[row] }
    }

    package init(count: Int = 0) {
        bytes = .allocate(capacity: 1)
        offsets = .allocate(capacity: 1)
        hashes = .allocate(capacity: 1)
        cursors = .allocate(capacity: 1)
        reset(count: count)
    }

    deinit {
        bytes.deallocate()
        offsets.deallocate()
        hashes.deallocate()
        cursors.deallocate()
    }

    fileprivate func reset(count: Int) {
        self.count = count
        if !wides.isEmpty { wides = [:] }
        guard count + 1 > rowCapacity else { return }
        rowCapacity = max(count + 1, rowCapacity * 2)
        offsets.deallocate()
        hashes.deallocate()
        cursors.deallocate()
        offsets = .allocate(capacity: rowCapacity)
        hashes = .allocate(capacity: rowCapacity)
        cursors = .allocate(capacity: rowCapacity)
    }

    /// Keeps the block of a wide number whose hash is in a key.
    func note(_ key: WideKey, _ block: UnsafeRawBufferPointer) {
        guard wides[key] == nil else { return }
        let copy = ColumnBuffer(capacity: block.count)
        copy.base.copyMemory(from: block.baseAddress.unsafelyUnwrapped, byteCount: block.count)
        wides[key] = copy
    }

    fileprivate func reserve(bytes needed: Int) {
        guard needed > byteCapacity else { return }
        byteCapacity = max(needed, byteCapacity * 2)
        bytes.deallocate()
        bytes = .allocate(capacity: byteCapacity)
    }
}

extension VNode {
    /// Returns the vnode of each key, as a column.
    static func column(_ keys: EncodedKeys) -> Column {
        Column(type: .smallint, count: keys.count) { (out: UnsafeMutableBufferPointer<Int16>) in
            let shift: UInt64 = VNode.shift
            for row in 0..<keys.count { out[row] = Int16(of(hash: keys.hashes[row], shift: shift)) }
        }
    }
}
