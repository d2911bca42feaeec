internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Decides how the tables, views and sinks of a `CREATE`, or those that must be built again, get their rows while the
/// pipeline keeps running. The main dataflow is the running graph of operators, which advances in steps (epochs). A
/// backfill is a separate dataflow in which relations catch up before the main dataflow takes them over.
///
/// A new relation must show the same rows as if it had always existed. Depending on what it reads, it can be installed
/// at once, borrow another version's rows, start from running operators or a snapshot, or replay the log.
/// ``GraphChanges`` makes a planner for a waiting change between two epochs, calls ``decide()``, and carries out the
/// ``Decision``. The planner itself changes nothing, so it can be asked again later.
struct BackfillPlanner {
    enum Decision {
        /// The change waits for relations that are being built, or for a sink's log to be opened.
        case wait
        /// The relations need no record that was read already. The main dataflow gets them at once, and feeds in the
        /// rows of these views.
        case install(DataflowSetup, reading: [RelationID: GraphInputs.Seed])
        case backfill(Backfill)
        /// Some operators are built first, from the state of the matching operators of the former version. The change
        /// waits for them.
        case equivalentsFirst(Backfill)
        /// The change waits for state that only the next snapshot will have.
        case awaitSnapshot
        /// The change reads these tables, which only borrow their rows so far and must be built first.
        case endLeases(Set<RelationID>)
        /// These relations are built first, together. The others follow in a change of their own.
        case first(Set<RelationID>)
        /// Only these relations remain to be built. The others were suspended, dropped or built meanwhile.
        case only(Set<RelationID>)
        /// The relations get no rows in this generation. With `failWithInput`, that is because a relation that they
        /// read has none.
        case fail(String), failWithInput(String)
        case suspend(String)
    }

    let change: Activation
    let dataflow: MainDataflow
    let queue: ChangeQueue
    let sinks: ActiveSinks
    let controlState: ControlState
    /// Whether a snapshot that is asked for can be expected.
    let getsSnapshots: Bool

    func decide() -> Decision {
        let decision: Decision =
            switch change.change {
            case .deploy(_, let nodes): decide(forSuccessor: nodes) ?? decide(nodes, resuming: nil)
            case .build(_, let nodes): decide(forSuccessor: nodes) ?? decide(again: nodes)
            case .drop: preconditionFailure("a drop needs no rows")
            }
        guard case .backfill(var backfill) = decision else { return decision }
        backfill.serve(change, written: change.ids.sorted().flatMap(endsOfLastBatch))
        return .backfill(backfill)
    }

    /// Returns the epochs at which a sink's last batch began and ended. The list is empty unless the relation is a sink
    /// that has written something.
    private func endsOfLastBatch(of id: RelationID) -> [Epoch] {
        guard let sink = controlState.catalog[id].flatMap({ SinkDefinition($0, controlState.catalog) }),
            case .resting(let last)? = sinks.states[sink.id], let batch: SinkRecord = sink.written(last)
        else { return [] }
        return [batch.from?.epoch, batch.to.epoch].compactMap { $0 }
    }

    /// Decides for the `given` operators, which the main dataflow lacks.
    private func decide(_ given: [GraphNode], resuming resumption: Resumption?) -> Decision {
        let new: [GraphNode] = withOrphans(given)
        let inputs = GraphInputs(of: new, change.catalog)
        if let decision: Decision = decide(lacking: inputs) { return decision }
        if let resumption { return backfill(new, on: resumption) }
        if let table: RelationID = controlState.cutTable(neededBy: new, change.catalog) {
            return .fail(controlState.cutReason(table))
        }
        let sharesState = change.ids.contains { change.catalog[$0]?.sharesState == true } || inputs.passesViews
        if let reach: ImportPlan.Reach = sharesState ? .all : reach(for: new, inputs),
            let decision: Decision = backfillFromState(new, inputs, reach)
        {
            return decision
        }
        let own: Set<RelationID> = change.tables
        // Shared operators may have rows even before the first record, such as a count of nothing.
        guard inputs.shared.isEmpty, !wereRead(inputs.tables.union(own)) else { return backfillFromLog(new, inputs) }
        var setup = DataflowSetup(
            nodes: new, sources: [], .live(inherited: change.departed?.dataflow.map { [change.ids[0]: $0] }))
        for topic in controlState.orderedTopics where controlState.isRead(topic) {
            let isNew: Bool = !dataflow.sources.read.contains(topic.frontierName)
            // A table that is being backfilled brings its own feed. With a second one, its records would count twice.
            let tables: [ControlState.Topic.Table] = topic.tables.filter {
                own.contains($0.schema.id) || isNew && dataflow.has($0.schema.id)
            }
            if !tables.isEmpty { setup.sources.append(DataflowSetup.Source(topic, tables: tables)) }
        }
        return .install(setup, reading: inputs.views)
    }

