internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Decides when versions of views and tables borrow each other's rows (``StateLoan``). It changes nothing.
///
/// A new version that could take all state of the former one borrows instead. When a borrower comes to serve, by a switch or a
/// rollback, its loan is reversed. If that is not possible, or if the rows may differ, the loan ends and the borrower is built.
struct StateLoans {
    let lane: MainLane
    let fold: ControlState

    // MARK: Borrowing

    /// The sinks that can follow at a switch, because they only pass rows on.
    var passingSinks: [RelationID] {
        fold.catalog.relations(with: .sink).filter { sink in
            guard let node: GraphNode = fold.catalog.node(sink.node) else { return false }
            return SinkHandover.Path(to: node, readsRecords: true, find: fold.catalog.node) != nil
        }.map(\.id)
    }

    /// The loans of those of the views that need no operators of their own.
    ///
    /// - Parameter beforeTables: whether to assume that the new versions of their tables will come, with the same rows.
    func possibleLoans(for relations: [Relation], beforeTables: Bool = false) -> [RelationID: StateLoan] {
        var loans: [RelationID: StateLoan] = [:]
        for relation in relations {
            loans[relation.id] = loan(for: relation).flatMap { beforeTables || haveSameRows($0) ? $0 : nil }
        }
        let sinks: [RelationID] = passingSinks
        while !loans.isEmpty {
            let unneeded = Set(fold.nodes(onlyFor: Set(loans.keys).union(sinks)).map(\.id))
            let movable = Set(fold.nodes(onlyFor: Set(loans.values.map(\.lender)).union(sinks)).map(\.id))
            let heirs: [OperatorID: [OperatorID]] = Dictionary(
                grouping: loans.values.twins, by: \.value
            ).mapValues { $0.map(\.key) }
            let fitting: [RelationID: StateLoan] = loans.filter { id, loan in
                fold.nodes(of: id).allSatisfy { unneeded.contains($0.id) }
                    && loan.twins.values.allSatisfy { movable.contains($0) && heirs[$0]?.count == 1 }
            }
            if fitting.count == loans.count { break }
            loans = fitting
        }
        let twins: [OperatorID: OperatorID] = loans.values.twins
        let reshapings: [OperatorID: [Int?]] = loans.values.reshapings
        for id in loans.keys {
            loans[id]?.twins = part(of: twins, feeding: id)
            loans[id]?.reshapings = part(of: reshapings, feeding: id)
        }
        return loans
    }

    /// nil if the view cannot borrow, whatever its tables and other views do.
    private func loan(for relation: Relation) -> StateLoan? {
        guard fold.member(below: WireVersions.safeDefaults) == nil, !lane.endedLoans.contains(relation.id),
            let loan: StateLoan = lane.pausedLoans[relation.id] ?? firstLoan(for: relation),
            lane.runs(loan.lender), lane.isCommitted(loan.lender),
            !fold.nodes(of: relation.id).contains(where: { lane.nodes.contains($0.id) })
        else { return nil }
        return loan
    }

    /// How a new version would borrow from its former one. It has only the view's own operators.
    private func firstLoan(for relation: Relation) -> StateLoan? {
        guard relation.canBorrow, let heir: Inheritance = relation.inheritance,
            let tables: [RelationID: RelationID] = fold.otherTables(under: relation.id, than: heir.from)
        else { return nil }
        let twins = Dictionary(uniqueKeysWithValues: heir.operators.map { (OperatorID($0.key), OperatorID($0.value)) })
        guard twins.allSatisfy({ looksUpAlike($0.key, $0.value) }) else { return nil }
        var loan = StateLoan(lender: heir.from, twins: twins, tables: tables)
        loan.needsNoRowErrors = heir.terms?.needsNoRowErrors == true
        for plan in heir.terms?.reshapings ?? [] { loan.reshapings[plan.heir] = plan.columns }
        return loan
    }

    private func haveSameRows(_ loan: StateLoan) -> Bool {
        lane.runs(loan.lender) && loan.tables.allSatisfy { lane.haveJudgedAlike($0.key, $0.value, fold) }
    }

    /// A join keeps no rows of a side that it can find in a table. So both must have their tables in the same places.
    private func looksUpAlike(_ id: OperatorID, _ twin: OperatorID) -> Bool {
        func isTable(_ id: OperatorID) -> Bool {
            guard let node: GraphNode = fold.catalog.node(id) else { return false }
            if case .upsert = node.kind { return true }
            guard case .project(let values) = node.kind else { return false }
            return values.allSatisfy { if case .column = $0 { true } else { false } } && isTable(node.inputs[0])
        }
        return fold.catalog.node(id)?.inputs.map(isTable) == fold.catalog.node(twin)?.inputs.map(isTable)
    }

    /// The entries of the operators that feed the view.
    private func part<Value>(of all: [OperatorID: Value], feeding id: RelationID) -> [OperatorID: Value] {
        var part: [OperatorID: Value] = [:]
        for node in fold.catalog[id].map(fold.feeders) ?? [] { part[node.id] = all[node.id] }
        return part
    }

    // MARK: Ending

