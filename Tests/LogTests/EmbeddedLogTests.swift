import Glibc
import Log
import Testing

/// What only the embedded backend has: blobs that may rot, a directory that is shared, a format that may be newer.
@Suite("Embedded log", .serialized)
struct EmbeddedLogTests {
    @Test("every changed byte of a stored batch is found out, never a silent short prefix")
    func corruption() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let writer = try await log.openWriter("w")
        var set = RecordSet()
        for number in 0..<4 { set.append(key: [UInt8(number)], value: Array("some value \(number)".utf8)) }
        _ = try await writer.append([PartitionAppend(partition: .init("t", 0), records: set)], idempotency: nil)
        await log.close()
        let size = try Database(directory).integer("SELECT length(content) FROM batches")
        try Database(directory).execute("CREATE TABLE kept AS SELECT content FROM batches")
        for position in 1...size {
            try Database(directory).execute(
                """
                UPDATE batches SET content = CAST(substr(content, 1, \(position - 1)) || CASE WHEN substr(content, \(position), 1) = x'5A'
                THEN x'5B' ELSE x'5A' END || substr(content, \(position + 1)) AS BLOB)
                """)
            let damaged = try EmbeddedLog(directory: directory.path)
            await expectError(.corrupt) { _ = try await damaged.read(.init("t", 0), from: 0, bytesMax: 1 << 20) }
            await damaged.close()
            try Database(directory).execute("UPDATE batches SET content = (SELECT content FROM kept)")
        }
        let mended = try EmbeddedLog(directory: directory.path)
        #expect(try await mended.read(.init("t", 0), from: 0, bytesMax: 1 << 20).map(\.records) == [set])
        await mended.close()
    }

    @Test("places in a request come back with their records")
    func places() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let writer = try await log.openWriter("w")
        var sets: [RecordSet] = []
        for places in [[0], [3, 4, 200, 70_000], [127, 128, 16_384], []] as [[Int32]] {
            var set = RecordSet()
            for place in places { set.append(value: Array("value \(place)".utf8)) }
            if places.isEmpty {
                set.append(value: [1])
            } else {
                set = RecordSet(bytes: set.bytes, lengths: set.lengths, places: places)
            }
            sets.append(set)
            _ = try await writer.append([PartitionAppend(partition: .init("t", 0), records: set)], idempotency: nil)
        }
        #expect(try await log.read(.init("t", 0), from: 0, bytesMax: 1 << 20).map(\.records) == sets)
        await log.close()
    }

    @Test("large batches read the same from memory, from the disk and in another process")
    func recentBatches() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let (log, other) = (try EmbeddedLog(directory: directory.path), try EmbeddedLog(directory: directory.path))
        for round in 0..<2 as Range<UInt8> {
            // The second topic of this name has other records at the same offsets.
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            var sets: [RecordSet] = []
            for (number, size) in [40_000, 10, 50_000, 600_000].enumerated() {
                var set = RecordSet()
                set.append(value: Array(repeating: UInt8(number) + 10 * round, count: size))
                sets.append(set)
                _ = try await writer.append([PartitionAppend(partition: .init("t", 0), records: set)], idempotency: nil)
            }
            for reader in [log, log, other] {
                let first = try await reader.read(.init("t", 0), from: 0, bytesMax: 100_000)
                #expect(first.map(\.records) == Array(sets[..<3]))
                guard round == 1 else { continue }
                #expect(try await reader.read(.init("t", 0), from: 3, bytesMax: 1).map(\.records) == [sets[3]])
            }
            try await log.deleteTopic("t")
        }
        await other.close()
        await log.close()
    }

    @Test("while a backfill follows a partition, its batches are handed over twice")
    func followedBatches() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let writer = try await log.openWriter("w")
        let recent = try #require(log.recentBatches)
        let partition = TopicPartition("t", 0)
        func take(from offset: Int64) -> [Int64] {
            recent.take(partition, from: offset, bytesMax: 1 << 20, addedFrom: 0).map(\.firstOffset)
        }
        var follower: RecentBatches.Follower? = .init(of: partition, in: recent)
        for number: UInt8 in 0..<3 {
            var set = RecordSet()
            set.append(value: [number])
            _ = try await writer.append([PartitionAppend(partition: partition, records: set)], idempotency: nil)
        }
        #expect([take(from: 1), take(from: 2), take(from: 2)] == [[1, 2], [2], []])
        withExtendedLifetime(follower.take()) {}
        #expect([take(from: 1), take(from: 0), take(from: 0)] == [[], [0], []], "only the unread one has stayed")
        await log.close()
    }

    @Test("records survive closing and opening, and a format from the future is refused")
    func reopening() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let writer = try await log.openWriter("w")
        var set = RecordSet()
        set.append(value: [1, 2, 3])
        _ = try await writer.append([PartitionAppend(partition: .init("t", 0), records: set)], idempotency: nil)
        await log.close()
        let again = try EmbeddedLog(directory: directory.path)
        #expect(try await again.read(.init("t", 0), from: 0, bytesMax: 10).map(\.records) == [set])
        await expectError(.fenced) {
            _ = try await again.openWriter("w")
            let stale = try await again.openWriter("w")
            _ = try await again.openWriter("w")
            _ = try await stale.append([PartitionAppend(partition: .init("t", 0), records: set)], idempotency: nil)
        }
        await again.close()
        try Database(directory).execute("PRAGMA user_version = 9")
        await expectError(.formatUnknown) { _ = try EmbeddedLog(directory: directory.path) }
    }

    /// Lengths, keys and values of 20 records in one zstd frame.
    private static let oldBatch = """
        010130888CD7069159DA4602000028B52FFD6046013504008404FFFFFFFF1500000001000000FFFFFFFF1616167468652076\
        616C7565206F66207265636F7264203001310232330434053536070838390A31300B31320D330E3435103611373813391900\
        3A3FCCF931F0359D5FCBF909F0619D1FE6FC98CECFE5A41B4E5AE8A407277D018D73D2889366806E72D212700C38064E96E0\
        5E40D39D24185792
        """

    @Test("a batch that is compressed as a whole is read, as older releases wrote it")
    func oldBatches() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        var set = RecordSet()
        for number in 0..<20 {
            set.append(
                key: number % 3 == 0 ? nil : [UInt8(number)],
                value: number == 7 ? nil : Array("the value of record \(number)".utf8))
        }
        try Database(directory).execute(
            """
            INSERT INTO batches (topic, partition, first, count, append_time, size, content)
            VALUES (1, 0, 0, 20, 1700000000000000, \(Self.oldBatch.utf8.count / 2), x'\(Self.oldBatch)');
            UPDATE partitions SET next = 20, append_time = 1700000000000000
            """)
        #expect(try await log.read(.init("t", 0), from: 0, bytesMax: 1 << 20).map(\.records) == [set])
        await log.close()
    }

    @Test("a write waits for another process's transaction only so long, and names the holder")
    func busy() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path, options: EmbeddedLogOptions(busyMilliseconds: 50))
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let blocker = try Database(directory)
        try blocker.execute("BEGIN IMMEDIATE")
        do {
            try await log.createTopic("u", TopicConfiguration(partitions: 1))
            Issue.record("the write went through a held lock")
        } catch {
            #expect(error.code == .busy && error.message.contains("pid \(getpid())"))
        }
        try blocker.execute("COMMIT")
        try await log.createTopic("u", TopicConfiguration(partitions: 1))
        await log.close()
    }

    /// SQLite refuses at once who changes a new file's mode beside another.
    @Test("an opening waits for another process that makes the same log")
    func openedTogether() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let other = try Database(directory)
        try other.execute("BEGIN IMMEDIATE")
        let began = ContinuousClock.now
        await expectError(.busy) {
            _ = try EmbeddedLog(directory: directory.path, options: EmbeddedLogOptions(openingMilliseconds: 100))
        }
        #expect(ContinuousClock.now - began >= .milliseconds(100))
        try other.execute("COMMIT")
        try await EmbeddedLog(directory: directory.path).close()
    }
}
