package import Dataflow
internal import SQL

// Writes values in PostgreSQL's binary format, which clients can request instead of text. The reading half is in
// `BinaryFormat+Reading.swift`.

/// A column's type, with what its binary format needs beyond that.
package struct WireType: Sendable {
    package let type: DataType
    /// The OID of its values, or of an array's elements.
    let scalarOID: UInt32
    /// Whether its numbers are OIDs, which have 4 bytes in messages and 8 in columns.
    let isOID: Bool
    /// Whether its texts are values of `tid`, which are two numbers in messages.
    var isRowID: Bool = false
    /// Set if its texts are values of `inet` or `cidr`.
    private(set) var address: TypeModifier?
    private(set) var isVector: Bool = false
    /// Whether its texts are vectors.
    private(set) var hasVectors: Bool = false

    package init(_ column: ColumnSchema) {
        type = column.type
        isVector = column.modifier?.isVector == true
        hasVectors = column.modifier == .vectorText
        if column.modifier?.isAddress == true { address = column.modifier }
        isRowID = column.alias == PostgresType[named: "tid"]?.oid
        isOID = column.alias.flatMap { PostgresType[oid: $0] }?.length == 4 && (type.element ?? type) == .bigint
        guard let element: DataType = type.element else {
            scalarOID = 0
            return
        }
        let oid: UInt32 = column.oid
        scalarOID = column.modifier?.enumType?.oid ?? PostgresType.all.first { $0.arrayOID == oid }?.oid ?? element.oid
    }

    private init(_ type: DataType, isOID: Bool) { (self.type, scalarOID, self.isOID) = (type, 0, isOID) }

    /// The type of its elements or bounds.
    func part(_ type: DataType) -> WireType {
        var part = WireType(type, isOID: isOID)
        part.address = address
        part.hasVectors = hasVectors
        return part
    }
}

