// Connects a worker's operators to snapshots, the saved state from which a node continues after a restart or a failure.
// This file lists the operators' state as named tables, and says which worker must restore each table's rows. It
// restores the state before the first epoch (step of the pipeline), either from files or by taking over a former
// worker's operators in memory.
//
// Some operators keep rows whose columns do not tell which worker should have them. This file *spreads* such an
// operator: it puts an exchange in front of it, which assigns each row to a worker by the hash of all columns (see
// `StateMove`).

extension Worker {
    /// The tables of all operators, between two epochs. An operator that was given up has none.
    package var stateTables: [StateTable] { stateTables(places) }

    private func stateTables(_ places: RowDistribution) -> [StateTable] {
        installed.flatMap { Self.tables(of: $0.operation, $0.spec, places) }
    }

    static func tables(of operation: Operator?, _ spec: GraphNode, _ places: RowDistribution) -> [StateTable] {
        (operation?.tables ?? []).enumerated().map { number, table in
            var table = table
            table.name = "\(spec.id.rawValue).\(number)"
            if operation?.lookup?.port == number { table.lookup = operation?.lookup }
            table.place = places.place(ofTable: number, spec)
            return table
        }
    }

    /// Before the state is restored: takes over the operators of a former worker that `undo` can take back to the
    /// snapshot. That worker may have stopped within an epoch, but not within a batch. Returns the names of their
    /// tables.
    package func inherit(_ former: Worker, _ undo: StateUndo) -> Set<String> {
        let (places, own) = (places, ownVNodes)
        var operators: [OperatorID: Operator] = [:]
        for (spec, operation) in former.installed { operators[spec.id] = operation }
        var names: Set<String> = []
        for (spec, fresh) in installed {
            let tables = Self.tables(of: fresh, spec, places)
            guard !tables.isEmpty, var operation = operators[spec.id], !(operation is ColdOperator) else { continue }
            func fits() -> Bool { zip(operation.tables, tables).allSatisfy { undo.restores($0, as: $1) } }
            guard fits() else { continue }
            if let upsert = operation as? UpsertOperator, upsert.isLent {
                operation = UpsertOperator(copying: upsert)
            } else {
                (operation.stop, operation.errors) = (nil, nil)
                DecimalScratch.scoped { operation.abandonEpoch() }
                // Abandoning the epoch may have replaced an empty table.
                guard fits() else { continue }
            }
            for table in Self.tables(of: operation, spec, places) { undo.restore(table, own: own) }
            replace(spec.id, by: operation)
            names.formUnion(tables.map(\.name))
        }
        return names
    }

    /// For each view and sink, how the rows that it receives are distributed over the workers.
    package var outputPlaces: [RelationID: StatePlacement] { outputPlaces(places) }

    private func outputPlaces(_ places: RowDistribution) -> [RelationID: StatePlacement] {
        var found: [RelationID: StatePlacement] = [:]
        for case let node? in order.lazy.map({ self.nodes[$0] }) {
            switch node.spec.kind {
            case .view(let view): found[view.id] = places.place(of: node.spec.inputs[0])
            case .sink(let sink) where sink.deadLetters != nil: found[sink.id] = .anywhere
            case .sink(let sink): found[sink.id] = places.place(of: node.spec.inputs[0])
            default: break
            }
        }
        return found
    }

    /// Returns the names of the tables whose rows lay on other workers when only these nodes were spread.
    ///
    /// Such tables cannot be undone to a snapshot of that time. An undone table takes each new vnode from the file of
    /// the vnode's former owner, but their rows may be in any file.
    ///
    /// - Parameter table: gives the name of a view's table.
    package func tablesMoved(since spread: Set<OperatorID>, table: (RelationID) -> String) -> Set<String> {
        var before = RowDistribution()
        for (spec, _) in installed {
            if let node = Self.node(behind: spec.id), !spread.contains(node) {
                before.pass(spec)
            } else {
                before.add(spec)
            }
        }
        let tables = zip(stateTables, stateTables(before))
        let rowOutputs = outputPlaces(before)
        return Set(tables.filter { $0.place != $1.place }.map(\.0.name))
            .union(outputPlaces.filter { rowOutputs[$0.key] != $0.value }.keys.map(table))
    }

