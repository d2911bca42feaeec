internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// This node's copy of the cluster's shared state, and its way to change that state.
///
/// The control log is a topic of one partition that holds every decision: changes of the catalog, joins of nodes,
/// snapshots, and so on. Each node applies the same records in the same order to a ``ControlState`` (it *folds* the
/// log), so all nodes agree without talking to each other.
///
/// Call ``open(as:)`` first. After that, ``readOn()`` applies new records, and ``accepted`` announces each valid record
/// to the other components. To change the state, call ``decide(_:)``, which appends a record and reads it back. An
/// append alone decides nothing, because another node's record may come first and make this one invalid.
///
/// ``state`` changes only by reading the log, and each record is applied once. The state may lag behind the log's end,
/// so call ``readOn()`` before relying on what another node has just decided.
@NodeActor final class ControlLog {
    let context: NodeContext
    private(set) var state: ControlState
    private var writer: (any LogWriter)?
    private var knownOutdated = OutdatedRelations()
    /// Whether the node has read the log up to the end that it had at the start. Only later records are logged as
    /// events.
    private(set) var isFollowing = false
    /// Notified when there may be more to read.
    nonisolated let signal = AsyncSignal()
    /// Announces each accepted record. ``state`` already includes the record when the listeners run.
    nonisolated let accepted = Events<Accepted>()

    /// Announces a time such that ``state`` includes all records that were in the log at that time.
    nonisolated let reachedEnd: Events<ContinuousClock.Instant> = Events()

    struct Accepted {
        let record: ControlRecord
        let offset: Int64
        let before: ControlState
    }

    /// The views and sinks that a corrected fault may affect.
    var outdated: OutdatedRelations {
        for own in knownOutdated.follow(state) {
            context.logger.warning(
                "a relation is stale", metadata: ["relation": "\(own.relation.name)", "reason": "\(own.explanation)"])
        }
        return knownOutdated
    }

    nonisolated init(_ context: NodeContext) {
        var first = ControlState(context.connectors)
        first.isAlone = context.cluster == nil
        state = first
        self.context = context
    }

    /// Creates Dataprism's own topics, opens this node's writer and folds the log. Call it once.
    func open(as name: String = "control") async throws(CoordinationError) {
        guard writer == nil else { return }
        for partition in [SystemTopic.control, SystemTopic.epochs, SystemTopic.history] {
            try await context.createTopic(partition.topic)
        }
        let id = SystemTopic.prefix + name + context.writerSuffix
        writer = try await context.retrying { () async throws(LogError) in try await context.log.openAppender(id) }
        try await readOn()
        isFollowing = true
        await reportCrash()
    }

    /// If a crash ended this node's last process, logs the crash and records it in the control log, before this process
    /// does the same work.
    private func reportCrash() async {
        guard let file = context.configuration.crashFile else { return }
        let blame: String? =
            file.crash.kill.map { "this node's last process was killed during the work of a view: \($0)" }
            ?? state.blame(forCrashIn: file.crash.relations).map {
                "a view ended this node's last process. \($0)"
            }
        context.logger.error(
            "\(blame ?? "a fault in Dataprism ended this node's last process; please report it")",
            metadata: [
                "views": "\(state.catalog.names(of: file.crash.relations).joined(separator: ", "))",
                "at": "\(file.crash.place)",
            ])
        do throws(CoordinationError) {
            _ = try await decide(.crash(file.crash))
        } catch {
            context.logger.warning(
                "the crash of this node's last process was not recorded, so it does not count towards suspending a view",
                metadata: ["reason": "\(error.message)"])
            // If the log has failed, the next process tries again.
            guard error.code == .conflict else { return }
        }
        file.remove()
    }

    // MARK: Appending

    /// Appends one record to a topic of one partition, and returns its offset. Records below `neededFrom` may be
    /// deleted from that topic.
    func append(
        _ value: [UInt8], to partition: TopicPartition, neededFrom: Int64 = 0
    ) async throws(CoordinationError) -> Int64 {
        guard let writer else { throw CoordinationError(.notReady, "the node is starting") }
        var records = RecordSet()
        records.append(value: value)
        let append = PartitionAppend(partition: partition, records: records, neededFrom: neededFrom)
        let result = try await context.once { () async throws(LogError) in
            try await writer.append([append], idempotency: nil)
        }
        guard let offset = result.firstOffsets.first else { preconditionFailure("one append has one offset") }
        return offset
    }

    /// Appends a control record without reading it back. A failure is only logged, so the caller must ask again if the
    /// record does not appear.
    func append(_ value: [UInt8]) async {
        do throws(CoordinationError) {
            _ = try await append(value, to: SystemTopic.control)
        } catch {
            context.logger.debug("a control record was not appended", metadata: ["error": "\(error)"])
        }
        signal.notify()
    }

