import CSQLiteWrites
import Testing

@Suite("Embedded log: gathered writes")
struct GatheredWritesTests {
    /// With so small a cache, SQLite writes the frames of a transaction before it ends.
    private func connections(_ directory: TemporaryDirectory, _ synchronous: String) throws -> (Database, Database) {
        let gathering = try Database(directory, vfs: sqlite_gathering_vfs())
        try gathering.execute(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = \(synchronous); PRAGMA cache_size = 5; CREATE TABLE t (n, body)"
        )
        return (gathering, try Database(directory))
    }

    private func insertion(_ count: Int) -> String {
        "WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < \(count)) INSERT INTO t SELECT n, randomblob(3000) FROM s"
    }

    @Test("another connection reads each commit at once", arguments: ["FULL", "OFF"])
    func commits(synchronous: String) throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let (gathering, plain) = try connections(directory, synchronous)
        for count in [1, 2, 28, 29, 30, 200] {
            // The update writes frames again, so SQLite computes their checksums anew at the commit.
            try gathering.execute("BEGIN; DELETE FROM t; \(insertion(count)); UPDATE t SET n = 2 * n; COMMIT")
            #expect(try plain.integer("SELECT sum(n) FROM t") == count * (count + 1))
            #expect(try plain.text("PRAGMA integrity_check") == "ok")
        }
    }

    @Test("frames that were rolled back never overwrite another connection's commit")
    func rollback() throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let (gathering, plain) = try connections(directory, "FULL")
        try gathering.execute("PRAGMA wal_checkpoint(TRUNCATE); BEGIN; \(insertion(20)); ROLLBACK")
        try plain.execute(insertion(40))
        #expect(try gathering.integer("SELECT count(*) FROM t") == 40)
        #expect(try Database(directory).text("PRAGMA integrity_check") == "ok")
    }
}
