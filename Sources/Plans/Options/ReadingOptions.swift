// The options that say how the text of a table's records is read, such as the encoding, the delimiter and the order of
// dates, parsed from their stored texts.

/// Whether the day or the month comes first in dates like 05/01/2026.
package enum DateOrder: String, Hashable, Sendable, Codable {
    case dayFirst = "dmy"
    case monthFirst = "mdy"
}

/// The unit of a number that counts time since 1970.
package enum TimeUnit: String, Hashable, Sendable, Codable, CaseIterable {
    case seconds, milliseconds, microseconds, nanoseconds
}

/// The options of a table that say how the text of its records is read. A property that is nil is detected from the
/// text.
package struct ReadingOptions: Hashable, Sendable, Codable {
    /// A name that iconv knows.
    package var encoding: String?
    package var delimiter: UInt8?
    /// 0: fields are never quoted.
    package var quote: UInt8?
    /// The text that stands for NULL.
    package var null: String?
    /// A point or a comma.
    package var decimal: UInt8?
    package var dateOrder: DateOrder?
    package var timeUnit: TimeUnit?
    /// Whether the first record has the names of the columns.
    package var header: Bool?

    package init(_ options: [String: String] = [:]) {
        encoding = options["encoding"]
        delimiter = options["delimiter"].flatMap(Self.delimiter)
        quote = options["quote"].flatMap(Self.quote)
        null = options["null"]
        decimal = options["decimal"]?.utf8.first
        dateOrder = options["date_order"].flatMap { DateOrder(rawValue: $0) }
        timeUnit = options["time_unit"].flatMap { TimeUnit(rawValue: $0) }
        header = options["header"].map { ["true", "on", "yes", "1"].contains($0) }
    }

    /// Parses a delimiter, which is one character or `tab`. Returns nil if the text cannot separate fields.
    package static func delimiter(_ text: String) -> UInt8? {
        if text == "tab" || text == "\\t" { return 0x09 }
        guard text.utf8.count == 1, let byte = text.utf8.first, byte < 0x80, byte >= 0x20 || byte == 0x09 else {
            return nil
        }
        let isOrdinary = byte | 0x20 >= 0x61 && byte | 0x20 <= 0x7A || byte >= 0x30 && byte <= 0x39
        return isOrdinary || [0x22, 0x2D, 0x2E, 0x20, 0x2B].contains(byte) ? nil : byte
    }

    /// Parses a quote, which is one character or `none`. Returns nil if the text cannot quote fields.
    package static func quote(_ text: String) -> UInt8? {
        if text == "none" { return 0 }
        return text == "\"" || text == "'" || text == "`" ? text.utf8.first : nil
    }
}
