internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Amendments: a new version of a table that has them, and new versions of all that reads it.
extension Action.Context {
    /// With more changed records, views are built whole.
    private static let narrowedMax: Int64 = 200_000

    /// Adds an amendment to a table. Returns what to tell the client, once queries see it.
    func amend(_ table: Relation, by given: Amendment, acceptsLoss: Bool) async throws(SessionError) -> String {
        let (amendment, all): (Amendment, [Amendment]) = try await numbered(given, of: table)
        let source: String = "\(amendment.kind.rawValue.uppercased()) \(table.name), amendment \(amendment.number)"
        let built: String = try await replace(
            table, with: all, changing: amendment, source: source, acceptsLoss: acceptsLoss)
        let undo: String =
            amendment.kind == .erase
            ? "" : " UNDO AMENDMENT \(amendment.number) OF \(SQLText.typed(table)) takes it back."
        return "This is amendment \(amendment.number) of \"\(table.name)\".\(built)\(undo)"
    }

    /// The amendment as the table will have it, and all of the table's, if there is room for it.
    func numbered(_ given: Amendment, of table: Relation) async throws(SessionError) -> (Amendment, [Amendment]) {
        var new: Amendment = given
        (new.time, new.user) = (WallClock.microseconds, given.user ?? rights?.user)
        // Up to the number that earlier releases allowed, all stay apart and can be undone.
        let earlier: [Amendment] = table.schema?.amendments ?? []
        if earlier.count >= Amendment.countMax || earlier.contains(where: \.isMerged),
            await coordinator.mergesAmendments
        {
            new.count = 1
        }
        let all: [Amendment] = table.schema?.amended(by: new).amendments ?? [new]
        let ranges: Int = all.reduce(0) { $0 + $1.void.rangeCount + $1.admitted.rangeCount }
        guard ranges <= Amendment.rangesMax, all.count <= Amendment.countMax else {
            throw SessionError(
                .statement, .programLimitExceeded,
                "\"\(table.name)\" would have \(all.count) amendments with \(ranges) runs of records; the limits are \(Amendment.countMax) and \(Amendment.rangesMax)",
                hint: "Copy the rows to keep into a new table, or give the table a primary key.")
        }
        return (all[all.count - 1], all)
    }

    /// Gives a table these amendments. They differ from its present ones by `changed`.
    func replace(
        _ table: Relation, with amendments: [Amendment], changing changed: Amendment, source: String, acceptsLoss: Bool
    ) async throws(SessionError) -> String {
        try await besideReleases(source) { () async throws(SessionError) in
            try await release(table, with: amendments, changing: changed, source: source, acceptsLoss: acceptsLoss)
        }
    }

    private func release(
        _ table: Relation, with amendments: [Amendment], changing changed: Amendment, source: String, acceptsLoss: Bool
    ) async throws(SessionError) -> String {
        let catalog: Catalog = await coordinator.catalog().0
        guard catalog[table.id]?.kind == table.kind, catalog[table.id]?.standby == nil else {
            throw Self.changedMeanwhile("\"\(table.name)\"")
        }
        let plan: SlicePlan = SlicePlan(
            amending: table, rows: try await rows(of: changed, table, catalog), isNew: amendments.last == changed,
            catalog)
        let lists: [(String, [RelationID])] = [
            ("Built again in the changed keys", plan.narrowed),
            ("Built again whole", plan.whole.filter { catalog[$0]?.kind != .sink }),
            ("Sinks that get the difference", plan.whole.filter { catalog[$0]?.kind == .sink }),
        ]
        let shown: Catalog = catalog.limited(to: rights)
        let built: String = lists.map { title, ids in
            let serving: [RelationID] = ids.filter { catalog[$0]?.standby == nil }
            return serving.isEmpty ? "" : " \(title): \(shown.names(of: serving).joined(separator: ", "))."
        }.joined()
        var draft: ReleaseDraft = ReleaseDraft(source: source, tag: "ALTER TABLE")
        draft.rebuilt = [table.id]
        // No new version may begin with state that the void records are part of.
        draft.prepare = { _, catalog in catalog.sharing = table.cut == nil ? .ordinary : .nothing }
        let readers: [RelationID] = catalog.dependents(of: table.id).map(\.id)
        draft.adjust = { new, old, newest in
            guard old?.id == table.id else { return }
            new.set(amendments: amendments)
            // A view that has come since may need more.
            if newest.dependents(of: table.id).map(\.id) == readers { new.splice = plan.splice }
        }
        try await rebuild(draft, acceptsLoss: acceptsLoss || changed.kind == .truncate)
        return built
    }

