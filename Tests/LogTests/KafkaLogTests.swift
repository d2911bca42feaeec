import Log
import Testing

extension LogConformanceTests {
    /// What is Kafka's alone: gaps, records of others, a broker that stands still. Run with `chaos/kafka.py make quick …`. One after the other with
    /// the conformance tests, since all have the same broker.
    @Suite("A log in Kafka", .enabled(if: KafkaBroker.brokers != nil))
    struct KafkaLogTests {
        private func with(_ body: (KafkaLog, TemporaryDirectory) async throws -> Void) async throws {
            let directory = try TemporaryDirectory()
            defer { directory.remove() }
            let log = try await KafkaBroker.log(directory)
            try await body(log, directory)
            await log.close()
        }

        private static func record(_ text: String) -> RecordSet {
            var set = RecordSet()
            set.append(value: Array(text.utf8))
            return set
        }

        private static func texts(_ batches: [RecordBatch]) -> [String] {
            batches.flatMap { $0.records.records.map { String(decoding: $0.value ?? [], as: UTF8.self) } }
        }

        @Test("ends that are asked for while others append cut no append, and reading up to them gives all of it")
        func consistentEnds() async throws {
            try await with { log, directory in
                let partitions = (0..<4).map { TopicPartition("t", $0) }
                try await log.createTopic("t", TopicConfiguration(partitions: 4))
                let other = try await KafkaBroker.log(directory)
                let rounds = 60
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for (number, log) in [log, other, other].enumerated() {
                        group.addTask {
                            let writer = try await log.openWriter("w\(number)")
                            for round in 0..<rounds {
                                _ = try await writer.append(
                                    partitions.map {
                                        PartitionAppend(partition: $0, records: Self.record("\(number):\(round)"))
                                    }, idempotency: nil)
                            }
                        }
                    }
                    // Each append puts its text into every partition: whatever ends are told, all partitions hold the same texts below them.
                    var positions: [TopicPartition: Int64] = [:]
                    var texts: [TopicPartition: Set<String>] = [:]
                    while texts[partitions[0]]?.count != 3 * rounds {
                        try Task.checkCancellation()
                        let bounds = try await log.bounds(partitions)
                        for partition in partitions {
                            let end = try #require(bounds[partition]).end
                            var offset = positions[partition] ?? 0
                            while offset < end {
                                let batches = try await log.read(partition, from: offset, bytesMax: 1 << 20)
                                for batch in batches {
                                    for text in Self.texts(batch.slice(offset..<end).map { [$0] } ?? []) {
                                        #expect(texts[partition, default: []].insert(text).inserted)
                                    }
                                }
                                offset = min(end, try #require(batches.last).end)
                            }
                            positions[partition] = offset
                        }
                        for partition in partitions { #expect(texts[partition] == texts[partitions[0]]) }
                    }
                    try await group.waitForAll()
                }
                await other.close()
            }
        }

        @Test("two writers of different logs take one idempotency key once")
        func keysOfSeveralNodes() async throws {
            try await with { log, directory in
                try await log.createTopic("t", TopicConfiguration(partitions: 1))
                let other = try await KafkaBroker.log(directory)
                let writers = [try await log.openWriter("a"), try await other.openWriter("b")]
                for round in 0..<20 {
                    let taken = await withTaskGroup(of: Bool.self) { group in
                        for writer in writers {
                            group.addTask {
                                let key = Idempotency(topic: "t", key: "k\(round)", bodyHash: 1) { _ in [7] }
                                do throws(LogError) {
                                    _ = try await writer.append(
                                        [PartitionAppend(partition: .init("t", 0), records: Self.record("\(round)"))],
                                        idempotency: key)
                                    return true
                                } catch {
                                    #expect(error.code == .idempotencyConflict)
                                    return false
                                }
                            }
                        }
                        return await group.reduce(into: 0) { $0 += $1 ? 1 : 0 }
                    }
                    #expect(taken == 1)
                    for log in [log, other] {
                        #expect(try await log.storedAnswer(topic: "t", key: "k\(round)")?.answer == [7])
                    }
                }
                #expect(Self.texts(try await log.last(99, of: .init("t", 0))) == (0..<20).map { "\($0)" })
                await other.close()
            }
        }

        @Test("records of others are read, and watchers hear of them")
        func recordsOfOthers() async throws {
            try await with { log, directory in
                let partition = TopicPartition("t", 0)
                try await log.createTopic("t", TopicConfiguration(partitions: 1))
                let producer = try KafkaProducer(KafkaBroker.settings)
                let name = directory.path.dropFirst("/tmp/".count) + ".t"
                var iterator = log.changes().makeAsyncIterator()
                let places = try await producer.append([
                    KafkaAppend(topic: String(name), partition: 0, records: Self.record("from outside"))
                ])
                #expect(places[0].runs == [OffsetRun(offset: 0, count: 1)])
                while try await log.bounds([partition])[partition]?.end == 0 {
                    try #require(await iterator.next() != nil)
                }
                #expect(Self.texts(try await log.read(partition, from: 0, bytesMax: 100)) == ["from outside"])
                await producer.close()
            }
        }

        @Test(
            "a broker that stands still costs errors, and nothing that was acknowledged",
            .enabled(if: KafkaBroker.process != nil))
        func brokerStandsStill() async throws {
            try await with { log, _ in
                let partition = TopicPartition("t", 0)
                try await log.createTopic("t", TopicConfiguration(partitions: 1))
                let writer = try await log.openWriter("w")
                var acknowledged: [String] = []
                var failures = 0
                for round in 0..<12 {
                    if round == 4 { KafkaBroker.pause() }
                    do throws(LogError) {
                        _ = try await writer.append(
                            [PartitionAppend(partition: partition, records: Self.record("\(round)"))], idempotency: nil)
                        acknowledged.append("\(round)")
                    } catch {
                        failures += 1
                        #expect([.busy, .storage, .indefinite].contains(error.code), "\(error)")
                        KafkaBroker.resume()
                    }
                }
                KafkaBroker.resume()
                #expect(failures > 0 && acknowledged.count >= 7)
                let found = Self.texts(try await log.last(99, of: partition))
                #expect(Set(found).count == found.count && Set(found).isSuperset(of: acknowledged))
            }
        }

        /// The bug: if somebody deletes a topic that shares an append with others, these can never be read again.
        @Test("a topic that was deleted holds up no other")
        func deletedTopic() async throws {
            try await with { log, directory in
                let partitions = [TopicPartition("a", 0), TopicPartition("b", 0)]
                for partition in partitions { try await log.createTopic(partition.topic, .init(partitions: 1)) }
                let other = try await KafkaBroker.log(directory)
                let writer = try await other.openWriter("w")
                _ = try await writer.append(
                    partitions.map { PartitionAppend(partition: $0, records: Self.record("x")) }, idempotency: nil)
                try await other.deleteTopic("b")
                await other.close()
                try await until { try await log.bounds([partitions[0]])[partitions[0]]?.end != 0 }
                #expect(Self.texts(try await log.read(partitions[0], from: 0, bytesMax: 9)) == ["x"])
            }
        }

        /// The bug: records are acknowledged at offsets that readers have passed, or that old notices hide.
        @Test("a topic that others made anew is refused, and one that the log made anew begins at 0")
        func topicMadeAnew() async throws {
            try await with { log, directory in
                let partition = TopicPartition("t", 0)
                func append(_ count: Int) async throws {
                    var records = RecordSet()
                    for _ in 0..<count { records.append(value: Array("x".utf8)) }
                    _ = try await log.openWriter("w").append(
                        [PartitionAppend(partition: partition, records: records)], idempotency: nil)
                }
                try await log.createTopic("t", .init(partitions: 1))
                try await append(20)
                #expect(Self.texts(try await log.last(99, of: partition)).count == 20)
                let other = try await KafkaBroker.log(directory)
                let stranger = try KafkaConsumer(KafkaBroker.settings)
                try await stranger.deleteTopic(directory.path.dropFirst("/tmp/".count) + ".t")
                await expectError(.topicUnknown) { _ = try await log.bounds([partition]) }
                try await stranger.createTopic(
                    directory.path.dropFirst("/tmp/".count) + ".t", partitions: 1, replicas: nil, configuration: [:])
                await stranger.close()
                await expectError(.offsetOutOfRange) { _ = try await log.bounds([partition]) }
                await expectError(.offsetOutOfRange) { try await append(1) }
                try await other.deleteTopic("t")
                await other.close()
                try await log.createTopic("t", .init(partitions: 1))
                try await append(2)
                let later = try await KafkaBroker.log(directory)
                for log in [log, later] { #expect(try await log.bounds([partition])[partition]?.end == 3) }
                await later.close()
            }
        }

        /// The bug: the claim counts as given up, and a request that comes again is appended twice.
        @Test("a key is in use while its answer cannot be read yet")
        func claimBeforeItsAnswer() async throws {
            let directory = try TemporaryDirectory()
            defer { directory.remove() }
            await (try KafkaBroker.log(directory)).close()
            let producer = try KafkaProducer(KafkaBroker.settings)
            func append(_ value: String) async throws {
                var records = RecordSet()
                records.append(key: Array("t/k".utf8), value: Array(value.utf8))
                let topic = "\(directory.path.dropFirst("/tmp/".count))._dataprism.answers"
                _ = try await producer.append([KafkaAppend(topic: topic, partition: 0, records: records)])
            }
            // This is what readers see if another transaction is open between the two records.
            let clock = TestClock()
            try await append("c \(clock.now)")
            let log = try await KafkaBroker.log(directory, clock)
            await expectError(.busy) { _ = try await log.storedAnswer(topic: "t", key: "k") }
            try await append("a \(clock.now) 7 done")
            #expect(try await log.storedAnswer(topic: "t", key: "k")?.bodyHash == 7)
            await producer.close()
            await log.close()
        }

        /// The bug: more partitions than cursors, and one takes another's place for ever.
        @Test("readers of many partitions share a few cursors")
        func fewCursors() async throws {
            let directory = try TemporaryDirectory()
            defer { directory.remove() }
            var options = KafkaLog.Options()
            options.readAheadBytes = 0
            let log = try await KafkaLog(
                KafkaBroker.settings, prefix: String(directory.path.dropFirst("/tmp/".count)), options: options)
            let partitions = (0..<5).map { TopicPartition("t", $0) }
            try await log.createTopic("t", TopicConfiguration(partitions: partitions.count))
            let writer = try await log.openWriter("w")
            for round in 0..<3 {
                _ = try await writer.append(
                    partitions.map { PartitionAppend(partition: $0, records: Self.record("\(round)")) },
                    idempotency: nil)
            }
            try await withThrowingTaskGroup(of: [String].self) { group in
                for partition in partitions {
                    group.addTask { Self.texts(try await log.last(9, of: partition)) }
                }
                for try await texts in group { #expect(texts == ["0", "1", "2"]) }
            }
            await log.close()
        }

        /// The bug: the error says that nothing was appended, and the broker commits all the same.
        @Test("a commit that nobody answers may have happened", .enabled(if: KafkaBroker.process != nil))
        func commitWithoutAnAnswer() async throws {
            try await with { log, directory in
                try await log.createTopic("t", TopicConfiguration(partitions: 1))
                let name = directory.path.dropFirst("/tmp/".count) + ".t"
                let producer = try KafkaProducer(KafkaBroker.settings, transactionalID: String(name)) { _ in
                    KafkaBroker.pause()
                }
                try await producer.fence()
                await expectError(.indefinite) {
                    _ = try await producer.append([
                        KafkaAppend(topic: String(name), partition: 0, records: Self.record("1"))
                    ])
                }
                KafkaBroker.resume()
                await producer.close()
            }
        }

        @Test("secrets come from the environment or a file, and no text shows them")
        func secrets() async throws {
            let directory = try TemporaryDirectory()
            defer { directory.remove() }
            try directory.write(Array("hidden-in-a-file\n".utf8), to: "secret")
            let settings = KafkaSettings(
                brokers: "127.0.0.1:1",
                properties: ["sasl.password": "file:\(directory.path)/secret", "client.id": "plain-value"])
            for text in ["\(settings)", String(reflecting: settings), String(describing: [settings])] {
                #expect(!text.contains("secret") && !text.contains("plain-value"))
            }
            _ = try KafkaConsumer(settings)
            await expectError(.nameInvalid) {
                _ = try KafkaConsumer(KafkaSettings(brokers: "127.0.0.1:1", properties: ["no.such": "1"]))
            }
            await expectError(.nameInvalid) {
                _ = try KafkaConsumer(
                    KafkaSettings(brokers: "127.0.0.1:1", properties: ["sasl.password": "env:NOT_THERE"]))
            }
        }
    }
}
