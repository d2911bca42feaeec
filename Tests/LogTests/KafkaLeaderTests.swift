import CRdkafka
import Log
import Testing

/// What one broker says may be out of date. They need no broker.
@Suite("Leaders in Kafka")
struct KafkaLeaderTests {
    private let partition = TopicPartition("t", 0)

    private func records(_ count: Int, bytes: Int = 1) -> RecordSet {
        var records = RecordSet()
        for number in 0..<count { records.append(value: Array(repeating: UInt8(number % 256), count: bytes)) }
        return records
    }

    /// Three brokers, whose first one leads a partition with ten records.
    private func cluster() async throws -> MockKafka {
        let kafka = try MockKafka(brokers: 3)
        kafka.make("t", replicas: 3)
        kafka.lead("t", by: 1)
        let producer = try KafkaProducer(kafka.settings)
        _ = try await producer.append([KafkaAppend(topic: "t", partition: 0, records: records(10))])
        await producer.close()
        return kafka
    }

    /// Asks until the brokers answer in time.
    private func answer<Value>(_ ask: () async throws(LogError) -> Value) async throws -> Value {
        while true {
            try Task.checkCancellation()
            do throws(LogError) { return try await ask() } catch {
                guard error.code == .busy else { throw error }
            }
        }
    }

    @Test("a low end counts only if all replicas name its leader")
    func lowEnd() async throws {
        let kafka = try await cluster()
        let consumer = try KafkaConsumer(kafka.settings)
        let ends = try await answer { () async throws(LogError) in
            try await consumer.ends([partition], reached: [partition: 20])
        }
        #expect(ends[partition] == 10)
        kafka.stop(3)
        let error = await #expect(throws: LogError.self) {
            try await consumer.ends([partition], reached: [partition: 20])
        }
        #expect(error?.code == .busy)
        await consumer.close()
        withExtendedLifetime(kafka) {}
    }

    /// The bug: a view over the topic stops for good, or the node ends.
    @Test("a broker that does not have an offset which is there makes a reader try again")
    func outOfRange() async throws {
        let kafka = try await cluster()
        kafka.fail(.fetch, [RD_KAFKA_RESP_ERR_OFFSET_OUT_OF_RANGE])
        let reader = KafkaTopicReader(kafka.settings, topic: "t", aheadBytes: 1 << 20)
        let found = try await answer { () async throws(LogError) in
            try await reader.read(0, from: 4, bytesMax: 1_000, withHeaders: false)
        }
        #expect(found.records.offsets.first == 4)
        await reader.close()
        withExtendedLifetime(kafka) {}
    }

    @Test("another record at a landmark's offset shows a loss, also if the partition has grown")
    func sentinel() async throws {
        let kafka = try await cluster()
        let consumer = try KafkaConsumer.metadataClient(kafka.settings)
        let found = try await answer { () async throws(LogError) in try await consumer.sentinels(from: [partition: 4]) }
        var place = KafkaReadPosition(next: 5, sentinel: found[partition])
        for expected in [nil, KafkaLoss.replaced] {
            let losses = try await answer { () async throws(LogError) in
                try await consumer.losses(of: "t", id: nil, at: [place]).losses
            }
            #expect(losses[0] == expected)
            place.sentinel?.hash &+= 1
        }
        await consumer.close()
        withExtendedLifetime(kafka) {}
    }

    /// The bug: the first push after a week of silence fails. A writer tries again after `fenced`.
    @Test("a producer that the brokers have forgotten makes way for another")
    func forgotten() async throws {
        let kafka = try await cluster()
        let producer = try KafkaProducer(kafka.settings, transactionalID: "w")
        try await producer.fence()
        kafka.fail(.addPartitions, [RD_KAFKA_RESP_ERR_INVALID_PRODUCER_ID_MAPPING])
        let error = await #expect(throws: LogError.self) {
            try await producer.append([KafkaAppend(topic: "t", partition: 0, records: records(1))])
        }
        #expect(error?.code == .fenced && producer.isSpent)
        await producer.close()
        withExtendedLifetime(kafka) {}
    }

    @Test("appends that take several requests keep their order")
    func rounds() async throws {
        let kafka = try await cluster()
        let producer = try KafkaProducer(kafka.settings, transactionalID: "w")
        try await producer.fence()
        let appends = [150, 1, 100].map { KafkaAppend(topic: "t", partition: 0, records: records($0, bytes: 10_000)) }
        let runs = try await producer.append(appends).map(\.runs)
        #expect(runs == [(10, 150), (160, 1), (161, 100)].map { [OffsetRun(offset: $0, count: $1)] })
        await producer.close()
        withExtendedLifetime(kafka) {}
    }

    @Test func oldLibrariesSayWhatTheyLack() {
        #expect(KafkaLibrary.shortcomings(of: 0x0200_02FF, "2.0.2")?.contains("a topic was made anew") == true)
        #expect(KafkaLibrary.shortcomings(of: 0x0205_00FF, "2.5.0")?.contains("with SCRAM. Use 2.6.1") == true)
        #expect(KafkaLibrary.shortcomings(of: 0x0206_01FF, "2.6.1") == nil)
    }
}
