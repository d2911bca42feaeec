/// Rows that lack what no operator reads.
///
/// A row error shows the operator's whole input row, and must not depend on what other views read. So the operators
/// that get partial rows hold their errors back. If there are any, they run once more on the whole rows, only to report.
extension Worker {
    /// What is read of a node's rows.
    final class Demand {
        /// For each column; nil if all is read.
        fileprivate var needs: [Need]?
        /// The nodes behind it that may get partial rows.
        fileprivate var readers: [Node] = []
        /// So many batches are made whole, because errors tend to come again.
        fileprivate var wholeBatches: Int = 0
    }

    private static let wholeBatchesAfterError: Int = 64

    /// What is read of the next batch of a node's rows; nil for all.
    package func needs(of id: OperatorID) -> [Need]? {
        guard let node: Node = nodes[id] else { return nil }
        let demand: Demand = demand(of: node)
        guard demand.wholeBatches > 0 else { return demand.needs }
        demand.wholeBatches -= 1
        return nil
    }

    private func demand(of node: Node) -> Demand {
        if let known: Demand = demands[node.spec.id] { return known }
        let demand: Demand = Demand()
        let needs: [Need] = findNeeds(of: node, &demand.readers)
        if needs.contains(where: { $0 != .whole }) { demand.needs = needs }
        demands[node.spec.id] = demand
        return demand
    }

    private func findNeeds(of node: Node, _ readers: inout [Node]) -> [Need] {
        var needs: [Need] = node.spec.types.map { _ in node.taps.isEmpty ? .nothing : .whole }
        for (consumer, _) in consumers[node.spec.id] ?? [] where consumer.outlet(for: .ofTable) == nil {
            guard consumer.takesPartialRows else {
                needs = needs.map { _ in .whole }
                continue
            }
            readers.append(consumer)
            let output: [Need] = findNeeds(of: consumer, &readers)
            consumer.operation.outputNeeds = output
            consumer.spec.kind.addNeeds(output, to: &needs)
        }
        return needs
    }

    /// See ``Operator/visibleNeeds``. With them, `unnest` does not copy its array for each element.
    func visibleNeeds(of node: Node) -> [Need]? {
        guard node.taps.isEmpty else { return nil }
        var needs: [Need] = node.spec.types.map { _ in .nothing }
        for (consumer, _) in consumers[node.spec.id] ?? [] {
            guard consumer.sieves.isEmpty, case .project(let expressions) = consumer.spec.kind,
                consumer.operation is ProjectOperator, !showsFailedRows || expressions.allSatisfy(\.children.isEmpty)
            else { return nil }
            for column in expressions.flatMap(\.columns) { needs[column] = .whole }
        }
        return needs
    }

    /// Takes rows of a source that have what ``needs(of:)`` has named. `whole` gives the same rows with all values.
    package func push(_ delta: Delta, source: OperatorID, whole: () -> Delta) {
        guard let node: Node = nodes[source] else { return }
        passPartialRows(of: node, { push(delta, source: source) }, whole: whole)
    }

    /// Takes the whole rows later in the same epoch, if `whole` could not give them.
    package func reportErrors(in whole: Delta, source: OperatorID) {
        guard let node: Node = nodes[source] else { return }
        whole.forEachBatch { reportErrors($0, behind: node) }
    }

    private func passPartialRows(of node: Node, _ pass: () -> Void, whole: () -> Delta) {
        let demand: Demand = demand(of: node)
        for reader in demand.readers { reader.operation.heldErrors = 0 }
        pass()
        var errors: Int = 0
        for reader in demand.readers { errors += reader.operation.heldErrors.take() ?? 0 }
        guard errors > 0 else { return }
        demand.wholeBatches = Self.wholeBatchesAfterError
        whole().forEachBatch { reportErrors($0, behind: node) }
    }

    private func reportErrors(_ rows: Delta, behind node: Node) {
        for (reader, _) in consumers[node.spec.id] ?? [] where reader.takesPartialRows && !reader.stop.endsWork() {
            reader.operation.visibleNeeds = nil
            run(reader) { reader.operation.process(rows, port: 0) { reportErrors($0, behind: reader) } }
        }
    }

    /// Has an operator emit its changes.
    func flush(_ node: Node) {
        guard node.operation.flushesParts else { return node.operation.flush { emit($0, from: node) } }
        node.operation.flushParts { rows in
            guard let needs: [Need] = needs(of: node.spec.id) else { return emit(rows(nil), from: node) }
            passPartialRows(of: node, { emit(rows(needs), from: node) }, whole: { rows(nil) })
        }
    }
}

extension Worker.Node {
    /// A sieve may read any column.
    fileprivate var takesPartialRows: Bool { spec.kind.isRowByRow && sieves.isEmpty }
}
