// Column pruning at run time. If a table has fifty columns and its views read three, decoding the others is wasted
// work. So the worker finds out which columns the downstream operators read, and sources and tables produce *partial
// rows* without the other columns.
//
// Errors complicate that. The error of a failed row shows the operator's whole input row, and must not depend on which
// columns other views read. So operators that get partial rows hold their errors back. If there are any errors, the
// operators run once more on the whole rows, only to report the errors.

extension Worker {
    /// Says which parts of a node's rows are read downstream.
    final class Demand {
        /// The need for each column, or nil if everything is read.
        fileprivate var needs: [Need]?
        /// Holds back the errors of the nodes after this one that may get partial rows.
        fileprivate let errors = Operator.HeldErrors()
        /// The number of further batches that get all their columns, because errors tend to repeat.
        fileprivate var wholeBatches: Int = 0
        /// Set for a set-returning function; see ``Operator/visibleNeeds``.
        fileprivate(set) var visibleNeeds: [Need]?
    }

    private static let wholeBatchesAfterError: Int = 64

    /// Returns which parts of each column are read downstream in the node's next batch, or nil if everything is read.
    package func needs(of id: OperatorID) -> [Need]? { entry(id).flatMap { nextNeeds(demand(of: $0)) } }

    private func nextNeeds(_ demand: Demand) -> [Need]? {
        guard demand.wholeBatches > 0 else { return demand.needs }
        demand.wholeBatches -= 1
        return nil
    }

    /// Call this after a change of the graph, its imports or its prefilters.
    func forgetDemands() { for node in exchange(&demanded, with: []) { node.demand = nil } }

    func demand(of node: Node) -> Demand {
        if let known: Demand = node.demand { return known }
        let demand: Demand = Demand()
        node.demand = demand
        demanded.append(node)
        guard node.role != .expand else {
            demand.visibleNeeds = visibleNeeds(of: node)
            return demand
        }
        let needs: [Need] = findNeeds(of: node, demand.errors)
        if needs.contains(where: { $0 != .whole }) { demand.needs = needs }
        if node.role == .upsert { _ = findReads(of: node) }
        return demand
    }

    /// Tells a node's edges which columns are read behind them, and returns all these.
    ///
    /// An operator that may fail reads its whole input, because its errors show that.
    private func findReads(of node: Node) -> ColumnSet {
        var all: ColumnSet = node.imports.isEmpty ? .empty : .all
        for (place, edge) in node.consumers.enumerated() {
            let reads: ColumnSet =
                edge.node.takesPartialRows ? edge.node.spec.kind.reads(for: findReads(of: edge.node)) : .all
            node.consumers[place].reads = reads
            all.formUnion(reads)
        }
        return all
    }

    private func findNeeds(of node: Node, _ errors: Operator.HeldErrors) -> [Need] {
        var needs: [Need] = node.spec.types.map { _ in node.imports.isEmpty ? .nothing : .whole }
        for consumer in node.consumers.lazy.map(\.node) where consumer.rowOutput(for: .ofTable) == nil {
            guard consumer.takesPartialRows else {
                needs = needs.map { _ in .whole }
                continue
            }
            consumer.operation.heldErrors = errors
            let output: [Need] = findNeeds(of: consumer, errors)
            consumer.operation.outputNeeds = output
            consumer.spec.kind.addNeeds(output, to: &needs)
        }
        return needs
    }

    /// See ``Operator/visibleNeeds``. With them, `unnest` does not copy its array for each element.
    private func visibleNeeds(of node: Node) -> [Need]? {
        guard node.imports.isEmpty else { return nil }
        var needs: [Need] = node.spec.types.map { _ in .nothing }
        for consumer in node.consumers.lazy.map(\.node) {
            guard consumer.prefilters.isEmpty, case .project(let expressions) = consumer.spec.kind,
                consumer.operation is ProjectOperator, !showsFailedRows || expressions.allSatisfy(\.children.isEmpty)
            else { return nil }
            for column in expressions.flatMap(\.columns) { needs[column] = .whole }
        }
        return needs
    }

    /// Takes partial rows of a source, which have the parts that ``needs(of:)`` has named. `whole` gives the same rows
    /// with all values.
    package func push(_ delta: Delta, source: OperatorID, whole: () -> Delta) {
        guard let node: Node = entry(source) else { return }
        passPartialRows(of: node, { push(delta, source: source) }, whole: whole)
    }

    /// Reports the errors of partial rows later in the same epoch, if the `whole` closure of their push could not give
    /// the whole rows.
    package func reportErrors(in whole: Delta, source: OperatorID) {
        guard let node: Node = entry(source) else { return }
        whole.forEachBatch { reportErrors($0, behind: node) }
    }

    private func passPartialRows(of node: Node, _ pass: () -> Void, whole: () -> Delta) {
        let demand: Demand = demand(of: node)
        demand.errors.count = 0
        pass()
        guard demand.errors.count.take() ?? 0 > 0 else { return }
        demand.wholeBatches = Self.wholeBatchesAfterError
        whole().forEachBatch { reportErrors($0, behind: node) }
    }

    private func reportErrors(_ rows: Delta, behind node: Node) {
        for reader in node.consumers.lazy.map(\.node) where reader.takesPartialRows && !reader.stop.endsWork() {
            reader.operation.visibleNeeds = nil
            run(reader) { reader.operation.process(rows, port: 0) { reportErrors($0, behind: reader) } }
        }
    }

    /// Has an operator emit its changes.
    func flush(_ node: Node) {
        guard node.operation.flushesParts else { return node.operation.flush { emit($0, from: node) } }
        let changed: ColumnSet = node.operation.changedColumns
        node.operation.flushParts { rows in
            guard let needs: [Need] = nextNeeds(demand(of: node)) else {
                return emit(rows(nil), from: node, changed: changed)
            }
            passPartialRows(of: node, { emit(rows(needs), from: node, changed: changed) }, whole: { rows(nil) })
        }
    }
}

extension Worker.Node {
    /// Whether the node can work on partial rows. A node with a prefilter cannot, because the prefilter may read any
    /// column.
    fileprivate var takesPartialRows: Bool { spec.kind.isRowByRow && prefilters.isEmpty }
}

extension OperatorKind {
    /// The input columns that a row-by-row operator reads, if the columns `output` of its rows are read.
    fileprivate func reads(for output: ColumnSet) -> ColumnSet {
        guard expressions.allSatisfy(\.cannotFail) else { return .all }
        var reads = output
        var used: [Expression] = expressions
        switch self {
        case .project(let values):
            reads = .empty
            used = values.indices.filter(output.contains).map { values[$0] }
        case .expand(let expand):
            used = expand.functions.flatMap(\.arguments)
            guard expand.functions.allSatisfy({ $0.key.functionName == "unnest" }), used.allSatisfy(\.cannotFail) else {
                return .all
            }
        default: break
        }
        for column in used.flatMap(\.columns) { reads.insert(column) }
        return reads
    }
}

extension Expression {
    /// True only if the expression cannot fail. It may also be false for an expression that never fails.
    fileprivate var cannotFail: Bool {
        guard case .call(let key, let arguments, _) = self else { return children.allSatisfy(\.cannotFail) }
        let takesPart = ["->", "->>"].contains(key.functionName) && arguments.first?.type == .jsonb
        return (takesPart || ["=", "<>", "<", "<=", ">", ">="].contains(key.functionName))
            && arguments.allSatisfy(\.cannotFail)
    }
}
