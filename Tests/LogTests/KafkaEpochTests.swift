import Log
import Testing

extension LogConformanceTests {
    @Suite("Epochs in Kafka", .enabled(if: KafkaBroker.brokers != nil))
    struct KafkaEpochTests {
        private static let epochs = TopicPartition("_dataprism.epochs", 0)
        private static let driver = "_dataprism.coordinator"

        private func with(_ body: (KafkaLog, _ other: KafkaLog) async throws -> Void) async throws {
            let directory = try TemporaryDirectory()
            defer { directory.remove() }
            let (log, other) = (try await KafkaBroker.log(directory), try await KafkaBroker.log(directory))
            try await log.createTopic(Self.epochs.topic, TopicConfiguration(partitions: 1))
            try await body(log, other)
            await log.close()
            await other.close()
        }

        private func append(_ values: [UInt8], key: [UInt8]? = QuickRecord.quickKey, by writer: any LogWriter)
            async throws
        {
            for value in values {
                var set = RecordSet()
                set.append(key: key, value: [value])
                _ = try await writer.append([PartitionAppend(partition: Self.epochs, records: set)], idempotency: nil)
            }
        }

        private func stored(_ log: KafkaLog) async throws -> [(key: [UInt8]?, value: [UInt8]?)] {
            try await log.last(100, of: Self.epochs).flatMap(\.records.records)
        }

        @Test("a new driver fences the old one before it has written anything", arguments: [[1], [1, 2, 3]])
        func fences(_ before: [UInt8]) async throws {
            try await with { log, other in
                let old = try await log.openWriter(Self.driver)
                try await append(before, by: old)
                let new = try await other.openWriter(Self.driver)
                for _ in 0..<2 {
                    let error = await #expect(throws: LogError.self) { try await append([99], by: old) }
                    #expect(error?.code == .fenced)
                }
                try await append([4, 5, 6], by: new)
                let records = try await stored(other)
                #expect(records.flatMap { $0.value ?? [] } == before + [4, 5, 6])
                #expect(records.contains { $0.key != QuickRecord.quickKey }, "some needed no transaction")
            }
        }

        @Test("a late record of an old driver does not count, and the record that it displaces counts once")
        func lateRecord() async throws {
            try await with { log, other in
                let writer = try await log.openWriter(Self.driver)
                try await append([1, 2], by: writer)
                try await append([99], key: Array("@1".utf8), by: other.openAppender("late"))
                try await append([3, 4], by: writer)
                let records = try await stored(log)
                #expect(records.flatMap { $0.value ?? [] } == [1, 2, 3, 4])
            }
        }

        @Test("while earlier releases read the epochs, no record is void or lacks a transaction")
        func earlierForm() async throws {
            try await with { log, _ in
                try await append([1, 2, 3], key: nil, by: log.openWriter(Self.driver))
                let before = try await log.bounds([Self.epochs])
                _ = try await log.openWriter(Self.driver)
                #expect(try await log.bounds([Self.epochs]) == before)
                let records = try await stored(log)
                #expect(records.map(\.key) == [nil, nil, nil])
            }
        }
    }
}
