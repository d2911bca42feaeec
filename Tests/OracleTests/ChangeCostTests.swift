import Dataflow
import SQL
import Testing

/// A change costs the same under a large table as under a small one. Work is counted in rows and compared pairs.
@Suite("The work of a change")
struct ChangeCostTests {
    static let statements = [
        "SELECT a.id, b.id AS b FROM t a JOIN t b ON a.k = b.k AND b.x > a.x AND b.x <= a.x + 6",
        "SELECT a.id, b.id AS b FROM t a LEFT JOIN t b ON a.k = b.k AND b.x BETWEEN a.x - 4 AND a.x - 1",
        "SELECT id FROM t a WHERE NOT EXISTS (SELECT FROM t b WHERE a.k = b.k AND b.x > a.x AND b.x < a.x + 2)",
        "SELECT a.id, b.id AS b FROM t a JOIN t b ON b.x = ANY (ARRAY[a.x - 1, a.x - 2])",
        "SELECT a.id, b.id AS b FROM t a LEFT JOIN t b ON ARRAY[a.x, a.x + 1] && ARRAY[b.x, b.x - 3]",
        "SELECT a.id, b.id AS b FROM t a JOIN t b ON a.k = b.k AND (a.x = b.id OR a.id = b.x)",
        "SELECT id FROM t a WHERE NOT EXISTS (SELECT FROM t b WHERE a.k = b.k AND b.x > a.x)",
        "SELECT id FROM t WHERE x > (SELECT avg(x) FROM t)",
        "SELECT id FROM t WHERE x BETWEEN (SELECT avg(x) FROM t) AND (SELECT max(x) FROM t)",
        "SELECT a.id FROM t a JOIN t b ON a.k = b.k AND abs(a.x - b.x) < 3",
        "SELECT id FROM t WHERE x >= ALL (SELECT x FROM t)",
        "SELECT id FROM t a WHERE EXISTS (SELECT FROM t b WHERE a.k = b.k AND 'the same beginning ' || lpad(b.x::text, 6, '0') BETWEEN 'the same beginning ' || lpad((a.x + 1)::text, 6, '0') AND 'the same beginning ' || lpad((a.x + 4)::text, 6, '0'))",
        "SELECT count(*) AS n FROM t WHERE x <= (SELECT max(x) - 50 FROM t)",
        "SELECT id FROM t WHERE x > (SELECT avg(x) FROM t y WHERE y.k = t.k)",
        "SELECT id FROM t WHERE x > (SELECT x FROM newest)",
        "SELECT id FROM t WHERE x NOT IN (SELECT x - 1 FROM t WHERE k = 1)",
        "SELECT id, x > ALL (SELECT k FROM t) AS above, EXISTS (SELECT FROM t WHERE k = 1) AS any FROM t",
        "SELECT id, (SELECT max(x) FROM t y WHERE y.k = t.k AND y.x < t.x) AS before FROM t",
        "SELECT id, (SELECT id FROM t y WHERE y.x > t.x ORDER BY x LIMIT 1) AS next FROM t",
        "SELECT t.id, y.id AS y FROM t LEFT JOIN LATERAL (SELECT * FROM t y WHERE y.k = t.k AND y.x < t.x ORDER BY x DESC LIMIT 1) y ON true",
    ]

    @Test(arguments: statements)
    func doesNotGrowWithTheTable(_ statement: String) throws {
        let (small, large) = (try work(statement, rows: 100), try work(statement, rows: 2_000))
        #expect(small > 0 && large <= small * 3 / 2)
        #expect(try notice(statement) == nil)
    }

    @Test(arguments: [
        "SELECT id, x::numeric / (SELECT sum(x) FROM t) AS share FROM t",
        "SELECT id, x - avg(x) OVER () AS above FROM t",
        "SELECT id, ntile(4) OVER (PARTITION BY k ORDER BY x) FROM t",
        "SELECT a.id FROM t a JOIN t b ON a.x % 7 + b.x % 5 = a.k * b.k",
        "SELECT a.id FROM t a JOIN t b ON a.k = b.k AND (a.x - b.x) * (a.x - b.x) < 9",
    ])
    func whatIsCostlyByNatureGetsANotice(_ statement: String) throws {
        #expect(try notice(statement)?.hasPrefix("\"v\" gets slower as its tables grow") == true)
    }

    private static let tables =
        "CREATE TABLE t (id int PRIMARY KEY, k int, x int); CREATE TABLE newest (id int PRIMARY KEY, k int, x int)"

    private func notice(_ statement: String) throws -> String? {
        let harness = PipelineHarness(workers: 1, seed: 1)
        try harness.create(Self.tables)
        let parsed = try SQLCompiler.parse("CREATE MATERIALIZED VIEW v AS \(statement)")[0]
        guard case .create(let deployment, _) = try SQLCompiler.bind(parsed, catalog: harness.catalog) else {
            return "no view"
        }
        return deployment.notice
    }

    private func work(_ statement: String, rows: Int) throws -> Int64 {
        let harness = PipelineHarness(workers: 1, seed: 1, partitions: ["t": 1, "newest": 1])
        try harness.create("\(Self.tables); CREATE MATERIALIZED VIEW v AS \(statement)")
        func add(_ numbers: Range<Int>) throws {
            func record(_ table: String, id: Int, _ number: Int) -> PipelineHarness.TopicRecord {
                .init(table: table, partition: 0, text: #"{"id": \#(id), "k": \#(number % 2), "x": \#(number)}"#)
            }
            try harness.run(numbers.map { record("t", id: $0, $0) } + [record("newest", id: 1, numbers.upperBound - 9)])
        }
        func total() -> Int64 { harness.workers[0].statistics().reduce(0) { $0 + $1.rowsIn + ($1.comparedPairs ?? 0) } }
        try add(0..<rows)
        // A key gets its index after a few searches.
        for number in rows..<rows + 8 { try add(number..<number + 1) }
        let before = total()
        for number in rows + 8..<rows + 18 { try add(number..<number + 1) }
        #expect(!harness.deltas("v").isEmpty && harness.errorCount == 0)
        return total() - before
    }
}
