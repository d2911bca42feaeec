internal import Dataflow

// Turns WITH RECURSIVE in a view into a dataflow operator. The operators of the recursive step become a small graph
// inside one recursion operator, which runs on a single worker.

extension Lowering {
    /// Lowers a recursion. The step is first lowered like any plan. Those of its operators that depend on the
    /// recursion's rows then move into the recursion operator.
    func recursion(_ base: Plan, _ step: Plan, _ spec: Analytic.Recursion) throws(Failure) -> Lowered {
        let start: Lowered = try lower(base)
        let first: Lowered = exchange(project(start, start.columns.dropLast()), [])
        let inner: [GraphNode] = nodes(from: .scan(relation: spec.id), to: try lower(step).id)
        let own = Set(inner.map(\.id))
        var inputs: [OperatorID] = [first.id]
        var numbers: [OperatorID: OperatorID] = [:]
        var made: [GraphNode] = []
        func add(_ node: GraphNode, as kind: OperatorKind, reading inputs: [OperatorID]) {
            numbers[node.id] = OperatorID(made.count)
            made.append(
                GraphNode(
                    id: OperatorID(made.count), kind: kind, inputs: inputs.compactMap { numbers[$0] },
                    types: node.types, owner: ""))
        }
        guard let scan: GraphNode = inner.first else {
            throw PlanCheck.defect("a recursion without its rows", after: "all rules")
        }
        add(scan, as: .scan(relation: ""), reading: [])
        for id in inner.flatMap(\.inputs) where !own.contains(id) && numbers[id] == nil {
            guard let other: GraphNode = self[id] else { continue }
            let source: OperatorID = other.kind.isExchange ? other.inputs[0] : id
            inputs.append(node(.exchange(key: []), [source], other.types, "Exchange to one worker"))
            add(other, as: .scan(relation: ""), reading: [])
        }
        for node in inner.dropFirst() {
            switch node.kind {
            case .exchange, .broadcast: numbers[node.id] = numbers[node.inputs[0]]
            case .temporal:
                throw .unsupported(
                    "now() over the rows of a recursion, in its own step", at: nil,
                    hint: "Compare it with a table that the step joins.")
            case .join(var join):
                join.leftExpiry = nil
                join.rightExpiry = nil
                add(node, as: .join(join), reading: node.inputs)
            default: add(node, as: node.kind, reading: node.inputs)
            }
        }
        let id: OperatorID = node(
            .recursion(.init(step: made, isDistinct: spec.isDistinct, levelsMax: recursionLimit)), inputs, first.types,
            "Recursion\(spec.isDistinct ? " of distinct rows" : ""), on one worker; state kept")
        steps[id] = inner.filter { !$0.kind.isExchange }.map(\.id)
        let rows = Lowered(
            id: id, types: first.types, names: first.names, isNullable: first.types.map { _ in true },
            placement: .oneWorker,
            isAppendOnly: false, eventTimes: [],
            keys: spec.isDistinct && !first.types.contains(where: \.hasSeveralEncodings)
                ? [Array(first.types.indices)] : [])
        return project(rows, rows.columns + [.literal(.null, type: .bigint)])
    }

    /// Returns all nodes on the paths from a node of this kind to `last`, in order.
    private func nodes(from kind: OperatorKind, to last: OperatorID) -> [GraphNode] {
        var before: Set<OperatorID> = [last]
        for node in nodes.reversed() where before.contains(node.id) { before.formUnion(node.inputs) }
        var behind: Set<OperatorID> = []
        return nodes.filter {
            before.contains($0.id) && ($0.kind == kind || $0.inputs.contains(where: behind.contains))
                && behind.insert($0.id).inserted
        }
    }
}
