internal import Actors
package import Dataflow
package import Log
internal import Logging
internal import Synchronization

// Serves queries that ask for the rows at an earlier time or epoch (numbered step of the pipeline). It also serves
// transactions, which "pin" one epoch so that all their queries see the same rows. The workers' stores of rows, called
// shards, keep only recent epochs, so `PastReads` computes older rows again from a snapshot and the log.

extension NodeRuntime {
    /// Reads the rows of relations at an earlier point. If the point is a time, the epoch of the answer is `.min`.
    ///
    /// - Throws: the errors of a read of the newest rows; `refused` if the point can no longer be read; `conflict` if
    ///   it is still to come.
    package func read(
        _ relations: [RelationID], for query: QueryPlan?, at point: ReadPoint, timeout: Duration
    ) async throws(CoordinationError) -> ViewRead {
        let named: [RelationID] = relations + (query?.inlined?.views ?? [])
        // While a change of the pipeline is deployed, the new versions of views stand by, and are compared with the old
        // ones as they are. So a violated expectation does not hold them at an earlier epoch.
        guard named.allSatisfy({ !served.catalog.standsBy($0) }) else {
            return try await pastReads.read(relations, for: query, at: point, timeout: timeout)
        }
        if let hold: ViewHold = try await hold(over: named, at: point, timeout: timeout) {
            return try await pastReads.read(relations, for: query, heldBy: hold, served.catalog, timeout: timeout)
        }
        let rows: ViewRead = try await pastReads.read(relations, for: query, at: point, timeout: timeout)
        try rows.refuseIfHeld(relations, served.catalog)
        return rows
    }

    /// Waits for an epoch that covers `after`, and keeps it readable.
    package func pin(for relations: [RelationID] = [], after: Frontier, needsClock: Bool, timeout: Duration)
        async throws(CoordinationError)
        -> PinnedEpoch
    {
        try await served.awaitCommit(of: relations, atMost: timeout)
        return try await pastReads.pin(after: after, needsClock: needsClock, timeout: timeout)
    }
}

/// Reads relations as they were at an earlier epoch or time, for queries of the past and for transactions that read at
/// one pinned epoch.
///
/// A read uses the workers' shards if they still have the epoch. Otherwise it computes the rows again from a snapshot
/// and the log, with ``Replays``. One such replay runs at a time, and its result is cached for a short while.
///
/// A pin keeps its epoch in the shards only for a limited number of later epochs and records. It also holds a snapshot
/// and the records after it, so that the epoch can still be computed once the shards have dropped it. ``run()`` must be
/// running to release pins and cached results.
@NodeActor final class PastReads {
    private let context: NodeContext
    private let control: ControlLog
    private let served: Served
    private let snapshots: Snapshots
    private let replays: Replays
    private let reads: Reads
    private var pins: [Pin] = []
    /// The cached results of replays, with the most recently used one last.
    private var recent: [Replayed] = []
    /// Lets one replay run at a time, because a replay takes as much memory as its views.
    private nonisolated let line: WaitingLine = WaitingLine()
    /// Notified when there is something to release later.
    private nonisolated let signal = AsyncSignal()

    private struct Pin {
        let lease: PinnedEpoch.Lease
        let epoch: Epoch
        /// How many records the pinned epoch covers.
        let records: Int64
        let since: ContinuousClock.Instant = .now
        var keepsShards: Bool = true
        /// The hold on a snapshot from which the epoch can be computed, and on the records after that snapshot.
        var held: Snapshots.Held?
    }

    private struct Replayed {
        let views: Set<RelationID>
        let logPosition: LogPosition
        let result: ReplayWorkers
        var used: ContinuousClock.Instant = .now
    }

    /// Shards keep a pinned epoch for at most this many later epochs and records. More would slow down other queries,
    /// and take memory from views.
    private static let (pinnedEpochsMax, pinnedRecordsMax): (Int64, Int64) = (2_000, 1_000_000)
    /// How long a pin keeps records from being deleted.
    private static let holdLimit: Duration = .seconds(3_600)
    /// How long the result of a replay is cached, and how many results are cached at most.
    private static let (replayedTime, replayedMax): (Duration, Int) = (.seconds(30), 8)
    /// How far another node's epochs or clock may be ahead of this one's.
    private static let aheadLimit: Duration = .seconds(2)

