import Actors
import Connectors
import Coordination
import Dataflow
import Foundation
import Log
import Logging
import Session
import Synchronization
import SystemTables
import Testing

/// A real node runs each kind of long work, and crashes before or after each of its records in turn. The next node must finish it.
@Suite struct JobCrashTests {
    struct Work: CustomTestStringConvertible {
        var before: [String] = []
        let statement: String
        /// It runs after the restart if this query gives no row, as its client would.
        var wasTaken = "SELECT WHERE false"
        /// Each must give a row in the end.
        let done: [String]
        /// What no record of the log may have then.
        var erased: String?

        var testDescription: String { statement }
    }

    private static let tables = [
        "CREATE TABLE t (id int, name text) WITH (partitions = 1)",
        "CREATE TABLE k (id int PRIMARY KEY, name text) WITH (partitions = 1)",
        "CREATE MATERIALIZED VIEW v AS SELECT sum(id) AS n FROM t", "INSERT INTO t VALUES (1, 'ada'), (2, 'secret')",
        "INSERT INTO k VALUES (1, 'ada'), (2, 'hidden')",
    ]
    private static let tenfold =
        "'CREATE MATERIALIZED VIEW v AS SELECT 10 * sum(id) AS n FROM t; GRANT SELECT ON v TO PUBLIC'"
    private static let applyTenfold = "APPLY RELEASE \(tenfold) WITH (accept = 'grant:public:v')"
    private static let wasBegun = "SELECT FROM dataprism.releases WHERE state IN ('erasing', 'erased')"
    private static let isErased = "SELECT FROM dataprism.releases WHERE state = 'erased'"

    static let release = Work(
        statement: "APPLY RELEASE \(tenfold) WITH (gate = false, keep = '0', accept = 'grant:public:v')",
        wasTaken: "TABLE dataprism.releases",
        done: [
            "SELECT FROM v WHERE n = 30", "SELECT FROM dataprism.grants WHERE privilege = 'SELECT ON v'",
            "SELECT WHERE NOT EXISTS (TABLE dataprism.versions)",
        ])
    static let amendment = Work(
        before: [applyTenfold], statement: "DELETE FROM t WHERE id = 2",
        wasTaken: "SELECT FROM dataprism.releases WHERE number = 2",
        done: ["SELECT FROM v WHERE n = 10", "SELECT FROM previous.v WHERE n = 1"])
    static let erasure = Work(
        before: [applyTenfold], statement: "ERASE FROM t WHERE id = 2 CONFIRM", wasTaken: wasBegun,
        done: [isErased] + amendment.done, erased: "secret")
    /// The staged version has no key, so no deletion takes its row back.
    static let keyedErasure = Work(
        before: [
            "STAGE RELEASE 'CREATE TABLE k (id int, name text) WITH (partitions = 1); CREATE MATERIALIZED VIEW w AS TABLE k'"
        ],
        statement: "ERASE FROM k WHERE id = 2 CONFIRM", wasTaken: wasBegun,
        done: [
            isErased, "SELECT FROM k HAVING count(*) = 1", "SELECT FROM staged.w HAVING string_agg(name, '') = 'ada'",
        ], erased: "hidden")
    private static func key(_ reader: String...) -> Work {
        Work(
            before: [
                "CREATE TABLE s (id serial, name text)", "INSERT INTO s (name) VALUES ('ada'), ('bob')",
                "ALTER TABLE s ADD age int",
                "GRANT SELECT ON s TO PUBLIC", "SELECT setval(pg_get_serial_sequence('s', 'id'), 1000000)",
            ] + reader, statement: "ALTER TABLE s ADD PRIMARY KEY (id)",
            wasTaken: "SELECT FROM dataprism.releases WHERE source = 'ALTER TABLE s' HAVING count(*) = 2",
            done: [
                "SELECT FROM pg_constraint WHERE conrelid = 's'::regclass AND contype = 'p'",
                "SELECT FROM s HAVING count(*) = 2", "SELECT FROM dataprism.grants WHERE privilege = 'SELECT ON s'",
                "SELECT WHERE nextval(pg_get_serial_sequence('s', 'id')) > 1000000",
            ])
    }
    static let all = [
        release, amendment, erasure, keyedErasure,
        Work(
            statement: "BEGIN; CREATE TABLE new (id int); INSERT INTO new VALUES (7); INSERT INTO t VALUES (4); COMMIT",
            wasTaken: "SELECT FROM dataprism.relations WHERE name = 'new'",
            done: ["SELECT FROM new HAVING sum(id) = 7", "SELECT FROM v WHERE n = 7"]),
        key(), key("CREATE MATERIALIZED VIEW n AS SELECT count(*) FROM s"),
        Work(before: ["DROP TABLE k"], statement: "DROP TOPIC IF EXISTS k", done: [], erased: "hidden"),
        Work(
            statement: "ALTER TABLE t SET (retention = '1 second')", done: ["SELECT FROM v WHERE n = 3"],
            erased: "secret"),
    ]

