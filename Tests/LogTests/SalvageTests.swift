import Glibc
import Log
import Testing

/// Whoever accepts a loss goes on with all that can be read. Bugs these would catch: offsets that move, a damage that is left, a loss that is
/// passed over in silence.
@Suite("Embedded log: accepted losses within the log") struct SalvageTests {
    private static let own = TopicPartition("_dataprism.control", 0)
    private static let partitions = (0..<2).map { TopicPartition("t", $0) }
    private static let appends = 40

    /// A log whose batches have three records in each partition of `t`.
    private func closedLog() async throws -> TemporaryDirectory {
        let directory = try TemporaryDirectory()
        let log = try EmbeddedLog(directory: directory.path, options: EmbeddedLogOptions(synchronous: .off))
        try await log.createTopic(Self.own.topic, TopicConfiguration(partitions: 1))
        try await log.createTopic("t", TopicConfiguration(partitions: 2))
        let writer = try await log.openWriter("w")
        for number in 0..<Self.appends {
            var set = RecordSet()
            for part in 0..<3 { set.append(key: [1], value: Self.value(number * 3 + part)) }
            _ = try await writer.append(
                (Self.partitions + [Self.own]).map { PartitionAppend(partition: $0, records: set) }, idempotency: nil)
        }
        await log.close()
        return directory
    }

    private static func value(_ offset: Int) -> [UInt8] { Array("value \(offset) ".utf8) + Array(0..<100) }

    /// Offsets whose records are not there; every other one is checked.
    private func lost(_ partition: TopicPartition, in log: EmbeddedLog) async throws -> [Int] {
        var lost: [Int] = []
        var next: Int64 = 0
        let end = try await log.bounds([partition])[partition]?.end ?? 0
        #expect(end == Int64(Self.appends * 3))
        while next < end {
            for batch in try await log.read(partition, from: next, bytesMax: 1 << 20) {
                #expect(batch.firstOffset == next)
                for (index, record) in batch.records.records.enumerated() {
                    let offset = Int(batch.firstOffset) + index
                    if record.value == nil && record.key == nil {
                        lost.append(offset)
                    } else {
                        #expect(record.value == Self.value(offset))
                    }
                }
                next += Int64(batch.records.count)
            }
        }
        return lost
    }

    @Test(
        "empty records take the place of what is lost",
        arguments: [
            (
                "UPDATE batches SET content = zeroblob(length(content)) WHERE topic = 2 AND partition = 0 AND first IN (6, 9)",
                6..<12
            ),
            ("UPDATE batches SET count = 2 WHERE topic = 2 AND partition = 0 AND first = 0", 0..<3),
            ("DELETE FROM batches WHERE topic = 2 AND partition = 0 AND first >= 114", 114..<120),
        ])
    func batches(_ damage: String, _ expected: Range<Int>) async throws {
        let directory = try await closedLog()
        defer { directory.remove() }
        try Database(directory).execute(damage)
        let told = try EmbeddedLog.acceptLoss(directory: directory.path)
        #expect(told == ["t/0: offsets \(expected.lowerBound) to \(expected.upperBound - 1)"])
        #expect(try LogVerification(directory: directory.path).damages.isEmpty)
        let log = try EmbeddedLog(directory: directory.path)
        #expect(try await lost(Self.partitions[0], in: log) == Array(expected))
        #expect(try await lost(Self.partitions[1], in: log) == [])
        await log.close()
        #expect(try EmbeddedLog.acceptLoss(directory: directory.path) == [])
    }

    @Test("without the platform's own records nothing goes on")
    func ownRecords() async throws {
        let directory = try await closedLog()
        defer { directory.remove() }
        try Database(directory).execute("DELETE FROM batches WHERE topic = 1 AND first = 3")
        let error = #expect(throws: LogError.self) { try EmbeddedLog.acceptLoss(directory: directory.path) }
        #expect(error?.code == .corrupt && error?.message.contains("Restore a backup") == true)
    }

    @Test("whatever byte of the database has changed: all that is not told to be lost is there, or only a backup helps")
    func changedBytes() async throws {
        let directory = try await closedLog()
        defer { directory.remove() }
        let whole = try directory.bytes("log.sqlite")
        var (mended, refused) = (0, 0)
        // The heads of pages, and places within them.
        let pageBytes = Int(whole[16]) << 8
        let places = stride(from: 0, to: whole.count, by: pageBytes).flatMap { page in
            [3, 9, pageBytes / 2 - 48, pageBytes - 96].map { page + $0 }
        }
        for place in places {
            var damaged = whole
            damaged[place] ^= 0x55
            try directory.write(damaged, to: "log.sqlite")
            for name in ["log.sqlite-wal", "log.sqlite-shm"] { unlink("\(directory.path)/\(name)") }
            let told: [String]
            do throws(LogError) {
                told = try EmbeddedLog.acceptLoss(directory: directory.path)
            } catch {
                #expect([.corrupt, .formatUnknown].contains(error.code), "byte \(place): \(error)")
                refused += 1
                continue
            }
            let log = try EmbeddedLog(directory: directory.path)
            var count = 0
            do {
                for partition in Self.partitions { count += try await lost(partition, in: log).count }
            } catch {
                Issue.record("byte \(place): \(error)")
            }
            await log.close()
            #expect(count == 0 || !told.isEmpty, "byte \(place)")
            mended += told.isEmpty ? 0 : 1
        }
        #expect(mended > 0 && refused > 0, "\(mended) mended, \(refused) refused")
    }
}
