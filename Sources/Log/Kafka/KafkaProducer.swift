internal import CRdkafka
internal import Glibc
internal import Synchronization
internal import Threads

/// Writes records to Kafka through librdkafka, for the log and for sinks. Callers await their appends, while the
/// producer's own thread sends all waiting appends together, idempotently and to all in-sync replicas.
///
/// With a transactional id, these appends form one transaction: readers see all of it or nothing, and every older
/// producer with that id is *fenced*, which means that its appends fail. Without an id, each record is independent.
///
/// After a transaction that was not committed, the producer cannot be used any more (``isSpent``), and waiting appends
/// fail as `fenced`. Create a new producer with an id of its own. There are two reasons. The request that ends a
/// transaction may arrive late, and would then end the next transaction. And not every broker can tell a producer's
/// later records from the records that the producer gave up.
package final class KafkaProducer: Sendable {
    package let transactionalID: String?
    private let thread: LogThread<Job>
    private let transactions: KafkaTransactions

    /// Whether the producer can no longer append. Create a new one then.
    package var isSpent: Bool { transactions.isSpent.load(ordering: .acquiring) }

    struct Job: Sendable {
        var appends: [KafkaAppend]
        /// Returns further records for the same transaction, once the offsets of `appends` are known.
        var following: (@Sendable ([KafkaAppendOffsets]) throws(LogError) -> [KafkaAppend])?
        var finish: @Sendable (Result<[KafkaAppendOffsets], LogError>) -> Void
        var asked = ContinuousClock.now
    }

    /// How many appends may wait. Further ones are refused as busy.
    private static let appendsMax = 16_384

    /// - Parameter transactionalID: with an id, call ``fence()`` before the first append.
    package convenience init(_ settings: KafkaSettings, transactionalID: String? = nil) throws(LogError) {
        try self.init(settings, transactionalID: transactionalID, settled: nil)
    }

    /// - Parameter settled: called on the thread before a transaction is committed, with the places of all its appends.
    /// - Parameter committed: the same, once it is committed.
    package init(
        _ settings: KafkaSettings, transactionalID: String?,
        settled: (@Sendable ([(KafkaAppend, KafkaAppendOffsets)]) throws(LogError) -> Void)?,
        committed: @escaping @Sendable ([(KafkaAppend, KafkaAppendOffsets)]) -> Void = { _ in }
    ) throws(LogError) {
        var fixed = ["enable.idempotence": "true", "acks": "all"]
        var defaults = [
            // A flush sends at once. Until then, records gather for one request.
            "linger.ms": "20", "batch.num.messages": "100000",
            "queue.buffering.max.messages": "\(KafkaTransactions.messagesMax)",
            "partitioner": "murmur2_random",
        ]
        let timeout = "\(KafkaTransactions.timeoutMilliseconds)"
        if let transactionalID {
            fixed["transactional.id"] = transactionalID
            // librdkafka derives the limits of single records and requests from this one.
            defaults["transaction.timeout.ms"] = timeout
        } else {
            defaults["message.timeout.ms"] = timeout
        }
        let configuration = try settings.configuration(defaults: defaults, fixed: fixed)
        let deliveries = KafkaDeliveries()
        let client = try KafkaClient(RD_KAFKA_PRODUCER, configuration, deliveries: deliveries, filter: settings.filter)
        let transactions = KafkaTransactions(
            client: client, deliveries: deliveries, id: transactionalID, settled: settled, committed: committed)
        self.transactionalID = transactionalID
        self.transactions = transactions
        thread = LogThread(name: "kafka-write", jobsMax: Self.appendsMax) { jobs in transactions.run(jobs) }
    }

    deinit { thread.end() }

    /// Ends the transactions of every older producer with this transactional id. Their appends fail from now on.
    package func fence() async throws(LogError) {
        let transactions = transactions
        let result = await withCheckedContinuation { continuation in
            SystemThread.start("kafka-fence") { continuation.resume(returning: transactions.fence()) }
        }
        try result.get()
    }

    /// Appends everything in order. Returns where it is once all in-sync replicas have it.
    ///
    /// - Throws: `fenced`, `indefinite`, `recordTooLarge`, `busy` or `storage`. Except for `indefinite`, nothing of a
    ///   transaction can be read then. Without a transaction, the records before the failed one can be read.
    package func append(_ appends: [KafkaAppend]) async throws(LogError) -> [KafkaAppendOffsets] {
        try await append(appends, following: nil)
    }

    /// Appends like ``append(_:)``, but commits the transaction only once `isAllowed` gives true.
    package func append(_ appends: [KafkaAppend], if isAllowed: Task<Bool, Never>?) async throws(LogError)
        -> [KafkaAppendOffsets]
    {
        guard let isAllowed else { return try await append(appends) }
        let decided = Semaphore()
        let refusal = KafkaResult()
        Task {
            if await !isAllowed.value {
                refusal.value.withLock { $0 = .failure(LogError(.busy, "Kafka: the log lacks the batch")) }
            }
            decided.signal()
        }
        return try await append(appends) { _ throws(LogError) in
            decided.wait()
            _ = try refusal.value.withLock { $0 }?.get()
            return []
        }
    }

    func append(
        _ appends: [KafkaAppend], following: (@Sendable ([KafkaAppendOffsets]) throws(LogError) -> [KafkaAppend])?
    ) async throws(LogError) -> [KafkaAppendOffsets] {
        let result: Result<[KafkaAppendOffsets], LogError> = await withCheckedContinuation { continuation in
            submit(Job(appends: appends, following: following) { continuation.resume(returning: $0) })
        }
        return try result.get()
    }

    /// Appends and blocks until the result is known. Only a thread that may block can call this.
    func appendWaiting(_ appends: [KafkaAppend]) throws(LogError) -> [KafkaAppendOffsets] {
        let (done, result) = (Semaphore(), KafkaResult())
        submit(
            Job(appends: appends, following: nil) { found in
                result.value.withLock { $0 = found }
                done.signal()
            })
        done.wait()
        guard let found = result.value.withLock({ $0 }) else { preconditionFailure("an append ended without a result") }
        return try found.get()
    }

    private func submit(_ job: Job) {
        if !thread.submit(job) {
            job.finish(
                .failure(
                    LogError(
                        .busy, "\(Self.appendsMax) appends to Kafka are waiting already, or the producer is closed")))
        }
    }

    /// Appends without reporting the result.
    func send(_ append: KafkaAppend) { submit(Job(appends: [append], following: nil) { _ in }) }

    /// Finishes the waiting appends and closes the producer.
    package func close() async { await thread.close() }
}

