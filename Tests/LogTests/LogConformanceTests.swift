import Glibc
import Log
import Testing

/// What every backend must keep, run over each: `backends` is the list of makers. A backend that loses a record, cuts an atomic
/// append, lets a fenced writer in or moves an offset fails here.
@Suite("Event log conformance", .serialized)
struct LogConformanceTests {
    /// Kafka if there is a broker: `chaos/kafka.py make quick …` starts one.
    static let backends: [Backend] = KafkaBroker.brokers == nil ? [.embedded] : [.embedded, .kafka]

    enum Backend: String, Sendable, CustomTestStringConvertible {
        case embedded, kafka

        var testDescription: String { rawValue }

        /// Logs of one directory are one log.
        func make(_ clock: TestClock, _ directory: TemporaryDirectory) async throws -> any EventLog {
            switch self {
            case .embedded: try EmbeddedLog(directory: directory.path, options: EmbeddedLogOptions(now: { clock.now }))
            case .kafka: try await KafkaBroker.log(directory, clock)
            }
        }
    }

    private func with(
        _ backend: Backend, _ body: (any EventLog, TestClock) async throws -> Void
    ) async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let clock = TestClock()
        let log = try await backend.make(clock, directory)
        try await body(log, clock)
        await log.close()
    }

    @Test("records come back as they were, at the offsets that were told", arguments: backends)
    func appendAndRead(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 2))
            let writer = try await log.openWriter("w")
            let first = try await writer.append(
                [PartitionAppend(partition: .init("t", 0), records: records(0..<5))], idempotency: nil)
            let second = try await writer.append(
                [
                    PartitionAppend(partition: .init("t", 0), records: records(5..<8)),
                    PartitionAppend(partition: .init("t", 1), records: records(100..<101)),
                ], idempotency: nil)
            #expect(first.firstOffsets == [0] && second.firstOffsets[1] == 0)
            let next = second.firstOffsets[0]
            let batches = try await log.read(.init("t", 0), from: 0, bytesMax: 1 << 20).filter { $0.records.count > 0 }
            #expect(values(batches) == (0..<8).map { "value-\($0)" })
            #expect(batches.map(\.firstOffset) == [0, next])
            let inside = try await log.read(.init("t", 0), from: next + 1, bytesMax: 1)
            #expect(inside.first.map { $0.firstOffset <= next + 1 && $0.end > next + 1 } == true)
            let bounds = try await log.bounds([.init("t", 0), .init("t", 1)])
            let end = try #require(bounds[.init("t", 0)]).end
            #expect(bounds[.init("t", 0)]?.earliest == 0 && bounds[.init("t", 1)]?.earliest == 0)
            #expect(end >= next + 3 && bounds[.init("t", 1)].map { $0.end >= 1 } == true)
            if backend == .embedded { #expect(next == 5 && end == 8 && bounds[.init("t", 1)]?.end == 1) }
            // Behind the last record there may be offsets without one, and then there is nothing.
            var offset = next + 3
            while offset < end {
                let rest = try await log.read(.init("t", 0), from: offset, bytesMax: 1)
                #expect(values(rest).isEmpty)
                offset = try #require(rest.last).end
            }
            #expect(try await log.read(.init("t", 0), from: end, bytesMax: 1).isEmpty)
            await expectError(.offsetOutOfRange) { _ = try await log.read(.init("t", 0), from: end + 1, bytesMax: 1) }
            await expectError(.topicUnknown) { _ = try await log.read(.init("u", 0), from: 0, bytesMax: 1) }
            await expectError(.partitionUnknown) { _ = try await log.read(.init("t", 2), from: 0, bytesMax: 1) }
            let last = try await log.last(4, of: .init("t", 0))
            #expect(values(last).suffix(4) == ["value-4", "value-5", "value-6", "value-7"])
            #expect(values(try await log.last(9, of: .init("t", 0), below: next + 1)).count == 6)
        }
    }

    @Test("keys, tombstones and empty values stay apart", arguments: backends)
    func keysAndTombstones(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            var set = RecordSet()
            set.append(key: [1, 2], value: [3])
            set.append(key: [4], value: nil)
            set.append(key: nil, value: [])
            set.append(key: [], value: [0xFF, 0x00])
            _ = try await writer.append([PartitionAppend(partition: .init("t", 0), records: set)], idempotency: nil)
            let batches = try await log.read(.init("t", 0), from: 0, bytesMax: 100)
            #expect(batches.map(\.records).filter { $0.count > 0 } == [set])
        }
    }

    @Test("a record may be as large as tables allow, and have a key besides", arguments: backends)
    func largeRecord(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            var set = RecordSet()
            set.append(key: Array(repeating: 1, count: 1_000), value: Array(repeating: 2, count: 1 << 20))
            _ = try await log.openWriter("w").append(
                [PartitionAppend(partition: .init("t", 0), records: set)], idempotency: nil)
            #expect(try await log.last(1, of: .init("t", 0)).first?.records.bytes.count == set.bytes.count)
        }
    }

    @Test("topics: the same again is fine, another configuration is not", arguments: backends)
    func topics(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("b", TopicConfiguration(partitions: 1))
            try await log.createTopic("a", TopicConfiguration(partitions: 3, retentionAge: 5))
            try await log.createTopic("b", TopicConfiguration(partitions: 1))
            await expectError(.topicExists) { try await log.createTopic("b", TopicConfiguration(partitions: 2)) }
            for name in ["", "a/b", "..", "ü", String(repeating: "x", count: 250)] {
                await expectError(.nameInvalid) { try await log.createTopic(name, TopicConfiguration(partitions: 1)) }
            }
            #expect(try await log.topics().map(\.name) == ["a", "b"])
            try await log.deleteTopic("a")
            #expect(try await log.topics().map(\.name) == ["b"])
            await expectError(.topicUnknown) { try await log.deleteTopic("a") }
        }
    }

    @Test("an older writer is fenced, and what it tried is not there", arguments: backends)
    func fencing(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let old = try await log.openWriter("w")
            let other = try await log.openWriter("v")
            let new = try await log.openWriter("w")
            #expect(new.epoch > old.epoch)
            await expectError(.fenced) {
                _ = try await old.append(
                    [PartitionAppend(partition: .init("t", 0), records: records(0..<1))], idempotency: nil)
            }
            _ = try await new.append(
                [PartitionAppend(partition: .init("t", 0), records: records(1..<2))], idempotency: nil)
            _ = try await other.append(
                [PartitionAppend(partition: .init("t", 0), records: records(2..<3))], idempotency: nil)
            #expect(values(try await log.read(.init("t", 0), from: 0, bytesMax: 1 << 20)) == ["value-1", "value-2"])
        }
    }

    @Test("an appender fences nobody, and what it appends is there", arguments: backends)
    func appenders(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let (first, second) = (try await log.openAppender("a"), try await log.openAppender("b"))
            for (number, writer) in [first, second, first].enumerated() {
                let result = try await writer.append(
                    [PartitionAppend(partition: .init("t", 0), records: records(number..<number + 1))], idempotency: nil
                )
                #expect(result.firstOffsets == [Int64(number)])
            }
            #expect(try await log.bounds([.init("t", 0)])[.init("t", 0)]?.end == 3)
            #expect(
                values(try await log.read(.init("t", 0), from: 0, bytesMax: 1 << 20)) == [
                    "value-0", "value-1", "value-2",
                ])
        }
    }

    @Test("a failed atomic append leaves nothing in any partition", arguments: backends)
    func atomicity(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 2))
            let writer = try await log.openWriter("w")
            await expectError(.partitionUnknown) {
                _ = try await writer.append(
                    [
                        PartitionAppend(partition: .init("t", 0), records: records(0..<1)),
                        PartitionAppend(partition: .init("t", 7), records: records(1..<2)),
                    ], idempotency: nil)
            }
            #expect(values(try await log.last(9, of: .init("t", 0))).isEmpty)
        }
    }

    @Test("an idempotency key is taken once, whatever the clock says", arguments: backends)
    func idempotency(_ backend: Backend) async throws {
        try await with(backend) { log, clock in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            let append = [PartitionAppend(partition: .init("t", 0), records: records(0..<2))]
            let key = Idempotency(topic: "t", key: "k", bodyHash: 7) { result in Array("\(result.firstOffsets)".utf8) }
            #expect(try await log.storedAnswer(topic: "t", key: "k") == nil)
            _ = try await writer.append(append, idempotency: key)
            #expect(
                try await log.storedAnswer(topic: "t", key: "k")
                    == IdempotentAnswer(bodyHash: 7, answer: Array("[0]".utf8)))
            await expectError(.idempotencyConflict) { _ = try await writer.append(append, idempotency: key) }
            #expect(values(try await log.last(9, of: .init("t", 0))).count == 2)
            clock.advance(400 * 86_400_000_000)
            _ = try await writer.append(
                append, idempotency: Idempotency(topic: "t", key: "l", bodyHash: 7) { _ in [1] })
            #expect(try await log.storedAnswer(topic: "t", key: "k") != nil)
            await expectError(.idempotencyConflict) { _ = try await writer.append(append, idempotency: key) }
            #expect(values(try await log.last(9, of: .init("t", 0))).count == 4)
            // In Kafka, a key is free once the brokers have deleted it.
            guard case .embedded = backend else { return }
            _ = try await writer.append(append, idempotency: Idempotency(topic: "t", key: "k", bodyHash: 8) { _ in [] })
            #expect(try await log.storedAnswer(topic: "t", key: "k")?.bodyHash == 8)
        }
    }

    @Test("of appends with one key at once, one is taken", arguments: backends)
    func sameKeyAtOnce(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            let append = [PartitionAppend(partition: .init("t", 0), records: records(0..<2))]
            let key = Idempotency(topic: "t", key: "k", bodyHash: 7) { _ in [1] }
            let taken = await withTaskGroup(of: Int.self) { group in
                for _ in 0..<8 { group.addTask { (try? await writer.append(append, idempotency: key)) == nil ? 0 : 1 } }
                return await group.reduce(0, +)
            }
            #expect(taken == 1)
            #expect(values(try await log.last(99, of: .init("t", 0))).count == 2)
        }
    }

    @Test("a repeated key does not keep the appends beside it from being taken", arguments: backends)
    func repeatedKeyAmongOthers(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            let append = [PartitionAppend(partition: .init("t", 0), records: records(0..<1))]
            let keys = (0..<40).map { Idempotency(topic: "t", key: "k\($0)", bodyHash: 7) { _ in [1] } }
            _ = try await writer.append(append, idempotency: keys[20])
            let taken = await withTaskGroup(of: Int.self) { group in
                for key in keys {
                    group.addTask { (try? await writer.append(append, idempotency: key)) == nil ? 0 : 1 }
                }
                return await group.reduce(0, +)
            }
            #expect(taken == 39)
            #expect(values(try await log.last(99, of: .init("t", 0))).count == 40)
        }
    }

    @Test("append times find their offsets", arguments: backends)
    func timesFindOffsets(_ backend: Backend) async throws {
        try await with(backend) { log, clock in
            let partition = TopicPartition("t", 0)
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            var appends: [AppendResult] = []
            while appends.count < 3 {
                clock.advance(1_000_000)
                let result = try await writer.append(
                    [PartitionAppend(partition: partition, records: records(0..<3))], idempotency: nil)
                // Brokers know milliseconds.
                if result.appendTime > appends.last?.appendTime ?? 0 { appends.append(result) }
            }
            for batch in try await log.read(partition, from: 0, bytesMax: 1 << 20) where batch.records.count > 0 {
                let found = try await log.offset(partition, atOrAfter: batch.appendTime)
                #expect(found <= batch.firstOffset)
                #expect(try await log.read(partition, from: found, bytesMax: 1).first?.appendTime == batch.appendTime)
            }
            #expect(try await log.offset(partition, atOrAfter: appends[1].appendTime) == appends[1].firstOffsets[0])
            let end = try await log.bounds([partition])[partition]?.end
            #expect(try await log.offset(partition, atOrAfter: appends[2].appendTime + 1_000) == end)
        }
    }

    @Test("append times never decrease, and find their offsets")
    func times() async throws {
        try await with(.embedded) { log, clock in
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            let start = clock.now
            for step in [0, 10, -5, 20] as [Int64] {
                clock.advance(step)
                _ = try await writer.append(
                    [PartitionAppend(partition: .init("t", 0), records: records(0..<3))], idempotency: nil)
            }
            let times = try await log.read(.init("t", 0), from: 0, bytesMax: 1 << 20).map { $0.appendTime - start }
            #expect(times == [0, 10, 10, 25])
            let partition = TopicPartition("t", 0)
            for (time, offset) in [(-1, 0), (0, 0), (1, 3), (10, 3), (11, 9), (25, 9), (26, 12)] as [(Int64, Int64)] {
                #expect(try await log.offset(partition, atOrAfter: start + time) == offset, "time \(time)")
            }
        }
    }

    @Test("trimming deletes from the front", arguments: backends)
    func trimming(_ backend: Backend) async throws {
        try await with(backend) { log, clock in
            let partition = TopicPartition("t", 0)
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            var appends: [AppendResult] = []
            for _ in 0..<5 {
                appends.append(
                    try await writer.append(
                        [PartitionAppend(partition: partition, records: records(0..<10))], idempotency: nil))
            }
            let second = appends[1].firstOffsets[0]
            try await log.trim(partition, below: second)
            #expect(try await log.bounds([partition])[partition]?.earliest == second)
            #expect(values(try await log.read(partition, from: second, bytesMax: 1 << 20)).count == 40)
            await expectError(.offsetOutOfRange) { _ = try await log.read(partition, from: second - 1, bytesMax: 1) }
            try await log.trim(partition, below: appends[4].firstOffsets[0] + 10)
            #expect(values(try await log.last(99, of: partition)).isEmpty)
        }
    }

    @Test("trimming deletes whole batches")
    func wholeBatches() async throws {
        try await with(.embedded) { log, clock in
            let partition = TopicPartition("t", 0)
            try await log.createTopic("t", TopicConfiguration(partitions: 1))
            let writer = try await log.openWriter("w")
            for _ in 0..<5 {
                _ = try await writer.append(
                    [PartitionAppend(partition: partition, records: records(0..<10))], idempotency: nil)
            }
            try await log.trim(partition, below: 15)
            #expect(try await log.bounds([partition])[partition] == PartitionBounds(earliest: 10, end: 50))
            try await log.trim(partition, below: 30)
            #expect(try await log.bounds([partition])[partition]?.earliest == 30)
            await expectError(.offsetOutOfRange) { _ = try await log.read(partition, from: 29, bytesMax: 1) }
            #expect(values(try await log.read(partition, from: 30, bytesMax: 1 << 20)).count == 20)
        }
    }

    @Test("a watcher hears of an append of another instance", arguments: backends)
    func changes(_ backend: Backend) async throws {
        let directory = try TemporaryDirectory()
        defer { directory.remove() }
        let clock = TestClock()
        let log = try await backend.make(clock, directory)
        let other = try await backend.make(clock, directory)
        try await log.createTopic("t", TopicConfiguration(partitions: 1))
        let stream = other.changes()
        let writer = try await log.openWriter("w")
        _ = try await writer.append(
            [PartitionAppend(partition: .init("t", 0), records: records(0..<1))], idempotency: nil)
        var iterator = stream.makeAsyncIterator()
        while try await other.bounds([.init("t", 0)])[.init("t", 0)]?.end == 0 {
            try #require(await iterator.next() != nil)
        }
        await log.close()
        await other.close()
        await expectError(.closed) { _ = try await log.topics() }
    }

    @Test("many writers at once: every append is there once, in each writer's order", arguments: backends)
    func concurrency(_ backend: Backend) async throws {
        try await with(backend) { log, _ in
            try await log.createTopic("t", TopicConfiguration(partitions: 2))
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<8 {
                    let writer = try await log.openWriter("w\(number)")
                    group.addTask {
                        for round in 0..<20 {
                            var set = RecordSet()
                            set.append(value: Array("\(number):\(round)".utf8))
                            _ = try await writer.append(
                                [PartitionAppend(partition: .init("t", number % 2), records: set)], idempotency: nil)
                        }
                    }
                }
                try await group.waitForAll()
            }
            for partition in 0..<2 {
                let found = values(try await log.read(.init("t", partition), from: 0, bytesMax: 1 << 20))
                #expect(found.count == 80)
                for number in stride(from: partition, to: 8, by: 2) {
                    #expect(found.filter { $0.hasPrefix("\(number):") } == (0..<20).map { "\(number):\($0)" })
                }
            }
        }
    }

    private func records(_ range: Range<Int>) -> RecordSet {
        var set = RecordSet()
        for number in range { set.append(value: Array("value-\(number)".utf8)) }
        return set
    }

    private func values(_ batches: [RecordBatch]) -> [String] {
        batches.flatMap { $0.records.records.map { String(decoding: $0.value ?? [], as: UTF8.self) } }
    }
}

/// Expects the closure to fail with this code.
func expectError(
    _ code: LogError.Code, _ body: () async throws -> Void, sourceLocation: SourceLocation = #_sourceLocation
) async {
    do {
        try await body()
        Issue.record("nothing failed, expected \(code)", sourceLocation: sourceLocation)
    } catch let error as LogError {
        #expect(error.code == code, sourceLocation: sourceLocation)
    } catch {
        Issue.record("\(error), expected \(code)", sourceLocation: sourceLocation)
    }
}
