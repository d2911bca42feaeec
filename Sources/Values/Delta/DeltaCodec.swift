/// The binary format of a ``Delta``, a batch of rows in which each row has a weight that says how often it is inserted
/// or deleted. Nodes use the format to send rows to each other, and to save the state of views in snapshots.
///
/// All numbers are little-endian, as the machines that this runs on have them:
/// ```
/// version: u8 = 1 | flags: u8 (1: weights) | columns: u16 | rows: u32 | weights: i64 × rows, if flagged
/// per column: length: u8, its type's name | flags: u8 (1: validity) | validity words: u64 × ⌈rows / 64⌉, if flagged
///     fixed stride: values; a numeric is its mantissa (16 bytes) and its scale (4)
///         if flagged (2), the blocks of wide numerics follow all values, each behind its length: u32
///     text and similar types: offsets: u32 × (rows + 1) | bytes
/// ```
/// Snapshots have version 2. There, a column with flag 4 has its values as ``BytePlanes``. For `bytea`, their common
/// length comes first: u8.
///
/// The reader checks everything: a length that does not fit, an unknown type or descending offsets are errors, never
/// traps.
package enum DeltaCodec {
    static let version: UInt8 = 1
    private static let packedVersion: UInt8 = 2
    /// The most columns of one delta. A table has at most 1 600, and a join's row has those of two tables.
    private static let columnsMax = 65_535
    private static let decimalBytes = 20

    /// Appends a delta's bytes. With `packs`, they are of version 2.
    package static func encode(_ delta: Delta, packs: Bool = false, to bytes: inout [UInt8]) {
        precondition(delta.columns.count <= columnsMax && delta.count <= UInt32.max)
        let needed = bytes.count + delta.byteCount / (packs ? 4 : 1) + 16 * (delta.columns.count + 1)
        // This at least doubles the capacity, so that earlier bytes are rarely copied, however many deltas follow.
        if needed > bytes.capacity { bytes.reserveCapacity(max(needed, 2 * bytes.capacity)) }
        bytes.append(packs ? packedVersion : version)
        bytes.append(delta.weights == nil ? 0 : 1)
        bytes.append(little: UInt16(delta.columns.count))
        bytes.append(little: UInt32(delta.count))
        if let weights = delta.weights { append(weights.values.base, delta.count * 8, to: &bytes) }
        for column in delta.columns { encode(column, width: packs ? packedWidth(column) : nil, to: &bytes) }
    }

    /// Returns the width of each value if the column suits ``BytePlanes``, or else nil. Texts compress better unpacked.
    private static func packedWidth(_ column: Column) -> Int? {
        guard BytePlanes.counts.contains(column.count), column.wides == nil else { return nil }
        switch column.type.storage {
        case .decimal: return decimalBytes
        case .bytes:
            guard column.type == .bytea else { return nil }
            return column.withText { offsets, _ in
                let width = Int(offsets[1])
                let isEven = (0..<column.count + 1).allSatisfy { Int(offsets[$0]) == $0 &* width }
                return isEven && BytePlanes.widths.contains(width) ? width : nil
            }
        default: return column.type.storage.stride
        }
    }

    private static func encode(_ column: Column, width: Int?, to bytes: inout [UInt8]) {
        let name = column.type.name.utf8
        bytes.append(UInt8(name.count))
        bytes.append(contentsOf: name)
        bytes.append((column.validity == nil ? 0 : 1) | (column.wides == nil ? 0 : 2) | (width == nil ? 0 : 4))
        if let validity = column.validity { append(validity.words.base, (column.count + 63) / 64 * 8, to: &bytes) }
        if let width {
            if column.bytes != nil { bytes.append(UInt8(width)) }
            let stride = column.bytes == nil ? column.type.storage.stride : width
            return withExtendedLifetime(column.bytes ?? column.values) {
                BytePlanes.pack($0.base, count: column.count, width: width, stride: stride, to: &bytes)
            }
        }
        switch column.type.storage {
        case .bytes:
            column.withText { offsets, heap in
                append(column.values.base, offsets.count * 4, to: &bytes)
                append(UnsafeRawPointer(heap), Int(offsets[column.count]), to: &bytes)
            }
        case .decimal:
            column.withValues(as: Decimal.self) { values in
                for value in values {
                    bytes.append(little: value.isWide ? 0 : value.mantissa)
                    bytes.append(little: value.scale)
                }
                guard column.wides != nil else { return }
                for row in 0..<column.count where values[row].isWide {
                    let block = column.isNull(row) ? UnsafeRawBufferPointer(start: nil, count: 0) : values[row].block
                    bytes.append(little: UInt32(block.count))
                    bytes.append(contentsOf: block)
                }
            }
        default:
            append(column.values.base, column.count * column.type.storage.stride, to: &bytes)
        }
    }

    private static func append(_ base: UnsafeRawPointer, _ count: Int, to bytes: inout [UInt8]) {
        bytes.append(contentsOf: UnsafeRawBufferPointer(start: base, count: count))
    }

    /// Reads one delta from `position` on, and moves `position` to its end.
    package static func decode(
        _ bytes: UnsafeRawBufferPointer, at position: inout Int
    ) throws(DeltaCodecError) -> Delta {
        var reader = Reader(bytes, at: position)
        let found = try reader.little(UInt8.self)
        guard found == version || found == packedVersion else { throw DeltaCodecError("it has another version") }
        let flags = try reader.little(UInt8.self)
        let columnCount = Int(try reader.little(UInt16.self))
        let rowCount = Int(try reader.little(UInt32.self))
        var weights: Column?
        if flags & 1 != 0 {
            let buffer = try reader.buffer(rowCount * 8)
            weights = Column(type: .bigint, count: rowCount, validity: nil, values: buffer, bytes: nil)
        }
        var columns: [Column] = []
        columns.reserveCapacity(min(columnCount, reader.remaining))
        for _ in 0..<columnCount { columns.append(try column(&reader, rowCount)) }
        position = reader.position
        return Delta(columns: columns, weights: weights, count: rowCount)
    }

    /// Reads several deltas in a row.
    package static func decodeAll(_ bytes: [UInt8]) throws(DeltaCodecError) -> [Delta] {
        var deltas: [Delta] = []
        var position = 0
        while position < bytes.count {
            let next = bytes.withUnsafeBytes { buffer -> Result<(Delta, Int), DeltaCodecError> in
                var end = position
                do throws(DeltaCodecError) {
                    let delta = try decode(buffer, at: &end)
                    return .success((delta, end))
                } catch {
                    return .failure(error)
                }
            }
            let (delta, end) = try next.get()
            deltas.append(delta)
            position = end
        }
        return deltas
    }

    private static func column(_ reader: inout Reader, _ count: Int) throws(DeltaCodecError) -> Column {
        let name = try reader.text(Int(try reader.little(UInt8.self)))
        guard let type = DataType(name: name) else { throw DeltaCodecError("type \"\(name)\" is not known") }
        var validity: Validity?
        let flags = try reader.little(UInt8.self)
        if flags & 1 != 0 {
            let words = try reader.take((count + 63) / 64 * 8)
            validity = Validity(uninitialized: count) { UnsafeMutableRawBufferPointer($0).copyMemory(from: words) }
        }
        let isPacked = flags & 4 != 0
        switch type.storage {
        case .bytes where isPacked:
            let width = Int(try reader.little(UInt8.self))
            let heap = try reader.values(count, width: width, isPacked: true)
            let offsets = ColumnBuffer(capacity: (count + 1) * 4)
            let values = offsets.base.assumingMemoryBound(to: UInt32.self)
            for row in 0...count { values[row] = UInt32(row * width) }
            return Column(type: type, count: count, validity: validity, values: offsets, bytes: heap)
        case .bytes:
            let offsets = try reader.buffer((count + 1) * 4)
            let values = offsets.base.assumingMemoryBound(to: UInt32.self)
            guard values[0] == 0 else { throw DeltaCodecError("the first offset is \(values[0])") }
            for row in 0..<count where values[row] > values[row + 1] {
                throw DeltaCodecError("offset \(row + 1) is below the one before")
            }
            let heap = try reader.buffer(Int(values[count]))
            return Column(type: type, count: count, validity: validity, values: offsets, bytes: heap)
        case .decimal:
            let values = try reader.values(count, width: decimalBytes, isPacked: isPacked)
            defer { withExtendedLifetime(values) {} }
            let source = UnsafeRawPointer(values.base)
            // Wide numbers refer to the reader's bytes until the column has its own copies.
            var blocks: [Int: UnsafeRawPointer] = [:]
            for row in 0..<count {
                let scale = source.loadUnaligned(fromByteOffset: row * decimalBytes + 16, as: Int32.self)
                guard scale < 0 || scale > Decimal.digitsMax else { continue }
                if scale > WideDecimal.scaleMax { throw DeltaCodecError("a numeric has the scale \(scale)") }
                if scale > 0 { continue }
                let mark = Decimal(mantissa: 0, scale: scale)
                guard mark.isWide else {
                    if mark.isFinite { throw DeltaCodecError("a numeric has the scale \(scale)") }
                    continue
                }
                let block = try reader.take(flags & 2 == 0 ? 0 : Int(try reader.little(UInt32.self)))
                if block.isEmpty, validity?.isValid(row) == false { continue }
                guard Decimal.isBlock(block), let start = block.baseAddress else {
                    throw DeltaCodecError("the digits of a numeric are none")
                }
                blocks[row] = start
            }
            let column = Column(type: type, count: count, validity: validity) {
                (out: UnsafeMutableBufferPointer<Decimal>) in
                for row in 0..<count {
                    let mantissa = source.loadUnaligned(fromByteOffset: row * decimalBytes, as: Int128.self)
                    let scale = source.loadUnaligned(fromByteOffset: row * decimalBytes + 16, as: Int32.self)
                    out[row] = Decimal(mantissa: mantissa, scale: scale)
                    if scale < 0, out[row].isWide { out[row] = blocks[row].map { Decimal(wideAt: $0) } ?? Decimal(0) }
                }
            }
            return blocks.isEmpty ? column : column.owningWides()
        default:
            let values = try reader.values(count, width: type.storage.stride, isPacked: isPacked)
            return Column(type: type, count: count, validity: validity, values: values, bytes: nil)
        }
    }
}