    /// The rows that come or go. nil if the views must be built whole.
    private func rows(of changed: Amendment, _ table: Relation, _ catalog: Catalog) async throws(SessionError)
        -> [Delta]?
    {
        let offsets: OffsetSet = OffsetSet(joining: [changed.void, changed.admitted])
        let views: [Relation] = catalog.dependents(of: table.id).filter(\.isQueryable)
        guard changed.kind != .truncate, changed.kind != .erase, table.cut == nil, !views.isEmpty,
            offsets.count <= Self.narrowedMax
        else { return nil }
        // Nothing says to which key a view's dead letter belongs.
        for view in views {
            var query: RowQuery = RowQuery(relation: view.name + RelationID.deadSuffix)
            query.limit = 1
            do { guard try await sessions.open().execute(query).rows.count == 0 else { return nil } } catch {
                return nil
            }
        }
        var rows: [Delta] = []
        do throws(CoordinationError) {
            try await coordinator.forEachRow(of: table.id, at: offsets) { rows.append($0) }
        } catch { throw SessionError(error) }
        return rows
    }

    /// Releases new versions that are computed from the log, unless views would lose what came of deleted records.
    func rebuild(_ given: ReleaseDraft, acceptsLoss: Bool) async throws(SessionError) {
        var draft: ReleaseDraft = given
        // Old versions may give their state to the new ones, so nothing can go back to them.
        (draft.keep, draft.acceptsLoss) = (0, acceptsLoss)
        let catalog: Catalog = await coordinator.catalog().0
        let all: [Relation] = draft.rebuilt.flatMap { [catalog[$0]].compactMap { $0 } + catalog.dependents(of: $0) }
        let losing: Set<RelationID> = Set(
            all.filter { $0.node != nil && $0.standby == nil && catalog.readsDeletedRecords($0) }.map(\.id))
        guard acceptsLoss || losing.isEmpty else {
            throw SessionError(
                .statement, .objectNotInPrerequisiteState,
                "\(catalog.limited(to: rights).names(of: losing).joined(separator: ", ")) would be built again, and lose what came of records that were deleted",
                hint:
                    "For an amendment, SET accept_loss = on allows that. A replay of a later range of time needs no such records."
            )
        }
        while true {
            do throws(SessionError) {
                // Nothing is left to build if another release has replaced these versions.
                let now: Catalog = await coordinator.catalog().0
                guard draft.rebuilt.allSatisfy({ now[$0]?.kind == catalog[$0]?.kind && now[$0]?.standby == nil }),
                    try await release(draft) != nil
                else { throw Self.changedMeanwhile("what it builds") }
                return
            } catch {
                // One that switches by itself is soon over.
                guard error.code == .objectInUse,
                    await coordinator.catalog().0.releases.open?.isAutomatic != false
                else { throw error }
                do { try await Task.sleep(for: .milliseconds(100)) } catch { throw .cancelled }
            }
        }
    }

    static func changedMeanwhile(_ what: String) -> SessionError {
        SessionError(
            .node(.conflict), .serializationFailure, "could not serialize access: \(what) was changed meanwhile",
            hint: "Run the statement again.")
    }
}

extension Catalog {
    func readsDeletedRecords(_ relation: Relation) -> Bool {
        relation.dependencies.compactMap { self[$0] }.contains {
            $0.kind == .view ? readsDeletedRecords($0) : $0.lostRows != nil
        }
    }
}
