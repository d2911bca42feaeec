internal import Dataflow

// The part of TRACE that runs a single operator of a view. The real operator runs on a private worker over the rows
// that the trace has selected, so the trace sees the same results and errors as the view.

extension Tracer {
    /// Runs one operator on a worker of its own, with an epoch for each time at which an input changes.
    func run(_ node: GraphNode, over inputs: [(types: [DataType], history: TraceHistory)]) throws
        -> (TraceHistory, errors: [Delta])
    {
        let rowOutputs = TraceOutputs()
        let worker: Worker = try worker(for: node, inputs.map(\.types), rowOutputs)
        var history: TraceHistory = TraceHistory(horizon: inputs.map(\.history.horizon).max() ?? .min)
        let changes: [[Int64: [Delta]]] = inputs.map { $0.history.changes(from: history.horizon) }
        var times: Set<Int64> = Set(changes.flatMap(\.keys) + [history.horizon])
        if case .temporal(let temporal) = node.kind {
            times.formUnion(moments(of: temporal, inputs[0].history.all).filter { $0 > history.horizon })
        }
        var held: Int = 0
        var failure: QueryError?
        worker.pause = { [unowned worker, input] in
            let bytes: Int = worker.stateBytes + rowOutputs.rows.bytes + rowOutputs.errors.bytes
            do throws(QueryError) { try input.take(bytes - exchange(&held, with: bytes)) } catch {
                failure = error
                worker.end()
            }
        }
        var watermark: Delta?
        for time in times.sorted() {
            // Without watermarks, no state expires. That changes no row.
            worker.beginEpoch(watermarks: [:], clock: time == .min ? nil : clock.map { min($0, time) })
            for (port, own) in changes.enumerated() {
                var batches: [Delta] = own[time] ?? []
                if port == 1, node.kind.takesWatermarks {
                    watermark = batches.last ?? watermark
                    batches = watermark.map { [$0] } ?? []
                }
                for rows in batches { worker.push(rows, source: OperatorID(port)) }
            }
            worker.finishSources()
            if let failure { throw failure }
            let made: [Delta] = exchange(&rowOutputs.rows.batches, with: []).net
            if !made.isEmpty { history.changes[time] = made }
        }
        try input.take(rowOutputs.rows.bytes + rowOutputs.errors.bytes - held)
        return (history, rowOutputs.errors.batches.net)
    }

    /// Creates the operator for a node. Its inputs are numbered like their ports.
    private func worker(for node: GraphNode, _ inputs: [[DataType]], _ rowOutputs: TraceOutputs) throws -> Worker {
        var nodes: [GraphNode] = []
        func add(_ kind: OperatorKind, _ ids: [OperatorID], _ types: [DataType]) {
            nodes.append(
                GraphNode(id: OperatorID(nodes.count), kind: kind, inputs: ids, types: types, owner: node.owner))
        }
        for types in inputs { add(.scan(relation: ""), [], types) }
        add(node.kind.plain, nodes.map(\.id), node.types)
        add(.view(.init(id: node.owner, key: [])), [OperatorID(inputs.count)], node.types)
        let worker: Worker = Worker(index: 0, workerCount: 1)
        do throws(GraphError) { try worker.install(nodes, rowOutputs: rowOutputs) } catch {
            throw QueryError(code: .objectNotInPrerequisiteState, message: error.message)
        }
        return worker
    }

    /// The last times at which the clock has shown or hidden one of these rows, and its present time.
    private func moments(of temporal: OperatorKind.Temporal, _ rows: [Delta]) -> [Int64] {
        guard let clock else { return [] }
        var moments: Set<Int64> = [clock]
        for bound in temporal.bounds {
            let offset: Int128 = Int128(bound.offset) + (bound.kind == .after || bound.kind == .until ? 1 : 0)
            moments.formUnion(rows.flatMap { $0.numbers(bound.column) }.map { Int64(clamping: Int128($0) + offset) })
        }
        return moments.filter { $0 <= clock }.sorted().suffix(timesMax)
    }
}

private struct TraceOutputs: OutputProvider {
    final class Batches: RowOutput {
        var batches: [Delta] = []
        /// The total size of all batches that this output has ever received.
        private(set) var bytes: Int = 0

        func consume(_ delta: Delta) {
            guard delta.count > 0 else { return }
            batches.append(delta)
            bytes += delta.byteCount
        }
    }

    let rows: Batches = Batches()
    let errors: Batches = Batches()

    func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput { rows }
    func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { rows }
    func errorOutput(owner: RelationID) -> any RowOutput { errors }
}

extension OperatorKind {
    /// The operator without the optimisations that combine rows, or that depend on workers and epochs.
    fileprivate var plain: OperatorKind {
        switch self {
        case .aggregate(var aggregate):
            aggregate.apart = nil
            return .aggregate(aggregate)
        case .expand(var expand):
            expand.panes = nil
            return .expand(expand)
        case .join(var join):
            join.constant = nil
            return .join(join)
        default: return self
        }
    }
}