    nonisolated init(
        _ context: NodeContext, control: ControlLog, served: Served, snapshots: Snapshots, replays: Replays,
        reads: Reads
    ) {
        self.context = context
        self.control = control
        self.served = served
        self.replays = replays
        self.snapshots = snapshots
        self.reads = reads
        control.accepted.listen(self) { part, accepted in
            // The change may be an erasure, after which cached rows must not be shown.
            if case .change = accepted.record { part.recent = [] }
        }
        served.committed.listen(self) { part, _ in part.reviewPins() }
    }

    private var state: ControlState { control.state }

    /// Releases ended pins and expired cached results, until the task is cancelled.
    func run() async {
        while !Task.isCancelled {
            if pins.isEmpty, recent.isEmpty { await signal.wait() } else { await signal.wait(atMost: .seconds(1)) }
            reviewPins()
            recent.removeAll { .now - $0.used > Self.replayedTime }
        }
        recent = []
    }

    // MARK: Pins

    func pin(after: Frontier, needsClock: Bool, timeout: Duration) async throws(CoordinationError) -> PinnedEpoch {
        _ = try await reads.read([], for: nil, after: after, needsClock: needsClock, timeout: timeout)
        guard let logPosition: LogPosition = served.serving?.logPosition else { throw served.catchingUp }
        let pinned: PinnedEpoch = PinnedEpoch(
            logPosition, time: (needsClock ? logPosition.clock : nil) ?? WallClock.microseconds,
            holds: served.serving?.holds ?? [], incomplete: state.catalog.commits.flatMap { $0.created ?? [] })
        served.pin(logPosition.epoch)
        if pins.isEmpty { signal.notify() }
        pins.append(Pin(lease: pinned.lease, epoch: logPosition.epoch, records: logPosition.frontier.total))
        guard let snapshot: SnapshotManifest = state.snapshots.last(where: { $0.epoch <= logPosition.epoch }),
            let behind: Frontier = state.frontier(of: snapshot)
        else { return pinned }
        var records: [String: [Int: Int64]] = [:]
        for partition in state.orderedTopics.filter(\.plan.origin.isStored).flatMap(\.partitions) {
            records[partition.topic, default: [:]][partition.partition] = behind[partition]
        }
        do throws(CoordinationError) {
            let held: Snapshots.Held = try await snapshots.hold(snapshot.epoch, records: records, for: "a transaction")
            if let place: Int = pins.lastIndex(where: { $0.lease === pinned.lease }) {
                pins[place].held = held
            } else {
                held.release()
            }
        } catch {
            context.logger.debug("a transaction goes without a snapshot", metadata: ["reason": "\(error.message)"])
        }
        return pinned
    }

    private func reviewPins() {
        guard !pins.isEmpty else { return }
        let now: LogPosition? = served.serving?.logPosition
        let records: Int64 = now?.frontier.total ?? 0
        pins = pins.compactMap { pin in
            var pin: Pin = pin
            let isOver: Bool = pin.lease.isOver.load(ordering: .relaxed) || .now - pin.since > Self.holdLimit
            let isFar: Bool =
                pin.epoch.distance(to: now?.epoch ?? pin.epoch) > Self.pinnedEpochsMax
                || records &- pin.records > Self.pinnedRecordsMax
            if pin.keepsShards, isOver || isFar {
                served.release(pin.epoch)
                pin.keepsShards = false
            }
            if isOver { pin.held?.release() }
            return isOver ? nil : pin
        }
    }

    // MARK: Reads

