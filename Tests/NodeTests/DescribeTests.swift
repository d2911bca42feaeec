import Foundation
import Testing

@testable import Commands
@testable import Node

/// `dataprism describe`: its output is a pipeline file, and says how the file is read.
@Suite struct DescribeTests {
    private static func report(_ name: String, _ text: String, json: Bool = false) throws -> String {
        try report(name, Data(text.utf8), json: json)
    }

    private static func report(_ name: String, _ text: Data, options: [String: String] = [:], json: Bool = false) throws
        -> String
    {
        let folder = FileManager.default.temporaryDirectory.path + "/dataprism-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { do { try FileManager.default.removeItem(atPath: folder) } catch { Issue.record("\(error)") } }
        try text.write(to: URL(fileURLWithPath: folder + "/" + name))
        return try DescribeCommand.report(on: folder + "/" + name, options: options, json: json)
    }

    @Test func aFileBecomesAStatementWithWhatWasFound() throws {
        let text = try Self.report("Fuel prices.csv", "Station;City;Price\n1;Köln;1,79\n2;Málaga;1,55\n")
        #expect(text.hasPrefix("CREATE TABLE fuel_prices ("))
        #expect(text.contains("station") && text.contains("numeric") && text.contains("semicolons"))
        #expect(text.contains("Köln") && text.contains("1.79"))
        // All but the statement is a comment.
        let rest = try #require(text.firstRange(of: ");\n"))
        #expect(text[rest.upperBound...].split(separator: "\n").allSatisfy { $0.hasPrefix("--") })
    }

    @Test func objectsBecomeColumnsToo() throws {
        let text = try Self.report("a.ndjson", "{\"id\":1,\"tags\":[\"x\"]}\n{\"id\":2,\"tags\":[]}\n", json: true)
        #expect(text.contains("\"name\":\"tags\",\"type\":\"jsonb\"") && text.contains("\"rows\":[{\"id\":1,"))
    }

    @Test func whatIsProbablyMeantBecomesAnOption() throws {
        let found = try Self.report("a.csv", "Tag;Ort\n09.04.26;Köln\n")
        #expect(found.contains("date_order = 'dmy');") && found.contains("2026-04-09 | Köln"))
    }

    @Test func anEncodingIsNeverGuessed() throws {
        // These bytes are "Жук" in windows-1251, and "Æóê" in windows-1252.
        let bytes = Data("id,name\n1,".utf8) + [0xC6, 0xF3, 0xEA, 0x0A]
        let error = #expect(throws: (any Error).self) { try Self.report("a.csv", bytes) }
        #expect(String(describing: error).contains("is not UTF-8: save the file as UTF-8"))
        #expect(try Self.report("a.csv", bytes, options: ["encoding": "windows-1251"]).contains("Жук"))
    }

    @Test func commasBetweenFieldsAreNoDecimalOnes() throws {
        let found = try Self.report("a.csv", "town,people\nBasel,\"177,571\"\n")
        #expect(found.contains("decimal = '.'") && found.contains("177571"))
        #expect(try !Self.report("a.csv", "town,people\nBasel,\"177,5\"\n").contains("decimal = '.'"))
    }

    @Test func valuesShowTheTypesOfTheirColumns() throws {
        let found = try Self.report(
            "a.csv",
            "sent_at,day,booked,opened,fee\n1772000000.5,20260409,9-Apr-2026,2026/04/09 10:00,$5\n"
                + "1772000001,20260410,10-Apr-2026,2026/04/10 9:30,7\n", json: true)
        let types = ["timestamp without time zone", "date", "date", "timestamp without time zone", "text"]
        for (name, type) in zip(["sent_at", "day", "booked", "opened", "fee"], types) {
            #expect(found.contains("{\"name\":\"\(name)\",\"type\":\"\(type)\"}"), "\(name)")
        }
        #expect(found.contains("$5 is no plain number"))
    }

    @Test(arguments: [
        ("", "holds no records"), ("PK\u{3}\u{4}x", "save it as CSV"), ("{'id': 1}", "It begins with: {'id': 1}"),
    ])
    func aFileWithoutRecordsIsRefused(_ text: String, _ reason: String) {
        #expect {
            try Self.report("a.csv", text)
        } throws: {
            "\($0)".contains(reason)
        }
    }

    static let awkward: [(text: String, shown: [String])] = [
        ("\"name\",\"size\"\n\"x\",\"1\"\n", ["size bigint"]),
        ("\"name\";\"size\"\n\"x\";\"1\"\n", ["size bigint", "semicolons"]),
        ("Date;Time;Until\n17/03/2026;18.05.10;18.00.00\n", ["date  date", "time  text", "until text"]),
        (
            String(
                repeating: "10.0.0.1 - - [17/Mar/2026:10:20:31 +0000] \"GET /\" 200 \"Mozilla (X11; Linux)\"\n",
                count: 3), ["format = 'raw')", "line text"]
        ),
        ("1;a;b\n2;c\n3;d;e\n", ["format = 'raw')"]),
        ("id,said\n1,\"a \\\"b\\\", c\\\\\"\n", ["escape = '\\'", "a \"b\", c\\"]),
        ("day,n\n04/05/2026,1\n", ["day text", "set date_order"]),
        (
            "id,n\n" + String(repeating: "1,2\n", count: 20_000) + "Total,2.5\n",
            ["id text", "n  numeric", "if it has totals"]
        ),
    ]

    @Test(arguments: awkward.indices) func whatItPrintsReadsItsFile(number: Int) throws {
        let found = try Self.report("a.txt", Self.awkward[number].text)
        for part in Self.awkward[number].shown { #expect(found.contains(part), "\(found)") }
        #expect(!found.contains("refused"), "\(found)")
    }

    @Test func recordsThatNoTableReadsAreCounted() throws {
        #expect(try Self.report("a.csv", "id,n\n1,2\n3\n4,5\n").contains("1 of 3 records will be refused"))
    }

    @Test func aPushSaysWhatItsTextLooksLike() async throws {
        try await TestNode.with { node in
            #expect(try await node.push("events", "id,name\n1,a\n").body.contains("looks like CSV"))
            _ = try await node.sql("CREATE TABLE sums (item text, n int) WITH (format = 'csv')")
            #expect(try await node.push("sums", "item,n\na,1\nTotal,1\n").body.contains("if it has totals"))
            #expect(try await !node.push("sums", "item,n\nTotal,1\na,1\n").body.contains("totals"))
        }
    }

    @Test func optionsAreChecked() throws {
        #expect(try DescribeCommand.parse("delimiter=|") == ("delimiter", "|"))
        for option in ["delimiter=xx", "decimal", "colour=red", "encoding=klingon"] {
            #expect(throws: (any Error).self) { try DescribeCommand.parse(option) }
        }
    }

    @Test(arguments: [
        ("orders.csv.gz", "orders"), ("Order.json", "\"order\""), ("2026-01.csv", "_2026_01"), ("-.csv", "records"),
    ])
    func aTableIsNamedAfterItsFile(file: String, table: String) {
        #expect(DescribeCommand.tableName("/tmp/" + file) == table)
    }
}
