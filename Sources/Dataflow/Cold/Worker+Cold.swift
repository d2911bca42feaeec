// A *worker* is a thread that computes views with a graph of operators, such as joins and aggregates. This file moves
// an operator's state to disk ("spills" it) when the state outgrows memory, and back when it is small. An operator in
// memory is "hot". An operator on disk is "cold": a `ColdOperator` stands in for it, and `ColdShape` tells the stand-in
// how the state is keyed. An *epoch* is one step of the pipeline, at whose end operators *flush* their pending output.

/// Describes the operator that a ``ColdOperator`` stands in for.
struct ColdShape {
    /// Makes such an operator without state.
    let make: () -> Operator
    /// An operator without state, which only answers questions about its kind.
    let blank: Operator
    /// The key of a port's rows.
    let keyColumns: (_ rows: Delta, _ port: Int) -> [Column]
    /// Where each table's rows have the key that they are stored by. This is part of the snapshots' format.
    var tableKeys: [[Int]]
    /// For tables that are stored by key and value: the input's column with that value.
    var valueColumns: [Int: Int] = [:]
    let expires: Bool
    var join: OperatorKind.Join.Kind?
    let isUpsert: Bool
    let isAggregate: Bool
    /// Whether the operator reports its changed rows to a journal, which ``LargeKeys`` needs to cache its keys.
    let hasJournals: Bool
    /// Whether ``HotKeys`` can hold the operator's keys.
    let hasHotKeys: Bool

    /// The key of each port. nil if the operator's state cannot be taken apart by keys.
    static func keys(of kind: OperatorKind) -> (ports: [[Int]], expiry: Expiry?)? {
        let found: (ports: [[Int]], expiry: Expiry?)? =
            switch kind {
            case .upsert(let key, _), .index(let key): ([key], nil)
            case .join(let join) where join.constant == nil && join.range == nil:
                ([join.leftKeys, join.rightKeys], join.leftExpiry ?? join.rightExpiry)
            case .asOf(let join): ([join.leftKeys, join.rightKeys], join.leftExpiry)
            case .aggregate(let own) where own.calls.count + own.groupBy.count < ColdCodec.listsMax:
                ([own.groupBy + (own.apart ?? [])], own.expiry ?? own.resultExpiry)
            case .topN(let own): ([own.partitionBy], own.expiry)
            case .session(let own): ([own.partitionBy], own.expiry)
            case .over(let own): ([own.partitionBy], own.anyExpiry)
            case .process(let own): ([own.partitionBy], nil)
            default: nil
            }
        return found?.ports[0].isEmpty == false ? found : nil
    }

    init?(_ spec: GraphNode, inputs: [[DataType]]) {
        guard let (ports, expiry) = Self.keys(of: spec.kind) else { return nil }
        // Operators with keys are the same on all workers.
        let maker: Worker = Worker(index: 0, workerCount: 1)
        make = {
            do throws(GraphError) { return try maker.makeOperator(spec, inputs) } catch {
                preconditionFailure("operator \(spec.id.rawValue) could be made once: \(error)")
            }
        }
        (blank, expires) = (make(), expiry != nil)
        (isUpsert, isAggregate, tableKeys) = (
            blank is UpsertOperator, blank is AggregateOperator, blank.tables.map(\.key)
        )
        hasJournals = blank.tables.first?.journal != nil && (blank as? JoinOperator)?.searches != false
        hasHotKeys =
            switch spec.kind {
            case .aggregate, .topN, .session, .over: true
            default: false
            }
        if case .join(let own) = spec.kind { join = own.kind }
        guard let aggregate: AggregateOperator = blank as? AggregateOperator else {
            keyColumns = { rows, port in ports[port].map { rows.columns[$0] } }
            return
        }
        (keyColumns, valueColumns) = ({ rows, _ in aggregate.keyColumns(rows) }, aggregate.valueColumns)
        for table in tableKeys.indices where valueColumns[table] == nil { tableKeys[table] = tableKeys[0] }
    }
}

/// Moves the state of operators to disk, and back.
extension Worker {
    /// The memory of each operator that could go to disk.
    package var hotOperators: [(id: OperatorID, owner: RelationID, bytes: Int)] {
        order.compactMap { id in
            guard let node: Node = nodes[id], !node.stop.isSet, ColdShape.keys(of: node.spec.kind) != nil, !isCold(id)
            else { return nil }
            return (id, node.spec.owner, node.operation.stateBytes)
        }
    }

    package func isCold(_ id: OperatorID) -> Bool { nodes[id]?.operation.diskBytes != nil }

