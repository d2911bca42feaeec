// When nodes join or leave, or the load is uneven, keys move between *workers*, the threads that compute views. This
// file has one worker's part in such a move. Keys are hashed to *vnodes*, and each vnode belongs to one worker. A large
// vnode moves in smaller *parts*, and is *split* between two workers meanwhile.
//
// Between two *epochs* (steps of the pipeline), the worker lists the state that must leave, and points its *exchanges*,
// the operators that route rows by key, to the new owners. A new worker can also take over the operators of a stopped
// worker. The rows that are sent to each vnode are counted as a measure of its load.

extension Worker {
    /// The tables of one operator.
    package struct MovingOperator {
        package let id: OperatorID
        package let tables: [StateTable]
    }

    /// The operators that have state to move. For queries, the rows that their tables lose or gain count as changes of
    /// the last epoch.
    package var movingOperators: [MovingOperator] {
        let places = places
        return installed.compactMap { spec, operation in
            let tables = Self.tables(of: operation, spec, places).filter { $0.lookup == nil }
            return tables.isEmpty ? nil : MovingOperator(id: spec.id, tables: tables)
        }
    }

    /// Runs work on an operator's tables, and discards the errors of rows meanwhile. Does nothing if the operator has
    /// been stopped.
    package func work(on id: OperatorID, _ body: () -> Void) {
        guard let node = nodes[id], !node.stop.isSet else { return }
        let errors: (any RowOutput)? = node.operation.errors.take()
        run(node, body)
        node.operation.errors = errors
    }

    /// Returns the keys that this worker must give away before ``changeOwners(to:)``.
    package func targets(for new: KeyOwners) -> KeyTargets {
        KeyTargets(of: index, from: KeyOwners(owners, split: split), to: new)
    }

    /// Switches to the new owners. Call it after the outgoing rows have left, and before the incoming rows arrive.
    /// Returns the operators that must ``settle(_:)`` afterwards. A split vnode must finish its move before any other
    /// vnode moves.
    package func changeOwners(to new: KeyOwners) -> [OperatorID] {
        let hadEmptyKey = ownsEmptyKey
        owners = new.vnodes
        split = new.split
        let detours: Set<OperatorID> = updateDetours()
        let routes: [Int32] = new.routes
        for node in nodes.values {
            (node.operation as? ExchangeOperator)?.owners = detours.contains(node.id) ? owners : routes
            (node.operation as? ColdOperator)?.forgetLargeKeys()
        }
        guard hadEmptyKey != ownsEmptyKey else { return [] }
        // An aggregate without GROUP BY has its row only on the owner of the empty key, and a recursion cannot remove
        // single keys. So such operators are replaced by empty ones.
        let whole: [OperatorID] = movingOperators.filter {
            $0.tables[0].place == .columns([]) && $0.tables[0].drop == nil && $0.tables[0].removeKeys == nil
                && !isCold($0.id)
        }.map(\.id)
        for case let node? in whole.map({ nodes[$0] }) { replaceByEmpty(node) }
        return whole
    }

    /// Flushes these operators and discards their output, which the former owner of their rows has emitted already.
    package func settle(_ ids: [OperatorID]) {
        for id in ids { work(on: id) { nodes[id]?.operation.flush { _ in } } }
    }

    /// A partial aggregate keeps its groups by whole vnodes, and the groups move only with their vnode's last part. So
    /// while a vnode is split, an extra exchange sends the rows of the moved parts back to the old owner, which has the
    /// groups. Adds or removes these exchanges, and returns their ids.
    private func updateDetours() -> Set<OperatorID> {
        var all: [Node] = []
        var detours: Set<OperatorID> = []
        for case let node? in order.map({ nodes[$0] }) {
            defer { all.append(node) }
            guard case .aggregate(let aggregate) = node.spec.kind, let key: [Int] = aggregate.apart else { continue }
            let id: OperatorID = Self.exchangeID(before: node.id, 0)
            detours.insert(id)
            if split == nil, nodes[id] != nil {
                node.spec.inputs = all.removeLast().spec.inputs
            } else if split != nil, nodes[id] == nil {
                let spec = GraphNode(
                    id: id, kind: .exchange(key: key), inputs: node.spec.inputs, types: node.inputs[0],
                    owner: node.spec.owner)
                all.append(Node(spec, makeExchange(spec), inputs: node.inputs, in: self))
                all.last?.readers = node.readers
                node.spec.inputs = [id]
            }
        }
        if all.count != order.count { reconnect(all) }
        return detours
    }

    /// Lets the exchanges that feed operators outside `done` distribute rows up to the end of `parts`. Rows of later
    /// parts stay on this worker. Returns the keys whose state must follow the rows.
    package func spread(_ parts: Range<Int>, but done: Set<OperatorID>) -> KeyTargets {
        func placed(below end: Int) -> KeyOwners {
            let (vnode, rest) = end.quotientAndRemainder(dividingBy: VNode.partsEach)
            return KeyOwners(
                owners.indices.map { $0 < vnode ? owners[$0] : Int32(index) },
                split: rest == 0 ? nil : VNode.Split(end: end, taker: owners[vnode]))
        }
        let new: KeyOwners = placed(below: parts.upperBound)
        let routes: [Int32] = new.routes
        for node in nodes.values where Self.node(behind: node.id).map(done.contains) == false {
            (node.operation as? ExchangeOperator)?.owners = routes
        }
        return KeyTargets(of: index, from: placed(below: parts.lowerBound), to: new)
    }

    /// Adopts the operators, with their state, of a worker that has stopped between two epochs. Call it before this
    /// worker's first epoch.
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
