import Log
import Testing

/// The embedded log says which partitions have got records, or that it cannot tell. It never leaves one out.
@Suite("Embedded log: news")
struct EndOffsetsTests {
    @Test(arguments: 0..<4)
    func noAppendIsMissed(seed: UInt64) async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let log = try EmbeddedLog(directory: directory.path)
        for name in ["kept", "passing"] { try await log.createTopic(name, TopicConfiguration(partitions: 8)) }
        let writer = try await log.openWriter("w")
        var random = seed
        var mark = AppendCursor()
        var told = 0
        var appended: [TopicPartition: Int64] = [:]
        func below(_ count: Int) -> Int {
            random = random &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(random >> 33) % count
        }
        for _ in 0..<200 {
            var records = RecordSet()
            records.append(value: [1])
            switch below(8) {
            case 0:
                // The newest rows go, so SQLite gives their ids out again.
                try await log.deleteTopic("passing")
                try await log.createTopic("passing", TopicConfiguration(partitions: 8))
            case 1...3:
                let append = PartitionAppend(
                    partition: TopicPartition("passing", 0), records: records, neededFrom: .max)
                _ = try await writer.append([append], idempotency: nil)
            case 4, 5:
                let partition = TopicPartition("kept", below(8))
                let result = try await writer.append([.init(partition: partition, records: records)], idempotency: nil)
                appended[partition] = result.firstOffsets[0] + 1
            default:
                let endOffsets = try await log.ends(since: mark)
                if let ends = endOffsets.ends {
                    #expect(ends.filter { $0.key.topic == "kept" } == appended)
                    told += 1
                }
                mark = endOffsets.mark
                appended = [:]
            }
        }
        #expect(told > 20)
        await log.close()
    }
}
