// When a user has a file but no table for it, `InputDescription` proposes a `CREATE TABLE` from a sample of the
// records. This file guesses each column's SQL type from the column's name and sample values. It avoids types that
// would change a value, as a number would turn the code `008` into 8. It can also check a further value against a
// guess, and name a safer type.

/// The text of one value of a record.
struct FieldText {
    var bytes: [UInt8]
    var isQuoted: Bool
    var string: String { String(decoding: bytes, as: UTF8.self) }
    var isBlank: Bool { bytes.allSatisfy { $0 == 0x20 } }
}

/// Guesses the type of a column of text.
enum ValueGuess {
    /// The narrowest type that fits all values, and the reason for it if a reader may wonder.
    ///
    /// - Parameter areNumbers: whether the format says that the values are numbers, as JSON does.
    static func type(of values: [FieldText], named name: String, areNumbers: Bool = false) -> (
        DataType, reason: String?
    ) {
        let values = values.filter { !$0.isBlank && !["\\N", "NULL", "null"].contains($0.string) }
        guard !values.isEmpty else { return (.text, "no value was seen") }
        func all(_ test: (FieldText) -> Bool) -> Bool { values.allSatisfy(test) }
        if all({ ["true", "false"].contains($0.string.lowercased()) }) { return (.boolean, nil) }
        if all(isNumber), let code: FieldText = values.first(where: { isCode($0.bytes, mayHaveExponent: areNumbers) }) {
            return (.text, codeReason(code.string))
        }
        let isTime = isTimeName(name) && all(isPlausibleTime)
        if all(isInteger) {
            if isTime { return (.timestamp, "the numbers count from 1970") }
            if isTimeName(name), all({ $0.bytes.count == 8 && reads($0, as: .date) }) {
                return (.date, "the digits are year, month and day")
            }
            return (.bigint, nil)
        }
        if values.contains(where: { $0.bytes.first == 0x2B && $0.bytes.count > 6 }),
            all({ isNumber($0) && $0.bytes.allSatisfy { $0 &- 0x30 <= 9 || $0 == 0x2B || $0 == 0x20 } })
        {
            return (.text, "these look like phone numbers")
        }
        if all(isNumber) { return isTime ? (.timestamp, "the numbers count from 1970") : (.numeric, nil) }
        // 32 digits without hyphens are a checksum, which a uuid would show with hyphens.
        if all({ $0.bytes.contains(0x2D) && reads($0, as: .uuid) }) { return (.uuid, nil) }
        if name.hasSuffix("time"), all({ $0.bytes.count == 8 && $0.bytes[2] == 0x2E && $0.bytes[5] == 0x2E }) {
            return (.text, "these look like times of day with points")
        }
        if all(isDate) {
            if all({ !$0.bytes.contains(0x3A) }) { return (.date, nil) }
            return (values.contains { hasZone($0.bytes) } ? .timestamptz : .timestamp, nil)
        }
        if let value = values.first(where: { !isNumber($0) }), all({ isNumber($0) || hasUnit($0) }) {
            return (.text, "\(value.string) is no plain number")
        }
        return (.text, nil)
    }

    /// The type that keeps a value which `type` would accept and change. nil if `type` keeps the value.
    static func type(keeping text: UnsafeBufferPointer<UInt8>, insteadOf type: DataType, mayHaveExponent: Bool) -> (
        DataType, reason: String
    )? {
        var shown: String { String(decoding: text.prefix(100), as: UTF8.self) }
        switch type {
        case .bigint, .numeric:
            return isCode(text, mayHaveExponent: mayHaveExponent) ? (.text, codeReason(shown)) : nil
        case .date: return text.contains(0x3A) ? (.timestamp, "\(shown) has a time of day") : nil
        case .timestamp: return hasZone(text) ? (.timestamptz, "\(shown) has a time zone") : nil
        default: return nil
        }
    }

