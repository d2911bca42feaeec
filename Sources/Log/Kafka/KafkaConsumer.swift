internal import CRdkafka

internal import Synchronization

/// Dataprism's wrapper around a consumer of the Kafka client library librdkafka. It reads records, and asks the brokers
/// for offsets and metadata, both for a log that is kept in Kafka and for Kafka sources. It never joins a consumer
/// group: the caller chooses the partitions and where to begin.
///
/// Records are read through a ``KafkaCursor``, of which a consumer has at most one for each partition. librdkafka reads
/// ahead on its own threads, and pauses when a cursor's queue is full. Its blocking calls run on dedicated threads, so
/// no call here blocks a thread of Swift's pool.
package final class KafkaConsumer: Sendable {
    let client: KafkaClient
    let settings: KafkaSettings
    /// Runs librdkafka's calls that wait for a broker.
    private let calls: LogThread<@Sendable () -> Void>
    /// Further threads, for calls that may overtake others.
    private let sideCalls: [LogThread<@Sendable () -> Void>]
    let arrival = KafkaSignal()
    private let fetching = Mutex<(wait: Duration, gathers: Bool)?>(nil)
    private let nextSide = Atomic<Int>(0)
    private let signals = Mutex<(signals: [ObjectIdentifier: KafkaSignal], isClosed: Bool)>(([:], false))

    /// How many calls may wait for that thread.
    private static let callsMax = 1024
    /// How long a call waits for a broker's answer.
    package static let answerMilliseconds: Int32 = 5_000
    /// How many bytes each cursor reads ahead, unless the caller says otherwise.
    package static let aheadBytes = 2 << 20
    /// How many bytes of a partition one request asks for. So many may come on top of those that were read ahead.
    static let requestBytes = 1 << 20
    /// A fetch that gathers records is answered once it has so many bytes.
    private static let gatheredBytes: Int = 48 << 10
    /// How long a fetch waits for its first record, unless the caller says otherwise.
    package static let idleWait: Duration = .milliseconds(500)

    /// - Parameters:
    ///   - wait: how long a broker holds back an answer while there is nothing new. The end of a partition is reported
    ///     that late. A short wait costs more requests.
    ///   - seesOpen: whether undecided records count. Ends are then behind them.
    ///   - aheadBytes: how many bytes each cursor reads ahead.
    ///   - sideThreads: how many calls may be under way beside those that keep their order.
    package init(
        _ settings: KafkaSettings, wait: Duration = KafkaConsumer.idleWait, seesOpen: Bool = false,
        aheadBytes: Int = KafkaConsumer.aheadBytes, sideThreads: Int = 0
    ) throws(LogError) {
        let configuration = try settings.configuration(
            defaults: [
                "fetch.wait.max.ms": "\(Int(wait / .milliseconds(1)))", "fetch.error.backoff.ms": "50",
                "fetch.queue.backoff.ms": "10", "queued.max.messages.kbytes": "\(max(1, aheadBytes >> 10))",
                "fetch.message.max.bytes": "\(min(Self.requestBytes, aheadBytes))",
                "check.crcs": "true", "auto.offset.reset": "error",
                // Until the metadata is refreshed, librdkafka asks a broker that is gone for offsets. The default is
                // five minutes.
                "topic.metadata.refresh.interval.ms": "3000",
            ],
            fixed: [
                "isolation.level": seesOpen ? "read_uncommitted" : "read_committed", "enable.partition.eof": "true",
                "enable.auto.commit": "false", "enable.auto.offset.store": "false",
            ])
        self.settings = settings
        client = try KafkaClient(RD_KAFKA_CONSUMER, configuration, filter: settings.filter)
        calls = Self.callThread()
        sideCalls = (0..<sideThreads).map { _ in KafkaConsumer.callThread() }
    }

    deinit { for thread in sideCalls + [calls] { thread.end() } }

    private static func callThread() -> LogThread<@Sendable () -> Void> {
        LogThread(name: "kafka-calls", jobsMax: callsMax) { jobs in for job in jobs { job() } }
    }

    /// Sets how long brokers may hold back the next fetches. With `gather`, they collect records for that time.
    /// Otherwise they answer at the first record.
    ///
    /// librdkafka has no call for this, but reads both numbers for each fetch. See docs/decisions/0107-topic-to-topic.md.
    package func fetch(within wait: Duration, gather: Bool) {
        fetching.withLock { last in
            guard last?.wait != wait || last?.gathers != gather else { return }
            last = (wait, gather)
            let numbers: [String: Int] = [
                "fetch.wait.max.ms": Int(wait / .milliseconds(1)), "fetch.min.bytes": gather ? Self.gatheredBytes : 1,
            ]
            for (name, number) in numbers where settings.properties[name] == nil {
                rd_kafka_conf_set(rd_kafka_conf(client.pointer), name, "\(number)", nil, 0)
            }
        }
    }

    /// Waits until one of its cursors may have updates. Only one task may wait.
    package func waitForArrival(atMost limit: Duration) async { await arrival.wait(until: .now + limit) }

    /// Creates a place in a partition to read from.
    package func cursor(_ topic: String, _ partition: Int, from offset: Int64) async throws(LogError) -> KafkaCursor {
        let cursor = KafkaCursor(consumer: self, topic: topic, partition: partition, from: offset)
        let isOpen = signals.withLock { state in
            if !state.isClosed { state.signals[ObjectIdentifier(cursor.signal)] = cursor.signal }
            return !state.isClosed
        }
        guard isOpen else { throw LogError(.closed, "the Kafka consumer is closed") }
        try await call { () throws(LogError) in try cursor.start() }
        return cursor
    }

    /// Ends a cursor. Its partition can then have another one.
    package func end(_ cursor: KafkaCursor) async {
        do throws(LogError) {
            try await call(needsBroker: false) { () throws(LogError) in cursor.stop() }
        } catch {
            // The thread has ended, and so has the reading.
            return
        }
    }

    func forget(_ signal: KafkaSignal) { signals.withLock { $0.signals[ObjectIdentifier(signal)] = nil } }

    /// Where in a partition to look.
    package enum Position: Sendable, Hashable {
        case earliest
        /// After the last decided record. There is no open transaction below it.
        case end
        /// The first record at or after a time, in microseconds since 1970. If there is none, the end.
        case time(Int64)

        fileprivate var query: Int64 {
            switch self {
            case .earliest: -2
            case .end: -1
            case .time(let time): max(0, time <= Int64.max - 999 ? (time + 999) / 1000 : time / 1000)
            }
        }
    }

    /// Offsets in partitions. Their topics must exist.
    package func offsets(_ partitions: [TopicPartition], at position: Position, inOrder: Bool = true)
        async throws(LogError)
        -> [TopicPartition: Int64]
    {
        guard !partitions.isEmpty else { return [:] }
        let deadline = ContinuousClock.now + Self.newTopicTimeout
        while true {
            do throws(LogError) {
                return try await call(inOrder: inOrder) { () throws(LogError) in
                    try self.findOffsets(partitions, at: position)
                }
            } catch {
                guard error.code.isOutage, .now < deadline else { throw error }
            }
            // A partition may have another leader, or its first one may not be ready. librdkafka does not try again.
            try await Self.pause(.milliseconds(20))
            for topic in Set(partitions.map(\.topic)).sorted() {
                guard try await partitionCount(of: topic) == nil else { continue }
                throw LogError(.storage, "Kafka: the topic \(topic) was deleted")
            }
        }
    }

    static func pause(_ duration: Duration) async throws(LogError) {
        do {
            try await Task.sleep(for: duration)
        } catch {
            throw LogError(.closed, "cancelled")
        }
    }

    func findOffsets(_ partitions: [TopicPartition], at position: Position) throws(LogError) -> [TopicPartition: Int64]
    {
        guard !partitions.isEmpty else { return [:] }
        let list = rd_kafka_topic_partition_list_new(Int32(partitions.count))
        defer { rd_kafka_topic_partition_list_destroy(list) }
        for partition in partitions {
            rd_kafka_topic_partition_list_add(list, partition.topic, Int32(partition.partition)).pointee.offset =
                position.query
        }
        let result = rd_kafka_offsets_for_times(client.pointer, list, Self.answerMilliseconds)
        var found: [TopicPartition: Int64] = [:]
        for index in 0..<partitions.count {
            guard let element = list?.pointee.elems[index] else { continue }
            let partition = TopicPartition(String(cString: element.topic), Int(element.partition))
            // The partitions that are to blame have errors of their own.
            guard element.err == RD_KAFKA_RESP_ERR_NO_ERROR else {
                throw client.error(element.err, "cannot ask for an offset of \(partition)")
            }
            guard element.offset < KafkaOffset.range.upperBound else {
                throw KafkaOffset.error(element.offset, of: partition)
            }
            found[partition] = max(element.offset, -1)
        }
        guard result == RD_KAFKA_RESP_ERR_NO_ERROR else {
            throw client.error(result, "cannot ask for offsets of \(partitions[0])")
        }
        // An offset of −1 means that there is no record at or after the time.
        let without = found.filter { $0.value < 0 }.map(\.key)
        if !without.isEmpty, position != .end {
            found.merge(try findOffsets(without, at: .end)) { $1 }
        }
        return found
    }

    /// How long a new topic or leader may be unknown to some brokers.
    static let newTopicTimeout = Duration.seconds(1)

    /// The number of partitions of a topic. nil if no broker has heard of it for a while.
    package func partitionCount(of topic: String) async throws(LogError) -> Int? {
        let deadline = ContinuousClock.now + Self.newTopicTimeout
        while true {
            if let count = try await partitionCounts(of: topic)[topic] { return count }
            guard .now < deadline else { return nil }
            try await Self.pause(.milliseconds(20))
        }
    }

    /// The number of partitions of a topic, or of all topics if `topic` is nil. Unknown topics are left out.
    package func partitionCounts(of topic: String? = nil) async throws(LogError) -> [String: Int] {
        try await metadata(of: topic, "cannot ask for the topics") { (metadata) throws(LogError) in
            var counts: [String: Int] = [:]
            for found in UnsafeBufferPointer(start: metadata.topics, count: Int(metadata.topic_cnt)) {
                guard let name = found.topic, found.err != RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART else { continue }
                guard found.partition_cnt > 0 else {
                    // Among all topics there may be broken ones that do not belong to this log.
                    if topic == nil { continue }
                    throw self.client.error(found.err, "cannot ask for the partitions of \(String(cString: name))")
                }
                counts[String(cString: name)] = Int(found.partition_cnt)
            }
            return counts
        }
    }

    /// Reads what any broker says about a topic, or about all topics if `topic` is nil.
    func metadata<Value: Sendable>(
        of topic: String?, _ attempt: String, _ read: @escaping @Sendable (rd_kafka_metadata) throws(LogError) -> Value
    ) async throws(LogError) -> Value {
        try await call { () throws(LogError) in
            let client = self.client
            var metadata: UnsafePointer<rd_kafka_metadata>?
            let handle = topic.flatMap { rd_kafka_topic_new(client.pointer, $0, nil) }
            if let topic, handle == nil {
                throw LogError(.nameInvalid, "Kafka: \"\(topic.prefix(60))…\" cannot be the name of a topic")
            }
            defer { if let handle { rd_kafka_topic_destroy(handle) } }
            let result = rd_kafka_metadata(
                client.pointer, topic == nil ? 1 : 0, handle, &metadata, Self.answerMilliseconds)
            guard result == RD_KAFKA_RESP_ERR_NO_ERROR, let metadata else { throw client.error(result, attempt) }
            defer { rd_kafka_metadata_destroy(metadata) }
            return try read(metadata.pointee)
        }
    }

    /// Ends all waits and the threads.
    package func close() async {
        let signals = signals.withLock { state in
            state.isClosed = true
            return state.signals.values.map { $0 }
        }
        for signal in signals { signal.notify() }
        for thread in sideCalls + [calls] { await thread.close() }
    }

    /// Runs `work`, which may wait for a broker, on a thread for blocking calls.
    func call<Value: Sendable>(
        needsBroker: Bool = true, inOrder: Bool = true, _ work: @escaping @Sendable () throws(LogError) -> Value
    ) async throws(LogError) -> Value {
        let asked = ContinuousClock.now
        let thread: LogThread<@Sendable () -> Void> =
            inOrder || sideCalls.isEmpty
            ? calls : sideCalls[nextSide.add(1, ordering: .relaxed).newValue % sideCalls.count]
        let result: Result<Value, LogError> = await withCheckedContinuation { continuation in
            let isTaken = thread.submit {
                // If this call has already waited in the queue for a whole time-out, the calls before it got no answer,
                // and it would get none either.
                guard !needsBroker || ContinuousClock.now - asked < .milliseconds(Self.answerMilliseconds) else {
                    return continuation.resume(
                        returning: .failure(LogError(.busy, "Kafka: no broker answers calls in time")))
                }
                do throws(LogError) {
                    continuation.resume(returning: .success(try work()))
                } catch {
                    continuation.resume(returning: .failure(error))
                }
            }
            if !isTaken {
                continuation.resume(
                    returning: .failure(
                        isClosed
                            ? LogError(.closed, "the Kafka consumer is closed")
                            : LogError(.busy, "\(Self.callsMax) calls wait for Kafka already")))
            }
        }
        return try result.get()
    }

    var isClosed: Bool { signals.withLock { $0.isClosed } }
}
