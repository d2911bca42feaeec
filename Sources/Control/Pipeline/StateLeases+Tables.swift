internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// When a user deploys a change of a table with a primary key (a release), the new version runs beside the former one,
// and both would hold nearly the same rows. To save that memory, the new version can *borrow* the rows of the former
// version, the *lender*. A *lease* describes such a loan.
//
// This file decides when a table may borrow, when its lease must end, how the two versions swap roles when the borrower
// takes over, and how a snapshot records the loans. No operator can read a table that borrows, so a table borrows only
// together with all its views.

extension StateLeases {
    /// Returns the lease by which a new version borrows its former version's rows, or nil if it needs rows of its own.
    func lease(after succession: TableSuccession) -> StateLease? {
        let table: Relation = succession.table
        guard controlState.member(below: WireVersions.safeDefaults) == nil, !dataflow.endedLeases.contains(table.id),
            let former: Relation = controlState.catalog[succession.former.id], dataflow.runs(former.id),
            succession.addsOnlyConstants, let columns: ColumnOrigins = table.inheritance?.columnOrigins,
            let node: OperatorID = table.node, let equivalent: OperatorID = former.node,
            allReadersFollow(from: former, to: table)
        else { return nil }
        var lease = StateLease(lender: former.id, equivalents: [node: equivalent], tables: [former.id: table.id])
        lease.rows = TableLease(columns: columns)
        return lease
    }

    /// Whether all views over both versions can share their operators, and all sinks can follow at a switch.
    private func allReadersFollow(from former: Relation, to table: Relation) -> Bool {
        let sinks: Set<RelationID> = Set(passingSinks)
        let readers: [Relation] = controlState.catalog.relations(among: controlState.dependents(of: [table.id])).filter
        { reader in
            reader.id != table.id && !controlState.nodes(of: reader.id).isEmpty
                && !(sinks.contains(reader.id) && reader.history != nil)
        }
        let leases: [RelationID: StateLease] = possibleLeases(for: readers, beforeTables: true)
        let movable = Set(
            controlState.nodes(onlyFor: sinks.union(leases.values.map(\.lender)).union([former.id])).map(\.id))
        return leases.count == readers.count && controlState.nodes(of: former.id).allSatisfy { movable.contains($0.id) }
    }

    /// Whether a borrowing table may have real values in its added columns, which the lender lacks, instead of one
    /// constant for all rows.
    func hasOwnValues(_ id: RelationID, _ lease: StateLease) -> Bool {
        guard lease.rows?.columns?.constants.isEmpty == false else { return false }
        let succession: TableSuccession? = controlState.catalog[id].flatMap {
            TableSuccession($0, dataflow, controlState)
        }
        return succession?.hasOnlyConstants(below: dataflow.clock.frontier) != true
    }

    /// Whether the borrower is a table that can no longer show its rows.
    func isOutdated(table id: RelationID, _ lease: StateLease) -> Bool {
        guard let rows: TableLease = lease.rows else { return false }
        guard rows.columns != nil else { return !dataflow.hasJustBegunToBorrow(id) }
        return hasOwnValues(id, lease) && !lease.mayHaveOwnValues(controlState)
    }

    /// The views that borrow, and read one of these tables.
    func borrowers(over tables: Set<RelationID>) -> Set<RelationID> {
        withRelatives(
            Set(
                dataflow.leases.filter { $0.value.rows == nil && !tables.isDisjoint(with: $0.value.tables.values) }.keys
            ))
    }