private final class KafkaResult: Sendable {
    let value = Mutex<Result<[KafkaAppendOffsets], LogError>?>(nil)
}

/// The work of a ``KafkaProducer``'s thread: it hands records to librdkafka, waits for the brokers' acknowledgements,
/// and commits or aborts transactions.
// SAFETY: `fence` is called before any append is; from then on the producer's thread alone uses it.
final class KafkaTransactions: @unchecked Sendable {
    /// A broker ends the transaction of a missing producer after this time. Until then, readers cannot pass it.
    static let timeoutMilliseconds = 10_000
    /// How long records may take to be acknowledged. Then the transaction is given up.
    private static let flushMilliseconds: Int32 = 5_000

    /// How long to wait for the reports about records that were given up.
    private static let purgeMilliseconds: Int32 = 1_000
    /// How long an abort may take. After that, the next producer ends the transaction.
    private static let abortMilliseconds: Int32 = 1_000

    private let client: KafkaClient
    private let deliveries: KafkaDeliveries
    private let id: String?
    private let settled: (@Sendable ([(KafkaAppend, KafkaAppendOffsets)]) throws(LogError) -> Void)?
    private let committed: @Sendable ([(KafkaAppend, KafkaAppendOffsets)]) -> Void
    /// Why nothing can be appended any more.
    private var end: LogError? { didSet { isSpent.store(end != nil, ordering: .releasing) } }
    let isSpent = Atomic<Bool>(false)
    private var topics: [String: OpaquePointer] = [:]
    /// The job that made the others fail.
    private var culprit: Int?

