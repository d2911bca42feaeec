package import Actors
package import Dataflow
package import Log

/// This node's worker threads and the rows that they hold, behind the interface ``Member``, which callers also use for
/// other nodes. Each worker keeps its share of a view's rows in a "shard".
///
/// The driver (the node that commits the pipeline's steps, called epochs) sends commands through ``perform(_:)``,
/// directly or by way of ``MemberPort``. Queries read the shards, and the status asks for sizes and statistics.
/// ``Generations`` creates a new local member for each generation, which is one assignment of work to the nodes. After
/// ``close(_:)`` no step runs, but the rows of committed epochs can still be read.
package actor LocalMember: Member {
    package nonisolated let pool: WorkerPool
    /// The store of the snapshots' files, or nil if this node has no folder for snapshots.
    nonisolated let snapshots: SnapshotStore?
    nonisolated let pace: EpochPace
    private nonisolated let memory: MemoryBudget
    /// Stops this node, because it cannot read the snapshot of an epoch.
    nonisolated let resign: @Sendable (_ epoch: Epoch, CoordinationError) -> Void
    /// The shards of the main dataflow, for each worker of this node.
    var shards: [ShardSet]
    /// The shards of the dataflows that build new relations in the background.
    var aside: [DataflowID: [ShardSet]] = [:]
    /// The parts of setups that ``StageNodes`` has sent ahead, by dataflow.
    var staged: [DataflowID: DataflowSetup] = [:]
    nonisolated let sinks: SinkHost
    /// The state that the last generation has left to these workers. `handover` is what they leave to the next.
    nonisolated let inherited: Handover?
    var handover: Handover?
    /// Whether the workers have their first state. Until then, they may not answer.
    var hasRun: Bool = false
    private(set) var commands = Commands()
    /// Sends copies of the shards to another node. This is nil if no other node keeps copies.
    nonisolated let copySender: CopySender?

    /// Whether this node could not read the snapshot files for a recovery.
    var hasFailedToRestore: Bool = false

    /// Counts the driver's running and failed commands, for ``SelfCheck``.
    struct Commands {
        var begun: Int = 0
        /// When each running command began, by its number.
        var running: [Int: ContinuousClock.Instant] = [:]
        var failureCount: Int = 0
    }

    /// The shards of view versions that a newer version has replaced, and since when. They are kept for a few seconds,
    /// so that subscribers can finish reading them even if the old version is dropped at once.
    private var superseded: [RelationID: (shards: [ViewShard], since: ContinuousClock.Instant)] = [:]
    private static let supersededTime: Duration = .seconds(10)

    package init(
        _ pool: WorkerPool, memory: MemoryBudget = MemoryBudget(), snapshots: SnapshotStore? = nil,
        pace: EpochPace = EpochPace(), inherited: Handover? = nil, copySender: CopySender? = nil,
        resign: @escaping @Sendable (Epoch, CoordinationError) -> Void = { _, _ in }
    ) {
        self.copySender = copySender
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
        commands.begun += 1
        let number: Int = commands.begun
        commands.running[number] = .now
        defer { commands.running[number] = nil }
        do throws(CoordinationError) { return try await command.perform(by: self) } catch {
            commands.failureCount += 1
            throw error
        }
    }

    /// See ``StepPlan/superseded``.
    func keep(superseded ids: Set<RelationID>) {
        for id in ids { superseded[id] = (shards.compactMap { $0.shard(.views, of: id) }, .now) }
        Task { [weak self] in
            await AsyncSignal().wait(atMost: Self.supersededTime)
            await self?.forgetSuperseded()
        }
    }

    private func forgetSuperseded() {
        superseded = superseded.filter { .now - $0.value.since < Self.supersededTime * 0.9 }
    }

    func merge(_ made: [ShardSet]) {
        for index in made.indices { shards[index].merge(made[index]) }
    }

    /// Reads the shards as they are now.
    var reader: ShardReader {
        ShardReader(workers: pool.local, shards: shards, superseded: superseded.mapValues(\.shards), memory: memory)
    }

    package func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        try await reader.rows(kind, of: name, asOf: epoch)
    }

    func rows(of view: RelationID, asOf epoch: Epoch, key: RowsRequest.Key) async throws(CoordinationError) -> [Delta] {
        try await reader.rows(of: view, asOf: epoch, key: key)
    }

    package func changes(
        of sink: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        try await reader.changes(of: sink, after: epoch, upTo: end)
    }

    func changes(
        ofView view: RelationID, after epoch: Epoch, upTo end: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        try await reader.changes(ofView: view, after: epoch, upTo: end)
    }

    package func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch, through fragment: QueryFragment
    ) async throws(CoordinationError) -> FragmentRows {
        try await reader.rows(kind, of: name, asOf: epoch, through: fragment)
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
        if !aside.isEmpty {
            for (name, size) in await pool.sizesOfBuilds() { facts.views[name, default: ViewShard.Size()] += size }
        }
        facts.sinks = await pool.sinkTotals()
        facts.workers = pool.load
        for part in await pool.statistics() { facts.operators[part.id] = part }
        return facts
    }

    /// Returns facts for computing rates. Unlike ``facts()``, this does not wait for workers that are in a long batch,
    /// so some figures may be old.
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
        facts.room = MemberFacts.Budget(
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
