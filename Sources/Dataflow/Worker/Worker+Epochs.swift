// Runs one *epoch* on a worker, the step in which a batch of new records passes through the graph of operators. Rows
// are pushed into the sources and flow on at once. Then the operators that hold rows back flush, stage by stage, and
// the workers meet at a barrier between two stages. `Schedule` decides the order.

extension Worker {
    /// Whether every operator has flushed and every barrier has come.
    package var isEpochComplete: Bool { if case .complete = phase { true } else { false } }

    private var isReading: Bool { if case .reading = phase { true } else { false } }

    /// Begins an epoch. All workers must be given the same arguments.
    ///
    /// - Parameters:
    ///   - watermarks: those of the tables at the end of the last epoch, in microseconds. A table without one is left
    ///     out.
    ///   - clock: the last tick below this epoch's frontier, if there is any.
    ///   - changed: only these nodes get rows by a push or a seed. nil for any.
    package func beginEpoch(watermarks: [RelationID: Int64], clock: Int64? = nil, changed: Set<OperatorID>? = nil) {
        precondition(isEpochComplete, "an epoch begins after the last one is complete")
        schedule.reset()
        kept.reclaim(givesUpRest: true)
        let moved: [RelationID] = watermarks.compactMap { lastWatermarks[$0.key] == $0.value ? nil : $0.key }
        lastWatermarks = watermarks
        lastClock = clock
        for id in changed ?? [] { if let node: Node = entry(id) { fed.append(node) } }
        defer { fed.removeAll(keepingCapacity: true) }
        var meets = changed == nil || !triggers.due.isEmpty
        var started: [Node] = triggers.take(clock: clock)
        outbox.begin()
        for table in moved { started += triggers.expiring[table] ?? [] }
        fed += started
        schedule.origins = changed == nil ? .max : fed.reduce(0) { $0 | $1.origins }
        started += triggers.watchers(reachedFrom: schedule.origins) { sources[$0].flatMap { nodes[$0] } }
        fed += started
        for node in fed {
            schedule.origins |= node.origins
            if node.feedsExchange || node.role == .exchange { meets = true }
        }
        phase = .reading(meets: workerCount > 1 && meets)
        for node in started {
            begin(node)
            schedule.enqueue(node)
        }
    }

    /// Tells an operator that an epoch has begun, the first time that the epoch reaches the operator.
    private func begin(_ node: Node) {
        guard node.place == nil else { return }
        node.prefetchParts()
        if node.role == .upsert { node.wasEmpty = node.isEmptyTable }
        schedule.activate(node)
        node.nanosecondsBefore = node.nanoseconds
        node.hasRetractions = false
        if let lastClock, node.clock != lastClock {
            node.operation.advance(clock: lastClock)
            node.clock = lastClock
        }
        node.operation.beginEpoch(ofTables: lastWatermarks)
        if let index = node.index, !index.isDone { begin(index) }
    }

    /// Makes these nodes take part in the next epoch, even if no row reaches them.
    package func wake(_ ids: [OperatorID]) { triggers.due += ids.compactMap { nodes[$0] } }

    /// In this epoch, several workers push the records of one partition of a table with a key. So its exchanges wait
    /// for all batches, and pass them on in the order of their offsets, which this column has.
    package func restoreOrder(behind source: OperatorID, by column: Int) {
        for node in nodes[source]?.consumers.map(\.node) ?? [] {
            if node.operation is RecordsOperator { restoreOrder(behind: node.id, by: column) }
            guard let exchange = node.operation as? ExchangeOperator else { continue }
            begin(node)
            exchange.orderColumn = column
        }
    }

    /// Takes rows of a source or scan node.
    package func push(_ delta: Delta, source: OperatorID) {
        guard let node = entry(source) else { return }
        precondition(isReading && !node.isDone, "rows of source \(source.rawValue) outside its epoch")
        delta.forEachBatch { deliver($0, to: node, port: 0) }
    }

    /// Gives newly installed consumers the rows of an output as if it had just emitted them. Call it within an epoch,
    /// before the sources are finished.
    package func seed(_ rows: [Delta], output: OperatorID, into ids: Set<OperatorID>) {
        precondition(isReading, "seeding belongs before finishSources")
        let edges: [Edge] = ids.compactMap { nodes[$0] }.sorted { $0.rank < $1.rank }.flatMap { node in
            node.spec.inputs.indices.filter { node.spec.inputs[$0] == output }.map { Edge(node: node, port: $0) }
        }
        for delta in rows {
            delta.forEachBatch { batch in for edge in edges { deliver(batch, to: edge.node, port: edge.port) } }
        }
    }

