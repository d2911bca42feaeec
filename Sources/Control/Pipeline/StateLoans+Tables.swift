internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// The loans of tables with a key. No operator can read a table that borrows, so it does that only together with all its views.
extension StateLoans {
    /// How a new version borrows the rows of its former one. nil if it needs rows of its own.
    func loan(after succession: TableSuccession) -> StateLoan? {
        let table: Relation = succession.table
        guard fold.member(below: WireVersions.safeDefaults) == nil, !lane.endedLoans.contains(table.id),
            let former: Relation = fold.catalog[succession.former.id], lane.runs(former.id),
            succession.addsOnlyConstants, let columns: ColumnOrigins = table.inheritance?.columnOrigins,
            let node: OperatorID = table.node, let twin: OperatorID = former.node,
            allReadersFollow(from: former, to: table)
        else { return nil }
        var loan = StateLoan(lender: former.id, twins: [node: twin], tables: [former.id: table.id])
        loan.rows = TableLoan(columns: columns)
        return loan
    }

    /// Whether all views over both versions can share their operators, and all sinks can follow at a switch.
    private func allReadersFollow(from former: Relation, to table: Relation) -> Bool {
        let sinks: Set<RelationID> = Set(passingSinks)
        let readers: [Relation] = fold.catalog.relations(among: fold.dependents(of: [table.id])).filter { reader in
            reader.id != table.id && !fold.nodes(of: reader.id).isEmpty
                && !(sinks.contains(reader.id) && reader.history != nil)
        }
        let loans: [RelationID: StateLoan] = possibleLoans(for: readers, beforeTables: true)
        let movable = Set(fold.nodes(onlyFor: sinks.union(loans.values.map(\.lender)).union([former.id])).map(\.id))
        return loans.count == readers.count && fold.nodes(of: former.id).allSatisfy { movable.contains($0.id) }
    }

    /// Whether a table that borrows may have other values than its constants in the columns that the lender lacks.
    func hasOwnValues(_ id: RelationID, _ loan: StateLoan) -> Bool {
        guard loan.rows?.columns?.constants.isEmpty == false else { return false }
        let succession: TableSuccession? = fold.catalog[id].flatMap { TableSuccession($0, lane, fold) }
        return succession?.hasOnlyConstants(below: lane.clock.frontier) != true
    }

    /// Whether the borrower is a table that can no longer show its rows.
    func isOutdated(table id: RelationID, _ loan: StateLoan) -> Bool {
        guard let rows: TableLoan = loan.rows else { return false }
        guard rows.columns != nil else { return !lane.hasJustBegunToBorrow(id) }
        return hasOwnValues(id, loan) && !loan.mayHaveOwnValues(fold)
    }

    /// The views that borrow, and read one of these tables.
    func borrowers(over tables: Set<RelationID>) -> Set<RelationID> {
        withRelatives(
            Set(lane.loans.filter { $0.value.rows == nil && !tables.isDisjoint(with: $0.value.tables.values) }.keys))
    }

    /// The loans by which these tables take their lenders' rows, and the loans of the lenders then. nil if an operator would still
    /// read a lender after the `removed` ones have gone.
    func reversal(ofTables ids: Set<RelationID>, removing removed: Set<OperatorID>, besides leaving: [GraphNode])
        -> (loans: [RelationID: StateLoan], reversed: [RelationID: StateLoan])?
    {
        var loans: [RelationID: StateLoan] = [:]
        var reversed: [RelationID: StateLoan] = [:]
        for id in ids {
            guard var loan: StateLoan = lane.loans[id], let columns: ColumnOrigins = loan.rows?.columns,
                let lender: Relation = fold.catalog[loan.lender], lender.standby != nil,
                let types: [DataType] = fold.catalog.node(lender.node)?.types, let (node, twin) = loan.twins.first
            else { return nil }
            let own: Set<OperatorID> = Set(fold.nodes(of: lender.id).map(\.id))
            let readers: Set<RelationID> = fold.dependents(of: [lender.id])
            let isRead: Bool = (fold.catalog.nodes(from: own) + leaving).contains { reader in
                !own.contains(reader.id) && !own.isDisjoint(with: reader.inputs) && lane.nodes.contains(reader.id)
                    && !removed.contains(reader.id)
            }
            guard !isRead,
                lane.backfills.values.allSatisfy({ $0.ids.isDisjoint(with: readers) && $0.shared.isDisjoint(with: own) }
                )
            else { return nil }
            let hasOwnValues: Bool = hasOwnValues(id, loan)
            loan.rows?.hasOwnValues = hasOwnValues
            loans[id] = loan
            var back: StateLoan = loan.reversed(to: id, twins: [twin: node])
            back.rows = TableLoan(
                columns: columns.unused(among: types.count).isEmpty ? columns.inverse(to: types) : nil)
            reversed[lender.id] = back
        }
        return (loans, reversed)
    }

    /// How each borrower gets its state from a snapshot of the committed epoch, which `has` some relations. It lacks the tables that
    /// have more than their lenders' rows, and the views over these.
    func inheritances(fromSnapshotThat has: (Relation) -> Bool) -> [RelationID: Inheritance] {
        var heirs: [RelationID: Inheritance] = [:]
        for (id, loan) in lane.loans {
            guard let lender: Relation = fold.catalog[loan.lender], has(lender) else { continue }
            var heir = Inheritance(from: lender.id, sequence: lender.sequence)
            for (own, twin) in loan.twins { heir.operators[own.rawValue] = twin.rawValue }
            var terms = TwinTerms()
            terms.needsNoRowErrors = loan.needsNoRowErrors && lane.lendersWithErrors.contains(lender.id)
            terms.reshapings = loan.reshapings.sorted { $0.key < $1.key }.compactMap { own, columns in
                fold.catalog.node(loan.twins[own]).map { TwinTerms.Reshaping(heir: own, twin: $0, columns: columns) }
            }
            heir.terms = terms
            if let rows: TableLoan = loan.rows {
                guard let columns: ColumnOrigins = rows.columns, let schema: TableSchema = lender.schema,
                    !hasOwnValues(id, loan)
                else { continue }
                heir.keepsTimes = true
                heir.sameColumns = columns.values.map { if case .column(let origin, _) = $0 { origin } else { nil } }
                heir.rows = Inheritance.Rows(
                    types: schema.sourceColumns.map(\.type), key: schema.primaryKey, values: columns.values)
            }
            heirs[id] = heir
        }
        let lacking: Set<RelationID> = Set(lane.loans.filter { $0.value.rows != nil && heirs[$0.key] == nil }.keys)
        for id in lacking.isEmpty ? [] : borrowers(over: lacking) { heirs[id] = nil }
        return heirs
    }
}

extension StateLoan {
    /// Whether a table can take values of its own along when the loan is reversed. Its operator knows only the newest records, so it
    /// cannot compare them by `newest_by`. And the lender could not find its dropped columns for the rows that get these values.
    /// No snapshot has such a borrower, so the log must have all records from which it would be built again.
    func mayHaveOwnValues(_ fold: ControlState) -> Bool {
        guard !fold.isCut(lender) else { return false }
        guard let node: GraphNode = fold.catalog.node(twins.values.first), case .upsert(_, nil) = node.kind else {
            return false
        }
        return rows?.columns?.unused(among: node.types.count).isEmpty == true
    }
}
