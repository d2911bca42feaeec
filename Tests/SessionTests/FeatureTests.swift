// Each feature on a node that has only the features that it is built on.
import Actors
import Administration
import Connectors
import Coordination
import Corrections
import Dataflow
import Log
import Logging
import Quality
import RecordedCalls
import Releases
import Roles
import SQL
import Session
import Simulation
import Synchronization
import SystemTables
import Subscriptions
import Testing
import Traces

extension Features {
    static let all = Features([
        ReleaseFeature(), QualityFeature(), TraceFeature(), CallFeature(), RoleFeature(), AdministrationFeature(),
        CorrectionFeature(), SubscriptionFeature(),
    ])
}

@Suite struct FeatureTests {
    /// Gives the rows of a text's last statement, with `|` between their columns.
    private typealias Run = @Sendable (String) async throws -> [String]

    private func with(_ features: [any Feature], _ body: @Sendable (Run) async throws -> Void) async throws {
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        var configuration = RuntimeConfiguration(workers: 2, connectors: .standard())
        configuration.viewTime = .ample
        let runtime = NodeRuntime(log: MemoryLog(), configuration: configuration, logger: logger)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await runtime.run() }
            #expect(await runtime.waitUntilReady(atMost: .ample))
            let sessions = Sessions(runtime, system: AllSystemSchemas(), features: Features(features))
            group.addTask { await sessions.runJobs() }
            let session = sessions.open()
            let run: Run = { text in
                var lines: [String] = []
                let rows = try await session.execute(text).last?.rows
                while let batch = try await rows?.pull() {
                    lines += (0..<batch.count).map { row in
                        batch.columns.map { $0.isNull(row) ? "" : TextFormat.string($0.datum(at: row)) }
                            .joined(separator: "|")
                    }
                }
                return lines
            }
            _ = try await run(
                """
                CREATE TABLE t (id bigint, k text);
                CREATE MATERIALIZED VIEW v AS SELECT sum(id) AS total FROM t;
                INSERT INTO t VALUES (1, 'first'), (2, 'second')
                """)
            try await body(run)
            group.cancelAll()
        }
    }

    @Test func aSessionWithoutFeaturesRefusesWhatNeedsOne() async throws {
        try await with([]) { run throws in
            #expect(try await run("TABLE v") == ["3"])
            let needs: [String: SQLState] = [
                "TRACE v": .syntaxError, "DELETE FROM t WHERE id = 1": .featureNotSupported,
                "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT max(id) AS total FROM t": .featureNotSupported,
            ]
            for (text, code) in needs {
                let error = await #expect(throws: SessionError.self) { try await run(text) }
                #expect(error?.code == code, "\(text)")
            }
            #expect(try await run("TABLE v") == ["3"])
        }
    }

    @Test func aReleaseSwitchesAndRollsBack() async throws {
        try await with([ReleaseFeature()]) { run throws in
            _ = try await run("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT sum(id * 10) AS total FROM t")
            #expect(try await run("TABLE v") == ["30"])
            _ = try await run(
                "STAGE RELEASE 'CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT sum(id * 100) AS total FROM t'")
            #expect(try await run("TABLE v") == ["30"])
            #expect(try await run("SWITCH RELEASE; TABLE v") == ["300"])
            #expect(try await run("ROLLBACK RELEASE; TABLE v") == ["30"])
        }
    }

    @Test func aCorrectionIsMadeAndUndone() async throws {
        try await with([ReleaseFeature(), CorrectionFeature()]) { run throws in
            #expect(try await run("UPDATE t SET id = 5 WHERE id = 1; TABLE v") == ["7"])
            #expect(try await run("UNDO AMENDMENT 1 OF t; TABLE v") == ["3"])
            #expect(try await run("REPLAY v").first?.hasPrefix("whole") == true)
        }
    }

    @Test func anOutageNamesWhatStops() async throws {
        try await with([QualityFeature()]) { run throws in
            #expect(try await run("EXPLAIN STOP t").contains { $0.split(separator: "|").contains("v") })
        }
    }

    @Test func aTraceFindsTheRecordsOfARow() async throws {
        try await with([TraceFeature()]) { run throws in
            let lines = try await run("TRACE t WHERE id = 2")
            #expect(lines.contains { $0.contains("second") } && !lines.contains { $0.contains("first") })
        }
    }

    @Test func eachRecordedFunctionHasAJob() async throws {
        try await with([CallFeature()]) { run throws in
            _ = try await run(
                """
                CREATE CONNECTION maps WITH (connector = 'api', base_url = 'http://127.0.0.1:1');
                CREATE FUNCTION place(address text) RETURNS text RECORDED WITH (connection = 'maps', url = '/{address}');
                CREATE MATERIALIZED VIEW places AS SELECT place(k) FROM t WHERE id < 0;
                WAIT FOR ANSWERS OF places
                """)
            try await until { try await run("SELECT subject FROM dataprism.jobs WHERE kind = 'calls'") == ["place"] }
            #expect(try await run("TABLE places").isEmpty)
        }
    }

    @Test func aRoleGetsItsRightsWithItsTransaction() async throws {
        try await with([RoleFeature()]) { run throws in
            let mayRead = "SELECT has_table_privilege('analyst', 'v', 'SELECT')"
            _ = try await run("CREATE ROLE analyst")
            #expect(try await run("BEGIN; GRANT SELECT ON v TO analyst; ROLLBACK; \(mayRead)") == ["f"])
            #expect(try await run("BEGIN; GRANT SELECT ON v TO analyst; COMMIT; \(mayRead)") == ["t"])
        }
    }

    @Test func aRenamedViewIsVerified() async throws {
        try await with([AdministrationFeature()]) { run throws in
            let lines = try await run("ALTER MATERIALIZED VIEW v RENAME TO w; VERIFY w")
            #expect(lines.count == 1 && lines[0].hasPrefix("w|") && lines[0].contains("equal"))
        }
    }

    private struct Counting: Feature {
        struct ShowTables: CustomStatement {
            static let form = "SHOW COUNTED TABLES"

            init(_ parser: inout StatementParser) throws(Failure) {}

            func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
                .action("SHOW COUNTED TABLES", isReadOnly: true) { _ in
                    StatementResult(.shown([("name", .text)], seen.withLock { $0 }.sorted().map { [.text($0)] }))
                }
            }
        }

        static let seen = Mutex<Set<String>>([])
        let statements: [any CustomStatement.Type] = [ShowTables.self]

        func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder] {
            catalog.ordered.filter { $0.schema != nil }.map { table in
                let job = StatelessJob {
                    Self.seen.withLock { _ = $0.insert(table.name) }
                    return .on(.catalog)
                }
                return JobOrder("count", of: table.name, job)
            }
        }
    }

    @Test func aNewFeatureAddsAStatementAndAJob() async throws {
        try await with([Counting()]) { run throws in
            _ = try await run("CREATE TABLE u (id int)")
            try await until { try await run("SHOW COUNTED TABLES").count == 2 }
            #expect(try await run("SHOW COUNTED TABLES") == ["t", "u"])
        }
    }
}
