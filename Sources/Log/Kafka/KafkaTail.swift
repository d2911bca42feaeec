internal import CRdkafka
internal import Synchronization
internal import Threads

/// Several processes write to one log in Kafka, and each must know what the others do. So they report it in three
/// bookkeeping topics: which offsets belong to one append, which idempotency keys are in use, and which writers exist.
/// This class follows those topics on a thread of its own, like `tail -f`, and keeps their content in ``seen`` for
/// ``KafkaLog``. A caller can wait until a topic has been read up to an offset.
///
/// The tail also reads the records of open transactions. An append reports its offsets in a *notice* before it is
/// committed. So a process learns that new records are coming, and if it sees a part of an append, it knows where the
/// rest is.
// SAFETY: `queue` and `handles` are used by the thread alone after `start`; all else is behind the lock.
final class KafkaTail: @unchecked Sendable {
    struct Seen {
        var ranges = AppendRanges()
        var keys = KafkaKeys()
        var writers = KafkaRegistrations()
        /// For each followed topic, the offset after the last record that was read.
        var positions: [String: Int64] = [:]
        /// Where the topic of keys ended when the log was opened.
        fileprivate(set) var keysBegin: Int64 = 0
        /// Topics that were created since the log last looked here.
        var created: Set<String> = []
        /// The ends of this process's appends whose notices have not been read yet. Their writers tell the watchers
        /// themselves.
        var ownEnds: [TopicPartition: Int64] = [:]
        /// The offset behind this process's last notice.
        var ownNoticesEnd: Int64 = 0
        fileprivate var waiters: [Waiter] = []
        fileprivate var isClosed = false
    }

    fileprivate struct Waiter {
        var topic: String
        var offset: Int64
        var until: ContinuousClock.Instant
        var resume: @Sendable (Bool) -> Void
    }

    let seen = Mutex(Seen())
    let watchers = Watchers()
    private let client: KafkaClient
    private let queue: OpaquePointer
    private var handles: [OpaquePointer] = []
    private let ranges: String
    private let keys: String
    private let writers: String

    private static let messagesMax = 1024
    /// How long to wait for the thread to read records that are known to exist.
    private static let timeout = Duration.seconds(5)

    /// - Parameters:
    ///   - ranges: the topic of ``AppendNotice``s.
    ///   - keys: the topic of ``KafkaKeys``.
    ///   - writers: the topic of ``KafkaRegistrations``.
    init(_ settings: KafkaSettings, ranges: String, keys: String, writers: String) throws(LogError) {
        client = try KafkaClient(
            RD_KAFKA_CONSUMER,
            try settings.configuration(
                defaults: [
                    "fetch.wait.max.ms": "500", "fetch.error.backoff.ms": "50", "fetch.queue.backoff.ms": "10",
                    "queued.max.messages.kbytes": "\(KafkaConsumer.aheadBytes >> 10)",
                ],
                fixed: [
                    "isolation.level": "read_uncommitted", "enable.auto.commit": "false",
                    "enable.partition.eof": "true",
                    // Records that retention has deleted are not needed.
                    "auto.offset.reset": "earliest",
                ]))
        guard let queue = rd_kafka_queue_new(client.pointer) else {
            throw LogError(.storage, "no memory for a Kafka queue")
        }
        self.queue = queue
        (self.ranges, self.keys, self.writers) = (ranges, keys, writers)
    }

    deinit {
        rd_kafka_queue_destroy(queue)
        for handle in handles { rd_kafka_topic_destroy(handle) }
    }

    /// Starts the thread.
    /// - Parameter starts: where to begin in each topic.
    /// - Parameter keysBegin: where the topic of keys ends.
    /// - Parameter each: is called on the thread after each poll, with the new appends. It returns how soon to call it
    ///   again.
    func start(
        _ starts: [String: Int64], keysBegin: Int64, each: @escaping @Sendable ([TopicPartition: Int64]) -> Duration
    ) throws(LogError) {
        for (topic, offset) in starts {
            guard let handle = rd_kafka_topic_new(client.pointer, topic, nil) else {
                throw client.error(rd_kafka_last_error(), "cannot follow \(topic)")
            }
            handles.append(handle)
            guard rd_kafka_consume_start_queue(handle, 0, offset, queue) == 0 else {
                throw client.error(rd_kafka_last_error(), "cannot follow \(topic)")
            }
            seen.withLock { $0.positions[topic] = offset }
        }
        seen.withLock { $0.keysBegin = keysBegin }
        SystemThread.start("kafka-tail") { self.run(each) }
    }

