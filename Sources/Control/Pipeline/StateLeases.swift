internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// When a user deploys changed SQL (a release), new versions of views and tables run beside the former versions, often
/// with exactly the same state. So that this state is not kept twice, a new version that could take all state of the
/// former one *borrows* it instead: it runs no operators, and shows the rows of its *lender*. A ``StateLease``
/// describes such a loan.
///
/// This type decides when leases begin, end and reverse. When a borrower becomes the version that queries use, by the
/// release's switch or a rollback, the two versions swap roles. If that is not possible, or if their rows may differ,
/// the lease ends and the borrower is computed by itself. The type changes nothing; ``GraphChanges`` and
/// ``BackfillPlanner`` act on its answers.
struct StateLeases {
    let dataflow: MainDataflow
    let controlState: ControlState

    // MARK: Borrowing

    /// The sinks that can change over to another version of their input, because they only pass rows on.
    var passingSinks: [RelationID] {
        controlState.catalog.relations(with: .sink).filter { sink in
            guard let node: GraphNode = controlState.catalog.node(sink.node) else { return false }
            return SinkHandover.Path(to: node, readsRecords: true, find: controlState.catalog.node) != nil
        }.map(\.id)
    }

    /// Returns a lease for each of these views that needs no operators of its own.
    ///
    /// - Parameter beforeTables: whether to assume that the new versions of their tables will come, with the same rows.
    func possibleLeases(for relations: [Relation], beforeTables: Bool = false) -> [RelationID: StateLease] {
        var leases: [RelationID: StateLease] = [:]
        for relation in relations {
            leases[relation.id] = lease(for: relation).flatMap { beforeTables || haveSameRows($0) ? $0 : nil }
        }
        let sinks: [RelationID] = passingSinks
        while !leases.isEmpty {
            let unneeded = Set(controlState.nodes(onlyFor: Set(leases.keys).union(sinks)).map(\.id))
            let movable = Set(controlState.nodes(onlyFor: Set(leases.values.map(\.lender)).union(sinks)).map(\.id))
            let successors: [OperatorID: [OperatorID]] = Dictionary(
                grouping: leases.values.equivalents, by: \.value
            ).mapValues { $0.map(\.key) }
            let fitting: [RelationID: StateLease] = leases.filter { id, lease in
                controlState.nodes(of: id).allSatisfy { unneeded.contains($0.id) }
                    && lease.equivalents.values.allSatisfy { movable.contains($0) && successors[$0]?.count == 1 }
            }
            if fitting.count == leases.count { break }
            leases = fitting
        }
        let equivalents: [OperatorID: OperatorID] = leases.values.equivalents
        let reshapings: [OperatorID: [Int?]] = leases.values.reshapings
        for id in leases.keys {
            leases[id]?.equivalents = part(of: equivalents, feeding: id)
            leases[id]?.reshapings = part(of: reshapings, feeding: id)
        }
        return leases
    }

    /// Returns the lease that a view could have, or nil if it cannot borrow whatever its tables and other views do.
    private func lease(for relation: Relation) -> StateLease? {
        guard controlState.member(below: WireVersions.safeDefaults) == nil, !dataflow.endedLeases.contains(relation.id),
            let lease: StateLease = dataflow.pausedLeases[relation.id] ?? firstLease(for: relation),
            dataflow.runs(lease.lender), dataflow.isCommitted(lease.lender),
            !controlState.nodes(of: relation.id).contains(where: { dataflow.nodes.contains($0.id) })
        else { return nil }
        return lease
    }

    /// Returns how a new version would borrow from its former version. The lease covers only the view's own operators.
    private func firstLease(for relation: Relation) -> StateLease? {
        guard relation.canBorrow, let successor: Inheritance = relation.inheritance,
            let tables: [RelationID: RelationID] = controlState.otherTables(under: relation.id, than: successor.from)
        else { return nil }
        let equivalents = Dictionary(
            uniqueKeysWithValues: successor.operators.map { (OperatorID($0.key), OperatorID($0.value)) })
        guard equivalents.allSatisfy({ looksUpAlike($0.key, $0.value) }) else { return nil }
        var lease = StateLease(lender: successor.from, equivalents: equivalents, tables: tables)
        lease.needsNoRowErrors = successor.terms?.needsNoRowErrors == true
        for plan in successor.terms?.reshapings ?? [] { lease.reshapings[plan.successor] = plan.columns }
        return lease
    }

    private func haveSameRows(_ lease: StateLease) -> Bool {
        dataflow.runs(lease.lender)
            && lease.tables.allSatisfy { dataflow.haveJudgedAlike($0.key, $0.value, controlState) }
    }

