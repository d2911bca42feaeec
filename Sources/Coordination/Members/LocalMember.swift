package import Actors
package import Dataflow
package import Log

/// This node's workers in one generation.
package actor LocalMember: Member {
    package nonisolated let pool: WorkerPool
    /// nil if this node has no folder for snapshots.
    nonisolated let snapshots: SnapshotStore?
    nonisolated let pace: EpochPace
    private nonisolated let memory: MemoryBudget
    /// Ends this node, because it cannot get at the snapshot of an epoch.
    nonisolated let resign: @Sendable (_ epoch: Epoch, CoordinationError) -> Void
    /// Of the main lane, per worker of this node.
    var shards: [ShardSet]
    /// Of lanes that build aside.
    var aside: [LaneID: [ShardSet]] = [:]
    /// See ``StageNodes``.
    var staged: [LaneID: LaneSetup] = [:]
    nonisolated let sinks: SinkHost
    /// What the last generation has left to these workers, and what they leave to the next.
    nonisolated let inherited: Handover?
    var handover: Handover?
    /// Whether the workers have their first state. Until then, they may not answer.
    var hasRun: Bool = false
    /// The shards of versions that no longer serve, and since when. Subscribers read them even if they are dropped at once.
    private var superseded: [RelationID: (shards: [ViewShard], since: ContinuousClock.Instant)] = [:]
    private static let supersededTime: Duration = .seconds(10)

    package init(
        _ pool: WorkerPool, memory: MemoryBudget = MemoryBudget(), snapshots: SnapshotStore? = nil,
        pace: EpochPace = EpochPace(), inherited: Handover? = nil,
        resign: @escaping @Sendable (Epoch, CoordinationError) -> Void = { _, _ in }
    ) {
        self.resign = resign
        self.pace = pace
        self.inherited = inherited
        self.memory = memory
        self.snapshots = snapshots
        self.pool = pool
        sinks = SinkHost(pool.connectors)
        shards = Array(repeating: ShardSet(), count: pool.local.count)
    }

    func perform<Command: MemberCommand>(_ command: Command) async throws(CoordinationError) -> Command.Answer {
        try await command.perform(by: self)
    }

    /// See ``StepPlan/superseded``.
    func keep(superseded ids: Set<RelationID>) {
        for id in ids { superseded[id] = (shards.compactMap { $0.shard(.views, of: id) }, .now) }
        Task { [weak self] in
            await Doorbell().wait(atMost: Self.supersededTime)
            await self?.forgetSuperseded()
        }
    }

    private func forgetSuperseded() {
        superseded = superseded.filter { .now - $0.value.since < Self.supersededTime * 0.9 }
    }

    func merge(_ made: [ShardSet]) {
        for index in made.indices { shards[index].merge(made[index]) }
    }

    package func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        var rows: [Delta] = []
        // A view that was just dropped has no shards. That must not look like a view without rows.
        var own: [ViewShard] = shards.compactMap { $0.shard(kind, of: name) }
        if kind == .views, own.isEmpty { own = superseded[name]?.shards ?? [] }
        guard kind != .views || own.count == shards.count else { throw Self.dropped(name) }
        let room = memory.share(.queries)
        for shard in own {
            // Made at once, so there must be room before.
            // The changes of a sink have a budget of their own.
            if kind != .sinks, !room.set(room.bytes + (await shard.size.bytes)) {
                throw Self.tooLarge(name, room.queryError)
            }
            guard let found = await kind == .sinks ? shard.untaken(upTo: epoch) : shard.rows(asOf: epoch) else {
                throw await Self.missing(name, epoch, in: [shard])
            }
            rows += found
        }
        return rows
    }

    func rows(of view: RelationID, asOf epoch: Epoch, key: RowsRequest.Key) async throws(CoordinationError) -> [Delta] {
        guard pool.local.contains(key.worker),
            let shard = shards[key.worker - pool.local.lowerBound].shard(.views, of: view)
        else {
            throw Self.dropped(view)
        }
        guard let rows = await shard.rows(asOf: epoch, key: key.values, types: key.types) else {
            throw await Self.missing(view, epoch, in: [shard])
        }
        return rows
    }

    private static func tooLarge(_ name: RelationID, _ error: QueryError) -> CoordinationError {
        CoordinationError(.tooLarge, "the rows of \"\(name.label)\" cannot be read: \(error.message)")
    }

    package func changes(
        of sink: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        var changes: [Delta] = []
        for shard in shards.compactMap({ $0.shard(.sinks, of: sink) }) {
            guard let found = await shard.take(after: epoch, upTo: end) else {
                throw CoordinationError(.superseded, "epoch \(end) of sink \"\(sink.label)\" is no longer kept")
            }
            changes += found
        }
        return changes
    }

    func changes(
        ofView view: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        var changes: [Delta] = []
        for set in shards {
            guard let shard: ViewShard = set.shard(.views, of: view) else { throw Self.dropped(view) }
            guard let found: [Delta] = await shard.changes(after: epoch, upTo: end) else {
                throw await Self.missing(view, epoch, in: [shard])
            }
            changes += found
        }
        return changes
    }

    package func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch, through fragment: QueryFragment
    ) async throws(CoordinationError) -> FragmentRows {
        let found = shards.compactMap { $0.shard(kind, of: name) }
        guard kind != .views || found.count == shards.count else { throw Self.dropped(name) }
        var parts: [Result<[Delta]?, QueryError>] = []
        // Held until all are there.
        let rooms = found.map { _ in memory.share(.queries) }
        defer { for room in rooms { room.set(0) } }
        if found.count == 1 {
            parts = [await found[0].found(asOf: epoch, fragment, rooms[0])]
        } else {
            await withTaskGroup(of: Result<[Delta]?, QueryError>.self) { group in
                for (shard, room) in zip(found, rooms) {
                    group.addTask { await shard.found(asOf: epoch, fragment, room) }
                }
                for await part in group { parts.append(part) }
            }
        }
        var rows: [Delta] = []
        for part in parts {
            switch part {
            case .success(let made?): rows += made
            case .success(nil): throw await Self.missing(name, epoch, in: found)
            case .failure(let error): return .failure(error)
            }
        }
        return .success(rows)
    }

    private static func dropped(_ name: RelationID) -> CoordinationError {
        CoordinationError(.superseded, "view \(name.label) is no longer here")
    }

    /// Why shards do not have the rows of an epoch.
    private static func missing(_ name: RelationID, _ epoch: Epoch, in shards: [ViewShard]) async -> CoordinationError {
        for shard in shards where await shard.isReleased {
            return CoordinationError(
                .notReady, "the last rows of \"\(name.label)\" were evicted to free memory for other views")
        }
        return CoordinationError(.superseded, "epoch \(epoch) of \(name.label) is no longer kept")
    }

    package func facts() async -> MemberFacts {
        var facts = MemberFacts()
        facts.members = 1
        for set in shards {
            if let shard: ViewShard = set.tables.first?.value { facts.add(tables: await shard.sizes(of: set.tables)) }
            guard let shard = (set.views.first ?? set.deadLetters.first ?? set.sinks.first)?.value else { continue }
            facts.add(backlogs: await shard.backlogs(of: set))
            for (name, size) in await shard.sizes(of: set.views) {
                facts.views[name, default: ViewShard.Size()] += size
            }
        }
        facts.sinks = await pool.sinkTotals()
        facts.workers = pool.load
        for part in await pool.statistics() { facts.operators[part.id] = part }
        return facts
    }

    /// For rates. It does not wait for workers that are in a long batch, so some figures may be old.
    func sample() async -> MemberFacts {
        var facts: MemberFacts = MemberFacts()
        for sample in await pool.samples() {
            for (id, size) in sample.views { facts.views[id, default: ViewShard.Size()] += size }
            facts.add(tables: sample.tables)
            facts.add(backlogs: sample.backlogs)
            facts.add(sample.operators, aside: sample.aside)
            if sample.isOld { facts.isOld = true }
        }
        (facts.members, facts.workers) = (1, pool.load)
        facts.room = MemberFacts.Room(
            views: memory.views,
            backlogsInMemory: StateDisk.backlog.memoryMax, backlogsOnDisk: StateDisk.backlog.diskMax,
            stateOnDisk: StateDisk.shared.diskMax)
        facts.diskBytes = ColdDisk.shared.map { $0.counters.bytes + StateDisk.shared.bytes }
        return facts
    }

    /// Ends the generation: its steps fail and its state goes. Rows of committed epochs can still be read.
    package func close(_ reason: String) async {
        await sinks.close()
        await pool.close(reason)
    }
}

extension ViewShard {
    /// The fragment's result for the shard's rows, or the query's error. nil if the epoch was forgotten.
    fileprivate nonisolated func found(
        asOf epoch: Epoch, _ fragment: QueryFragment, _ room: MemoryBudget.Share
    ) async -> Result<[Delta]?, QueryError> {
        do throws(QueryError) {
            return .success(try await rows(asOf: epoch, fragment, in: room))
        } catch {
            return .failure(error)
        }
    }
}
