internal import Dataflow
internal import Glibc

/// Converts values from MySQL's binary log to text, for the types that occur both in rows and in JSON documents:
/// decimals, dates and times, and also UUIDs and addresses. The file also decodes MySQL's binary form of JSON.
enum BinlogText {
    /// Appends a packed decimal. Groups of nine digits take four bytes. The first bit is set unless the number is
    /// negative, and in a negative number all bits are inverted.
    static func appendDecimal(_ event: inout WireCursor, precision: Int, scale: Int, to text: inout [UInt8]) {
        guard precision >= scale, precision > 0 else { return event.fail() }
        var ahead: WireCursor = event
        let isNegative: Bool = ahead.byte() < 0x80
        var isFirst: Bool = true
        func group(_ digits: Int) -> Int {
            let count: Int = digits == 9 ? 4 : (digits + 1) / 2
            var bits: UInt64 = event.big(count)
            if exchange(&isFirst, with: false) { bits ^= 0x80 << (8 * count - 8) }
            return Int(isNegative ? ~bits & (1 << (8 * count) - 1) : bits)
        }
        if isNegative { text.append(UInt8(ascii: "-")) }
        var (left, hasDigit): (Int, Bool) = (precision - scale, false)
        while left > 0 {
            let digits: Int = (left - 1) % 9 + 1
            let number: Int = group(digits)
            if hasDigit || number > 0 { IntegerText.append(number, width: hasDigit ? 9 : 1, to: &text) }
            (left, hasDigit) = (left - digits, hasDigit || number > 0)
        }
        if !hasDigit { text.append(UInt8(ascii: "0")) }
        if scale > 0 { text.append(UInt8(ascii: ".")) }
        for done in stride(from: 0, to: scale, by: 9) {
            IntegerText.append(group(min(scale - done, 9)), width: min(scale - done, 9), to: &text)
        }
    }

    static func appendDate(year: Int, month: Int, day: Int, to text: inout [UInt8]) {
        IntegerText.append(year, width: 4, to: &text)
        text.append(UInt8(ascii: "-"))
        IntegerText.append(month, width: 2, to: &text)
        text.append(UInt8(ascii: "-"))
        IntegerText.append(day, width: 2, to: &text)
    }

    /// Appends a packed date and time. From the highest bits down, it has 13 × year + month, 5 bits of day, 17 bits of
    /// clock time and 24 bits of microseconds.
    static func append(datetime packed: Int, digits: Int?, to text: inout [UInt8]) {
        let date: Int = max(packed, 0) >> 41
        appendDate(year: (date >> 5) / 13, month: (date >> 5) % 13, day: date & 31, to: &text)
        guard let digits else { return }
        text.append(0x20)
        append(time: packed & (1 << 41 - 1), digits: digits, to: &text)
    }

    /// Appends a packed time. From the highest bits down, it has the hours, 6 bits of minutes, 6 bits of seconds and 24
    /// bits of microseconds.
    static func append(time packed: Int, digits: Int, to text: inout [UInt8]) {
        if packed < 0 { text.append(UInt8(ascii: "-")) }
        let clock: Int = Int(packed.magnitude >> 24)
        IntegerText.append(clock >> 12, width: 2, to: &text)
        text.append(UInt8(ascii: ":"))
        IntegerText.append(clock >> 6 & 63, width: 2, to: &text)
        text.append(UInt8(ascii: ":"))
        IntegerText.append(clock & 63, width: 2, to: &text)
        guard digits > 0 else { return }
        text.append(UInt8(ascii: "."))
        IntegerText.append(Int(packed.magnitude & 0xFF_FFFF), width: 6, to: &text)
        text.removeLast(6 - digits)
    }

    static func append(uuid bytes: UnsafeBufferPointer<UInt8>, to text: inout [UInt8]) {
        let digits: UnsafePointer<UInt8> = ("0123456789abcdef" as StaticString).utf8Start
        for index in 0..<16 {
            if index == 4 || index == 6 || index == 8 || index == 10 { text.append(UInt8(ascii: "-")) }
            text.append(digits[Int(bytes[index] >> 4)])
            text.append(digits[Int(bytes[index] & 15)])
        }
    }

    static func append(address bytes: UnsafeBufferPointer<UInt8>, isShort: Bool, to text: inout [UInt8]) {
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: 64) { out in
            guard let start = inet_ntop(isShort ? AF_INET : AF_INET6, bytes.baseAddress, out.baseAddress, 64) else {
                return
            }
            var groups: [Substring] = String(cString: start).split(separator: ":", omittingEmptySubsequences: false)
            // MariaDB also shortens a single group of zeros.
            if !groups.contains(""), let place: Int = groups.firstIndex(of: "0") {
                groups[place] = place == 0 || place == 7 ? ":" : ""
            }
            text += groups.joined(separator: ":").utf8
        }
    }
}

