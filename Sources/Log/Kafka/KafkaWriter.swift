internal import Synchronization

/// Appends records to a log in Kafka, so that each append is stored completely or not at all. A writer has an id, and
/// opening a newer writer with the same id *fences* this one: its appends fail from then on.
///
/// Appends that wait at the same time share one transaction, so one bad append aborts the others. A ``KafkaProducer``
/// cannot be used again after an abort, so the writer creates another producer and retries the innocent appends. It
/// also runs appends with the same idempotency key one after the other. The end of the file has the two helpers that
/// append without a transaction.
final class KafkaWriter: LogWriter {
    let id: String
    let epoch: Int64
    private let log: KafkaLog
    private let state: Mutex<State>

    private struct State {
        var producer: KafkaProducer?
        var isOpening = false
        var waiters: [CheckedContinuation<Result<KafkaProducer, LogError>?, Never>] = []
        var end: LogError?
        /// The idempotency keys of the appends that are under way.
        var keys: Set<[String]> = []
        /// The topics that the producer has written, and their incarnations then.
        var written: [String: Int] = [:]
        /// How many appends have been handed to producers and have not ended.
        var running: Int = 0
        /// A producer that is being replaced. It finishes its appends before the next one fences it.
        var former: KafkaProducer?
    }

    /// How often one append is tried. Each earlier try was given up because of another append.
    private static let triesMax = 20

    /// A producer keeps each topic that it has written, also a deleted one. After so many, it is replaced.
    private static let topicsMax: Int = 10_000

    init(log: KafkaLog, id: String, epoch: Int64, producer: KafkaProducer) {
        self.log = log
        self.id = id
        self.epoch = epoch
        state = Mutex(State(producer: producer))
    }

    private enum Action {
        case use(KafkaProducer)
        case open, wait
    }

    private func producer() async throws(LogError) -> KafkaProducer {
        while true {
            let action: Result<Action, LogError> = state.withLock { state in
                if let end = state.end { return .failure(end) }
                if let producer = state.producer, !producer.isSpent { return .success(.use(producer)) }
                if state.isOpening { return .success(.wait) }
                (state.isOpening, state.producer) = (true, nil)
                return .success(.open)
            }
            switch try action.get() {
            case .use(let producer): return producer
            case .open:
                let result = await reopen()
                let waiters = state.withLock { state in
                    state.isOpening = false
                    switch result {
                    case .success(let producer): state.producer = producer
                    case .failure(let error): if error.code == .fenced { state.end = error }
                    }
                    defer { state.waiters = [] }
                    return state.waiters
                }
                // The waiters share a failure too. If each tried in turn, the last would wait for all the time-outs.
                for waiter in waiters { waiter.resume(returning: result) }
                return try result.get()
            case .wait:
                let result: Result<KafkaProducer, LogError>? = await withCheckedContinuation { continuation in
                    let isOver = state.withLock { state in
                        if state.isOpening { state.waiters.append(continuation) }
                        return !state.isOpening
                    }
                    if isOver { continuation.resume(returning: nil) }
                }
                if let result { return try result.get() }
            }
        }
    }

    /// Replaces the producer if a topic was made again since the producer wrote to it, or if it has written too many
    /// topics. A producer numbers its records in each partition, and a new topic with the same name would refuse these
    /// numbers.
    private func replaceProducer(ifNeededFor appends: [PartitionAppend]) {
        let incarnations: [String: Int] = Dictionary(
            appends.map { ($0.partition.topic, log.incarnation(of: $0.partition.topic)) }
        ) {
            $1
        }
        state.withLock { state in
            var isStale: Bool = state.written.count >= Self.topicsMax
            for (topic, incarnation) in incarnations where state.written[topic, default: incarnation] != incarnation {
                isStale = true
            }
            if isStale { state.written = [:] }
            if isStale, let producer: KafkaProducer = state.producer.take() { state.former = producer }
            for (topic, incarnation) in incarnations { state.written[topic] = incarnation }
        }
    }

    private func run(
        _ records: [KafkaAppend], on producer: KafkaProducer,
        following: @escaping @Sendable ([KafkaAppendOffsets]) throws(LogError) -> [KafkaAppend]
    ) async throws(LogError) -> [KafkaAppendOffsets] {
        state.withLock { $0.running += 1 }
        defer { state.withLock { $0.running -= 1 } }
        return try await producer.append(records, following: following)
    }

    private func reopen() async -> Result<KafkaProducer, LogError> {
        do throws(LogError) {
            while state.withLock({ $0.former != nil && $0.running > 0 }) {
                try await KafkaConsumer.pause(.milliseconds(2))
            }
            state.withLock { $0.former = nil }
            return .success(try await log.register(id, epoch: epoch).producer)
        } catch {
            return .failure(error)
        }
    }

