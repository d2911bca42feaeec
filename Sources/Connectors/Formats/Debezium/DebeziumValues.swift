internal import Dataflow
internal import Reading

/// Decodes single values from Debezium's encodings, such as Base64 decimals and times as numbers, into the JSON that a
/// column reads. A value that needs no decoding stays as it is.
struct DebeziumValues {
    typealias Bytes = UnsafeRawBufferPointer

    /// The column that gets the value.
    struct Target {
        var type: DataType
        var scale: Int?
    }

    /// How long the text of the row may become.
    var bytesMax = 0
    /// Whether a number without a schema counts milliseconds if that gives a time in the years 2001 to 2100. Tables
    /// from Dataprism 0.2.0 have always read such times correctly, and must go on doing so.
    var takesPlausibleMilliseconds: Bool = false
    private let timeUnit: TimeUnit?
    /// Whether strings for numbers are Base64. nil if the table does not say.
    private let isPrecise: Bool?
    /// Debezium's `binary.handling.mode`. Except with `bytes`, the schema calls such a value a string.
    private let binaryMode: String
    private var decoded: [UInt8] = []
    private var fields = JSONFields()

    /// Longer numbers do not fit a column, and their digits take long to find.
    private static let (decimalBytesMax, scaleMax) = (512, 16_383)
    /// The last millisecond of the year 9999.
    private static let millisecondsMax: Int64 = 253_402_300_799_999
    /// What stands for PostgreSQL's `infinity` and `-infinity`, in any unit.
    private static let (infinity, negativeInfinity): (Int64, Int64) =
        (9_223_372_036_825_200_000, -9_223_372_036_832_400_000)
    /// The values that stand for PostgreSQL's infinite dates, in days.
    private static let (infiniteDate, negativeInfiniteDate): (Int64, Int64) = (-2_147_472_692, -2_147_472_691)
    /// Decimals that are no numbers, if decimals come as strings.
    private static let specialNumbers: [(sent: String, read: String)] = [
        (#""NAN""#, #""NaN""#), (#""POSITIVE_INFINITY""#, #""Infinity""#), (#""NEGATIVE_INFINITY""#, #""-Infinity""#),
    ]

    init(_ options: [String: String]) {
        timeUnit = ReadingOptions(options).timeUnit
        binaryMode = options["binary_handling"] ?? "bytes"
        isPrecise = options["decimal_handling"].map { $0 == "precise" }
    }

    mutating func append(
        _ value: Bytes, _ encoding: DebeziumEncoding, as column: Target, to text: inout [UInt8]
    ) throws(RecordRefusal) {
        guard text.count <= bytesMax else { throw RecordRefusal("the row grows to more than \(bytesMax) bytes") }
        guard value.first != UInt8(ascii: "n") else { return text.append(contentsOf: value) }
        if value.first == UInt8(ascii: "\""), encoding == .plain || encoding == .unknown {
            if column.type == .bytea, try appendBytes(inString: value, hasSchema: encoding == .plain, to: &text) {
                return
            }
            if column.type.isNumeric,
                let number = Self.specialNumbers.first(where: { value.elementsEqual($0.sent.utf8) })
            {
                return text.append(contentsOf: number.read.utf8)
            }
        }
        let isUntouched: Bool = encoding == .plain && column.type.element != .bytea && column.type.element != .numeric
        if isUntouched { return text.append(contentsOf: value) }
        if value.first == UInt8(ascii: "["), let element = column.type.element {
            return try appendArray(value, encoding, as: Target(type: element, scale: column.scale), to: &text)
        }
        let encoding = encoding == .unknown ? try assumedEncoding(of: value, for: column) : encoding
        if try !appendDecoded(value, encoding, column.type, to: &text) { text.append(contentsOf: value) }
    }

    /// Returns false if the table does not say that bytes come as strings.
    private mutating func appendBytes(inString value: Bytes, hasSchema: Bool, to text: inout [UInt8])
        throws(RecordRefusal) -> Bool
    {
        switch binaryMode {
        case "hex": text += Array(#""\\x"#.utf8) + value.dropFirst()
        case "base64", "base64-url-safe":
            guard decode(value, isURLSafe: true) else { throw RecordRefusal("\(Self.shown(value)) is not Base64") }
            decoded.withUnsafeBytes { RecordBuilder.appendBytea($0, to: &text) }
        default:
            guard hasSchema else { return false }
            throw RecordRefusal(
                "\(Self.shown(value)) is a string, not bytes: set binary_handling to Debezium's binary.handling.mode")
        }
        return true
    }

    private mutating func appendArray(
        _ array: Bytes, _ encoding: DebeziumEncoding, as element: Target, to text: inout [UInt8]
    ) throws(RecordRefusal) {
        var elements = JSONFields()
        // Arrays of more dimensions are not Debezium's.
        guard elements.read(array: array), !elements.fields.contains(where: { $0.value.first == UInt8(ascii: "[") })
        else { return text.append(contentsOf: array) }
        text.append(UInt8(ascii: "["))
        for (index, field) in elements.fields.enumerated() {
            if index > 0 { text.append(UInt8(ascii: ",")) }
            try append(field.value, encoding, as: element, to: &text)
        }
        text.append(UInt8(ascii: "]"))
    }

    // MARK: Without a schema

    /// The encoding in which Debezium writes such a value for such a column, if there is only one.
    private mutating func assumedEncoding(of value: Bytes, for column: Target) throws(RecordRefusal)
        -> DebeziumEncoding
    {
        switch column.type {
        case .date: return .days
        case .timestamp, .timestamptz: return .instant(try unit(of: value, millisecondsMax: Self.millisecondsMax))
        case .time: return .timeOfDay(try unit(of: value, millisecondsMax: 86_400_000))
        case .interval: return .duration(.microseconds)
        case .json, .jsonb: return .document
        case .bytea: return value.first == UInt8(ascii: "{") ? .geometry : decode(value) ? .bytes : .plain
        case .smallint, .integer, .bigint, .numeric, .real, .double:
            if value.first == UInt8(ascii: "{") { return .scaledDecimal }
            guard isPrecise != false, decode(value), !value.elementsEqual("\"Infinity\"".utf8) else { return .plain }
            let shown = Self.shown(value)
            if isPrecise == nil, Double(shown.dropFirst().dropLast()) != nil {
                throw RecordRefusal(
                    "\(shown) may be digits or Base64: set decimal_handling = 'string' or 'precise', or send the schema"
                )
            }
            guard let scale = [.smallint, .integer, .bigint].contains(column.type) ? 0 : column.scale else {
                throw RecordRefusal(
                    "\(shown) has no scale: give the column the database's, as in numeric(12,2), or send the schema")
            }
            return .decimal(scale: scale)
        default: return .plain
        }
    }

    /// Debezium counts milliseconds or microseconds, depending on the precision of the database's column.
    private func unit(of value: Bytes, millisecondsMax: Int64) throws(RecordRefusal) -> TimeUnit {
        if let timeUnit { return timeUnit }
        guard let number = Self.integer(value), number != 0, number.magnitude <= millisecondsMax else {
            return .microseconds
        }
        if takesPlausibleMilliseconds, (978_307_200_000..<4_133_980_800_000).contains(number) { return .milliseconds }
        throw RecordRefusal(
            "\(number) may count milliseconds or microseconds: set time_unit = 'milliseconds' or 'microseconds', "
                + "or send the schema")
    }

    // MARK: Decoding

    /// Returns false if the value is to stay as it is.
    private mutating func appendDecoded(
        _ value: Bytes, _ encoding: DebeziumEncoding, _ type: DataType, to text: inout [UInt8]
    ) throws(RecordRefusal) -> Bool {
        switch encoding {
        case .unknown, .plain: return false
        case .isoDate:
            guard value.suffix(2).elementsEqual("Z\"".utf8) else { return false }
            text.append(contentsOf: value.dropLast(2))
            text.append(UInt8(ascii: "\""))
        case .days, .instant, .timeOfDay, .duration:
            // A column of numbers gets the number.
            guard !type.isNumeric, let number = Self.integer(value) else { return false }
            try Self.appendTime(number, encoding, type, to: &text)
        case .document:
            guard type == .json || type == .jsonb, value.first == UInt8(ascii: "\""),
                let document = JSONB.reading(Array(value), { Array($0.text) }),
                JSONB.reading(document, { _ in true }) != nil
            else { return false }
            text.append(contentsOf: document)
        case .bytes:
            guard decode(value) else { return false }
            decoded.withUnsafeBytes { bytes in
                guard type != .bytea else { return RecordBuilder.appendBytea(bytes, to: &text) }
                JSONFormat.appendString(bytes.bindMemory(to: UInt8.self), to: &text)
            }
        case .bits(let length):
            guard decode(value) else { return false }
            try appendBits(length, type, to: &text)
        case .decimal(let scale):
            guard decode(value) else { return false }
            try appendDecimal(scale: scale, to: &text)
        case .scaledDecimal:
            guard fields.read(value), let scale = fields["scale"].flatMap(Self.integer), let number = fields["value"],
                decode(number)
            else { return false }
            try appendDecimal(scale: Int(scale), to: &text)
        case .geometry:
            guard type == .bytea, fields.read(value), let bytes = fields["wkb"] else { return false }
            return try appendDecoded(bytes, .bytes, type, to: &text)
        }
        return true
    }

    private static func appendTime(
        _ number: Int64, _ encoding: DebeziumEncoding, _ type: DataType, to text: inout [UInt8]
    ) throws(RecordRefusal) {
        func microseconds(_ unit: TimeUnit) -> Int128 {
            switch unit {
            case .seconds: Int128(number) * 1_000_000
            case .milliseconds: Int128(number) * 1000
            case .microseconds: Int128(number)
            case .nanoseconds: (Int128(number) + (number < 0 ? -500 : 500)) / 1000
            }
        }
        func append(_ type: DataType, _ value: (some BitwiseCopyable)?) throws(RecordRefusal) {
            guard let value else { throw RecordRefusal("\(number) is out of range for type \(type.name)") }
            text.append(UInt8(ascii: "\""))
            withUnsafeBytes(of: value) { TextFormat.append(type, $0, to: &text) }
            text.append(UInt8(ascii: "\""))
        }
        switch encoding {
        case .instant where number == infinity: try append(.timestamp, Timestamp.infinity)
        case .instant where number == negativeInfinity: try append(.timestamp, Timestamp.negativeInfinity)
        case .days where number == infiniteDate: text.append(contentsOf: #""infinity""#.utf8)
        case .days where number == negativeInfiniteDate: text.append(contentsOf: #""-infinity""#.utf8)
        case .instant(let unit):
            try append(.timestamp, Int64(exactly: microseconds(unit)).flatMap { $0 >= Calendar.earliest ? $0 : nil })
        // MySQL's times may be negative, or longer than a day.
        case .timeOfDay(let unit) where type != .interval && (0...86_400_000_000).contains(microseconds(unit)):
            try append(.time, Int64(microseconds(unit)))
        case .timeOfDay(let unit), .duration(let unit):
            try append(.interval, Int64(exactly: microseconds(unit)).map { Interval(microseconds: $0) })
        default:
            let days = Int32(exactly: number).flatMap {
                (DateValue.earliest...DateValue.latest).contains($0) ? $0 : nil
            }
            try append(.date, days)
        }
    }

    /// Bits are a number in a column of numbers, bytes with the highest first in `bytea`, and else a text such as 0101.
    private mutating func appendBits(_ length: Int?, _ type: DataType, to text: inout [UInt8]) throws(RecordRefusal) {
        decoded.reverse()
        if type == .bytea { return decoded.withUnsafeBytes { RecordBuilder.appendBytea($0, to: &text) } }
        if type.isNumeric {
            decoded.insert(0, at: 0)
            return try appendDecimal(scale: 0, to: &text)
        }
        // Zeros at the high end may be missing. A `varbit` without a limit has the largest length.
        let count = length.flatMap { (0...4096).contains($0) ? $0 : nil } ?? 8 * decoded.count
        text.append(UInt8(ascii: "\""))
        for bit in (0..<count).reversed() {
            let byte = bit / 8 < decoded.count ? decoded[decoded.count - 1 - bit / 8] : 0
            text.append(UInt8(ascii: "0") + (byte >> UInt8(bit % 8)) & 1)
        }
        text.append(UInt8(ascii: "\""))
    }

    private mutating func appendDecimal(scale: Int, to text: inout [UInt8]) throws(RecordRefusal) {
        try Self.append(decimal: &decoded, scale: scale, to: &text)
    }

    /// Appends the decimal number whose big-endian two's complement is in `decoded`. The call overwrites that array.
    static func append(decimal decoded: inout [UInt8], scale given: Int, to text: inout [UInt8]) throws(RecordRefusal) {
        guard (1...Self.decimalBytesMax).contains(decoded.count), given.magnitude <= Self.scaleMax else {
            throw RecordRefusal("a number of \(decoded.count) bytes with the scale \(given) is out of range")
        }
        if decoded[0] >= 0x80 {
            text.append(UInt8(ascii: "-"))
            var carry = true
            for index in decoded.indices.reversed() {
                (decoded[index], carry) = (~decoded[index]).addingReportingOverflow(carry ? 1 : 0)
            }
        }
        // A few bytes must not become thousands of zeros.
        let exponent = given.magnitude > 64 ? -given : 0
        let scale = given + exponent
        defer { if exponent != 0 { text.append(contentsOf: "e\(exponent)".utf8) } }
        // The digits are found from the last one on.
        let start = text.count
        var isLeft = decoded.contains { $0 != 0 }
        if isLeft, scale < 0 { text.append(contentsOf: repeatElement(UInt8(ascii: "0"), count: -scale)) }
        var digits = 0
        while isLeft || digits <= max(scale, 0) {
            var rest = 0
            isLeft = false
            for index in decoded.indices {
                let part = rest << 8 | Int(decoded[index])
                (decoded[index], rest) = (UInt8(part / 10), part % 10)
                isLeft = isLeft || part >= 10
            }
            if digits == scale, scale > 0 { text.append(UInt8(ascii: ".")) }
            text.append(UInt8(ascii: "0") + UInt8(rest))
            digits += 1
        }
        text[start...].reverse()
    }

    /// Decodes a JSON string in Base64. Returns false if the value is none.
    private mutating func decode(_ value: Bytes, isURLSafe: Bool = false) -> Bool {
        decoded.removeAll(keepingCapacity: true)
        guard value.count >= 2, value[0] == UInt8(ascii: "\"") else { return false }
        var (bits, count, signs, padding) = (0, 0, 0, 0)
        for index in 1..<value.count - 1 {
            let sign = value[index]
            // Some writers escape the slash.
            if sign == UInt8(ascii: "\\"), value[index + 1] == UInt8(ascii: "/") { continue }
            signs += 1
            let digit: UInt8
            switch Unicode.Scalar(sign) {
            case "A"..."Z": digit = sign - UInt8(ascii: "A")
            case "a"..."z": digit = sign - UInt8(ascii: "a") + 26
            case "0"..."9": digit = sign - UInt8(ascii: "0") + 52
            case "+": digit = 62
            case "/": digit = 63
            case "-" where isURLSafe: digit = 62
            case "_" where isURLSafe: digit = 63
            case "=":
                padding += 1
                continue
            default: return false
            }
            guard padding == 0 else { return false }
            (bits, count) = ((bits & 0xFF) << 6 | Int(digit), count + 6)
            guard count >= 8 else { continue }
            count -= 8
            decoded.append(UInt8(truncatingIfNeeded: bits >> count))
        }
        return signs.isMultiple(of: 4) && padding <= 2
    }

    /// A JSON number, rounded if it has a fraction. Early releases of Debezium wrote durations as doubles.
    private static func integer(_ value: Bytes) -> Int64? {
        guard value.count <= 32, let first = value.first, first == UInt8(ascii: "-") || first &- 0x30 <= 9 else {
            return nil
        }
        var number: Int128 = 0
        for byte in value.dropFirst(first == UInt8(ascii: "-") ? 1 : 0) {
            guard byte &- 0x30 <= 9 else { return Double(shown(value)).flatMap { Int64(exactly: $0.rounded()) } }
            number = number * 10 + Int128(byte - 0x30)
        }
        return Int64(exactly: first == UInt8(ascii: "-") ? -number : number)
    }

    private static func shown(_ value: Bytes) -> String { String(decoding: value.prefix(100), as: UTF8.self) }
}
