internal import Dataflow

/// A ClickHouse type, and the encoding of its values in the format RowBinary.
///
/// The sink does not send text, because the server would then silently wrap, round and clamp values. Here a value
/// either fits exactly or is refused.
indirect enum ClickHouseType: Sendable, Equatable {
    case string, uuid
    case integer(bytes: Int, isSigned: Bool)
    case decimal(precision: Int, scale: Int)
    case float(bytes: Int)
    /// The range counts ticks since 1970.
    case time(bytes: Int, tickNanoseconds: Int, range: ClosedRange<Int>)
    case nullable(ClickHouseType)
    case array(ClickHouseType)

    private static let day: Int = 86_400_000_000_000
    /// The years 1900 to 2299.
    private static let days: ClosedRange<Int> = -25_567...120_529

    /// Returns the name of the ClickHouse type that holds the values of a column.
    static func name(for column: ColumnSchema) -> String {
        let names: [DataType: String] = [
            .boolean: "Bool", .smallint: "Int16", .integer: "Int32", .bigint: "Int64", .real: "Float32",
            .double: "Float64",
            .numeric: "Decimal(76, 38)", .uuid: "UUID", .date: "Date32", .timestamp: "DateTime64(6, 'UTC')",
            .timestamptz: "DateTime64(6, 'UTC')",
        ]
        var name: String = names[column.type] ?? "String"
        if column.type == .numeric, let fixed: NumericModifier = column.numeric, fixed.precision <= 76,
            (0...fixed.precision).contains(fixed.scale)
        {
            name = "Decimal(\(fixed.precision), \(fixed.scale))"
        }
        return column.isNullable ? "Nullable(\(name))" : name
    }

    /// Parses a type's name. Returns nil for a type that the sink cannot write.
    init?(_ name: Substring) {
        let word: Substring = name.prefix { $0 != "(" }
        let inside: Substring = name.dropFirst(word.count + 1).dropLast()
        let numbers: [Int] = inside.split { $0 == "," || $0 == " " }.compactMap { Int($0) }
        switch word {
        case "Nullable", "Array", "LowCardinality":
            guard let inner: ClickHouseType = ClickHouseType(inside) else { return nil }
            self = word == "Nullable" ? .nullable(inner) : word == "Array" ? .array(inner) : inner
        case "String": self = .string
        case "UUID": self = .uuid
        case "Bool": self = .integer(bytes: 1, isSigned: false)
        case "Float32", "Float64": self = .float(bytes: word == "Float32" ? 4 : 8)
        case "Decimal" where numbers.count == 2: self = .decimal(precision: numbers[0], scale: numbers[1])
        case "Date": self = .time(bytes: 2, tickNanoseconds: Self.day, range: 0...0xFFFF)
        case "Date32": self = .time(bytes: 4, tickNanoseconds: Self.day, range: Self.days)
        case "DateTime": self = .time(bytes: 4, tickNanoseconds: 1_000_000_000, range: 0...0xFFFF_FFFF)
        case "DateTime64" where (0...9).contains(numbers.first ?? -1):
            let tick: Int = (numbers[0]..<9).reduce(1) { tick, _ in tick * 10 }
            let end: Int = Int(clamping: Int128(Self.days.upperBound + 1) * Int128(Self.day / tick) - 1)
            self = .time(bytes: 8, tickNanoseconds: tick, range: Self.days.lowerBound * (Self.day / tick)...end)
        default:
            guard let bytes: Int = [1, 2, 4, 8, 16].first(where: { word == "Int\($0 * 8)" || word == "UInt\($0 * 8)" })
            else { return nil }
            self = .integer(bytes: bytes, isSigned: word.first == "I")
        }
    }

    /// This type without `Nullable`.
    var plain: ClickHouseType { if case .nullable(let inner) = self { inner } else { self } }

    /// Whether it has all values of the other, and more.
    func isWider(than other: ClickHouseType) -> Bool {
        switch (plain, other.plain) {
        case (.integer(let own, true), .integer(let less, _)), (.float(let own), .float(let less)): own > less
        case (.decimal(let digits, let scale), .integer(let bytes, _)): digits - scale >= (5 * bytes + 1) / 2
        case (.decimal(let digits, let scale), .decimal(let fewer, let less)):
            digits > fewer && scale >= less && digits - scale >= fewer - less
        case (.time(8, let own, _), .time(_, let coarse, _)): own < coarse
        default: false
        }
    }

    /// The number of zero bytes that encode the type's default value.
    var emptyBytes: Int {
        switch self {
        case .string, .array: 1
        case .uuid: 16
        case .integer(let bytes, _), .float(let bytes), .time(let bytes, _, _): bytes
        case .decimal(let precision, _): precision <= 9 ? 4 : precision <= 18 ? 8 : precision <= 38 ? 16 : 32
        case .nullable(let inner): 1 + inner.emptyBytes
        }
    }

    static func append(count: Int, to bytes: inout [UInt8]) {
        var rest: Int = count
        while rest > 0x7F {
            bytes.append(UInt8(rest & 0x7F) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(rest))
    }

    /// Returns false if the value does not fit. `text` is only a buffer.
    func append(_ type: DataType, _ raw: UnsafeRawBufferPointer?, to bytes: inout [UInt8], _ text: inout [UInt8])
        -> Bool
    {
        if case .nullable(let inner) = self {
            bytes.append(raw == nil ? 1 : 0)
            return raw == nil || inner.append(type, raw, to: &bytes, &text)
        }
        guard let raw else { return false }
        func put<Value: BitwiseCopyable>(_ value: Value) -> Bool {
            withUnsafeBytes(of: value) { bytes += $0.prefix(emptyBytes) }
            return true
        }
        text.removeAll(keepingCapacity: true)
        switch (self, type) {
        case (.string, _):
            if type == .bytea { text += raw } else { TextFormat.append(type, raw, to: &text) }
            Self.append(count: text.count, to: &bytes)
            bytes += text
            return true
        case (.array(let inner), .array(let element)):
            let array: ArrayBytes = ArrayBytes(raw, element: element.type)
            Self.append(count: array.count, to: &bytes)
            return !array.hasSeveralDimensions
                && (0..<array.count).allSatisfy { inner.append(element.type, array.raw($0), to: &bytes, &text) }
        case (.uuid, .uuid): return put(raw.loadUnaligned(as: UUIDValue.self))
        case (.integer, .boolean): return put(UInt128(raw[0]))
        case (.float(let size), .real), (.float(let size), .double):
            let value: Double =
                type == .real ? Double(raw.loadUnaligned(as: Float.self)) : raw.loadUnaligned(as: Double.self)
            return size == 8 ? put(value) : (value.isNaN || Float(exactly: value) != nil) && put(Float(value))
        case (.time(_, let tick, let range), .date), (.time(_, let tick, let range), .timestamp),
            (.time(_, let tick, let range), .timestamptz):
            let (ticks, rest) = (Int128(SinkField.integer(raw)) * Int128(type == .date ? Self.day : 1_000))
                .quotientAndRemainder(dividingBy: Int128(tick))
            return rest == 0 && Int(exactly: ticks).map(range.contains) == true && put(ticks)
        case (.integer(let size, let isSigned), _) where type.isNumeric:
            TextFormat.append(type, raw, to: &text)
            guard let number: Wide = Self.unscaled(text, precision: 38, scale: 0) else { return false }
            let top: Int128 = Int128(bitPattern: number.low) >> (8 * size - (isSigned ? 1 : 0))
            return (top == 0 || isSigned && top == -1) && put(number)
        case (.decimal(let precision, let scale), _) where type.isNumeric:
            TextFormat.append(type, raw, to: &text)
            return Self.unscaled(text, precision: precision, scale: scale).map(put) ?? false
        default: return false
        }
    }

    private typealias Wide = (low: UInt128, high: UInt128)

    /// A number without its point, in two's complement. nil if it has too many digits.
    private static func unscaled(_ text: [UInt8], precision: Int, scale: Int) -> Wide? {
        let isNegative: Bool = text.first == UInt8(ascii: "-")
        let point: Int = text.firstIndex(of: UInt8(ascii: ".")) ?? text.count
        let whole: ArraySlice<UInt8> = text[(isNegative ? 1 : 0)..<point].drop { $0 == 0x30 }
        guard whole.count <= precision - scale, text.dropFirst(point + 1 + scale).allSatisfy({ $0 == 0x30 }) else {
            return nil
        }
        var number: Wide = (0, 0)
        for place in whole.startIndex...point + scale where place != point {
            let digit: UInt8 = place < text.count ? text[place] &- 0x30 : 0
            guard digit <= 9 else { return nil }
            let product: (high: UInt128, low: UInt128) = number.low.multipliedFullWidth(by: 10)
            let (low, carries) = product.low.addingReportingOverflow(UInt128(digit))
            number = (low, number.high &* 10 &+ product.high &+ (carries ? 1 : 0))
        }
        return isNegative ? (0 &- number.low, ~number.high &+ (number.low == 0 ? 1 : 0)) : number
    }
}
