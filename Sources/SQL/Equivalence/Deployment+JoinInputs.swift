internal import Dataflow

/// When a table gets another primary key, the views that join it must be computed again. But the old records of the
/// join's other table may have been deleted from the log by then, and the view would lose their rows. The former join
/// still has these rows in its state. So this extension rewires the new join to read the same input operator as the
/// former join, which lets ``ImportPlan`` fill the new join from the former join's state. ``ViewBinder`` tries this as
/// a last resort.
extension Deployment {
    /// Returns the view with joins that read the filters and projections of the former version's joins. nil if no join
    /// can.
    func borrowingJoinInputs(from old: Relation, _ catalog: Catalog) -> Deployment? {
        guard catalog.tables(under: relation).contains(where: { $0.getsAnotherKey(in: catalog) }) else { return nil }
        let own: [OperatorID: GraphNode] = Dictionary(uniqueKeysWithValues: graph.nodes.map { ($0.id, $0) })
        let former: [GraphNode] = catalog.state.nodes(upTo: Set([old.node].compactMap(\.self)))
        func isSame(_ id: OperatorID, _ formerID: OperatorID) -> Bool {
            guard id != formerID else { return catalog.state.node(id).flatMap { catalog[$0.owner] }?.lostRows != nil }
            guard let node: GraphNode = own[id], let other: GraphNode = catalog.state.node(formerID) else {
                return false
            }
            switch node.kind {
            case .filter, .project: return node.kind == other.kind && isSame(node.inputs[0], other.inputs[0])
            default: return false
            }
        }
        var borrowed: [OperatorID: OperatorID] = [:]
        for node in graph.nodes {
            guard case .join(let join) = node.kind else { continue }
            for (port, input) in node.inputs.enumerated() {
                guard let exchange: GraphNode = own[input], case .exchange = exchange.kind,
                    graph.nodes.count(where: { $0.inputs.contains(input) }) == 1
                else { continue }
                for lender in former where lender.kind.hasSameRows(as: join, at: port) {
                    guard let before: GraphNode = catalog.state.node(lender.inputs[port]), case .exchange = before.kind,
                        isSame(exchange.inputs[0], before.inputs[0])
                    else { continue }
                    borrowed[exchange.id] = before.inputs[0]
                }
            }
        }
        guard !borrowed.isEmpty else { return nil }
        var new: Deployment = self
        new.relation.inheritance = nil
        var needed = Set([relation.node].compactMap(\.self))
        for index in new.graph.nodes.indices.reversed() where needed.contains(new.graph.nodes[index].id) {
            if let input: OperatorID = borrowed[new.graph.nodes[index].id] { new.graph.nodes[index].inputs = [input] }
            needed.formUnion(new.graph.nodes[index].inputs)
        }
        new.graph.nodes.removeAll { !needed.contains($0.id) }
        return new
    }
}

extension OperatorKind {
    /// Whether this operator is a join that stores, for the input `port`, the same rows as `other` would. The keys must
    /// agree, because a join does not store rows that cannot match for having a NULL key.
    fileprivate func hasSameRows(as other: OperatorKind.Join, at port: Int) -> Bool {
        guard case .join(let own) = self else { return false }
        return own.kind == other.kind && own.nullSafe == other.nullSafe
            && (port == 0 ? own.leftKeys == other.leftKeys : own.rightKeys == other.rightKeys)
    }
}

extension TableSchema {
    /// Whether the table is a version that is being compiled, with another key than the one before.
    fileprivate func getsAnotherKey(in catalog: Catalog) -> Bool {
        guard catalog[id]?.sequence == 0, let lineage, let former: TableSchema = catalog[lineage.predecessor]?.schema
        else { return false }
        return primaryKey.map { lineage.origins[$0] } != former.primaryKey
    }
}
