// After a correction, often only a *slice* of a view's state must be computed again, such as a few keys or one span of
// time. That is a *partial backfill*, and this file has the worker's part in it. While the slice is built, prefilters
// keep all other rows out of the operators. The new slice then replaces the same slice of the running state. The merge
// uses the `StateTable`s that snapshots write and read, so no operator needs code for it.

extension Worker {
    /// From now on, each of these nodes takes only the rows in the given slices, of which there is one for each input.
    package func narrow(_ prefilters: [OperatorID: [RowSlice]]) throws(GraphError) {
        forgetDemands()
        for (id, slices) in prefilters {
            nodes[id]?.prefilters = try slices.map { slice throws(GraphError) in try SlicePrefilter(slice) }
            if let node: Node = nodes[id] { bindLookup(of: node) }
        }
    }

    /// Removes the prefilters of these nodes, so that they take all rows again.
    package func widen(_ ids: some Sequence<OperatorID>) {
        for case let node? in ids.map({ nodes[$0] }) {
            node.prefilters = []
            bindLookup(of: node)
        }
        forgetDemands()
    }

    /// Returns the view of a node, or nil if the node is no view.
    package func view(at id: OperatorID) -> (id: RelationID, types: [DataType])? {
        guard let spec: GraphNode = nodes[id]?.spec, case .view(let view) = spec.kind else { return nil }
        return (view.id, spec.types)
    }

    /// Stops a node whose state another node has taken. Epochs still run to their end without it.
    package func retire(_ id: OperatorID) { nodes[id]?.stop.isSet = true }

    /// Merges a slice with the remaining state, between two epochs. Node `own` of `builder` has built the slice, and
    /// node `rest` here has all other state. Both go to the node `target` here, which is one of the two. Nothing is
    /// emitted.
    package func join(
        _ own: OperatorID, of builder: Worker, _ slices: [RowSlice], with rest: OperatorID, as target: OperatorID
    ) throws(GraphError) -> PartialBackfillReport {
        guard let new: Node = builder.nodes[own], let old: Node = nodes[rest], !new.stop.isSet, !old.stop.isSet else {
            throw GraphError("operator \(rest.rawValue) has stopped")
        }
        var report = PartialBackfillReport()
        report.entriesBuilt = new.operation.stateEntries
        let prefilters: [SlicePrefilter] = try Self.slices(slices, ofTablesOf: old).map { slice throws(GraphError) in
            try SlicePrefilter(slice)
        }
        var joined: Operator = new.operation
        if !prefilters.allSatisfy(\.takesAll), let cold: Operator = joinCold(new.operation, prefilters, with: old) {
            joined = cold
        } else if !prefilters.allSatisfy(\.takesAll) {
            // Without a way to drop keys, the rest goes to a new operator.
            let canDrop: Bool = old.operation.tables.allSatisfy { $0.drop != nil }
            joined = canDrop ? old.operation : try makeOperator(old.spec, old.inputs)
            if !canDrop, let clock: Int64 = old.clock { joined.advance(clock: clock) }
            if let disk: ColdDisk = old.operation.tables.last?.cold?.disk {
                _ = joined.spill(to: disk)
            }
            let errors: (any RowOutput)? = exchange(&joined.errors, with: nil)
            defer { joined.errors = errors }
            do throws(StateError) {
                for (place, prefilter) in prefilters.enumerated() {
                    let (former, table): (StateTable, StateTable) = (old.operation.tables[place], joined.tables[place])
                    if canDrop {
                        try table.drop(prefilter)
                    } else {
                        try former.copy(to: table) { prefilter.rows(of: $0, inside: false) }
                    }
                    try new.operation.tables[place].copy(to: table) { $0 }
                }
            } catch { throw GraphError(error.message) }
            DecimalScratch.scoped { joined.flush { _ in } }
        }
        for table in joined.tables { table.forgetSnapshots() }
        report.entries = joined.stateEntries
        replace(target, by: joined)
        if target != rest {
            old.operation = PassOperator()
            old.operation.stop = old.stop
            old.stop.isSet = true
        }
        return report
    }

    /// The slice of each table of a node, from those of its inputs.
    private static func slices(_ inputs: [RowSlice], ofTablesOf node: Node) -> [RowSlice] {
        let count: Int = node.operation.tables.count
        if case .process = node.spec.kind { return Array(repeating: inputs.first ?? RowSlice(), count: count) }
        guard case .aggregate(let aggregate) = node.spec.kind, var slice: RowSlice = inputs.first else {
            return (0..<count).map { $0 < inputs.count ? inputs[$0] : RowSlice() }
        }
        // The rows of all its tables begin with their group.
        for place in slice.terms.indices {
            slice.terms[place].value = slice.terms[place].value.mappingColumns {
                aggregate.groupBy.firstIndex(of: $0) ?? $0
            }
        }
        return Array(repeating: slice, count: count)
    }
}

extension StateTable {
    typealias Lists = [(list: Int, rows: Delta)]

    /// The live slots, a batch at a time. A table without keys has one batch without slots.
    var batches: LazyMapSequence<StrideTo<Int32>, [Int32]> {
        stride(from: 0, to: keys?.slotEnd ?? 1, by: Delta.rowsMax).lazy.map { [keys] start in
            keys?.liveSlots(in: start..<start + Int32(Delta.rowsMax)) ?? []
        }
    }

    func rows(of slots: [Int32]) -> Lists {
        var found: Lists = []
        guard keys == nil || !slots.isEmpty else { return found }
        DecimalScratch.scoped { slots.withUnsafeBufferPointer { write($0) { found.append(($0, $1)) } } }
        return found
    }

    func take(_ lists: Lists, _ choose: (Delta) -> Delta) throws(StateError) {
        for (list, all) in lists {
            let (rows, scratch): (Delta, Int) = (choose(all), DecimalScratch.count)
            defer { DecimalScratch.release(to: scratch) }
            if rows.count > 0 { try read(rows, list) }
        }
    }

    fileprivate func copy(to other: StateTable, _ choose: (Delta) -> Delta) throws(StateError) {
        if cold != nil, let store: ColdStore = other.cold { return forEachList { store.add(choose($1), list: $0) } }
        for slots in batches { try other.take(rows(of: slots), choose) }
    }

    /// Forgets the rows of a slice.
    fileprivate func drop(_ prefilter: SlicePrefilter) throws(StateError) {
        guard let keys, let drop else { return }
        let isByKey: Bool = prefilter.columns.isSubset(of: key)
        for slots in batches where !slots.isEmpty {
            var hit: [Int32] = []
            if isByKey {
                var columns: [Column] = Array(repeating: Column.bigints([]), count: types.count)
                for (place, column) in zip(key, slots.withUnsafeBufferPointer { decode($0) }) {
                    columns[place] = column
                }
                hit = zip(slots, prefilter.passes(columns, count: slots.count)).filter(\.1).map(\.0)
            } else {
                for case let rows in rows(of: slots).map({ prefilter.rows(of: $0.rows) }) where rows.count > 0 {
                    var found: [Int32] = Array(repeating: -1, count: rows.count)
                    keys.find(encode(key.map { rows.columns[$0] }, rows.count), &found)
                    hit += found
                }
                hit = Set(hit).filter { $0 >= 0 }.sorted()
            }
            // A key may also have rows outside of the slice.
            let others: Lists = isByKey ? [] : rows(of: hit)
            for slot in hit where keys.isLive(slot) { drop(slot) }
            try take(others) { prefilter.rows(of: $0, inside: false) }
        }
    }
}