    /// Returns the `new` operators, and any shared operators that no other change installs, because the relation that
    /// was to install them is gone.
    private func withOrphans(_ new: [GraphNode]) -> [GraphNode] {
        let missing: Set<OperatorID> = GraphInputs(of: new, change.catalog).shared.subtracting(dataflow.nodes)
        let orphans: Set<OperatorID> = missing.filter { !isComing($0) }
        return orphans.isEmpty ? new : change.catalog.nodes(among: orphans.union(new.map(\.id)))
    }

    /// Decides what to do about inputs that the main dataflow lacks. Returns nil if it has all of them.
    private func decide(lacking inputs: GraphInputs, tablesMayBorrow: Bool = false) -> Decision? {
        let missing: Set<RelationID> = inputs.tables.filter { !dataflow.has($0) }
        if let id: RelationID = missing.union(inputs.views.keys.filter { !dataflow.runs($0) }).min() {
            return (queue.failed[id] ?? controlState.suspension(of: id)).map(Decision.failWithInput) ?? .wait
        }
        let borrowers: Set<RelationID> = tablesMayBorrow ? [] : inputs.tables.filter { !dataflow.runs($0) }
        guard borrowers.isEmpty else { return .endLeases(borrowers) }
        return inputs.shared.isSubset(of: dataflow.nodes) ? nil : .wait
    }

    /// Whether other relations that are being built, or are to be, bring the operator.
    private func isComing(_ id: OperatorID) -> Bool {
        let isBackfilled: Bool = dataflow.backfills.values.contains { backfill in
            if case .cancelled? = backfill.aborted { return false }
            return backfill.nodes.contains(id)
        }
        return isBackfilled || queue.waiting.contains { $0.version != change.version && $0.brings(id) }
    }

    /// Whether epochs have covered records that one of the tables must see.
    private func wereRead(_ tables: Set<RelationID>) -> Bool {
        controlState.topics(of: tables).contains { topic in
            topic.tables.contains { table in
                tables.contains(table.schema.id)
                    && topic.partitions.contains { dataflow.clock.frontier[$0] > table.start[$0.partition] ?? 0 }
            }
        }
    }

    private func wereReadUnder(_ views: some Sequence<RelationID>) -> Bool {
        wereRead(Set(views.flatMap { controlState.tables(under: $0) }.map(\.id)))
    }

    // MARK: Building from the beginning

    private func backfillFromLog(_ new: [GraphNode], _ inputs: GraphInputs) -> Decision {
        let read: [OperatorID] =
            change.catalog.nodes(ownedBy: inputs.tables).map(\.id) + inputs.views.values.map(\.output)
        // Views that are fed in later are replaced by sources without records at first.
        let given: [GraphNode] = change.catalog.nodes(among: inputs.shared.union(read)).map { node in
            guard case .view(let view) = node.kind, inputs.views[view.id]?.output == node.id else { return node }
            return GraphNode(
                id: node.id, kind: .source(table: view.id), inputs: [], types: node.types, owner: node.owner)
        }
        return backfill(new, behind: given, from: .log, shared: inputs.shared, seeds: inputs.views)
    }

