/// The operator for `WITH RECURSIVE`. The recursive part of the query, the *step*, is a graph of operators of its own,
/// which runs on a private ``Worker``. In each round, the step's output is fed back in, until nothing changes. A round
/// is one *epoch*, a unit of work, of that worker. A recursion that does not end, or makes too many rows, is stopped
/// with an error.
final class RecursionOperator: Operator {
    private let spec: OperatorKind.Recursion
    private let step = Worker(index: 0, workerCount: 1)
    private let rows: any RecursiveRows
    /// True until the first round has run.
    private var isDue: Bool = true

    /// The most copies of one row. With more, the product of two weights could overflow.
    private static let weightMax: Int64 = 1 << 31

    /// If one epoch of the outer pipeline takes more rounds than this, the view must soon continue in the background,
    /// so that it does not delay other views.
    private static let roundsBudget: Int = 10_000

    private final class Callback: RowOutput {
        private let body: (Delta) -> Void

        init(_ body: @escaping (Delta) -> Void) { self.body = body }

        func consume(_ delta: Delta) { body(delta) }
    }

    private struct RowOutputs: OutputProvider {
        let rows: Callback
        let errors: Callback

        func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput { rows }
        func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { rows }
        func errorOutput(owner: RelationID) -> any RowOutput { errors }
    }

    init(_ spec: OperatorKind.Recursion, types: [DataType]) throws(GraphError) {
        self.spec = spec
        rows = spec.isDistinct ? RankedRows(types: types) : LevelledRows(types: types)
        super.init()
        let end = GraphNode(
            id: OperatorID(spec.step.count), kind: .view(.init(id: "", key: [])),
            inputs: [OperatorID(spec.step.count - 1)], types: types + [.bigint], owner: "")
        try step.install(
            spec.step + [end],
            rowOutputs: RowOutputs(
                rows: Callback(rows.derive), errors: Callback { [unowned self] in errors?.consume($0) }))
        step.pause = { [unowned self] in if stop?.endsWork() == true { step.end() } }
        step.refuse = { [unowned self] in refuse($0) }
    }

    private func refuse(_ reason: String) {
        _ = stop?.end(because: reason)
        step.end()
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        guard port == 0 else { return push([delta], to: port) }
        var first: Delta = delta
        first.columns.append(Column.repeating(.bigint(0), type: .bigint, count: delta.count))
        rows.derive(first)
    }

    private func push(_ batches: [Delta], to node: Int) {
        if step.isEpochComplete { step.beginEpoch(watermarks: [:]) }
        for batch in batches { step.push(batch, source: OperatorID(node)) }
    }

    override func flush(_ emit: (Delta) -> Void) {
        // Operators that have read a snapshot flush once before they take rows.
        if exchange(&isDue, with: false) { push([], to: 0) }
        if !step.isEpochComplete { step.finishSources() }
        var levels: Int = 0
        var bytes: Int = 0
        while !step.stop.isSet, let next: [Delta] = rows.next(emit) {
            let added: [Delta] = next.filter { $0.weights(contain: { $0 > 0 }) }
            if !added.isEmpty { levels += 1 }
            if levels == Self.roundsBudget { stop?.noteOverrun() }
            bytes += added.reduce(0) { $0 + $1.byteCount }
            guard levels <= spec.levelsMax else {
                return refuse(
                    "WITH RECURSIVE has not ended after \(spec.levelsMax) levels; let a condition, UNION or CYCLE end it, or raise the view's option recursion_limit"
                )
            }
            let most: Int = ProcessMemory.bytesMax ?? 2 << 30
            guard bytes <= most, !added.contains(where: { $0.weights(contain: { $0 > Self.weightMax }) }) else {
                return refuse(
                    "WITH RECURSIVE makes more rows than a node can keep; let a condition, UNION or CYCLE end it")
            }
            push(next, to: 0)
            step.finishSources()
        }
    }

    /// These tables cannot be undone to a snapshot (``StateUndo``), because a round cannot be left in its middle.
    override var tables: [StateTable] {
        (rows.tables + step.installed.flatMap { $0.operation?.tables ?? [] }).map { own in
            var table: StateTable = own
            table.drop = nil
            return table
        }
    }

    override var stateEntries: Int { step.nodes.values.reduce(rows.count) { $0 + $1.operation.stateEntries } }
    override var stateBytes: Int { rows.byteCount + step.stateBytes }
}

extension Delta {
    fileprivate func weights(contain test: (Int64) -> Bool) -> Bool {
        weights?.withValues(as: Int64.self) { $0.contains(where: test) } ?? test(1)
    }
}
