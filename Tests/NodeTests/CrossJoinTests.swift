import Testing

/// Joins of every row with every other one, in a view.
@Suite struct CrossJoinTests {
    private func rows(_ node: TestNode, _ sql: String, after: String? = nil) async throws -> [String] {
        let answer = try await node.sql(sql, after: after)
        #expect(answer.status == 200, "\(answer.body)")
        return answer.body.split(separator: "\n").map(String.init).sorted()
    }

    private func push(_ node: TestNode, _ topic: String, _ text: String) async throws -> String {
        try #require(try await node.push(topic, text).json["token"] as? String)
    }

    @Test func everyRowMeetsEveryOtherAsTheyComeAndGo() async throws {
        try await TestNode.with { node in
            _ = try await rows(
                node,
                """
                CREATE MATERIALIZED VIEW wide AS SELECT id, v FROM events CROSS JOIN docs;
                CREATE MATERIALIZED VIEW above AS SELECT id, v FROM events LEFT JOIN docs ON v > id + 6
                """)
            _ = try await push(node, "events", "{\"id\":1}\n{\"id\":2}")
            var token = try await push(node, "docs", #"{"key":"a","v":7}"#)
            #expect(
                try await rows(node, "SELECT * FROM wide", after: token) == [#"{"id":1,"v":7}"#, #"{"id":2,"v":7}"#])
            token = try await push(node, "docs", #"{"key":"b","v":8}"#)
            let all = [#"{"id":1,"v":7}"#, #"{"id":1,"v":8}"#, #"{"id":2,"v":7}"#, #"{"id":2,"v":8}"#]
            #expect(try await rows(node, "SELECT * FROM wide", after: token) == all)
            #expect(
                try await rows(node, "SELECT * FROM above", after: token) == [
                    #"{"id":1,"v":8}"#, #"{"id":2,"v":null}"#,
                ])
            token = try await push(node, "docs", #"{"key":"a","_deleted":true}"#)
            #expect(
                try await rows(node, "SELECT * FROM wide", after: token) == [#"{"id":1,"v":8}"#, #"{"id":2,"v":8}"#])
        }
    }
}
