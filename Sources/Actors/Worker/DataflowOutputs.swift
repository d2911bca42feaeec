internal import Dataflow

// A worker computes its share of all views with a graph of operators, whose results must be stored where queries and
// sinks can read them. When operators are installed, this file gives each view, sink and set of refused or failed rows
// (*dead letters*) a *shard*, which keeps this worker's part of the rows, and connects the operators to it.

/// Drops all rows.
final class DiscardOutput: RowOutput {
    func consume(_ delta: Delta) {}
}

/// Creates the shards that receive the output of newly installed operators. ``WorkerActor`` makes one for each
/// ``DataflowSetup``, passes it to the operators' installation, and then collects the shards with ``take()``.
final class DataflowOutputs: OutputProvider {
    private let worker: Int
    private let executor: WorkerExecutor
    private(set) var shards = ShardSet()
    private(set) var sinks: [RelationID: BlackholeOutput] = [:]
    /// The views that are computed only to feed other operators, and so keep no rows.
    private let copies: Set<RelationID>
    /// The shards of unwritten changes that new sinks take over from earlier ones.
    var inherited: [RelationID: ViewShard]
    /// Existing shards to reuse instead of creating new ones, such as those of a paused dataflow.
    var paused = ShardSet()

    init(worker: Int, executor: WorkerExecutor, copies: Set<RelationID>, inherited: [RelationID: ViewShard]) {
        self.worker = worker
        self.executor = executor
        self.copies = copies
        self.inherited = inherited
    }

    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput {
        if copies.contains(view.id) { return DiscardOutput() }
        let shard =
            paused.views[view.id]
            ?? ViewShard(id: view.id, worker: worker, types: types, key: view.key, executor: executor)
        shards.views[view.id] = shard
        return ShardOutput(shard)
    }

    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput {
        guard sink.connector == BlackholeConnector.name else {
            let shard: ViewShard = .ofSink(
                sink, types: types, after: inherited[sink.id], worker: worker, executor: executor)
            shards.sinks[sink.id] = shard
            return sink.deadLetters == .ofView ? WithoutWaitingRows(ShardOutput(shard)) : ShardOutput(shard)
        }
        let rowOutput = BlackholeOutput()
        sinks[sink.id] = rowOutput
        return rowOutput
    }

    func errorOutput(owner: RelationID) -> any RowOutput {
        if let shard = shards.errors[owner] { return ShardOutput(shard) }
        let shard =
            paused.errors[owner]
            ?? ViewShard(
                id: owner.deadLetters, worker: worker, types: TableSchema.rowErrorColumns.map(\.type), key: [],
                home: .backlog,
                executor: executor)
        shards.errors[owner] = shard
        return ShardOutput(shard)
    }

    /// Lets queries read the rows of a table with a key.
    func keep(_ rows: TableRows, of table: RelationID) {
        if let shard: ViewShard = paused.tables[table] { return shards.tables[table] = shard }
        let shard: ViewShard = ViewShard(id: table, worker: worker, types: [], key: [], executor: executor)
        // SAFETY: the dataflow and the shard share one thread.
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

    /// Returns the shards and sinks that were created since the last call.
    func take() -> (shards: ShardSet, sinks: [RelationID: BlackholeOutput]) {
        defer {
            shards = ShardSet()
            sinks = [:]
        }
        return (shards, sinks)
    }
}
