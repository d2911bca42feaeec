internal import Actors
internal import Log
internal import Logging
internal import Synchronization

// Tells administrators when the log has a problem, such as a full disk. `WatchedLog` wraps the log and reports the
// result of each call to `LogHealth`, whose verdict the status shows.

/// A problem with the log.
package struct LogTrouble: Sendable, Hashable, Codable {
    package enum Kind: String, Sendable, Hashable, Codable, CaseIterable {
        /// There is no space left, or the quota is used up.
        case diskFull
        /// Another process holds the write lock, or too many calls are waiting.
        case busy
        /// The storage cannot be reached, fails or is damaged.
        case storage

        /// The problem in words, for administrators.
        package var text: String {
            switch self {
            case .diskFull: "the log's disk is full, so it takes no records"
            case .busy: "the log is held up or out of reach, so it takes no records"
            case .storage: "the log's storage has a fault"
            }
        }

        init?(_ code: LogError.Code) {
            switch code {
            case .diskFull: self = .diskFull
            case .busy: self = .busy
            case .storage, .indefinite, .corrupt: self = .storage
            default: return nil
            }
        }
    }

    package var kind: Kind
    /// The message of the first error that showed the problem.
    package var message: String
    /// When the problem began, in microseconds since 1970.
    package var since: Int64
}

/// Tracks whether the log works, from the results of the node's ordinary calls, which ``WatchedLog`` reports here. The
/// status shows ``trouble``. A problem is logged once when it begins and once when it is over, not at each failed call.
final class LogHealth: Sendable {
    /// Reads and writes are tracked separately, because one can work while the other fails.
    enum Side: Int {
        case writing, reading
    }

    private struct State {
        var troubles: [LogTrouble?] = [nil, nil]
        /// When each side last failed, in nanoseconds of the monotonic clock.
        var failures: [Int64] = [0, 0]
        /// The time of the newest record that was appended here, in microseconds since 1970.
        var newestTime: Int64?
    }

    /// A problem is over when a call succeeds this many nanoseconds after the last failure. So it lasts while only some
    /// calls succeed.
    private static let quiet: Int64 = 2_000_000_000

    private let state = Mutex(State())
    private let logger: Logger

    init(_ logger: Logger) { self.logger = logger }

    var trouble: LogTrouble? { state.withLock { $0.troubles[0] ?? $0.troubles[1] } }

    /// How many microseconds the newest record's time is ahead of this node's clock. No later record gets an earlier
    /// time.
    var timeAhead: Int64 { state.withLock { $0.newestTime }.map { $0 - WallClock.microseconds } ?? 0 }

    func appended(at time: Int64) { state.withLock { $0.newestTime = time } }

    func worked(_ side: Side) {
        let now = MonotonicClock.nanoseconds
        let over = state.withLock { state -> LogTrouble? in
            guard let trouble = state.troubles[side.rawValue], now - state.failures[side.rawValue] >= Self.quiet else {
                return nil
            }
            state.troubles[side.rawValue] = nil
            return trouble
        }
        guard let over else { return }
        let seconds = (WallClock.microseconds - over.since) / 1_000_000
        logger.notice("the log works again", metadata: ["trouble": "\(over.kind)", "seconds": "\(seconds)"])
    }

    func failed(_ side: Side, _ error: LogError) {
        guard let kind = LogTrouble.Kind(error.code) else { return }
        let (time, now) = (WallClock.microseconds, MonotonicClock.nanoseconds)
        let isChange = state.withLock { state in
            let known = state.troubles[side.rawValue]
            state.failures[side.rawValue] = now
            if known?.kind == kind { return false }
            state.troubles[side.rawValue] = LogTrouble(kind: kind, message: error.message, since: known?.since ?? time)
            return true
        }
        if isChange { logger.warning("\(kind.text)", metadata: ["error": "\(error.description)"]) }
    }
}

/// A log that reports the results of its calls to a ``LogHealth``.
struct WatchedLog: EventLog {
    let log: any EventLog
    let health: LogHealth

    fileprivate func watching<Value: Sendable>(
        _ side: LogHealth.Side, _ body: () async throws(LogError) -> Value
    ) async throws(LogError) -> Value {
        do throws(LogError) {
            let value = try await body()
            health.worked(side)
            return value
        } catch {
            health.failed(side, error)
            throw error
        }
    }

