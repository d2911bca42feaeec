package import Dataflow
internal import SQL

/// Reads values in PostgreSQL's binary format, for the arguments of statements and for binary COPY. The readers
/// validate their input, so no bytes, however wrong, make a value that a column may not hold.
extension BinaryFormat {
    /// The most bytes that one array may take. A numeric of 10 bytes can stand for 130 000 digits.
    private static let arrayBytesMax: Int = 256 << 20
    private static let malformed: RowFailure = RowFailure(.invalidBinaryRepresentation, "incorrect binary data format")

    /// Lends `take` the value in the form of ``Column/withRaw(_:_:)``.
    package static func read(
        _ bytes: UnsafeRawBufferPointer, as wire: WireType, _ take: (UnsafeRawBufferPointer) -> Void
    ) throws(RowFailure) {
        var reader = Reader(bytes)
        func give<Value: FixedWidthValue>(_ value: Value) throws(RowFailure) {
            guard reader.remaining == 0 else { throw malformed }
            withUnsafeBytes(of: value, take)
        }
        switch wire.type {
        case .array where wire.isVector:
            var words: [UInt32] = [try reader.big(UInt32.self) >> 16]
            guard reader.remaining == 4 * words[0] else { throw malformed }
            while reader.remaining > 0 { words.append(try reader.big(UInt32.self)) }
            words.withUnsafeBytes(take)
        case .text where wire.hasVectors:
            guard 4 * (try reader.big(UInt32.self) >> 16) == reader.remaining else { throw malformed }
            var numbers: [Datum] = []
            while reader.remaining > 0 { numbers.append(.real(Float(bitPattern: try reader.big(UInt32.self)))) }
            Array(VectorBytes.text(of: .array(numbers, .real)).utf8).withUnsafeBytes(take)
        case .text where wire.address != nil:
            guard bytes.count >= 8, bytes.count == (bytes[0] == 2 ? 8 : 20), Int(bytes[1]) <= 8 * (bytes.count - 4)
            else { throw malformed }
            Array(
                NetworkAddress(bytes: bytes[4...], length: Int(bytes[1])).text(showsLength: wire.address == .cidr).utf8
            ).withUnsafeBytes(take)
        case .boolean: try give(try reader.big(UInt8.self) == 0 ? 0 : 1 as UInt8)
        case .smallint: try give(try reader.big(Int16.self))
        case .integer, .real: try give(try reader.big(Int32.self))
        case .bigint where wire.isOID: try give(Int64(try reader.big(UInt32.self)))
        case .bigint, .double: try give(try reader.big(Int64.self))
        case .uuid: try give(UUIDValue(high: try reader.big(UInt64.self), low: try reader.big(UInt64.self)))
        case .date: try give(try date(try reader.big(Int32.self)))
        case .timestamp, .timestamptz: try give(try timestamp(try reader.big(Int64.self)))
        case .time:
            let time: Int64 = try reader.big(Int64.self)
            guard time >= 0, time <= Timestamp.microsecondsPerDay else {
                throw RowFailure(.datetimeFieldOverflow, "time out of range")
            }
            try give(time)
        case .interval:
            let time: Int64 = try reader.big()
            let days: Int32 = try reader.big()
            try give(Interval(months: try reader.big(Int32.self), days: days, microseconds: time))
        case .numeric: try numeric(&reader, take)
        case .bytea: take(bytes)
        case .text, .character, .json, .jsonb:
            if wire.type == .jsonb, case let version:UInt8 = try reader.big(UInt8.self), version != 1 {
                throw RowFailure(.invalidBinaryRepresentation, "unsupported jsonb version number \(version)")
            }
            let text: Bytes = ValueBytes.text(try reader.take(reader.remaining))
            if let failure: RowFailure = UTF8Check.failure(in: text) { throw failure }
            if wire.type == .jsonb { return try JSONBParser.parse(text).withUnsafeBytes(take) }
            if wire.type == .json { try JSONBParser.check(text) }
            take(bytes)
        case .range(let bound): try range(&reader, wire.part(bound.type)).withUnsafeBytes(take)
        case .array(let element): try array(&reader, wire, element.type).withUnsafeBytes(take)
        }
    }

