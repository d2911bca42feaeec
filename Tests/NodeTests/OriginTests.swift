import Foundation
import Testing

@testable import Commands
@testable import Node

/// Web pages that a person visits cannot use the node; ordinary clients, which say nothing of pages, can.
@Suite struct OriginTests {
    private static let drop = Array("DROP MATERIALIZED VIEW all_docs".utf8)

    /// The bug: a form's POST of text/plain runs statements, whoever's page has it.
    @Test func aForeignPageIsRefusedEverywhere() async throws {
        try await TestNode.with { node in
            let own = "http://127.0.0.1:\(node.port)"
            let foreign: [[String: String]] = [
                ["origin": "http://evil.example"], ["origin": "null"], ["origin": "http://127.0.0.1:1"],
                ["origin": "https://127.0.0.1:\(node.port)"], ["origin": "http://localhost:\(node.port)"],
                ["sec-fetch-site": "cross-site"], ["sec-fetch-site": "same-site"],
                ["origin": own + ".evil.example", "sec-fetch-site": "same-origin"],
                ["sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate", "sec-fetch-dest": "document"],
            ]
            for headers in foreign {
                for (method, path) in [
                    ("POST", "/sql"), ("POST", "/topics/events/records"), ("POST", "/admin/v1/rebalance"),
                    ("OPTIONS", "/sql"),
                ] {
                    let answer = try await node.send(method, path, headers: headers, body: Self.drop)
                    node.expectError(answer, 403, code: "foreign_origin")
                    #expect(answer.headers["access-control-allow-origin"] == nil)
                }
            }
            for path in ["/views/all_docs", "/admin/v1/pipeline"] {
                let answer = try await node.send("GET", path, headers: ["sec-fetch-site": "cross-site"])
                node.expectError(answer, 403, code: "foreign_origin")
            }
            // Nothing ran, and a link is no page's request.
            let link = ["sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate", "sec-fetch-dest": "document"]
            #expect(try await node.send("GET", "/views/all_docs", headers: link).status == 200)
            for headers in [[:], ["origin": own], ["sec-fetch-site": "none"], ["sec-fetch-site": "same-origin"]] {
                #expect(
                    try await node.send("POST", "/sql", headers: headers, body: Array("SELECT 1".utf8)).status == 200)
            }
        }
    }

    /// A name that leads to the node today, and that its page is from: the browser takes them for one site.
    @Test func aNameIsNotTheNode() {
        let check = OriginCheck(allowed: [], host: "node.example")
        for (authority, isOwn) in [
            ("10.0.0.7:7070", true), ("[::1]:7070", true), ("localhost", true), ("Node.example:7070", true),
            ("evil.example:7070", false), ("10.0.0.7.evil.example", false),
        ] {
            #expect(check.isOwn("http://" + authority.lowercased(), authority) == isOwn, "\(authority)")
            #expect(!check.isOwn("https://" + authority, authority))
        }
        #expect(!check.isOwn("http://10.0.0.7", nil))
    }

    @Test func anAllowedPageCanAskAndReadTheAnswer() async throws {
        let page = "https://app.example.com"
        try await TestNode.with(allowedOrigins: [page]) { node in
            let headers = ["origin": page, "sec-fetch-site": "cross-site"]
            let question = try await node.send(
                "OPTIONS", "/topics/events/records",
                headers: headers.merging(["access-control-request-method": "POST"]) { $1 })
            #expect(question.status == 204 && question.headers["access-control-allow-origin"] == page)
            #expect(question.headers["access-control-allow-headers"]?.contains("Idempotency-Key") == true)
            for (text, status) in [("SELECT 1 AS one", 200), ("SELEC", 400)] {
                let answer = try await node.send("POST", "/sql", headers: headers, body: Array(text.utf8))
                #expect(answer.status == status && answer.headers["access-control-allow-origin"] == page)
                #expect(answer.headers["vary"] == "Origin")
            }
            node.expectError(
                try await node.send("POST", "/sql", headers: ["origin": page + ".evil"], body: Self.drop), 403)
        }
    }

    @Test func originsAreGivenAsBrowsersWriteThem() throws {
        for (text, origin) in [
            ("https://App.Example.com", "https://app.example.com"), ("https://a.example:443/", "https://a.example"),
            ("http://localhost:3000", "http://localhost:3000"), ("http://[::1]:3000", "http://[::1]:3000"),
        ] {
            #expect(try OriginCheck.origin(text) == origin)
        }
        for text in [
            "*", "null", "", "app.example.com", "https://a/b", "https://u:p@a", "ftp://a", "https://", "https://a b",
        ] {
            #expect(throws: ConfigurationFailure.self, "\(text)") { try OriginCheck.origin(text) }
        }
    }
}