    /// Appends with the same idempotency key run one after the other. In one transaction, they would abort each other
    /// and all other appends of that transaction.
    func append(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
        guard let idempotency else { return try await write(appends, idempotency: nil) }
        let key = [idempotency.topic, idempotency.key]
        let deadline = ContinuousClock.now + .milliseconds(KafkaConsumer.answerMilliseconds)
        var hasWaited = false
        while !state.withLock({ $0.keys.insert(key).inserted }) {
            guard .now < deadline else {
                throw LogError(.busy, "another append with the same idempotency key is still running")
            }
            try await KafkaConsumer.pause(.milliseconds(5))
            hasWaited = true
        }
        defer { state.withLock { _ = $0.keys.remove(key) } }
        if hasWaited { try await checkIsFree(idempotency) }
        return try await write(appends, idempotency: idempotency)
    }

    /// Throws if an append with this key has been committed. The look-up also forgets the claims that aborted
    /// transactions have left for the key. Such a claim would abort the next transaction that has the key.
    private func checkIsFree(_ idempotency: Idempotency) async throws(LogError) {
        guard try await log.storedAnswer(topic: idempotency.topic, key: idempotency.key) != nil else { return }
        throw LogError(.idempotencyConflict, "idempotency key \"\(idempotency.key)\" is in use")
    }

    private func write(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
        for append in appends { try await log.check(append.partition) }
        if let idempotency, idempotency.key.utf8.count > KafkaLog.keyBytesMax {
            throw LogError(
                .nameInvalid,
                "an idempotency key of \(idempotency.key.utf8.count) bytes; the limit is \(KafkaLog.keyBytesMax)")
        }
        var records = appends.map { append in
            let partition = log.kafka(append.partition)
            var records = KafkaAppend(topic: partition.topic, partition: partition.partition, records: append.records)
            records.packed = append.packed
            records.parsed = append.parsed
            records.orderedAt = append.orderedAt
            return records
        }
        let claim = idempotency.map { log.claim($0, count: appends.count) }
        if let claim { records.append(claim.append) }
        let ends = log.highestEnds(appends.map(\.partition))
        let following: @Sendable ([KafkaAppendOffsets]) throws(LogError) -> [KafkaAppend] = {
            [log] (places) throws(LogError) in
            // If the new records lie below a known end, the topic has lost records, and nobody would ever read the new
            // ones.
            for (append, place) in zip(appends, places) where !place.runs.isEmpty {
                try log.check(append.partition, endsAt: place.first, before: ends)
            }
            return try claim?.following(places) ?? []
        }
        replaceProducer(ifNeededFor: appends)
        var tries = 0
        while true {
            tries += 1
            let producer = try await producer()
            if tries > 1, let idempotency { try await checkIsFree(idempotency) }
            do throws(LogError) {
                let places = try await run(records, on: producer, following: following)

                await log.trimUnneeded(appends, places)
                return AppendResult(appends: Array(places.prefix(appends.count)))
            } catch {
                guard tries < Self.triesMax else { throw error }
                switch error.code {
                case .fenced: continue
                case .idempotencyConflict:
                    guard let idempotency,
                        try await log.storedAnswer(topic: idempotency.topic, key: idempotency.key) == nil
                    else { throw error }
                default: throw error
                }
            }
        }
    }
}

/// Appends records outside a transaction.
struct KafkaAppender: LogWriter {
    let log: KafkaLog
    let id: String
    var epoch: Int64 { 0 }

    func append(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
        precondition(appends.count == 1 && idempotency == nil, "an appender's append has one partition and no key")
        return try await log.appendPlain(appends[0])
    }
}

extension AppendResult {
    init(appends places: [KafkaAppendOffsets]) {
        self.init(
            firstOffsets: places.map(\.first), appendTime: places.map(\.time).max() ?? 0,
            runs: places.contains { $0.runs.count > 1 } ? places.map(\.runs) : [])
    }
}

/// The producer of records outside a transaction. When it is spent, another one replaces it.
final class KafkaPlainProducer: Sendable {
    private let settings: KafkaSettings
    private let current = Mutex<KafkaProducer?>(nil)

    init(_ settings: KafkaSettings) { self.settings = settings }

    private func producer() throws(LogError) -> KafkaProducer {
        try current.withLock { (current) throws(LogError) in
            if let current, !current.isSpent { return current }
            let producer = try KafkaProducer(settings)
            current = producer
            return producer
        }
    }

    func append(_ appends: [KafkaAppend]) async throws(LogError) -> [KafkaAppendOffsets] {
        try await producer().append(appends)
    }

    /// Appends and blocks until the result is known. Only a thread that may block can call this.
    func appendWaiting(_ appends: [KafkaAppend]) throws(LogError) -> [KafkaAppendOffsets] {
        try producer().appendWaiting(appends)
    }

    /// Appends without reporting the result.
    func send(_ append: KafkaAppend) {
        do throws(LogError) {
            try producer().send(append)
        } catch {
            // Readers also find the record without the notice, a little later.
            return
        }
    }

    func close() async { await current.withLock { $0 }?.close() }
}
