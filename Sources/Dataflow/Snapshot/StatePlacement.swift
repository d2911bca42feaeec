/// A snapshot may be restored by a different number of workers than wrote it. Each saved row must then end up on the
/// worker to which later rows with the same key will be sent. This enum says how to find that worker for the rows of
/// one table of state. Keys are assigned to workers by *vnode*, a range of key hashes, and an *exchange* is the
/// operator that sends each row to the owner of its vnode.
///
/// ``RowDistribution`` below derives the placement from the graph of operators. ``StateMove`` finds the operators whose
/// rows have no usable placement.
package enum StatePlacement: Sendable, Equatable {
    /// The row goes to the owner of the vnode (hash range) of these columns, as in an exchange by them. Without
    /// columns, it goes to the owner of the empty key.
    case columns([Int])
    /// The row goes to the owner of the vnode that it names in this column.
    case vnode(column: Int)
    /// The row may go to any worker, because it is never retracted.
    case anywhere
    /// The row goes to all workers, because each worker had the same rows.
    case everywhere
    /// The row can go only to a worker with the same vnodes as before, because nothing says which vnode the row belongs
    /// to.
    case unmovable
    /// The row is not restored, because the operator's earlier output stays right if the operator begins anew.
    case nowhere
}

/// Derives for each node of a graph how its rows are spread over the workers, and whether any row is ever retracted.
/// The planner knew the same when it placed the exchanges.
struct RowDistribution {
    /// What is known of a node's output.
    struct Output: Equatable {
        /// Lists of columns. The vnode of each list tells which worker has a row.
        var lists: [[Int]] = []
        /// Whether every worker has all rows.
        var isEverywhere = false
        /// Whether no weight is ever negative.
        var isAppendOnly = false
    }

    private var outputs: [OperatorID: Output] = [:]
    /// The outputs of nodes that stand in for nodes of another graph.
    var given: [OperatorID: Output] = [:]
    private(set) var types: [OperatorID: [DataType]] = [:]

    subscript(id: OperatorID) -> Output { outputs[id] ?? Output() }

    /// Adds a node whose inputs have been added.
    mutating func add(_ node: GraphNode) {
        let width = node.inputs.first.flatMap { types[$0]?.count } ?? 0
        outputs[node.id] = given[node.id] ?? output(node.kind, node.inputs.map { self[$0] }, leftWidth: width)
        types[node.id] = node.types
    }

    /// Removes a node that no other one reads.
    mutating func remove(_ id: OperatorID) { (outputs[id], types[id]) = (nil, nil) }

    /// Adds a node as if it left its input's rows where they are.
    mutating func pass(_ node: GraphNode) { (outputs[node.id], types[node.id]) = (self[node.inputs[0]], node.types) }

    private func output(_ kind: OperatorKind, _ inputs: [Output], leftWidth: Int) -> Output {
        var output = inputs.first ?? Output(isAppendOnly: true)
        switch kind {
        case .source, .scan, .values, .filter, .expand, .view, .sink, .watermark, .records, .index: return output
        case .project(let expressions):
            var places: [Int: Int] = [:]
            for (place, expression) in expressions.enumerated() {
                if case .column(let column, _) = expression, places[column] == nil { places[column] = place }
            }
            output.lists = Self.moved(output.lists) { places[$0] }
        case .recursion: return Output(lists: [[]])
        case .lookup(let lookup): return Self.joined(lookup.join.kind, inputs[0], inputs[1], leftWidth: leftWidth)
        case .unionAll, .paths:
            for input in inputs.dropFirst() {
                output.lists.removeAll { !input.lists.contains($0) }
                output.isAppendOnly = output.isAppendOnly && input.isAppendOnly
            }
        case .join(let join): return Self.joined(join.kind, inputs[0], inputs[1], leftWidth: leftWidth)
        case .aggregate(let aggregate):
            output.lists = Self.moved(output.lists) { aggregate.groupBy.firstIndex(of: $0) }
            output.isAppendOnly = output.isAppendOnly && aggregate.calls.isEmpty
        case .upsert, .topN, .session, .over: output.isAppendOnly = false
        case .temporal(let temporal):
            if temporal.bounds.contains(where: { $0.kind == .before || $0.kind == .until }) {
                output.isAppendOnly = false
            }
        case .process(let process):
            output.lists = output.lists.filter { $0.allSatisfy(process.partitionBy.contains) }
            output.isAppendOnly = true
        case .versions: output.isAppendOnly = true
        case .asOf(let join): output.isAppendOnly = output.isAppendOnly && join.waits
        case .gate(let gate): output.isAppendOnly = gate.kind == .closes || gate.kind == .waits && output.isAppendOnly
        case .exchange(let key, _): (output.lists, output.isEverywhere) = ([key], false)
        case .broadcast: (output.lists, output.isEverywhere) = ([], true)
        case .repeated(let count):
            output.lists = Self.moved(output.lists) { $0 == count ? nil : $0 < count ? $0 : $0 - 1 }
        }
        return output
    }