    /// Whether two operators read tables at the same inputs. They must, because a join keeps no rows of a side that it
    /// can find in a table.
    private func looksUpAlike(_ id: OperatorID, _ equivalent: OperatorID) -> Bool {
        func isTable(_ id: OperatorID) -> Bool {
            guard let node: GraphNode = controlState.catalog.node(id) else { return false }
            if case .upsert = node.kind { return true }
            guard case .project(let values) = node.kind else { return false }
            return values.allSatisfy { if case .column = $0 { true } else { false } } && isTable(node.inputs[0])
        }
        return controlState.catalog.node(id)?.inputs.map(isTable)
            == controlState.catalog.node(equivalent)?.inputs.map(isTable)
    }

    /// The entries of the operators that feed the view.
    private func part<Value>(of all: [OperatorID: Value], feeding id: RelationID) -> [OperatorID: Value] {
        var part: [OperatorID: Value] = [:]
        for node in controlState.catalog[id].map(controlState.feeders) ?? [] { part[node.id] = all[node.id] }
        return part
    }

    // MARK: Ending

    /// The borrowers whose rows may no longer be those of their lenders.
    var outdated: Set<RelationID> {
        Set(
            dataflow.leases.filter { id, lease in
                // A former version needs the state only after a rollback, and the errors may be gone by then.
                let hasErrors: Bool =
                    lease.needsNoRowErrors && dataflow.lendersWithErrors.contains(lease.lender)
                    && controlState.catalog[id]?.inactive?.role != .previous
                return hasErrors || !haveSameRows(lease) || isOutdated(table: id, lease)
            }.keys)
    }

    /// The borrowers that a waiting view would have to read.
    func needed(by queue: ChangeQueue) -> Set<RelationID> {
        let views: [RelationID] = queue.waiting.filter { !$0.isDrop }.flatMap(\.ids).filter {
            controlState.catalog[$0]?.isQueryable == true
        }
        let read = Set(
            controlState.catalog.nodes(upTo: Set(views.compactMap { controlState.catalog[$0]?.node })).map(\.id))
        // Views that wait may borrow too, so the planner says when they need a table.
        let borrowers: [RelationID] = dataflow.leases.filter { $0.value.rows == nil }.map(\.key)
        return Set(borrowers.filter { controlState.catalog[$0]?.node.map(read.contains) == true }).subtracting(views)
    }

    /// These borrowers, and all that have an operator in common with them. They can only get their operators together.
    func withRelatives(_ given: Set<RelationID>) -> Set<RelationID> {
        var found: Set<RelationID> = given
        while true {
            let nodes = Set(found.flatMap { dataflow.leases[$0].map { Array($0.equivalents.keys) } ?? [] })
            let more: Set<RelationID> = Set(
                dataflow.leases.filter { !nodes.isDisjoint(with: $0.value.equivalents.keys) }.keys)
            if more.isSubset(of: found) { return found }
            found.formUnion(more)
        }
    }

    // MARK: Reversing

    /// The borrowers that the catalog names as the serving versions. Queries get them only once they have operators.
    var serving: Set<RelationID> {
        Set(dataflow.leases.keys.filter { controlState.catalog[$0].map { $0.inactive == nil } == true })
    }