    func read(
        _ relations: [RelationID], for query: QueryPlan?, at point: ReadPoint, timeout: Duration
    ) async throws(CoordinationError) -> ViewRead {
        try served.check()
        await served.awaitBuilds(of: relations, atMost: timeout)
        let (logPosition, time): (LogPosition, Int64) = try await find(point, for: relations, timeout: timeout)
        guard var past: Serving = served.serving else { throw served.catchingUp }
        let views: [RelationID] = relations.filter(hasShards)
        if let view: RelationID = views.first(where: { !past.isActive($0) }) {
            let reason: String = state.suspension(of: view) ?? "\"\(state.catalog.name(of: view))\" is being built"
            throw CoordinationError(.notReady, reason, progress: served.buildProgress(view))
        }
        for table in relations where !views.contains(table) { try checkHasRecords(table, at: logPosition) }
        let lineage: Lineage = Lineage(of: views, state)
        let hasDeadLetters: Bool = relations.contains { $0.ownerOfDeadLetters != nil }
        // If the relations' input has not changed since, their newest rows are the same as their rows at that point.
        let isSame: Bool =
            !hasDeadLetters && lineage.part(of: past.logPosition).hasInput(of: lineage.part(of: logPosition))
        let epoch: Epoch = isSame ? past.epoch : logPosition.epoch
        let owners: [RelationID] = relations.compactMap { $0.ownerOfDeadLetters.map { RelationID($0) } }
        // Shards that were restored from a snapshot have caught up in steps that merged several epochs. They would
        // answer wrongly for these epochs, so they must not be asked.
        let isSeen: Bool =
            views.allSatisfy { past.hasSeen(epoch, of: $0) }
            && owners.allSatisfy { (past.activeSince[$0] ?? past.activeSince.values.min() ?? 0) <= epoch }
        past.epoch = epoch
        past.frontier = logPosition.frontier
        past.clock = time
        var read: ViewRead?
        // Shards may still have erased rows in epochs from before the snapshots were replaced.
        let mayShowErased: Bool =
            !isSame && !hasDeadLetters && epoch < state.snapshots.first?.epoch ?? past.epoch
            && lineage.topics.contains { $0.tables.contains { !$0.schema.erased.isEmpty } }
        if isSeen, !mayShowErased {
            do throws(CoordinationError) {
                read = try await reads.read(relations, for: query, at: past)
            } catch {
                guard error.code == .superseded else { throw error }
            }
        }
        if var read {
            read.epoch = logPosition.epoch
            return read
        }
        if case .pinned(let pinned) = point, !pinned.allowsReplay {
            throw CoordinationError(.superseded, "the rows of epoch \(logPosition.epoch) are no longer kept")
        }
        guard !hasDeadLetters else {
            throw CoordinationError(
                .refused, "dead letters cannot be read as of an earlier time; query their current rows")
        }
        if !views.isEmpty {
            let result: ReplayWorkers = try await replay(Set(views), at: logPosition)
            past.group = await result.group()
            past.epoch = result.epoch
        }
        var replayed: ViewRead = try await reads.read(relations, for: query, at: past)
        replayed.epoch = logPosition.epoch
        return replayed
    }

    /// Refuses to read a table at a point whose records were all deleted in some partition. A table that is read from
    /// the log shows only the records that are left, and must not seem to have been empty.
    private func checkHasRecords(_ id: RelationID, at logPosition: LogPosition) throws(CoordinationError) {
        guard state.isCut(id),
            let topic: ControlState.Topic = state.catalog[id]?.schema.flatMap({ state.topics[$0.topic] }),
            topic.trimmed.contains(where: {
                logPosition.frontier[TopicPartition(topic.frontierName, $0.key)] < $0.value
            })
        else { return }
        throw CoordinationError(.refused, "the records that \"\(state.catalog.name(of: id))\" had then were deleted")
    }

    /// Whether workers keep the relation's rows.
    func hasShards(_ id: RelationID) -> Bool {
        state.catalog[id].map { $0.hasShards } ?? false
    }