    /// Returns which running state the new views may start from, or nil if they replay the log.
    private func reach(for new: [GraphNode], _ inputs: GraphInputs) -> ImportPlan.Reach? {
        let catalog: CatalogState = change.catalog
        // The rows of other views would otherwise come in one step of the main dataflow, for which all views wait.
        if change.slice == nil, !inputs.views.isEmpty, inputs.tables.isEmpty, inputs.shared.isEmpty,
            wereReadUnder(inputs.views.keys),
            change.ids.allSatisfy({ catalog[$0].map { $0.isQueryable && $0.schema == nil } == true })
        {
            return .tables
        }
        guard change.slice == nil, wereRead(inputs.tables),
            change.ids.allSatisfy({
                catalog[$0].map { $0.isQueryable && $0.schema == nil && $0.inactive == nil } == true
            })
        else { return nil }
        let all: [GraphNode] = new + catalog.nodes(among: inputs.shared)
        // Watermarks come only with records.
        if all.contains(where: { if case .watermark = $0.kind { true } else { false } }) { return nil }
        guard all.allSatisfy({ !$0.kind.isLookup }) else { return nil }
        let read: Set<RelationID> = ImportPlan(for: new, catalog, reach: .tables).tables
        // An index is copied while the main dataflow stands still. That pays only if it spares the log, and has the
        // same rows.
        if !read.isEmpty, !read.contains(where: { catalog[$0]?.lostRows != nil || controlState.isCut($0) }),
            all.allSatisfy(\.kind.expiryTables.isEmpty),
            ImportPlan(for: new, catalog, reach: .tablesAndIndexes).tables.isEmpty
        {
            return .tablesAndIndexes
        }
        return inputs.tables.isSubset(of: read) || read.contains(where: { catalog[$0]?.lostRows != nil })
            ? nil : .tables
    }

    /// Plans a backfill from the state of running operators: see ``ImportPlan``. Returns nil if the views must replay
    /// the log after all.
    private func backfillFromState(_ new: [GraphNode], _ inputs: GraphInputs, _ reach: ImportPlan.Reach) -> Decision? {
        let catalog: CatalogState = change.catalog
        func find(repeatsErrors: Bool) -> ImportPlan {
            ImportPlan(for: new, catalog, reach: reach, repeatsErrors: repeatsErrors) {
                dataflow.nodes.contains($0.id) && !dataflow.spread.contains($0.id) && dataflow.has($0.owner)
            }
        }
        let importPlan: ImportPlan = find(repeatsErrors: change.repeatsErrors)
        if !importPlan.lost.isEmpty, let table = importPlan.tables.sorted().first(where: controlState.isCut) {
            return .fail(controlState.cutReason(table))
        }
        guard !importPlan.imports.isEmpty else { return nil }
        // The rows of a copy would not lie where the main dataflow has them.
        let imported = Set(importPlan.imports.filter { $0.port != nil }.map(\.standIn))
        if importPlan.copies.contains(where: { dataflow.spread.contains($0.id) && !imported.isSuperset(of: $0.inputs) })
        {
            guard reach == .all, inputs.passesViews || inputs.tables.contains(where: { catalog[$0]?.lostRows != nil })
            else {
                return nil
            }
            return .fail(
                "an operator that it shares has moved to other workers, and its state lacks some rows; create it as a view of its own"
            )
        }
        let owner: RelationID = change.ids[0]
        let standIns: [GraphNode] = importPlan.imports.map {
            GraphNode(id: $0.standIn, kind: .scan(relation: owner), inputs: [], types: $0.types, owner: owner)
        }
        let views: [OperatorID] =
            inputs.views.values.map(\.output) + importPlan.imports.compactMap { $0.view.flatMap { catalog[$0]?.node } }
        let fromViews: Bool = importPlan.imports.contains { stateImport in
            catalog.node(stateImport.node).flatMap { catalog[$0.owner]?.schema } == nil
        }
        let donors: [RelationID: Set<RelationID>]? = donors(of: importPlan)
        let imports = Backfill.Imports(
            copiesErrors: donors != nil && !find(repeatsErrors: true).lost.isEmpty,
            holdsWatermarks: fromViews || new.contains { if case .watermark = $0.kind { true } else { false } })
        return backfill(
            new, behind: catalog.nodes(ownedBy: importPlan.tables) + standIns + importPlan.copies,
            from: .state(importPlan.imports, donors: donors),
            shared: inputs.shared.union(views), imports: imports)
    }

