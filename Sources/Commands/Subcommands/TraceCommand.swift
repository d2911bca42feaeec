internal import ArgumentParser

/// `dataprism trace`, which shows why a row is in a view or is missing from it. It sends one `TRACE` statement, and
/// prints the answer's rows in groups.
struct TraceCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "trace", abstract: "Shows why a row is in a view, or why it is missing.",
        discussion: """
            It lists the records that made the rows, how the rows changed, and each step that dropped a record.
            TRACE does the same in SQL.

            Example:
              dataprism trace revenue --where "region = 'north'"
            """)

    @Argument(help: "A view or a table, as in SQL.")
    var view: String

    @Option(name: .customLong("where"), help: ArgumentHelp("An SQL condition on its columns.", valueName: "condition"))
    var condition: String?

    @Option(help: "The most lines of each list. Records and changes are the newest.")
    var limit: Int = 20

    @OptionGroup var flags: ClientFlags

    func run() async throws {
        let answer: NodeClient.Answer
        do {
            answer = try await flags.client.long(
                "SET statement_timeout = 0; TRACE \(view)\(condition.map { " WHERE \($0)" } ?? "")\nLIMIT \(limit)")
        } catch var failure as CommandFailure
            where failure.description.contains("[42703]") && condition?.contains("'") == false
        {
            failure.description += "\n  hint: a text needs quotes, as in --where \"region = 'north'\""
            throw failure
        }
        guard !flags.json else { return print(answer.body, terminator: "") }
        let rows: [OrderedRow] = answer.body.split(separator: "\n").compactMap { OrderedRow($0) }
        var blocks: [[String]] = rows.first?["part"] == "row" ? [] : [["No row meets the condition."]]
        var rest: ArraySlice<OrderedRow> = rows[...]
        while let first: OrderedRow = rest.first {
            let title: String = Self.title(first)
            let list: ArraySlice<OrderedRow> = rest.prefix {
                Self.title($0) == title && $0["source"] == first["source"]
            }
            rest = rest.dropFirst(list.count)
            let heading: String = TableText.printable(title)
            if blocks.last?.first == heading { blocks[blocks.count - 1].append("") } else { blocks.append([heading]) }
            blocks[blocks.count - 1] += Self.lines(Array(list)).map { "  " + $0 }
        }
        if rows.contains(where: { $0["step"] == "limit" }) { blocks[blocks.count - 1].append("  --limit shows more.") }
        print(blocks.map { $0.joined(separator: "\n") }.joined(separator: "\n\n"))
    }

    private static func title(_ row: OrderedRow) -> String {
        switch row["part"] {
        case "row": "Rows of \(row["relation"] ?? "")"
        case "record": "Made from \(row["source"] ?? "")"
        case "change": "Changes"
        case "dropped": "Dropped in \(row["relation"] ?? "") (\(row["step"] ?? "")): \(row["detail"] ?? "")"
        default: "Notes"
        }
    }

    private static func lines(_ list: [OrderedRow]) -> [String] {
        guard list[0]["part"] != "note" else { return list.map { TableText.printable($0["detail"] ?? "") } }
        let rows: [(own: OrderedRow, data: OrderedRow)] = list.compactMap { row in
            row["data"].flatMap { OrderedRow($0[...]) }.map { (row, $0) }
        }
        guard let first = rows.first else { return [] }
        func before(_ row: OrderedRow) -> [(name: String, value: String)] {
            if row["part"] == "change" {
                let change: String = [row["step"], row["detail"]].compactMap { $0 }.joined(separator: " ")
                return [("time", row["time"] ?? "at first"), ("change", change)]
            }
            guard let partition: String = row["_partition"], let offset: String = row["_offset"] else { return [] }
            return [("offset", "\(row["source"] ?? "") \(partition):\(offset)"), ("appended", row["time"] ?? "")]
        }
        return TableText.lines(
            before(first.own).map(\.name) + first.data.names,
            rows.map { before($0.own).map(\.value) + $0.data.values.map { $0 ?? TableText.null } },
            isNumber: before(first.own).map { _ in false } + first.data.isNumber)
    }
}