    init(
        client: KafkaClient, deliveries: KafkaDeliveries, id: String?,
        settled: (@Sendable ([(KafkaAppend, KafkaAppendOffsets)]) throws(LogError) -> Void)?,
        committed: @escaping @Sendable ([(KafkaAppend, KafkaAppendOffsets)]) -> Void
    ) {
        self.committed = committed
        self.client = client
        self.deliveries = deliveries
        self.id = id
        self.settled = settled
    }

    deinit { for topic in topics.values { rd_kafka_topic_destroy(topic) } }

    func fence() -> Result<Void, LogError> {
        // librdkafka requests the id at once. If it has no connection yet, it waits half a second before it tries
        // again.
        var metadata: UnsafePointer<rd_kafka_metadata>?
        var brokers: Int32 = 0
        if rd_kafka_metadata(client.pointer, 0, nil, &metadata, Self.flushMilliseconds) == RD_KAFKA_RESP_ERR_NO_ERROR {
            brokers = metadata?.pointee.broker_cnt ?? 0
            rd_kafka_metadata_destroy(metadata)
        }
        do throws(LogError) {
            try check(
                rd_kafka_init_transactions(client.pointer, Int32(Self.timeoutMilliseconds)),
                "cannot begin as the writer \(id ?? "")")
            return .success(())
        } catch {
            // By default, Kafka has no transactions until three brokers are there. It tells its clients no reason.
            guard error.code == .busy, (1...2).contains(brokers) else { return .failure(error) }
            let settings = "transaction.state.log.replication.factor and transaction.state.log.min.isr"
            return .failure(
                LogError(
                    .busy, "\(error.message). If this lasts, check that the brokers' \(settings) are at most \(brokers)"
                ))
        }
    }

    /// Runs several jobs together.
    func run(_ jobs: [KafkaProducer.Job]) {
        let now = ContinuousClock.now
        let (late, jobs) = (jobs.filter { Self.isLate($0, now) }, jobs.filter { !Self.isLate($0, now) })
        for job in late { job.finish(.failure(LogError(.busy, "Kafka: no broker takes records in time"))) }
        guard !jobs.isEmpty else { return }
        do throws(LogError) {
            if let end { throw end }
            let places = try id == nil ? write(jobs) : transact(jobs)
            for (job, places) in zip(jobs, places) { job.finish(places) }
        } catch {
            let others = LogError(.fenced, "a transaction was given up because of another append: \(error.message)")
            for (number, job) in jobs.enumerated() {
                job.finish(.failure(culprit == nil || culprit == number ? error : others))
            }
            culprit = nil
        }
    }

    /// Whether a job has waited so long behind earlier appends that it would probably time out as they did.
    private static func isLate(_ job: KafkaProducer.Job, _ now: ContinuousClock.Instant) -> Bool {
        now - job.asked > .milliseconds(flushMilliseconds)
    }

    // MARK: without a transaction

    private func write(_ jobs: [KafkaProducer.Job]) throws(LogError) -> [Result<[KafkaAppendOffsets], LogError>] {
        let appends = jobs.flatMap(\.appends)
        deliveries.begin(appends)
        for (number, append) in appends.enumerated() {
            var (rest, room) = (Rest(), Int.max)
            try enqueue(append, number, &rest, &room)
        }
        flush()
        noteEnd()
        var first = 0
        return jobs.map { job in
            let range = first..<first + job.appends.count
            first = range.upperBound
            if let failed = range.first(where: { deliveries.failures[$0] != nil }),
                let code = deliveries.failures[failed]
            {
                var error = client.error(code, "cannot append to \(appends[failed].topic)")
                if deliveries.isIndefinite, error.code.isOutage { error.code = .indefinite }
                return .failure(error)
            }
            return .success(Array(deliveries.places[range]))
        }
    }

