/// Collects the output rows and the first row error of an ad-hoc query. A query runs on a temporary ``Worker``, and
/// this object takes the place of the view that would normally receive the worker's output.
final class RowCollector: OutputProvider, RowOutput {
    private(set) var rows: [Delta] = []
    private(set) var count = 0
    private(set) var bytes = 0
    var error: QueryError?
    private let types: [DataType]
    /// When this many rows are collected, insertions and retractions that cancel each other are removed. The number is
    /// at least twice the rows that were left the last time.
    private var consolidatesAt = 1 << 20

    /// Whether the error of a failed row may still be retracted. For example, an outer join emits a row with NULLs
    /// until its partner arrives, and only that temporary row may fail.
    var takesErrorsBack: Bool = false
    /// The errors that may still be retracted, by the bytes of code and message, with their weights and their order of
    /// arrival.
    private var pending: [[UInt8]: (error: QueryError, weight: Int64, place: Int)] = [:]
    private var errorCount: Int = 0
    private(set) var errorBytes: Int = 0

    init(_ types: [DataType]) { self.types = types }

    /// The first error that was not retracted. Read it after the query's last row.
    var finalError: QueryError? { error ?? pending.values.min { $0.place < $1.place }?.error }

    private func note(errors: Delta) {
        for row in 0..<errors.count where error == nil {
            let texts: [String] = errors.columns[..<2].map { TextFormat.string($0.datum(at: row)) }
            let own: QueryError = QueryError(code: SQLState(texts[0]), message: texts[1])
            guard takesErrorsBack, own.code != .ioError, own.code != .queryCanceled else { return error = own }
            errorCount += 1
            let (key, before): ([UInt8], Int) = (Array(texts.joined().utf8), pending.count)
            pending[key, default: (own, 0, errorCount)].weight += errors.weight(at: row)
            if pending[key]?.weight == 0 { pending[key] = nil }
            errorBytes += (2 * key.count + 160) * (pending.count - before)
        }
    }

    /// Makes a worker that runs `nodes` and gives the rows of `output` to a collector.
    static func worker(
        _ nodes: [GraphNode], output: OperatorID, _ collector: RowCollector
    ) throws(QueryError) -> Worker {
        let worker = Worker(index: 0, workerCount: 1)
        let rowOutput = OperatorID((nodes.map(\.id.rawValue).max() ?? 0) + 1)
        let view = GraphNode(
            id: rowOutput, kind: .view(.init(id: "", key: [])), inputs: [output], types: collector.types, owner: "")
        do throws(GraphError) {
            try worker.install(nodes + [view], rowOutputs: collector)
        } catch {
            throw QueryError(code: .internalError, message: error.message)
        }
        worker.showsFailedRows = false
        worker.refuse = { [unowned worker] reason in
            collector.error = collector.error ?? QueryError(code: .outOfMemory, message: reason)
            worker.end()
        }
        return worker
    }

    func consume(_ delta: Delta) {
        rows.append(delta)
        count += delta.count
        bytes += delta.byteCount
        guard count > consolidatesAt else { return }
        for delta in Consolidation.consolidate(take(), types: types) {
            rows.append(delta)
            count += delta.count
            bytes += delta.byteCount
        }
        consolidatesAt = max(count * 2, 1 << 20)
        if count > QueryRunner.rowsMax, error == nil { error = QueryRunner.tooManyRows }
    }

    /// Returns all rows so far and forgets them.
    func take() -> [Delta] {
        defer { (rows, count, bytes) = ([], 0, 0) }
        return rows
    }

    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput { self }

    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { self }

    func errorOutput(owner: RelationID) -> any RowOutput { ErrorOutput(self) }

    private final class ErrorOutput: RowOutput {
        private unowned let collector: RowCollector

        init(_ collector: RowCollector) { self.collector = collector }

        func consume(_ delta: Delta) { collector.note(errors: delta) }
    }
}