    /// Says that all rows of the epoch's sources have been pushed, and begins to flush the operators.
    ///
    /// - Parameter watermarks: gives, for each table that this worker reads, the least watermark of its partitions
    ///   here. That is `Int64.min` if one has none. It is only asked if a node needs it.
    package func finishSources(watermarks: () -> [RelationID: Int64] = { [:] }) {
        guard case .reading(let meets) = phase else { preconditionFailure("finishSources is called once an epoch") }
        phase = .flushing
        let watchers: [Node] = triggers.watchers.filter(\.isWaiting)
        let reached: [RelationID: Int64] = watchers.isEmpty ? [:] : watermarks()
        for node in watchers { (node.operation as? WatermarkOperator)?.reached = reached }
        flush(through: meets ? 0 : ExchangeMessage.lastStage)
    }

    /// Takes rows of another worker, or a barrier that all workers have reached.
    package func receive(_ message: ExchangeMessage) {
        switch message {
        case .rows(let edge, let delta):
            guard let node = entry(edge) else {
                preconditionFailure("rows for edge \(edge.rawValue), which is not installed")
            }
            guard !node.stop.isSet else { return }
            node.rowsIn += Int64(delta.count)
            begin(node)
            node.operation.receive(delta) { emit($0, from: node) }
            schedule.enqueue(node)
        case .barrier(_, let next): flush(through: next)
        }
    }

    /// Whether rows from this exchange can be received within a ``pause``, while an operator is in the middle of its
    /// work. The rows must not reach any operator that is at work.
    package func takesInPause(_ edge: OperatorID) -> Bool {
        guard let node: Node = working?.node, node.isEmitting else { return false }
        return nodes[edge]?.rank ?? 0 > node.rank
    }

    /// Passes on the messages for other workers, in order, and empties the outbox.
    package func drainOutbox(_ body: (OutboundMessage) -> Void) { outbox.drain(body) }

    /// Flushes the operators up to the end of a stage. Then it sends a barrier, or ends the epoch.
    private func flush(through stage: Int) {
        while let node = schedule.next(through: stage) {
            guard !node.stop.isSet else { continue }
            run(node) {
                flush(node)
                if node.operation.stateEntries == 0, node.operation.stateBytes > Self.emptyStateBytesMax { renew(node) }
            }
        }
        kept.reclaim(givesUpRest: false)
        guard stage == ExchangeMessage.lastStage else { return outbox.sendBarrier(next: schedule.takeNextStage()) }
        // No lookup needs the rows of the last epoch any more.
        for node in schedule.active where node.role == .index && !node.stop.isSet {
            run(node) { (node.operation as? IndexOperator)?.endEpoch() }
        }
        phase = .complete
    }

    func deliver(_ delta: Delta, to node: Node, port: Int) {
        if !delta.isSmall || working?.since ?? .max >= pausesAt {
            if let working { pausesAt = working.since + Self.pauseInterval }
            pause?()
        }
        guard !node.stop.isSet else { return }
        guard !node.prefilters.isEmpty else { return process(delta, in: node, port: port) }
        let kept = node.prefilters[port].rows(of: delta)
        if kept.count > 0 { process(kept, in: node, port: port) }
    }

    /// The time between two pauses, in nanoseconds.
    private static var pauseInterval: Int64 { 200_000 }

    private func process(_ delta: Delta, in node: Node, port: Int) {
        begin(node)
        node.rowsIn += Int64(delta.count)
        WorkCount.add(delta.count)
        if node.role == .relay, delta.isSmall {
            return node.operation.process(delta, port: port) { emit($0, from: node) }
        }
        if node.spill != nil, !node.hasRetractions || node.operation is UpsertOperator { node.spill.take()?() }
        if node.role == .expand { node.operation.visibleNeeds = demand(of: node).visibleNeeds }
        if node.role == .exchange { schedule.noteRows(into: node) }
        if !node.hasRetractions, let weights: Column = delta.weights {
            node.hasRetractions = weights.withValues(as: Int64.self) { $0.reduce(0, |) < 0 }
        }
        run(node) {
            node.meter?.note(delta, at: working?.since ?? 0)
            node.operation.process(delta, port: port) { emit($0, from: node) }
        }
        schedule.enqueue(node)
    }

    /// Runs work of a node, and counts its time. Long-running functions check the node's stop flag meanwhile.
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

    /// Passes a node's output to its consumers. If the rows are only updates, `changed` may name the columns in which
    /// they differ.
    func emit(_ delta: Delta, from node: Node, changed: ColumnSet = .all) {
        node.rowsOut += Int64(delta.count)
        for place in node.imports.indices { node.imports[place].add(delta) }
        node.isEmitting = true
        defer { node.isEmitting = false }
        let edges: [Edge] = node.consumers
        for place in edges.indices where changed.concerns(edges[place].reads) { edges[place].prefetch() }
        for place in edges.indices where changed.concerns(edges[place].reads) {
            deliver(delta, to: edges[place].node, port: edges[place].port)
        }
    }
}