    private final class Countdown: Sendable {
        let left = Mutex(Int.max)
        let signal = AsyncSignal()
        var isOver: Bool { left.withLock { $0 < 0 } }
    }

    private func node(
        _ folder: String, _ countdown: Countdown,
        _ body: @escaping @Sendable (SQLSession, EmbeddedLog, EventWatch) async throws -> Void
    ) async throws {
        let log = try EmbeddedLog(directory: folder + "/log", options: EmbeddedLogOptions(synchronous: .off))
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        var configuration = RuntimeConfiguration(workers: 1, connectors: .standard())
        configuration.snapshots = SnapshotSettings(folder: folder + "/snapshots", interval: .milliseconds(200))
        let hooks = SimulationHooks(pace: 10) {
            countdown.left.withLock { $0 -= 1 }
            countdown.signal.notify()
            return countdown.isOver
        }
        let outcome = await SimulationHooks.$current.withValue(hooks) {
            let runtime = NodeRuntime(log: log, configuration: configuration, logger: logger)
            let sessions = Sessions(runtime, system: AllSystemSchemas(), features: .all)
            return await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await runtime.run() }
                #expect(await runtime.waitUntilReady(atMost: .ample))
                group.addTask { await sessions.runJobs() }
                group.addTask { try await body(sessions.open(), log, runtime.watch(of: .log)) }
                group.addTask {
                    while !countdown.isOver, !Task.isCancelled { await countdown.signal.wait(atMost: .seconds(60)) }
                }
                defer { group.cancelAll() }
                return await group.nextResult()
            }
        }
        await log.close()
        if !countdown.isOver { try outcome?.get() }
    }

    /// What is not done yet.
    private static func lack(_ work: Work, _ session: SQLSession, _ log: EmbeddedLog) async -> String? {
        do {
            for query in work.done where try await session.rows(of: query).isEmpty { return query }
            for topic in try await log.topics().map(\.name) where ["t", "k"].contains(topic) {
                let partition = TopicPartition(topic, 0)
                let first = try await log.bounds([partition])[partition]?.earliest ?? 0
                let bytes = try await log.read(partition, from: first, bytesMax: 1 << 20).flatMap(\.records.bytes)
                if let text = work.erased, String(decoding: bytes, as: UTF8.self).contains(text) {
                    return "the log has \(text)"
                }
            }
            return nil
        } catch { return "\(error)" }
    }

    /// Returns whether the node came so far as to crash.
    private func run(_ work: Work, crashingAt point: Int) async throws -> Bool {
        let folder = NSTemporaryDirectory() + "dataprism-jobs-\(UUID())"
        try FileManager.default.createDirectory(atPath: folder + "/snapshots", withIntermediateDirectories: true)
        defer { do { try FileManager.default.removeItem(atPath: folder) } catch { Issue.record(error) } }
        @Sendable func finish(_ session: SQLSession, _ log: EmbeddedLog) async throws {
            let looksMax: Int = getenv("DATAPRISM_MUTANT") == nil ? 3_000 : 35
            var looks = 0
            try await until {
                guard let lack = await Self.lack(work, session, log) else { return true }
                looks += 1
                guard looks < looksMax else { throw Fault(text: "after a crash at point \(point): \(lack)") }
                return false
            }
            try Task.checkCancellation()
        }
        /// After a start, views that no snapshot has are still being built. A client is told to wait for them.
        @Sendable func begin(_ session: SQLSession, _ watch: EventWatch) async throws {
            while true {
                do {
                    try await session.execute(work.statement)
                    return
                } catch {
                    guard "\(error)".contains("wait until it is built"), !Task.isCancelled else { throw error }
                }
                _ = await watch.next(within: .milliseconds(200))
            }
        }
        let countdown = Countdown()
        try await node(folder, countdown) { session, log, watch in
            for text in Self.tables + work.before { try await session.execute(text) }
            countdown.left.withLock { $0 = point }
            try await begin(session, watch)
            try await finish(session, log)
        }
        try await node(folder, Countdown()) { session, log, watch in
            if try await session.rows(of: work.wasTaken).isEmpty { try await begin(session, watch) }
            try await finish(session, log)
        }
        return countdown.isOver
    }

    @Test(arguments: all) func workIsFinishedWhereverItsNodeCrashes(_ work: Work) async throws {
        // An odd step meets points both before and after a record.
        let step = TestTier.size(3, 1)
        var point = TestTier.size(1, 0)
        while point < 40, try await run(work, crashingAt: point) { point += step }
        print("\(point / step) crashes: \(work.statement)")
        #expect(point >= 2)
    }

    /// `chaos/mutants.py` plants a mistake for each of these, and expects it to fail.
    @Test(arguments: [release, amendment, keyedErasure, erasure]) func workIsFinishedWithoutACrash(_ work: Work)
        async throws
    {
        #expect(try await !run(work, crashingAt: .max))
    }
}
