import Foundation
import Testing

@testable import Commands
@testable import Node

/// Text that others choose stays text: in a statement, on a terminal, in a log line and in a metric.
@Suite struct HostileTextTests {
    /// A quote that belongs to the mark behind it, to whoever compares characters.
    private static let mark = "\u{301}"

    private static func encoded(_ text: String) -> String {
        text.utf8.map { "%" + (String($0, radix: 16).count == 1 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    /// The bug: the view is dropped, and the answer is 400.
    @Test func noNameOrValueOfAViewsRowsIsReadAsSQL() async throws {
        try await TestNode.with { node in
            let drop = ";DROP MATERIALIZED VIEW all_docs;--"
            for quote in ["\"", "'", "\"\(Self.mark)", "'\(Self.mark)", "\\'", "\0", "\n", ")"] {
                let text = Self.encoded(quote + drop)
                let dead = Self.encoded("events.dead" + quote + drop + ".dead")
                #expect(try await node.send("GET", "/views/\(dead)").status == 404)
                for parameter in ["key", "where", "order", "limit"] {
                    let answer = try await node.send("GET", "/views/all_docs?\(parameter)=\(text)")
                    // A key may be any text; it is none of a row's.
                    #expect(parameter == "key" ? answer.status == 200 && answer.body.isEmpty : answer.status == 400)
                }
            }
            #expect(try await node.send("GET", "/views/all_docs").status == 200)
        }
    }

    @Test func aConditionIsOneExpressionAndItsErrorsHaveTheirPlace() async throws {
        try await TestNode.with { node in
            let pushed = try await node.push(
                "docs", #"{"key":"a'b","v":1}"# + "\n" + #"{"key":"c","v":2}"# + "\n" + #"{"key":"d e+f","v":0}"#)
            let after = "&after=\(pushed.json["token"] as? String ?? "")"
            func get(_ query: String) async throws -> Wire.Answer {
                try await node.send("GET", "/views/all_docs?" + query + after)
            }
            #expect(try await get("key=a%27b").body == "{\"key\":\"a'b\",\"v\":1}\n")
            #expect(try await get("key=d+e%2Bf").body == "{\"key\":\"d e+f\",\"v\":0}\n")
            #expect(try await get("where=v%3E1%20--%20that%27s%20all").body == "{\"key\":\"c\",\"v\":2}\n")
            #expect(
                try await get("where=v%3E1%20OR%20true&key=c&order=v%20desc&limit=9").body
                    == "{\"key\":\"c\",\"v\":2}\n")
            #expect(try await get("order=v%20desc&limit=1").body == "{\"key\":\"c\",\"v\":2}\n")
            for more in ["v>1 LIMIT 1", "v>1 UNION SELECT 1", "v>1 GROUP BY v", "v>1; SELECT 1", "true) OR (true", ""] {
                node.expectError(try await get("where=" + Self.encoded(more)), 400, code: "42601")
            }
            let unknown = try await get("key=c&where=" + Self.encoded("v > 1 AND nope = 2"))
            node.expectError(unknown, 400, code: "42703")
            #expect(unknown.json["position"] as? Int == 11)
            node.expectError(try await get("order=nope"), 400, code: "42703")
        }
    }

    @Test func aViewsNameAddsNoMetric() {
        let name = "a\"\(Self.mark)} 1\nforged{x=\"\r\n\\"
        let label = MetricsText.label("view", name)
        #expect(label == "view=\"a\\\"\(Self.mark)} 1\\nforged{x=\\\"\\\\u000d\\n\\\\\"")
        #expect(MetricsText.label("view", "a\u{85}") != MetricsText.label("view", "a\u{2028}"))
    }

    @Test func whatIsShownAsAWholeKeepsItsLinesAndItsJSON() throws {
        let json = "{\"a\":\"x\u{9B}31m\u{202E}y\u{7F}\"}\n"
        let shown = TableText.shown(json)
        #expect(shown == "{\"a\":\"x\\u009b31m\\u202ey\\u007f\"}\n")
        let fields = try JSONSerialization.jsonObject(with: Data(shown.utf8)) as? [String: String]
        #expect(fields?["a"] == "x\u{9B}31m\u{202E}y\u{7F}")
        #expect(TableText.shown("a\tb\n\u{1B}[31mé\r\n") == "a\tb\n␛[31mé␍\n")
        #expect(TableText.shown("日本語 👩‍👩‍👧\n") == "日本語 👩‍👩‍👧\n")
    }

    @Test func noMessageHasAURLsPassword() async {
        #expect(
            URLPassword.hidden("no node at http://ada:s3@cret/x@host:1 (refused)")
                == "no node at http://***@host:1 (refused)")
        #expect(URLPassword.hidden("\"https://t@a\" and \"https://b/c\"") == "\"https://***@a\" and \"https://b/c\"")
        for text in ["", "://", "a@b", "http://a b@c"] {
            #expect(URLPassword.hidden(text) == text)
        }
    }
}
