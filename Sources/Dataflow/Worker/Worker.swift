/// One worker's instance of the dataflow graph: all operators, for the vnodes that it owns. Synchronous and
/// single-threaded.
///
/// An epoch consists of ``beginEpoch(watermarks:)``, any number of ``push(_:source:)`` and ``receive(_:from:)`` in any
/// order, ``finishSources()`` once, and more messages until ``isEpochComplete``. After each call the outbox has the
/// messages for other workers, in order. An operator flushes when all its inputs have: on this worker and, for an
/// exchange, on all others.
package final class Worker {
    package let index: Int
    package let workerCount: Int
    /// The worker that owns each vnode.
    private let owners: [Int32]
    private var nodes: [OperatorID: Node] = [:]
    /// In topological order.
    private var order: [OperatorID] = []
    /// The consumers of each output, including outputs of other workers' nodes.
    private var consumers: [OperatorID: [(node: Node, port: Int)]] = [:]
    private let outbox = Outbox()
    private let stop = StopFlag()
    private let large = LargeBuffers()
    /// Called before each batch that an operator gets and between the parts of long work. It may give relations up or ``end()`` the work, but
    /// not change the graph.
    package var pause: (() -> Void)? {
        get { stop.pause }
        set { stop.pause = newValue }
    }
    /// Read around each batch, if there is one, to tell where time goes; it decides nothing of what operators give.
    package var clock: (() -> Int64)?
    /// The node that works now, and since when.
    private var working: (node: Node, since: Int64)?
    private var unfinished = 0
    private var sourcesFinished = true

    /// An installed node: its operator, and its progress in the current epoch.
    private final class Node {
        var spec: GraphNode
        var operation: Operator
        /// The last clock time that the operator was told.
        var clock: Int64?
        /// The number of input edges that have not reached the barrier.
        var pending = 0
        /// For an exchange: the number of other workers whose barrier has not come.
        var awaited = 0
        var barrierSent = false
        var isDone = true
        var rowsIn: Int64 = 0
        var rowsOut: Int64 = 0
        /// Spent in the operator itself, without what it passed rows to; and what that was when the epoch began.
        var nanoseconds: Int64 = 0
        var nanosecondsBefore: Int64 = 0

        /// The types of the operator's inputs.
        let inputs: [[DataType]]
        /// Set when the node's relations have been given up.
        let stop: StopFlag
        /// The relations that need its rows, as ``Worker/route(errors:)`` last found them.
        var readers: Set<String> = []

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

    /// The vnode of the empty key, whose owner has the global aggregates.
    private static let emptyKeyVNode = VNode.of(
        hash: KeyEncoder(types: [], equality: .sql).encode([], count: 1).hash(at: 0))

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
            case .sink(let sink): operation = OutletOperator(outlets.outlet(sink: sink, types: spec.types))
            default: operation = try makeOperator(spec, inputs)
            }
            operation.errors = outlets.errorOutlet(owner: spec.owner)
            add(Node(spec, operation, inputs: inputs, stop))
        }
    }

    private func add(_ node: Node) {
        precondition(nodes[node.spec.id] == nil, "operator \(node.spec.id.rawValue) is installed twice")
        nodes[node.spec.id] = node
        order.append(node.spec.id)
        for (port, input) in node.spec.inputs.enumerated() { consumers[input, default: []].append((node, port)) }
    }

    private func makeOperator(_ spec: GraphNode, _ inputs: [[DataType]]) throws(GraphError) -> Operator {
        let ownsEmptyKey = Int(owners[Self.emptyKeyVNode]) == index
        switch spec.kind {
        case .source, .scan, .unionAll: return PassOperator()
        case .values(let rows): return ValuesOperator(rows, types: spec.types, isOwner: index == 0)
        case .filter(let condition): return try FilterOperator(condition)
        case .project(let expressions): return try ProjectOperator(expressions)
        case .upsert(let key): return UpsertOperator(key: key, types: spec.types)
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
        case .over(let over): return try OverOperator(over, types: inputs.first ?? [])
        case .temporal(let temporal): return TemporalOperator(temporal, types: inputs.first ?? [])
        case .view, .sink: preconditionFailure("outlets are made when they are installed")
        }
    }

    /// The memory that an operator without entries may keep for later ones.
    private static let emptyStateBytesMax = 1 << 20

    /// Replaces an operator that has flushed and keeps nothing by a new one, to release its memory.
    private func renew(_ node: Node) {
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
        node.operation = operation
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
        order.removeAll { ids.contains($0) }
        for id in ids { nodes[id] = nil }
        consumers = consumers.filter { !ids.contains($0.key) }.mapValues {
            $0.filter { !ids.contains($0.node.spec.id) }
        }
    }

    /// Gives shared operators of dropped relations to the first relation that still reads them.
    package func reown(_ names: Set<String>) {
        var heirs: [OperatorID: String] = [:]
        for id in order.reversed() {
            guard let node = nodes[id] else { continue }
            if names.contains(node.spec.owner), let heir = heirs[id] {
                node.spec.owner = heir
            }
            for input in node.spec.inputs { heirs[input] = node.spec.owner }
        }
    }

    /// Decides again where row errors go: those of a table's operators go to the table, others to every relation that
    /// needs the rows. There may be several, since views share operators.
    package func route(errors outlet: (String) -> (any Outlet)?) {
        var tables: Set<String> = []
        for node in nodes.values { if case .source(let table) = node.spec.kind { tables.insert(table) } }
        var readers: [OperatorID: Set<String>] = [:]
        for id in order.reversed() {
            guard let node = nodes[id] else { continue }
            var own = readers[id] ?? []
            let isOutlet =
                switch node.spec.kind {
                case .view, .sink: true
                default: false
                }
            if own.isEmpty || isOutlet || tables.contains(node.spec.owner) { own = [node.spec.owner] }
            node.readers = own
            let outlets = own.sorted().compactMap(outlet)
            node.operation.errors = outlets.count == 1 ? outlets[0] : ManyOutlet(outlets)
            for input in node.spec.inputs { readers[input, default: []].formUnion(own) }
        }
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
            (moved.rowsIn, moved.rowsOut, moved.nanoseconds) = (node.rowsIn, node.rowsOut, node.nanoseconds)
            add(moved)
        }
    }

    // MARK: epochs

    /// Begins an epoch. `watermarks` are those of the tables at the end of the last epoch, in microseconds; a table
    /// without one is left out. `clock` is the last tick below this epoch's frontier, if there is any.
    package func beginEpoch(watermarks: [String: Int64], clock: Int64? = nil) {
        precondition(isEpochComplete, "an epoch begins after the last one is complete")
        sourcesFinished = false
        unfinished = order.count
        for id in order {
            guard let node = nodes[id] else { continue }
            node.nanosecondsBefore = node.nanoseconds
            node.isDone = false
            node.pending = max(node.spec.inputs.count, 1)
            if node.spec.kind.isExchange { node.awaited = workerCount - 1 }
            if let clock {
                node.operation.advance(clock: clock)
                node.clock = clock
            }
            node.operation.beginEpoch(watermarks: watermarks)
        }
    }

    /// Takes rows of a source or scan node.
    package func push(_ delta: Delta, source: OperatorID) {
        guard let node = nodes[source] else { return }
        precondition(!sourcesFinished, "rows after finishSources")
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

    /// All rows of the epoch's sources have been pushed.
    package func finishSources() {
        precondition(!sourcesFinished, "finishSources is called once an epoch")
        sourcesFinished = true
        for id in order {
            guard let node = nodes[id] else { continue }
            if node.spec.inputs.isEmpty {
                node.pending = 0
            } else {
                node.pending -= node.spec.inputs.count { nodes[$0] == nil }
            }
        }
        // Later nodes finish once their inputs have, and are checked then.
        for id in order {
            if let node = nodes[id] { finishIfReady(node) }
        }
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
                for target in 0..<workerCount where target != index {
                    outbox.messages.append(OutboundMessage(target: target, message: .barrier(edge: node.spec.id)))
                }
            }
            guard node.awaited == 0 else { return }
            node.barrierSent = false
        }
        node.isDone = true
        if !node.stop.isSet {
            run(node) {
                node.operation.flush { emit($0, from: node) }
                if node.operation.stateEntries == 0, node.operation.stateBytes > Self.emptyStateBytesMax { renew(node) }
            }
        }
        unfinished -= 1
        for (consumer, _) in consumers[node.spec.id] ?? [] {
            consumer.pending -= 1
            if sourcesFinished { finishIfReady(consumer) }
        }
    }

    private func deliver(_ delta: Delta, to node: Node, port: Int) {
        if node.stop.endsWork() { return }
        node.rowsIn += Int64(delta.count)
        run(node) { node.operation.process(delta, port: port) { emit($0, from: node) } }
    }

    /// Has a node work: what its functions may take long over is asked about at its flag.
    @inline(__always)
    private func run(_ node: Node, _ work: () -> Void) {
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

    /// The relations that need the rows of the operator that is at work. Empty if none is.
    package var relationsAtWork: Set<String> { working?.node.readers ?? [] }

    /// Does something else within the work of an operator, whose time that is not.
    package func interrupted(_ body: () -> Void) {
        if let clock, let working { working.node.nanoseconds += clock() - working.since }
        body()
        if let clock { working?.since = clock() }
    }

    /// Nanoseconds that were spent in this epoch on the rows of each relation; what several share counts for each. The call that runs counts up
    /// to its last interruption.
    package var timeByRelation: [String: Int64] { timeByRelation { _ in true } }

    /// The same without the operators that others need too: these go on if only the given relations are given up.
    package func timeByRelation(givingUp names: Set<String>) -> [String: Int64] {
        timeByRelation { $0.isSubset(of: names) }
    }

    private func timeByRelation(_ counts: (_ readers: Set<String>) -> Bool) -> [String: Int64] {
        var times: [String: Int64] = [:]
        for node in nodes.values
        where node.nanoseconds > node.nanosecondsBefore && !node.stop.isSet && counts(node.readers) {
            for name in node.readers { times[name, default: 0] += node.nanoseconds - node.nanosecondsBefore }
        }
        return times
    }

    private func emit(_ delta: Delta, from node: Node) {
        node.rowsOut += Int64(delta.count)
        for (consumer, port) in consumers[node.spec.id] ?? [] { deliver(delta, to: consumer, port: port) }
    }

    // MARK: giving up

    /// These relations and all that read their views, directly or not.
    package func dependents(of names: Set<String>) -> Set<String> {
        var found = names
        var count = 0
        repeat {
            count = found.count
            for id in order {
                guard let node = nodes[id] else { continue }
                let readsThem = node.spec.inputs.contains { input in
                    guard let source = nodes[input], case .view = source.spec.kind else { return false }
                    return found.contains(source.spec.owner)
                }
                if readsThem { found.formUnion(node.readers) }
            }
        } while found.count > count
        return found
    }

    /// Gives up relations, within an epoch or between two, with all that reads them: their operators take no rows and emit none, and barriers
    /// pass. What others share goes on. Returns all that are given up now.
    ///
    /// With `ids`, only these operators stop: relations that are not installed yet may need the others.
    @discardableResult
    package func giveUp(_ names: Set<String>, only ids: Set<OperatorID>? = nil) -> Set<String> {
        let gone = dependents(of: names)
        for node in nodes.values
        where !node.readers.isEmpty && node.readers.isSubset(of: gone) && ids?.contains(node.spec.id) != false {
            node.stop.isSet = true
        }
        return gone
    }

    /// Stops all work of this worker, which cannot be used again.
    package func end() { stop.isSet = true }

    /// Releases the state of relations that were given up. Do not call it while an operator works.
    package func releaseGivenUp() {
        for node in nodes.values where node.stop.isSet && node.operation.stateBytes > 0 {
            let pass = PassOperator()
            pass.stop = node.stop
            node.operation = pass
        }
    }

    /// Within `work`, large batches count as memory of the relations that are at work.
    package func countingBatches<Value>(_ work: () -> Value) -> Value { large.counting(work) }

    /// The memory of the operators for each relation that needs their rows. Shared memory counts for each of them.
    package var bytesByRelation: [String: Int] {
        var bytes: [String: Int] = [:]
        for name in relationsAtWork { bytes[name] = large.byteCount }
        for node in nodes.values where !node.stop.isSet {
            let own = node.operation.stateBytes
            if own > 0 { for name in node.readers { bytes[name, default: 0] += own } }
        }
        return bytes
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
                nanoseconds: node.nanoseconds)
        }
    }

    /// The memory of all operators.
    package var stateBytes: Int { nodes.values.reduce(0) { $0 + $1.operation.stateBytes } }

    /// The columns of a node's output that some consumer reads.
    package func requiredColumns(of id: OperatorID) -> Set<Int> {
        var required: Set<Int> = []
        for (node, _) in consumers[id] ?? [] {
            switch node.spec.kind {
            case .filter(let condition): required.formUnion(condition.columns.union(requiredColumns(of: node.spec.id)))
            case .project(let expressions): for expression in expressions { required.formUnion(expression.columns) }
            case .exchange(let key, _): required.formUnion(Set(key).union(requiredColumns(of: node.spec.id)))
            case .unionAll, .broadcast: required.formUnion(requiredColumns(of: node.spec.id))
            case .aggregate(let aggregate):
                required.formUnion(aggregate.groupBy)
                for call in aggregate.calls { required.formUnion(call.columnsRead) }
            case .join, .topN, .repeated, .expand, .session, .over, .temporal, .upsert, .view, .sink, .source, .scan,
                .values:
                required.formUnion(0..<(nodes[id]?.spec.types.count ?? node.spec.types.count))
            }
        }
        return required
    }
}

