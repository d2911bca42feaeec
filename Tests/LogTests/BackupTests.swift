import Glibc
import Log
import Testing

/// Looking through a log and copying it while others use it. Bugs these would catch: damage that is passed over, a copy that mixes two
/// states, a reader that is open for so long that the write-ahead log cannot start over.
@Suite("Embedded log: verification, backup", .serialized) struct BackupTests {
    private static let partitions = (0..<2).map { TopicPartition("t", $0) }
    private static let epochs = TopicPartition("_dataprism.epochs", 0)

    /// A log with some records in two partitions, an answer, and a topic that is gone.
    private func with(_ body: (EmbeddedLog, any LogWriter, TemporaryDirectory) async throws -> Void) async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        for topic in ["gone", Self.epochs.topic] { try await log.createTopic(topic, TopicConfiguration(partitions: 1)) }
        try await log.createTopic("t", TopicConfiguration(partitions: 2))
        try await log.deleteTopic("gone")
        let writer = try await log.openWriter("w")
        for number in 0..<50 { try await append(number, writer) }
        try await body(log, writer, directory)
        await log.close()
    }

    /// One record in each partition, and an epoch that covers them.
    private func append(_ number: Int, _ writer: any LogWriter) async throws {
        var set = RecordSet()
        set.append(key: [1], value: Array("value \(number)".utf8))
        _ = try await writer.append(
            Self.partitions.map { PartitionAppend(partition: $0, records: set) },
            idempotency: Idempotency(topic: "t", key: "\(number)", bodyHash: 1) { _ in [7] })
        let epoch = PartitionAppend(partition: Self.epochs, records: set, neededFrom: .max)
        _ = try await writer.append([epoch], idempotency: nil)
    }

    @Test("records that are needed no more go with the next append")
    func neededFrom() async throws {
        try await with { log, writer, _ in
            #expect(try await log.bounds([Self.epochs])[Self.epochs] == PartitionBounds(earliest: 49, end: 50))
            var set = RecordSet()
            set.append(value: [1])
            for needed in [Int64(0), 10, 10, 45] {
                _ = try await writer.append(
                    [PartitionAppend(partition: Self.partitions[0], records: set, neededFrom: needed)], idempotency: nil
                )
                #expect(try await log.bounds([Self.partitions[0]])[Self.partitions[0]]?.earliest == needed)
            }
            #expect(try await log.read(Self.partitions[0], from: 45, bytesMax: 1 << 20).count == 9)
        }
    }

    @Test("a sound log has no damage, and every record is counted")
    func sound() async throws {
        try await with { _, _, directory in
            let found = try LogVerification(directory: directory.path)
            #expect(found.damages.isEmpty && found.records == 101 && found.partitions == 3, "\(found)")
        }
    }

    @Test(
        "damage is named with its partition and offsets, all of it",
        arguments: [
            ("UPDATE batches SET content = zeroblob(length(content)) WHERE first IN (3, 5)", 4),
            ("UPDATE batches SET append_time = append_time + 1 WHERE first = 7", 2),
            ("DELETE FROM batches WHERE first = 0", 2), ("DELETE FROM batches WHERE first = 49 AND partition = 1", 1),
            ("UPDATE partitions SET next = 60 WHERE partition = 1", 1),
        ])
    func damage(_ statement: String, _ count: Int) async throws {
        try await with { _, _, directory in
            try Database(directory).execute(statement)
            let found = try LogVerification(directory: directory.path)
            #expect(found.damages.count == count, "\(found.damages)")
            #expect(found.damages.allSatisfy { $0.partition?.topic == "t" && $0.message.contains("offsets") })
            let target = try TemporaryDirectory()
            defer { target.remove() }
            let error = #expect(throws: LogError.self) { try LogCopy(from: directory.path, to: target.path) }
            #expect(error?.code == .corrupt)
            // Nothing is left that might be taken for a backup.
            #expect(throws: LogError.self) { try LogVerification(directory: target.path) }
        }
    }

    @Test("a copy of a running log is one state of it, by itself a log, and the same one")
    func copy() async throws {
        try await with { log, writer, directory in
            let target = try TemporaryDirectory()
            defer { target.remove() }
            let identity = try await log.identity()
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { for number in 50..<150 { try await append(number, writer) } }
                _ = try LogCopy(from: directory.path, to: target.path)
                try await group.waitForAll()
            }
            #expect(try LogVerification(directory: target.path).damages.isEmpty)
            let copy = try EmbeddedLog(directory: target.path)
            #expect(try await copy.identity() == identity)
            #expect(try await copy.topics() == log.topics())
            let bounds = try await copy.bounds(Self.partitions + [Self.epochs])
            let end = try #require(bounds[Self.partitions[0]]?.end)
            // Atomic appends are there as a whole, with what they left: the epoch behind them, and the answer.
            #expect(end >= 50 && bounds[Self.partitions[1]]?.end == end)
            #expect(end - (bounds[Self.epochs]?.end ?? 0) <= 1)
            for partition in Self.partitions {
                let all = try await log.read(partition, from: 0, bytesMax: 1 << 20)
                #expect(try await copy.read(partition, from: 0, bytesMax: 1 << 20) == Array(all.prefix(Int(end))))
            }
            #expect(try await copy.storedAnswer(topic: "t", key: "\(end - 1)")?.answer == [7])
            #expect(try await copy.storedAnswer(topic: "t", key: "\(end)") == nil)
            // It goes on as the first one would: ids are not given out again, old writers stay fenced.
            let next = try await copy.openWriter("w")
            #expect(next.epoch == writer.epoch + 1)
            try await append(1_000, next)
            #expect(try await copy.bounds(Self.partitions)[Self.partitions[1]]?.end == end + 1)
            await copy.close()
            let error = #expect(throws: LogError.self) { try LogCopy(from: directory.path, to: target.path) }
            #expect(error?.message.contains("not empty") == true)
        }
    }

    /// A quiet cluster with a view of the time: the clock ticks once a second, and an epoch covers each tick. These are the ticks of more
    /// than a day.
    @Test("ticks and epochs take the place of those before them")
    func ticks() async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let clock = TestClock()
        let log = try EmbeddedLog(
            directory: directory.path, options: EmbeddedLogOptions(synchronous: .off, now: { clock.now }))
        let ticks = TopicPartition("_dataprism.clock", 0)
        for topic in [ticks.topic, Self.epochs.topic] {
            try await log.createTopic(topic, TopicConfiguration(partitions: 1))
        }
        let writer = try await log.openWriter("w")
        var (tick, epoch) = (RecordSet(), RecordSet())
        tick.append(value: [])
        epoch.append(value: [UInt8](repeating: 120, count: 150))
        var used: [Int64] = []
        for number in 0..<Int64(100_000) {
            clock.advance(1_000_000)
            _ = try await writer.append(
                [
                    PartitionAppend(partition: ticks, records: tick, neededFrom: number - 2),
                    PartitionAppend(partition: Self.epochs, records: epoch, neededFrom: number - 16),
                ], idempotency: nil)
            if number % 10_000 == 9_999 {
                used.append(
                    try Database(directory).integer(
                        "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size"))
            }
        }
        #expect(Set(used).count == 1 && used[0] < 200_000, "\(used)")
        await log.close()
    }
}

extension LogCopy {
    /// Copies a log from which nothing is deleted meanwhile.
    convenience init(from directory: String, to target: String) throws(LogError) {
        let source = try LogSource(directory: directory)
        try self.init(in: target)
        let cut = try source.cut()
        for var rest in cut.compare([]).lacking {
            while !rest.isEmpty, let (_, chunk) = try source.take(from: &rest, of: cut) { try add(chunk) }
        }
        try publish(cut)
    }
}