    private static func joined(
        _ kind: OperatorKind.Join.Kind, _ left: Output, _ right: Output, leftWidth: Int
    ) -> Output {
        var output = Output(isAppendOnly: left.isAppendOnly && right.isAppendOnly && (kind == .inner || kind == .semi))
        // Columns of a side that may be missing do not say where a row is.
        if kind != .full { output.lists = left.lists }
        if kind == .inner { output.lists += right.lists.map { $0.map { $0 + leftWidth } } }
        if kind == .full, left.lists.contains([]), right.lists.contains([]) { output.lists = [[]] }
        return output
    }

    private static func moved(_ lists: [[Int]], _ place: (Int) -> Int?) -> [[Int]] {
        lists.compactMap { list in
            let moved = list.compactMap(place)
            return moved.count == list.count ? moved : nil
        }
    }

    /// Returns the placement of rows that were made from a node's output. `column` says where an output column went.
    func place(of id: OperatorID, column: (Int) -> Int? = { $0 }) -> StatePlacement {
        let output = self[id]
        if output.isEverywhere { return .everywhere }
        if let list = Self.moved(output.lists, column).first { return .columns(list) }
        return output.isAppendOnly ? .anywhere : .unmovable
    }

    /// The place of a table that a node keeps.
    func place(ofTable table: Int, _ node: GraphNode) -> StatePlacement {
        if case .recursion = node.kind { return .columns([]) }
        if case .process = node.kind { return place(of: node.id) }
        guard case .aggregate(let aggregate) = node.kind else { return place(of: node.inputs[table]) }
        if aggregate.apart != nil { return .vnode(column: aggregate.groupBy.count) }
        let place = place(of: node.inputs[0]) { aggregate.groupBy.firstIndex(of: $0) }
        // Groups that lie on several workers are combined downstream, where new groups add to what the old groups gave.
        return place == .anywhere ? .nowhere : place
    }
}

/// Says what must happen before the state of a graph can move to other workers.
package struct StateMove: Sendable, Equatable {
    /// The nodes that keep rows which may be retracted, although nothing says on which worker the rows lie. Each gets
    /// an exchange by all columns in front of it, which from then on places its rows by their contents.
    package private(set) var spread: Set<OperatorID> = []
    /// The nodes whose state cannot move. The relations that read them must be computed again.
    package private(set) var bound: Set<OperatorID> = []

    /// Whether one of these nodes lies downstream of another, so that spreading the upstream node moves the rows that
    /// the other node gets. Sinks do not count, because their changes may lie on any worker.
    package static func isNested(_ spread: Set<OperatorID>, in nodes: [GraphNode]) -> Bool {
        var behind: Set<OperatorID> = []
        for node in nodes where !node.kind.isExchange {
            if case .sink = node.kind { continue }
            let isBehind: Bool = node.inputs.contains(where: behind.contains)
            if isBehind, spread.contains(node.id) { return true }
            if isBehind || spread.contains(node.id) { behind.insert(node.id) }
        }
        return false
    }

    /// Whether the vnode of each row of these nodes can be told from the row's columns.
    package static func namesVNodes(_ ids: [OperatorID], in nodes: [GraphNode]) -> Bool {
        var places = RowDistribution()
        for node in ids.isEmpty ? [] : nodes { places.add(node) }
        return ids.allSatisfy { places.place(of: $0).isByVNode }
    }

    /// `nodes` must be all nodes of the graph, in topological order.
    package init(_ nodes: [GraphNode]) {
        var places = RowDistribution()
        for node in nodes {
            places.add(node)
            switch node.kind {
            case .sink(let sink) where sink.deadLetters != nil: break
            case .view, .sink, .temporal, .gate, .join:
                if node.inputs.indices.contains(where: { places.place(ofTable: $0, node) == .unmovable }) {
                    spread.insert(node.id)
                }
            case .aggregate: if places.place(ofTable: 0, node) == .unmovable { bound.insert(node.id) }
            default: break
            }
        }
    }
}
