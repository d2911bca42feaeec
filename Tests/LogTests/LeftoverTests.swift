import Log
import Testing

/// Finds a late deletion that hits a new topic, a forgotten writer that shares its epoch, and room that does not come back.
@Suite("Embedded log: leftovers")
struct LeftoverTests {
    private func with(_ body: (EmbeddedLog, TemporaryDirectory) async throws -> Void) async throws {
        let directory: TemporaryDirectory = try TemporaryDirectory()
        defer { directory.remove() }
        let log: EmbeddedLog = try EmbeddedLog(directory: directory.path)
        for name in ["t", "kept"] { try await log.createTopic(name, TopicConfiguration(partitions: 1)) }
        try await body(log, directory)
        await log.close()
    }

    private func append(_ value: [UInt8], to topic: String, _ writer: any LogWriter) async throws {
        var records: RecordSet = RecordSet()
        records.append(value: value)
        _ = try await writer.append(
            [PartitionAppend(partition: TopicPartition(topic, 0), records: records)], idempotency: nil)
    }

    @Test func aLateDeletionSparesTheNextTopicOfThatName() async throws {
        try await with { log, _ in
            let old: String = try #require(try await log.identity(ofTopic: "t"))
            try await log.deleteTopic("t", identity: old)
            #expect(try await log.identity(ofTopic: "t") == nil)
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            try await log.deleteTopic("t", identity: old)
            #expect(try await log.tableTopics().map(\.name) == ["kept", "t"])
        }
    }

    @Test func aForgottenWriterGoesOnUntilANewerOneComes() async throws {
        try await with { log, _ in
            let old: any LogWriter = try await log.openWriter("w")
            try await log.forget(writers: ["w"])
            #expect(try await log.writers() == [])
            try await append([1], to: "t", old)
            #expect(try await log.openWriter("w").epoch > old.epoch)
            let error: LogError? = await #expect(throws: LogError.self) { try await append([2], to: "t", old) }
            #expect(error?.code == .fenced)
        }
    }

    @Test func theFileShrinksAndOtherRecordsStay() async throws {
        try await with { log, directory in
            let writer: any LogWriter = try await log.openWriter("w")
            let noise: [UInt8] = (0..<100_000).map { _ in .random(in: .min ... .max) }
            for number in 0..<150 { try await append(noise, to: number % 15 == 14 ? "kept" : "t", writer) }
            try await log.deleteTopic("t", identity: try #require(try await log.identity(ofTopic: "t")))
            #expect(try await log.reclaimSpace())
            #expect(try directory.bytes("log.sqlite").count + directory.bytes("log.sqlite-wal").count < 1_300_000)
            let kept: [RecordBatch] = try await log.read(TopicPartition("kept", 0), from: 0, bytesMax: .max)
            #expect(kept.count == 10 && kept.allSatisfy { $0.records.bytes == noise })
        }
    }
}
