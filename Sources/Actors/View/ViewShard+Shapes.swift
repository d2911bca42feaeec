internal import Dataflow
internal import Log

/// Keeps a sink's unwritten changes when a deployed change of the SQL gives the sink other columns.
///
/// Each worker holds the changes that a sink has not yet written in a *shard*, whose columns are fixed. So changes with
/// each earlier set of columns (a *shape*) stay in a shard of their own, a *former*, which gets no more rows. When the
/// sink takes its next batch, it gets the changes of the former shards together with those of the current one.
extension ViewShard {
    /// Returns the shard for a sink's changes.
    ///
    /// - Parameter inherited: the shard that the sink had before its query was replaced. It must live on the caller's
    ///   thread.
    static func ofSink(
        _ sink: OperatorKind.Sink, types: [DataType], after inherited: ViewShard?, worker: Int, executor: WorkerExecutor
    ) -> ViewShard {
        func empty(_ types: [DataType]) -> ViewShard {
            let shard: ViewShard = ViewShard(
                id: sink.id, worker: worker, types: types, key: [], home: .backlog, executor: executor)
            if let cuts = inherited?.assumeIsolated({ $0.cuts }) { shard.assumeIsolated { $0.cuts = cuts } }
            return shard
        }
        var (formers, rest): ([Int64: ViewShard], ViewShard?) = ([:], inherited)
        let known: [Int64: ViewShard] = inherited?.assumeIsolated { exchange(&$0.formers, with: [:]) } ?? [:]
        for shape in sink.shapes ?? [] {
            formers[shape.lastInput] = known[shape.lastInput] ?? rest.take() ?? empty(shape.columns.map(\.type))
        }
        let shard: ViewShard = rest ?? empty(types)
        shard.assumeIsolated { [formers] in $0.formers = formers }
        return shard
    }

    /// Whether the sink's new operator has other columns than this shard.
    func isReshaped(by sink: OperatorKind.Sink) -> Bool {
        sink.shapes?.last.map { formers[$0.lastInput] == nil } == true
    }

    func forEachFormer(_ body: (isolated ViewShard) -> Void) {
        for shard in formers.values { shard.assumeIsolated(body) }
    }

    /// Returns the results of `read` for this shard and its former shards. If there are former shards, each row gets
    /// one more column: the ``SinkShape/lastInput`` of its columns, or `Int64.max` for the current columns.
    func withFormers(_ read: (isolated ViewShard) -> [Delta]?) -> [Delta]? {
        guard !formers.isEmpty else { return read(self) }
        var all: [Delta] = []
        for (shape, shard) in formers.merging([.max: self], uniquingKeysWith: { $1 }) {
            guard let rows: [Delta] = shard.assumeIsolated(read) else { return nil }
            all += SinkDefinition.marking(rows, as: shape)
        }
        return all
    }
}
