import Dataflow
import SQL
import Testing

/// Random views over a table in which some texts cannot be cast to integers. SQLite runs each view once for each way to mend them.
///
/// It finds a step that takes a failed row for absent, a step that holds back rows which no failed row could change, and a result
/// that does not come when its row is mended.
@Suite("Views with failed rows")
struct FailedRowOracleTests {
    private static let count = OracleScale.count("FAILED_ROW_CASES", first: 60, second: 400, full: 20_000)
    /// What a text that has failed may be changed to.
    private static let corrections = ["NULL", "'0'", "'1'", "'2'", "'7'"]

    private struct Row {
        let who: Int
        let n: Int?
        /// nil for a text that is no integer.
        var x: Int?
    }

    @Test("each row that shows is right however the failed rows are mended", arguments: 0..<count)
    func showsOnlyKnownRows(number: Int) throws {
        let seed = OracleScale.seed + UInt64(number)
        var generator = FailingQueries(rng: SeededGenerator(seed: seed))
        let harness = PipelineHarness(workers: [1, 2, 3][number % 3], seed: seed / 3, partitions: ["t": 1])
        try harness.create("CREATE TABLE t (id int PRIMARY KEY, who int, n int, x text)")
        for _ in 0..<4 {
            let view = generator.addView()
            try harness.create("CREATE MATERIALIZED VIEW \(view.name) AS \(view.query)")
        }
        var rng = SeededGenerator(seed: seed)
        var table: [Int: Row] = [:]
        for epoch in 0..<8 {
            var records: [PipelineHarness.TopicRecord] = []
            for _ in 0..<(epoch == 0 ? 14 : 3) {
                let id = rng.below(14)
                let fails = table.values.count { $0.x == nil } < 2 && rng.chance(35)
                table[id] = Row(
                    who: rng.below(3), n: rng.chance(10) ? nil : rng.below(3), x: fails ? nil : rng.below(3))
                records.append(Self.record(id, table[id]))
            }
            // Now and then, all failed rows are corrected or deleted.
            for id in table.keys.sorted() where epoch % 4 == 3 && table[id]?.x == nil {
                if rng.chance(50) { table[id]?.x = rng.below(3) } else { table[id] = nil }
                records.append(Self.record(id, table[id]))
            }
            try harness.run(records)
            try compare(generator.views, of: harness, with: table, seed: seed)
            if epoch % 4 == 3 { #expect(harness.errorCount == 0, "dead letters stay with seed \(seed)") }
        }
    }

    private static func record(_ id: Int, _ row: Row?) -> PipelineHarness.TopicRecord {
        guard let row else {
            return PipelineHarness.TopicRecord(table: "t", partition: 0, text: #"{"id":\#(id)}"#, isTombstone: true)
        }
        let n = row.n.map(String.init) ?? "null"
        let x = row.x.map(String.init) ?? "bad"
        return PipelineHarness.TopicRecord(
            table: "t", partition: 0, text: #"{"id":\#(id),"who":\#(row.who),"n":\#(n),"x":"\#(x)"}"#)
    }

    private func compare(
        _ views: [FailingQueries.View], of harness: PipelineHarness, with table: [Int: Row], seed: UInt64
    )
        throws
    {
        let oracle = try SQLiteOracle()
        try oracle.run("CREATE TABLE t (id int, who int, n int, x text)")
        for (id, row) in table {
            let n = row.n.map(String.init) ?? "NULL"
            let x = row.x.map(String.init) ?? "bad"
            try oracle.run("INSERT INTO t VALUES (\(id), \(row.who), \(n), '\(x)')")
        }
        for view in views { try oracle.run("CREATE VIEW \(view.name) AS \(view.query)") }
        let contents = try oracle.rows("SELECT * FROM t")
        let failed = table.keys.sorted().filter { table[$0]?.x == nil }
        let affected = Set(failed.compactMap { table[$0].map { Substring("\($0.who)") } })
        let ways = failed.reduce([[String]()]) { ways, _ in ways.flatMap { way in Self.corrections.map { way + [$0] } }
        }
        for way in ways {
            for (id, text) in zip(failed, way) { try oracle.run("UPDATE t SET x = \(text) WHERE id = \(id)") }
            for view in views {
                var missing = try oracle.rows("SELECT * FROM \(view.name)")
                var wrong: [String] = []
                for row in Canonical.rows(harness.deltas(view.name)) {
                    if let index = missing.firstIndex(of: row) { missing.remove(at: index) } else { wrong.append(row) }
                }
                if !failed.isEmpty {
                    missing.removeAll { !view.keepsUsersApart || affected.contains($0.split(separator: "|")[1]) }
                }
                guard wrong.isEmpty, missing.isEmpty else {
                    throw OracleError(
                        message: """
                            seed \(seed): \(view.name) shows \(wrong) and lacks \(missing), if \(failed) become \(way)
                            t: \(contents)
                            \(views.map { "\($0.name): \($0.query)" }.joined(separator: "\n"))
                            """)
                }
            }
        }
    }
}

/// Makes queries that both engines read alike. All relations have the columns `id`, `who` and `n`.
private struct FailingQueries {
    struct View {
        let name: String
        let query: String
        /// Whether the rows of one value of `who` depend on no other rows.
        let keepsUsersApart: Bool
    }

    var rng: SeededGenerator
    private(set) var views: [View] = []
    /// For the view that is being made.
    private var keepsUsersApart = true

    init(rng: SeededGenerator) { self.rng = rng }

    /// Each reads the table, and can fail in another kind of step.
    private static let sources = [
        "SELECT id, who, n FROM t",
        "SELECT id, who, n FROM t WHERE CAST(x AS int) {op} {k}",
        "SELECT id, who, n FROM t WHERE n {op} {k} OR CAST(x AS int) = 1",
        "SELECT id, who, CAST(x AS int) AS n FROM t",
        "SELECT id, who, CAST(lower(x) AS int) AS n FROM t",
        "SELECT id, who, n FROM t WHERE CAST(lower(x) AS int) {op} n",
        "SELECT id, who + 0 AS who, CAST(x AS int) AS n FROM t",
        "SELECT id, who, n + 1 AS n FROM t WHERE CAST(x AS int) {op} {k}",
        "SELECT id, who, CASE WHEN n > {k} THEN CAST(x AS int) ELSE n END AS n FROM t",
        "SELECT 0 AS id, who, CAST(sum(CAST(x AS int)) AS int) AS n FROM t GROUP BY who",
        "SELECT CAST(count(*) AS int) AS id, who, CAST(x AS int) AS n FROM t GROUP BY 2, 3",
        "SELECT id, who, {shift}(CAST(x AS int)) OVER (PARTITION BY who ORDER BY id) AS n FROM t",
        "SELECT CAST(row_number() OVER (PARTITION BY who ORDER BY id) AS int) AS id, who, CAST(x AS int) AS n FROM t",
        "SELECT a.id, a.who, b.n FROM t a {join} JOIN t b ON b.who = a.who AND b.n = CAST(a.x AS int)",
        "SELECT a.id, a.who, b.n FROM t a {join} JOIN t b ON b.who = a.who AND CAST(b.x AS int) = a.n",
        "SELECT a.id, a.who, b.n FROM t a {join} JOIN t b ON b.who = a.who AND a.id < b.id AND CAST(b.x AS int) < a.n",
        "SELECT a.id, a.who, b.n FROM t a {join} JOIN t b ON b.who = a.who AND CAST({side}.x AS int) > a.n + b.n",
        "SELECT id, who, n FROM t a WHERE {not} EXISTS (SELECT 1 FROM t b WHERE b.who = a.who AND CAST(a.x AS int) < b.n)",
        "SELECT id, who, n FROM t a WHERE {not} EXISTS (SELECT 1 FROM t b WHERE b.who = a.who AND CAST(b.x AS int) < a.n)",
        "SELECT a.id, coalesce(a.who, b.who) AS who, b.n FROM t a FULL JOIN t b ON b.who = a.who AND CAST(a.x AS int) < b.n",
    ]

    /// Steps over the relations `a` and `b` that keep the users apart.
    private static let steps = [
        "SELECT * FROM {a} WHERE n {op} {k}",
        "SELECT DISTINCT 0 AS id, who, n FROM {a}",
        "SELECT 0 AS id, who, {sum} AS n FROM {a} GROUP BY who",
        "SELECT 0 AS id, who, 0 AS n FROM {a} GROUP BY who HAVING {sum} {op} {k}",
        "SELECT CAST(count(*) AS int) AS id, who, n FROM {a} GROUP BY who, n",
        "SELECT a.id, a.who, b.n FROM {a} {join} JOIN {b} ON {same}",
        "SELECT a.id, coalesce(a.who, b.who) AS who, b.n FROM {a} FULL JOIN {b} ON {same}",
        "SELECT * FROM {a} WHERE {not} EXISTS (SELECT 1 FROM {b} WHERE {same})",
        "SELECT * FROM {a} WHERE a.n {not} IN (SELECT b.n FROM {b} WHERE b.who = a.who)",
        "SELECT * FROM {a} WHERE (SELECT count(*) FROM {b} WHERE {same}) {op} {k}",
        "SELECT id, who, CASE WHEN EXISTS (SELECT 1 FROM {b} WHERE {same}) THEN 1 ELSE 0 END AS n FROM {a}",
        "SELECT id, who, (SELECT {sum} FROM {b} WHERE b.who = a.who) AS n FROM {a}",
        "SELECT * FROM {a} {set} SELECT * FROM {b}",
        "SELECT id, who, n FROM (SELECT *, {rank}() OVER (PARTITION BY who {order}) AS p FROM {a}) r WHERE p <= {k} + 1",
        "SELECT id, who, CAST(p AS int) AS n FROM (SELECT *, {rank}() OVER (PARTITION BY who {order}) AS p FROM {a}) r WHERE p < 4",
        "SELECT id, who, CAST({rank}() OVER (PARTITION BY who {order}) AS int) AS n FROM {a}",
        "SELECT id, who, CAST(sum(n) OVER (PARTITION BY who {order} {frame}) AS int) AS n FROM {a}",
        "SELECT id, who, {shift}(n, {k} + 1) OVER (PARTITION BY who {order}) AS n FROM {a}",
    ]

    /// Steps in which a row can change those of other users.
    private static let mixingSteps = [
        "SELECT 0 AS id, 0 AS who, {sum} AS n FROM {a}",
        "SELECT CAST(count(*) AS int) AS id, 0 AS who, n FROM {a} GROUP BY n",
        "SELECT id, who, (SELECT {sum} FROM {b}) AS n FROM {a}",
        "SELECT * FROM {a} WHERE a.n {op} (SELECT {sum} FROM {b})",
        "SELECT * FROM {a} WHERE a.id NOT IN (SELECT b.n FROM {b})",
        "SELECT a.id, a.who, b.n FROM {a} {join} JOIN {b} ON b.id = a.n",
        "SELECT * FROM {a} {order}, who NULLS FIRST LIMIT {k} + 2",
        "SELECT id, who, CAST({rank}() OVER (PARTITION BY n ORDER BY id NULLS FIRST, who NULLS FIRST) AS int) AS n FROM {a}",
    ]

    /// The choices for each word in braces.
    private static let words: [(String, [String])] = [
        ("op", ["=", "<>", "<", ">", ">="]), ("k", ["0", "1", "1", "2"]), ("join", ["", "LEFT"]),
        ("not", ["", "NOT", "NOT"]),
        ("side", ["a", "b"]), ("shift", ["lag", "lead"]), ("rank", ["row_number", "rank", "dense_rank"]),
        ("same", ["b.who = a.who AND b.id = a.id", "b.who = a.who AND b.n = a.n", "b.who = a.who AND b.n < a.n"]),
        (
            "sum",
            ["CAST(count(*) AS int)", "CAST(sum(n) AS int)", "min(n)", "max(n)", "CAST(count(DISTINCT n) AS int)"]
        ),
        ("set", ["UNION", "UNION ALL", "EXCEPT", "INTERSECT"]),
        ("order", ["ORDER BY id NULLS LAST, n NULLS FIRST", "ORDER BY n DESC NULLS FIRST, id NULLS FIRST"]),
        (
            "frame",
            [
                "", "ROWS 1 PRECEDING", "ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING",
                "ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING",
            ]
        ),
    ]

    mutating func addView() -> View {
        keepsUsersApart = true
        let query = rng.chance(15) ? filled(rng.pick(Self.sources)) : step(depth: 1)
        let view = View(name: "v\(views.count)", query: query, keepsUsersApart: keepsUsersApart)
        views.append(view)
        return view
    }

    private mutating func step(depth: Int) -> String {
        let mixes = rng.chance(20)
        if mixes { keepsUsersApart = false }
        var query = filled(rng.pick(mixes ? Self.mixingSteps : Self.steps))
        for name in ["a", "b"] where query.contains("{\(name)}") {
            query.replace("{\(name)}", with: "\(relation(depth: depth)) \(name)")
        }
        return query
    }

    private mutating func relation(depth: Int) -> String {
        if !views.isEmpty, rng.chance(25) {
            let view = rng.pick(views)
            if !view.keepsUsersApart { keepsUsersApart = false }
            return view.name
        }
        return "(\(depth > 0 && rng.chance(30) ? step(depth: depth - 1) : filled(rng.pick(Self.sources))))"
    }

    private mutating func filled(_ template: String) -> String {
        // If one of several computed keys of a step fails, the others count as unknown too.
        if template.contains("who + 0") { keepsUsersApart = false }
        var text = template
        for (word, choices) in Self.words { text.replace("{\(word)}", with: rng.pick(choices)) }
        return text
    }
}
