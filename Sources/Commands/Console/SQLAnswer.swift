package import Dataflow
internal import Foundation
internal import Reading

// Formats the answers of SQL statements for a terminal or a file. `SQLAnswer` holds an answer's cells, and
// `AnswerStyle` turns them into a table, a list of columns, or CSV.

/// A node's answer to statements: the rows of the last query, or one word for each statement without rows.
package struct SQLAnswer {
    var names: [String] = []
    /// The values by row. nil stands for NULL.
    var cells: [[String?]] = []
    private var isNumber: [Bool] = []
    /// For each row, which of its values are numbers. Empty if that is not known.
    private var numbers: [[Bool]] = []
    /// The result of each statement without rows, such as `CREATE TABLE`. It is empty for a query.
    var results: [String] = []
    /// The number of rows, and how long the query took.
    var summary = ""

    /// - Parameter time: how long the answer took.
    package init(_ answer: NodeClient.Answer, time: Duration) {
        let rows = answer.body.split(separator: "\n").compactMap { OrderedRow($0) }
        let epoch = answer.headers["dataprism-epoch"]
        if let first = rows.first, first.names == ["result"], epoch == nil {
            results = rows.map { $0["result"] ?? "" }
            return
        }
        let columns = answer.headers["dataprism-columns"]?.split(separator: ",", omittingEmptySubsequences: false)
        names = rows.first?.names ?? columns?.map { $0.removingPercentEncoding ?? String($0) } ?? []
        (cells, numbers) = (rows.map(\.values), rows.map(\.isNumber))
        isNumber = names.indices.map { index in
            rows.allSatisfy { $0.values[index] == nil || $0.isNumber[index] }
        }
        let count = "\(rows.count) row\(rows.count == 1 ? "" : "s")"
        summary = "(\(count), \(Int(time / .milliseconds(1))) ms\(epoch.map { ", epoch \($0)" } ?? ""))"
    }

    /// The rows of a query in this process.
    package init(_ columns: [ColumnSchema], _ batches: [Delta], summary: String) {
        names = columns.map(\.name)
        isNumber = columns.map { $0.type.isNumeric }
        for batch in batches {
            for row in 0..<batch.count {
                cells.append(batch.columns.map { $0.isNull(row) ? nil : TableText.text($0, row) })
            }
        }
        self.summary = summary
    }

    /// Returns the names, and then the rows. A text that a spreadsheet would run as a formula is passed through
    /// `formula`.
    func grid(_ formula: (String) -> String) -> [[String?]] {
        ([names] + cells).enumerated().map { row, values in
            values.enumerated().map { column, value in
                guard let value, SpreadsheetText.isFormula(value.utf8) else { return value }
                return numbers.indices.contains(row - 1) && numbers[row - 1][column] ? value : formula(value)
            }
        }
    }

    var table: [String] {
        TableText.lines(names, cells.map { $0.map { $0 ?? TableText.null } }, isNumber: isNumber)
    }
}

/// How rows are shown.
package struct AnswerStyle {
    package enum Rows {
        /// As a table if it fits, otherwise column by column.
        case fitting
        case table, columnByColumn
        /// As comma-separated values with a header, and nothing else.
        case csv
        /// As comma-separated values, escaped so that a spreadsheet runs no text as a formula.
        case spreadsheet
    }

    var rows: Rows

    package init(rows: Rows = .fitting) { self.rows = rows }

    /// The answer as lines for a screen of this width.
    package func lines(_ answer: SQLAnswer, columns: Int) -> [String] {
        guard answer.results.isEmpty else { return answer.results.map(TableText.printable) }
        guard !answer.names.isEmpty else { return rows == .csv || rows == .spreadsheet ? [] : [answer.summary] }
        switch rows {
        case .csv: return CSVText.lines([answer.names] + answer.cells)
        case .spreadsheet: return CSVText.lines(answer.grid { "'" + $0 }, quoting: SpreadsheetText.isDelimiter)
        case .columnByColumn: return Self.columnByColumn(answer, columns) + [answer.summary]
        case .table: return answer.table + [answer.summary]
        case .fitting:
            let table = answer.table
            // The line below the names is as long as the table is wide.
            let isFitting = table[1].utf8.count <= columns || answer.names.count == 1 || answer.cells.isEmpty
            return (isFitting ? table : Self.columnByColumn(answer, columns)) + [answer.summary]
        }
    }

    /// The width of the lines between rows, if the screen is that wide.
    private static let ruleWidth = 60
    /// A value gets at least this many columns, even on a narrow screen.
    private static let valueWidthMin = 16

    private static func columnByColumn(_ answer: SQLAnswer, _ columns: Int) -> [String] {
        let names = answer.names.map(TableText.printable)
        let width = names.map(TableText.width).max() ?? 0
        let room = max(columns - width - 3, valueWidthMin)
        let labels = names.map { $0 + String(repeating: " ", count: width - TableText.width($0)) + " | " }
        let blank = String(repeating: " ", count: width) + " | "
        var lines: [String] = []
        for (index, row) in answer.cells.enumerated() {
            let title = "-[ row \(index + 1) ]"
            lines.append(title + String(repeating: "-", count: max(min(columns, ruleWidth) - title.count, 1)))
            for (label, value) in zip(labels, row) {
                let chunks = FittedTable.chunks(TableText.printable(value ?? TableText.null), room)
                lines.append(label + (chunks.first ?? ""))
                lines += chunks.dropFirst().map { blank + $0 }
            }
        }
        return lines
    }
}

/// Rows as in RFC 4180, but with plain line ends. NULL is an empty field, an empty text is `""`.
enum CSVText {
    /// Returns a line for each row. `quoting` names further bytes that need quotes.
    static func lines(_ rows: [[String?]], quoting: (UInt8) -> Bool = { _ in false }) -> [String] {
        rows.map { row in row.map { field($0, quoting) }.joined(separator: ",") }
    }

    private static func field(_ value: String?, _ quoting: (UInt8) -> Bool) -> String {
        guard let value else { return "" }
        let isPlain = value.utf8.allSatisfy { $0 != 0x22 && $0 != 0x2C && $0 != 0x0A && $0 != 0x0D && !quoting($0) }
        // Without quotes, readers take these for NULL or for the end of the data.
        if isPlain, !["", "\\N", "\\."].contains(value) { return value }
        return "\"" + value.replacingOccurrences(of: "\"", with: "\"\"", options: .literal) + "\""
    }
}
