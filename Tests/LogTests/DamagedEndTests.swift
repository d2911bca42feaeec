import Glibc
import Log
import Testing

/// What is found at an opening after a crash: a torn end is forgotten, as ever, and anything that was acknowledged and is missing is an error.
@Suite("Embedded log: the end after a crash", .serialized)
struct DamagedEndTests {
    private static let place = TopicPartition("t", 0)
    private static let appends = 12

    /// A directory as `kill -9` leaves it, with a write-ahead log that holds all appends.
    private func killed() async throws -> TemporaryDirectory {
        let (directory, copy) = (try TemporaryDirectory(), try TemporaryDirectory())
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let writer = try await log.openWriter("w")
        for number in 0..<Self.appends { try await append(number, writer) }
        for name in ["log.sqlite", "log.sqlite-wal", "locks"] { try directory.copy(name, to: copy) }
        await log.close()
        return copy
    }

    private func append(_ number: Int, _ writer: any LogWriter) async throws {
        var set = RecordSet()
        set.append(value: Array("value \(number)".utf8))
        _ = try await writer.append([PartitionAppend(partition: Self.place, records: set)], idempotency: nil)
    }

    private func count(_ directory: TemporaryDirectory) async throws -> Int {
        let log = try EmbeddedLog(directory: directory.path)
        var count = 0
        while true {
            let batches = try await log.read(Self.place, from: Int64(count), bytesMax: 1 << 20)
            if batches.isEmpty { break }
            for batch in batches { count += batch.records.count }
        }
        await log.close()
        return count
    }

    @Test("verification names what is missing, and a backup without it is refused")
    func verification() async throws {
        let (directory, target) = (try await killed(), try TemporaryDirectory())
        defer {
            directory.remove()
            target.remove()
        }
        #expect(try LogVerification(directory: directory.path).damages.isEmpty)
        var log = try directory.bytes("log.sqlite-wal")
        log[log.count / 2] ^= 0x55
        try directory.write(log, to: "log.sqlite-wal")
        unlink(directory.path + "/log.sqlite-shm")
        let found = try LogVerification(directory: directory.path)
        #expect(found.damages.contains { $0.message.contains("acknowledged commits") }, "\(found.damages)")
        let error = #expect(throws: LogError.self) { try LogCopy(from: directory.path, to: target.path) }
        #expect(error?.code == .corrupt)
    }

    @Test("a changed byte anywhere in the write-ahead log is an error or harms nothing, with and without the mark")
    func changedBytes() async throws {
        let directory = try await killed()
        defer { directory.remove() }
        let (log, database, locks) = (
            try directory.bytes("log.sqlite-wal"), try directory.bytes("log.sqlite"), try directory.bytes("locks")
        )
        var found = 0
        // Every part of the header and of the first frames' headers, then places all over the file.
        let places = Array(stride(from: 0, to: 56, by: 3)) + stride(from: 60, to: log.count, by: log.count / 24)
        for place in places {
            for hasMark in [true, false] {
                var damaged = log
                damaged[place] ^= 0x55
                try directory.write(damaged, to: "log.sqlite-wal")
                try directory.write(database, to: "log.sqlite")
                try directory.write(hasMark ? locks : [], to: "locks")
                unlink(directory.path + "/log.sqlite-shm")
                do {
                    let count = try await count(directory)
                    // Without the mark, the last transaction cannot be told from one that was being written.
                    #expect(count >= Self.appends - (hasMark ? 0 : 1), "byte \(place), mark \(hasMark)")
                } catch let error as LogError {
                    #expect(error.code == .corrupt, "byte \(place): \(error)")
                    found += 1
                }
            }
        }
        #expect(found > places.count)
    }

    @Test("a write-ahead log that is cut off or gone is an error; what was never acknowledged is forgotten")
    func cutOff() async throws {
        let directory = try await killed()
        defer { directory.remove() }
        let (log, locks) = (try directory.bytes("log.sqlite-wal"), try directory.bytes("locks"))
        for size in [0, 40, log.count / 2, log.count - 1] {
            try directory.write(Array(log.prefix(size)), to: "log.sqlite-wal")
            try directory.write(locks, to: "locks")
            await expectError(.corrupt) { _ = try await count(directory) }
        }
        // As if the last append had been cut off in the middle of its write.
        try directory.write(Array(log.dropLast(1)), to: "log.sqlite-wal")
        try directory.write([], to: "locks")
        #expect(try await count(directory) == Self.appends - 1)
    }

    @Test("whoever accepts the loss goes on with what is left, and the damaged file is kept")
    func acceptedLoss() async throws {
        let directory = try await killed()
        defer { directory.remove() }
        #expect(try EmbeddedLog.acceptLoss(directory: directory.path) == [])
        var log = try directory.bytes("log.sqlite-wal")
        guard !log.isEmpty else { return #expect(Bool(false), "nothing to damage") }
        log[log.count / 3] ^= 1
        try directory.write(log, to: "log.sqlite-wal")
        await expectError(.corrupt) { _ = try await count(directory) }
        let lost = try EmbeddedLog.acceptLoss(directory: directory.path)
        #expect(lost.count == 1 && lost[0].contains("damaged at byte"), "\(lost)")
        #expect(try directory.bytes("log.sqlite-wal.damaged") == log)
        let left = try await count(directory)
        #expect(left < Self.appends)
        let again = try EmbeddedLog(directory: directory.path)
        try await append(99, try await again.openWriter("w"))
        await again.close()
        #expect(try await count(directory) == left + 1)
    }
}