/// Converts MySQL's binary form of JSON to text.
enum BinaryJSON {
    /// The server allows no deeper documents.
    private static let depthMax: Int = 101

    /// Returns false if the bytes are no such document.
    static func append(_ bytes: UnsafeBufferPointer<UInt8>, to text: inout [UInt8]) -> Bool {
        var value: WireCursor = WireCursor(bytes)
        if bytes.isEmpty { text += "null".utf8 } else { append(value.byte(), &value, depth: 0, to: &text) }
        return !value.isBroken
    }

    private static func append(_ type: UInt8, _ value: inout WireCursor, depth: Int, to text: inout [UInt8]) {
        switch type {
        case 0...3 where depth < depthMax:
            appendContainer(&value, isObject: type < 2, width: type & 1 == 1 ? 4 : 2, depth: depth, to: &text)
        case 4:
            let word: UInt8 = value.byte()
            text += (word == 0 ? "null" : word == 1 ? "true" : "false").utf8
        case 5, 7, 9:
            let size: Int = type == 5 ? 2 : type == 7 ? 4 : 8
            IntegerText.append(Int64(bitPattern: value.little(size) << (64 - 8 * size)) >> (64 - 8 * size), to: &text)
        case 6, 8, 10: IntegerText.append(value.little(type == 6 ? 2 : type == 8 ? 4 : 8), to: &text)
        case 11:
            let (start, number): (Int, Double) = (text.count, Double(bitPattern: value.little(8)))
            DoubleText.append(number, to: &text)
            if !text[start...].contains(where: { $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: "e") }) {
                text += ".0".utf8
            }
        case 12: JSONFormat.appendString(value.bytes(length(&value)), to: &text)
        case 15:
            let kind: UInt8 = value.byte()
            var content: WireCursor = WireCursor(value.bytes(length(&value)))
            appendOpaque(kind, &content, to: &text)
            if content.isBroken { value.fail() }
        default: value.fail()
        }
    }

    /// Reads a length that has seven bits in each byte, the lowest bits first.
    private static func length(_ value: inout WireCursor) -> Int {
        var length: Int = 0
        for shift in stride(from: 0, to: 35, by: 7) {
            let byte: UInt8 = value.byte()
            length |= Int(byte & 127) << shift
            if byte < 128 { break }
        }
        return length
    }

    /// Appends an object or array. Its binary form has a count and a size, an entry for each key, and an entry for each
    /// value. Offsets count from the container's beginning.
    private static func appendContainer(
        _ value: inout WireCursor, isObject: Bool, width: Int, depth: Int, to text: inout [UInt8]
    ) {
        let start: WireCursor = value
        let count: Int = value.length(width)
        value.skip(width)
        var keys: WireCursor = WireCursor(value.bytes(isObject ? count * (width + 2) : 0))
        text.append(UInt8(ascii: isObject ? "{" : "["))
        for index in 0..<count {
            if index > 0 { text += ", ".utf8 }
            var part: WireCursor = start
            if isObject {
                part.skip(keys.length(width))
                JSONFormat.appendString(part.bytes(keys.length(2)), to: &text)
                text += ": ".utf8
            }
            let type: UInt8 = value.byte()
            if (4...(width == 4 ? 8 : 6)).contains(type) {
                part = WireCursor(value.bytes(width))
            } else {
                part = start
                part.skip(max(value.length(width), 1))
            }
            append(type, &part, depth: depth + 1, to: &text)
            guard !part.isBroken, !value.isBroken else { return value.fail() }
        }
        text.append(UInt8(ascii: isObject ? "}" : "]"))
    }

    /// Appends an opaque value, which is a value of one of SQL's types within a document.
    private static func appendOpaque(_ kind: UInt8, _ content: inout WireCursor, to text: inout [UInt8]) {
        guard kind != 246 else {
            let (precision, scale): (Int, Int) = (content.length(1), content.length(1))
            return BinlogText.appendDecimal(&content, precision: precision, scale: scale, to: &text)
        }
        text.append(0x22)
        switch kind {
        case 7, 10, 12:
            BinlogText.append(
                datetime: Int(truncatingIfNeeded: content.little(8)), digits: kind == 10 ? nil : 6, to: &text)
        case 11: BinlogText.append(time: Int(truncatingIfNeeded: content.little(8)), digits: 6, to: &text)
        default:
            let encoded: String = Base64.encode(content.rest())
            text += "base64:type\(kind):\(encoded)".utf8
        }
        text.append(0x22)
    }
}
