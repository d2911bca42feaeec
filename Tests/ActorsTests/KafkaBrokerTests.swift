import Actors
import Connectors
import Dataflow
import Foundation
import Log
import Simulation
import Testing

private let brokers = ProcessInfo.processInfo.environment["KAFKA_BROKERS"]

/// A sink on the broker that `chaos/kafka.py` has started.
@Suite(.enabled(if: brokers != nil)) struct KafkaBrokerTests {
    private static func batch(_ epoch: Epoch, _ keys: [Int64]) -> SinkBatch {
        let column = ColumnBuilder(type: .bigint)
        for key in keys { column.append(key) }
        return SinkBatch(
            record: SinkRecord(writer: 0, from: nil, to: SinkPoint(epoch: epoch, frontier: "f1", clock: nil)),
            changes: [Delta(columns: [column.finish()], count: keys.count)])
    }

    private static func target(_ topic: String) throws -> any SinkTarget {
        let sink = SinkDefinition(
            name: "out", id: 7, connector: "kafka", options: ["brokers": brokers ?? "", "topic": topic],
            columns: [ColumnSchema(name: "k", type: .bigint)], key: [0], isAppendOnly: true)
        return try ConnectorRegistry.shared.target(sink)
    }

    private static func values(_ consumer: KafkaConsumer, _ topic: String) async throws -> [String] {
        let partition = TopicPartition(topic, 0)
        let end = try #require(try await consumer.offsets([partition], at: .end)[partition])
        let cursor = try await consumer.cursor(topic, 0, from: 0)
        var values: [String] = []
        while cursor.position < end, !Task.isCancelled {
            values += try await cursor.next(bytesMax: 1 << 20).records.records.map {
                String(decoding: $0.value ?? [], as: UTF8.self)
            }
        }
        await consumer.end(cursor)
        return values.sorted()
    }

    @Test func aBatchComesOnceWhoeverWritesIt() async throws {
        let topic = "sink-\(UUID().uuidString)"
        let consumer = try KafkaConsumer(KafkaSettings(brokers: brokers ?? ""))
        await #expect(throws: ConnectorError.self) { _ = try await Self.target(topic).open(nil) }
        try await consumer.createTopic(topic, partitions: 1, replicas: nil, configuration: [:])
        let first = try Self.target(topic)
        #expect(try await first.open(nil))
        var batch = Self.batch(1, [1, 2, 3])
        batch.record.note = try await first.prepare(batch)
        // Another process takes over, and the first one wakes up too late.
        let second = try Self.target(topic)
        #expect(try await !second.open(batch.record))
        let late = batch
        await #expect(throws: ConnectorError.self) { try await first.publish(late) }
        batch.record.note = try await second.prepare(batch)
        try await second.publish(batch)
        var next = Self.batch(2, [4])
        next.record.note = try await second.prepare(next)
        // Nothing of the next batch has arrived, and all of it has.
        #expect(try await !Self.target(topic).open(next.record))
        let third = try Self.target(topic)
        #expect(try await !third.open(next.record))
        next.record.note = try await third.prepare(next)
        try await third.publish(next)
        #expect(try await Self.target(topic).open(next.record))
        #expect(try await Self.values(consumer, topic) == (1...4).map { "{\"k\":\($0)}" })
        await consumer.close()
    }

    @Test(arguments: [false, true]) func aBatchIsCommittedOnlyIfTheLogHasIt(isRecorded: Bool) async throws {
        let topic = "sink-\(UUID().uuidString)"
        let consumer = try KafkaConsumer(KafkaSettings(brokers: brokers ?? ""))
        try await consumer.createTopic(topic, partitions: 1, replicas: nil, configuration: [:])
        let target = try Self.target(topic)
        #expect(try await target.open(nil))
        for key: Int64 in 1...2 {
            var batch = Self.batch(Epoch(key), [key])
            batch.record.note = try await target.prepare(batch)
            batch.isRecorded = Task { key == 1 || isRecorded }
            #expect(await ((try? target.publish(batch)) != nil) == (key == 1 || isRecorded))
        }
        #expect(try await Self.values(consumer, topic).count == (isRecorded ? 2 : 1))
        await consumer.close()
    }

    @Test func aVirtualTopicBeginsWhereItsTableSays() async throws {
        let topic = "virtual-\(UUID().uuidString)"
        let settings = KafkaSettings(brokers: brokers ?? "")
        let consumer = try KafkaConsumer(settings)
        try await consumer.createTopic(topic, partitions: 2, replicas: nil, configuration: ["retention.ms": "-1"])
        await consumer.close()
        let producer = try KafkaProducer(settings)
        func append(_ count: Int) async throws {
            var records = RecordSet()
            for number in 0..<count { records.append(value: Array("{\"a\":\(number)}".utf8)) }
            _ = try await producer.append([KafkaAppend(topic: topic, partition: 1, records: records)])
        }
        func made(start: String, found: [String] = []) throws -> any ExternalTopic {
            let table = TableSchema(
                name: "t", topic: topic, columns: [ColumnSchema(name: "a", type: .bigint)], primaryKey: [],
                format: .json, connector: "kafka",
                options: ["brokers": brokers ?? "", "storage": "virtual", "start": start], rules: ReadingRules.newest)
            return try #require(ConnectorRegistry.shared.plan(of: table, found: found).origin.outside)
        }
        func counts(_ found: [String]) async throws -> [Int64] {
            let watcher = try made(start: "earliest", found: found).watcher(name: topic, created: 0)
            _ = try await watcher.prepare(memo: nil, wasRead: false)
            return await watcher.look(covered: []).ends
        }
        try await append(5)
        #expect(try await made(start: "earliest").findPartitions() == ["0", "0"])
        #expect(try await made(start: "latest").findPartitions() == ["0", "5"])
        try await append(3)
        #expect(try await counts(["0", "0"]) == [0, 8])
        #expect(try await counts(["0", "5"]) == [0, 3])
        await #expect(throws: TopicStop.self) { try await counts(["0"]) }
        await producer.close()
    }

    /// The bug: an append takes a megabyte or more of each partition, which for many is more than brokers take in time.
    @Test func aSourceWithManyPartitionsAppendsALittleOfEach() async throws {
        let topic = "wide-\(UUID().uuidString)"
        let settings = KafkaSettings(brokers: brokers ?? "")
        let (partitions, perPartition) = (30, 6)
        let consumer = try KafkaConsumer(settings)
        try await consumer.createTopic(topic, partitions: partitions, replicas: nil, configuration: [:])
        await consumer.close()
        var records = RecordSet()
        let line = Array("{\"a\":\"\(String(repeating: "x", count: 100_000))\"}".utf8)
        for _ in 0..<perPartition { records.append(value: line) }
        let producer = try KafkaProducer(settings)
        _ = try await producer.append(
            (0..<partitions).map { KafkaAppend(topic: topic, partition: $0, records: records) })
        await producer.close()
        let schema = TableSchema(
            name: "t", topic: topic, columns: [ColumnSchema(name: "a", type: .text)], primaryKey: [], format: .json,
            connector: "kafka", options: ["brokers": brokers ?? ""], rules: ReadingRules.newest)
        let source = try ConnectorRegistry.shared.source(schema, created: 0)
        let log = MemoryLog()
        try await log.createTopic(topic, TopicConfiguration(partitions: partitions))
        let (appended, appends) = AsyncStream.makeStream(of: (records: Int, bytes: Int).self)
        let writer = try await ConnectorWriter(
            log: log, topic: topic, partitionCount: partitions, appended: { appends.yield(($0, $1)) })
        let run = Task { try await source.run(writer) }
        var count = 0
        for await append in appended {
            #expect(append.bytes < 14_000_000)
            count += append.records
            if count == partitions * perPartition { break }
        }
        run.cancel()
        try await run.value
    }

    /// The bug: once all of a quiet topic is deleted, the source stops, since it takes the end of the last transaction
    /// for a record.
    @Test func aSourceRemembersTheEndOfATransaction() async throws {
        let topic = "source-\(UUID().uuidString)"
        let settings = KafkaSettings(brokers: brokers ?? "")
        let consumer = try KafkaConsumer(settings)
        try await consumer.createTopic(topic, partitions: 1, replicas: nil, configuration: [:])
        let producer = try KafkaProducer(settings, transactionalID: topic)
        try await producer.fence()
        var records = RecordSet()
        records.append(value: Array("{\"a\":1}".utf8))
        _ = try await producer.append([KafkaAppend(topic: topic, partition: 0, records: records)])
        await producer.close()
        let partition = TopicPartition(topic, 0)
        // Readers see the end of a transaction a little later.
        var end: Int64 = 0
        try await until {
            end = try #require(try await consumer.offsets([partition], at: .end)[partition])
            return end != 0
        }
        await consumer.close()
        let schema = TableSchema(
            name: "t", topic: topic, columns: [ColumnSchema(name: "a", type: .bigint)], primaryKey: [], format: .json,
            connector: "kafka", options: ["brokers": brokers ?? ""], rules: ReadingRules.newest)
        let source = try ConnectorRegistry.shared.source(schema, created: 0)
        let log = MemoryLog()
        try await log.createTopic(topic, TopicConfiguration(partitions: 1))
        let signal = AsyncSignal()
        let writer = try await ConnectorWriter(
            log: log, topic: topic, partitionCount: 1, appended: { _, _ in signal.notify() })
        let run = Task { try await source.run(writer) }
        while !Task.isCancelled, await writer.position != KafkaPosition(places: [KafkaReadPosition(next: end)]).bytes {
            await signal.wait()
        }
        run.cancel()
        try await run.value
        #expect(try await log.last(9, of: partition).flatMap { $0.records.records }.count == 1)
    }
}
