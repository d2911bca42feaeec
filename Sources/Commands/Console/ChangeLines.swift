internal import ArgumentParser
internal import Foundation

/// Prints the changes of a relation for `dataprism tail` as they come: as the rows of an endless table, or as JSON
/// lines.
struct ChangeLines {
    /// A row as a JSON object, and how often it was added or, if negative, removed.
    typealias Change = (diff: Int, row: Substring)

    private let json: Bool
    private var names: [String] = []
    private var widths: [Int] = []

    /// A longer value does not widen its column.
    private static let widthMax: Int = 40

    init(json: Bool) { self.json = json }

    /// Prints the changes. `columns` has the columns' names, in case there are no rows.
    mutating func show(_ changes: [Change], columns: [String]? = nil) throws(ExitCode) {
        if json {
            for (diff, row) in changes { print("{\"diff\":\(diff),\"row\":\(row)}") }
        } else {
            showTable(changes.compactMap { diff, row in OrderedRow(row).map { (diff, $0) } }, columns)
        }
        // If a reader such as `head` has closed the pipe, the command ends successfully.
        var output: pollfd = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
        if fflush(nil) != 0 { throw errno == EPIPE ? .success : .failure }
        if poll(&output, 1, 0) > 0 { throw .success }
    }

    private mutating func showTable(_ changes: [(diff: Int, row: OrderedRow)], _ columns: [String]?) {
        let present: [String] = (changes.last?.row.names ?? columns ?? names).map(TableText.printable)
        let isNew: Bool = present != names
        if isNew { (names, widths) = (present, present.map(TableText.width)) }
        let cells: [[String]] = changes.map { $0.row.values.map { TableText.printable($0 ?? TableText.null) } }
        for row in cells where row.count == widths.count {
            widths = zip(widths, row).map { max($0, min(TableText.width($1), Self.widthMax)) }
        }
        if isNew { print("  " + line(names, isNumber: names.map { _ in false })) }
        for (change, row) in zip(changes, cells) {
            let times: String = abs(change.diff) == 1 ? "" : "  (\(abs(change.diff)) times)"
            print((change.diff < 0 ? "- " : "+ ") + line(row, isNumber: change.row.isNumber) + times)
        }
    }

    private func line(_ cells: [String], isNumber: [Bool]) -> String {
        cells.enumerated().map { place, cell in
            let room: Int = place < widths.count ? widths[place] - TableText.width(cell) : 0
            let blanks: String = String(repeating: " ", count: max(room, 0))
            return isNumber[place] ? blanks + cell : place == cells.count - 1 ? cell : cell + blanks
        }.joined(separator: " | ")
    }
}