    /// Puts exchanges before nodes that are to be spread; see ``StateMove``.
    func spreading(_ added: [GraphNode], _ spread: Set<OperatorID>) -> [GraphNode] {
        var places = places
        var nodes: [GraphNode] = []
        for var node in added {
            if spread.contains(node.id) {
                for (port, input) in node.inputs.enumerated() where places.place(ofTable: port, node) == .unmovable {
                    let types = places.types[input] ?? []
                    let exchange = GraphNode(
                        id: Self.exchangeID(before: node.id, port), kind: .exchange(key: Array(types.indices)),
                        inputs: [input], types: types, owner: node.owner)
                    places.add(exchange)
                    nodes.append(exchange)
                    node.inputs[port] = exchange.id
                }
            }
            places.add(node)
            nodes.append(node)
        }
        return nodes
    }

    /// The number of the exchange that spreads the rows of a node's input: negative, so that no deployed node has it.
    static func exchangeID(before node: OperatorID, _ port: Int) -> OperatorID {
        OperatorID(-2 * node.rawValue - port)
    }

    /// The node whose rows this exchange spreads. nil for all other nodes.
    static func node(behind exchange: OperatorID) -> OperatorID? {
        exchange.rawValue < 0 ? OperatorID(-exchange.rawValue / 2) : nil
    }

    /// Returns these nodes, and the exchanges that spread their rows.
    package func withExchanges(_ nodes: Set<OperatorID>) -> Set<OperatorID> {
        let exchanges: [OperatorID] = nodes.flatMap { id in [0, 1].map { Self.exchangeID(before: id, $0) } }
        return nodes.union(exchanges.filter { $0.rawValue < 0 && self.nodes[$0] != nil })
    }

    var places: RowDistribution {
        if let knownPlaces { return knownPlaces }
        var places = RowDistribution()
        places.given = givenPlaces
        for id in order { if let node = nodes[id] { places.add(node.spec) } }
        knownPlaces = places
        return places
    }

    /// Restores the rows of these tables with a key, which `load` supplies. Call it before the first epoch, which then
    /// passes the rows downstream as if they were new.
    package func restore<Failure>(
        tables: Set<RelationID>, _ load: ([StateTable]) throws(Failure) -> Void
    ) throws(Failure) {
        let upserts = installed.filter { tables.contains($0.spec.owner) && $0.operation is UpsertOperator }
        let names = Set(upserts.map { "\($0.spec.id.rawValue).0" })
        let operators: [UpsertOperator] = upserts.compactMap { $0.operation as? UpsertOperator }
        // Queries learn of the rows when they are announced.
        let readers: [TableRows?] = operators.map { $0.reader.take() }
        try load(stateTables.filter { names.contains($0.name) })
        for ((spec, _), (upsert, reader)) in zip(upserts, zip(operators, readers)) {
            // The versions of a key lie on the same worker as its row.
            for versions in versionsOperators(of: spec.owner) { nodes[spec.id]?.operation.showAll(versions.begin) }
            if let cold: ColdOperator = nodes[spec.id]?.operation as? ColdOperator {
                cold.announceRows()
                reader?.follow(cold, keepsHistory: false)
                continue
            }
            upsert.reader = reader
            upsert.announceRows()
        }
    }

    /// The operators that make the versions of a table's rows.
    private func versionsOperators(of table: RelationID) -> [VersionsOperator] {
        func find(_ node: Node) -> [VersionsOperator] {
            (node.operation as? VersionsOperator).map { [$0] } ?? node.consumers.flatMap { find($0.node) }
        }
        return installed.filter { $0.spec.kind == .records(table: table) }.compactMap { nodes[$0.spec.id] }.flatMap(
            find)
    }

    /// Restores the operators' state before the first epoch, as of a time of the clock. `load` fills their tables. The
    /// resulting output is discarded, because it was emitted before the snapshot.
    package func restore<Failure>(
        clock: Int64?, _ load: ([StateTable]) throws(Failure) -> Void
    ) throws(Failure) {
        precondition(isEpochComplete, "state is restored before the first epoch")
        let operators = installed.compactMap { spec, operation in operation.map { (spec, $0, $0.errors) } }
        defer { for (_, operation, errors) in operators { operation.errors = errors } }
        for (_, operation, _) in operators { operation.errors = nil }
        if let clock { resume(clock: clock) }
        let tables = stateTables
        try load(tables)
        let fresh = Set(tables.filter { $0.place == .nowhere }.map(\.name))
        for (spec, operation, _) in operators where !fresh.contains("\(spec.id.rawValue).0") {
            DecimalScratch.scoped { operation.flush { _ in } }
        }
    }
}