    private static func date(_ days: Int32) throws(RowFailure) -> Int32 {
        guard DateValue.isFinite(days) else { return days }
        guard days >= DateValue.earliest - daysBefore2000, days <= DateValue.latest - daysBefore2000 else {
            throw RowFailure(.datetimeFieldOverflow, "date out of range")
        }
        return days + daysBefore2000
    }

    private static func timestamp(_ time: Int64) throws(RowFailure) -> Int64 {
        guard Calendar.isFinite(time) else { return time }
        guard time < Timestamp.infinity - Timestamp.year2000, time + Timestamp.year2000 >= Calendar.earliest else {
            throw .timestampRange
        }
        return time + Timestamp.year2000
    }

    private static func numeric(_ reader: inout Reader, _ take: (UnsafeRawBufferPointer) -> Void) throws(RowFailure) {
        func invalid(_ part: String) -> RowFailure {
            RowFailure(.invalidBinaryRepresentation, "invalid \(part) in external \"numeric\" value")
        }
        let count = Int(try reader.big(UInt16.self))
        let weight = Int(try reader.big(Int16.self))
        guard let sign = NumericSign(rawValue: try reader.big(UInt16.self)) else {
            throw invalid("sign")
        }
        let scale = Int(try reader.big(UInt16.self))
        guard scale <= 0x3FFF else { throw invalid("scale") }
        let digits: UnsafeRawBufferPointer = try reader.take(count * 2)
        guard reader.remaining == 0 else { throw malformed }
        func digit(_ power: Int) -> Int {
            let index: Int = weight - power
            return index >= 0 && index < count ? Int(digits[index * 2]) << 8 | Int(digits[index * 2 + 1]) : 0
        }
        guard (0..<count).allSatisfy({ digit(weight - $0) < 10_000 }) else { throw invalid("digit") }
        guard sign == .positive || sign == .negative else {
            let value: Decimal = sign == .nan ? .nan : sign == .infinity ? .infinity : .negativeInfinity
            return withUnsafeBytes(of: value, take)
        }
        // Digits beyond the scale are cut off, as in PostgreSQL.
        let (high, low): (Int, Int) = (max(weight, 0), -((scale + 3) / 4))
        let surplus: Int = -low * 4 - scale
        if high - low < 9 {
            var mantissa: Int128 = 0
            for power in stride(from: high, to: low, by: -1) { mantissa = mantissa * 10_000 + Int128(digit(power)) }
            let divisor: Int = surplus == 0 ? 1 : surplus == 1 ? 10 : surplus == 2 ? 100 : 1000
            mantissa = mantissa * Int128(10_000 / divisor) + Int128(digit(low) / divisor)
            let value: Decimal = Decimal(mantissa: sign == .negative ? -mantissa : mantissa, scale: Int32(scale))
            return withUnsafeBytes(of: value, take)
        }
        var text: [UInt8] = sign == .negative ? [UInt8(ascii: "-")] : []
        for power in stride(from: high, through: low, by: -1) {
            if power == -1 { text.append(UInt8(ascii: ".")) }
            IntegerText.append(digit(power), width: 4, to: &text)
        }
        text.removeLast(surplus)
        let isRead: Bool = DecimalScratch.scoped {
            guard let value: Decimal = text.withUnsafeBufferPointer({ DecimalText.parse($0) }) else { return false }
            if value.isWide { take(value.block) } else { withUnsafeBytes(of: value, take) }
            return true
        }
        guard isRead else { throw .numericOverflow }
    }