    /// Returns, for each running view whose shared operators may fail on a row, the new views that read these
    /// operators. See ``DataflowSetup/Start``.
    private func donors(of importPlan: ImportPlan) -> [RelationID: Set<RelationID>]? {
        var donors: [RelationID: Set<RelationID>] = [:]
        for id in importPlan.fallible.isEmpty ? [] : change.ids {
            var needed = Set(controlState.nodes(of: id).flatMap(\.inputs))
            for node in controlState.nodes.reversed() where needed.contains(node.id) {
                if case .view = node.kind { continue }
                needed.formUnion(node.inputs)
                if importPlan.fallible.contains(node.id) { donors[node.owner, default: []].insert(id) }
            }
        }
        return donors.isEmpty ? nil : donors
    }

    /// Plans a backfill of the `new` operators. The `given` operators only feed them, and the main dataflow does not
    /// take those over.
    private func backfill(
        _ new: [GraphNode], behind given: [GraphNode], from start: Replay.Start, shared: Set<OperatorID>,
        seeds: [RelationID: GraphInputs.Seed] = [:], imports: Backfill.Imports? = nil
    ) -> Decision {
        var replay: Replay
        do throws(Replay.Lost) {
            replay = try dataflow.replay(given + new, from: start, only: slice, own: change.tables, controlState)
        } catch { return .fail(controlState.cutReason(error.table)) }
        if imports == nil { replay.setup.place(asIn: dataflow.spread.intersection(shared)) }
        return .backfill(
            Backfill(
                replay, imports: imports, then: .adopt(tables: change.tables), version: change.version,
                ids: Set(change.ids),
                nodes: Set(new.map(\.id)), shared: shared, seeds: seeds))
    }

    /// The rows to compute. After a correction of records (an amendment), the new versions of views may need only the
    /// affected rows: see ``PartialVersions``.
    private var slice: Replay.Slice {
        guard let given: PartialBackfill = change.slice else { return .whole }
        var views: [OperatorID: OperatorID] = [:]
        for case let view? in change.ids.map({ change.catalog[$0] }) where view.isQueryable {
            guard let new: OperatorID = view.node, let old: RelationID = view.inactive?.serving, dataflow.has(old),
                let node: OperatorID = change.catalog[old]?.node
            else { return .whole }
            views[new] = node
        }
        guard var slice: PartialBackfill = given.carried(to: views, change.catalog) else { return .whole }
        slice.times = given.times
        return .rows(slice)
    }

    // MARK: Relations that existed before

    private func decide(again own: [GraphNode]) -> Decision {
        let idle: Set<RelationID> = controlState.idle
        let relations: [Relation] = change.ids.compactMap { controlState.catalog[$0] }.sorted {
            $0.sequence < $1.sequence
        }
        .filter {
            change.catalog[$0.id]?.sequence == $0.sequence && !idle.contains($0.id) && !dataflow.has($0.id)
        }
        guard let first: Relation = relations.first, relations.count == change.ids.count else {
            return .only(Set(relations.map(\.id)))
        }
        if let decision: Decision = decide(forPausedLeasesOf: relations) { return decision }
        if relations.count == 1, first.history != nil, change.departed == nil,
            let handover: SinkHandover = sinks.handover(
                to: first.id, coming: queue.coming(dataflow), dataflow, controlState)
        {
            guard dataflow.allows(handover), handover.next.inputs.allSatisfy({ dataflow.runs($0.owner) }) else {
                return .wait
            }
            return .install(DataflowSetup(nodes: handover.next.nodes, sources: [], .handover(handover)), reading: [:])
        }
        var batches: [RelationID: SinkRecord] = [:]
        for case (let id, let sink?) in relations.map({ ($0.id, SinkDefinition($0, controlState.catalog)) }) {
            switch sinks.states[sink.id] {
            case .resting(let last): batches[id] = sink.written(last)
            case .failed(let reason, nil): return relations.count == 1 ? .fail(reason) : .first([first.id])
            default: return .wait
            }
        }
        let past: ControlState = controlState.withFormerTables(of: first)
        let planner = ResumePlanner(
            dataflow: dataflow, badSnapshots: queue.badSnapshots, controlState: past)
        // The relation may have inherited operators that still run, from a relation that was dropped since.
        let new: [GraphNode] = own.filter { !dataflow.nodes.contains($0.id) }
        if let decision: Decision = decide(forEquivalentsOf: relations, new, planner) { return decision }
        let (group, choice) = planner.choose(relations, batches, after: change.departed?.progress)
        guard group.count == relations.count else { return .first(Set(group.map(\.id))) }
        switch choice {
        case .afresh: return decide(new, resuming: nil)
        case .resume(let resumption):
            return BackfillPlanner(
                change: change, dataflow: dataflow, queue: queue, sinks: sinks, controlState: past,
                getsSnapshots: getsSnapshots
            ).decide(new, resuming: resumption)
        case .impossible(let reason): return .suspend(reason)
        }
    }

