internal import CRdkafka
internal import Synchronization

/// Lets callers read any Kafka partition from any offset, although librdkafka only streams a partition forward and
/// fetches ahead. Starting a new stream for each read would be slow, so this class keeps a pool of open streams
/// (``KafkaCursor``). If a cursor is already at the wanted offset, the read continues with that cursor, and uses the
/// records that it has fetched ahead. Idle cursors are stopped.
///
/// A consumer has one cursor for each partition, so several readers of a partition need several consumers. ``KafkaLog``
/// and ``KafkaTopicReader`` each have such a pool.
final class KafkaReaders: Sendable {
    private struct Position {
        var partition: TopicPartition
        var consumer: Int
        /// nil while the cursor is being created or ended.
        var cursor: KafkaCursor?
        var isBusy: Bool
        var since: ContinuousClock.Instant
    }

    private struct State {
        var consumers: [KafkaConsumer] = []
        var places: [Int: Position] = [:]
        var next = 0
        var waiters: [CheckedContinuation<Void, Never>] = []
        var isClosed = false
    }

    private let state = Mutex(State())
    private let settings: KafkaSettings
    /// How many cursors there may be while some of them are unused.
    private let cursorsMax: Int
    /// How long a read waits for records that are known to exist.
    private let timeout: Duration
    /// Whether brokers gather the records for cursors that keep on reading.
    private let gathers: Bool

    /// How many readers of one partition may run at a time. Further ones wait.
    private static let consumersMax = 4
    /// A cursor that nobody has used for this long stops reading ahead.
    private static let idle = Duration.milliseconds(300)
    /// The idle time for a cursor that is not at its partition's end. Such a cursor asks the brokers for nothing once
    /// its queue is full, and its reader may only be waiting for another partition.
    private static let idleBehind = Duration.seconds(10)
    /// How long a fetch waits for records. A new cursor waits for the fetch that is under way.
    private static let wait: Duration = .milliseconds(20)

    /// - Parameter aheadBytes: how many bytes all cursors together may read ahead.
    init(_ settings: KafkaSettings, aheadBytes: Int, timeout: Duration = .seconds(5), gathers: Bool = false) {
        self.gathers = gathers
        self.settings = settings
        self.timeout = timeout
        cursorsMax = max(1, aheadBytes / (KafkaConsumer.aheadBytes + KafkaConsumer.requestBytes))
    }

    var isClosed: Bool { state.withLock { $0.isClosed } }

    /// Passes the records from `offset` on to `each`, about `bytesMax` bytes of them. Returns how far the partition was
    /// read. The partition must end behind `offset`.
    func read(
        _ partition: TopicPartition, from offset: Int64, bytesMax: Int,
        _ each: (UnsafePointer<rd_kafka_message_t>) -> Void
    ) async throws(LogError) -> Int64 {
        let lease = try await borrow(partition, from: offset)
        var (progress, position) = (KafkaCursor.Progress.end, offset)
        do throws(LogError) {
            // The cursor may report an end of the partition that it found before the last records arrived. Read on
            // then.
            while progress == .end && position == offset || progress == .markers && lease.cursor.isBehind {
                progress = try await lease.cursor.take(bytesMax: max(1, bytesMax), atMost: timeout, each)
                position = lease.cursor.position
            }
        } catch {
            await giveBack(lease, isBroken: true)
            guard error.code == .offsetOutOfRange, lease.cursor.truncation == nil else { throw error }
            throw try await isOutOfRange(position, partition) ? error : LogError(.busy, error.message)
        }
        // A slow broker may still be reading. Its answer then is for the next try, which takes the same cursor.
        await giveBack(lease, isBroken: false)
        if case .nothing = progress {
            throw LogError(.busy, "Kafka: nothing of \(partition) came from offset \(offset) on in \(timeout)")
        }
        return position
    }

    /// Checks whether the offset is really outside the partition. A broker that has lost the lead reports the same
    /// error.
    private func isOutOfRange(_ offset: Int64, _ partition: TopicPartition) async throws(LogError) -> Bool {
        let metadataClient = try KafkaConsumer(settings)
        if try await metadataClient.offsets([partition], at: .earliest)[partition] ?? 0 > offset { return true }
        return try await metadataClient.ends([partition], reached: [partition: offset])[partition] ?? 0 < offset
    }

    /// A cursor that is borrowed for one read. Return it with ``giveBack(_:isBroken:)``.
    private struct Lease {
        var number: Int
        var cursor: KafkaCursor
    }

    private enum Choice {
        case use(Lease)
        /// Start a cursor in this slot, after the slot's old cursor has ended.
        case begin(Int, KafkaConsumer, after: KafkaCursor?)
        /// End an unused cursor to make room.
        case drop(Int, KafkaConsumer, KafkaCursor)
        case addConsumer, wait, closed
    }

