import Foundation
import Log
import Synchronization
import Testing

/// Large batches in files beside the database. Bugs these would catch: a file that goes before its reader is done, one that
/// stays after an erasure, a copy that lacks them, damage that is passed over.
@Suite("Embedded log: raw batches", .serialized) struct RawBatchTests {
    private static let partition = TopicPartition("t", 0)

    private struct Rig {
        let log: EmbeddedLog
        let writer: any LogWriter
        let directory: TemporaryDirectory

        var folder: String { directory.path + "/log.sqlite-raw" }
        var files: [String] { (FileManager.default.subpaths(atPath: folder) ?? []).sorted().map { "\(folder)/\($0)" } }

        func append(_ numbers: Range<Int>) async throws {
            for number in numbers {
                _ = try await writer.append(
                    [PartitionAppend(partition: partition, records: batch(number))], idempotency: nil)
            }
        }

        func fold() async throws { while try await log.foldRawBatches() || !files.isEmpty {} }
    }

    /// Two records of 300 kB together. Every second batch knows their places.
    private static func batch(_ number: Int) -> RecordSet {
        RecordSet(
            bytes: Array(repeating: UInt8(number), count: 300_000),
            lengths: [.init(key: 7, value: 299_990), .init(key: 3, value: -1)],
            places: number % 2 == 0 ? [] : [4, 9])
    }

    private func with(now: @escaping @Sendable () -> Int64 = { 1 }, _ body: (Rig) async throws -> Void) async throws {
        let directory = try TemporaryDirectory()
        var options = EmbeddedLogOptions(now: now, busyMilliseconds: 60_000)
        options.rawBytesMax = 1_000_000
        let log = try EmbeddedLog(directory: directory.path, options: options)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let rig = Rig(log: log, writer: try await log.openWriter("w"), directory: directory)
        try await rig.append(0..<5)
        // The others are beyond the budget.
        try #require(rig.files.count == 3)
        try await body(rig)
        await log.close()
        try FileManager.default.removeItem(atPath: directory.path)
    }

    /// As another process, which has none of them in memory.
    private func has(_ numbers: some Sequence<Int>, from offset: Int64 = 0, in directory: TemporaryDirectory)
        async throws -> Bool
    {
        let other = try EmbeddedLog(directory: directory.path)
        let found = await Task { try await other.read(Self.partition, from: offset, bytesMax: .max) }.result
        await other.close()
        return try found.get().map(\.records) == numbers.map(Self.batch)
    }

    @Test func theLastProcessLeavesTheFirstFormat() async throws {
        try await with { rig throws in
            #expect(try await has(0..<5, in: rig.directory))
            await rig.log.close()
            #expect(rig.files.isEmpty)
            // SQLite's header has the version there.
            #expect(try rig.directory.bytes("log.sqlite")[60..<64] == [0, 0, 0, 1])
            #expect(try await has(0..<5, in: rig.directory))
        }
    }

    @Test func aCopyHasThemAndStillMatchesOnceTheyAreFolded() async throws {
        try await with { rig throws in
            try await rig.fold()
            try await rig.append(5..<7)
            let target = try TemporaryDirectory()
            defer { target.remove() }
            _ = try LogCopy(from: rig.directory.path, to: target.path)
            #expect(try await has(0..<7, in: target))
            let source = try LogSource(directory: rig.directory.path)
            let cut = try source.cut()
            var rest = cut.compare([]).lacking[0]
            let span = try source.take(from: &rest, of: cut)?.span
            #expect(rig.files.count == 2)
            try await rig.fold()
            let isSame = try source.matches(try #require(span))
            #expect(isSame)
        }
    }

    @Test func filesOfErasedTrimmedAndUncommittedBatchesGo() async throws {
        try await with { rig throws in
            try FileManager.default.copyItem(atPath: rig.files[2], toPath: rig.folder + "/1-0-10-77")
            var second = try await rig.log.read(Self.partition, from: 2, bytesMax: 1)[0]
            second.records = Self.batch(99)
            try await rig.log.overwrite(second, of: Self.partition)
            try await rig.log.trim(Self.partition, below: 2)
            try await rig.log.scrub()
            #expect(rig.files.count == 1 && rig.log.rawBytes == 300_016)
            #expect(try await has([99, 2, 3, 4], from: 2, in: rig.directory))
        }
    }

    @Test func aFileStaysWhileSomebodyReadsAnEarlierState() async throws {
        try await with { rig throws in
            let reader = try Database(rig.directory)
            try reader.execute("BEGIN; SELECT count(*) FROM batches")
            #expect(try await rig.log.foldRawBatches())
            #expect(rig.files.count == 3)
            try reader.execute("COMMIT")
            try await rig.fold()
            #expect(try await has(0..<5, in: rig.directory))
        }
    }

    @Test func damageIsNamedAndCanBeAccepted() async throws {
        try await with { rig throws in
            var bytes = try Data(contentsOf: URL(filePath: rig.files[0]))
            bytes[1000] ^= 1
            try bytes.write(to: URL(filePath: rig.files[0]))
            unlink(rig.files[1])
            let error = await #expect(throws: LogError.self) { try await has(0..<5, in: rig.directory) }
            #expect(error?.message.contains("offsets 0 to 1 are damaged") == true)
            #expect(try LogVerification(directory: rig.directory.path).damages.count == 2)
            await rig.log.close()
            #expect(try EmbeddedLog.acceptLoss(directory: rig.directory.path) == ["\(Self.partition): offsets 0 to 3"])
            #expect(try await has(2..<5, from: 4, in: rig.directory))
        }
    }

    @Test func noneIsWrittenBesideAnOlderBuild() async throws {
        let clock = Mutex<Int64>(1)
        let now: @Sendable () -> Int64 = { clock.withLock { $0 } }
        try await with(now: now) { rig throws in
            try await rig.fold()
            // It locks only one byte for its place in the queue.
            let locks = open(rig.directory.path + "/locks", O_RDWR)
            var place = flock(l_type: Int16(F_WRLCK), l_whence: 0, l_start: 1 << 20 + 200, l_len: 1, l_pid: 0)
            try #require(fcntl(locks, F_SETLK, &place) == 0)
            try await rig.append(5..<6)
            #expect(rig.files.isEmpty)
            close(locks)
            try await rig.append(6..<7)
            #expect(rig.files.isEmpty, "it may start again")
            clock.withLock { $0 += 3_600_000_000 }
            try await rig.append(7..<8)
            #expect(try await has(0..<8, in: rig.directory))
            #expect(rig.files.count == 1)
        }
    }
}
