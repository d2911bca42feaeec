internal import Dataflow

/// Drops all rows.
final class Nowhere: Outlet {
    func consume(_ delta: Delta) {}
}

/// Creates the shards and sinks for the operators that a lane installs.
final class LaneOutlets: OutletProvider {
    private let worker: Int
    private let executor: WorkerExecutor
    private(set) var shards = ShardSet()
    private(set) var sinks: [RelationID: BlackholeOutlet] = [:]
    /// Views that keep no rows.
    private let copies: Set<RelationID>
    /// The shards that sinks go on with.
    var inherited: [RelationID: ViewShard]
    /// The other shards go on as those of a lane that has paused.
    var paused = ShardSet()

    init(worker: Int, executor: WorkerExecutor, copies: Set<RelationID>, inherited: [RelationID: ViewShard]) {
        self.worker = worker
        self.executor = executor
        self.copies = copies
        self.inherited = inherited
    }

    func outlet(view: OperatorKind.View, types: [DataType]) -> any Outlet {
        if copies.contains(view.id) { return Nowhere() }
        let shard =
            paused.views[view.id]
            ?? ViewShard(id: view.id, worker: worker, types: types, key: view.key, executor: executor)
        shards.views[view.id] = shard
        return ShardOutlet(shard)
    }

    func outlet(sink: OperatorKind.Sink, types: [DataType]) -> any Outlet {
        guard sink.connector == BlackholeConnector.name else {
            let shard: ViewShard = .ofSink(
                sink, types: types, after: inherited[sink.id], worker: worker, executor: executor)
            shards.sinks[sink.id] = shard
            return sink.deadLetters == .ofView ? WithoutWaitingRows(ShardOutlet(shard)) : ShardOutlet(shard)
        }
        let outlet = BlackholeOutlet()
        sinks[sink.id] = outlet
        return outlet
    }

    func errorOutlet(owner: RelationID) -> any Outlet {
        if let shard = shards.errors[owner] { return ShardOutlet(shard) }
        let shard =
            paused.errors[owner]
            ?? ViewShard(
                id: owner.deadLetters, worker: worker, types: TableSchema.rowErrorColumns.map(\.type), key: [],
                home: .backlog,
                executor: executor)
        shards.errors[owner] = shard
        return ShardOutlet(shard)
    }

    /// Lets queries read the rows of a table with a key.
    func keep(_ rows: TableRows, of table: RelationID) {
        if let shard: ViewShard = paused.tables[table] { return shards.tables[table] = shard }
        let shard: ViewShard = ViewShard(id: table, worker: worker, types: [], key: [], executor: executor)
        // SAFETY: the lane and the shard share one thread.
        nonisolated(unsafe) let rows: TableRows = rows
        shard.assumeIsolated { $0.show(rows) }
        shards.tables[table] = shard
    }

    func deadLetters(of table: RelationID) -> ViewShard {
        let shard =
            paused.deadLetters[table]
            ?? ViewShard(
                id: table, worker: worker, types: TableSchema.deadLetterColumns.map(\.type), key: [], home: .backlog,
                executor: executor)
        shards.deadLetters[table] = shard
        return shard
    }

    /// What was created since the last call.
    func take() -> (shards: ShardSet, sinks: [RelationID: BlackholeOutlet]) {
        defer {
            shards = ShardSet()
            sinks = [:]
        }
        return (shards, sinks)
    }
}