    /// Returns what must happen before the first relation can take the state of its former version, or nil if nothing
    /// must.
    private func decide(forEquivalentsOf relations: [Relation], _ own: [GraphNode], _ planner: ResumePlanner)
        -> Decision?
    {
        let first: Relation = relations[0]
        guard first.schema == nil, let successor: Inheritance = first.inheritance,
            !controlState.snapshots.contains(where: { $0.has(first) })
        else { return nil }
        guard !dataflow.backfills.values.contains(where: { $0.ids.contains(first.id) }) else { return .wait }
        let new: [GraphNode] = withOrphans(own)
        let inputs = GraphInputs(of: new, change.catalog)
        if let decision: Decision = decide(lacking: inputs, tablesMayBorrow: true) { return decision }
        if !first.inheritsSomeState, let decision: Decision = decide(lendingTo: relations) { return decision }
        if let decision: Decision = decide(lacking: inputs) { return decision }
        guard first.inheritsSomeState else {
            let waits: Bool =
                getsSnapshots
                && planner.awaitsSnapshot(first, controlState.feeders(of: first), has: planner.baseline(of: first))
            return waits ? .awaitSnapshot : nil
        }
        guard !controlState.snapshots.contains(where: { $0.keeps(first) }) else { return nil }
        guard relations.count == 1 else { return .first([first.id]) }
        let nodes: [GraphNode] = controlState.catalog.feeders(of: Set(successor.operators.keys.map { OperatorID($0) }))
        let equivalents: [GraphNode] = new.filter(nodes.contains)
        guard !equivalents.isEmpty else { return nil }
        let snapshot: SnapshotManifest? = planner.snapshot(forEquivalentsOf: first, nodes)
        if getsSnapshots, planner.awaitsSnapshot(first, nodes, has: snapshot) { return .awaitSnapshot }
        guard let snapshot else { return nil }
        let way = Resumption(nodes: nodes, snapshot: snapshot)
        guard case .backfill(var backfill) = backfill(equivalents, on: way, then: .adoptEquivalents) else { return nil }
        backfill.hasCheckpoints = false
        return .equivalentsFirst(backfill)
    }

    /// Lets views whose leases were paused while their tables were built borrow again, if these tables still have the
    /// lenders' rows.
    private func decide(forPausedLeasesOf relations: [Relation]) -> Decision? {
        let tables: [RelationID] = relations.compactMap { dataflow.pausedLeases[$0.id] }.flatMap(\.tables.values)
        guard !tables.isEmpty else { return nil }
        return queue.coming(dataflow).isDisjoint(with: tables) ? decide(lendingTo: relations) : .wait
    }

    /// Lets views borrow the rows of their former versions. Returns nil if none of them can.
    private func decide(lendingTo relations: [Relation]) -> Decision? {
        let leases: [RelationID: StateLease] = StateLeases(dataflow: dataflow, controlState: controlState)
            .possibleLeases(for: relations)
        guard !leases.isEmpty else { return nil }
        guard leases.count == relations.count else { return .first(Set(relations.map(\.id)).subtracting(leases.keys)) }
        let views: [GraphNode] = relations.compactMap { controlState.catalog.node($0.node) }
        return .install(
            DataflowSetup(nodes: [], sources: [], .leaseChange(LeaseChange(.borrow(views), leases: leases))),
            reading: [:])
    }