    /// Returns the log position of a point, and the value of `now()` there. A committed epoch covers the position.
    private func find(_ point: ReadPoint, for relations: [RelationID], timeout: Duration)
        async throws(CoordinationError) -> (LogPosition, Int64)
    {
        switch point {
        case .pinned(let pinned): return (pinned.logPosition, pinned.time)
        case .past(.epoch(let epoch)):
            let end: ContinuousClock.Instant = .now + (context.cluster == nil ? .zero : min(timeout, Self.aheadLimit))
            while let newest: Epoch = served.serving?.epoch, newest < epoch {
                guard .now < end, !Task.isCancelled else {
                    throw CoordinationError(.conflict, "epoch \(epoch) is still to come; the newest is \(newest)")
                }
                await AsyncSignal().wait(atMost: .milliseconds(5))
            }
            let (logPosition, time): (LogPosition, Int64) = try await Timeline(context: context, state: state)
                .logPosition(of: epoch)
            if logPosition.clock == nil, logPosition.frontier[SystemTopic.clock] > 0,
                Lineage(of: relations, state).readsClock
            {
                throw CoordinationError(
                    .refused, "epoch \(epoch) was written by an earlier release, which did not record its time")
            }
            return (logPosition, time)
        case .past(.time(let time)):
            let ahead: Duration = .microseconds(time - WallClock.microseconds)
            guard ahead < Self.aheadLimit else {
                throw CoordinationError(
                    .conflict, "\(TextFormat.string(.timestamptz(time))) is still to come; name a time in the past")
            }
            if ahead > .zero { await AsyncSignal().wait(atMost: ahead) }
            let logPosition: LogPosition = try await Timeline(context: context, state: state)
                .logPosition(at: time, of: Lineage(of: relations, state))
            guard await served.gate.wait(for: logPosition.frontier, atMost: timeout) else {
                throw CoordinationError(
                    .timeout,
                    "the views have not processed the records up to that time within \(timeout); try again, or name an earlier time"
                )
            }
            return (logPosition, time)
        }
    }

    /// Returns the rows of one view at a committed log position. Rows that `fragment` filters out may be missing.
    func rows(of view: RelationID, at logPosition: LogPosition, through fragment: QueryFragment?, allowsReplay: Bool)
        async throws(CoordinationError) -> [Delta]
    {
        // Shards still keep an old version of a view for a while after a deployment has dropped it. Workers that were
        // started later never had that version.
        if let serving: Serving = served.serving,
            serving.hasSeen(logPosition.epoch, of: view)
                || state.catalog[view] == nil && logPosition.epoch <= serving.epoch
                    && serving.activeSince.values.contains(where: { $0 <= logPosition.epoch })
        {
            do throws(CoordinationError) {
                if let fragment,
                    case .success(let rows) = try await serving.group.rows(
                        .views, of: view, asOf: logPosition.epoch, through: fragment)
                {
                    return rows
                }
                return try await serving.group.rows(.views, of: view, asOf: logPosition.epoch)
            } catch {
                guard error.code == .superseded else { throw error }
            }
        }
        guard allowsReplay else {
            throw CoordinationError(.superseded, "the rows of epoch \(logPosition.epoch) are no longer kept")
        }
        let result: ReplayWorkers = try await replay([view], at: logPosition)
        let tables: [TableSchema] = Lineage(of: [view], state).topics.flatMap(\.tables).map(\.schema)
        if let table: TableSchema = tables.first(where: { wasErased($0, after: logPosition) }) {
            throw CoordinationError(.refused, "rows of \"\(state.catalog.name(of: table.id))\" were erased since then")
        }
        return try await result.group().rows(.views, of: view, asOf: result.epoch)
    }

    /// Whether rows of a table were erased after this position, so that a replay may lack them. This concerns only
    /// tables with a key, because an erasure gives other tables a new version.
    private func wasErased(_ table: TableSchema, after logPosition: LogPosition) -> Bool {
        guard !table.primaryKey.isEmpty, let topic: String = state.topics[table.topic]?.frontierName else {
            return false
        }
        // An erasure also erases the deletions of its rows, but only as its last step.
        if state.catalog.releases.erasures.contains(where: {
            $0.work?.records.overlaps(table.void) == true && $0.work?.topic == table.topic
        }) {
            return true
        }
        return table.erased.ranges.contains { partition, ranges in
            let end: Int64 = logPosition.frontier[TopicPartition(topic, partition)]
            return ranges.first?.lowerBound ?? end < end && ranges.last?.upperBound ?? end > end
        }
    }

