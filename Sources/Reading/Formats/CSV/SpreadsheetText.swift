/// A spreadsheet that opens a CSV file runs a cell such as `=HYPERLINK(…)` as a formula, so exported data from
/// strangers can attack whoever opens it (CSV injection). This type recognizes such texts, so that ``CSVWriter`` can
/// put an apostrophe before them.
package enum SpreadsheetText {
    /// An apostrophe before a cell's text tells spreadsheets that the cell is plain text.
    package static let mark: UInt8 = UInt8(ascii: "'")

    /// Whether a spreadsheet may take a cell with this text for a formula.
    package static func isFormula(_ text: some Collection<UInt8>) -> Bool {
        if text.first == 0x09 || text.first == 0x0D { return true }
        // Some of them drop blanks first, and some read the wide forms of the signs, too.
        let rest = text.drop { $0 <= 0x20 }
        guard let first: UInt8 = rest.first else { return false }
        if first == 0xEF { return wideSigns.contains { rest.starts(with: $0) } }
        return "=+-@".utf8.contains(first)
    }

    /// Whether some spreadsheets begin another cell at this byte, unless it is in quotes.
    package static func isDelimiter(_ byte: UInt8) -> Bool { byte == UInt8(ascii: ";") || byte == 0x09 }

    private static let wideSigns: [[UInt8]] = ["\u{FF1D}", "\u{FF0B}", "\u{FF0D}", "\u{FF20}"].map { Array($0.utf8) }
}