    /// The versions whose state the dataflow takes, for its own operators and for its copies of others.
    private func successors(of way: Resumption, tables: Set<RelationID>) -> [RelationID: Inheritance]? {
        let owners: Set<RelationID> = Set(way.nodes.map(\.owner) + change.ids)
        var successors: [RelationID: Inheritance]? = way.snapshot.flatMap {
            controlState.successors(among: owners.union(tables), of: $0)
        }
        // Without the deleted records, there is no other way.
        let isLastWay: Bool = controlState.cutTable(neededBy: way.nodes, controlState.catalog) != nil
        for id in owners where isLastWay || !change.ids.contains(id) {
            successors?[id]?.terms?.needsNoRowErrors = false
        }
        return successors
    }

    private func backfill(_ new: [GraphNode], on way: Resumption, then use: Backfill.Use = .adopt(tables: []))
        -> Decision
    {
        let ids = Set(change.ids)
        let tables: Set<RelationID> = GraphInputs(of: way.nodes, controlState.catalog).tables
        var replay: Replay
        do throws(Replay.Lost) {
            replay = try dataflow.replay(
                controlState.catalog.nodes(ownedBy: tables) + way.nodes,
                from: way.snapshot.map(Replay.Start.snapshot) ?? .log,
                below: way.stops.first?.frontier, avoiding: queue.badSnapshots[change.ids[0]]?.map(\.epoch) ?? [],
                controlState)
        } catch {
            let table = controlState.catalog.name(of: error.table)
            let sink = controlState.catalog.name(of: change.ids[0])
            return .suspend(
                "no snapshot has the rows that \"\(table)\" had at its last batch; ALTER SINK \(sink) RESYNC writes all rows anew"
            )
        }
        let views = Set(way.nodes.compactMap { if case .view(let view) = $0.kind { view.id } else { nil } })
        replay.setup.replay?.copies = DataflowSetup.Copies(
            views: views.subtracting(way.departure.map { $0.seeds?.map(\.view) ?? [] } ?? change.ids),
            payer: controlState.catalog.ordered.first { ids.contains($0.id) }?.id ?? change.ids[0],
            departure: way.departure.map { .init(sink: $0.sink, remembersRows: $0.seeds == nil) })
        if change.departed?.progress.owed != nil { replay.setup.replay?.copies?.departure?.onlyTakesBack = true }
        let successors: [RelationID: Inheritance]? = successors(of: way, tables: tables)
        if var baseline: DataflowSetup.Baseline = replay.setup.baseline {
            baseline.cuts = way.cuts
            baseline.successors = successors
            replay.setup.replay?.start = .snapshot(baseline)
        }
        var spread: Set<OperatorID> = dataflow.spread
        for (new, old) in (successors ?? [:]).values.flatMap(\.operators)
        where spread.contains(OperatorID(old)) && !dataflow.nodes.contains(OperatorID(new)) {
            spread.insert(OperatorID(new))
        }
        // A refill cannot pass through an exchange, and needs none. The new nodes behind it may then need their own.
        let refilled: Set<OperatorID> = replay.setup.refilledNodes.intersection(spread).subtracting(dataflow.nodes)
        if !refilled.isEmpty, case let move = StateMove(replay.setup.nodes), move.bound.isEmpty {
            spread = spread.union(move.spread.subtracting(dataflow.nodes)).subtracting(refilled)
        }
        replay.setup.place(asIn: spread)
        return .backfill(
            Backfill(
                replay, stops: way.stops, until: way.departure.map { .lastStop(takingBack: $0.seeds ?? []) } ?? .head,
                then: way.departure.map { .passOn($0.progress) } ?? use,
                version: change.version,
                ids: ids, nodes: Set(new.map(\.id)), shared: dataflow.nodes.intersection(way.nodes.map(\.id))))
    }
}

extension DataflowSetup {
    /// The operators that get their rows from other operators of the same worker, and not from the snapshot.
    var refilledNodes: Set<OperatorID> {
        let conversions: [StateConversion] = (baseline?.successors ?? [:]).values.flatMap { $0.conversions ?? [] }
        let refilling = conversions.filter { $0.steps.contains { if case .refill = $0 { true } else { false } } }
        return Set(refilling.map(\.successor)).intersection(nodes.map(\.id))
    }

    /// Marks the `moved` operators as spread, so that their rows lie on the same workers as in the main dataflow.
    mutating func place(asIn moved: Set<OperatorID>) {
        let own: Set<OperatorID> = moved.intersection(nodes.map(\.id))
        spread = own.isEmpty ? nil : own
    }
}