    /// Whether a text that can be read as a number is rather a code, such as `008`, `01.10` or `12E3`.
    private static func isCode(_ text: some Collection<UInt8>, mayHaveExponent: Bool) -> Bool {
        func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 <= 9 }
        let digits = text.drop { $0 == 0x20 || $0 == 0x2B || $0 == 0x2D }
        if digits.first == 0x30, digits.dropFirst().first.map(isDigit) == true { return true }
        // Programs write an exponent with a point or a sign, as in 1.2E4 or 1e-05.
        let rest = digits.drop(while: isDigit)
        return !mayHaveExponent && rest.first.map { $0 | 0x20 == 0x65 } == true && rest.dropFirst().allSatisfy(isDigit)
    }

    private static func codeReason(_ code: String) -> String {
        "\(code) looks like a code, which a number would change"
    }

    /// Whether an offset or a zone's name follows the time of day.
    private static func hasZone(_ text: some Collection<UInt8>) -> Bool {
        text.drop { $0 != 0x3A }.contains { byte in
            let letter: UInt8 = byte | 0x20
            return byte == 0x2B || byte == 0x2D || (0x61...0x7A).contains(letter) && !"apm".utf8.contains(letter)
        }
    }

    private static func isInteger(_ value: FieldText) -> Bool {
        let digits = value.bytes.first == 0x2D ? value.bytes.dropFirst() : value.bytes[...]
        return !digits.isEmpty && digits.count <= 18 && digits.allSatisfy { $0 &- 0x30 <= 9 }
    }

    static func isNumber(_ value: FieldText) -> Bool {
        value.bytes.withUnsafeBufferPointer { Numerals.read($0, decimal: nil) } != .other
    }

    /// Whether the value is a number with a unit, such as $5, 3% or 20 kg.
    private static func hasUnit(_ value: FieldText) -> Bool {
        func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 <= 9 }
        func isLetter(_ byte: UInt8) -> Bool { byte | 0x20 >= 0x61 && byte | 0x20 <= 0x7A }
        guard let first = value.bytes.firstIndex(where: isDigit), let last = value.bytes.lastIndex(where: isDigit),
            isNumber(FieldText(bytes: Array(value.bytes[first...last]), isQuoted: false))
        else { return false }
        let unit = value.bytes[(last + 1)...]
        return !value.bytes[..<first].contains(where: isLetter) && unit.count <= 5
            && (unit.first == 0x20 || !unit.contains(where: isLetter))
    }

    private static func isDate(_ value: FieldText) -> Bool {
        guard value.bytes.count >= 8 else { return false }
        // A time of day such as 18.00.00 is spelled like a date, so the value must also parse as a valid date.
        let type: DataType = value.bytes.contains(0x3A) ? .timestamptz : .date
        let isSpelled =
            value.bytes.withUnsafeBufferPointer { SpelledDate($0) != nil }
            && ["dmy", "mdy"].contains { reads(value, as: type, ["date_order": $0]) }
        let hasSeparator = value.bytes.contains { $0 == 0x2D || $0 == 0x2F }
        return isSpelled || hasSeparator && value.bytes[0] &- 0x30 <= 9 && reads(value, as: .timestamptz)
    }

    private static func isPlausibleTime(_ value: FieldText) -> Bool {
        // Small numbers would be read, too, but as times in 1970.
        let digits = value.bytes.prefix { $0 != 0x2E }.count
        return [10, 13, 14, 16, 19].contains(digits) && reads(value, as: .timestamp)
    }

    private static func isTimeName(_ name: String) -> Bool {
        let name = name.lowercased()
        return ["time", "date", "day", "created", "updated", "timestamp"].contains {
            name == $0 || name.hasSuffix($0)
        }
            || name == "ts" || name.hasSuffix("_ts") || name.hasSuffix("_at") || name.hasSuffix("edat")
    }

    private static func reads(_ value: FieldText, as type: DataType, _ options: [String: String] = [:]) -> Bool {
        value.bytes.withUnsafeBufferPointer { text in
            do throws(RowFailure) {
                _ = try InputText(ReadingOptions(options)).datum(text, type, nil)
                return true
            } catch {
                return false
            }
        }
    }
}
