/// When a user changes a view, for example by adding a column or an aggregate call, the new version would normally
/// replay the whole log. Often its state can instead be converted from a snapshot of the previous version. This file
/// carries out the steps of such a ``StateConversion`` on one worker: it converts an aggregate's groups, converts
/// stored rows, or refills an operator with the rows of an upstream operator.
///
/// This struct is a prepared conversion. The caller loads the snapshot into ``tables``, and then calls ``handOver``.
/// The tables belong to a copy of the former operator, because snapshots are incremental, and only that operator can
/// tell which rows of older files still count.
package struct PreviousState {
    /// The tables that take the snapshot's rows.
    package let tables: [StateTable]
    /// Whether each worker must load the rows of all former workers.
    package let needsAllRows: Bool
    /// Converts the loaded rows, and gives them to the new version.
    package let handOver: () throws(StateError) -> Void
}

extension Worker {
    /// Prepares to convert the groups of a former aggregate; see ``StateConversion/Step/groups(_:calls:)``.
    package func formerGroups(
        _ former: StateConversion.PreviousOperator, calls: [StateConversion.CallSource], for id: OperatorID
    )
        throws(StateError) -> PreviousState
    {
        guard let node: Node = nodes[id], let successor = node.operation as? AggregateOperator,
            let copy = try copy(of: former) as? AggregateOperator
        else { throw StateError("operator \(id.rawValue) is no aggregate") }
        let tables: [StateTable] = copy.tables.enumerated().map { number, own in
            var table: StateTable = own
            table.name = "\(former.node.id.rawValue).\(number)"
            table.place = places.place(ofTable: number, node.spec)
            return table
        }
        return PreviousState(tables: tables, needsAllRows: false) { () throws(StateError) in
            try successor.takeGroups(of: copy, calls)
        }
    }

    /// Prepares to convert the stored rows of a former operator or view; see
    /// ``StateConversion/Step/rows(_:port:values:placedBy:)``.
    ///
    /// - Parameters:
    ///   - target: the table of the new operator or view.
    ///   - viewTable: gives the name that a view's table has in snapshots.
    package func formerRows(
        _ former: StateConversion.PreviousOperator, port: Int, values: [Expression], placedBy: [Int]?,
        for id: OperatorID,
        into target: StateTable, viewTable: (RelationID) -> String
    ) throws(StateError) -> PreviousState {
        let types: [DataType] = former.inputTypes[port]
        var table: StateTable
        // The table does not keep its operator alive.
        let owner: AnyObject
        if case .view(let view) = former.node.kind {
            let rows = ViewTable(types: types, key: view.key)
            table = rows.stateTable(name: viewTable(view.id), place: .anywhere)
            owner = rows
        } else {
            let operation: Operator = try copy(of: former)
            table = operation.tables[port]
            owner = operation
            table.name = "\(former.node.id.rawValue).\(port)"
        }
        // If rows are assigned to workers by the hash of all their columns, a new column moves them to other workers.
        let isSpread: Bool = nodes[Self.exchangeID(before: id, port)] != nil
        table.place = (placedBy ?? (isSpread ? Array(types.indices) : nil)).map(StatePlacement.columns) ?? target.place
        if placedBy == nil, !isSpread, case .columns = target.place {
            throw StateError("the rows of \(table.name) do not say which worker has them")
        }
        let compiled: [CompiledExpression]
        do throws(GraphError) {
            compiled = try values.map { (value) throws(GraphError) in try CompiledExpression(value) }
        } catch { throw StateError(error.message) }
        let own: [Bool] = ownVNodes
        return PreviousState(tables: [table], needsAllRows: isSpread) { [table] () throws(StateError) in
            defer { withExtendedLifetime(owner) {} }
            try table.copyRows { list, rows throws(StateError) in
                guard list == 0, rows.columns.prefix(types.count).map(\.type) == types else {
                    throw StateError("\(table.name) has more than the rows of its input")
                }
                var errors: [RowError] = []
                let columns: [Column] = compiled.map { $0.evaluate(rows.columns, count: rows.count, errors: &errors) }
                if let error: RowError = errors.first { throw StateError(error.message) }
                var converted = Delta(
                    columns: columns + rows.columns.dropFirst(types.count), weights: rows.weights, count: rows.count)
                if isSpread {
                    let vnodes: [Int] = target.place.vnodes(of: converted)
                    converted = converted.kept { own[vnodes[$0]] }
                }
                if converted.count > 0 { try target.read(converted, 0) }
            }
        }
    }

