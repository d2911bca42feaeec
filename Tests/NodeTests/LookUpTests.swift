import SQL
import Testing

/// A look-up has no plan. With a time limit, the same request is answered by a query; both must say the same.
@Suite struct LookUpTests {
    @Test func aLookUpAnswersAsAQueryDoes() async throws {
        try await TestNode.with { node in
            let made = try await node.sql(
                """
                CREATE MATERIALIZED VIEW pairs AS SELECT count(*) AS "user", name, id FROM events GROUP BY id, name;
                CREATE MATERIALIZED VIEW times AS SELECT at, sum(amount) AS total FROM events GROUP BY at;
                INSERT INTO docs VALUES ('a', 1), ('7', 2), ('it''s', 3), ('', 4), ('gone', 5);
                UPDATE docs SET v = NULL WHERE key = 'gone';
                INSERT INTO events (id, name, at, amount) VALUES (1, 'a', '2026-01-01', 1.50), (2, 'a', NULL, 1), (1, 'b', NULL, 1);
                SELECT count(*) FROM pairs, all_docs
                """)
            #expect(made.status == 200, "\(made.body)")
            var texts = [
                "'a'", "7", "'7'", "'it''s'", "''", "'gone'", "'none'", "'a", "E'a'", "'a' OR true", "key", "$1",
            ].map {
                "SELECT * FROM all_docs WHERE key = \($0)"
            }
            texts += [
                "select V, KEY from ALL_DOCS where \"key\"='a';", "SELECT v, v FROM all_docs WHERE key = 'a'",
                "SELECT nothing FROM all_docs WHERE key = 'a'", "SELECT * FROM all_docs WHERE v = 1",
                "SELECT * FROM docs WHERE key = 'a'", "SELECT * FROM times WHERE at = '2026-01-01'",
                "SELECT user FROM pairs WHERE id = 1 AND name = 'b'",
                "SELECT \"user\" FROM pairs WHERE name = 'a' AND id = 2",
                "SELECT * FROM pairs WHERE id = 1 AND id = 2", "SELECT * FROM pairs WHERE id = 'x' AND name = 'a'",
                "SELECT * FROM pairs WHERE id = 99999999999999999999 AND name = 'a'",
            ]
            let paths = [
                "all_docs?key=a", "all_docs?key=", "all_docs?key=%00", "pairs?key=1&key=a", "pairs?key=a&key=1",
                "pairs?key=1",
            ]
            let requests =
                texts.map { ("POST", "/sql?", $0) } + paths.map { ("GET", "/views/" + $0, "") }
                + [("POST", "/sql?arg=a", "SELECT v FROM all_docs WHERE key = $1")]
            for (method, path, text) in requests {
                let found = try await node.send(method, path, body: Array(text.utf8))
                let asked = try await node.send(method, path + "&query_timeout=100", body: Array(text.utf8))
                #expect(found.status == asked.status && found.body == asked.body, "\(path) \(text)")
                #expect(found.headers["dataprism-columns"] == asked.headers["dataprism-columns"])
            }
            #expect(try await node.sql(texts[0]).body == "{\"key\":\"a\",\"v\":1}\n")
            #expect(LookUpText.read(Array(texts[0].utf8), arguments: []) != nil)
        }
    }
}
