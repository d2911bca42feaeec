package import Dataflow

/// Shows rows as an aligned table, with numbers to the right. It also makes foreign text safe for a terminal, and
/// measures how wide a text is there.
package enum TableText {
    package static func lines(_ result: QueryResult, rowsMax: Int = .max) -> [String] {
        let names = result.columns.map(\.name)
        var cells: [[String]] = []
        for batch in result.batches {
            for row in 0..<batch.count where cells.count < rowsMax {
                cells.append(batch.columns.map { column in column.isNull(row) ? null : text(column, row) })
            }
        }
        return lines(names, cells, isNumber: result.columns.map { $0.type.isNumeric })
    }

    /// How NULL is shown, so that it differs from an empty text.
    package static let null = "NULL"

    package static func text(_ column: Column, _ row: Int) -> String {
        var bytes: [UInt8] = []
        TextFormat.append(column, row: row, to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    package static func lines(_ names: [String], _ cells: [[String]], isNumber: [Bool]) -> [String] {
        let names = names.map(printable)
        let clean = cells.map { $0.map(printable) }
        let widths = names.indices.map { index in max(width(names[index]), clean.map { width($0[index]) }.max() ?? 0) }
        func padded(_ text: String, _ width: Int, right: Bool) -> String {
            let blanks = String(repeating: " ", count: max(width - Self.width(text), 0))
            return right ? blanks + text : text + blanks
        }
        var lines = [names.indices.map { padded(names[$0], widths[$0], right: isNumber[$0]) }.joined(separator: " | ")]
        lines.append(widths.map { String(repeating: "-", count: $0) }.joined(separator: "-+-"))
        for row in clean {
            lines.append(row.indices.map { padded(row[$0], widths[$0], right: isNumber[$0]) }.joined(separator: " | "))
        }
        // Lines have no blanks at their ends.
        return lines.map { line in String(line.reversed().drop { $0 == " " }.reversed()) }
    }

    /// The text on one line. Control characters could move the cursor or do worse, and characters that set direction or
    /// end a line could show a different text. So they are shown as visible signs.
    package static func printable(_ text: String) -> String {
        guard text.unicodeScalars.contains(where: isUnprintable) else { return text }
        return text.replacingScalars { scalar in
            switch scalar {
            case "\n": "⏎"
            case "\t": " "
            default: isUnprintable(scalar) ? picture(scalar) ?? "�" : nil
            }
        }
    }

    /// Makes a text of several lines safe for a terminal. Line ends and tabs stay. Other ASCII control characters
    /// become visible signs, and the remaining unprintable characters become JSON escapes, so that a JSON object keeps
    /// its meaning.
    package static func shown(_ text: some StringProtocol) -> String {
        func isHidden(_ scalar: Unicode.Scalar) -> Bool { isUnprintable(scalar) && scalar != "\n" && scalar != "\t" }
        let isPlain = text.utf8.allSatisfy { $0 >= 0x20 && $0 < 0x7F || $0 == 0x0A || $0 == 0x09 }
        guard !isPlain, text.unicodeScalars.contains(where: isHidden) else { return String(text) }
        return text.replacingScalars { isHidden($0) ? picture($0) ?? escape($0) : nil }
    }

    /// The visible sign of an ASCII control character.
    private static func picture(_ scalar: Unicode.Scalar) -> String? {
        scalar.value < 0x20 ? Unicode.Scalar(UInt16(0x2400 + scalar.value)).map { String($0) } : nil
    }

    /// The escape of a character that cannot be printed, such as `\u009b`. It has four digits.
    package static func escape(_ scalar: Unicode.Scalar) -> String {
        "\\u" + String(0x10000 + scalar.value, radix: 16).dropFirst()
    }

    package static func isUnprintable(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0...0x1F, 0x7F...0x9F, 0x061C, 0x200E...0x200F, 0x2028...0x202E, 0x2066...0x2069: true
        default: false
        }
    }

    /// How many columns a terminal gives a text: two for each wide character (East Asian, emoji), none for combining
    /// marks.
    package static func width(_ text: String) -> Int {
        text.utf8.allSatisfy { $0 < 0x80 } ? text.utf8.count : text.reduce(0) { $0 + width($1) }
    }

    private static func width(_ character: Character) -> Int {
        guard let first = character.unicodeScalars.first else { return 0 }
        if character.unicodeScalars.contains(where: { $0.value == 0xFE0F || $0.properties.isEmojiPresentation }) {
            return 2
        }
        switch first.properties.generalCategory {
        case .nonspacingMark, .enclosingMark, .format, .control: return 0
        default: return wide.contains { $0.contains(first.value) } ? 2 : 1
        }
    }

    /// The blocks of wide and full-width characters in UAX #11.
    private static let wide: [ClosedRange<UInt32>] = [
        0x1100...0x115F, 0x2E80...0x303E, 0x3041...0x33FF, 0x3400...0x4DBF, 0x4E00...0x9FFF, 0xA000...0xA4CF,
        0xA960...0xA97F, 0xAC00...0xD7A3, 0xF900...0xFAFF, 0xFE10...0xFE19, 0xFE30...0xFE6F, 0xFF00...0xFF60,
        0xFFE0...0xFFE6, 0x16FE0...0x18D8F, 0x1AFF0...0x1B2FF, 0x1F300...0x1F64F, 0x1F900...0x1F9FF, 0x20000...0x3FFFD,
    ]
}
