import Actors
import Connectors
import Coordination
import Dataflow
import Log
import Logging
import Session
import Simulation
import SystemTables
import Testing

/// What a session answers to statements, whatever protocol stands above it.
@Suite struct SQLSessionTests {
    private static let tables = """
        CREATE TABLE t (id bigint NOT NULL, k text) WITH (connector = 'http', partitions = 2);
        CREATE MATERIALIZED VIEW v AS SELECT id, k FROM t;
        """

    private func with(
        memory: MemoryBudget = MemoryBudget(), _ body: @Sendable (Sessions) async throws -> Void
    ) async throws {
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        var configuration = RuntimeConfiguration(workers: 2, connectors: .standard())
        configuration.memory = memory
        configuration.viewTime = .ample
        let runtime = NodeRuntime(log: MemoryLog(), configuration: configuration, logger: logger)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await runtime.run() }
            #expect(await runtime.waitUntilReady(atMost: .ample))
            let sessions = Sessions(runtime, system: AllSystemSchemas(), features: .all)
            group.addTask { await sessions.runJobs() }
            try await sessions.open().execute(Self.tables)
            try await body(sessions)
            group.cancelAll()
        }
    }

    /// Rows as texts with `|` between their columns.
    private func rows(_ result: StatementResult?) -> [String] {
        (result?.rows?.all() ?? []).flatMap { batch in
            (0..<batch.count).map { row in
                batch.columns.map { $0.isNull(row) ? "null" : TextFormat.string($0.datum(at: row)) }.joined(
                    separator: "|")
            }
        }
    }

    @Test func aColumnThatIsLeftOutHasItsDefault() async throws {
        try await with { sessions in
            let session = sessions.open()
            try await session.execute("CREATE TABLE d (id integer, n integer DEFAULT 6 * 7, k text DEFAULT 'none')")
            try await session.execute("INSERT INTO d (id) VALUES (1); INSERT INTO d VALUES (2, NULL, DEFAULT)")
            let found = try await session.execute("SELECT id, n, k FROM d ORDER BY id")
            #expect(rows(found.last) == ["1|42|none", "2|null|none"])
        }
    }

    @Test(arguments: ["json", "csv"]) func anInsertedArrayKeepsItsShape(format: String) async throws {
        try await with { sessions in
            let session = sessions.open()
            try await session.execute(
                "CREATE TABLE s (a integer[], j jsonb[], d text[] DEFAULT '[3:3]={x}') WITH (format = '\(format)')")
            try await session.execute("INSERT INTO s VALUES ('[0:1]={7,8}', '{{1},{2}}'), ('{{9}}', '{[1],[2]}')")
            let found = try await session.execute("SELECT a::text, j::text, d[3] FROM s ORDER BY s.a")
            #expect(rows(found.last) == ["[0:1]={7,8}|{{1},{2}}|x", "{{9}}|{[1],[2]}|x"])
        }
    }

    /// A word for what was done, or the rows.
    private func texts(_ results: [StatementResult]) -> [String] {
        results.flatMap { result -> [String] in
            switch result.effect {
            case .created(let kind): ["CREATE " + kind.statementName]
            case .dropped(let names): ["DROP " + names.joined(separator: " ")]
            case .inserted(let count): ["INSERT \(count)"]
            case .wrote(let name, let count): ["\(name) \(count)"]
            case .skipped: ["skipped: \(result.notice ?? "")"]
            case .rows: rows(result)
            case .session(let name): [name]
            }
        }
    }

    private func refusal(_ session: SQLSession, _ text: String) async -> SessionError? {
        do throws(SessionError) {
            try await session.execute(text)
            return nil
        } catch { return error }
    }

    @Test func eachStatementHasAResult() async throws {
        try await with { sessions in
            let results = try await sessions.open().execute(
                """
                INSERT INTO t VALUES (1, 'a'), (2, 'b'); SELECT k FROM v ORDER BY id; CREATE VIEW w AS SELECT k FROM v;
                CREATE MATERIALIZED VIEW IF NOT EXISTS w AS SELECT 1 AS one; CREATE MATERIALIZED VIEW n AS SELECT count(*) AS n FROM w;
                SELECT n FROM n; DROP VIEW w CASCADE; DROP VIEW IF EXISTS w
                """)
            #expect(
                texts(results) == [
                    "INSERT 2", "a", "b", "CREATE VIEW", "skipped: relation \"w\" already exists, skipping",
                    "CREATE MATERIALIZED VIEW", "2", "DROP n w",
                    "skipped: there is nothing with that name to drop, skipping",
                ])
            // What was read and written is told; a change of the catalog reads nothing.
            #expect(results[1].epoch != nil && results[1].frontier?.covers(results[0].frontier ?? Frontier()) == true)
            #expect(results[2].epoch == nil && results[2].frontier == nil)
        }
    }

    @Test func resumeIsCheckedAndCannotBeTakenBack() async throws {
        try await with { sessions in
            let session = sessions.open()
            #expect(await refusal(session, "ALTER MATERIALIZED VIEW w RESUME")?.code == "42P01")
            #expect(await refusal(session, "ALTER MATERIALIZED VIEW t RESUME")?.code == "42809")
            #expect(await refusal(session, "ALTER MATERIALIZED VIEW v RESUM")?.hint?.contains("name RESUME") == true)
            #expect(await refusal(session, "ALTER MATERIALIZED VIEW v SET SCHEMA other")?.code == "3F000")
            let skipped = try await session.execute("ALTER MATERIALIZED VIEW IF EXISTS w RESUME")
            #expect(texts(skipped)[0].hasPrefix("skipped"))
            #expect(await refusal(session, "BEGIN; ALTER MATERIALIZED VIEW v RESUME")?.code == "25001")
        }
    }

    @Test func nothingRunsBeforeItsResultIsAskedFor() async throws {
        try await with { sessions in
            let session = sessions.open()
            var results = try await session.statements("INSERT INTO t VALUES (1, 'a'); INSERT INTO t VALUES (2, 'b')")
            #expect(try await results.next()?.frontier != nil)
            #expect(rows(try await session.execute("SELECT id FROM v").first) == ["1"])
            #expect(try await results.next()?.frontier != nil)
            #expect(try await results.next() == nil)
            #expect(rows(try await session.execute("SELECT id FROM v ORDER BY 1").first) == ["1", "2"])
        }
    }

    /// It ends alone, and says so; what an answer holds is given back as it is taken.
    @Test func aQueryMayHoldWhatViewsLeave() async throws {
        let memory = MemoryBudget(views: 1 << 30, others: 4 << 20)
        try await with(memory: memory) { sessions in
            let session = sessions.open()
            let text = "SELECT i, repeat('x', 100) AS x FROM generate_series(1, 200000) AS g(i)"
            let error = await refusal(session, text)
            #expect(error?.code == "53200" && error?.message.contains("4 MiB") == true)
            #expect(memory.held(.queries) == 0 && memory.held(.answers) == 0)
            let results = try await session.execute("SELECT i FROM generate_series(1, 1000) AS g(i)")
            #expect(memory.held(.queries) == 0 && memory.held(.answers) >= 4_000)
            #expect(rows(results.first).count == 1_000)
            #expect(memory.held(.answers) == 0)
        }
    }

    /// Rows that are only repeated in the answer, and long texts that are not in it at all.
    @Test(arguments: [
        "SELECT repeat(a.k, 10) FROM v a, v b",
        "SELECT max(length(repeat(k, 1000 + id::integer))) FROM v",
        "SELECT max(length(repeat(repeat('x', 100), 1000 + i))) FROM generate_series(1, 200) AS g(i)",
    ])
    func whatNoOperatorKeepsIsCountedToo(text: String) async throws {
        try await with(memory: MemoryBudget(others: 4 << 20)) { sessions in
            let session = sessions.open()
            let values = (1...300).map { "(\($0), '\(String(repeating: "x", count: 100))')" }
            try await session.execute("INSERT INTO t VALUES " + values.joined(separator: ", "))
            #expect(await refusal(session, text)?.code == "53200")
        }
    }

    /// Some drivers write the largest number where they mean no limit.
    @Test func theLargestLimitMayHaveAnOffset() async throws {
        try await with { sessions in
            let results = try await sessions.open().execute(
                "INSERT INTO t VALUES (1, 'a'), (2, 'b'); SELECT k FROM v ORDER BY id LIMIT \(Int64.max) OFFSET 1")
            #expect(rows(results.last) == ["b"])
        }
    }

    @Test func manyShortQueriesAtOnceAreAllAnswered() async throws {
        try await with { sessions in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<100 {
                    group.addTask {
                        let results = try await sessions.open().execute("SELECT count(*) FROM v")
                        #expect(rows(results.first) == ["0"])
                    }
                }
            }
            #expect(sessions.running.isEmpty)
        }
    }

    @Test func theWaitForAnEpochDoesNotLimitTheReadingOfATable() async throws {
        try await with { sessions in
            try await sessions.open().execute("INSERT INTO t VALUES (1, 'a'); SELECT * FROM v")
            var settings = SessionSettings()
            settings.waitLimit = .zero
            #expect(rows(try await sessions.open(settings).execute("SELECT k FROM t").first) == ["a"])
        }
    }

    @Test func errorsAreThoseOfPostgreSQL() async throws {
        try await with { sessions in
            let session = sessions.open()
            let unknown = await refusal(session, "SELECT 1; SELECT nope FROM v")
            #expect(unknown?.code == "42703" && unknown?.position == 18 && unknown?.origin == .statement)
            let division = await refusal(session, "SELECT id / (id - id) FROM v; SELECT 1 / (SELECT 0)")
            #expect(division?.code == "22012" && division?.origin == .execution)
            #expect(await refusal(session, "SELECT * FROM \"nothing.dead\"")?.code == "42P01")
            var settings = SessionSettings()
            settings.after = Frontier([TopicPartition("t", 0): 1_000_000])
            settings.waitLimit = .milliseconds(10)
            #expect(await refusal(sessions.open(settings), "SELECT * FROM v")?.origin == .node(.timeout))
            settings.deadline = .now
            #expect(await refusal(sessions.open(settings), "SELECT 1")?.code == "57014")
        }
    }

    @Test func aTransactionTakesEffectAsAWholeOrNotAtAll() async throws {
        try await with { sessions in
            let (session, other) = (sessions.open(), sessions.open())
            let inserts = "BEGIN; INSERT INTO t VALUES (1, 'a'); INSERT INTO t VALUES (2, 'b')"
            #expect(texts(try await session.execute(inserts)) == ["BEGIN", "INSERT 1", "INSERT 1"])
            #expect(await session.isInTransaction)
            #expect(rows(try await other.execute("SELECT count(*) FROM v").first) == ["0"])
            #expect(rows(try await session.execute("SELECT count(*) FROM t").first) == ["2"])
            #expect(await refusal(session, "SELECT nothing FROM t")?.code == "42703")
            #expect(await refusal(session, "SELECT 1")?.code == "25P02")
            #expect(texts(try await session.execute("COMMIT")) == ["ROLLBACK"])
            #expect(rows(try await session.execute("SELECT count(*) FROM v").first) == ["0"])
            let committed = try await session.execute(inserts + "; COMMIT; SELECT id FROM v ORDER BY id")
            #expect(texts(committed) == ["BEGIN", "INSERT 1", "INSERT 1", "COMMIT", "1", "2"])
            #expect(texts(try await session.execute(inserts + "; ROLLBACK; SELECT count(*) FROM v")).last == "2")
        }
    }

    @Test func aTransactionCreatesRelationsTogether() async throws {
        try await with { sessions in
            let session = sessions.open()
            let views = "BEGIN; CREATE VIEW a AS SELECT id FROM v; CREATE MATERIALIZED VIEW b AS SELECT id FROM a"
            try await session.execute(views)
            #expect(await refusal(sessions.open(), "SELECT * FROM b")?.code == "42P01")
            #expect(await refusal(session, "DROP VIEW v")?.code == "42809")
            try await session.execute("ROLLBACK")
            #expect(await refusal(session, "SELECT * FROM b")?.code == "42P01")
            #expect(texts(try await session.execute(views + "; COMMIT; SELECT count(*) FROM b")).last == "0")
            // Somebody else's change in between: the statements are bound again, and may not fit any more.
            try await session.execute("BEGIN; CREATE VIEW c AS SELECT id FROM b")
            try await sessions.open().execute("DROP VIEW a CASCADE")
            #expect(await refusal(session, "COMMIT")?.code == "42P01")
            #expect(await !session.isInTransaction)
        }
    }

    @Test func preparedStatementsTakeArguments() async throws {
        try await with { sessions in
            let session = sessions.open()
            try await session.execute(
                "PREPARE add AS INSERT INTO t VALUES ($1, $2); PREPARE find AS SELECT k FROM v WHERE id = $1")
            let results = try await session.execute(
                "EXECUTE add(-1, 'a''; DROP VIEW v --'); EXECUTE add('2', NULL); EXECUTE find(-1); EXECUTE find(2)")
            #expect(texts(results) == ["INSERT 1", "INSERT 1", "a'; DROP VIEW v --", "null"])
            #expect(await refusal(session, "EXECUTE find")?.code == "42P02")
            #expect(await refusal(session, "EXECUTE find('x')")?.code == "22P02")
            #expect(await refusal(session, "PREPARE find AS SELECT 1")?.code == "42P05")
            #expect(await refusal(session, "PREPARE wrong AS SELEC 1")?.code == "42601")
            #expect(await refusal(session, "PREPARE again AS EXECUTE again")?.code == "0A000")
            try await session.execute("DEALLOCATE find")
            #expect(await refusal(session, "EXECUTE find(1)")?.code == "26000")
            #expect(await refusal(sessions.open(), "EXECUTE add(1, 'a')")?.code == "26000")
            var given = try await session.statements("SELECT $1 || $2 AS a, $3::integer + 1 AS b", ["x", "y", "2"])
            #expect(rows(try await given.next()) == ["xy|3"])
        }
    }

    @Test func settingsHoldForTheirSession() async throws {
        try await with { sessions in
            let session = sessions.open()
            let results = try await session.execute(
                "SHOW statement_timeout; SET statement_timeout = '2s'; SHOW statement_timeout; RESET ALL; SHOW statement_timeout"
            )
            #expect(texts(results) == ["60000ms", "SET", "2000ms", "RESET", "60000ms"])
            #expect(texts(try await session.execute("SET TimeZone TO 'UTC'; SHOW timezone")) == ["SET", "UTC"])
            #expect(await refusal(session, "SET timezone = 'Europe/Nowhere'")?.code == "22023")
            #expect(await refusal(session, "SET wrong_name = 1")?.code == "42704")
            // A relation of that name comes first, as it always did.
            try await session.execute("CREATE VIEW timezone AS SELECT id FROM v")
            #expect(texts(try await session.execute("SHOW timezone")) == ["id|bigint|f|f"])
        }
    }
}