    /// Returns the setup that gives these borrowers the operators of their lenders, and the leases that the lenders get
    /// in return. Returns nil if that is not possible.
    ///
    /// - Parameter leaving: operators that the catalog no longer has, and that nobody takes over between the same two
    ///   epochs.
    func reversal(of borrowers: Set<RelationID>, besides leaving: [GraphNode]) -> (
        DataflowSetup, [RelationID: StateLease]
    )? {
        let leases: [RelationID: StateLease] = dataflow.leases.filter {
            borrowers.contains($0.key) && $0.value.rows == nil
        }
        let ids: Set<RelationID> = Set(leases.keys)
        let lenders: Set<RelationID> = Set(leases.values.map(\.lender))
        let added: [GraphNode] = controlState.catalog.feeders(
            of: Set(ids.compactMap { controlState.catalog[$0]?.node })
        ).filter {
            !dataflow.nodes.contains($0.id)
        }
        let all: [OperatorID: OperatorID] = leases.values.equivalents
        let removed: Set<OperatorID> = dataflow.nodes.intersection(controlState.nodes(onlyFor: lenders).map(\.id))
        let successors: [OperatorID] = added.filter {
            $0.kind.keepsState || controlState.catalog[$0.owner]?.node == $0.id
        }.map(\.id)
        let formers: Set<OperatorID> = Set(successors.compactMap { all[$0] })
        guard outdated.isDisjoint(with: borrowers), lenders.count == ids.count, formers.count == successors.count,
            Set(successors) == Set(all.keys), formers.isSubset(of: removed),
            added.allSatisfy({ ids.contains($0.owner) }),
            lenders.allSatisfy({ controlState.catalog[$0]?.inactive != nil }),
            controlState.catalog.nodes(among: removed).allSatisfy({ !$0.kind.keepsState || formers.contains($0.id) }),
            !leaving.contains(where: { dataflow.nodes.contains($0.id) && !removed.isDisjoint(with: $0.inputs) }),
            dataflow.backfills.values.allSatisfy({ $0.shared.isDisjoint(with: removed) }), liesAlike(ids, lenders, all),
            let tables = reversal(ofTables: borrowers.subtracting(ids), removing: removed, besides: leaving)
        else { return nil }
        let leaseChange = LeaseChange(.reverse(removing: removed), leases: leases.merging(tables.leases) { $1 })
        var setup = DataflowSetup(nodes: added, sources: [], .leaseChange(leaseChange))
        setup.place(asIn: Set(successors.filter { all[$0].map(dataflow.spread.contains) == true }))
        let inverse = Dictionary(uniqueKeysWithValues: all.map { ($0.value, $0.key) })
        var reshapings: [OperatorID: [Int?]] = [:]
        for (id, columns) in leases.values.reshapings {
            guard let equivalent: GraphNode = controlState.catalog.node(all[id]) else { continue }
            reshapings[equivalent.id] = equivalent.types.indices.dropLast(2).map { columns.firstIndex(of: $0) }
        }
        var reversed: [RelationID: StateLease] = tables.reversed
        for (id, lease) in leases {
            reversed[lease.lender] = lease.reversed(to: id, equivalents: part(of: inverse, feeding: lease.lender))
            reversed[lease.lender]?.reshapings = part(of: reshapings, feeding: lease.lender)
        }
        return (setup, reversed)
    }

    /// After vnodes have moved, the rows of some operators lie where their contents say (``StateMove``). State can only
    /// move between versions whose other operators put no rows anywhere else.
    private func liesAlike(_ ids: Set<RelationID>, _ lenders: Set<RelationID>, _ equivalents: [OperatorID: OperatorID])
        -> Bool
    {
        func feeders(of views: Set<RelationID>) -> Set<OperatorID> {
            Set(controlState.catalog.feeders(of: Set(views.compactMap { controlState.catalog[$0]?.node })).map(\.id))
        }
        guard !dataflow.spread.isEmpty else { return true }
        let others: Set<OperatorID> = feeders(of: ids).symmetricDifference(feeders(of: lenders))
        return others.subtracting(equivalents.keys).subtracting(equivalents.values).isDisjoint(with: dataflow.spread)
    }
}

extension StateLease {
    /// Returns the lease that the lender gets once `borrower` has the state.
    func reversed(to borrower: RelationID, equivalents: [OperatorID: OperatorID]) -> StateLease {
        var lease: StateLease = self
        lease.lender = borrower
        lease.equivalents = equivalents
        lease.tables = Dictionary(tables.map { ($0.value, $0.key) }) { own, _ in own }
        return lease
    }
}

extension ControlState {
    /// For each table that only `former` reads, the version that `id` reads. nil unless it is proved that each pair
    /// accepts the same records.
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

extension MainDataflow {
    /// Whether two versions of a table have accepted the same records. They do until the new version serves. After
    /// that, only their counters can tell.
    func haveJudgedAlike(_ id: RelationID, _ other: RelationID, _ controlState: ControlState) -> Bool {
        guard has(id), has(other), let topic: ControlState.Topic = controlState.topics(of: [id]).first else {
            return false
        }
        guard !mayHaveOtherRows(id, than: other, in: topic, controlState),
            !mayHaveOtherRows(other, than: id, in: topic, controlState)
        else { return false }
        return topic.partitions.allSatisfy { partition in
            let counters: [SourceCounters] = [id, other].map {
                sources.reports[$0, partition]?.counters ?? SourceCounters()
            }
            return counters[0].applied == counters[1].applied
        }
    }

    /// Whether a version has read records since it began to serve, and may have other rows than its former version
    /// although both have accepted equally many.
    private func mayHaveOtherRows(
        _ id: RelationID, than formerID: RelationID, in topic: ControlState.Topic, _ controlState: ControlState
    ) -> Bool {
        guard let table: Relation = controlState.catalog[id], let former: Relation = controlState.catalog[formerID],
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