    private func borrow(_ partition: TopicPartition, from offset: Int64) async throws(LogError) -> Lease {
        while true {
            switch choose(partition, offset) {
            case .closed: throw LogError(.closed, "the log is closed")
            case .use(let lease): return lease
            case .addConsumer:
                let consumer = try KafkaConsumer(settings, wait: Self.wait)
                let isWanted = state.withLock { state in
                    guard state.consumers.count < Self.consumersMax, !state.isClosed else { return false }
                    state.consumers.append(consumer)
                    return true
                }
                if !isWanted { await consumer.close() }
            case .drop(let number, let consumer, let cursor):
                await consumer.end(cursor)
                release(number, isBroken: true)
            case .begin(let number, let consumer, let old):
                do throws(LogError) {
                    if gathers { consumer.fetch(within: Self.wait, gather: false) }
                    if let old { await consumer.end(old) }
                    let cursor = try await consumer.cursor(partition.topic, partition.partition, from: offset)
                    state.withLock { $0.places[number]?.cursor = cursor }
                    return Lease(number: number, cursor: cursor)
                } catch {
                    release(number, isBroken: true)
                    throw error
                }
            case .wait:
                await withCheckedContinuation { continuation in
                    let mustWait = state.withLock { state in
                        let isFull =
                            state.places.values.count { $0.partition == partition && $0.isBusy }
                            >= Self.consumersMax
                        if isFull, !state.isClosed { state.waiters.append(continuation) }
                        return isFull && !state.isClosed
                    }
                    if !mustWait { continuation.resume() }
                }
            }
        }
    }

    private func choose(_ partition: TopicPartition, _ offset: Int64) -> Choice {
        state.withLock { state in
            if state.isClosed { return .closed }
            let own = state.places.filter { $0.value.partition == partition }
            if let (number, place) = own.first(where: { !$0.value.isBusy && $0.value.cursor?.position == offset }),
                let cursor = place.cursor
            {
                state.places[number]?.isBusy = true
                if gathers { state.consumers[place.consumer].fetch(within: Self.wait, gather: true) }
                return .use(Lease(number: number, cursor: cursor))
            }
            if state.places.count >= cursorsMax,
                let (number, place) = state.places.filter({ !$0.value.isBusy }).min(by: {
                    $0.value.since < $1.value.since
                }), let cursor = place.cursor
            {
                state.places[number]?.isBusy = true
                state.places[number]?.cursor = nil
                return .drop(number, state.consumers[place.consumer], cursor)
            }
            let taken = Set(own.values.map(\.consumer))
            if let free = state.consumers.indices.first(where: { !taken.contains($0) }) {
                state.next += 1
                state.places[state.next] = Position(
                    partition: partition, consumer: free, cursor: nil, isBusy: true, since: .now)
                return .begin(state.next, state.consumers[free], after: nil)
            }
            let idle = own.filter { !$0.value.isBusy }.min { $0.value.since < $1.value.since }
            // A cursor that was just used may belong to a reader that will come back.
            if state.consumers.count < Self.consumersMax, idle.map({ .now - $0.value.since < Self.idle }) ?? true {
                return .addConsumer
            }
            guard let (number, place) = idle else { return .wait }
            state.places[number]?.isBusy = true
            state.places[number]?.cursor = nil
            return .begin(number, state.consumers[place.consumer], after: place.cursor)
        }
    }

    private func giveBack(_ lease: Lease, isBroken: Bool) async {
        if isBroken {
            let consumer = state.withLock { state in
                state.places[lease.number].map { state.consumers[$0.consumer] }
            }
            await consumer?.end(lease.cursor)
        }
        release(lease.number, isBroken: isBroken)
    }

    private func release(_ number: Int, isBroken: Bool) {
        let waiters = state.withLock { state in
            if isBroken {
                state.places[number] = nil
            } else {
                state.places[number]?.isBusy = false
                state.places[number]?.since = .now
            }
            defer { state.waiters = [] }
            return state.waiters
        }
        for waiter in waiters { waiter.resume() }
    }

    /// Stops unused cursors, on a thread that may block.
    func stopIdle() {
        let idle = state.withLock { state in
            let idle = state.places.filter { _, place in
                !place.isBusy && .now - place.since >= (place.cursor?.isBehind == true ? Self.idleBehind : Self.idle)
            }
            for number in idle.keys { state.places[number]?.isBusy = true }
            return idle
        }
        for (number, place) in idle {
            place.cursor?.stop()
            release(number, isBroken: true)
        }
    }

    func close() async {
        let (consumers, waiters) = state.withLock { state in
            state.isClosed = true
            defer { (state.waiters, state.places) = ([], [:]) }
            return (state.consumers, state.waiters)
        }
        for waiter in waiters { waiter.resume() }
        for consumer in consumers { await consumer.close() }
    }
}
