import CRdkafka
import Log
import Testing

/// How consumers and producers get on with a cluster that fails. They need no broker.
@Suite("Clients of Kafka")
struct KafkaClientTests {
    private static func records(_ count: Int) -> RecordSet {
        var records = RecordSet()
        for number in 0..<count { records.append(value: Array("\(number)".utf8)) }
        return records
    }

    /// The bug: whoever reads while the log is closed waits for ever, since nobody wakes him any more.
    @Test("closing a consumer ends its readers' waits")
    func closedWhileReading() async throws {
        let kafka = try MockKafka()
        kafka.make("t")
        let consumer = try KafkaConsumer(kafka.settings)
        let cursor = try await consumer.cursor("t", 0, from: 0)
        let reader = Task {
            while true { _ = try await cursor.next(bytesMax: 1, atMost: .seconds(3_600)) }
        }
        await consumer.close()
        await expectError(.closed) { try await reader.value }
    }

    /// The bug: the records count as appended at offset −1, so no frontier ever covers them.
    @Test("a record that was confirmed without its place may have been written")
    func unknownPlace() async throws {
        let kafka = try MockKafka()
        kafka.make("t")
        let producer = try KafkaProducer(kafka.settings)
        let append = KafkaAppend(topic: "t", partition: 0, records: Self.records(1))
        #expect(try await producer.append([append])[0].runs == [OffsetRun(offset: 0, count: 1)])
        kafka.fail(.produce, [RD_KAFKA_RESP_ERR_DUPLICATE_SEQUENCE_NUMBER])
        await expectError(.indefinite) { _ = try await producer.append([append]) }
        #expect(try await producer.append([append])[0].runs == [OffsetRun(offset: 1, count: 1)])
        await producer.close()
    }

    /// The bug: a node that asks another broker than the one that made the topic takes it for missing, and stops
    /// reading.
    @Test("a new topic may be unknown at first")
    func newTopic() async throws {
        let kafka = try MockKafka()
        kafka.make("t", partitions: 3)
        kafka.show("t", false)
        let consumer = try KafkaConsumer(kafka.settings)
        #expect(try await consumer.partitionCounts(of: "t").isEmpty)
        async let count = consumer.partitionCount(of: "t")
        kafka.show("t", true)
        #expect(try await count == 3)
        await consumer.close()
    }

    /// The bug: a node takes the topic that it has just made for missing, and ends.
    @Test("a topic is awaited until its leader answers, or until it is gone")
    func lateTopic() async throws {
        let kafka = try MockKafka()
        kafka.make("t")
        kafka.show("t", false)
        kafka.fail(.listOffsets, [RD_KAFKA_RESP_ERR_NOT_LEADER_FOR_PARTITION, RD_KAFKA_RESP_ERR_OFFSET_NOT_AVAILABLE])
        let consumer = try KafkaConsumer(kafka.settings)
        async let made: Void = consumer.wait(for: "t", isThere: true)
        #expect(try await consumer.partitionCount(of: "t") == nil)
        kafka.show("t", true)
        try await made
        async let gone: Void = consumer.wait(for: "t", isThere: false)
        kafka.show("t", false)
        try await gone
        await consumer.close()
    }

    @Test("a writer waits for a coordinator that starts, or that still ends the transaction before")
    func busyCoordinator() async throws {
        let kafka = try MockKafka()
        kafka.make("t")
        let busy = [RD_KAFKA_RESP_ERR_COORDINATOR_LOAD_IN_PROGRESS, RD_KAFKA_RESP_ERR_CONCURRENT_TRANSACTIONS]
        kafka.fail(.findCoordinator, [RD_KAFKA_RESP_ERR_COORDINATOR_NOT_AVAILABLE])
        for request in [MockKafka.Request.initProducerID, .addPartitions, .endTransaction] { kafka.fail(request, busy) }
        let producer = try KafkaProducer(kafka.settings, transactionalID: "w")
        try await producer.fence()
        let append = KafkaAppend(topic: "t", partition: 0, records: Self.records(2))
        #expect(try await producer.append([append])[0].runs == [OffsetRun(offset: 0, count: 2)])
        await producer.close()
    }

    @Test("a single broker without transactions gets its settings named")
    func noCoordinator() async throws {
        let kafka = try MockKafka()
        kafka.fail(.findCoordinator, Array(repeating: RD_KAFKA_RESP_ERR_COORDINATOR_NOT_AVAILABLE, count: 1_000))
        let producer = try KafkaProducer(kafka.settings, transactionalID: "w")
        let error = await #expect(throws: LogError.self) { try await producer.fence() }
        #expect(error?.message.hasSuffix("transaction.state.log.min.isr are at most 1") == true)
        withExtendedLifetime(kafka) {}
    }

    @Test(
        "a password in the wrong place of an address is not shown",
        arguments: [
            "kafka://ada:hidden@k:1/p", "kafka://k:1/p&sasl.password=hidden", "kafka://k:1;sasl.password=hidden",
        ])
    func misplacedPassword(address: String) {
        let error = #expect(throws: LogError.self) { try LogLocation(address) }
        #expect(error?.message.contains("hidden") == false)
    }

    /// The bug: the old leader is asked for five more minutes, and all views stand still.
    @Test("ends come from a partition's new leader", arguments: [false, true])
    func newLeader(isOldOneGone: Bool) async throws {
        let kafka = try MockKafka(brokers: 3)
        kafka.make("t")
        kafka.lead("t", by: 1)
        let consumer = try KafkaConsumer(kafka.settings)
        func isAnswered() async throws -> Bool {
            try Task.checkCancellation()
            do throws(LogError) {
                return try await consumer.offsets([.init("t", 0)], at: .end).count == 1
            } catch {
                return false
            }
        }
        try await until { try await isAnswered() }
        if isOldOneGone {
            kafka.stop(1)
            #expect(try await !isAnswered())
        }
        kafka.lead("t", by: 2)
        try await until { try await isAnswered() }
        await consumer.close()
    }

    /// The bug: each try asks anew, so a broker that takes longer than a try never gets its records through.
    @Test("a slow broker's answer is for the next try")
    func slowBroker() async throws {
        let kafka = try MockKafka()
        kafka.make("t")
        let producer = try KafkaProducer(kafka.settings)
        _ = try await producer.append([KafkaAppend(topic: "t", partition: 0, records: Self.records(3))])
        await producer.close()
        kafka.delay(milliseconds: 150)
        let reader = KafkaTopicReader(kafka.settings, topic: "t", aheadBytes: 0, timeout: .milliseconds(40))
        var count = 0
        while count == 0 {
            try Task.checkCancellation()
            do throws(LogError) {
                let found = try await reader.read(0, from: 0, bytesMax: 1_000, withHeaders: false)
                count = found.records.records.count
                #expect(found.end == 3)
            } catch {
                #expect(error.code == .busy)
            }
        }
        #expect(count == 3)
        await reader.close()
    }

    /// The bug: librdkafka refuses the client, because other limits of ours are longer.
    @Test("transactions may get a shorter limit")
    func shortTransactions() async throws {
        let kafka = try MockKafka()
        kafka.make("t")
        var settings = kafka.settings
        settings.properties = ["transaction.timeout.ms": "9000"]
        let producer = try KafkaProducer(settings, transactionalID: "w")
        try await producer.fence()
        let append = KafkaAppend(topic: "t", partition: 0, records: Self.records(2))
        #expect(try await producer.append([append])[0].runs == [OffsetRun(offset: 0, count: 2)])
        await producer.close()
    }
}
