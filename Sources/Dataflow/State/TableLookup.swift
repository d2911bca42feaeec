/// A streaming join normally stores all rows of both its sides. If one side is a table that is joined by its primary
/// key, as in `orders JOIN customers ON customers.id = orders.customer`, the table has these rows already. This type
/// lets the join look them up in the table, instead of storing a second copy. `Worker.bindLookup(of:)` below decides
/// which joins can do so.
///
/// A table *flushes* when it emits its pending changes, which reach the join at once. So at any other time, the rows of
/// the table's last flush are exactly the rows that the join has seen.
///
/// Snapshots leave such a side out. So later versions of Dataprism may look up more kinds of sides, but never fewer.
struct TableLookup {
    /// The side of the join: 0 for the left, 1 for the right.
    let port: Int
    /// The node of the table's upsert operator.
    let node: Worker.Node
    /// The table's column for each column of the side. `key` has the positions of the key among the side's columns.
    let columns: [Int]
    let key: [Int]
    /// Set while the join builds only a slice of its state.
    let prefilter: SlicePrefilter?

    /// Passes on the pairs of these keys and the table's rows, if there are any.
    ///
    /// - Parameter skipped: keys whose rows do not count.
    func match(_ keys: EncodedKeys, without skipped: KeyTable? = nil, _ body: (Pairs) -> Void) {
        let hot: UpsertOperator? = node.operation as? UpsertOperator
        let table: UpsertOperator = hot ?? read(keys)
        let stored: [Int]? = hot == nil ? nil : columns
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * keys.count) { memory in
            guard let places: UnsafeMutablePointer<Int32> = memory.baseAddress else { return }
            let numbers: UnsafeMutablePointer<Int32> = places + keys.count
            var count: Int = 0
            func keep(_ total: Int, _ place: (Int) -> Int32?) {
                count = 0
                for index in 0..<total {
                    guard let kept: Int32 = place(index) else { continue }
                    (places[count], numbers[count]) = (kept, numbers[index])
                    count += 1
                }
            }
            table.findFlushedRows(of: keys, numbers)
            skipped?.find(keys, places)
            keep(keys.count) { numbers[$0] >= 0 && (skipped == nil || places[$0] < 0) ? Int32($0) : nil }
            if let prefilter, !prefilter.takesAll, count > 0 {
                let found = UnsafeBufferPointer(start: numbers, count: count)
                let rows: [Column] = columns.indices.map { table.rows.gather(column: stored?[$0] ?? $0, found) }
                let passes: [Bool] = prefilter.passes(rows, count: count)
                keep(passes.count) { passes[$0] ? places[$0] : nil }
            }
            guard count > 0 else { return }
            withUnsafeTemporaryAllocation(of: Int64.self, capacity: count) { ones in
                ones.initialize(repeating: 1)
                body(
                    Pairs(
                        batch: .init(start: places, count: count), stored: .init(start: numbers, count: count),
                        weights: .init(rebasing: ones[..<count]), store: table.rows, columns: stored))
            }
        }
    }

    /// Reads the side's rows for these keys from a table on disk.
    private func read(_ keys: EncodedKeys) -> UpsertOperator {
        let table: UpsertOperator = UpsertOperator(key: key, types: columns.map { node.spec.types[$0] })
        guard let store: ColdStore = (node.operation as? ColdOperator)?.stores[0] else { return table }
        let (version, hashes): (ColdVersion, [UInt64]) = (store.version, (0..<keys.count).map(keys.hash(at:)))
        version.codec.decode(version.read(ColdCodec.keys(hashes), on: store.disk), needed: Set(columns)) { _, rows in
            table.process(side(of: rows), port: 0) { _ in }
        }
        table.flushParts { _ in }
        return table
    }

    private func side(of rows: Delta) -> Delta { Delta(columns: columns.map { rows.columns[$0] }, count: rows.count) }

    /// Whether the table had given no rows when the epoch began.
    var wasEmpty: Bool { node.place == nil ? node.isEmptyTable : node.wasEmpty }

    /// Emits all rows of the table. Call it between two epochs.
    func showAll(_ emit: (Delta) -> Void) { node.operation.tables.first?.showAll { emit(side(of: $0)) } }
}

extension Worker.Node {
    /// Whether a table's operator has emitted no rows that still exist. Read it before the epoch's rows reach the
    /// operator.
    var isEmptyTable: Bool { operation.stateEntries == 0 || (operation as? UpsertOperator)?.isAnnouncing == true }
}

extension Worker {
    /// Lets a join look up one side, if that is a table with the join's key and only a choice of columns lies between.
    func bindLookup(of node: Node) {
        if case .lookup = node.spec.kind {
            node.index = nodes[node.spec.inputs[1]]
            (node.operation as? LookupOperator)?.index = node.index
        }
        if case .index(let key) = node.spec.kind, let table: TableLookup = lookup(0, by: key, of: node) {
            node.operation.lookup = table
        }
        guard case .join(let join) = node.spec.kind, join.constant == nil, join.range == nil, join.nullSafe.isEmpty
        else { return }
        // A side whose rows expire must store its own rows. So must a side whose rows count their partners, unless the
        // other side has the counts.
        let leftKeepsCounts: Bool =
            join.kind.tracksLeft && !(looksUpCountedRows && join.onlyCountsRows(of: node.inputs[1]))
        var found: TableLookup?
        if !join.kind.tracksRight, join.rightExpiry == nil { found = lookup(1, by: join.rightKeys, of: node) }
        if found == nil, !leftKeepsCounts, join.leftExpiry == nil, !isStandIn(behind: node.spec.inputs[1]) {
            found = lookup(0, by: join.leftKeys, of: node)
        }
        // A table may be dropped while the drop of the join's view waits for a backfill.
        if found == nil { return }
        node.operation.lookup = found
    }

    /// Whether the input stands in for an operator of another dataflow. A backfill, which builds a new view in a
    /// dataflow of its own, cannot tell whether such an input is a table, and must choose the same side as the main
    /// dataflow.
    private func isStandIn(behind id: OperatorID) -> Bool {
        switch nodes[id]?.spec.kind {
        case .scan, nil: true
        case .project: nodes[id]?.spec.inputs.contains(where: isStandIn) == true
        default: false
        }
    }

    private func lookup(_ port: Int, by key: [Int], of join: Node) -> TableLookup? {
        var (columns, input): ([Int], OperatorID) = (Array(join.inputs[port].indices), join.spec.inputs[port])
        while let node: Node = nodes[input] {
            if case .upsert(let own, _) = node.spec.kind, !key.isEmpty, key.map({ columns[$0] }) == own {
                let prefilter: SlicePrefilter? = join.prefilters.isEmpty ? nil : join.prefilters[port]
                return TableLookup(port: port, node: node, columns: columns, key: key, prefilter: prefilter)
            }
            guard case .project(let values) = node.spec.kind else { return nil }
            let chosen: [Int] = values.compactMap { if case .column(let place, _) = $0 { place } else { nil } }
            guard chosen.count == values.count else { return nil }
            (columns, input) = (columns.map { chosen[$0] }, node.spec.inputs[0])
        }
        return nil
    }
}
