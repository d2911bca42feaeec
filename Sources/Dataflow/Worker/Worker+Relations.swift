// Views can share operators, such as a common join. This file tracks which relations (tables, views and sinks) need
// each of a worker's operators. These relations, the operator's *readers*, get the errors of its failed rows, and are
// charged for its time and memory. A relation can also be *given up*, for example when it exceeds its memory limit.
// That stops the operators that no other relation needs.

extension Worker {
    /// Decides where the row errors of changed nodes go: those of a table's operators go to the table, others to every
    /// relation that needs the rows. There may be several, since views share operators.
    package func route(errors rowOutput: (RelationID) -> (any RowOutput)?) {
        var touched: [OperatorID: Node] = [:]
        func add(_ readers: Set<RelationID>, behind node: Node) {
            for case let input? in node.spec.inputs.map({ nodes[$0] }) where !answersAlone(input) {
                let isKnown: Bool = touched.updateValue(input, forKey: input.spec.id) != nil
                guard !isKnown || !readers.isSubset(of: input.readers) else { continue }
                input.readers.formUnion(readers)
                add(readers, behind: input)
            }
        }
        for node in unrouted { node.readers = [] }
        for node in unrouted.sorted(by: { $0.rank > $1.rank }) {
            for consumer in node.consumers.lazy.map(\.node) where !answersAlone(node) {
                node.readers.formUnion(consumer.readers)
            }
            if node.readers.isEmpty { node.readers = [node.spec.owner] }
            touched[node.spec.id] = node
            add(node.readers, behind: node)
        }
        unrouted = []
        for node in touched.values {
            readers.set(node.readers, of: node.spec.id)
            let rowOutputs = node.readers.sorted().compactMap { sinkOfErrors($0) ?? rowOutput($0) }
            node.operation.errors = rowOutputs.count == 1 ? rowOutputs[0] : FanOutOutput(rowOutputs)
        }
    }

    /// Returns these nodes, and all upstream nodes whose readers follow from theirs.
    func withFeeders(_ first: [Node]) -> [Node] {
        var seen: Set<OperatorID> = Set(first.map(\.spec.id))
        var (found, open): ([Node], [Node]) = ([], first)
        while let node: Node = open.popLast() {
            found.append(node)
            open += node.spec.inputs.compactMap { nodes[$0] }.filter {
                !answersAlone($0) && seen.insert($0.spec.id).inserted
            }
        }
        return found
    }

    /// Whether only the node's owner counts as its reader, whichever relations consume its rows. That holds for the
    /// output node of a view or sink, and for the nodes of a table.
    private func answersAlone(_ node: Node) -> Bool {
        switch node.spec.kind {
        case .view, .sink: true
        default: sources[node.spec.owner] != nil
        }
    }

    /// The keys of the items of plug-ins that compute the relation's rows.
    package func plugins(behind name: RelationID) -> [String] {
        withFeeders(Array(owned[name] ?? [])).flatMap(\.spec.kind.expressions).plugins
    }

    // MARK: time

    /// The relations that need the rows of the operator that is at work. Empty if none is.
    package var relationsAtWork: Set<RelationID> { working?.node.readers ?? [] }

    /// Runs `body` in the midst of an operator's work, without charging its time or memory to that operator.
    package func interrupted(_ body: () -> Void) {
        if let clock, let working { working.node.nanoseconds += clock() - working.since }
        ProcessMemory.charge(to: nil)
        body()
        if let clock { working?.since = clock() }
    }

    /// The nanoseconds that were spent in this epoch on the rows of each relation. A shared operator counts for each of
    /// its readers. The running operator counts up to its last interruption.
    package var timeByRelation: [RelationID: Int64] { timeByRelation { _ in true } }

    /// Like ``timeByRelation``, but without the operators that other relations need too, because these keep running if
    /// only the given relations are given up.
    package func timeByRelation(givingUp names: Set<RelationID>) -> [RelationID: Int64] {
        timeByRelation { $0.isSubset(of: names) }
    }

    private func timeByRelation(_ counts: (_ readers: Set<RelationID>) -> Bool) -> [RelationID: Int64] {
        var times: [RelationID: Int64] = [:]
        for node in schedule.active
        where node.nanoseconds > node.nanosecondsBefore && !node.stop.isSet && counts(node.readers) {
            // Look-ups in a table on disk are not counted, because their time is spent waiting for the disk.
            let reader: Operator = (node.operation as? LookupOperator)?.index?.operation ?? node.operation
            if reader.lookup?.node.operation is ColdOperator { continue }
            for name in node.readers { times[name, default: 0] += node.nanoseconds - node.nanosecondsBefore }
        }
        return times
    }

    // MARK: giving up

    /// Returns these relations and all relations that read their views, directly or indirectly.
    package func dependents(of names: Set<RelationID>) -> Set<RelationID> {
        var found = names
        var open: [RelationID] = Array(names)
        while let name: RelationID = open.popLast() {
            for node in owned[name] ?? [] {
                guard case .view = node.spec.kind else { continue }
                for consumer in node.consumers.lazy.map(\.node) {
                    open += consumer.readers.filter { found.insert($0).inserted }
                }
            }
        }
        return found
    }

    /// Gives up relations and all relations that read them, within an epoch or between two. Their operators take no
    /// rows and emit none, and barriers pass. Operators that other relations share go on. Returns all relations that
    /// are given up now.
    ///
    /// With `ids`, only these operators stop: relations that are not installed yet may need the others.
    @discardableResult
    package func giveUp(_ names: Set<RelationID>, only ids: Set<OperatorID>? = nil) -> Set<RelationID> {
        let gone = dependents(of: names)
        for node in withFeeders(gone.flatMap { owned[$0] ?? [] })
        where !node.readers.isEmpty && node.readers.isSubset(of: gone) && ids?.contains(node.spec.id) != false {
            node.stop.isSet = true
            givenUp.append(node)
        }
        return gone
    }

    /// Stops all work of this worker, which cannot be used again.
    package func end() { stop.isSet = true }

    /// Releases the state of relations that were given up. Do not call it while an operator works.
    package func releaseGivenUp() {
        for node in exchange(&givenUp, with: []) where node.operation.stateBytes > 0 {
            let pass = PassOperator()
            pass.stop = node.stop
            node.operation = pass
        }
    }

    /// Within `work`, large batches count as memory of the relations that are at work.
    package func countingBatches<Value>(_ work: () -> Value) -> Value { large.counting(work) }

    /// What each relation's operators have put into the overflow file, on all workers of the process.
    package var overflowByRelation: [RelationID: Int] {
        var bytes: [RelationID: Int] = [:]
        for node in nodes.values where !node.stop.isSet {
            for name in node.readers { bytes[name, default: 0] += ProcessMemory.overflowBytes(of: node.spec.id) }
        }
        return bytes
    }

    /// The memory of the operators for each relation that needs their rows. Shared memory counts for each of them.
    package var bytesByRelation: [RelationID: Int] {
        var bytes: [RelationID: Int] = [:]
        for name in relationsAtWork { bytes[name] = large.byteCount }
        for node in nodes.values where !node.stop.isSet {
            let own = node.operation.stateBytes
            if own > 0 { for name in node.readers { bytes[name, default: 0] += own } }
        }
        return bytes
    }
}
