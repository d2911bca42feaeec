/// One worker's instance of the dataflow graph: all operators, for the vnodes that it owns. Synchronous and
/// single-threaded.
///
/// An epoch consists of ``beginEpoch(watermarks:clock:changed:)``, any number of ``push(_:source:)`` and ``receive(_:from:)`` in any
/// order, ``finishSources()`` once, and more messages until ``isEpochComplete``. After each call the outbox has the
/// messages for other workers, in order. An operator flushes when all its inputs have: on this worker and, for an
/// exchange, on all others. Operators that nothing can reach in an epoch take no part in it.
package final class Worker {
    package let index: Int
    package let workerCount: Int
    /// The worker that owns each vnode.
    private let owners: [Int32]
    var nodes: [OperatorID: Node] = [:]
    /// In topological order.
    var order: [OperatorID] = [] {
        didSet { knownPlaces = nil }
    }
    /// See ``places``.
    var knownPlaces: RowPlaces?
    /// The consumers of each output, including outputs of other workers' nodes.
    var consumers: [OperatorID: [(node: Node, port: Int)]] = [:]
    /// The source node of each table.
    private(set) var sources: [RelationID: OperatorID] = [:]
    /// The nodes of each relation.
    private(set) var owned: [RelationID: [Node]] = [:]
    /// Nodes whose readers ``route(errors:)`` has still to find.
    var unrouted: [Node] = []
    /// Nodes that were given up, and may still keep state.
    var givenUp: [Node] = []
    /// What is read of the rows of sources, upserts and top-ns. It is found anew after a change of the graph.
    var demands: [OperatorID: Demand] = [:]
    /// The nodes that take part in the epoch, in topological order.
    private var active: [Node] = []
    /// Nodes that take part in the next epoch whatever it brings.
    private var due: [Node] = []
    private var temporals: [Node] = []
    /// The nodes that tell watermarks. They take part in every epoch.
    private var watchers: [Node] = []
    private(set) var lastWatermarks: [RelationID: Int64] = [:]
    private var addedCount: Int = 0
    private let outbox = Outbox()
    let stop = StopFlag()
    let large = LargeBuffers()
    /// Called before each batch that an operator gets and between the parts of long work. It may give relations up or ``end()`` the work, but
    /// not change the graph.
    package var pause: (() -> Void)? {
        get { stop.pause }
        set { stop.pause = newValue }
    }
    /// Called when an operator gets no memory. It must give up the relations at work, or ``end()`` the work.
    package var refuse: ((_ reason: String) -> Void)? {
        get { stop.refuse }
        set { stop.refuse = newValue }
    }
    /// Read around each batch, if there is one, to tell where time goes; it decides nothing of what operators give.
    package var clock: (() -> Int64)?
    /// The node that works now, and since when.
    var working: (node: Node, since: Int64)? {
        didSet { sign?.show(working) }
    }
    package var sign: WorkSign?
    /// A query's error has only its message.
    var showsFailedRows: Bool = true
    /// Whether it sends one barrier for each edge, to ``OutboundMessage/everyone``, and gets one back when the rows of all
    /// other workers have come. Otherwise it exchanges barriers with each of them.
    package var gathersBarriers: Bool = false
    private var unfinished = 0
    private var sourcesFinished = true

    /// An installed node: its operator, and its progress in the current epoch.
    final class Node {
        var spec: GraphNode
        var operation: Operator
        /// The last clock time that the operator was told.
        var clock: Int64?
        /// The number of inputs that have not reached the barrier.
        var pending = 0
        /// For an exchange: the number of barriers that have not come.
        var awaited = 0
        var barrierSent = false
        var isDone = true
        /// Whether rows were taken back from it in this epoch.
        var hasRetractions: Bool = false
        /// It goes to disk before its next batch, if it can.
        var spill: (() -> Void)?
        /// Whether the operators behind it are at work on its rows.
        var isEmitting: Bool = false
        /// Whether it takes part in the epoch.
        var isActive: Bool = false
        /// Greater than that of its inputs.
        var rank: Int = 0
        var rowsIn: Int64 = 0
        var rowsOut: Int64 = 0
        /// Spent in the operator itself, without what it passed rows to; and what that was when the epoch began.
        var nanoseconds: Int64 = 0
        var nanosecondsBefore: Int64 = 0
        /// nil if the worker has no clock.
        var meter: Meter?

        /// The types of the operator's inputs.
        let inputs: [[DataType]]
        /// Set when the node's relations have been given up.
        let stop: StopFlag
        /// While it builds only a slice: what it takes on each input. Otherwise it is empty.
        var sieves: [SliceSieve] = []
        /// The relations that need its rows, as ``Worker/route(errors:)`` last found them.
        var readers: Set<RelationID> = []
        /// These get its rows for operators of other lanes.
        var taps: [TappedRows] = []

        init(_ spec: GraphNode, _ operation: Operator, inputs: [[DataType]], _ common: StopFlag) {
            self.spec = spec
            self.operation = operation
            self.inputs = inputs
            stop = StopFlag(common: common)
            operation.stop = stop
        }
    }

    /// Messages for other workers. It is a class so that exchanges can share it.
    private final class Outbox {
        var messages: [OutboundMessage] = []
    }

    /// `owners` gives the worker of each vnode; without it, workers own equal, contiguous ranges.
    package init(index: Int, workerCount: Int, owners: [Int32]? = nil) {
        precondition(index >= 0 && index < workerCount)
        self.index = index
        self.workerCount = workerCount
        self.owners =
            owners ?? (0..<VNode.count).map { Int32(Self.owner(ofVNode: $0, workerCount: workerCount)) }
        precondition(self.owners.count == VNode.count)
    }

    /// The default owner of a vnode: workers own equal, contiguous ranges.
    package static func owner(ofVNode vnode: Int, workerCount: Int) -> Int { vnode * workerCount / VNode.count }

    /// For each vnode, whether this worker owns it.
    var ownVNodes: [Bool] { owners.map { Int($0) == index } }

    /// The owner of the empty key has the global aggregates.
    private static let emptyKeyHash: UInt64 = KeyEncoder(types: [], equality: .sql).encode([], count: 1).hash(at: 0)

    // MARK: graph

    /// Adds nodes; call it between epochs. Their inputs may be nodes installed earlier, or outputs that only
    /// ``seed(_:output:into:)`` feeds.
    ///
    /// `spread` names nodes whose state has moved: see ``StateMove``.
    package func install(
        _ added: [GraphNode], spread: Set<OperatorID> = [], outlets: any OutletProvider
    ) throws(GraphError) {
        precondition(isEpochComplete, "nodes are installed between epochs")
        let added = spread.isEmpty ? added : spreading(added, spread)
        let types = Dictionary(added.map { ($0.id, $0.types) }) { $1 }
        for spec in added {
            let inputs = spec.inputs.map { types[$0] ?? nodes[$0]?.spec.types ?? [] }
            let operation: Operator
            switch spec.kind {
            case .view(let view): operation = OutletOperator(outlets.outlet(view: view, types: spec.types))
            case .sink(let sink):
                let outlet: any Outlet = outlets.outlet(sink: sink, types: spec.types)
                operation = sink.deadLetters.map { DeadLetterSink(outlet, $0) } ?? OutletOperator(outlet)
            case let kind where kind.expressions.contains(where: \.isVolatile) && inputs.count == 1:
                operation = DrawingOperator(
                    try makeOperator(spec, inputs), types: inputs[0], waits: mayTakeBack(spec.inputs[0]))
            default: operation = try makeOperator(spec, inputs)
            }
            operation.errors = outlets.errorOutlet(owner: spec.owner)
            add(Node(spec, operation, inputs: inputs, stop))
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
        owned[node.spec.owner, default: []].append(node)
        addedCount += 1
        node.rank = addedCount
        if clock != nil, node.meter == nil { node.meter = Meter(node.spec) }
        (node.operation as? ProjectOperator)?.time(by: clock)
        if case .source(let table) = node.spec.kind { sources[table] = node.spec.id }
        if case .temporal = node.spec.kind { temporals.append(node) }
        if case .watermark = node.spec.kind { watchers.append(node) }
        bindLookup(of: node)
        due.append(node)
        unrouted.append(node)
        demands = [:]
        for (port, input) in node.spec.inputs.enumerated() { consumers[input, default: []].append((node, port)) }
    }

    func makeOperator(_ spec: GraphNode, _ inputs: [[DataType]]) throws(GraphError) -> Operator {
        let ownsEmptyKey = Int(owners[VNode.of(hash: Self.emptyKeyHash)]) == index
        switch spec.kind {
        case .source, .scan, .unionAll, .paths: return PassOperator()
        case .index(let key): return IndexOperator(key: key, types: spec.types)
        case .lookup(let lookup): return LookupOperator(lookup, left: inputs.first ?? [], right: inputs.last ?? [])
        case .recursion(let recursion): return try RecursionOperator(recursion, types: spec.types)
        case .values(let rows): return ValuesOperator(rows, types: spec.types, isOwner: index == 0)
        case .filter(let condition): return try FilterOperator(condition)
        case .project(let expressions): return try ProjectOperator(expressions)
        case .upsert(let key, let newestBy): return UpsertOperator(key: key, newestBy: newestBy, types: spec.types)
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
    private static let emptyStateBytesMax = 1 << 20

    /// Replaces an operator that has flushed and keeps nothing by a new one, to release its memory.
    private func renew(_ node: Node) {
        if node.operation is ColdOperator { return }
        // Lookups may still need the index, and a recursion's operators renew themselves.
        if node.operation is IndexOperator || node.operation is RecursionOperator { return }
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
    private func makeExchange(_ spec: GraphNode) -> Operator {
        let (outbox, edge) = (outbox, spec.id)
        let send = { (target: Int, delta: Delta) in
            outbox.messages.append(OutboundMessage(target: target, message: .rows(edge: edge, delta)))
        }
        guard case .exchange(let key, let combine) = spec.kind else {
            return BroadcastOperator(index: index, workerCount: workerCount, send: send)
        }
        return ExchangeOperator(
            key: key, combine: combine, types: spec.types, index: index, workerCount: workerCount, owners: owners,
            send: send)
    }

    /// Removes nodes with their state; call it between epochs. No other node may consume them.
    package func remove(_ ids: Set<OperatorID>) {
        precondition(isEpochComplete, "nodes are removed between epochs")
        let ids = withExchanges(ids)
        let gone: [Node] = ids.compactMap { nodes[$0] }.sorted { $0.rank > $1.rank }
        unrouted = (unrouted + withFeeders(gone)).filter { !ids.contains($0.spec.id) }
        for node in gone {
            order.remove(at: place(of: node))
            nodes[node.spec.id] = nil
            if case .source(let table) = node.spec.kind, sources[table] == node.spec.id { sources[table] = nil }
        }
        for id in ids { consumers[id] = nil }
        for input in Set(gone.flatMap(\.spec.inputs)) { consumers[input]?.removeAll { ids.contains($0.node.spec.id) } }
        for owner in Set(gone.map(\.spec.owner)) {
            let left: [Node] = owned[owner, default: []].filter { !ids.contains($0.spec.id) }
            owned[owner] = left.isEmpty ? nil : left
        }
        givenUp.removeAll { ids.contains($0.spec.id) }
        active.removeAll { ids.contains($0.spec.id) }
        due.removeAll { ids.contains($0.spec.id) }
        temporals.removeAll { ids.contains($0.spec.id) }
        watchers.removeAll { ids.contains($0.spec.id) }
        demands = [:]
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
            if let heir: RelationID = consumers[node.spec.id]?.first?.node.spec.owner { node.spec.owner = heir }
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
        for node in moved {
            // An exchange sends its messages through the outbox that it was made with.
            let operation = node.spec.kind.isExchange ? makeExchange(node.spec) : node.operation
            let moved = Node(node.spec, operation, inputs: node.inputs, stop)
            moved.clock = node.clock
            (moved.sieves, moved.meter) = (node.sieves, node.meter)
            (moved.rowsIn, moved.rowsOut, moved.nanoseconds) = (node.rowsIn, node.rowsOut, node.nanoseconds)
            add(moved)
        }
    }

    // MARK: epochs

    /// Begins an epoch. `watermarks` are those of the tables at the end of the last epoch, in microseconds; a table
    /// without one is left out. `clock` is the last tick below this epoch's frontier, if there is any.
    ///
    /// With `changed`, only these nodes get rows by a push or a seed. The epoch then costs nothing for nodes that are not
    /// behind them, unless they are new or depend on a time that has moved. All workers must be given the same.
    package func beginEpoch(watermarks: [RelationID: Int64], clock: Int64? = nil, changed: Set<OperatorID>? = nil) {
        precondition(isEpochComplete, "an epoch begins after the last one is complete")
        sourcesFinished = false
        for node in active { (node.isActive, node.nanosecondsBefore) = (false, node.nanoseconds) }
        active.removeAll(keepingCapacity: true)
        var open: [Node] = due + watchers + (changed.map(Array.init) ?? order).compactMap { nodes[$0] }
        if let clock { open += temporals.filter { $0.clock != clock } }
        for (table, watermark) in watermarks where lastWatermarks[table] != watermark {
            if let source: Node = sources[table].flatMap({ nodes[$0] }) { open.append(source) }
        }
        (due, lastWatermarks) = ([], watermarks)
        while let node: Node = open.popLast() {
            guard !node.isActive else { continue }
            node.isActive = true
            active.append(node)
            for (consumer, _) in consumers[node.spec.id] ?? [] { open.append(consumer) }
        }
        active.sort { $0.rank < $1.rank }
        unfinished = active.count
        for node in active {
            node.nanosecondsBefore = node.nanoseconds
            (node.isDone, node.hasRetractions) = (false, false)
            // The end of the sources counts as one more input.
            node.pending = node.spec.inputs.count { nodes[$0]?.isActive == true } + 1
            if node.spec.kind.isExchange { node.awaited = gathersBarriers ? min(1, workerCount - 1) : workerCount - 1 }
            if let clock {
                node.operation.advance(clock: clock)
                node.clock = clock
            }
            node.operation.beginEpoch(watermarks: watermarks)
        }
    }

    /// These nodes take part in the next epoch, whatever it brings.
    package func wake(_ ids: [OperatorID]) { due += ids.compactMap { nodes[$0] } }

    /// Takes rows of a source or scan node.
    package func push(_ delta: Delta, source: OperatorID) {
        guard let node = nodes[source] else { return }
        precondition(!sourcesFinished && node.isActive, "rows of source \(source.rawValue) outside its epoch")
        delta.forEachBatch { deliver($0, to: node, port: 0) }
    }

    /// Takes a message from another worker's exchange.
    package func receive(_ message: ExchangeMessage, from worker: Int) {
        switch message {
        case .rows(let edge, let delta):
            guard let node = nodes[edge] else {
                preconditionFailure("rows for edge \(edge.rawValue), which is not installed")
            }
            guard !node.stop.isSet else { return }
            node.rowsIn += Int64(delta.count)
            emit(delta, from: node)
        case .barrier(let edge):
            guard let node = nodes[edge] else {
                preconditionFailure("a barrier for edge \(edge.rawValue), which is not installed")
            }
            precondition(node.awaited > 0, "worker \(worker) sent a second barrier on edge \(edge.rawValue)")
            node.awaited -= 1
            finishIfReady(node)
        }
    }

    /// Whether rows of this edge can be received within a ``pause``. They must reach no operator that is at work.
    package func takesInPause(_ edge: OperatorID) -> Bool {
        guard let node: Node = working?.node, node.isEmitting else { return false }
        return nodes[edge]?.rank ?? 0 > node.rank
    }

    /// All rows of the epoch's sources have been pushed.
    ///
    /// - Parameter watermarks: gives, for each table that this worker reads, the least watermark of its partitions here.
    ///   That is `Int64.min` if one has none. It is only asked if a node needs it.
    package func finishSources(watermarks: () -> [RelationID: Int64] = { [:] }) {
        precondition(!sourcesFinished, "finishSources is called once an epoch")
        sourcesFinished = true
        let reached: [RelationID: Int64] = watchers.isEmpty ? [:] : watermarks()
        for node in watchers { (node.operation as? WatermarkOperator)?.reached = reached }
        for node in active { node.pending -= 1 }
        // Later nodes finish once their inputs have, and are checked then.
        for node in active { finishIfReady(node) }
    }

    /// Gives newly installed consumers the rows of an output as if it had just emitted them. Call it within an epoch,
    /// before finishSources.
    package func seed(_ rows: [Delta], output: OperatorID, into ids: Set<OperatorID>) {
        precondition(!sourcesFinished, "seeding belongs before finishSources")
        for delta in rows {
            delta.forEachBatch { batch in
                for (node, port) in consumers[output] ?? [] where ids.contains(node.spec.id) {
                    deliver(batch, to: node, port: port)
                }
            }
        }
    }

    /// Whether every operator has flushed and every barrier has come.
    package var isEpochComplete: Bool { unfinished == 0 }

    /// Returns the messages for other workers, in order, and empties the outbox.
    package func takeOutbox() -> [OutboundMessage] {
        let messages = outbox.messages
        outbox.messages = []
        return messages
    }

    private func finishIfReady(_ node: Node) {
        guard !node.isDone, node.pending == 0 else { return }
        if node.spec.kind.isExchange {
            if !node.barrierSent {
                node.barrierSent = true
                let barrier: ExchangeMessage = .barrier(edge: node.spec.id)
                if gathersBarriers, workerCount > 1 {
                    outbox.messages.append(OutboundMessage(target: OutboundMessage.everyone, message: barrier))
                } else {
                    for target in 0..<workerCount where target != index {
                        outbox.messages.append(OutboundMessage(target: target, message: barrier))
                    }
                }
            }
            guard node.awaited == 0 else { return }
            node.barrierSent = false
        }
        node.isDone = true
        if !node.stop.isSet {
            run(node) {
                flush(node)
                if node.operation.stateEntries == 0, node.operation.stateBytes > Self.emptyStateBytesMax { renew(node) }
            }
        }
        if unfinished == 1 { endIndexes() }
        unfinished -= 1
        for (consumer, _) in consumers[node.spec.id] ?? [] {
            consumer.pending -= 1
            finishIfReady(consumer)
        }
    }

    /// No lookup needs the rows of the last epoch any more.
    private func endIndexes() {
        for node in active where !node.stop.isSet {
            guard case .index = node.spec.kind else { continue }
            run(node) { (node.operation as? IndexOperator)?.endEpoch() }
        }
    }

    func deliver(_ delta: Delta, to node: Node, port: Int) {
        if node.stop.endsWork() { return }
        let delta: Delta = node.sieves.isEmpty ? delta : node.sieves[port].rows(of: delta)
        if delta.count == 0, !node.sieves.isEmpty { return }
        node.rowsIn += Int64(delta.count)
        WorkCount.add(delta.count)
        if node.spill != nil, !node.hasRetractions || node.operation is UpsertOperator { node.spill.take()?() }
        if case .expand = node.spec.kind { node.operation.visibleNeeds = visibleNeeds(of: node) }
        if !node.hasRetractions, let weights: Column = delta.weights {
            node.hasRetractions = weights.withValues(as: Int64.self) { $0.reduce(0, |) < 0 }
        }
        run(node) {
            node.meter?.note(delta, at: working?.since ?? 0)
            node.operation.process(delta, port: port) { emit($0, from: node) }
        }
    }

    /// Has a node work: what its functions may take long over is asked about at its flag.
    @inline(__always)
    func run(_ node: Node, _ work: () -> Void) {
        DecimalScratch.scoped { timed(node) { LongWork.asking(node.stop, work) } }
    }

    @inline(__always)
    private func timed(_ node: Node, _ work: () -> Void) {
        guard let clock else { return work() }
        let start = clock()
        let outer = working
        if let outer { outer.node.nanoseconds += start - outer.since }
        working = (node, start)
        work()
        let end = clock()
        if let working { node.nanoseconds += end - working.since }
        working = outer.map { ($0.node, end) }
    }

    func emit(_ delta: Delta, from node: Node) {
        node.rowsOut += Int64(delta.count)
        for tap in node.taps { tap.add(delta) }
        node.isEmitting = true
        defer { node.isEmitting = false }
        for (consumer, port) in consumers[node.spec.id] ?? [] { deliver(delta, to: consumer, port: port) }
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
                diskBytes: node.operation.diskBytes, comparedPairs: (node.operation as? JoinOperator)?.comparedPairs)
        }
    }

    /// The memory of all operators.
    package var stateBytes: Int { nodes.values.reduce(0) { $0 + $1.operation.stateBytes } }
}