    private static func range(_ reader: inout Reader, _ bound: WireType) throws(RowFailure) -> [UInt8] {
        let flags: UInt8 = try reader.big(UInt8.self)
        var bounds: ArrayBytes.Writer = ArrayBytes.Writer(element: bound.type)
        for missing in [RangeFlag.noLower, RangeFlag.noUpper] {
            guard flags & (missing | RangeFlag.empty) == 0 else {
                bounds.append(nil)
                continue
            }
            guard let field: UnsafeRawBufferPointer = try reader.field() else { throw malformed }
            try read(field, as: bound) { bounds.append($0) }
        }
        guard reader.remaining == 0 else { throw malformed }
        var writer: RangeBytes.Writer = RangeBytes.Writer(of: bound.type)
        guard flags & RangeFlag.empty == 0 else {
            writer.setEmpty()
            return writer.bytes
        }
        try bounds.finish().withUnsafeBufferPointer { bytes throws(RowFailure) in
            let both: ArrayBytes = ArrayBytes(UnsafeRawBufferPointer(bytes), element: bound.type)
            try writer.set(
                RangeBytes.Bound(value: both.raw(0), isInclusive: flags & RangeFlag.lowerInclusive != 0, isLower: true),
                RangeBytes.Bound(value: both.raw(1), isInclusive: flags & RangeFlag.upperInclusive != 0, isLower: false)
            )
        }
        return writer.bytes
    }

    private static func array(_ reader: inout Reader, _ wire: WireType, _ element: DataType) throws(RowFailure)
        -> [UInt8]
    {
        let dimensions = Int(try reader.big(Int32.self))
        guard dimensions >= 0 else {
            throw RowFailure(.invalidBinaryRepresentation, "invalid number of dimensions: \(dimensions)")
        }
        guard dimensions <= ArrayBytes.dimensionsMax else { throw .tooManyDimensions(dimensions) }
        guard try reader.big(UInt32.self) <= 1 else {
            throw RowFailure(.invalidBinaryRepresentation, "invalid array flags")
        }
        let oid: UInt32 = try reader.big(UInt32.self)
        guard oid == wire.scalarOID || oid == element.oid && !wire.isOID else {
            throw RowFailure(
                .datatypeMismatch, "binary data has array element type \(oid) instead of expected \(wire.scalarOID)")
        }
        let tooLarge: RowFailure = RowFailure(.programLimitExceeded, "array size exceeds the maximum allowed")
        var writer: ArrayBytes.Writer = ArrayBytes.Writer(element: element)
        var (count, size): (Int, Int) = (dimensions == 0 ? 0 : 1, 0)
        for _ in 0..<dimensions {
            let length = Int(try reader.big(Int32.self))
            count *= length
            guard length >= 0, count <= ArrayBytes.countMax else { throw tooLarge }
            writer.shape.append(try ArrayBytes.indices(from: Int(try reader.big(Int32.self)), count: length))
        }
        for _ in 0..<count {
            guard let field: UnsafeRawBufferPointer = try reader.field() else {
                writer.append(nil)
                continue
            }
            try read(field, as: wire.part(element)) {
                size += $0.count
                writer.append($0)
            }
            guard size <= arrayBytesMax else { throw tooLarge }
        }
        guard reader.remaining == 0 else { throw malformed }
        return writer.finish()
    }
}

private typealias Reader = ByteCursor<UnsafeRawBufferPointer, RowFailure>

extension Reader {
    /// Reads a length and then that many bytes. Returns nil for NULL.
    fileprivate mutating func field() throws(RowFailure) -> UnsafeRawBufferPointer? {
        let length: Int32 = try big()
        guard length >= -1, length <= remaining else {
            throw RowFailure(.invalidBinaryRepresentation, "insufficient data left in message")
        }
        return length == -1 ? nil : try take(Int(length))
    }
}

extension RowFailure: CursorError {
    package static func cut(wanted: Int, remaining: Int) -> RowFailure {
        RowFailure(.protocolViolation, "insufficient data left in message")
    }
}
