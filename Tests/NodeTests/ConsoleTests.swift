import Dataflow
import Foundation
import Testing

@testable import Commands
@testable import Node

/// What people see: tables, the place of an error, and how a console knows that a statement is whole.
@Suite struct ConsoleTests {
    // MARK: Tables

    @Test func columnsAreAlignedByTheWidthThatATerminalGivesThem() {
        let lines = TableText.lines(
            ["name", "n"], [["ada", "1"], ["日本語", "22"], ["é\u{301}", "333"], ["👩‍👩‍👧", "4"], ["", "5"]],
            isNumber: [false, true])
        #expect(
            lines == [
                "name   |   n",
                "-------+----",
                "ada    |   1",
                "日本語 |  22",
                "é\u{301}      | 333",
                "👩‍👩‍👧     |   4",
                "       |   5",
            ])
    }

    @Test(arguments: [
        ("abc", 3), ("日本", 4), ("ﬀ", 1), ("e\u{301}", 1), ("한", 2), ("🇩🇪", 2), ("ＡＢ", 4), ("", 0), ("→", 1),
    ])
    func widths(text: String, width: Int) {
        #expect(TableText.width(text) == width)
    }

    @Test func rowsKeepTheirArraysAndDocumentsWhole() throws {
        let row = try #require(
            OrderedRow(#"{"ids":[1,2],"doc":{"a":"}\",","b":[{}]},"n":-5,"none":null,"text":"[x]"}"#))
        #expect(row.names == ["ids", "doc", "n", "none", "text"])
        #expect(row.values == ["[1,2]", #"{"a":"}\",","b":[{}]}"#, "-5", nil, "[x]"])
        #expect(row.isNumber == [false, false, true, false, false])
    }

    @Test func rowsResolveEveryEscapeOfJSON() throws {
        let row = try #require(OrderedRow(#"{"a": "\ud83d\ude00\b\f\/\u0000"} {"b":1}"#))
        #expect(row.names == ["a"])
        #expect(row.values == ["\u{1F600}\u{8}\u{C}/\u{0}"])
    }

    @Test(arguments: ["", "[1]", "Bad Gateway", #"{"a":"cut"#, #"{"a":}"#])
    func aLineThatIsNoObjectIsNoRow(line: String) {
        #expect(OrderedRow(line[...]) == nil)
    }

    @Test func nullIsNotTheEmptyTextAndControlCharactersAreShown() {
        let builder = ColumnBuilder(type: .text, capacity: 4)
        for value: Datum in [.null, .text(""), .text("a\nb\tc"), .text("\u{1B}[31mred\u{7}")] { builder.append(value) }
        let result = QueryResult(
            columns: [ColumnSchema(name: "v", type: .text)], batches: [Delta(columns: [builder.finish()], count: 4)])
        #expect(TableText.lines(result).dropFirst(2) == ["NULL", "", "a⏎b c", "␛[31mred␇"])
        #expect(TableText.lines(result, rowsMax: 1).count == 3)
    }

    @Test func fieldsWithoutAColumnAreNamedWithTheirRecords() {
        let notes = InputNotes(table: "t", notes: ["x"], fields: ["b": 1, "a": 2000])
        #expect(notes?.lines == ["t: x", "t: no column for \"a\" (2 000 records), \"b\" (1 record)"])
        let more = InputNotes(
            table: "t", notes: [], fields: Dictionary(uniqueKeysWithValues: (0..<7).map { ("f\($0)", 1) }))
        #expect(more?.lines.first?.hasSuffix("\"f4\" (1 record) and 2 other fields") == true)
        #expect(InputNotes(table: "t", notes: [], fields: [:]) == nil)
    }

    @Test func aTableFitsTheTerminal() {
        let table = FittedTable(
            names: ["node", "zone", "lag", "why"],
            rows: [["a", "", "1 204", "it was asked to"], ["b", "", "3", "日本語日本語"]],
            isNumber: [false, false, true, false], expendable: ["lag"])
        #expect(table.lines(in: .max)[2] == "a    |      | 1 204 | it was asked to")
        #expect(table.lines(in: 30)[2] == "a    | 1 204 | it was asked to")
        #expect(table.lines(in: 29)[2] == "a    | it was asked to")
        #expect(
            table.lines(in: 16) == [
                "node | why",
                "-----+---------",
                "a    | it was",
                "     | asked to",
                "b    | 日本語日",
                "     | 本語",
            ])
        #expect(FittedTable.chunks("aaaaaaaaaa bb", 8) == ["aaaaaaaa", "aa bb"])
        #expect(FittedTable.chunks("one  two three", 7) == ["one", "two", "three"])
        #expect(FittedTable.chunks("日本", 1) == ["日", "本"])
        #expect(FittedTable.chunks("", 5) == [""])
    }

    // MARK: Answers

    private static func answer(_ body: String, _ headers: [String: String] = ["dataprism-epoch": "7"]) -> SQLAnswer {
        SQLAnswer(NodeClient.Answer(status: 200, headers: headers, body: body), time: .milliseconds(3))
    }

    @Test func rowsThatAreWiderThanTheScreenAreShownColumnByColumn() {
        let answer = Self.answer(
            #"{"id":1,"note":"one two three four five six seven","none":null}"# + "\n"
                + #"{"id":22,"note":"","none":null}"# + "\n")
        let style = AnswerStyle()
        #expect(
            style.lines(answer, columns: 80) == [
                "id | note                              | none", "---+-----------------------------------+-----",
                " 1 | one two three four five six seven | NULL", "22 |                                   | NULL",
                "(2 rows, 3 ms, epoch 7)",
            ])
        #expect(
            style.lines(answer, columns: 30) == [
                "-[ row 1 ]--------------------", "id   | 1", "note | one two three four five",
                "     | six seven", "none | NULL", "-[ row 2 ]--------------------", "id   | 22", "note | ",
                "none | NULL", "(2 rows, 3 ms, epoch 7)",
            ])
        #expect(AnswerStyle(rows: .table).lines(answer, columns: 30).count == 5)
        // A plan is one column: its lines stay together.
        let plan = Self.answer(#"{"QUERY PLAN":"a long line of a plan, longer than the screen"}"#, [:])
        #expect(style.lines(plan, columns: 10)[2] == "a long line of a plan, longer than the screen")
    }

    @Test func rowsBecomeAFileOfCommaSeparatedValues() {
        let answer = Self.answer(
            #"{"a,b":1.50,"t":"say \"hi\"\nthere","e":"","n":null,"x":[1,2]}"# + "\n")
        let csv = AnswerStyle(rows: .csv)
        #expect(
            csv.lines(answer, columns: 5) == [
                #""a,b",t,e,n,x"#, "1.50,\"say \"\"hi\"\"\nthere\",\"\",,\"[1,2]\"",
            ])
        // Without a row the names are known all the same.
        let none = Self.answer("", ["dataprism-epoch": "1", "dataprism-columns": "id,a%2Cb,M%C3%BCller"])
        #expect(csv.lines(none, columns: 80) == [#"id,"a,b",Müller"#])
        #expect(AnswerStyle().lines(none, columns: 80).last == "(0 rows, 3 ms, epoch 1)")
    }

    @Test func statementsWithoutRowsAnswerWords() {
        let answer = Self.answer("{\"result\":\"INSERT 0 1\"}\n{\"result\":\"NOTICE: a\\u001bb\"}\n", [:])
        #expect(AnswerStyle().lines(answer, columns: 80) == ["INSERT 0 1", "NOTICE: a␛b"])
    }

    // MARK: The screen

    @Test func aPictureFitsTheScreen() {
        let screen = Screen(columns: 10, rows: 6)
        let picture = screen.fit([
            (0, ["head"]), (2, ["a", "b", "c"]), (1, ["\u{1B}[1mvery bold indeed\u{1B}[0m", "日本語日本語"]),
        ])
        #expect(picture == ["head", "a", "b", "\u{1B}[1mvery bold \u{1B}[0m", "日本語日本"])
        #expect(Screen(columns: 3, rows: 2).fit([(1, ["x"]), (0, ["abcdef", "y"])]) == ["abc"])
        #expect(Screen(columns: 3, rows: 0).fit([(0, ["x"])]).isEmpty)
    }

    // MARK: Errors

    @Test func aMarkStandsUnderThePlace() throws {
        let text = "SELECT a,\n       nope\nFROM t"
        let place = try #require(ErrorPosition(18, in: text))
        #expect(place.line == 2 && place.column == 8)
        #expect(place.lines("line 2: ") == ["line 2:        nope", "               ^"])
        #expect(ErrorPosition(1, in: "")?.lines("") == ["", "^"])
        #expect(ErrorPosition(5, in: "abc") == nil)
        #expect(ErrorPosition(0, in: "abc") == nil)
        // Positions count characters, the mark columns.
        #expect(ErrorPosition(4, in: "日本 x")?.lines("") == ["日本 x", "     ^"])
        #expect(ErrorPosition(4, in: "a\r\nb")?.lines("") == ["b", "^"])
        let long = String(repeating: "x", count: 500) + "!" + String(repeating: "y", count: 500)
        let lines = try #require(ErrorPosition(501, in: long)).lines("")
        #expect(lines[0].count < 110 && Array(lines[0])[lines[1].count - 1] == "!")
    }

    @Test func theClientShowsWhereAStatementIsWrong() {
        let body = #"{"code":"42703","message":"column \"nope\" does not exist","position":8,"hint":"try it"}"#
        #expect(
            NodeClient.message(body, about: "SELECT nope FROM t")
                == "column \"nope\" does not exist [42703]\nline 1: SELECT nope FROM t\n               ^\n  hint: try it"
        )
        #expect(NodeClient.message(body).hasSuffix("[42703] at character 8\n  hint: try it"))
        #expect(NodeClient.message("not JSON") == "not JSON")
    }

    // MARK: Statements

    @Test(arguments: [
        ("SELECT 1;", true), ("SELECT 1", false), ("SELECT ';", false), ("SELECT ';'", false), ("SELECT ';';", true),
        ("SELECT 'it''s;'", false), ("SELECT \"a;b\";", true), ("SELECT E'\\';';", true), ("SELECT E'\\';", false),
        ("SELECT '\\';", true), ("SELECT 1; -- done", true), ("SELECT 1 -- not;", false), ("SELECT /* ; */ 1", false),
        ("SELECT /* /* */ ; */ 1;", true), ("/* open ;", false), ("SELECT $$;$$", false), ("SELECT $a$ $$; $a$;", true),
        ("SELECT $1;", true), ("SELECT 1; SELECT 2", false), ("", false), (";", true),
    ]) func aStatementIsWholeAtItsSemicolon(text: String, isComplete: Bool) {
        var statement = StatementText()
        statement.add(text + "\n")
        #expect(statement.isComplete == isComplete)
        #expect(statement.text == text + "\n")
    }

    @Test(arguments: [
        ("SELECT 1 \\watch 5\n", "SELECT 1 \n", "\\watch 5"), ("\\x\n", "\n", "\\x"),
        ("SELECT 1; \\g\n", "SELECT 1; \n", "\\g"), ("SELECT '\\x'\n", "SELECT '\\x'\n", nil),
        ("-- \\x\n", "-- \\x\n", nil), ("SELECT $$\\x$$;\n", "SELECT $$\\x$$;\n", nil),
    ]) func aBackslashOutsideOfQuotesBeginsACommand(line: String, text: String, command: String?) {
        var statement = StatementText()
        statement.add(line)
        #expect(statement.text == text)
        #expect(statement.takeCommand() == command)
        #expect(statement.takeCommand() == nil)
    }

    @Test func anEmptyLineInACommentDoesNotEndIt() {
        var statement = StatementText()
        statement.add("\n")
        #expect(statement.isBlank)
        statement.add("/* a\n")
        #expect(statement.isEmpty && !statement.isBlank)
    }

    @Test func theHistoryHasAStatementOnOneLineWithoutItsComments() {
        var statement = StatementText()
        #expect(statement.isEmpty)
        for line in ["SELECT a, -- the first\n", "  'x\n", "y' /* and\n", " more */ FROM t;\n"] {
            #expect(!statement.isComplete)
            statement.add(line)
        }
        #expect(statement.isComplete)
        #expect(statement.line == "SELECT a,    'x\ny'   FROM t; ")
    }

    @Test func theHistoryIsForItsOwnersEyesAndBounded() throws {
        #expect(StatementHistory.path(["HOME": "/home/ada"]) == "/home/ada/.local/state/dataprism/history")
        #expect(StatementHistory.path(["HOME": "/h", "XDG_STATE_HOME": "/s"]) == "/s/dataprism/history")
        #expect(StatementHistory.path(["HOME": "/h", "XDG_STATE_HOME": "s"]) == "/h/.local/state/dataprism/history")
        #expect(StatementHistory.path([:]) == nil)
        let directory = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        defer { do { try FileManager.default.removeItem(atPath: directory) } catch { Issue.record("\(error)") } }
        let path = directory + "/state/history"
        let statements = ["SELECT 1;", "SELECT 'a\nb';", #"SELECT '\n\\';"#, "SELECT 'é\n\u{301}\\\u{301}日本';"]
        let first = try #require(StatementHistory(path: path))
        #expect(first.load().isEmpty)
        for statement in statements.prefix(2) { first.append(statement) }
        let second = try #require(StatementHistory(path: path))
        for statement in statements.dropFirst(2) { second.append(statement) }
        #expect(second.load() == statements)
        for number in 0..<StatementHistory.statementsMax { first.append("SELECT \(number);") }
        let kept = first.load()
        #expect(
            kept.count == StatementHistory.statementsMax && kept.last == "SELECT \(StatementHistory.statementsMax - 1);"
        )
        #expect(kept.first == "SELECT 0;" && first.load() == kept)
        let mode = try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
        #expect(mode == 0o600)
        #expect(StatementHistory(path: "/proc/nowhere/history") == nil)
    }
}
