internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// Switches a table to a new definition (its "next version") while clients write to it. The next version may refuse rows
// that the present one accepts, and no row may be lost without the user's consent, not even one that is written during
// the switch.
//
// Counting the rows that would be lost may take long, so writers go on meanwhile. Then they are made to wait, and only
// the records that have come since the count are checked. The writers continue when all nodes know the next version,
// which validates their records from then on. Sources and other producers of Kafka cannot be made to wait, so their
// records wait in the log instead. A release's switch or rollback and a transaction's COMMIT all go through this file.

extension Releaser {
    /// How long the writers of a table wait for the other nodes to learn its next version.
    private static let spreadLimit: Duration = .seconds(60)

    /// Makes a switch or a rollback, unless it would break a new constraint, or lose rows without consent.
    ///
    /// - Parameter counted: as for ``exchange(_:toNew:note:counted:)``.
    func exchange(
        _ release: Release, by step: ReleaseStep, counted: Frontier?, _ catalog: Catalog, after version: Int64,
        in holder: SQLSession? = nil
    ) async throws(SessionError) {
        let changes: [TableChange] = written(TableChange.all(of: release, in: catalog))
        let ends: Frontier = if let counted { counted } else { try await self.ends(of: changes) }
        if counted == nil { try await checkRows(of: release) }
        let operations: [CatalogOperation] = step.exchange.operations
        let added: [NewConstraint] = NewConstraint.all(of: release, operations, catalog)
        let tables: [Relation] = changes.map(\.serving) + Self.retimed(by: operations, catalog)
        guard !tables.isEmpty || !added.isEmpty else {
            return try await change(operations, access: step.access, after: version)
        }
        try await locking(tables, checking: added, in: holder) { session async throws(SessionError) in
            try await switching(tables, to: changes, in: session, after: version) { () async throws(SessionError) in
                if try await mayLoseRows(changes, behind: ends) { try await checkRows(of: release, isUrgent: true) }
                try await change(operations, access: step.access, after: version)
            }
        }
    }

    /// Commits the change of a transaction. See ``DraftFeature/commit(_:access:after:in:_:checkConsent:)``.
    func commit(
        _ operations: [CatalogOperation], access: [AccessOperation], after version: Int64, in session: SQLSession,
        checkConsent: () async throws(SessionError) -> Void
    ) async throws(SessionError) -> [String] {
        let catalog: Catalog = try await catalog(at: version)
        let changes: [TableChange] = written(TableChange.all(of: operations, catalog))
        let counted: Frontier = try await ends(of: changes)
        try await checkConsent()
        var all: [CatalogOperation] = catalog.keepingDroppedViews(of: operations, by: try await backend.caller.act())
        let tables: [Relation] = changes.map(\.serving) + Self.retimed(by: operations, catalog)
        guard !tables.isEmpty else { return try await backend.change(all, access: access, after: version) }
        try await session.holdWriters(of: tables)
        all = try await startingFromRows(all, of: changes)
        var troubles: [String] = []
        try await switching(tables, to: changes, in: session, after: version) { () async throws(SessionError) in
            if try await mayLoseRows(changes, behind: counted) { try await checkConsent() }
            troubles = try await backend.change(all, access: access, after: version)
        }
        return troubles
    }

    /// Refuses the next switch or rollback of a release if it would lose rows without consent.
    ///
    /// - Parameter isUrgent: whether writers are waiting. The refusal then does not count the rows of views and
    ///   targets.
    func checkRows(of release: Release, isUrgent: Bool = false) async throws(SessionError) {
        // An amendment or a replay changes no definition.
        guard !release.isOfStatement || !release.onlyRebuilds else { return }
        let effects: [ReleaseEffect] = try await effects(onRowsOf: release)
        guard isUrgent else { return try await requireConsent(to: effects, of: release) }
        try consent(to: release, isRollback: release.state == .switched).check(effects)
    }

    /// Returns the ends of the topics whose writers must wait for the next switch or rollback of a release.
    func ends(of release: Release) async throws(SessionError) -> Frontier {
        try await ends(of: written(TableChange.all(of: release, in: await backend.catalog().0)))
    }

    private func ends(of changes: [TableChange]) async throws(SessionError) -> Frontier {
        var ends = Frontier()
        do throws(CoordinationError) {
            for change in changes { ends = ends.merging(try await services.end(of: change.servingSchema)) }
        } catch { throw SessionError(error) }
        return ends
    }

    /// Returns the changes for which writers must wait: those that alter how a table in the log reads its records.
    private func written(_ changes: [TableChange]) -> [TableChange] {
        changes.filter { isStored($0.servingSchema) && $0.changesReading }
    }

    /// The tables that get another lateness or skew in place. They lose no rows, but their writers must wait too.
    private static func retimed(by operations: [CatalogOperation], _ catalog: Catalog) -> [Relation] {
        operations.compactMap { operation in
            guard case .alter(let id, let alteration) = operation, alteration.eventTime != nil else { return nil }
            return catalog[id]
        }
    }