    /// Moves an operator to disk within an epoch, before its next batch. The operator flushes first, as if the epoch
    /// had ended. That is sound while it has received only insertions, and always for an upsert.
    package func spillSoon(_ id: OperatorID, to disk: ColdDisk, then done: @escaping () -> Void) {
        // These kinds of operators wait for all their inputs, so they cannot flush early.
        guard let node: Node = nodes[id], !(node.operation is ProcessOperator || node.operation is AsOfOperator) else {
            return
        }
        node.spill = { [unowned self, unowned node] in
            guard !isCold(id), node.operation.lookup?.node.isEmitting != true else { return }
            if !(node.operation is IndexOperator) { run(node) { flush(node) } }
            interrupted { spill(id, to: disk) }
            if node.operation is ColdOperator { node.operation.beginEpoch(ofTables: lastWatermarks) }
            done()
        }
    }

    /// Moves an operator's state to disk. The operator must have flushed. Does nothing if the state is on disk already,
    /// or cannot go there.
    package func spill(_ id: OperatorID, to disk: ColdDisk, keepsHistory: Bool = true) {
        guard let node: Node = nodes[id], !node.stop.isSet, !isCold(id),
            let shape: ColdShape = ColdShape(node.spec, inputs: node.inputs)
        else { return }
        if node.operation.spill(to: disk) { return }
        let cold: ColdOperator = ColdOperator(node.operation, shape, on: disk)
        (node.operation as? UpsertOperator)?.reader?.follow(cold, keepsHistory: keepsHistory)
        replace(id, by: cold)
    }

    /// Moves the `first` operators and all operators downstream of them to disk, because they are about to get more
    /// rows than memory holds. Returns the operators that were in memory.
    package func spill(from first: Set<OperatorID>, to disk: ColdDisk) -> [OperatorID] {
        var reached: Set<OperatorID> = first
        for id in order where nodes[id]?.spec.inputs.contains(where: reached.contains) == true { reached.insert(id) }
        let hot: [OperatorID] = hotOperators.map(\.id).filter(reached.contains)
        for id in hot { spill(id, to: disk) }
        return hot
    }

    /// Takes an operator back into memory if it has turned out small.
    package func reloadIfSmall(_ id: OperatorID) {
        guard let node: Node = nodes[id], !node.stop.isSet, let cold: ColdOperator = node.operation as? ColdOperator,
            !cold.shape.isUpsert,
            cold.stateBytes - (cold.hot?.countBytes ?? 0) + (cold.diskBytes ?? 0) < cold.disk.memoryMax / 64
        else { return }
        let hot: Operator = cold.shape.make()
        hot.presentTables = cold.presentTables
        for (table, target) in zip(cold.tables, hot.tables) {
            table.forEachList { list, rows in
                do throws(StateError) { try target.read(rows, list) } catch { cold.disk.fail(error) }
            }
        }
        DecimalScratch.scoped { hot.flush { _ in } }
        replace(id, by: hot)
    }

    /// Call this before a snapshot. Snapshots omit a ``DerivedView``, and a restart computes its rows from an
    /// operator's state. That works only with an operator in memory. So if either the view or its operator is on disk,
    /// the other goes there too.
    package func spillDerivedViews(to disk: ColdDisk, isCold: (RelationID) -> Bool, spill view: (RelationID) -> Void) {
        let views: [DerivedView] = derivedViews
        for derived in views where isCold(derived.id) { spill(derived.node, to: disk) }
        for derived in views where self.isCold(derived.node) { view(derived.id) }
    }

    /// The views that must stay in memory, because the operators that they are derived from stay there.
    package var pinnedViews: Set<RelationID> {
        Set(derivedViews.filter { nodes[$0.node].flatMap { ColdShape.keys(of: $0.spec.kind) } == nil }.map(\.id))
    }

    /// The bytes on disk of the operators that each relation needs.
    package var diskBytesByRelation: [RelationID: Int] {
        var bytes: [RelationID: Int] = [:]
        for node in nodes.values where !node.stop.isSet {
            guard let own: Int = node.operation.diskBytes else { continue }
            for name in node.readers { bytes[name, default: 0] += own }
        }
        return bytes
    }

    /// Merges state that was computed again for a part of a view (`slice`) with the remaining state, as
    /// ``join(_:of:_:with:as:)`` does. Returns nil unless one of the two operators is on disk.
    func joinCold(_ slice: Operator, _ prefilters: [SlicePrefilter], with rest: Node) -> Operator? {
        guard let cold: ColdOperator = slice as? ColdOperator ?? rest.operation as? ColdOperator else { return nil }
        let joined: ColdOperator = ColdOperator(rest.operation, cold.shape, on: cold.disk)
        joined.storeWithPresentColumns()
        for (store, (table, prefilter)) in zip(joined.stores, zip(slice.tables, prefilters)) {
            store.version.forEachList(on: cold.disk) { store.add(prefilter.rows(of: $1).negated(), list: $0) }
            store.add(all: table)
        }
        return joined
    }
}
