import Glibc
import Testing

/// Statements as users write them, over three tables whose rows come, change and go: as a query and as a maintained view, against PostgreSQL.
///
/// After each of three epochs the rows must be PostgreSQL's, and of a query the columns' names and types too; what PostgreSQL refuses must be
/// refused with its SQLSTATE, and what fails for a row must be that row's error in the view. It finds a construct that is bound to another
/// meaning, typed or named otherwise, or not taken back. `STATEMENTS=path` adds the lines of a file, for reviews.
@Suite("Statements against PostgreSQL", .needsPostgres15)
struct StatementOracleTests {
    @Test("the same rows, names, types and errors", arguments: Statements.groups)
    func equal(group: Statements.Group) throws {
        var group = group
        if let path = getenv("STATEMENTS"), group.name == Statements.groups[0].name {
            group = Statements.Group(name: "review", statements: try Self.lines(String(cString: path)))
        }
        let share: Int = OracleScale.isFull || OracleScale.variable("STATEMENTS") != nil ? 1 : TestTier.size(3, 1)
        try Self.stage.check(stride(from: 0, to: group.statements.count, by: share).map { group.statements[$0] })
    }

    // MARK: tables and rows

    static let stage = StatementStage(tables: tables, epochs: epochs)

    private static let tables = [
        StreamTable(
            name: "t",
            columns: [
                .init(name: "id", type: "bigint"), .init(name: "a", type: "integer"), .init(name: "b", type: "integer"),
                .init(name: "s", type: "text"), .init(name: "n", type: "numeric"), .init(name: "ts", type: "timestamp"),
                .init(name: "arr", type: "integer[]"), .init(name: "j", type: "jsonb"),
            ], key: [0]),
        StreamTable(
            name: "u",
            columns: [
                .init(name: "id", type: "bigint"), .init(name: "a", type: "integer"), .init(name: "c", type: "integer"),
                .init(name: "s", type: "text"),
            ], key: [0]),
        StreamTable(
            name: "e",
            columns: [
                .init(name: "k", type: "integer"), .init(name: "v", type: "bigint"),
                .init(name: "d", type: "double precision"), .init(name: "tag", type: "text"),
                .init(name: "ts", type: "timestamp"),
            ], eventTime: (column: 4, lateness: 86_400)),
    ]

    /// Rows of three epochs: `table|cells`, `-` before a deleted key, `∅` for NULL.
    private static let epochs: [[StreamChange]] = [
        """
        t|1|1|10|x|1.50|2024-01-01 00:00:01|{1,2}|{"k": "a", "v": [1, 2], "o": {"p": 1}}
        t|2|2|20|y|2.5|2024-01-01 00:00:05|{3}|{"k": "b", "v": [3]}
        t|3|∅|30|x|∅|2024-01-01 00:00:11|{}|∅
        t|4|1|∅|∅|-0.25|∅|∅|{"k": "a", "v": []}
        t|5|3|10|z|100|2024-01-01 00:01:00|{2,2,NULL}|[1, "two", null]
        u|1|1|7|x
        u|2|1|9|y
        u|3|2|4|x
        u|4|∅|5|∅
        u|6|9|1|q
        e|1|10|0.5|p|2024-01-01 00:00:00
        e|1|20|1.5|q|2024-01-01 00:00:03
        e|2|5|∅|p|2024-01-01 00:00:04
        e|2|∅|2.25|∅|2024-01-01 00:00:12
        e|∅|7|-1|q|2024-01-01 00:00:13
        """,
        """
        t|2|2|25|y|2.50|2024-01-01 00:00:06|{3,4}|{"k": "b", "v": [3, 4]}
        t|6|2|20|y|7|2024-01-01 00:00:20|{1}|{"k": "c"}
        -t|5
        u|5|2|4|y
        u|1|3|7|x
        -u|6
        e|1|10|0.5|p|2024-01-01 00:00:21
        e|3|1|8|r|2024-01-01 00:00:22
        e|1|20|1.5|q|2024-01-01 00:00:03
        """,
        """
        -t|1
        t|3|1|30|w|3.125|2024-01-01 00:00:11|{5,6,7}|{"k": "a", "v": [9]}
        t|7|∅|∅|∅|∅|∅|∅|∅
        -u|2
        u|7|∅|∅|∅
        e|2|40|4|p|2024-01-01 00:01:30
        e|∅|∅|∅|∅|2024-01-01 00:01:31
        """,
    ].map { text in text.split(separator: "\n").map(change) }

    private static func change(_ line: Substring) -> StreamChange {
        let isDelete = line.hasPrefix("-")
        let cells = line.drop { $0 == "-" }.split(separator: "|", omittingEmptySubsequences: false)
        let table = tables.firstIndex { $0.name == cells[0] } ?? 0
        var row: [String?] = cells.dropFirst().map { $0 == "∅" ? nil : String($0) }
        row += [String?](repeating: nil, count: tables[table].columns.count - row.count)
        return StreamChange(table: table, partition: (row[0]?.utf8.count ?? 0) % 2, row: row, isDelete: isDelete)
    }

    private static func lines(_ path: String) throws -> [String] {
        guard let file = fopen(path, "r") else { throw OracleError(message: "no file \(path)") }
        defer { fclose(file) }
        var text: [UInt8] = []
        while case let byte = getc(file), byte != EOF { text.append(UInt8(byte)) }
        return String(decoding: text, as: UTF8.self).split(separator: "\n").map(String.init)
    }
}