    var topicBytesMax: Int { log.topicBytesMax }
    var recordBytesMax: Int? { log.recordBytesMax }
    var needsOrderTimes: Bool { log.needsOrderTimes }

    func createTopic(_ name: String, _ configuration: TopicConfiguration) async throws(LogError) {
        try await watching(.writing) { () async throws(LogError) in try await log.createTopic(name, configuration) }
    }

    func deleteTopic(_ name: String) async throws(LogError) {
        try await watching(.writing) { () async throws(LogError) in try await log.deleteTopic(name) }
    }

    func topics() async throws(LogError) -> [TopicDescription] {
        try await watching(.reading) { () async throws(LogError) in try await log.topics() }
    }

    func openWriter(_ id: String) async throws(LogError) -> any LogWriter {
        let writer = try await watching(.writing) { () async throws(LogError) in try await log.openWriter(id) }
        return WatchedWriter(writer: writer, log: self)
    }

    func openAppender(_ id: String) async throws(LogError) -> any LogWriter {
        let writer = try await watching(.writing) { () async throws(LogError) in try await log.openAppender(id) }
        return WatchedWriter(writer: writer, log: self)
    }

    func release(writers prefix: String, except living: Set<String>) async throws(LogError) {
        try await watching(.writing) { () async throws(LogError) in
            try await log.release(writers: prefix, except: living)
        }
    }

    func cut(
        _ wanted: [TopicPartition: Int64], after previous: [TopicPartition: Int64], ends: [TopicPartition: Int64],
        limited: Set<TopicPartition>
    ) async throws(LogError) -> [TopicPartition: Int64] {
        try await watching(.reading) { () async throws(LogError) in
            try await log.cut(wanted, after: previous, ends: ends, limited: limited)
        }
    }

    func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError) -> [RecordBatch] {
        try await watching(.reading) { () async throws(LogError) in
            try await log.read(partition, from: offset, bytesMax: bytesMax)
        }
    }

    func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds] {
        try await watching(.reading) { () async throws(LogError) in try await log.bounds(partitions) }
    }

    func ends(since mark: AppendCursor) async throws(LogError) -> (ends: [TopicPartition: Int64]?, mark: AppendCursor) {
        try await watching(.reading) { () async throws(LogError) in try await log.ends(since: mark) }
    }

    func confirmEnd(of partition: TopicPartition) async throws(LogError) {
        try await watching(.reading) { () async throws(LogError) in try await log.confirmEnd(of: partition) }
    }

    func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64 {
        try await watching(.reading) { () async throws(LogError) in try await log.offset(partition, atOrAfter: time) }
    }

    func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError) {
        try await watching(.writing) { () async throws(LogError) in try await log.trim(partition, below: offset) }
    }

    func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer? {
        try await watching(.reading) { () async throws(LogError) in try await log.storedAnswer(topic: topic, key: key) }
    }

    func checkRoom() async throws(LogError) {
        do throws(LogError) {
            try await log.checkRoom()
        } catch {
            health.failed(.writing, error)
            throw error
        }
        // Free space ends only a problem of a full disk, and says nothing about other problems.
        if health.trouble?.kind == .diskFull { health.worked(.writing) }
    }

    func lendRoom(toSnapshotsIn folder: String?) async { await log.lendRoom(toSnapshotsIn: folder) }

    var recentBatches: RecentBatches? { log.recentBatches }

    func note(ends: [TopicPartition: Int64]) { log.note(ends: ends) }

    func changes() -> AsyncStream<Void> { log.changes() }

    func close() async { await log.close() }
}

extension NodeContext {
    /// Asks the log once a second whether it has room. Dataprism's own writes would not
    /// show a full disk, because they use the reserve.
    func checkRoom() async -> Wake {
        do throws(LogError) {
            try await log.checkRoom()
        } catch {
            logger.debug("the log has no free space", metadata: ["error": "\(error.description)"])
        }
        return .after(.seconds(1))
    }
}

private struct WatchedWriter: LogWriter {
    let writer: any LogWriter
    let log: WatchedLog

    var id: String { writer.id }
    var epoch: Int64 { writer.epoch }

    func offer(_ offer: AppendOffer) { writer.offer(offer) }

    func append(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
        let result = try await log.watching(.writing) { () async throws(LogError) in
            try await writer.append(appends, idempotency: idempotency)
        }
        log.health.appended(at: result.appendTime)
        return result
    }
}