    /// After some errors librdkafka takes nothing more from a producer.
    private func noteEnd() {
        var reason = [CChar](repeating: 0, count: 512)
        let code = rd_kafka_fatal_error(client.pointer, &reason, reason.count)
        guard code != RD_KAFKA_RESP_ERR_NO_ERROR else { return }
        end = client.error(code, "a producer has ended")
    }

    // MARK: transactions

    private func transact(_ jobs: [KafkaProducer.Job]) throws(LogError) -> [Result<[KafkaAppendOffsets], LogError>] {
        try check(rd_kafka_begin_transaction(client.pointer), "cannot begin a transaction")
        var places: [[KafkaAppendOffsets]] = []
        var all: [(KafkaAppend, KafkaAppendOffsets)] = []
        do throws(LogError) {
            let appends = jobs.flatMap(\.appends)
            all = zip(appends, try deliver(appends, of: jobs)).map { $0 }
            var first = 0
            var following: [KafkaAppend] = []
            for (number, job) in jobs.enumerated() {
                let own = all[first..<first + job.appends.count].map(\.1)
                first += job.appends.count
                places.append(own)
                culprit = number
                if let next = job.following { following += try next(own) }
            }
            culprit = nil
            if !following.isEmpty { all += zip(following, try deliver(following, of: [])) }
            try settled?(all)
        } catch {
            // Nothing was committed. Without an answer, the broker will give up the transaction.
            if let refusal = abort(), refusal.code == .fenced { throw refusal }
            throw error
        }
        try commit()
        committed(all)
        return places.map { .success($0) }
    }

    private func deliver(_ appends: [KafkaAppend], of jobs: [KafkaProducer.Job]) throws(LogError)
        -> [KafkaAppendOffsets]
    {
        deliveries.begin(appends)
        // librdkafka has only one request for a partition under way, and spins while more records wait. So the records
        // are handed over in rounds of about one request.
        var rests = Array(repeating: Rest(), count: appends.count)
        var open = Array(appends.indices)
        var deadline = ContinuousClock.now + .milliseconds(Self.flushMilliseconds)
        let isLarge: Bool = appends.contains { $0.packed != nil }
        while !open.isEmpty, deliveries.failures.isEmpty {
            // A large append that makes progress is limited only by the brokers' time-out for transactions.
            if isLarge { deadline = .now + .milliseconds(Self.flushMilliseconds) }
            var rooms: [TopicPartition: Int] = [:]
            for number in open {
                let append = appends[number]
                let partition = TopicPartition(append.topic, append.partition ?? -1)
                var room = rooms[partition] ?? (append.partition == nil ? .max : Self.requestBytes)
                try enqueue(append, number, &rests[number], &room)
                rooms[partition] = room
            }
            flush(within: Int32(max(0, (deadline - .now) / .milliseconds(1))))
            open.removeAll { rests[$0].record == appends[$0].count }
        }
        if let (number, code) = deliveries.failures.min(by: { $0.key < $1.key }) {
            let error = client.error(code, "cannot append to \(appends[number].topic)")
            if !error.code.isOutage {
                var last = 0
                culprit = jobs.firstIndex { job in
                    last += job.appends.count
                    return number < last
                }
            }
            throw error
        }
        return deliveries.places
    }

    /// All records are there by now, so after an error it is unknown whether the commit happened. librdkafka asks for an
    /// abort when the answer is late, but the broker may have committed before. Without a limit of ours, it would wait
    /// for as long as a broker holds the connection and says nothing.
    private func commit() throws(LogError) {
        guard let failure = rd_kafka_commit_transaction(client.pointer, Int32(Self.timeoutMilliseconds)) else { return }
        defer { rd_kafka_error_destroy(failure) }
        let error = client.error(rd_kafka_error_code(failure), "cannot commit a transaction of \(id ?? "")")
        if rd_kafka_error_txn_requires_abort(failure) != 0 { _ = abort() }
        end = LogError(.fenced, error.message)
        throw LogError(.indefinite, error.message)
    }