/// What one operator has done, and what it keeps.
package struct OperatorStatistics: Sendable, Codable, Hashable {
    package var id: OperatorID
    package var kind: String
    package var owner: String
    package var rowsIn: Int64
    package var rowsOut: Int64
    package var stateEntries: Int
    package var stateBytes: Int
    /// Time of the worker's thread, without the operators that this one passed rows to; 0 if there is no clock.
    package var nanoseconds: Int64

    /// Adds what the same operator did on another worker.
    package static func += (first: inout OperatorStatistics, second: OperatorStatistics) {
        first.rowsIn += second.rowsIn
        first.rowsOut += second.rowsOut
        first.stateEntries += second.stateEntries
        first.stateBytes += second.stateBytes
        first.nanoseconds += second.nanoseconds
    }
}

extension OperatorKind {
    /// Whether the operator may send rows to other workers.
    var isExchange: Bool {
        switch self {
        case .exchange, .broadcast: true
        default: false
        }
    }

    /// The operator's name in plans and statistics.
    package var name: String {
        switch self {
        case .source: "source"
        case .scan: "scan"
        case .values: "values"
        case .filter: "filter"
        case .project: "project"
        case .unionAll: "union all"
        case .upsert: "upsert"
        case .join(let join): join.kind == .inner ? "join" : "\(join.kind.rawValue) join"
        case .aggregate: "aggregate"
        case .topN: "top-n"
        case .expand: "expand"
        case .session: "session"
        case .over: "over"
        case .temporal: "temporal filter"
        case .exchange: "exchange"
        case .broadcast: "broadcast"
        case .repeated: "repeat"
        case .view: "view"
        case .sink: "sink"
        }
    }
}

extension Expression {
    /// The input columns that the expression reads.
    package var columns: Set<Int> {
        switch self {
        case .column(let index, _): [index]
        case .slot, .literal: []
        case .call(_, let operands, _), .and(let operands), .or(let operands), .coalesce(let operands, _):
            operands.reduce(into: []) { $0.formUnion($1.columns) }
        case .not(let operand), .isNull(let operand): operand.columns
        case .branches(let branches, let otherwise, _):
            branches.reduce(into: otherwise.columns) { $0.formUnion($1.condition.columns.union($1.value.columns)) }
        }
    }
}