    /// The borrowers whose rows may no longer be those of their lenders.
    var outdated: Set<RelationID> {
        Set(
            lane.loans.filter { id, loan in
                // A former version needs the state only after a rollback, and the errors may be gone by then.
                let hasErrors: Bool =
                    loan.needsNoRowErrors && lane.lendersWithErrors.contains(loan.lender)
                    && fold.catalog[id]?.standby?.role != .previous
                return hasErrors || !haveSameRows(loan) || isOutdated(table: id, loan)
            }.keys)
    }

    /// The borrowers that a waiting view would have to read.
    func needed(by queue: ChangeQueue) -> Set<RelationID> {
        let views: [RelationID] = queue.waiting.filter { !$0.isDrop }.flatMap(\.ids).filter {
            fold.catalog[$0]?.isQueryable == true
        }
        let read = Set(fold.catalog.nodes(upTo: Set(views.compactMap { fold.catalog[$0]?.node })).map(\.id))
        // Views that wait may borrow too, so the planner says when they need a table.
        let borrowers: [RelationID] = lane.loans.filter { $0.value.rows == nil }.map(\.key)
        return Set(borrowers.filter { fold.catalog[$0]?.node.map(read.contains) == true }).subtracting(views)
    }

    /// These borrowers, and all that have an operator in common with them. They can only get their operators together.
    func withRelatives(_ given: Set<RelationID>) -> Set<RelationID> {
        var found: Set<RelationID> = given
        while true {
            let nodes = Set(found.flatMap { lane.loans[$0].map { Array($0.twins.keys) } ?? [] })
            let more: Set<RelationID> = Set(lane.loans.filter { !nodes.isDisjoint(with: $0.value.twins.keys) }.keys)
            if more.isSubset(of: found) { return found }
            found.formUnion(more)
        }
    }

    // MARK: Reversing

    /// The borrowers that serve by the catalog. Queries get them only once they have operators.
    var serving: Set<RelationID> { Set(lane.loans.keys.filter { fold.catalog[$0].map { $0.standby == nil } == true }) }

    /// What gives these borrowers the operators of their lenders, and the loans of the lenders then. nil if that is not possible.
    ///
    /// - Parameter leaving: operators that the catalog no longer has, and that nobody takes over between the same two epochs.
    func reversal(of borrowers: Set<RelationID>, besides leaving: [GraphNode]) -> (LaneSetup, [RelationID: StateLoan])?
    {
        let loans: [RelationID: StateLoan] = lane.loans.filter { borrowers.contains($0.key) && $0.value.rows == nil }
        let ids: Set<RelationID> = Set(loans.keys)
        let lenders: Set<RelationID> = Set(loans.values.map(\.lender))
        let added: [GraphNode] = fold.catalog.feeders(of: Set(ids.compactMap { fold.catalog[$0]?.node })).filter {
            !lane.nodes.contains($0.id)
        }
        let all: [OperatorID: OperatorID] = loans.values.twins
        let removed: Set<OperatorID> = lane.nodes.intersection(fold.nodes(onlyFor: lenders).map(\.id))
        let heirs: [OperatorID] = added.filter { $0.kind.keepsState || fold.catalog[$0.owner]?.node == $0.id }.map(\.id)
        let formers: Set<OperatorID> = Set(heirs.compactMap { all[$0] })
        guard outdated.isDisjoint(with: borrowers), lenders.count == ids.count, formers.count == heirs.count,
            Set(heirs) == Set(all.keys), formers.isSubset(of: removed), added.allSatisfy({ ids.contains($0.owner) }),
            lenders.allSatisfy({ fold.catalog[$0]?.standby != nil }),
            fold.catalog.nodes(among: removed).allSatisfy({ !$0.kind.keepsState || formers.contains($0.id) }),
            !leaving.contains(where: { lane.nodes.contains($0.id) && !removed.isDisjoint(with: $0.inputs) }),
            lane.backfills.values.allSatisfy({ $0.shared.isDisjoint(with: removed) }), liesAlike(ids, lenders, all),
            let tables = reversal(ofTables: borrowers.subtracting(ids), removing: removed, besides: leaving)
        else { return nil }
        let lending = Lending(.reverse(removing: removed), loans: loans.merging(tables.loans) { $1 })
        var setup = LaneSetup(nodes: added, sources: [], .lending(lending))
        setup.place(asIn: Set(heirs.filter { all[$0].map(lane.spread.contains) == true }))
        let inverse = Dictionary(uniqueKeysWithValues: all.map { ($0.value, $0.key) })
        var reshapings: [OperatorID: [Int?]] = [:]
        for (id, columns) in loans.values.reshapings {
            guard let twin: GraphNode = fold.catalog.node(all[id]) else { continue }
            reshapings[twin.id] = twin.types.indices.dropLast(2).map { columns.firstIndex(of: $0) }
        }
        var reversed: [RelationID: StateLoan] = tables.reversed
        for (id, loan) in loans {
            reversed[loan.lender] = loan.reversed(to: id, twins: part(of: inverse, feeding: loan.lender))
            reversed[loan.lender]?.reshapings = part(of: reshapings, feeding: loan.lender)
        }
        return (setup, reversed)
    }

