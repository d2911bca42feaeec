package import Dataflow
package import Log
package import Reading
internal import Synchronization

/// The interface through which a connector's code appends the records that it has read from an external system (the
/// *other side*) to the log, and reports its status.
///
/// The input of a ``SplitSource`` consists of *splits*, such as files, which several *tasks* read in parallel. Each
/// task has one instance of this class. A split's *position* says how far it has been read, and is stored atomically
/// with the records, so that a restart neither loses nor repeats any.
///
/// The source finds its splits with `owns`, and reads where they stand with ``positions()``. It then puts records and
/// their new positions into a ``TaskBatch``, and calls ``append(_:)`` or ``submit(_:synced:)``. A background task joins
/// waiting batches into appends, so the source can read on while the log syncs.
///
/// Batches reach the log in order, and each is atomic. After a failed append, no later batch is appended. When the task
/// starts on another node, this writer is *fenced* (the log refuses its appends), so the positions always match the
/// records in the log.
package final class SourceTask: Sendable {
    /// The task's number, from 0.
    package let index: Int
    /// How many tasks the source has. When that changes, all end before any begins.
    package let count: Int
    /// Sixteen hexadecimal digits for names on the other side, such as a slot's. No other source of any cluster has
    /// them. They stay until the last table of the group is dropped.
    package let token: String
    /// The tables of the group, in order of their topics. Most sources have one.
    package let tables: [FedTable]

    let writer: any LogWriter
    let stored: PositionLog
    let host: SourceHost
    private let schemas: LiveSchemas
    /// The topics in Kafka whose records must keep the order of a database's commits.
    private let orderedTopics: Set<String>
    private let state: Mutex<State> = Mutex(State())
    private let placements: Mutex<[String: KeyPlacement]> = Mutex([:])
    /// Notified when something was submitted.
    private let signal = AsyncSignal()
    /// Notified when the submitted batches must be appended without waiting for more.
    private let urgency = AsyncSignal()

    /// Records on their way to the log.
    private struct Pending {
        var appends: [PartitionAppend] = []
        var positions: [String: [UInt8]?] = [:]
        /// The records and bytes, by topic.
        var counts: [String: SourceMeter.Count] = [:]
        var size: Int = 0
        var synced: [@Sendable () -> Void] = []
        var waiters: [CheckedContinuation<ConnectorError?, Never>] = []
        /// The external position that waiting queries are told once these records are in the log.
        var report: SourceProgress.Report?

        var mayWait: Bool { waiters.isEmpty && size < SourceTask.gatheredBytesMax }
    }

    private struct State {
        var pending: Pending = Pending()
        /// After a failed append, no later one may follow.
        var failure: ConnectorError?
        /// The offset of this task's last record among the positions.
        var last: Int64 = -1
        var batching = Batching()
        /// When records last went to the log, in nanoseconds.
        var appendedAt: Int64 = 0
        /// Whether the source lets its records wait before it submits them.
        var gathersItself: Bool = false
        /// Whether an append is under way, and what readers are told after it.
        var isWriting: Bool = false
        var reportAfterWrite: SourceProgress.Report?
        /// The last ``PartitionAppend/orderedAt``. nil until it was read from the positions.
        var orderedAt: Int64?
    }

    /// The name of the position with the last ``PartitionAppend/orderedAt``. The next task may run where the clock is
    /// behind.
    private static let orderName: String = "ordered at"
    /// The least distance between two such times, in microseconds. A look-up join gives the rows of a table's copy
    /// times within that gap.
    private static let orderStep: Int64 = 1000

    /// Batches stop waiting for more at this size. A larger append costs more for its bytes than for its sync.
    private static let gatheredBytesMax: Int = 256 << 10
    /// ``submit(_:synced:)`` waits when this many bytes are waiting for the log.
    private static let pendingBytesMax: Int = 8 << 20

    init(
        index: Int, count: Int, token: String, tables: [FedTable], writer: any LogWriter, stored: PositionLog,
        host: SourceHost, schemas: LiveSchemas = LiveSchemas()
    ) {
        (self.index, self.count, self.token, self.tables) = (index, count, token, tables)
        (self.writer, self.stored, self.host, self.schemas) = (writer, stored, host, schemas)
        orderedTopics = host.log.needsOrderTimes ? Set(tables.filter(\.schema.hasCommitOrder).map(\.schema.topic)) : []
    }

    /// For a connector that copies tables: their newest columns, by topic. Empty if nothing has changed after this
    /// version, which is 0 for ``tables``. Keys and options stay the same.
    package func schemas(after version: inout Int) -> [String: TableSchema] { schemas.take(after: &version) }

    // MARK: Splits

    /// Whether this task reads the split with this number. Numbers from 0 are spread evenly.
    package func owns(_ split: Int) -> Bool { split % count == index }

    /// Whether this task reads the split with this name.
    package func owns(_ split: String) -> Bool { Origin(name: split).partition(among: count) == index }

    /// The positions of all splits, also those of other tasks, as the log has them now. Batches that were submitted
    /// and are not synced yet may be missing. A call reads only what is new.
    package func positions() async throws(ConnectorError) -> [String: [UInt8]] {
        try await stored.read(beyond: state.withLock { $0.last })
        return await stored.positions
    }

    package func removePositions(where isRemoved: (String) -> Bool = { _ in true }) async throws(ConnectorError) {
        var batch: TaskBatch = TaskBatch()
        for name in try await positions().keys where isRemoved(name) { batch.set(name, to: nil) }
        try await append(batch)
    }

    /// Announces the origins (ordered inputs, such as files) that the source knows at first, once in the table's life.
    /// Otherwise the event times of the first origin that is read would make the records of the others late. Every task
    /// calls it before its first record, and it returns when the announcements are in the log. Each origin then holds
    /// back the table's watermark until it is marked as idle or ended.
    ///
    /// - Parameter partitions: the partition of each origin. With nil, each origin chooses its partition itself.
    package func announce(
        _ origins: [Origin], in table: FedTable, partitions: [Int]? = nil
    ) async throws(ConnectorError) {
        guard OriginMarkers(table.schema).announces else { return }
        let name: String = Self.announcement(table.schema.topic)
        while true {
            _ = try await positions()
            if await stored.own(name) != nil { return }
            if index == 0 { break }
            try await ConnectorError.sleep(for: .milliseconds(50))
        }
        let places: [Int] = partitions ?? origins.map { $0.partition(among: table.partitionCount) }
        var batch: TaskBatch = TaskBatch()
        for (origin, place) in zip(origins, places) {
            batch.mark(RecordMarker.begin, origin, in: table, partition: place)
        }
        for unused in Set(0..<table.partitionCount).subtracting(places) {
            batch.mark(RecordMarker.end, .unnamed, in: table, partition: unused)
        }
        batch.set(PositionLog.ownPrefix + name, to: [])
        try await append(batch)
    }

    static func announcement(_ topic: String) -> String { "announced " + topic }

    /// Where each of a table's partitions ends, after all appends that have returned.
    package func ends(of table: FedTable) async throws(ConnectorError) -> [Int64] {
        let topic: String = table.schema.topic
        do throws(LogError) {
            let ends = try await host.log.confirmedEnds(of: topic, partitionCount: table.partitionCount)
            return (0..<table.partitionCount).map { ends[TopicPartition(topic, $0)] ?? 0 }
        } catch {
            throw ConnectorError(error)
        }
    }

    /// The offset of the oldest record that each of a table's partitions still has.
    package func beginnings(of table: FedTable) async throws(ConnectorError) -> [Int64] {
        let partitions: [TopicPartition] = (0..<table.partitionCount).map { TopicPartition(table.schema.topic, $0) }
        do throws(LogError) {
            let bounds: [TopicPartition: PartitionBounds] = try await host.log.bounds(partitions)
            return partitions.map { bounds[$0]?.earliest ?? 0 }
        } catch {
            throw ConnectorError(error)
        }
    }

    /// The next records of one of a table's partitions. nil if they were deleted.
    package func read(_ table: FedTable, partition: Int, from offset: Int64) async throws(ConnectorError)
        -> [RecordBatch]?
    {
        do throws(LogError) {
            return try await host.log.read(
                TopicPartition(table.schema.topic, partition), from: offset, bytesMax: 1 << 20)
        } catch {
            guard error.code == .offsetOutOfRange else { throw ConnectorError(error) }
            return nil
        }
    }

    // MARK: Status

    /// Says in one table's status what it is doing, such as a first copy, or why it gets no records while the other
    /// tables of the group go on. It replaces what was said before, and nil takes that back.
    package func show(_ text: String?, of table: FedTable, isFailure: Bool = false) {
        host.meter.show(text.map { ($0, isFailure) }, of: table.schema.topic)
    }

    /// Reports how far the task is behind. A lag of zero records also calls ``noteCaughtUp()``.
    package func report(_ lag: SourceLag) {
        host.meter.report(lag)
        if lag.records == 0 { noteCaughtUp() }
    }

    /// Says that the task has submitted all that the other side had when the task began. Its tables are live as soon as
    /// the log has these batches.
    package func noteCaughtUp() {
        let meter: SourceMeter = host.meter
        guard !meter.figures.hasCaughtUp else { return }
        state.withLock { state in
            state.pending.synced.append { meter.noteCaughtUp() }
            state.pending.size += 1
        }
        signal.notify()
    }

    /// Declares how complete each table is (its *phase*), for a source whose tables differ in that, so that its lag
    /// cannot tell. It returns when the log has all batches that were submitted and then these phases. So no node shows
    /// a later batch without knowing the phases.
    ///
    /// - Parameter phases: by topic. A table that is left out keeps the phase that the log has.
    package func declare(_ phases: [String: SourcePhase]) async throws(ConnectorError) {
        try await flush()
        try await host.meter.declare(phases)
    }

    /// Takes the declared phases back once the log has all batches that were submitted. The lag then tells the phases
    /// again.
    package func endDeclarations() async throws(ConnectorError) {
        guard host.meter.figures.declared != nil else { return }
        try await flush()
        host.meter.endDeclarations()
    }

    /// Adds a note for the user to the status.
    package func note(_ text: String) { host.meter.note(text) }

    /// Adds a note to the status of one table of the group.
    package func note(_ text: String, of table: FedTable) { host.meter.note(text, of: table.schema.topic) }

    // MARK: Readers that wait

    /// Lets readers wait for positions of the other side. See ``PositionedConnector``.
    package func openProgress(finder: @escaping @Sendable () -> any EndFinder) {
        let topics = Dictionary(tables.map { ($0.schema.topic, $0.partitionCount) }) { $1 }
        host.meter.progress.open(topics: topics, finder: finder)
    }

    /// Tells readers how far the task has read, as soon as the log has all batches that were submitted. It appends
    /// nothing.
    package func reach(_ report: SourceProgress.Report) {
        state.withLock { state in
            if state.pending.size > 0 {
                state.pending.report = report
            } else if state.isWriting {
                state.reportAfterWrite = report
            } else if state.failure == nil {
                host.meter.progress.reach(report)
            }
        }
    }

    // MARK: Appending

    /// Returns when the batch and all earlier ones are safely in the log. Only then may the other side be told.
    package func append(_ batch: TaskBatch) async throws(ConnectorError) {
        try enqueue(batch, synced: nil)
        try await flush()
    }

    /// Returns at once, unless too much waits for the log. So the task reads on while the log syncs, and batches that
    /// wait together share an append.
    ///
    /// - Parameter synced: called when the batch is safely in the log, in order, on another thread. It must not block.
    /// - Throws: the failure of an earlier batch. No batch after that one is appended.
    package func submit(_ batch: TaskBatch, synced: (@Sendable () -> Void)? = nil) async throws(ConnectorError) {
        try await submit(batch, reaching: nil, synced: synced)
    }

    /// Combines ``submit(_:synced:)`` with ``reach(_:)``, so that an epoch with the batch's records also has their
    /// position.
    package func submit(_ batch: TaskBatch, reaching report: SourceProgress.Report?, synced: (@Sendable () -> Void)?)
        async throws(ConnectorError)
    {
        if state.withLock({ $0.pending.size }) >= Self.pendingBytesMax { try await flush() }
        try enqueue(batch, report: report, synced: synced)
    }

    /// Waits until all batches are safely in the log.
    package func flush() async throws(ConnectorError) {
        let failure: ConnectorError? = await withCheckedContinuation { continuation in
            state.withLock { state in
                guard let failure: ConnectorError = state.failure else {
                    return state.pending.waiters.append(continuation)
                }
                continuation.resume(returning: failure)
            }
            signal.notify()
            urgency.notify()
        }
        if let failure { throw failure }
    }

    private func enqueue(_ batch: TaskBatch, report: SourceProgress.Report? = nil, synced: (@Sendable () -> Void)?)
        throws(ConnectorError)
    {
        var (appends, counts): ([PartitionAppend], [String: SourceMeter.Count]) = ([], [:])
        for part in batch.parts {
            guard let table: FedTable = tables.first(where: { $0.schema.topic == part.topic }) else {
                throw ConnectorError("topic \"\(part.topic)\" is not one of this source", isFinal: true)
            }
            appends += place(part, in: table)
            guard !part.isMark else { continue }
            counts[part.topic, default: .init()].records += part.packed?.count ?? part.records.count
            counts[part.topic, default: .init()].bytes += part.packed?.byteCount ?? part.records.bytes.count
        }
        let failure: ConnectorError? = state.withLock { state in
            guard state.failure == nil else { return state.failure }
            state.pending.appends += appends
            state.pending.positions.merge(batch.positions) { $1 }
            state.pending.counts.merge(counts, uniquingKeysWith: +)
            state.pending.size += batch.bytes + PositionLog.recordCost
            if let report { state.pending.report = report }
            if let synced { state.pending.synced.append(synced) }
            return nil
        }
        if let failure { throw failure }
        signal.notify()
        if !state.withLock({ $0.pending.mayWait }) { urgency.notify() }
    }

    private func place(_ part: TaskBatch.Part, in table: FedTable) -> [PartitionAppend] {
        let schema: TableSchema = table.schema
        if !schema.primaryKey.isEmpty, part.partition == nil {
            return placements.withLock { placements in
                if placements[part.topic] == nil {
                    placements[part.topic] = KeyPlacement(schema, partitionCount: table.partitionCount)
                }
                return placements[part.topic]?.place(part.records).appends(to: part.topic) ?? []
            }
        }
        let partition: Int = (part.partition ?? index) % table.partitionCount
        if let packed: PackedRecords = part.packed {
            return [PartitionAppend(partition: TopicPartition(part.topic, partition), packed: packed)]
        }
        var records: RecordSet = part.records
        var marks = OriginMarkers(schema)
        if let origin: Origin = part.origin {
            // In Kafka, the records of two tasks may mix. Each then names its origin.
            records =
                count > 1 && marks.announces
                ? records.marked(only: Array(repeating: origin, count: records.count))
                : marks.marked(records, from: origin, in: partition)
        }
        return [PartitionAppend(partition: TopicPartition(part.topic, partition), records: records)]
    }

    /// Runs `body` on a thread of its own, and appends what it submits.
    func perform(_ body: @escaping @Sendable () async throws(ConnectorError) -> Void) async throws(ConnectorError) {
        let failure: ConnectorError? = await withTaskGroup(of: ConnectorError?.self) { group in
            group.addTask { await self.write() }
            group.addTask {
                do throws(ConnectorError) {
                    try await DedicatedThread().run(body)
                    try await self.flush()
                    return nil
                } catch {
                    return error
                }
            }
            // A failed append also ends a source that only waits for input.
            defer { group.cancelAll() }
            return await group.next() ?? nil
        }
        if let failure { throw failure }
    }

    /// Appends what waits, until that fails or the task is cancelled.
    private func write() async -> ConnectorError {
        var unread: Int = 0
        while true {
            await signal.wait()
            guard Task.isCancelled || state.withLock({ $0.pending.size > 0 || !$0.pending.mayWait }) else { continue }
            if let bytes: Int = state.withLock({ $0.pending.mayWait && !$0.gathersItself ? $0.pending.size : nil }) {
                await waitForEpoch(with: bytes) { rest in
                    await urgency.wait(atMost: rest)
                    return state.withLock { $0.pending.mayWait ? $0.pending.size : .max }
                }
            }
            let pending: Pending = state.withLock { state in
                state.isWriting = true
                state.reportAfterWrite = state.pending.report
                return exchange(&state.pending, with: Pending())
            }
            var waiters: [CheckedContinuation<ConnectorError?, Never>] = pending.waiters
            do throws(ConnectorError) {
                guard !Task.isCancelled else { throw .cancelled }
                if !pending.appends.isEmpty { state.withLock { $0.appendedAt = MonotonicClock.nanoseconds } }
                unread += try await write(pending)
                state.withLock { state in
                    if !state.pending.appends.isEmpty { state.batching.noteOverlap() }
                    state.isWriting = false
                    if let report = state.reportAfterWrite.take() { host.meter.progress.reach(report) }
                }
                for synced in pending.synced { synced() }
                for waiter in exchange(&waiters, with: []) { waiter.resume(returning: nil) }
                guard unread > PositionLog.summaryBytes else { continue }
                unread = 0
                try await Self.sumUp(stored, with: writer)
            } catch {
                waiters += state.withLock { state in
                    state.failure = error
                    return exchange(&state.pending, with: Pending()).waiters
                }
                for waiter in waiters { waiter.resume(returning: error) }
                return error
            }
        }
    }

    /// For a source whose batches are costly: lets the `bytes` that it has read wait for more before they become one.
    /// The thread sleeps meanwhile, so that no single record wakes it.
    ///
    /// - Parameter readMore: reads what has come without waiting, and returns how many bytes there are now.
    package func gather(_ bytes: Int, readMore: () async throws(ConnectorError) -> Int) async throws(ConnectorError) {
        try await waitForEpoch(with: bytes) { rest async throws(ConnectorError) in
            // It waits for no socket. The time is short, so that a backlog cannot fill the source's buffer.
            _ = try DedicatedThread.wait(for: -1, atMost: min(rest, .milliseconds(25)))
            return try await readMore()
        }
        state.withLock { state in
            state.gathersItself = true
            state.appendedAt = MonotonicClock.nanoseconds
        }
    }

    /// Lets a few records wait for more, until the next epoch (step of the pipeline) is due, since no view would show
    /// them sooner. `wait` sleeps for at most the given time, and returns how many bytes are waiting then.
    private func waitForEpoch<Failure>(with before: Int, _ wait: (Duration) async throws(Failure) -> Int)
        async throws(Failure)
    {
        guard let time: Int64 = state.withLock({ $0.batching.isUseful ? $0.appendedAt : nil }) else { return }
        var end: Int64 = host.pace.nextEpoch(afterAppendAt: time)
        // The time is an estimate until the epoch of the last append has begun. It is corrected only once, so that
        // later epochs cannot postpone it for ever.
        var isEstimate: Bool = host.pace.nextEpoch(afterAppendAt: 0) < end
        guard MonotonicClock.nanoseconds < end else { return }
        var bytes = before
        while case let rest = end - MonotonicClock.nanoseconds, rest > 0, !Task.isCancelled {
            guard bytes < Self.gatheredBytesMax else { return }
            bytes = try await wait(.nanoseconds(rest))
            if MonotonicClock.nanoseconds >= end, exchange(&isEstimate, with: false) {
                end = host.pace.nextEpoch(afterAppendAt: time)
            }
        }
        state.withLock { [bytes] in $0.batching.noteWait(broughtMore: bytes > before) }
    }

    /// Appends the pending records and positions. Returns the bytes that the positions count towards the next summary.
    private func write(_ pending: Pending) async throws(ConnectorError) -> Int {
        var appends: [PartitionAppend] = Self.joined(pending.appends)
        var changed: [String: [UInt8]?] = pending.positions
        if let time: Int64 = try await order(&appends) {
            changed[PositionLog.ownPrefix + Self.orderName] = Array(String(time).utf8)
        }
        let positions: RecordSet = PositionLog.records(changed)
        if positions.count > 0 { appends.append(PartitionAppend(partition: stored.partition, records: positions)) }
        guard !appends.isEmpty else { return 0 }
        do throws(LogError) {
            host.meter.progress.willAppend()
            let result: AppendResult = try await writer.append(appends, idempotency: nil)
            host.meter.progress.didAppend(appends, result)
            if positions.count > 0 { state.withLock { $0.last = result.lastOffset(of: positions) } }
        } catch {
            throw ConnectorError(error)
        }
        host.meter.count(pending.counts)
        return positions.bytes.count + positions.count * PositionLog.recordCost
    }

    /// Lets a log in Kafka keep the order of the commits of captured tables. Returns the time of the appends, if any
    /// needs one.
    private func order(_ appends: inout [PartitionAppend]) async throws(ConnectorError) -> Int64? {
        guard appends.contains(where: { orderedTopics.contains($0.partition.topic) }) else { return nil }
        var last: Int64? = state.withLock { $0.orderedAt }
        if last == nil {
            try await stored.read()
            last = await stored.own(Self.orderName).flatMap { Int64(String(decoding: $0, as: UTF8.self)) }
        }
        let time: Int64 = max(WallClock.microseconds, (last ?? 0) + Self.orderStep)
        state.withLock { $0.orderedAt = time }
        for index in appends.indices where orderedTopics.contains(appends[index].partition.topic) {
            appends[index].orderedAt = time
        }
        return time
    }

    /// Joins the small sets of each partition, because the log stores each as a batch.
    private static func joined(_ appends: [PartitionAppend]) -> [PartitionAppend] {
        var joined: [PartitionAppend] = []
        var last: [TopicPartition: Int] = [:]
        for append in appends {
            if let place: Int = last[append.partition], append.packed == nil, joined[place].packed == nil,
                joined[place].records.bytes.count + append.records.bytes.count <= 1 << 20
            {
                joined[place].records.append(contentsOf: append.records)
            } else {
                last[append.partition] = joined.count
                joined.append(append)
            }
        }
        return joined
    }

    /// Appends a summary of the positions, if one is due.
    static func sumUp(_ stored: PositionLog, with writer: any LogWriter) async throws(ConnectorError) {
        try await stored.read()
        guard let summary: PartitionAppend = await stored.summary() else { return }
        do throws(LogError) {
            _ = try await writer.append([summary], idempotency: nil)
        } catch {
            throw ConnectorError(error)
        }
    }
}