    /// Aborts the transaction. Returns the broker's objection, or nil if the transaction has ended.
    private func abort() -> LogError? {
        end = LogError(.fenced, "the producer \(id ?? "") has given up a transaction")
        guard let failure = rd_kafka_abort_transaction(client.pointer, Self.abortMilliseconds) else { return nil }
        defer { rd_kafka_error_destroy(failure) }
        return client.error(rd_kafka_error_code(failure), "cannot end a transaction of \(id ?? "")")
    }

    private func check(_ failure: OpaquePointer?, _ attempt: String) throws(LogError) {
        guard let failure else { return }
        defer { rd_kafka_error_destroy(failure) }
        var error = client.error(rd_kafka_error_code(failure), attempt)
        error.message += " (\(String(cString: rd_kafka_error_string(failure))))"
        if rd_kafka_error_is_fatal(failure) != 0 { end = error }
        throw error
    }

    // MARK: records

    /// The position in an append from which librdkafka has not been given the records yet.
    private struct Rest {
        var record = 0
        var byte = 0
        var unpacked: RecordSet?
    }

    /// About how many bytes of a partition librdkafka puts into one request, and how many it adds to each record.
    private static let (requestBytes, recordOverhead) = (950_000, 14)

    /// Passes records of one append to librdkafka while there is `room` for their bytes.
    private func enqueue(_ append: KafkaAppend, _ number: Int, _ rest: inout Rest, _ room: inout Int) throws(LogError) {
        guard room > 0 else { return }
        if topics[append.topic] == nil { topics[append.topic] = rd_kafka_topic_new(client.pointer, append.topic, nil) }
        guard let topic = topics[append.topic] else {
            throw client.error(rd_kafka_last_error(), "cannot append to \(append.topic)")
        }
        let partition = append.partition.map(Int32.init) ?? RD_KAFKA_PARTITION_UA
        var records: RecordSet = rest.unpacked ?? append.records
        if rest.unpacked == nil, let packed = append.packed { records = try packed.unpacked() }
        defer { rest.unpacked = rest.record < records.count ? records : nil }
        var messages: [rd_kafka_message_t] = []
        messages.reserveCapacity(min(records.count, Self.messagesAtOnce))
        records.bytes.withUnsafeBytes { bytes in
            // librdkafka needs a pointer even for an empty value.
            let nothing = UnsafeMutableRawPointer(bitPattern: 1)
            var position = rest.byte
            func take(_ length: Int32) -> UnsafeMutableRawPointer? {
                guard length > 0 else { return length < 0 ? nil : nothing }
                defer { position += Int(length) }
                return bytes.baseAddress.map { UnsafeMutableRawPointer(mutating: $0) + position }
            }
            for length in records.lengths[rest.record...] {
                guard room > 0 else { break }
                room -= Int(length.key) + Int(length.value) + Self.recordOverhead
                rest.record += 1
                var message = rd_kafka_message_t()
                message.key = take(length.key)
                message.key_len = Int(max(0, length.key))
                message.payload = take(length.value)
                message.len = Int(max(0, length.value))
                message._private = UnsafeMutableRawPointer(bitPattern: number + 1)
                if let envelope: KafkaEnvelope = append.envelope(ofRecord: rest.record - 1, in: records) {
                    message.partition = partition
                    message.rkt = topic
                    room -= append.orderedAt == nil ? 0 : OrderHeader.bytesMax
                    send(message, in: envelope, number)
                    continue
                }
                messages.append(message)
                if messages.count == Self.messagesAtOnce { send(&messages, topic, partition, number) }
            }
            rest.byte = position
            send(&messages, topic, partition, number)
        }
    }

    private static let messagesAtOnce = 8192
    /// How many records may be on their way.
    static let messagesMax = 1_000_000