    /// Fills a table with the rows of an upstream operator; see ``StateConversion/Step/refill(port:from:)``.
    package func refill(_ target: StateTable, port: Int, of id: OperatorID, from source: OperatorID) throws(StateError)
    {
        guard target.needsRows else { return }
        guard let origin: Node = nodes[source], let input: OperatorID = nodes[id]?.spec.inputs[port] else {
            throw StateError("operator \(source.rawValue) is not there")
        }
        /// Each way from the origin to a node, as the operators on it.
        func ways(to id: OperatorID) -> [[Operator]] {
            guard id != source else { return [[]] }
            guard let node: Node = nodes[id] else { return [] }
            switch node.spec.kind {
            case .filter, .project: return ways(to: node.spec.inputs[0]).map { $0 + [node.operation] }
            case .unionAll: return node.spec.inputs.flatMap(ways)
            default: return []
            }
        }
        guard case let all = ways(to: input), !all.isEmpty else {
            throw StateError("the rows of operator \(source.rawValue) would have to go to other workers")
        }
        var counting: JoinOperator?
        if port == 0, case .join(let join)? = nodes[id]?.spec.kind, join.kind.tracksLeft {
            counting = nodes[id]?.operation as? JoinOperator
            if counting == nil { throw StateError("the partners of operator \(id.rawValue) are on disk") }
        }
        var failure: StateError?
        func pass(_ rows: Delta, through steps: ArraySlice<Operator>) {
            guard let step: Operator = steps.first else {
                do throws(StateError) { try target.read(counting?.withPartnerCounts(rows) ?? rows, 0) } catch {
                    failure = error
                }
                return
            }
            // The errors of these rows have been reported before.
            let errors: (any RowOutput)? = step.errors.take()
            defer { step.errors = errors }
            step.process(rows, port: 0) { pass($0, through: steps.dropFirst()) }
        }
        func take(_ rows: Delta) { rows.forEachBatch { batch in for way in all { pass(batch, through: way[...]) } } }
        if case .upsert = origin.spec.kind {
            origin.operation.tables[0].forEachList { _, rows in take(rows) }
        } else {
            origin.operation.showAll(take)
        }
        if let failure { throw failure }
    }

    private func copy(of former: StateConversion.PreviousOperator) throws(StateError) -> Operator {
        do throws(GraphError) { return try makeOperator(former.node, former.inputTypes) } catch {
            throw StateError(error.message)
        }
    }
}

extension StateTable {
    /// Whether the table must be given its rows. False if it looks them up elsewhere, or if a restore computes them.
    package var needsRows: Bool { lookup == nil && !isDerived }

    /// Passes on all its rows, until `body` fails.
    func copyRows(_ body: (_ list: Int, Delta) throws(StateError) -> Void) throws(StateError) {
        var failure: StateError?
        forEachList { list, rows in
            guard failure == nil else { return }
            do throws(StateError) { try body(list, rows) } catch { failure = error }
        }
        if let failure { throw failure }
    }
}

extension [GraphNode] {
    /// Returns the columns whose hash says which worker has a row of this node, or nil if there are none. The array
    /// must include all nodes that feed the node.
    package func columnsThatPlace(rowsOf id: OperatorID) -> [Int]? {
        var places = RowDistribution()
        for node in self { places.add(node) }
        return if case .columns(let columns) = places.place(of: id) { columns } else { nil }
    }
}

extension AggregateState {
    /// Copies the `old` slots of another state of the same kind into these empty slots.
    func copy(_ old: [Int32], of other: AggregateState, into slots: [Int32]) {
        old.withUnsafeBufferPointer { old in
            guard let kept = other as? RowsState else {
                let states: Column = StateBytes.column(old) { other.pass($0, &$1) }
                for (row, slot) in slots.enumerated() {
                    states.withRaw(row) { source in
                        var bytes = StateBytes(reading: source)
                        pass(slot, &bytes)
                    }
                }
                return
            }
            kept.rows(old) { places, rows in
                let weights: [Int64] = (0..<rows.count).map { rows.weight(at: $0) }
                places.map { slots[Int($0)] }.withUnsafeBufferPointer { own in
                    weights.withUnsafeBufferPointer { update(own, rows.columns, $0) }
                }
            }
        }
    }

    /// Adds one row to each of the slots.
    func add(_ values: Column?, weights: [Int64]?, to slots: [Int32]) {
        slots.withUnsafeBufferPointer { slots in
            guard let weights else { return update(slots, values, nil) }
            weights.withUnsafeBufferPointer { update(slots, values, $0) }
        }
    }
}