    /// Checks whether the record would be accepted now. Returns the state that it would make.
    @discardableResult
    func trial(_ record: ControlRecord, at time: Int64 = 0) throws(CoordinationError) -> ControlState {
        var trial = state
        switch trial.apply(.record(record), offset: max(state.nextOffset, 0), appendTime: time) {
        case .accepted: return trial
        case .stale(let expected):
            throw CoordinationError(.conflict, "the catalog version is \(state.catalogVersion), not \(expected)")
        case .rejected(let reason):
            throw CoordinationError(.refused, reason)
        }
    }

    /// Appends a record, reads it back and returns its offset.
    ///
    /// - Throws: `conflict` with the reason, if the record was not accepted.
    func decide(_ record: ControlRecord) async throws(CoordinationError) -> Int64 {
        try await decide(bytes: try ControlCodec.encode(checking: record))
    }

    /// Like ``decide(_:)``, for a record that is already encoded.
    func decide(bytes: [UInt8]) async throws(CoordinationError) -> Int64 {
        func survive() throws(CoordinationError) {
            if SimulationHooks.current?.crashes() == true { throw CoordinationError(.stopped, "the node has crashed") }
        }
        try survive()
        let offset = try await append(bytes, to: SystemTopic.control)
        try survive()
        try await readOn()
        signal.notify()
        if let rejection = state.rejections.first(where: { $0.offset == offset }) {
            throw CoordinationError(.conflict, "another change came first: \(rejection.reason)")
        }
        return offset
    }

    func trim(below offset: Int64) async {
        do throws(LogError) {
            try await context.log.trim(SystemTopic.control, below: offset)
            context.logger.info("trimmed the control log", metadata: ["below": "\(offset)"])
        } catch {
            // The next compaction trims these records too.
            context.logger.warning(
                "the control log was not trimmed", metadata: ["below": "\(offset)", "error": "\(error)"])
        }
    }

    // MARK: Reading

    /// Reads the log up to its end, and applies the new records to ``state``.
    func readOn() async throws(CoordinationError) {
        while true {
            try checkCatalog()
            let began: ContinuousClock.Instant = .now
            if state.nextOffset == 0 { try await beginWithNewestState() }
            let from = state.nextOffset == 0 ? try await beginning() : state.nextOffset
            guard let batches = try await records(from: from) else {
                try await checkContinuation()
                continue
            }
            if batches.isEmpty { return reachedEnd.send(began) }
            for batch in batches {
                for (index, record) in batch.records.records.enumerated() {
                    let offset = batch.firstOffset + Int64(index)
                    // Another call may have folded it during this read.
                    guard offset >= state.nextOffset else { continue }
                    try checkBeginning(record.value ?? [], at: offset)
                    fold(record.value ?? [], at: offset, time: batch.appendTime)
                }
            }
            if state.nextOffset <= from { return reachedEnd.send(began) }
        }
    }

    /// Starts from the newest compacted state, if the log has one in chunks, and skips the records before it.
    private func beginWithNewestState() async throws(CoordinationError) {
        // Another call may have begun meanwhile.
        guard let found: StateChunks.Found = try await findState(), state.nextOffset == 0 else { return }
        let before: ControlState = state
        guard state.begin(with: found) == .accepted else { return try checkCatalog() }
        accepted.send(Accepted(record: .state(found.state), offset: found.offset, before: before))
    }

    /// Checks that this build knows the whole catalog. Otherwise some relations would be missing in its answers and in
    /// its epochs.
    private func checkCatalog() throws(CoordinationError) {
        guard let gap = state.gap else { return }
        throw CoordinationError(
            .log,
            "\(SystemTopic.control.topic) has relations that this build cannot read (\(gap)): \(ControlCodec.remedy(for: gap))"
        )
    }

    /// Reads new records like ``readOn()``, but only logs a failure.
    func readUpdates() async {
        do throws(CoordinationError) {
            try await readOn()
        } catch {
            context.logger.debug("the control log cannot be read", metadata: ["error": "\(error)"])
        }
    }

    /// The records from `offset` on. nil if they were trimmed, which may happen at any time.
    func records(from offset: Int64) async throws(CoordinationError) -> [RecordBatch]? {
        try await context.retrying { () async throws(LogError) -> [RecordBatch]? in
            do throws(LogError) {
                return try await context.log.read(SystemTopic.control, from: offset, bytesMax: 1 << 20)
            } catch {
                guard error.code == .offsetOutOfRange else { throw error }
                return nil
            }
        }
    }

    /// The offset at which the log begins. After the first trim, a compacted state is there.
    func beginning() async throws(CoordinationError) -> Int64 {
        try await context.bounds([SystemTopic.control])[SystemTopic.control]?.earliest ?? 0
    }

    /// A trimmed log is folded from the state at its beginning. Without one, earlier decisions are lost.
    private func checkBeginning(_ bytes: [UInt8], at offset: Int64) throws(CoordinationError) {
        guard state.nextOffset == 0, offset > 0 else { return }
        let topic = SystemTopic.control.topic
        switch ControlCodec.decode(bytes) {
        case .record(.state): return
        case .unknown(let kind, let version):
            throw CoordinationError(
                .log,
                "\(topic) begins with a record that this build cannot read (\(kind), version \(version)): "
                    + "run the release that wrote it, or a later one")
        case .mark:
            throw CoordinationError(
                .log,
                "\(topic) begins with a compacted state that this build cannot read: run the release that wrote it, or a later one"
            )
        case .record, .extended, .chunk, .malformed: break
        }
        throw CoordinationError(
            .log,
            "\(topic) begins at offset \(offset) without a compacted state, so earlier decisions are lost; restore a backup"
        )
    }

