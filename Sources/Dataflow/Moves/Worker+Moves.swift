/// Gives state to other workers and takes theirs, between two epochs.
extension Worker {
    /// The tables of one operator.
    package struct MovingOperator {
        package let id: OperatorID
        package let tables: [StateTable]
    }

    /// The rows that these tables lose or get count as changes of the last epoch, for queries.
    package var movingOperators: [MovingOperator] {
        let places = places
        return installed.compactMap { spec, operation in
            let tables = Self.tables(of: operation, spec, places).filter { $0.lookup == nil }
            return tables.isEmpty ? nil : MovingOperator(id: spec.id, tables: tables)
        }
    }

    /// Runs work on an operator's tables, unless it was given up.
    package func work(on id: OperatorID, _ body: () -> Void) {
        guard let node = nodes[id], !node.stop.isSet else { return }
        let errors: (any Outlet)? = node.operation.errors.take()
        run(node, body)
        node.operation.errors = errors
    }

    /// Call it once the rows have left whose vnodes it loses, and before others come. Returns the operators that must
    /// ``settle(_:)`` after that.
    package func changeOwners(to new: [Int32]) -> [OperatorID] {
        let hadEmptyKey = owners[Self.emptyKeyVNode] == index
        owners = new
        updateExchanges()
        for node in nodes.values { (node.operation as? ColdOperator)?.forgetLargeKeys() }
        guard hadEmptyKey != (new[Self.emptyKeyVNode] == index) else { return [] }
        // A total has its row only where the empty key is, and a recursion cannot lose single keys.
        let whole: [OperatorID] = movingOperators.filter {
            $0.tables[0].place == .columns([]) && $0.tables[0].drop == nil && $0.tables[0].removeKeys == nil
                && !isCold($0.id)
        }.map(\.id)
        for case let node? in whole.map({ nodes[$0] }) { replaceByEmpty(node) }
        return whole
    }

    /// What comes of the rows of these operators has been told.
    package func settle(_ ids: [OperatorID]) {
        for id in ids { work(on: id) { nodes[id]?.operation.flush { _ in } } }
    }

    /// The exchanges that spread rows for other nodes than these leave the rows of vnodes from `end` on where they are.
    package func spread(below end: Int, but done: Set<OperatorID>) {
        partlySpread = end < VNode.count ? (end, done) : nil
        updateExchanges()
    }

    private func updateExchanges() {
        let partial: [Int32] = owners.indices.map { $0 < partlySpread?.end ?? .max ? owners[$0] : Int32(index) }
        for node in nodes.values {
            let isPartial = Self.node(behind: node.id).map { partlySpread?.done.contains($0) == false } == true
            (node.operation as? ExchangeOperator)?.owners = isPartial ? partial : owners
        }
    }

    /// Before the first epoch: goes on with the operators of a worker that has stopped between two epochs.
    package func takeOver(_ former: Worker) throws(StateError) {
        for case (let spec, let fresh?) in installed where !fresh.tables.isEmpty {
            guard let old = former.nodes[spec.id], !old.stop.isSet else {
                throw StateError("operator \(spec.id.rawValue) has stopped")
            }
            replace(spec.id, by: old.operation)
        }
    }

    /// How many rows its exchanges have sent to each vnode.
    package var rowsByVNode: [Int] { Array(vnodeRows.counts) }
}

/// Counts the rows that a worker's exchanges send to each vnode.
final class VNodeCounter {
    let counts: UnsafeMutableBufferPointer<Int> = .allocate(capacity: VNode.count)

    init() { counts.initialize(repeating: 0) }

    deinit { counts.deallocate() }
}