    /// Returns the leases by which these tables take over their lenders' rows, and the reversed leases by which the
    /// lenders then borrow. Returns nil if an operator would still read a lender once the `removed` operators are gone.
    func reversal(ofTables ids: Set<RelationID>, removing removed: Set<OperatorID>, besides leaving: [GraphNode])
        -> (leases: [RelationID: StateLease], reversed: [RelationID: StateLease])?
    {
        var leases: [RelationID: StateLease] = [:]
        var reversed: [RelationID: StateLease] = [:]
        for id in ids {
            guard var lease: StateLease = dataflow.leases[id], let columns: ColumnOrigins = lease.rows?.columns,
                let lender: Relation = controlState.catalog[lease.lender], lender.inactive != nil,
                let types: [DataType] = controlState.catalog.node(lender.node)?.types,
                let (node, equivalent) = lease.equivalents.first
            else { return nil }
            let own: Set<OperatorID> = Set(controlState.nodes(of: lender.id).map(\.id))
            let readers: Set<RelationID> = controlState.dependents(of: [lender.id])
            let isRead: Bool = (controlState.catalog.nodes(from: own) + leaving).contains { reader in
                !own.contains(reader.id) && !own.isDisjoint(with: reader.inputs) && dataflow.nodes.contains(reader.id)
                    && !removed.contains(reader.id)
            }
            guard !isRead,
                dataflow.backfills.values.allSatisfy({
                    $0.ids.isDisjoint(with: readers) && $0.shared.isDisjoint(with: own)
                }
                )
            else { return nil }
            let hasOwnValues: Bool = hasOwnValues(id, lease)
            lease.rows?.hasOwnValues = hasOwnValues
            leases[id] = lease
            var back: StateLease = lease.reversed(to: id, equivalents: [equivalent: node])
            back.rows = TableLease(
                columns: columns.unused(among: types.count).isEmpty ? columns.inverse(to: types) : nil)
            reversed[lender.id] = back
        }
        return (leases, reversed)
    }

    /// Returns how each borrower gets its state from a snapshot of the committed epoch. `has` says which relations the
    /// snapshot holds. The result leaves out the tables that have more than their lenders' rows, and the views over
    /// these tables.
    func inheritances(fromSnapshotThat has: (Relation) -> Bool) -> [RelationID: Inheritance] {
        var successors: [RelationID: Inheritance] = [:]
        for (id, lease) in dataflow.leases {
            guard let lender: Relation = controlState.catalog[lease.lender], has(lender) else { continue }
            var successor = Inheritance(from: lender.id, sequence: lender.sequence)
            for (own, equivalent) in lease.equivalents { successor.operators[own.rawValue] = equivalent.rawValue }
            var terms = EquivalenceTerms()
            terms.needsNoRowErrors = lease.needsNoRowErrors && dataflow.lendersWithErrors.contains(lender.id)
            terms.reshapings = lease.reshapings.sorted { $0.key < $1.key }.compactMap { own, columns in
                controlState.catalog.node(lease.equivalents[own]).map {
                    EquivalenceTerms.Reshaping(successor: own, equivalent: $0, columns: columns)
                }
            }
            successor.terms = terms
            if let rows: TableLease = lease.rows {
                guard let columns: ColumnOrigins = rows.columns, let schema: TableSchema = lender.schema,
                    !hasOwnValues(id, lease)
                else { continue }
                successor.keepsTimes = true
                successor.sameColumns = columns.values.map {
                    if case .column(let origin, _) = $0 { origin } else { nil }
                }
                successor.rows = Inheritance.Rows(
                    types: schema.sourceColumns.map(\.type), key: schema.primaryKey, values: columns.values)
            }
            successors[id] = successor
        }
        let lacking: Set<RelationID> = Set(
            dataflow.leases.filter { $0.value.rows != nil && successors[$0.key] == nil }.keys)
        for id in lacking.isEmpty ? [] : borrowers(over: lacking) { successors[id] = nil }
        return successors
    }
}

extension StateLease {
    /// Whether a table can take values of its own along when the lease is reversed. Its operator knows only the newest
    /// records, so it cannot compare them by `newest_by`. And the lender could not find its dropped columns for the
    /// rows that get these values. No snapshot has such a borrower, so the log must have all records from which it
    /// would be built again.
    func mayHaveOwnValues(_ controlState: ControlState) -> Bool {
        guard !controlState.isCut(lender) else { return false }
        guard let node: GraphNode = controlState.catalog.node(equivalents.values.first),
            case .upsert(_, nil) = node.kind
        else {
            return false
        }
        return rows?.columns?.unused(among: node.types.count).isEmpty == true
    }
}