    /// Throws if this node cannot continue at its next offset. Either records were trimmed that the node has not
    /// applied, or the log has lost records that it has applied. The node cannot just jump to a compacted state,
    /// because what it has installed depends on each record.
    private func checkContinuation() async throws(CoordinationError) {
        let topic = SystemTopic.control.topic
        let next = state.nextOffset
        guard next > 0, let bounds = try await context.bounds([SystemTopic.control])[SystemTopic.control] else {
            return
        }
        if next < bounds.earliest {
            throw CoordinationError(
                .stopped,
                "this node has read \(topic) up to offset \(next), but the log has since been trimmed below \(bounds.earliest); restart the node"
            )
        }
        if next > bounds.end {
            throw CoordinationError(
                .log,
                "\(topic) has lost records: this node has read up to offset \(next), but the log ends at \(bounds.end)")
        }
    }

    private func fold(_ bytes: [UInt8], at offset: Int64, time: Int64) {
        let entry = ControlCodec.decode(bytes)
        let before = state
        guard state.apply(entry, offset: offset, appendTime: time, size: bytes.count) == .accepted else {
            return tellRefusal(of: entry, at: offset)
        }
        guard let record = entry.record else { return }
        if isFollowing, case .cluster(let record) = record { tell(record, before: before.cluster) }
        if isFollowing, case .suspend(let suspend) = record {
            let names = state.catalog.names(of: suspend.views.keys).joined(separator: ", ")
            context.logger.error("a view is suspended", metadata: ["view": "\(names)", "reason": "\(suspend.reason)"])
        }
        accepted.send(Accepted(record: record, offset: offset, before: before))
    }

    // MARK: Updates

    /// Logs what a record changed. This node's own join is logged when its incarnation begins.
    private func tell(_ record: ClusterRecord, before: ClusterState) {
        if case .join(let join) = record, join.directory == context.cluster?.directory { return }
        guard let entry = ClusterLogMessage(record, before: before, after: state.cluster) else { return }
        context.logger.info("\(entry.message)", metadata: entry.metadata)
    }

    /// Logs why a record was skipped. A rejected record from before the node's start is logged only for debugging,
    /// unless this build cannot read it.
    private func tellRefusal(of entry: ControlEntry, at offset: Int64) {
        let level: Logger.Level =
            switch entry {
            case .unknown, .malformed: .warning
            case .record, .extended, .mark, .chunk: isFollowing ? .info : .debug
            }
        context.logger.log(
            level: level, "control record skipped",
            metadata: ["offset": "\(offset)", "reason": "\(state.rejections.last?.reason ?? "")"])
    }

    // MARK: History

    /// The history of decisions up to `asOf`, and the state at that point.
    func history(asOf: Int64?) async throws(CoordinationError) -> (entries: [ControlHistory.Entry], state: ControlState)
    {
        let partition = SystemTopic.control
        var history = ControlHistory(context.connectors)
        var entries: [ControlHistory.Entry] = []
        let bounds = try await context.bounds([partition])[partition]
        let begin = bounds?.earliest ?? 0
        if let asOf, asOf < begin {
            throw CoordinationError(
                .refused, "the control log begins at offset \(begin); the history at \(asOf) was trimmed")
        }
        if let asOf, asOf >= bounds?.end ?? 0 {
            throw CoordinationError(
                .refused,
                "the control log's newest offset is \((bounds?.end ?? 0) - 1): it has nothing at \(asOf)")
        }
        var next = begin
        if begin > 0, let found: StateChunks.Found = try await findState(at: begin) {
            entries.append(history.begin(with: found))
            next += 1
        } else if begin > 0, try await beginning() != begin {
            return try await self.history(asOf: asOf)
        }
        let end = min(bounds?.end ?? 0, asOf.map { $0 < .max ? $0 + 1 : .max } ?? .max)
        while next < end {
            let from = next
            // The log was trimmed in the meantime, and now begins with a compacted state.
            guard let batches = try await records(from: from) else { return try await self.history(asOf: asOf) }
            guard !batches.isEmpty else { break }
            for batch in batches {
                for (index, record) in batch.records.records.enumerated() {
                    let offset = batch.firstOffset + Int64(index)
                    guard offset >= next, offset < end else { continue }
                    entries.append(
                        history.add(
                            ControlCodec.decode(record.value ?? []), offset: offset, appendTime: batch.appendTime))
                    next = offset + 1
                }
            }
            if next == from { break }
        }
        return (entries.filter { $0.kind != StateChunks.chunkKind }, history.state)
    }
}