    /// After vnodes have moved, the rows of some operators lie where their contents say (``StateMove``). State can only move
    /// between versions whose other operators put no rows anywhere else.
    private func liesAlike(_ ids: Set<RelationID>, _ lenders: Set<RelationID>, _ twins: [OperatorID: OperatorID])
        -> Bool
    {
        func feeders(of views: Set<RelationID>) -> Set<OperatorID> {
            Set(fold.catalog.feeders(of: Set(views.compactMap { fold.catalog[$0]?.node })).map(\.id))
        }
        guard !lane.spread.isEmpty else { return true }
        let others: Set<OperatorID> = feeders(of: ids).symmetricDifference(feeders(of: lenders))
        return others.subtracting(twins.keys).subtracting(twins.values).isDisjoint(with: lane.spread)
    }
}

extension StateLoan {
    /// The loan of its lender, once the `borrower` has the state.
    func reversed(to borrower: RelationID, twins: [OperatorID: OperatorID]) -> StateLoan {
        var loan: StateLoan = self
        loan.lender = borrower
        loan.twins = twins
        loan.tables = Dictionary(tables.map { ($0.value, $0.key) }) { own, _ in own }
        return loan
    }
}

extension ControlState {
    /// For each table that only `former` reads, the version that `id` reads. nil unless it is proved that each pair accepts
    /// the same records.
    func otherTables(under id: RelationID, than former: RelationID) -> [RelationID: RelationID]? {
        otherTables(Set(tables(under: id).map(\.id)), than: Set(tables(under: former).map(\.id)))
    }

    func otherTables(_ own: Set<RelationID>, than former: Set<RelationID>) -> [RelationID: RelationID]? {
        func follows(_ id: RelationID, _ other: RelationID) -> Bool {
            catalog[id]?.inheritance.map { $0.from == other && $0.sameColumns != nil } == true
        }
        var pairs: [RelationID: RelationID] = [:]
        for id in own.subtracting(former) {
            guard let other: RelationID = former.first(where: { follows(id, $0) || follows($0, id) }) else {
                return nil
            }
            pairs[other] = id
        }
        return pairs
    }
}

extension MainLane {
    /// Two versions of a table accept the same records until the new one serves. After that, only their counters tell.
    func haveJudgedAlike(_ id: RelationID, _ other: RelationID, _ fold: ControlState) -> Bool {
        guard has(id), has(other), let topic: ControlState.Topic = fold.topics(of: [id]).first else { return false }
        guard !mayHaveOtherRows(id, than: other, in: topic, fold), !mayHaveOtherRows(other, than: id, in: topic, fold)
        else { return false }
        return topic.partitions.allSatisfy { partition in
            let counters: [SourceCounters] = [id, other].map {
                sources.reports[$0, partition]?.counters ?? SourceCounters()
            }
            return counters[0].applied == counters[1].applied
        }
    }

    /// Whether a version has read records since it began to serve, and may have other rows than its former version although both
    /// have accepted equally many.
    private func mayHaveOtherRows(
        _ id: RelationID, than formerID: RelationID, in topic: ControlState.Topic, _ fold: ControlState
    ) -> Bool {
        guard let table: Relation = fold.catalog[id], let former: Relation = fold.catalog[formerID],
            table.inheritance?.from == formerID, let same: [Int?] = table.inheritance?.sameColumns,
            let border: [Int: Int64] = table.schema?.borders.first,
            topic.partitions.contains(where: { sources.reports[id, $0]?.position ?? 0 > border[$0.partition] ?? 0 })
        else { return false }
        // Both accept a record without such a field, but they give it different values.
        let hasOtherDefault: Bool = zip(table.columns, same).contains { column, origin in
            origin.map { former.columns[$0].defaultValue != column.defaultValue } == true
        }
        if hasOtherDefault { return true }
        // The former version does not know a column by its new name.
        if let renamed: [String: String] = table.schema?.lineage?.renamed, !renamed.isEmpty,
            !sources.reports.all(of: formerID).unknownFields.isDisjoint(with: renamed.values.map { $0.lowercased() })
        {
            return true
        }
        return table.acceptsBothMoreAndLess(than: former, same)
            && sources.reports.all(of: id).contains { $0.counters.malformed > 0 }
    }
}

extension Relation {
    /// Whether each version of a table may accept a record that the other one refuses.
    fileprivate func acceptsBothMoreAndLess(than former: Relation, _ sameColumns: [Int?]) -> Bool {
        func isRequired(_ column: ColumnSchema) -> Bool { !column.isNullable && column.defaultValue == nil }
        var acceptsMore: Bool = former.columns.indices.contains { !sameColumns.contains($0) }
        var acceptsLess: Bool = false
        for (column, origin) in zip(columns, sameColumns) {
            guard let was: ColumnSchema = origin.map({ former.columns[$0] }) else {
                acceptsLess = true
                continue
            }
            if column.isNullable && !was.isNullable || isRequired(was) && !isRequired(column) { acceptsMore = true }
            if isRequired(column) && !isRequired(was) { acceptsLess = true }
        }
        return acceptsMore && acceptsLess
    }
}
