/// The engine that computes views. It holds a graph of operators, such as filters, joins and aggregates, and passes
/// changes of rows through the graph in numbered steps, called *epochs*. Each worker thread has its own instance of the
/// same graph, and handles only the vnodes (ranges of key hashes) that it owns. *Exchange* operators send other rows to
/// their owners. A *node* here is one operator in the graph.
///
/// This file has the worker's fields, and installs, replaces and removes operators. Extensions run the epochs.
///
/// A worker is synchronous and single-threaded, and sends nothing itself. Its caller runs an epoch in these steps:
/// ``beginEpoch(watermarks:clock:changed:)``; any number of ``push(_:source:)`` and ``receive(_:)`` in any order;
/// ``finishSources(watermarks:)`` once; and further ``receive(_:)`` until ``isEpochComplete``. After each call, the
/// ``Outbox`` holds the messages for other workers, which the caller must deliver in order.
///
/// The ``Schedule`` decides when each operator flushes the rows that it has held back.
package final class Worker {
    package let index: Int
    package let workerCount: Int
    /// The worker that owns each vnode.
    package internal(set) var owners: [Int32]
    /// The vnode that is partly moved to another worker. While it is set, no node may be installed, and no snapshot may
    /// begin.
    var split: VNode.Split?
    private(set) lazy var vnodeRows = VNodeCounter()
    var nodes: [OperatorID: Node] = [:]
    /// The ids of the nodes, in topological order.
    var order: [OperatorID] = [] { didSet { entries = [] } }
    /// A cache of the nodes at which rows come in, indexed by the last bits of their ids, so that a batch needs no
    /// dictionary.
    private var entries: ContiguousArray<Node?> = []
    /// Caches ``places``.
    var knownPlaces: RowDistribution?
    var givenPlaces: [OperatorID: RowDistribution.Output] = [:]
    /// The source node of each table.
    private(set) var sources: [RelationID: OperatorID] = [:]
    /// The nodes of each relation.
    private(set) var owned: [RelationID: [Node]] = [:]
    /// Nodes whose readers ``route(errors:)`` has still to find.
    var unrouted: [Node] = []
    /// Nodes that were given up, and may still keep state.
    var givenUp: [Node] = []
    /// The nodes that have a ``Demand``.
    var demanded: [Node] = []
    let schedule = Schedule()
    var triggers = Triggers()
    var lastWatermarks: [RelationID: Int64] = [:]
    var lastClock: Int64?
    private var addedCount: Int = 0
    private var originCount: Int = 0
    let outbox = Outbox()
    /// Scratch space for the nodes at which an epoch begins. It is empty otherwise, but keeps its capacity.
    var fed: [Node] = []
    package let readers = OperatorReaders()
    let stop = StopFlag()
    let kept = BufferPool()
    let large: LargeBuffers
    /// Called before the batches that operators get and between the parts of long work. It may give relations up or
    /// ``end()`` the work, but not change the graph.
    package var pause: (() -> Void)? {
        get { stop.pause }
        set { stop.pause = newValue }
    }
    /// Called when an operator gets no memory. It must give up the relations at work, or ``end()`` the work.
    package var refuse: ((_ reason: String) -> Void)? {
        get { stop.refuse }
        set { stop.refuse = newValue }
    }

    /// See ``StopFlag/overrun``.
    package func onOverrun(_ body: @escaping () -> Void) { stop.overrun = body }
    /// The clock that measures the operators' time, read around each batch. It never affects their output.
    package var clock: (() -> Int64)?
    /// The node that works now, and since when.
    var working: (node: Node, since: Int64)? {
        didSet { activity?.show(working) }
    }
    package var activity: WorkerActivity?
    /// Before this time, small batches need no ``pause``.
    var pausesAt: Int64 = .min
    /// Whether semi and anti joins may look up their left rows in tables, instead of storing them. Dataprism 0.6.0
    /// expects these rows in snapshots and in state that moves between workers.
    ///
    /// Once a worker has operators, it may only go from false to true, between two epochs.
    package var looksUpCountedRows: Bool = true {
        didSet { if looksUpCountedRows, !oldValue { nodes.values.forEach(bindLookup) } }
    }
    /// Whether errors show the failed row. That is false for a query, whose error has only a message.
    var showsFailedRows: Bool = true
    var phase: Phase = .complete

    enum Phase {
        /// Sources may push rows. Unless `meets`, none can reach another worker.
        case reading(meets: Bool)
        case flushing, complete
    }

    /// `owners` gives the worker of each vnode; without it, workers own equal, contiguous ranges.
    package init(index: Int, workerCount: Int, owners: [Int32]? = nil) {
        precondition(index >= 0 && index < workerCount)
        self.index = index
        self.workerCount = workerCount
        large = LargeBuffers(small: kept)
        self.owners =
            owners ?? (0..<VNode.count).map { Int32(Self.owner(ofVNode: $0, workerCount: workerCount)) }
        precondition(self.owners.count == VNode.count)
    }

    /// Breaks the reference cycles, because nodes hold each other and the schedule.
    deinit {
        schedule.reset()
        for node in nodes.values { node.consumers = [] }
    }

    /// The default owner of a vnode: workers own equal, contiguous ranges.
    package static func owner(ofVNode vnode: Int, workerCount: Int) -> Int { vnode * workerCount / VNode.count }

    /// For each vnode, whether this worker owns it.
    var ownVNodes: [Bool] { owners.map { Int($0) == index } }

    /// The hash of a key without columns. The worker that owns this key computes the aggregates without `GROUP BY`.
    static let emptyKeyHash: UInt64 = KeyEncoder(types: [], equality: .sql).encode([], count: 1).hash(at: 0)
    var ownsEmptyKey: Bool { KeyOwners(owners, split: split).worker(ofHash: Self.emptyKeyHash) == index }

    /// The node that takes rows from outside the worker.
    func entry(_ id: OperatorID) -> Node? {
        if entries.isEmpty {
            entries = ContiguousArray(repeating: nil, count: 2 << (Int.bitWidth - nodes.count.leadingZeroBitCount))
        }
        let place: Int = id.rawValue & (entries.count - 1)
        if entries[place]?.id != id { entries[place] = nodes[id] }
        return entries[place]
    }

    // MARK: graph

    /// Adds nodes; call it between epochs. Their inputs may be nodes installed earlier, or outputs that only
    /// ``seed(_:output:into:)`` feeds.
    ///
    /// `spread` names nodes whose state has moved: see ``StateMove``.
    package func install(
        _ added: [GraphNode], spread: Set<OperatorID> = [], rowOutputs: any OutputProvider
    ) throws(GraphError) {
        precondition(isEpochComplete, "nodes are installed between epochs")
        let added = spread.isEmpty ? added : spreading(added, spread)
        let types = Dictionary(added.map { ($0.id, $0.types) }) { $1 }
        for spec in added {
            let inputs = spec.inputs.map { types[$0] ?? nodes[$0]?.spec.types ?? [] }
            let operation: Operator
            switch spec.kind {
            case .view(let view): operation = OutputOperator(rowOutputs.rowOutput(view: view, types: spec.types))
            case .sink(let sink):
                let rowOutput: any RowOutput = rowOutputs.rowOutput(sink: sink, types: spec.types)
                operation = sink.deadLetters.map { DeadLetterSink(rowOutput, $0) } ?? OutputOperator(rowOutput)
            case let kind where kind.expressions.contains(where: \.isVolatile) && inputs.count == 1:
                operation = DrawingOperator(
                    try makeOperator(spec, inputs), types: inputs[0], waits: mayTakeBack(spec.inputs[0]))
            default: operation = try makeOperator(spec, inputs)
            }
            operation.errors = rowOutputs.errorOutput(owner: spec.owner)
            add(Node(spec, operation, inputs: inputs, in: self))
        }
    }

    /// Whether a node of a query may emit rows that it takes back before the barrier.
    private func mayTakeBack(_ id: OperatorID) -> Bool {
        switch nodes[id]?.spec.kind {
        case .scan, .values, nil: false
        case .filter, .project, .expand, .unionAll: nodes[id]?.spec.inputs.contains(where: mayTakeBack) == true
        default: true
        }
    }

    private func add(_ node: Node) {
        precondition(nodes[node.spec.id] == nil, "operator \(node.spec.id.rawValue) is installed twice")
        nodes[node.spec.id] = node
        order.append(node.spec.id)
        knownPlaces?.add(node.spec)
        owned[node.spec.owner, default: []].append(node)
        addedCount += 1
        node.rank = addedCount
        if clock != nil, node.meter == nil { node.meter = Meter(node.spec) }
        (node.operation as? ProjectOperator)?.time(by: clock)
        if case .source(let table) = node.spec.kind { sources[table] = node.spec.id }
        connect(node)
        (node.operation as? ProjectOperator)?.takesUpdates(node.hasUpdates, width: node.inputs.first?.count ?? 0)
        bindLookup(of: node)
        triggers.add(node)
        unrouted.append(node)
        forgetDemands()
    }

    /// Gives a new node its place in the ``Schedule``.
    private func connect(_ node: Node) {
        for case (let port, let input?) in node.spec.inputs.map({ nodes[$0] }).enumerated() {
            input.consumers.append(Edge(node: node, port: port))
            node.depth = max(node.depth, input.depth)
            node.origins |= input.origins
            if input.hasUpdates { node.hasUpdates = true }
        }
        if node.origins == 0 {
            node.origins = 1 << (originCount % UInt64.bitWidth)
            originCount += 1
        }
        switch node.spec.kind {
        case .upsert, .aggregate: node.hasUpdates = true
        case .exchange, .broadcast:
            node.depth += 1
            updateStages(of: node.spec.inputs)
        default: break
        }
    }

    /// Replaces the worker's nodes with these, in this order. Only exchanges may have been added or removed.
    func reconnect(_ all: [Node]) {
        nodes = Dictionary(uniqueKeysWithValues: all.map { ($0.id, $0) })
        order = all.map(\.id)
        knownPlaces = nil
        for node in all {
            addedCount += 1
            node.rank = addedCount
            node.consumers = []
            node.depth = 0
            node.feedsExchange = false
            connect(node)
        }
        forgetDemands()
    }

    /// Updates the stages of these nodes and their inputs, after an exchange downstream of them was added or removed.
    private func updateStages(of ids: [OperatorID]) {
        var open = workerCount > 1 ? ids : []
        while let id = open.popLast() {
            guard let node = nodes[id] else { continue }
            let feeds = node.consumers.reversed().contains { $0.node.role == .exchange || $0.node.feedsExchange }
            if exchange(&node.feedsExchange, with: feeds) != feeds { open += node.spec.inputs }
        }
    }

    func makeOperator(_ spec: GraphNode, _ inputs: [[DataType]]) throws(GraphError) -> Operator {
        switch spec.kind {
        case .source, .scan, .unionAll, .paths: return PassOperator()
        case .index(let key): return IndexOperator(key: key, types: spec.types)
        case .lookup(let lookup): return LookupOperator(lookup, left: inputs.first ?? [], right: inputs.last ?? [])
        case .recursion(let recursion): return try RecursionOperator(recursion, types: spec.types)
        case .values(let rows): return ValuesOperator(rows, types: spec.types, isOwner: index == 0)
        case .filter(let condition): return try FilterOperator(condition)
        case .project(let expressions): return try ProjectOperator(expressions)
        case .upsert(let key, let newestBy):
            return UpsertOperator(key: key, newestBy: newestBy, types: spec.types, hasRecords: true)
        case .join(let join):
            guard inputs.count == 2 else { throw GraphError("a join has two inputs, not \(inputs.count)") }
            return try JoinOperator(join, left: inputs[0], right: inputs[1])
        case .aggregate(let aggregate):
            return try AggregateOperator(aggregate, inputTypes: inputs.first ?? [], ownsEmptyKey: ownsEmptyKey)
        case .topN(let topN):
            let types = inputs.first ?? []
            return BoundedTopNOperator.serves(topN)
                ? BoundedTopNOperator(topN, types: types) : TopNOperator(topN, types: types)
        case .exchange, .broadcast: return makeExchange(spec)
        case .repeated(let count): return RepeatOperator(count: count)
        case .expand(let expand): return try ExpandOperator(expand, types: inputs.first ?? [])
        case .session(let session): return SessionOperator(session, types: inputs.first ?? [])
        case .process(let process): return try ProcessOperator(process, types: inputs.first ?? [])
        case .over(let over): return try OverOperator(over, types: inputs.first ?? [])
        case .temporal(let temporal): return TemporalOperator(temporal, types: inputs.first ?? [])
        case .asOf(let join):
            guard inputs.count == 2 else { throw GraphError("a join has two inputs, not \(inputs.count)") }
            return try AsOfOperator(join, left: inputs[0], right: inputs[1])
        case .records: return RecordsOperator()
        case .versions(let versions): return VersionsOperator(versions, types: spec.types.dropLast(2))
        case .watermark(let tables): return WatermarkOperator(tables)
        case .gate(let gate): return TemporalOperator(gate, types: inputs.first ?? [])
        case .view, .sink: preconditionFailure("outlets are made when they are installed")
        }
    }

    /// The memory that an operator without entries may keep for later ones.
    static var emptyStateBytesMax: Int { 1 << 20 }

    /// Replaces an operator that has flushed and keeps nothing by a new one, to release its memory.
    func renew(_ node: Node) {
        if node.operation is ColdOperator { return }
        // Lookups may still need the index, and a recursion's operators renew themselves.
        if node.operation is IndexOperator || node.operation is RecursionOperator { return }
        replaceByEmpty(node)
    }

    func replaceByEmpty(_ node: Node) {
        let operation: Operator
        do throws(GraphError) {
            operation = try makeOperator(node.spec, node.inputs)
        } catch {
            preconditionFailure("operator \(node.spec.id.rawValue) could be made once: \(error)")
        }
        replace(node.spec.id, by: operation)
    }

    /// Gives a node another operator of the same kind, between two epochs.
    func replace(_ id: OperatorID, by operation: Operator) {
        guard let node = nodes[id] else { return }
        operation.stop = node.operation.stop
        operation.errors = node.operation.errors
        if let clock = node.clock { operation.advance(clock: clock) }
        let reader: TableRows? =
            (node.operation as? UpsertOperator)?.reader ?? (node.operation as? ColdOperator)?.reader
        if let next = operation as? UpsertOperator { reader?.follow(next) }
        if let next = operation as? ColdOperator { reader?.follow(next, keepsHistory: false) }
        node.operation = operation
        bindLookup(of: node)
    }

    /// An exchange sends its messages through this worker's outbox.
    func makeExchange(_ spec: GraphNode) -> Operator {
        let (outbox, edge) = (outbox, spec.id)
        let send = { (target: Int, delta: Delta) in outbox.send(delta, on: edge, to: target) }
        guard case .exchange(let key, let combine) = spec.kind else {
            return BroadcastOperator(index: index, workerCount: workerCount, send: send)
        }
        return ExchangeOperator(
            key: key, combine: combine, types: spec.types, index: index, workerCount: workerCount, owners: owners,
            counter: vnodeRows, send: send)
    }

    /// Removes nodes with their state; call it between epochs. No other node may consume them.
    package func remove(_ ids: Set<OperatorID>) {
        precondition(isEpochComplete, "nodes are removed between epochs")
        let ids = withExchanges(ids)
        let gone: [Node] = ids.compactMap { nodes[$0] }.sorted { $0.rank > $1.rank }
        unrouted = (unrouted + withFeeders(gone)).filter { !ids.contains($0.spec.id) }
        for node in gone {
            order.remove(at: place(of: node))
            knownPlaces?.remove(node.spec.id)
            nodes[node.spec.id] = nil
            if case .source(let table) = node.spec.kind, sources[table] == node.spec.id { sources[table] = nil }
        }
        for node in gone { node.consumers = [] }
        let inputs = Set(gone.flatMap(\.spec.inputs))
        for input in inputs { nodes[input]?.consumers.removeAll { ids.contains($0.node.spec.id) } }
        updateStages(of: Array(inputs))
        for owner in Set(gone.map(\.spec.owner)) {
            let left: [Node] = owned[owner, default: []].filter { !ids.contains($0.spec.id) }
            owned[owner] = left.isEmpty ? nil : left
        }
        givenUp.removeAll { ids.contains($0.spec.id) }
        schedule.reset()
        triggers.remove(ids)
        readers.remove(ids)
        forgetDemands()
    }

    /// Where a node is in ``order``.
    private func place(of node: Node) -> Int {
        var (low, high): (Int, Int) = (0, order.count - 1)
        while low < high {
            let middle: Int = (low + high) / 2
            if nodes[order[middle]]?.rank ?? 0 < node.rank { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Gives shared operators of dropped relations to the first relation that still reads them.
    package func reown(_ names: Set<RelationID>) {
        let left: [Node] = names.flatMap { owned.removeValue(forKey: $0) ?? [] }.sorted { $0.rank > $1.rank }
        for node in left {
            if let successor: RelationID = node.consumers.first?.node.spec.owner { node.spec.owner = successor }
            owned[node.spec.owner, default: []].append(node)
        }
        unrouted += withFeeders(left)
    }

    /// Takes nodes with their state from another instance of the same worker; call it when both are between epochs.
    package func adopt(_ ids: Set<OperatorID>, from other: Worker) {
        precondition(
            isEpochComplete && other.isEpochComplete && index == other.index && workerCount == other.workerCount)
        let ids = other.withExchanges(ids)
        let moved = other.order.filter { ids.contains($0) }.compactMap { other.nodes[$0] }
        other.remove(ids)
        if other.looksUpCountedRows { looksUpCountedRows = true }
        for node in moved {
            // An exchange sends its messages through the outbox that it was made with.
            let operation = node.spec.kind.isExchange ? makeExchange(node.spec) : node.operation
            let moved = Node(node.spec, operation, inputs: node.inputs, in: self)
            moved.clock = node.clock
            moved.prefilters = node.prefilters
            moved.meter = node.meter
            (moved.rowsIn, moved.rowsOut, moved.nanoseconds) = (node.rowsIn, node.rowsOut, node.nanoseconds)
            add(moved)
        }
    }

    // MARK: snapshots

    /// All nodes in topological order, each with its operator unless that was given up.
    var installed: [(spec: GraphNode, operation: Operator?)] {
        order.compactMap { nodes[$0] }.map { ($0.spec, $0.stop.isSet ? nil : $0.operation) }
    }

    /// Tells all operators the clock of the last epoch, before the first one that they see.
    func resume(clock: Int64) {
        for node in nodes.values {
            node.clock = clock
            node.operation.advance(clock: clock)
        }
    }

    // MARK: facts

    /// Counters and state of every node, in topological order.
    package func statistics() -> [OperatorStatistics] {
        order.compactMap { nodes[$0] }.map { node in
            OperatorStatistics(
                id: node.spec.id, kind: node.spec.kind.name, owner: node.spec.owner, rowsIn: node.rowsIn,
                rowsOut: node.rowsOut,
                stateEntries: node.operation.stateEntries, stateBytes: node.operation.stateBytes,
                nanoseconds: node.nanoseconds, parts: (node.operation as? ProjectOperator)?.times,
                hot: node.meter?.keys?.hottest, nulls: node.meter?.nulls, bytesIn: node.meter?.bytesIn,
                diskBytes: node.operation.diskBytes, comparedPairs: (node.operation as? JoinOperator)?.comparedPairs,
                lastClosing: (node.operation as? TemporalOperator)?.lastClosing)
        }
    }

    /// How many operators the last epoch has reached.
    package var activeCount: Int { schedule.active.count }

    /// The memory of all operators.
    package var stateBytes: Int { nodes.values.reduce(0) { $0 + $1.operation.stateBytes } }
}