    // MARK: Replays

    private func replay(_ views: Set<RelationID>, at whole: LogPosition) async throws(CoordinationError)
        -> ReplayWorkers
    {
        let lineage: Lineage = Lineage(of: Array(views), state)
        let logPosition: LogPosition = lineage.part(of: whole)
        if let result: ReplayWorkers = known(views, at: logPosition, lineage) { return result }
        return try await line.serve { () async throws(CoordinationError) -> ReplayWorkers in
            try await compute(views, at: logPosition, lineage)
        }
    }

    private func known(_ views: Set<RelationID>, at logPosition: LogPosition, _ lineage: Lineage) -> ReplayWorkers? {
        let place: Int? = recent.lastIndex {
            $0.views.isSuperset(of: views) && lineage.part(of: $0.logPosition).hasInput(of: logPosition)
        }
        guard let place else { return nil }
        var found: Replayed = recent.remove(at: place)
        found.used = .now
        recent.append(found)
        return found.result
    }

    private func compute(_ views: Set<RelationID>, at logPosition: LogPosition, _ lineage: Lineage)
        async throws(CoordinationError) -> ReplayWorkers
    {
        if let result: ReplayWorkers = known(views, at: logPosition, lineage) { return result }
        if let gone: RelationID = views.first(where: { !hasShards($0) }) {
            throw CoordinationError(.relationUnknown, "\"\(gone.label)\" no longer exists")
        }
        while recent.count >= Self.replayedMax
            || recent.reduce(0, { $0 + $1.result.memory.bytes }) > context.configuration.memory.others / 4
        {
            recent.removeFirst()
        }
        let result: ReplayWorkers = try await run(views, until: logPosition)
        recent.append(Replayed(views: views, logPosition: logPosition, result: result))
        signal.notify()
        return result
    }

    /// Tries the newest snapshot that fits, then older ones, and then the log alone.
    private func run(_ views: Set<RelationID>, until logPosition: LogPosition) async throws(CoordinationError)
        -> ReplayWorkers
    {
        let starts = ReplayStarts(of: views, state)
        let pinned: Set<SnapshotManifest> = Set(pins.compactMap(\.held?.manifest))
        let names: String = state.catalog.names(of: views).joined(separator: ", ")
        var use = Replays.Use(reader: "a query", subject: "the earlier rows of \(names)")
        var failure: CoordinationError?
        for snapshot in pinned.union(starts.snapshots).sorted(by: { $0.epoch > $1.epoch })
        where starts.leads(from: snapshot, to: logPosition) {
            use.isHeld = pinned.contains(snapshot)
            do throws(CoordinationError) {
                return try await replays.run(
                    starts.nodes, from: .snapshot(snapshot), until: logPosition, own: views, for: use)
            } catch {
                if error.code == .tooLarge || Task.isCancelled { throw error }
                // A snapshot that has just been deleted is not worth reporting as the failure.
                if error.code != .superseded { failure = failure ?? error }
            }
        }
        // Records may have been deleted meanwhile.
        let left = ReplayStarts(of: views, state)
        if let table: RelationID = left.cutTable {
            let oldest: String? = left.snapshots.first.map {
                "; the oldest is of epoch \($0.epoch), at \(TextFormat.string(.timestamptz($0.time)))"
            }
            throw failure
                ?? CoordinationError(
                    .refused,
                    "the rows of that time can no longer be computed: the first records of \"\(state.catalog.name(of: table))\" were deleted, and no snapshot from before is kept\(oldest ?? "")"
                )
        }
        use.isHeld = false
        return try await replays.run(starts.nodes, from: .log, until: logPosition, own: views, for: use)
    }
}