    /// Whether the records behind `counted` may have added to the lost rows.
    private func mayLoseRows(_ changes: [TableChange], behind counted: Frontier) async throws(SessionError) -> Bool {
        for change in changes {
            let end: Frontier = try await ends(of: [change])
            guard !counted.covers(end) else { continue }
            guard change.judgesRecordsSingly,
                let topic: ControlState.Topic = await services.topic(of: change.servingSchema)
            else { return true }
            var later: [Int: [Range<Int64>]] = [:]
            for partition in topic.partitions where counted[partition] < end[partition] {
                later[partition.partition] = [counted[partition]..<end[partition]]
            }
            var isLost: Bool = false
            do {
                try await services.forEachBatch(of: topic.plan.name, at: OffsetSet(later)) { batch, _ in
                    isLost = isLost || change.losesRecords(of: batch)
                }
            } catch { throw SessionError(reading: error) }
            if isLost { return true }
        }
        return false
    }

    /// Runs `change` while `tables` take no more records. `session` must be holding their clients back.
    private func switching(
        _ tables: [Relation], to changes: [TableChange], in session: SQLSession, after version: Int64,
        _ change: () async throws(SessionError) -> Void
    ) async throws(SessionError) {
        try await session.holdingOtherInput(of: tables) { held async throws(SessionError) in
            // The driver holds the input of a table whose rule for times changes, until the change has ended.
            let isRetimed: Bool = tables.count > changes.count
            if isRetimed { try await change() }
            let awaitsNames: Bool =
                held.contains(where: isPushed) || changes.contains { $0.nextSchema.timeRules != nil }
            try await releasingWriters(of: changes, in: session, after: version, awaitsNames: awaitsNames) {
                () async throws(SessionError) in
                if !isRetimed { try await change() }
            }
        }
    }

    /// Runs `change`, which returns only when all that follows it is built. The writers need not wait for that.
    ///
    /// - Parameter awaitsNames: whether they wait until queries get the next versions. While the driver holds the input
    ///   of a table, it would show only a part of a transaction that writes to this table and to another.
    private func releasingWriters(
        of changes: [TableChange], in session: SQLSession, after version: Int64, awaitsNames: Bool,
        _ change: () async throws(SessionError) -> Void
    ) async throws(SessionError) {
        let next: [RelationID] = changes.map(\.next.id)
        let watcher: Task<Void, Never> = Task {
            let watch: EventWatch = services.watch(of: .catalog)
            while await backend.catalog().version == version {
                guard await watch.next(within: .seconds(1)) else { return }
            }
            // Another change may have come first.
            let catalog: Catalog = await backend.catalog().0
            guard next.allSatisfy({ catalog.entry($0) != nil }) else { return }
            while awaitsNames, await !queriesGet(next) {
                guard await watch.next(within: .milliseconds(100)) else { return }
            }
            _ = await services.spread(Frontier(), created: next, until: .now + Self.spreadLimit)
            await session.releaseWriters()
        }
        do throws(SessionError) { try await change() } catch {
            watcher.cancel()
            await watcher.value
            throw error
        }
        await watcher.value
    }

    /// Whether queries get these versions by their names, as far as they still serve.
    private func queriesGet(_ versions: [RelationID]) async -> Bool {
        let catalog: Catalog = await backend.catalog().0
        let shown: Catalog = await backend.catalogForQueries()
        return versions.compactMap { catalog.entry($0) }.allSatisfy { shown[named: $0.name]?.id == $0.id }
    }
}

extension TableChange {
    /// Whether a newly appended record alone tells if the next version loses its row. Otherwise that depends on earlier
    /// records, or the record is read by the former columns and then converted.
    fileprivate var judgesRecordsSingly: Bool {
        !changesKey && !changesNewestBy && nextSchema.lineage?.schemaVersions.contains { $0.ends == nil } != true
            && zip(serving.key, next.key).allSatisfy { serving.columns[$0].type == next.columns[$1].type }
            && !mayFindOtherRecordsLate
    }

    /// A version with rules for event times follows those of the version that serves, unless its windows are closed.
    private var mayFindOtherRecordsLate: Bool {
        guard nextSchema.lateTime != nil else { return false }
        guard let rule: TimeRule = nextSchema.timeRules?.last else {
            return nextSchema.lateTime != servingSchema.lateTime
        }
        return rule.closedColumn != nil
    }

    /// Whether the next version refuses a record that the version that serves accepts.
    fileprivate func losesRecords(of batch: RecordBatch) -> Bool {
        func refused(by table: TableSchema) -> Set<Int> {
            Set(AppendValidation(batch.records, tables: [table], appendTime: batch.appendTime).problems.map(\.record))
        }
        let byNext: Set<Int> = refused(by: nextSchema)
        return byNext.count >= AppendValidation.problemsMax
            || !byNext.isEmpty && !byNext.isSubset(of: refused(by: servingSchema))
    }
}