    private func send(
        _ messages: inout [rd_kafka_message_t], _ topic: OpaquePointer, _ partition: Int32, _ number: Int
    ) {
        guard !messages.isEmpty, deliveries.failures[number] == nil else { return }
        // librdkafka's queue is limited. Acknowledged records make room.
        let deadline = ContinuousClock.now + .milliseconds(Self.flushMilliseconds)
        while rd_kafka_outq_len(client.pointer) > Self.messagesMax / 2, ContinuousClock.now < deadline {
            rd_kafka_poll(client.pointer, 10)
        }
        let sent = rd_kafka_produce_batch(
            topic, partition, Int32(RD_KAFKA_MSG_F_COPY), &messages, Int32(messages.count))
        if sent < messages.count, let refused = messages.first(where: { $0.err != RD_KAFKA_RESP_ERR_NO_ERROR }) {
            deliveries.fail(number, refused.err)
        }
        messages.removeAll(keepingCapacity: true)
    }

    /// Sends a single record with its envelope, because librdkafka's call for batches takes neither times nor headers.
    private func send(_ message: rd_kafka_message_t, in envelope: KafkaEnvelope, _ number: Int) {
        guard deliveries.failures[number] == nil else { return }
        let headers: OpaquePointer? = envelope.headers.isEmpty ? nil : rd_kafka_headers_new(envelope.headers.count)
        for header in envelope.headers {
            rd_kafka_header_add(headers, header.name, -1, header.value, header.value?.count ?? 0)
        }
        let failure: OpaquePointer? = withUnsafeTemporaryAllocation(of: rd_kafka_vu_t.self, capacity: 8) { fields in
            fields[0] = .init(vtype: RD_KAFKA_VTYPE_RKT, u: .init(rkt: message.rkt))
            fields[1] = .init(
                vtype: RD_KAFKA_VTYPE_PARTITION, u: .init(i32: envelope.partition.map(Int32.init) ?? message.partition))
            fields[2] = .init(vtype: RD_KAFKA_VTYPE_MSGFLAGS, u: .init(i: Int32(RD_KAFKA_MSG_F_COPY)))
            fields[3] = .init(vtype: RD_KAFKA_VTYPE_KEY, u: .init(mem: .init(ptr: message.key, size: message.key_len)))
            fields[4] = .init(
                vtype: RD_KAFKA_VTYPE_VALUE, u: .init(mem: .init(ptr: message.payload, size: message.len)))
            fields[5] = .init(vtype: RD_KAFKA_VTYPE_OPAQUE, u: .init(ptr: message._private))
            fields[6] = .init(vtype: RD_KAFKA_VTYPE_TIMESTAMP, u: .init(i64: (envelope.time ?? 0) / 1000))
            fields[7] = .init(vtype: RD_KAFKA_VTYPE_HEADERS, u: .init(headers: headers))
            return rd_kafka_produceva(client.pointer, fields.baseAddress, headers == nil ? 7 : 8)
        }
        guard let failure else { return }
        deliveries.fail(number, rd_kafka_error_code(failure))
        rd_kafka_error_destroy(failure)
        if let headers { rd_kafka_headers_destroy(headers) }
    }

    /// Waits for the reports about all records. Records without a report by then are given up.
    private func flush(within milliseconds: Int32 = KafkaTransactions.flushMilliseconds) {
        guard rd_kafka_flush(client.pointer, milliseconds) != RD_KAFKA_RESP_ERR_NO_ERROR else { return }
        // librdkafka's threads may be looking up a broker's name. Nothing here waits for that.
        rd_kafka_purge(
            client.pointer, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT | RD_KAFKA_PURGE_F_NON_BLOCKING)
        rd_kafka_flush(client.pointer, Self.purgeMilliseconds)
        deliveries.giveUp()
        // The reports about the abandoned records may still come, and the next append would take them for its own.
        // Brokers would also miss those records' sequence numbers. So this producer must not be used again.
        end = LogError(.busy, "Kafka: a producer has given up records that no broker took in time")
    }
}
