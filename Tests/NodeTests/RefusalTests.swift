import Dataflow
import Foundation
import Log
import Reading
import Session
import Testing

@testable import Commands
@testable import Node

/// Records that a table refuses are told to whoever sends them: the bug was an answer that looked well.
@Suite struct RefusalTests {
    private static let tables = """
        CREATE TABLE trips (id bigint NOT NULL, at timestamp) WITH (connector = 'http', event_time = 'at', lateness = '0 seconds', partitions = 1);
        CREATE MATERIALIZED VIEW all_trips AS SELECT id FROM trips;
        """

    /// As text, so many seconds from now on.
    private static func time(_ seconds: Int64) -> String {
        TextFormat.string(.timestamp(Int64(Date().timeIntervalSince1970 + Double(seconds)) * 1_000_000))
    }

    private static func lines(_ times: [Int64]) -> String {
        times.enumerated().map { "{\"id\":\($0),\"at\":\"\(time($1))\"}\n" }.joined()
    }

    @Test func aPushIsToldWhatIsMalformedAndTooFarAhead() async throws {
        try await TestNode.with { node in
            _ = try await node.sql(Self.tables)
            let answer = try await node.push(
                "trips", Self.lines([-10, 7190]) + "\n{\"id\":\"x\"}\n{\"id\":5}\n" + Self.lines([86_400 * 3]))
            #expect(answer.status == 200)
            let fields = answer.json
            #expect(fields["records"] as? Int == 5 && fields["accepted"] as? Int == 1)
            #expect(fields["malformed"] as? Int == 2 && fields["skewed"] as? Int == 2)
            #expect(fields["late"] == nil)
            let errors = fields["errors"] as? [[String: Any]] ?? []
            #expect(errors.map { $0["line"] as? Int } == [2, 4, 5, 6])
            let refused = fields["refused"] as? [[String: Any]] ?? []
            #expect(refused.map { $0["code"] as? String } == ["skew", "malformed"])
            let message = try #require(refused.first?["message"] as? String)
            #expect(message.contains("2 h ahead") && message.contains("local time that was sent as UTC"))
            #expect((refused.first?["hint"] as? String)?.contains("UTC") == true)
            let token = try #require(fields["token"] as? String)
            #expect(try await node.sql("SELECT id FROM all_trips", after: token).body == "{\"id\":0}\n")
        }
    }

    @Test func whoWaitsForTheJudgementIsToldWhatIsLate() async throws {
        try await TestNode.with { node in
            _ = try await node.sql(Self.tables)
            _ = try await node.push("trips", Self.lines([-10]))
            let answer = try await node.send(
                "POST", "/topics/trips/records?judged=1", body: Array(Self.lines([-5, -300, -4, -200]).utf8))
            let fields = answer.json
            #expect(fields["accepted"] as? Int == 2 && fields["late"] as? Int == 2, "\(answer.body)")
            let errors = fields["errors"] as? [[String: Any]] ?? []
            #expect(
                errors.map { $0["line"] as? Int } == [2, 4] && errors.allSatisfy { $0["code"] as? String == "late" })
            // All is late: an error for those who want one, and the records are kept.
            let strict = try await node.send(
                "POST", "/topics/trips/records?judged=true&strict=1", body: Array(Self.lines([-900]).utf8))
            node.expectError(strict, 422, code: "refused")
            #expect(strict.body.contains("trips.dead") && strict.json["token"] is String)
        }
    }

    @Test func onlyARequestOfWhichNothingIsUsableIsAnErrorToTheStrict() async throws {
        try await TestNode.with { node in
            let path = "/topics/events/records?strict=1"
            let bad = Array("nonsense\n{\"id\":\"x\"}\n".utf8)
            let refused = try await node.send("POST", path, body: bad)
            node.expectError(refused, 422, code: "refused")
            #expect(refused.json["malformed"] as? Int == 2)
            let dead = try await node.sql(
                "SELECT count(*) AS n FROM \"events.dead\"", after: refused.json["token"] as? String)
            #expect(dead.body == "{\"n\":2}\n")
            #expect(try await node.send("POST", path, body: bad + Array("{\"id\":1}".utf8)).status == 200)
            #expect(try await node.send("POST", path, body: []).status == 200)
            #expect(try await node.push("events", "nonsense").status == 200)
            node.expectError(try await node.send("POST", "/topics/events/records?strict=maybe", body: bad), 400)
        }
    }

    @Test func anInsertFailsInstead() async throws {
        try await TestNode.with { node in
            _ = try await node.sql(Self.tables)
            let answer = try await node.sql(
                "INSERT INTO trips VALUES (1, now()), (2, now() + interval '7170 seconds')")
            #expect(answer.status == 400 && answer.body.contains("refuses a row: the event time"), "\(answer.body)")
            #expect(try await node.sql("SELECT count(*) AS n FROM trips").body == "{\"n\":0}\n")
        }
    }

    /// The bug: with several tables over one topic, each record would count as refused that is not for the first of them.
    @Test func aRecordThatAnotherTableTakesIsNotRefused() {
        let table = { (name: String, type: DataType) in
            TableSchema(
                name: name, topic: "t", columns: [ColumnSchema(name: "v", type: type)], format: .json, connector: "http"
            )
        }
        var records = RecordSet()
        for line in [#"{"v":1}"#, #"{"v":"2026-01-01"}"#, #"{"v":{}}"#, "[", #"{"v":5}"#] {
            records.append(value: Array(line.utf8))
        }
        let one = AppendValidation(records, tables: [table("a", .bigint)], appendTime: 0)
        #expect(one.counts.accepted == 2 && one.counts.malformed == 3)
        let two = AppendValidation(records, tables: [table("a", .bigint), table("b", .date)], appendTime: 0)
        #expect(two.counts.accepted == 3 && two.counts.malformed == 2)
        #expect(two.problems.map(\.record) == [1, 2, 3])
        #expect(AppendValidation(RecordSet(), tables: [], appendTime: 0).counts.accepted == 0)
    }

    @Test(arguments: [
        (7200, "2 h ahead", true), (7190, "2 h ahead", true), (19_790, "5 h 30 min ahead", true),
        (5000, "1 h 23 min ahead", false), (86_400 * 40, "40 days ahead", false), (3700, "1 h 2 min ahead", false),
    ]) func aLocalTimeIsKnownByItsDistance(seconds: Int64, ahead: String, isLocal: Bool) {
        let message = SkewMessage.text(
            1_800_000_000_000_000 + seconds * 1_000_000, appendTime: 1_800_000_000_000_000, allowed: 3_600_000_000)
        #expect(message.contains(ahead) && message.contains("at most 1 h is allowed"))
        #expect(message.contains("local time") == isLocal)
    }
}
