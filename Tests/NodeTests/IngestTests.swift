import Coordination
import Dataflow
import Foundation
import Reading
import Testing

@testable import Commands
@testable import Node

/// Nasty records (RELIABILITY's list for ingest): each becomes a row or a dead letter, never both, never neither, and the stream goes on.
@Suite struct IngestTests {
    private static let nested = String(repeating: "[", count: 10_000) + String(repeating: "]", count: 10_000)
    private static let wide = (0..<10_000).map { #""c\#($0)":\#($0)"# }.joined(separator: ",")

    /// Lines with what they become: the row's JSON, or nil for a dead letter.
    private static let texts: [(line: String, row: String?)] =
        [
            (
                #"{"id":9223372036854775807}"#,
                #"{"id":9223372036854775807,"name":null,"at":null,"amount":null,"ratio":null}"#
            ),
            (
                #"{"id":-9223372036854775808}"#,
                #"{"id":-9223372036854775808,"name":null,"at":null,"amount":null,"ratio":null}"#
            ),
            (#"{"id":9223372036854775808}"#, nil),
            (#"{"id":18446744073709551616}"#, nil),
            (#"{"id":-0,"amount":-0}"#, #"{"id":0,"name":null,"at":null,"amount":0,"ratio":null}"#),
            (#"{"id":1.5}"#, nil),
            (#"{"id":true}"#, nil),
            (#"{"ratio":1e400}"#, nil),
            (
                #"{"amount":1e400}"#,
                #"{"id":null,"name":null,"at":null,"amount":1\#(String(repeating: "0", count: 400)),"ratio":null}"#
            ),
            // The nearest double is zero.
            (#"{"ratio":1e-400}"#, #"{"id":null,"name":null,"at":null,"amount":null,"ratio":0}"#),
            (
                #"{"amount":123456789012345678901234567890.12}"#,
                #"{"id":null,"name":null,"at":null,"amount":123456789012345678901234567890.12,"ratio":null}"#
            ),
            (#"{"name":"\u0000"}"#, nil),
            (#"{"name":"\ud800"}"#, nil),
            (#"{"name":"\ud83d\ude00"}"#, #"{"id":null,"name":"😀","at":null,"amount":null,"ratio":null}"#),
            (#"{"id":1,"other":\#(nested)}"#, nil),
            (nested, nil),
            (#"{\#(wide),"id":5}"#, #"{"id":5,"name":null,"at":null,"amount":null,"ratio":null}"#),
            (
                #"{"at":"9999-12-31 23:59:59.999999"}"#,
                #"{"id":null,"name":null,"at":"9999-12-31 23:59:59.999999","amount":null,"ratio":null}"#
            ),
            (
                #"{"at":"0001-01-01"}"#,
                #"{"id":null,"name":null,"at":"0001-01-01 00:00:00","amount":null,"ratio":null}"#
            ),
            (
                #"{"at":"2016-12-31 23:59:60"}"#,
                #"{"id":null,"name":null,"at":"2017-01-01 00:00:00","amount":null,"ratio":null}"#
            ),
            (#"{"at":"infinity"}"#, #"{"id":null,"name":null,"at":"infinity","amount":null,"ratio":null}"#),
            (#"{"at":"2026-02-30"}"#, nil),
            (#"{"at":"2026-01-01 24:00:01"}"#, nil),
            (#"{"id":1"#, nil), ("{}}", nil), ("nonsense", nil), ("[]", nil), ("null", nil),
            ("{}", #"{"id":null,"name":null,"at":null,"amount":null,"ratio":null}"#),
        ]
    private static let badUTF8: [UInt8] = Array(#"{"name":""#.utf8) + [0xC3, 0x28] + Array(#""}"#.utf8)
    private static let cases: [(line: [UInt8], row: String?)] =
        texts.map { (Array($0.line.utf8), $0.row) } + [(badUTF8, nil)]

    @Test func eachNastyRecordIsARowOrADeadLetterAndTheStreamGoesOn() async throws {
        try await TestNode.with { node in
            var body: [UInt8] = []
            for (line, _) in Self.cases { body += line + [0x0A] }
            body += Array(#"{"id":77,"name":"last"}"#.utf8)
            let answer = try await node.send("POST", "/topics/events/records", body: body)
            #expect(answer.status == 200)
            #expect(answer.json["records"] as? Int == Self.cases.count + 1)
            let refused = (answer.json["errors"] as? [[String: Any]] ?? []).compactMap { $0["line"] as? Int }
            let dead = Self.cases.indices.filter { Self.cases[$0].row == nil }
            #expect(refused == dead.map { $0 + 1 })
            let token = try #require(answer.json["token"] as? String)
            let rows = try await node.sql("SELECT * FROM all_events", after: token)
            let expected =
                Self.cases.compactMap(\.row) + [#"{"id":77,"name":"last","at":null,"amount":null,"ratio":null}"#]
            #expect(rows.body.split(separator: "\n").map(String.init).sorted() == expected.sorted())
            let letters = try await node.sql(
                "SELECT _offset, reason FROM \"events.dead\" ORDER BY _offset", after: token)
            let offsets = letters.body.split(separator: "\n").compactMap {
                OrderedRow($0)?["_offset"].flatMap { Int($0) }
            }
            #expect(offsets == dead)
            #expect(!letters.body.contains("\"reason\":\"\""))
        }
    }

    @Test func aPushIsToldHowItsTextWasRead() async throws {
        try await TestNode.with { node in
            _ = try await node.sql(
                "CREATE TABLE stops (id bigint, name text) WITH (connector = 'http', format = 'csv')")
            let body = "id,name,zone\n1,Zürich,4\n".unicodeScalars.map { UInt8($0.value) }
            let answer = try await node.send(
                "POST", "/topics/stops/records", headers: ["content-type": "text/csv; charset=ISO-8859-1"], body: body)
            #expect(answer.json["notes"] as? [String] == ["no column is named \"zone\": left out"])
            let token = try #require(answer.json["token"] as? String)
            #expect(try await node.sql("SELECT name FROM stops", after: token).body == "{\"name\":\"Zürich\"}\n")
        }
    }

    @Test(arguments: ["stored", "virtual"]) func theStatusTellsHowAFileWasRead(storage: String) async throws {
        try await TestNode.with { node in
            let path = node.directory + "/stops.csv"
            try Data("id,name,zone\n1,Basel,4\n".utf8).write(to: URL(fileURLWithPath: path))
            _ = try await node.sql(
                """
                CREATE TABLE stops (id bigint, name text)
                    WITH (connector = 'file', path = '\(path)', format = 'csv', storage = '\(storage)');
                CREATE MATERIALIZED VIEW all_stops AS SELECT * FROM stops;
                """)
            #expect(try await node.runtime.waitUntilDrained())
            let connectors = try await node.send("GET", "/status").json["connectors"] as? [String: [String: Any]]
            #expect(connectors?["stops"]?["notes"] as? [String] == ["\(path): no column is named \"zone\": left out"])
        }
    }

    @Test func linesEndInAnyWay() async throws {
        try await TestNode.with { node in
            let answer = try await node.push(
                "events", "\u{FEFF}{\"id\":1}\r\n\r\n\n  \t\n{\"id\":2}\r\nnonsense\n{\"id\":3}")
            #expect(answer.json["records"] as? Int == 4)
            let errors = answer.json["errors"] as? [[String: Any]] ?? []
            #expect(errors.count == 1 && errors[0]["line"] as? Int == 6 && errors[0]["code"] as? String == "malformed")
            let token = try #require(answer.json["token"] as? String)
            #expect(try await node.sql("SELECT sum(id) AS s FROM all_events", after: token).body == "{\"s\":6}\n")
            for empty in ["", "\n", "\u{FEFF}", "\r\n\r\n"] {
                let none = try await node.push("events", empty)
                #expect(none.status == 200 && none.json["records"] as? Int == 0, "\(none)")
            }
        }
    }

    @Test func aRecordMayHaveAsManyBytesAsTheLimitAndNoMore() async throws {
        try await TestNode.with { node in
            let frame = #"{"id":1,"name":""}"#.utf8.count
            func line(_ size: Int, _ letter: String) -> String {
                #"{"id":1,"name":"\#(String(repeating: letter, count: size - frame))"}"#
            }
            let limit = SourceDecoder.recordBytesMax
            let answer = try await node.push(
                "events", line(limit, "a") + "\n" + line(limit + 1, "b") + "\n" + line(100, "c"))
            #expect(answer.json["records"] as? Int == 3)
            let errors = answer.json["errors"] as? [[String: Any]] ?? []
            #expect(errors.count == 1 && errors[0]["line"] as? Int == 2)
            #expect(errors[0]["code"] as? String == "too_large")
            let token = try #require(answer.json["token"] as? String)
            let lengths = try await node.sql("SELECT length(name) AS n FROM all_events ORDER BY n", after: token)
            #expect(lengths.body == "{\"n\":\(100 - frame)}\n{\"n\":\(limit - frame)}\n")
            let dead = try await node.sql("SELECT reason, length(record) AS n FROM \"events.dead\"", after: token)
            #expect(dead.body == "{\"reason\":\"too_large\",\"n\":\(SourceDecoder.deadRecordBytesMax)}\n")
        }
    }

    @Test func aKeyMayBeAMegabyteLong() async throws {
        try await TestNode.with { node in
            let key = String(repeating: "k", count: 1_000_000)
            _ = try await node.push("docs", "{\"key\":\"\(key)\",\"v\":1}")
            let answer = try await node.push("docs", "{\"key\":\"\(key)\",\"v\":2}\n{\"key\":\"x\",\"v\":3}")
            let token = try #require(answer.json["token"] as? String)
            let rows = try await node.sql("SELECT length(key) AS n, v FROM all_docs ORDER BY n", after: token)
            #expect(rows.body == "{\"n\":1,\"v\":3}\n{\"n\":1000000,\"v\":2}\n")
            let deleted = try await node.push("docs", "{\"_deleted\":true,\"key\":\"\(key)\"}")
            let after = try #require(deleted.json["token"] as? String)
            #expect(try await node.sql("SELECT count(*) AS n FROM all_docs", after: after).body == "{\"n\":1}\n")
            let one = try await node.send("GET", "/views/all_docs?key=x")
            #expect(one.body == "{\"key\":\"x\",\"v\":3}\n")
            #expect(one.headers["dataprism-epoch"] != nil && one.headers["dataprism-frontier"] != nil)
        }
    }

    /// The bug: it became a row.
    @Test func aDeletionWithoutAKeyIsADeadLetter() async throws {
        try await TestNode.with { node in
            let answer = try await node.push("events", "{\"id\":1}\n{\"id\":1,\"_deleted\":true}")
            let token = try #require(answer.json["token"] as? String)
            #expect(answer.body.contains("\"line\":2") && answer.body.contains("the table has no primary key"))
            #expect(try await node.sql("SELECT id FROM all_events", after: token).body == "{\"id\":1}\n")
            let dead = try await node.sql("SELECT count(*) AS n FROM \"events.dead\"", after: token)
            #expect(dead.body == "{\"n\":1}\n")
        }
    }

    @Test func anInsertMayNameTheClock() async throws {
        try await TestNode.with { node in
            let answer = try await node.sql(
                """
                INSERT INTO events (id, at, ratio) VALUES (1, now(), 1e300), (2, current_date - 1, 1);
                SELECT count(*) AS n FROM all_events WHERE at > TIMESTAMP '2026-01-01' AND ratio > 0
                """)
            #expect(answer.body == "{\"n\":2}\n")
            let uneven = try await node.sql("INSERT INTO events VALUES (1), (2, 'x')")
            #expect(uneven.status == 400 && uneven.body.contains("VALUES lists must all be the same length"))
        }
    }

    /// The reader of files takes 50,000 records at a time, and several such parts make one append.
    @Test func aTableWithAKeyTakesALargeFileWhole() async throws {
        try await TestNode.with { node in
            let path = node.directory + "/keys.csv"
            let text = "id\n" + (0..<160_000).map { "\($0 / 2)\n" }.joined()
            try text.write(toFile: path, atomically: false, encoding: .utf8)
            let made = try await node.sql(
                """
                CREATE TABLE keys (id bigint PRIMARY KEY) WITH (connector = 'file', path = '\(path)', format = 'csv');
                CREATE MATERIALIZED VIEW keys_seen AS SELECT count(*) AS n FROM keys
                """)
            #expect(made.status == 200, "\(made.body)")
            var answer = made
            try await until {
                answer = try await node.sql("SELECT n FROM keys_seen")
                return answer.status != 200 || answer.body.contains("80000")
            }
            #expect(answer.status == 200, "\(answer.body)")
        }
    }
}
