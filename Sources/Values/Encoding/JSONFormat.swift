/// Writes SQL rows and values as JSON text, for example for the records of a JSON table. The file also has `RowText`,
/// which prints a row as PostgreSQL prints a record.
///
/// A row becomes an object with keys in the order of the columns. Integers and numerics are numbers with all digits.
/// Reals and doubles are the shortest number that reads back as the same value, but NaN and infinities are strings.
/// json and jsonb stay as they are, and arrays are JSON arrays. Other types are strings with PostgreSQL's text, and
/// NULL is null.
package enum JSONFormat {
    /// Appends `{"name":value,…}` without a newline.
    package static func appendRow(_ names: [String], _ columns: [Column], row: Int, to text: inout [UInt8]) {
        text.append(UInt8(ascii: "{"))
        for (index, column) in columns.enumerated() {
            if index > 0 { text.append(UInt8(ascii: ",")) }
            var name = names[index]
            name.withUTF8 { appendString($0, to: &text) }
            text.append(UInt8(ascii: ":"))
            append(column, row: row, to: &text)
        }
        text.append(UInt8(ascii: "}"))
    }

    package static func append(_ column: Column, row: Int, to text: inout [UInt8]) {
        if column.isNull(row) { return text.append(contentsOf: "null".utf8) }
        column.withRaw(row) { append(column.type, $0, to: &text) }
    }

    private static func append(_ type: DataType, _ raw: UnsafeRawBufferPointer, to text: inout [UInt8]) {
        func quoted() {
            text.append(UInt8(ascii: "\""))
            TextFormat.append(type, raw, to: &text)
            text.append(UInt8(ascii: "\""))
        }
        switch type {
        case .boolean:
            text.append(contentsOf: (ValueBytes.load(raw, as: UInt8.self) != 0 ? "true" : "false").utf8)
        case .smallint, .integer, .bigint, .jsonb: TextFormat.append(type, raw, to: &text)
        case .json:
            // A row must be one line, so a line end between the parts of a value becomes a blank.
            text.append(contentsOf: raw.lazy.map { $0 == 0x0A || $0 == 0x0D ? 0x20 : $0 })
        case .numeric:
            if ValueBytes.load(raw, as: Decimal.self).isFinite {
                TextFormat.append(type, raw, to: &text)
            } else {
                quoted()
            }
        case .real:
            if ValueBytes.load(raw, as: Float.self).isFinite {
                TextFormat.append(type, raw, to: &text)
            } else {
                quoted()
            }
        case .double:
            if ValueBytes.load(raw, as: Double.self).isFinite {
                TextFormat.append(type, raw, to: &text)
            } else {
                quoted()
            }
        case .uuid, .date, .time, .timestamp, .timestamptz, .interval: quoted()
        case .bytea:
            // The text of a bytea begins with a backslash, which JSON must escape.
            text.append(contentsOf: "\"\\".utf8)
            TextFormat.append(type, raw, to: &text)
            text.append(UInt8(ascii: "\""))
        case .text, .character: appendString(ValueBytes.text(raw), to: &text)
        case .range:
            var plain: [UInt8] = []
            TextFormat.append(type, raw, to: &plain)
            plain.withUnsafeBufferPointer { appendString($0, to: &text) }
        case .array(let element):
            appendArray(ArrayBytes(raw, element: element.type), to: &text) { append(element.type, $0, to: &$1) }
        }
    }

    /// Appends an SQL array as JSON arrays, nested once for each dimension. `appendElement` writes what is not NULL.
    @inline(__always)
    static func appendArray(
        _ array: ArrayBytes, to text: inout [UInt8], appendElement: (UnsafeRawBufferPointer, inout [UInt8]) -> Void
    ) {
        let sizes = array.partSizes
        text.append(UInt8(ascii: "["))
        for index in 0..<array.count {
            if index > 0 { text.append(UInt8(ascii: ",")) }
            for size in sizes where index % size == 0 { text.append(UInt8(ascii: "[")) }
            if let raw = array.raw(index) {
                appendElement(raw, &text)
            } else {
                text.append(contentsOf: "null".utf8)
            }
            for size in sizes where (index + 1) % size == 0 { text.append(UInt8(ascii: "]")) }
        }
        text.append(UInt8(ascii: "]"))
    }

    package static func append(_ datum: Datum, type: DataType, to text: inout [UInt8]) {
        append(Column.repeating(datum, type: type, count: 1), row: 0, to: &text)
    }

    /// Appends a JSON string of UTF-8 bytes, with its quotes.
    package static func appendString(
        _ bytes: UnsafeBufferPointer<UInt8>, asPostgres: Bool = false, to text: inout [UInt8]
    ) {
        text.append(UInt8(ascii: "\""))
        escape(bytes, asPostgres: asPostgres) { text.append(contentsOf: $0) }
        text.append(UInt8(ascii: "\""))
    }

    /// Returns `string` as a JSON string, with its quotes.
    package static func quoted(_ string: String) -> String {
        var string: String = string
        var text: [UInt8] = []
        string.withUTF8 { appendString($0, to: &text) }
        return String(decoding: text, as: UTF8.self)
    }

    /// Passes what stands between the quotes of a JSON string to `put`, in chunks.
    ///
    /// - Parameter asPostgres: whether a backspace and a form feed get their short escapes.
    @inline(__always)
    package static func escape(
        _ bytes: UnsafeBufferPointer<UInt8>, asPostgres: Bool = false, _ put: (UnsafeBufferPointer<UInt8>) -> Void
    ) {
        func word(_ text: StaticString) {
            put(UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
        }
        var start: Int = 0
        while case let place = firstEscape(in: bytes, from: start), place < bytes.count {
            put(UnsafeBufferPointer(rebasing: bytes[start..<place]))
            start = place &+ 1
            switch bytes[place] {
            case 0x22: word("\\\"")
            case 0x5C: word("\\\\")
            case 0x0A: word("\\n")
            case 0x0D: word("\\r")
            case 0x09: word("\\t")
            case 0x08 where asPostgres: word("\\b")
            case 0x0C where asPostgres: word("\\f")
            case let byte:
                word(byte < 0x10 ? "\\u000" : "\\u001")
                put(
                    UnsafeBufferPointer(
                        start: ("0123456789abcdef" as StaticString).utf8Start + Int(byte & 15), count: 1))
            }
        }
        put(UnsafeBufferPointer(rebasing: bytes[start...]))
    }

    /// The place of the next control character, quote or backslash, or else the end.
    private static func firstEscape(in bytes: UnsafeBufferPointer<UInt8>, from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        var place: Int = start
        while bytes.count &- place >= 8 {
            let word = UnsafeRawBufferPointer(bytes).loadUnaligned(fromByteOffset: place, as: UInt64.self)
            let quotes: UInt64 = word ^ (ones &* 0x22)
            let slashes: UInt64 = word ^ (ones &* 0x5C)
            let borrows: UInt64 = (word &- ones &* 0x20) | (quotes &- ones) | (slashes &- ones)
            guard borrows & ~word & (ones &* 0x80) == 0 else { break }
            place &+= 8
        }
        while place < bytes.count, bytes[place] >= 0x20, bytes[place] != 0x22, bytes[place] != 0x5C { place &+= 1 }
        return place
    }
}

/// Writes rows as PostgreSQL prints a record: `(1,abc,"x y",)`.
package enum RowText {
    package static func append(_ columns: [Column], row: Int, to text: inout [UInt8]) {
        text.append(UInt8(ascii: "("))
        var cell: [UInt8] = []
        for (index, column) in columns.enumerated() {
            if index > 0 { text.append(UInt8(ascii: ",")) }
            guard !column.isNull(row) else { continue }
            cell.removeAll(keepingCapacity: true)
            TextFormat.append(column, row: row, to: &cell)
            let needsQuotes =
                cell.isEmpty
                || cell.contains { byte in
                    byte == 0x22 || byte == 0x5C || byte == 0x28 || byte == 0x29 || byte == 0x2C || byte == 0x20
                        || byte >= 9 && byte <= 13
                }
            guard needsQuotes else {
                text.append(contentsOf: cell)
                continue
            }
            text.append(UInt8(ascii: "\""))
            for byte in cell {
                if byte == 0x22 || byte == 0x5C { text.append(byte) }
                text.append(byte)
            }
            text.append(UInt8(ascii: "\""))
        }
        text.append(UInt8(ascii: ")"))
    }
}
