/// Collects the rows of a query's last node, and the first row error.
final class RowCollector: OutletProvider, Outlet {
    private(set) var rows: [Delta] = []
    private(set) var count = 0
    private(set) var bytes = 0
    var error: QueryError?
    private let types: [DataType]
    /// The number of rows at which those that cancel each other are removed: a multiple of what was left the last time.
    private var consolidatesAt = 1 << 20

    init(_ types: [DataType]) { self.types = types }

    /// Makes a worker that runs `nodes` and gives the rows of `output` to a collector.
    static func worker(
        _ nodes: [GraphNode], output: OperatorID, _ collector: RowCollector
    ) throws(QueryError) -> Worker {
        let worker = Worker(index: 0, workerCount: 1)
        let outlet = OperatorID((nodes.map(\.id.rawValue).max() ?? 0) + 1)
        let view = GraphNode(
            id: outlet, kind: .view(.init(id: "", key: [])), inputs: [output], types: collector.types, owner: "")
        do throws(GraphError) {
            try worker.install(nodes + [view], outlets: collector)
        } catch {
            throw QueryError(code: .internalError, message: error.message)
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

    func outlet(view: OperatorKind.View, types: [DataType]) -> any Outlet { self }

    func outlet(sink: OperatorKind.Sink, types: [DataType]) -> any Outlet { self }

    func errorOutlet(owner: RelationID) -> any Outlet { ErrorOutlet(self) }

    private final class ErrorOutlet: Outlet {
        private unowned let collector: RowCollector

        init(_ collector: RowCollector) { self.collector = collector }

        func consume(_ delta: Delta) {
            guard collector.error == nil, delta.count > 0, case .text(let code) = delta.columns[0].datum(at: 0),
                case .text(let message) = delta.columns[1].datum(at: 0)
            else { return }
            collector.error = QueryError(code: SQLState(code), message: message)
        }
    }
}