/// Converts values of every type to and from PostgreSQL's binary form. This file has the writing half.
package enum BinaryFormat {
    /// PostgreSQL counts days from 2000-01-01.
    static let daysBefore2000: Int32 = 10_957

    enum RangeFlag {
        static let empty: UInt8 = 1
        static let lowerInclusive: UInt8 = 2
        static let upperInclusive: UInt8 = 4
        static let noLower: UInt8 = 8
        static let noUpper: UInt8 = 16
    }

    enum NumericSign: UInt16 {
        case positive = 0
        case negative = 0x4000
        case nan = 0xC000
        case infinity = 0xD000
        case negativeInfinity = 0xF000
    }

    /// Appends a value that is in the form of ``Column/withRaw(_:_:)``.
    package static func append(_ wire: WireType, _ raw: UnsafeRawBufferPointer, to out: inout [UInt8]) {
        switch wire.type {
        case .boolean: out.append(raw[0] == 0 ? 0 : 1)
        case .smallint: out.put(ValueBytes.load(raw, as: Int16.self))
        case .integer, .real: out.put(ValueBytes.load(raw, as: Int32.self))
        case .bigint where wire.isOID: out.put(UInt32(truncatingIfNeeded: ValueBytes.load(raw, as: Int64.self)))
        case .bigint, .double, .time: out.put(ValueBytes.load(raw, as: Int64.self))
        case .numeric: append(ValueBytes.load(raw, as: Decimal.self), to: &out)
        case .array where wire.isVector:
            out.put(UInt32(raw.count / 4 - 1) << 16)
            for place in 1..<raw.count / 4 { out.put(raw.loadUnaligned(fromByteOffset: 4 * place, as: UInt32.self)) }
        case .text where wire.hasVectors:
            let numbers: [Substring] = String(decoding: raw, as: UTF8.self).split { "[,]".contains($0) }
            out.put(UInt32(numbers.count) << 16)
            for number in numbers { out.put(Float(number)?.bitPattern ?? 0) }
        case .text where wire.address != nil:
            do {
                let address = try NetworkAddress(parsing: raw)
                out += [
                    address.width == 32 ? 2 : 3, UInt8(address.length), wire.address == .cidr ? 1 : 0,
                    UInt8(address.width / 8),
                ]
                out += address.bytes
            } catch { out += raw }
        case .text where wire.isRowID:
            var (page, row): (UInt32, UInt32) = (0, 0)
            for byte in raw.dropFirst().dropLast() {
                if byte == UInt8(ascii: ",") { (page, row) = (row, 0) } else { row = row &* 10 &+ UInt32(byte & 15) }
            }
            out.put(page)
            out.put(UInt16(truncatingIfNeeded: row))
        case .text, .character, .json, .bytea: out.append(contentsOf: raw)
        case .jsonb:
            out.append(1)
            TextFormat.append(.jsonb, raw, to: &out)
        case .uuid:
            let value: UUIDValue = ValueBytes.load(raw)
            out.put(value.high)
            out.put(value.low)
        case .date:
            let days: Int32 = ValueBytes.load(raw)
            out.put(DateValue.isFinite(days) ? days &- daysBefore2000 : days)
        case .timestamp, .timestamptz:
            let time: Int64 = ValueBytes.load(raw)
            out.put(Calendar.isFinite(time) ? time &- Timestamp.year2000 : time)
        case .interval:
            let value: Interval = ValueBytes.load(raw)
            out.put(value.microseconds)
            out.put(value.days)
            out.put(value.months)
        case .range(let bound): append(RangeBytes(raw, of: bound.type), wire.part(bound.type), to: &out)
        case .array(let element):
            let (array, part): (ArrayBytes, WireType) = (
                ArrayBytes(raw, element: element.type), wire.part(element.type)
            )
            out.put(Int32(array.dimensionCount))
            out.put(Int32(array.hasNulls ? 1 : 0))
            out.put(wire.scalarOID)
            for indices in array.shape {
                out.put(Int32(indices.count))
                out.put(Int32(indices.lowerBound))
            }
            for index in 0..<array.count { appendField(part, array.raw(index), to: &out) }
        }
    }

    /// Appends a value behind its length. nil is NULL.
    private static func appendField(_ wire: WireType, _ raw: UnsafeRawBufferPointer?, to out: inout [UInt8]) {
        guard let raw else { return out.put(Int32(-1)) }
        let start: Int = out.reserveLength()
        append(wire, raw, to: &out)
        out.setLength(at: start, includesItself: false)
    }

    private static func append(_ range: RangeBytes, _ bound: WireType, to out: inout [UInt8]) {
        guard !range.isEmpty else { return out.append(RangeFlag.empty) }
        let lower: UInt8 =
            range.lower.value == nil ? RangeFlag.noLower : range.lower.isInclusive ? RangeFlag.lowerInclusive : 0
        let upper: UInt8 =
            range.upper.value == nil ? RangeFlag.noUpper : range.upper.isInclusive ? RangeFlag.upperInclusive : 0
        out.append(lower | upper)
        for value in [range.lower.value, range.upper.value] where value != nil { appendField(bound, value, to: &out) }
    }

    /// Appends a numeric: the count of digits, the weight of the first, the sign, the scale, and digits to the base 10
    /// 000.
    private static func append(_ value: Decimal, to out: inout [UInt8]) {
        guard value.isFinite else {
            let sign: NumericSign = value.isNaN ? .nan : value.mantissa > 0 ? .infinity : .negativeInfinity
            out.put(Int32(0))
            out.put(sign.rawValue)
            // PostgreSQL sends this scale with its infinities.
            return out.put(Int16(value.isNaN ? 0 : 32))
        }
        // The decimal text is appended as scratch data. The binary form is built from it, and the text is then removed.
        let start: Int = out.count
        DecimalText.append(value, to: &out)
        let (end, isNegative): (Int, Bool) = (out.count, out[start] == UInt8(ascii: "-"))
        let first: Int = isNegative ? start + 1 : start
        let point: Int = out[first..<end].firstIndex(of: UInt8(ascii: ".")) ?? end
        let scale: Int = max(0, end - point - 1)
        func digit(_ weight: Int, _ text: [UInt8]) -> Int16 {
            var sum: Int16 = 0
            for power in (weight * 4..<weight * 4 + 4).reversed() {
                let place: Int = power >= 0 ? point - 1 - power : point - power
                sum = sum * 10 + (place >= first && place < end ? Int16(text[place] & 15) : 0)
            }
            return sum
        }
        var (high, low): (Int, Int) = ((point - first - 1) / 4, -((scale + 3) / 4))
        while high >= low, digit(high, out) == 0 { high -= 1 }
        while low <= high, digit(low, out) == 0 { low += 1 }
        out.put(UInt16(truncatingIfNeeded: high - low + 1))
        out.put(Int16(truncatingIfNeeded: high < low ? 0 : high))
        out.put((isNegative ? NumericSign.negative : .positive).rawValue)
        out.put(Int16(truncatingIfNeeded: scale))
        for weight in stride(from: high, through: low, by: -1) {
            let next: Int16 = digit(weight, out)
            out.put(next)
        }
        out.removeSubrange(start..<end)
    }
}

extension [UInt8] {
    /// Appends a number in the network's byte order.
    @inline(__always)
    mutating func put<Number: FixedWidthInteger>(_ number: Number) {
        Swift.withUnsafeBytes(of: number.bigEndian) { append(contentsOf: $0) }
    }

    /// Leaves room for a length, and returns its place.
    @inline(__always)
    mutating func reserveLength() -> Int {
        put(Int32(0))
        return count &- 4
    }

    /// Fills in the length that ``reserveLength()`` has left room for, with the number of bytes that have followed.
    @inline(__always)
    mutating func setLength(at place: Int, includesItself: Bool) {
        let length: Int32 = Int32(truncatingIfNeeded: count &- place &- (includesItself ? 0 : 4))
        withUnsafeMutableBytes { $0.storeBytes(of: length.bigEndian, toByteOffset: place, as: Int32.self) }
    }
}