private typealias Reader = ByteCursor<UnsafeRawBufferPointer, DeltaCodecError>

extension Reader {
    fileprivate mutating func values(_ count: Int, width: Int, isPacked: Bool) throws(DeltaCodecError) -> ColumnBuffer {
        guard isPacked else { return try buffer(count * width) }
        let first = try take(width)
        let places = try take(Int(try byte()))
        guard BytePlanes.counts.contains(count), places.allSatisfy({ $0 < width }) else {
            throw DeltaCodecError("\(count) values of \(width) bytes are not packed like this")
        }
        return BytePlanes.unpack(
            first: first, places: places, planes: try take(places.count * count), count: count)
    }

    fileprivate mutating func buffer(_ count: Int) throws(DeltaCodecError) -> ColumnBuffer {
        let source = try take(count)
        let buffer = ColumnBuffer(capacity: count)
        UnsafeMutableRawBufferPointer(start: buffer.base, count: count).copyMemory(from: source)
        return buffer
    }
}

/// Bytes that are not a delta.
package struct DeltaCodecError: CursorError, Equatable, CustomStringConvertible {
    package var message: String

    package init(_ message: String) {
        self.message = message
    }

    package static func cut(wanted: Int, remaining: Int) -> DeltaCodecError {
        DeltaCodecError("it ends \(wanted &- remaining) bytes too early")
    }

    package var description: String { "not a delta: \(message)" }
}
