// A top-n keeps only the parts of a document that are read behind it.
import Testing

@Suite struct EarlyPartsTests {
    @Test(arguments: [
        ("upper(d->'a'->>'b'), n", "Project: id, k, (d -> 'a') ->> 'b'"), ("d->>'a', d", "Project: id, k, d"),
        ("d->>k", "Project: id, k, d"),
    ])
    func whatATopKeeps(shown: String, kept: String) throws {
        var pipeline = Pipeline()
        try pipeline.run("CREATE TABLE note (id bigint PRIMARY KEY, k text, d jsonb)")
        let plan = try pipeline.explain(
            """
            CREATE MATERIALIZED VIEW v AS SELECT \(shown)
            FROM (SELECT *, row_number() OVER (PARTITION BY k ORDER BY id) AS n FROM note) t WHERE n < 3
            """)
        #expect(plan.split(separator: "\n").dropLast().last?.hasSuffix(kept) == true, "\(plan)")
    }
}
