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
    static func type(of values: [FieldText], named name: String) -> (DataType, reason: String?) {
        let values = values.filter { !$0.isBlank && !["\\N", "NULL", "null"].contains($0.string) }
        guard !values.isEmpty else { return (.text, "no value was seen") }
        func all(_ test: (FieldText) -> Bool) -> Bool { values.allSatisfy(test) }
        if all({ ["true", "false"].contains($0.string.lowercased()) }) { return (.boolean, nil) }
        if all({ $0.bytes.allSatisfy { $0 &- 0x30 <= 9 } && $0.bytes.count > 1 && $0.bytes[0] == 0x30 }) {
            return (.text, "the digits begin with 0")
        }
        let isTime = isTimeName(name) && all(isPlausibleTime)
        if all(isInteger) {
            if isTime { return (.timestamp, "the numbers count from 1970") }
            if isTimeName(name), all({ $0.bytes.count == 8 && reads($0, as: .date) }) {
                return (.date, "the digits are year, month and day")
            }
            let hasZeros = values.contains { $0.bytes.count > 1 && $0.bytes[0] == 0x30 }
            return hasZeros ? (.text, "some digits begin with 0") : (.bigint, nil)
        }
        if values.contains(where: { $0.bytes.first == 0x2B && $0.bytes.count > 6 }),
            all({ isNumber($0) && $0.bytes.allSatisfy { $0 &- 0x30 <= 9 || $0 == 0x2B || $0 == 0x20 } })
        {
            return (.text, "these look like phone numbers")
        }
        if all(isNumber) { return isTime ? (.timestamp, "the numbers count from 1970") : (.numeric, nil) }
        if all({ reads($0, as: .uuid) }) { return (.uuid, nil) }
        if name.hasSuffix("time"), all({ $0.bytes.count == 8 && $0.bytes[2] == 0x2E && $0.bytes[5] == 0x2E }) {
            return (.text, "these look like times of day with points")
        }
        if all(isDate) {
            if all({ !$0.bytes.contains(0x3A) }) { return (.date, nil) }
            let hasZone = values.contains { value in
                let text = value.string
                return text.hasSuffix("Z") || text.dropFirst(11).contains { $0 == "+" || $0 == "-" }
            }
            return (hasZone ? .timestamptz : .timestamp, nil)
        }
        if let value = values.first(where: { !isNumber($0) }), all({ isNumber($0) || hasUnit($0) }) {
            return (.text, "\(value.string) is no plain number")
        }
        return (.text, nil)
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
        // 18.00.00 is spelled like one.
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
        return ["time", "date", "day", "ts", "created", "updated", "timestamp"].contains {
            name == $0 || name.hasSuffix($0)
        }
            || name.hasSuffix("_at") || name.hasSuffix("edat")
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

/// Makes column names for statements.
package enum ColumnName {
    /// Lower-case letters, digits and underscores: `Order ID` and `orderId` become `order_id` and `orderid`.
    package static func folded(_ title: String) -> String {
        var name = ""
        for scalar in title.lowercased().unicodeScalars {
            if scalar.properties.isAlphabetic || scalar.properties.numericType != nil {
                name.unicodeScalars.append(scalar)
            } else if !name.isEmpty, !name.hasSuffix("_") {
                name += "_"
            }
        }
        while name.hasSuffix("_") { name.removeLast() }
        return name.first?.isNumber == true ? "_" + name : name
    }

    /// The names for the fields of a header. A field without a name of its own is named after its place.
    static func inferred(from titles: [String]) -> [String] {
        var taken: Set<String> = [""]
        return titles.enumerated().map { index, title -> String in
            var name = folded(title)
            if taken.contains(name) { name = "column_\(index + 1)" }
            taken.insert(name)
            return name
        }
    }

    /// Whether the name has only letters, digits and underscores, and is not reserved in SQL.
    static func isWord(_ name: String) -> Bool {
        let isWord = name.utf8.allSatisfy { $0 | 0x20 >= 0x61 && $0 | 0x20 <= 0x7A || $0 &- 0x30 <= 9 || $0 == 0x5F }
        return isWord && name.utf8.first.map { $0 &- 0x30 > 9 } == true
    }

    package static func written(_ name: String) -> String {
        isWord(name) && !reserved.contains(name.lowercased()) ? name : quoted(name)
    }

    static func quoted(_ name: String) -> String {
        "\"" + String(name.flatMap { $0 == "\"" ? "\"\"" : String($0) }) + "\""
    }

    /// Words that PostgreSQL's grammar does not accept as names.
    private static let reserved: Set<String> = [
        "all", "analyse", "analyze", "and", "any", "array", "as", "asc", "asymmetric", "both", "case", "cast", "check",
        "collate", "column", "constraint", "create", "current_catalog", "current_date", "current_role", "current_time",
        "current_timestamp", "current_user", "default", "deferrable", "desc", "distinct", "do", "else", "end", "except",
        "false", "fetch", "for", "foreign", "from", "grant", "group", "having", "in", "initially", "intersect", "into",
        "lateral", "leading", "limit", "localtime", "localtimestamp", "not", "null", "offset", "on", "only", "or",
        "order", "placing", "primary", "references", "returning", "select", "session_user", "some", "symmetric",
        "system_user", "table", "then", "to", "trailing", "true", "union", "unique", "user", "using", "variadic",
        "when",
        "where", "window", "with",
    ]
}
