internal import Foundation

/// Lays out a table so that it is no wider than the terminal. It leaves out the least useful columns, and breaks long
/// texts into several lines.
package struct FittedTable {
    let names: [String]
    let rows: [[String]]
    let isNumber: [Bool]
    /// Columns that may be left out, the least useful first. Empty columns are left out before them.
    var expendable: [String] = []

    /// A column of text is never narrower than this, nor than its name.
    private static let textWidthMin = 8
    private static let gap = TableText.width(" | ")

    func lines(in columns: Int) -> [String] {
        let cells = rows.map { $0.map(TableText.printable) }
        var widths = names.indices.map { index in
            max(TableText.width(names[index]), cells.map { TableText.width($0[index]) }.max() ?? 0)
        }
        var shown = Array(names.indices)
        func isTooWide() -> Bool { shown.reduce(-Self.gap) { $0 + widths[$1] + Self.gap } > columns }
        let empty = shown.filter { index in cells.allSatisfy { $0[index].isEmpty } }
        for index in empty + expendable.compactMap({ names.firstIndex(of: $0) }) where isTooWide() {
            shown.removeAll { $0 == index }
        }
        while isTooWide() {
            let texts = shown.filter { index in
                !isNumber[index] && widths[index] > max(Self.textWidthMin, TableText.width(names[index]))
            }
            guard let widest = texts.max(by: { widths[$0] < widths[$1] }) else { break }
            widths[widest] -= 1
        }
        return TableText.lines(
            shown.map { names[$0] }, cells.flatMap { row in Self.broken(shown.map { (row[$0], widths[$0]) }) },
            isNumber: shown.map { isNumber[$0] })
    }

    /// A row as the several lines that its longest text needs.
    private static func broken(_ row: [(text: String, width: Int)]) -> [[String]] {
        let cells = row.map { chunks($0.text, $0.width) }
        let count = cells.map(\.count).max() ?? 0
        return (0..<count).map { line in cells.map { line < $0.count ? $0[line] : "" } }
    }

    /// The text in chunks of at most this width, broken at blanks if possible.
    package static func chunks(_ text: String, _ width: Int) -> [String] {
        var chunks: [String] = []
        var start = text.startIndex
        var index = start
        /// The last blank in the current chunk. `used` is the chunk's width so far.
        var blank: String.Index?
        var used = 0
        while index < text.endIndex {
            let own = TableText.width(String(text[index]))
            guard used + own > width, index > start else {
                if text[index] == " ", index > start { blank = index }
                used += own
                index = text.index(after: index)
                continue
            }
            let end = text[index] == " " ? index : blank ?? index
            var chunk = text[start..<end]
            while chunk.last == " ", chunk.count > 1 { chunk.removeLast() }
            chunks.append(String(chunk))
            start = text[end...].firstIndex { $0 != " " } ?? text.endIndex
            (index, blank, used) = (start, nil, 0)
        }
        return chunks + [String(text[start...])]
    }
}

extension TableText {
    /// Prints a table. On a terminal, the table is made to fit. Any other output gets all columns.
    package static func show(_ names: [String], _ rows: [[String]], numbers: Set<Int>, expendable: [String] = []) {
        let table = FittedTable(
            names: names, rows: rows, isNumber: names.indices.map { numbers.contains($0) }, expendable: expendable)
        let columns = isatty(STDOUT_FILENO) == 1 ? Screen.current.columns : .max
        for line in table.lines(in: columns) { print(line) }
    }
}
