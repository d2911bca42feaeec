internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// Carries out *amendments*. When a user corrects a table's history, for example by deleting wrong records or retrying
// refused records, the log itself is not changed. Instead the table gets an amendment, which cancels (*voids*) or
// admits some records, and everything that was computed from the table is built again.
//
// That runs as a *release*, in which new versions of the table and of its readers are built beside the old versions,
// and then switched to. This file numbers an amendment, drafts and runs its release, and refuses it if rebuilding would
// lose results whose records are deleted.

extension Action.Context {
    /// If an amendment changes more records than this, views are rebuilt completely instead of only for the changed
    /// keys.
    private static let narrowedMax: Int64 = 200_000

    /// Applies the amendments of all these tables, or of none. Returns the notice for the client, once queries see the
    /// change.
    func amend(_ tables: [AmendedTable], acceptsLoss: Bool) async throws(SessionError) -> String {
        let (draft, told): (ReleaseDraft, String) = try await draft(
            of: tables, await services.catalog().0, narrows: tables.count == 1, acceptsLoss: acceptsLoss)
        return ([told] + (try await drafts.rebuild(draft, self))).filter { !$0.isEmpty }.joined(separator: " ")
    }

    /// Numbers an amendment, and adds it to the table. Throws if the table would exceed the limits on amendments.
    func numbered(_ given: Amendment, of table: Relation) async throws(SessionError) -> AmendedTable {
        var new: Amendment = given
        (new.time, new.user) = (WallClock.microseconds, given.user ?? rights?.user)
        // Old amendments are merged only once a table has reached the limit. Until then, each can be undone.
        let earlier: [Amendment] = table.schema?.amendments ?? []
        if earlier.count >= Amendment.countMax || earlier.contains(where: \.isMerged) {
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
        let last: Amendment = all[all.count - 1]
        let source: String = "\(last.kind.rawValue.uppercased()) \(table.name), amendment \(last.number)"
        return AmendedTable(table: table, all: all, changed: last, source: source)
    }

    /// Returns the draft of the release that makes the amendments, and the notice for the client. With `narrows`, views
    /// rebuild only the keys that can differ.
    func draft(of tables: [AmendedTable], _ catalog: Catalog, narrows: Bool, acceptsLoss: Bool)
        async throws(SessionError) -> (ReleaseDraft, String)
    {
        var draft: ReleaseDraft = ReleaseDraft(source: tables.map(\.source).joined(separator: "; "), tag: "ALTER TABLE")
        var told: [String] = []
        var partialBackfill: PartialBackfill? = nil
        let emptied: [RelationID] = tables.filter { $0.changed.kind == .truncate }.map(\.table.id)
        for own in tables {
            let table: Relation = own.table
            guard catalog.entry(table.id)?.kind == table.kind else {
                throw SessionError.changedMeanwhile("\"\(table.name)\"")
            }
            try checkLosses(below: [table.id], catalog, accepted: acceptsLoss, emptied: emptied)
            let isNew: Bool = own.all.last == own.changed
            let plan: SlicePlan = SlicePlan(
                amending: table, rows: narrows ? try await rows(of: own.changed, table, catalog) : nil, isNew: isNew,
                catalog)
            partialBackfill = narrows ? plan.partialBackfill : nil
            if isNew { told.append("This is amendment \(own.changed.number) of \"\(table.name)\".") }
            told += built(by: plan, catalog)
            if isNew, own.changed.kind != .erase {
                told.append("UNDO AMENDMENT \(own.changed.number) OF \(SQLText.typed(table)) takes it back.")
            }
        }
        draft.rebuilt = Set(tables.map(\.table.id))
        draft.acceptsLoss = acceptsLoss || !emptied.isEmpty
        // Old versions may give their state to the new ones, so nothing can go back to them.
        draft.keep = 0
        // No new version may begin with state that the void records are part of.
        draft.prepare = { _, catalog in
            catalog.sharing = tables.allSatisfy { $0.table.cut == nil } ? .ordinary : .nothing
        }
        let readers: [[RelationID]] = tables.map { catalog.dependents(of: $0.table.id).map(\.id) }
        draft.adjust = { [partialBackfill] new, old, newest in
            guard let place: Int = tables.firstIndex(where: { $0.table.id == old?.id }) else { return }
            new.set(amendments: tables[place].all)
            // A view that was created since the plan was made may need more keys rebuilt than the plan names.
            if newest.dependents(of: tables[place].table.id).map(\.id) == readers[place] {
                new.partialBackfill = partialBackfill
            }
        }
        return (draft, told.joined(separator: " "))
    }

    private func built(by plan: SlicePlan, _ catalog: Catalog) -> [String] {
        let lists: [(String, [RelationID])] = [
            ("Built again only for the changed keys", plan.narrowed),
            ("Built again completely", plan.whole.filter { catalog[$0]?.kind != .sink }),
            ("Sinks that get the difference", plan.whole.filter { catalog[$0]?.kind == .sink }),
        ]
        return lists.compactMap { title, ids in
            let serving: [RelationID] = ids.filter { !catalog.standsBy($0) }
            return serving.isEmpty
                ? nil : "\(title): \(catalog.limited(to: rights).names(of: serving).joined(separator: ", "))."
        }
    }

    /// Returns the rows that the amendment adds or removes, or nil if the views must be rebuilt completely.
    private func rows(of changed: Amendment, _ table: Relation, _ catalog: Catalog) async throws(SessionError)
        -> [Delta]?
    {
        let offsets: OffsetSet = OffsetSet(joining: [changed.void, changed.admitted])
        let views: [Relation] = catalog.dependents(of: table.id).filter(\.isQueryable)
        guard changed.kind != .truncate, changed.kind != .erase, table.cut == nil, !views.isEmpty,
            offsets.count <= Self.narrowedMax
        else { return nil }
        // Nothing says to which key a view's dead letter or a waiting row belongs, so such views are rebuilt
        // completely.
        guard catalog.recordedFunctions(over: table.schema?.topic ?? "").isEmpty, table.recorded == nil else {
            return nil
        }
        for view in views {
            var query: RowQuery = RowQuery(relation: view.name + RelationID.deadSuffix)
            query.limit = 1
            do { guard try await sessions.open().execute(query).rows.count == 0 else { return nil } } catch {
                return nil
            }
        }
        var rows: [Delta] = []
        do throws(CoordinationError) {
            try await services.forEachRow(of: table.id, at: offsets) { rows.append($0) }
        } catch { throw SessionError(error) }
        return rows
    }

    /// Throws if rebuilding these relations would lose results that came from records which have since been deleted.
    /// The rows of the `emptied` tables are meant to go, so they do not count as a loss.
    func checkLosses(below ids: Set<RelationID>, _ catalog: Catalog, accepted: Bool, emptied: [RelationID] = [])
        throws(SessionError)
    {
        let all: [Relation] = ids.flatMap { [catalog[$0]].compactMap { $0 } + catalog.dependents(of: $0) }
        let losing: Set<RelationID> = Set(
            all.filter { $0.node != nil && $0.inactive == nil && catalog.readsDeletedRecords($0, besides: emptied) }
                .map(
                    \.id))
        guard accepted || losing.isEmpty else {
            throw SessionError(
                .statement, .objectNotInPrerequisiteState,
                "\(catalog.limited(to: rights).names(of: losing).joined(separator: ", ")) would be built again, and would lose the results that came from records that were deleted",
                hint:
                    "SET accept_loss = on allows that for an amendment, and ACCEPT LOSS for an erasure. A replay of a later range of time needs no such records."
            )
        }
    }
}
