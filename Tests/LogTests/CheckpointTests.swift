import CSQLite
import Dispatch
import Glibc
import Log
import SQLiteTiming
import Synchronization
import Testing

/// A commit that resets the write-ahead log while a checkpoint begins: in SQLite from 2010 to 2026 later checkpoints then skip committed rows.
/// Only the moment is forced; the committer and the checkpoints are the log's own.
@Suite("Embedded log: checkpoints", .serialized)
struct CheckpointTests {
    private static let place = TopicPartition("t", 0)
    /// What happens in the middle of the checkpoint.
    private static let interruption = Mutex<(@Sendable () -> Void)?>(nil)

    @Test("a commit at the worst moment of a checkpoint loses no row")
    func guarded() async throws {
        let outcome = try await run(isGuarded: true)
        #expect(outcome.integrity == "ok" && outcome.stored == outcome.acknowledged)
    }

    @Test(
        "without the guards the same moment loses rows, so the test before this one proves something",
        .enabled(if: sqlite3_libversion_number() < 3_051_003, "this SQLite does not have the fault"))
    func unguarded() async throws {
        do {
            let outcome = try await run(isGuarded: false)
            #expect(outcome.integrity != "ok" || outcome.stored < outcome.acknowledged)
        } catch let error as LogError {
            // SQLite may notice it first.
            #expect(error.code == .corrupt)
        }
    }

    private func run(isGuarded: Bool) async throws -> (acknowledged: Int64, stored: Int64, integrity: String) {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        timing_install({ CheckpointTests.interruption.withLock { $0 }?() }, directory.path)
        var options = EmbeddedLogOptions()
        options.areCheckpointsGuarded = isGuarded
        let log = try EmbeddedLog(directory: directory.path, options: options)
        let other = try EmbeddedLog(directory: directory.path, options: options)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let writer = try await log.openWriter("w")
        // Noise, so that each append fills pages of its own: what a checkpoint skips is not written again by the next one.
        let state = Mutex<UInt64>(88_172_645_463_325_252)
        let append: @Sendable () async throws -> Void = {
            var set = RecordSet()
            set.append(
                value: state.withLock { state in
                    (0..<40_000).map { _ in
                        state ^= state << 13
                        state ^= state >> 7
                        state ^= state << 17
                        return UInt8(truncatingIfNeeded: state)
                    }
                })
            _ = try await writer.append([PartitionAppend(partition: Self.place, records: set)], idempotency: nil)
        }
        for _ in 0..<30 { try await append() }
        #expect(try await other.checkpoint(startingOver: true))
        for _ in 0..<30 { try await append() }
        #expect(try await other.checkpoint(startingOver: false))

        Self.interruption.withLock {
            $0 = {
                let done = DispatchSemaphore(value: 0)
                Task {
                    do { try await append() } catch { Issue.record("a commit beside a checkpoint failed: \(error)") }
                    done.signal()
                }
                done.wait()
            }
        }
        timing_arm(isGuarded ? 1 : 0)
        #expect(try await log.checkpoint(startingOver: false))
        #expect(timing_has_struck() == 1, "the checkpoint was not interrupted")
        for _ in 0..<60 { try await append() }
        // Until now the write-ahead log still has what was not copied.
        #expect(try await other.checkpoint(startingOver: true))
        let acknowledged = try await log.bounds([Self.place])[Self.place]?.end ?? 0
        await log.close()
        await other.close()
        let database = try Database(directory)
        let integrity = try database.text("PRAGMA integrity_check(1)")
        let stored = integrity == "ok" ? try database.integer("SELECT sum(count) FROM batches") : 0
        return (acknowledged, stored, integrity)
    }
}
