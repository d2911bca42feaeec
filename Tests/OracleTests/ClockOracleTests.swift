import Dataflow
import SQL
import Testing

/// Views that compare with the clock, beside the same statement as a query, which simply computes with the present time.
@Suite("Views that read the clock")
struct ClockOracleTests {
    static let statements = [
        "SELECT id FROM t WHERE ends IS NULL OR ends > now()",
        "SELECT id FROM t WHERE NOT (begins <= now() AND now() < ends)",
        "SELECT id FROM t WHERE begins > now() - interval '3 days' AND (k = 1 OR ends <= now()) AND id % 7 > 0",
        "SELECT id FROM t WHERE day <> current_date",
        "SELECT id FROM t WHERE current_date - day > 2",
        "SELECT id FROM t WHERE ends - now() BETWEEN interval '1 day' AND interval '3 days' OR k = 0",
        "SELECT id, ends < now(), ends <= now(), ends = now(), ends <> now(), ends >= now(), now() < ends FROM t",
        "SELECT id, day = current_date - 1, day - current_date >= 2, begins >= date_trunc('month', now()) FROM t",
        "SELECT id, begins > now() - interval '1 month', begins < date_trunc('week', now()) + interval '1 day' FROM t",
        """
        SELECT id, CASE WHEN now() - begins < interval '1 day' THEN 'new' WHEN interval '4 days' >= now() - begins THEN 'young'
            WHEN ends < now() THEN 'ended' END AS age FROM t
        """,
        "SELECT k, count(*), count(*) FILTER (WHERE begins > now() - interval '1 day') AS new FROM t GROUP BY k",
        "SELECT k, max(ends) > now() AS open FROM t GROUP BY k HAVING min(begins) < now() - interval '2 days' OR count(*) > 9",
        "SELECT a.id, b.id AS b FROM t a LEFT JOIN t b ON a.k = b.k AND (a.ends > now() OR b.ends < now())",
        "SELECT a.id, b.id AS b FROM t a FULL JOIN t b ON a.k = b.k AND a.ends > now() AND b.begins < now()",
        "SELECT a.id, b.id AS b FROM t a JOIN t b ON a.k = b.k AND least(a.ends, b.ends) > now()",
        "SELECT id FROM t a WHERE NOT EXISTS (SELECT FROM t b WHERE b.k = a.k AND b.id < a.id AND (b.ends > now() OR a.ends < now()))",
        "SELECT id, n FROM t, generate_series(1, CASE WHEN ends > now() THEN 2 ELSE 1 END) n",
        "SELECT id, now() > '2024-03-01' AS march FROM t",
        "SELECT id, CASE WHEN k > 0 THEN begins + interval '1 day' / k > now() END AS soon FROM t",
        "SELECT id FROM t WHERE (k > 0 OR now() < '2000-01-01') AND begins + interval '1 day' / k > now()",
    ]

    /// 2024-02-25. Times are quarters of days from there, so that the clock often equals them.
    static let (start, step): (Int64, Int64) = (1_708_819_200_000_000, 21_600_000_000)

    @Test(arguments: statements, [1, 3])
    func equalsTheQuery(_ statement: String, _ workers: Int) throws {
        var rng = SeededGenerator(seed: UInt64(workers))
        let harness = PipelineHarness(workers: workers, seed: 5, partitions: ["t": 1])
        try harness.create(
            """
            CREATE TABLE t (id int PRIMARY KEY, k int, begins timestamptz, ends timestamp, day date);
            CREATE MATERIALIZED VIEW t_rows AS SELECT *, _partition, _offset, _append_time, 0 AS _place FROM t
            """)
        let query = try harness.plan(statement)
        let names = query.columns.indices.map { "c\($0)" }.joined(separator: ", ")
        try harness.create("CREATE MATERIALIZED VIEW v (\(names)) AS \(statement)")
        func time(isDay: Bool = false) -> String {
            let text = TextFormat.string(.timestamp(Self.start + Int64(rng.below(60) - 10) * Self.step))
            return rng.chance(15) ? "null" : "\"\(isDay ? String(text.prefix(10)) : text)\""
        }
        var (clock, seen) = (Self.start, Set<[String]>())
        for epoch in 0..<24 {
            clock += Int64(epoch == 20 ? 110 : rng.below(4)) * Self.step
            harness.clock = clock
            let records = (0..<(epoch == 0 ? 25 : epoch % 3 * 2)).map { _ in
                PipelineHarness.TopicRecord(
                    table: "t", partition: 0,
                    text:
                        #"{"id": \#(rng.below(25)), "k": \#(rng.below(6)), "begins": \#(time()), "ends": \#(time()), "day": \#(time(isDay: true))}"#
                )
            }
            try harness.run(records)
            let expected = RowTexts.rows(try harness.run(query.at(clock: clock)) { "\($0)_rows" }.batches)
            let difference = RowTexts.difference(expected: expected, actual: RowTexts.rows(harness.deltas("v")))
            try #require(difference == nil, "epoch \(epoch): \(difference ?? "")")
            seen.insert(expected)
        }
        #expect(harness.errorCount == 0)
        #expect(seen.count > 3)
    }

    @Test(arguments: [
        "SELECT id, now() - ends AS age FROM t", "SELECT id FROM t WHERE k = 1 OR extract(hour FROM now()) = k",
        "SELECT a.id FROM t a LEFT JOIN t b ON a.k = b.k AND least(a.ends, b.ends) > now()",
    ])
    func otherUsesAreRefused(_ statement: String) throws {
        let harness = PipelineHarness(workers: 1, seed: 1)
        try harness.create("CREATE TABLE t (id int PRIMARY KEY, k int, ends timestamptz)")
        let error = #expect(throws: SQLError.self) { try harness.create("CREATE MATERIALIZED VIEW v AS \(statement)") }
        #expect(error?.message == "this use of now() in a view is not supported")
    }
}