    private func run(_ each: ([TopicPartition: Int64]) -> Duration) {
        var wait = Duration.zero
        let messages = UnsafeMutablePointer<UnsafeMutablePointer<rd_kafka_message_t>?>.allocate(
            capacity: Self.messagesMax)
        defer { messages.deallocate() }
        while !seen.withLock({ $0.isClosed }) {
            // librdkafka waits until a batch is full, so this first takes one record.
            var count = 0
            if let first = rd_kafka_consume_queue(queue, Int32(wait / .milliseconds(1))) {
                messages[0] = first
                count = 1 + max(0, rd_kafka_consume_batch_queue(queue, 0, messages + 1, Self.messagesMax - 1))
            }
            var appended: [TopicPartition: Int64] = [:]
            let due = seen.withLock { seen in
                for index in 0..<count {
                    guard let message = messages[index] else { continue }
                    note(message, &seen, &appended)
                    rd_kafka_message_destroy(message)
                }
                for (partition, end) in appended where seen.ownEnds.removeValue(forKey: partition) == end {
                    appended[partition] = nil
                }
                return Self.takeDue(&seen)
            }
            for (waiter, isThere) in due { waiter.resume(isThere) }
            wait = each(appended)
        }
        for handle in handles { rd_kafka_consume_stop(handle, 0) }
        let left = seen.withLock { seen in
            defer { seen.waiters = [] }
            return seen.waiters
        }
        for waiter in left { waiter.resume(false) }
        watchers.close()
    }

    private func note(
        _ message: UnsafePointer<rd_kafka_message_t>, _ seen: inout Seen, _ appended: inout [TopicPartition: Int64]
    ) {
        let topic = message.pointee.rkt.map { String(cString: rd_kafka_topic_name($0)) } ?? ""
        guard message.pointee.err == RD_KAFKA_RESP_ERR_NO_ERROR else {
            if message.pointee.err == RD_KAFKA_RESP_ERR__PARTITION_EOF {
                seen.positions[topic] = max(seen.positions[topic] ?? 0, message.pointee.offset)
            }
            return
        }
        let offset = message.pointee.offset
        seen.positions[topic] = offset + 1
        let value = UnsafeRawBufferPointer(start: message.pointee.payload, count: message.pointee.len)
        let key = UnsafeRawBufferPointer(start: message.pointee.key, count: message.pointee.key_len)
        if topic == ranges {
            guard let notice = AppendNotice(value) else { return }
            if let created = notice.created {
                seen.ranges.forget([created])
                seen.created.insert(created)
                return
            }
            let writer: String? = key.isEmpty ? nil : String(decoding: key, as: UTF8.self)
            if notice.isAtomic { seen.ranges.add(notice.ranges, inOrderOf: writer) }
            for range in notice.ranges { appended[range.partition] = max(appended[range.partition] ?? 0, range.end) }
        } else if topic == keys {
            seen.keys.note(key, value, at: offset)
        } else if topic == writers {
            seen.writers.note(key, message.pointee.payload == nil ? nil : value, at: offset)
        }
    }

    // MARK: waiting

    private static func takeDue(_ seen: inout Seen) -> [(Waiter, Bool)] {
        guard !seen.waiters.isEmpty else { return [] }
        let now = ContinuousClock.now
        var due: [(Waiter, Bool)] = []
        seen.waiters.removeAll { waiter in
            let isThere = (seen.positions[waiter.topic] ?? 0) >= waiter.offset
            guard isThere || waiter.until <= now else { return false }
            due.append((waiter, isThere))
            return true
        }
        return due
    }

    /// Calls `resume` when the topic was read up to `offset`, with false if that takes too long.
    private func wait(_ topic: String, _ offset: Int64, _ resume: @escaping @Sendable (Bool) -> Void) {
        let known: Bool? = seen.withLock { seen in
            if (seen.positions[topic] ?? 0) >= offset { return true }
            if seen.isClosed { return false }
            seen.waiters.append(Waiter(topic: topic, offset: offset, until: .now + Self.timeout, resume: resume))
            return nil
        }
        if let known { resume(known) }
    }

    func reach(_ topic: String, _ offset: Int64) async throws(LogError) {
        let isThere = await withCheckedContinuation { continuation in
            wait(topic, offset) { continuation.resume(returning: $0) }
        }
        if !isThere { throw late(topic, offset) }
    }

    /// Blocks until the topic has been read up to the offset. Only a thread that may block can call this.
    func reachWaiting(_ topic: String, _ offset: Int64) throws(LogError) {
        let (done, result) = (Semaphore(), TailResult())
        wait(topic, offset) { found in
            result.isThere.store(found, ordering: .releasing)
            done.signal()
        }
        done.wait()
        if !result.isThere.load(ordering: .acquiring) { throw late(topic, offset) }
    }

    private func late(_ topic: String, _ offset: Int64) -> LogError {
        LogError(.busy, "Kafka: \(topic) could not be read up to offset \(offset) within \(Self.timeout)")
    }

    func close() { seen.withLock { $0.isClosed = true } }
}

private final class TailResult: Sendable {
    let isThere = Atomic<Bool>(false)
}
