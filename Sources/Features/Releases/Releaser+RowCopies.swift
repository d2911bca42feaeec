internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL
internal import Session

// Carries out a change of a table's primary key. A new version of a table normally reads the table's old records from
// the log again, but under a new key that could bring deleted or replaced rows back. So the new version begins with
// copies of the present rows instead.
//
// While the table's writers wait, the rows are appended to the table's part of the log as `Replacement` records, which
// no version reads yet. The new version gets an "amendment", a note in its definition that admits these copies and
// voids all earlier records. So the new version can still be computed from the log alone, and copying that is cut short
// changes nothing.
//
// Until the switch, and afterwards for a rollback, both versions exist and read later records under their own keys, so
// they may come to differ. A switch or a rollback therefore compares them while the writers wait. If they differ, it
// copies the rows again and rebuilds the inactive version.

extension Releaser {
    /// Returns the changes that give their table another key, and whose new version can begin with copies of the
    /// present rows.
    func keyChanges(among changes: [TableChange]) async -> [TableChange] {
        var found: [TableChange] = []
        for change in changes where change.changesKey {
            if await obstacle(toCopying: change) == nil { found.append(change) }
        }
        return found
    }

    /// Copies the rows of the tables whose next versions would not get them from the records. Their writers wait
    /// meanwhile. Returns the draft that begins with these copies, or nil if none are needed.
    func startingFromRows(_ draft: ReleaseDraft, plannedAs plan: ReleasePlan) async throws(SessionError)
        -> ReleaseDraft?
    {
        var copies: [RelationID: Amendment] = [:]
        for change in await keyChanges(among: TableChange.all(of: plan)) {
            guard try await mayHaveOtherRows(change) else { continue }
            try await locking([change.serving], checking: []) { _ async throws(SessionError) in
                copies[change.serving.id] = try await copyRows(of: change, for: plan.after.ordered)
            }
        }
        return copies.isEmpty ? nil : draft.beginning(with: copies)
    }

    /// Lets the new versions in a transaction's change begin with copies of the present rows. The transaction must be
    /// holding the tables' writers back.
    func startingFromRows(_ operations: [CatalogOperation], of changes: [TableChange]) async throws(SessionError)
        -> [CatalogOperation]
    {
        var copies: [RelationID: Amendment] = [:]
        for change in await keyChanges(among: changes) {
            guard try await mayHaveOtherRows(change) else { continue }
            // The transaction's views are compiled already, and cannot learn where the copies are.
            if let view: Relation = operations.deployments.map(\.relation).first(where: {
                !$0.startOffsets(in: change.servingSchema).isEmpty
            }) {
                throw SessionError.refusal(
                    "the primary key of \"\(change.name)\" cannot change in a transaction, because \"\(view.name)\" has changed from now on",
                    hint: "Run that ALTER TABLE by itself. The view then keeps its earlier versions.")
            }
            copies[change.next.id] = try await copyRows(of: change, for: [])
        }
        return operations.map { operation in
            guard case .create(var new) = operation, let own: Amendment = copies[new.relation.id] else {
                return operation
            }
            new.relation.begin(with: own)
            return .create(new)
        }
    }

    /// Switches or rolls back a release that changes keys. The tables' writers wait from the comparison on.
    ///
    /// - Parameter counted: as for ``exchange(_:toNew:note:counted:)``.
    /// - Parameter makeStep: gives the exchange for the release and the catalog, as they are after the copy.
    func exchange(
        _ given: Release, changingKeys changes: [TableChange], counted: Frontier?, after version: Int64,
        _ makeStep: (Release, Catalog) async throws(SessionError) -> ReleaseStep
    ) async throws(SessionError) {
        let checked: Frontier = if let counted { counted } else { try await ends(of: given) }
        if counted == nil { try await checkRows(of: given) }
        try await locking(changes.map(\.serving), checking: []) { session async throws(SessionError) in
            let hasNewRecords: Bool = try await !checked.covers(ends(of: given))
            var different: [TableChange] = []
            for change in changes {
                try await services.catchUp(beforeAmending: change.servingSchema)
                if hasNewRecords { try await checkKey(of: change) }
                if try await haveOtherRows(change) { different.append(change) }
            }
            if different.isEmpty {
                _ = try await catalog(at: version)
            } else {
                try await rebuild(given, fromCopiesOf: different, after: version)
            }
            let (catalog, present): (Catalog, Int64) = await backend.catalog()
            let release: Release = try Self.release(given.number, in: catalog)
            guard release.state == given.state, release.isKept, !release.isOutdated else {
                throw SessionError(CoordinationError(.conflict, "the release has changed"))
            }
            try await checkCopies(of: release, names: different.map(\.name), catalog)
            let step: ReleaseStep = try await makeStep(release, catalog)
            try await exchange(release, by: step, counted: checked, catalog, after: present, in: session)
        }
    }

    /// Copies the rows again if the versions of a release differ only because they have other keys. `compare` then runs
    /// while the writers of those tables wait, so that a diff and a gate judge only the release's logic.
    func withPresentKeyCopies<Value>(of number: Int, _ compare: () async throws(SessionError) -> Value)
        async throws(SessionError) -> Value
    {
        try await retrying { catalog, version async throws(SessionError) -> Value? in
            let release: Release = try Self.release(number, in: catalog)
            let changes: [TableChange] = await keyChanges(among: TableChange.all(of: release, in: catalog))
            guard !changes.isEmpty, release.state != .switched else { return try await compare() }
            var result: Value?
            try await locking(changes.map(\.serving), checking: []) { _ async throws(SessionError) in
                var different: [TableChange] = []
                for change in changes {
                    try await services.catchUp(beforeAmending: change.servingSchema)
                    if try await haveOtherRows(change) { different.append(change) }
                }
                for change in different { try await checkKey(of: change) }
                if !different.isEmpty { try await rebuild(release, fromCopiesOf: different, after: version) }
                result = try await compare()
            }
            return result
        }
    }

    // MARK: Comparing

    /// Whether a next version that reads the records again may get other rows than the table has.
    func mayHaveOtherRows(_ change: TableChange) async throws(SessionError) -> Bool {
        try await services.catchUp(beforeAmending: change.servingSchema)
        if change.serving.cut != nil || change.nextSchema.lateTime != nil { return true }
        if try await count(change.serving.deadRows) > 0 { return true }
        return try await replacedRecords(of: change) > 0
    }

    /// Whether the two versions differ now: in their rows, in the number of their dead letters, or in what they know of
    /// a row's past.
    private func haveOtherRows(_ change: TableChange) async throws(SessionError) -> Bool {
        let serving: Relation = change.serving
        let next: Relation = change.next
        // A version that an amendment has built again has neither the deleted records nor copies.
        if serving.cut != nil, next.cut == nil, change.nextSchema.amendments == change.servingSchema.amendments {
            return true
        }
        if try await count(serving.deadRows) != count(next.deadRows) { return true }
        if try await hasOnlyCopies(change) { return false }
        if try await hasUpdatedKeys(change) { return true }
        let names: [String: String] = serving.columnNames(in: next)
        var values: (serving: [String], next: [String]) = (["0"], ["0"])
        for column in serving.columns {
            guard let own = next.columns.first(where: { $0.name == names[column.name] }),
                own.typeName == column.typeName
            else { continue }
            // Equal values of other types may differ in their texts, or cannot be compared at all.
            let plain: [DataType] = [.boolean, .smallint, .integer, .bigint, .text, .date, .timestamp, .timestamptz]
            let isPlainText: Bool =
                column.modifier?.enumType == nil && [column, own].allSatisfy { $0.modifier?.upstreamType == nil }
            let cast: String = plain.contains(column.type) && isPlainText ? "" : "::text"
            values.serving.append(SQLText.typed(column.name) + cast)
            values.next.append(SQLText.typed(own.name) + cast)
        }
        let list: String = values.serving.indices.map { "c\($0)" }.joined(separator: ", ")
        // One query sees both versions at one epoch, also while a producer goes on writing.
        let both: String = """
            SELECT 1, \(values.serving.joined(separator: ", ")) FROM \(SQLText.typed(serving))
            UNION ALL SELECT -1, \(values.next.joined(separator: ", ")) FROM \(SQLText.typed(next))
            """
        return try await number(
            of:
                "SELECT count(*) FROM (SELECT FROM (\(both)) AS r (side, \(list)) GROUP BY \(list) HAVING sum(side) <> 0) AS d"
        ) > 0
    }

    /// Whether the next version begins with copies of the rows, and the topic has got no other record since these were
    /// read.
    private func hasOnlyCopies(_ change: TableChange) async throws(SessionError) -> Bool {
        guard let copies: Amendment = change.nextSchema.amendments?.last, copies.kind == .rekey,
            change.nextSchema.amendments?.dropLast().elementsEqual(change.servingSchema.amendments ?? []) == true
        else { return false }
        let ends: [Int64] = copies.void.ranges.values.compactMap { $0.last?.upperBound }
        guard try await services.recordCount(of: change.servingSchema, behind: ends) == copies.admitted.count else {
            return false
        }
        let counts: (serving: Int64, next: Int64) = try await rowCounts(of: change)
        return counts.serving == counts.next
    }

    /// Whether an UPDATE has changed the key of a row since either version began with copies. Its record names the
    /// former key by a hash, which only the key that serves can match. Without new copies, an erasure could not find
    /// the row's earlier versions.
    private func hasUpdatedKeys(_ change: TableChange) async throws(SessionError) -> Bool {
        let table: TableSchema = change.servingSchema
        let starts: [Int: Int64] = table.truncatedBelow.merging(change.nextSchema.truncatedBelow, uniquingKeysWith: max)
        var isFound: Bool = false
        do {
            var ranges: [Int: [Range<Int64>]] = [:]
            for (place, end) in try await services.end(of: table).offsets {
                let start: Int64 = starts[place.partition] ?? 0
                if start < end { ranges[place.partition] = [start..<end] }
            }
            try await services.forEachBatch(of: table.topic, at: OffsetSet(ranges)) { batch, partition in
                guard !isFound, batch.records.lengths.contains(where: { $0.key > 0 }) else { return }
                isFound = zip(batch.firstOffset..., batch.records.records).contains { offset, record in
                    offset >= starts[partition] ?? 0 && PreviousKey.hash(in: record.key) != nil
                }
            }
        } catch { throw SessionError(reading: error) }
        return isFound
    }

    /// The rows of both versions at one epoch.
    private func rowCounts(of change: TableChange) async throws(SessionError) -> (serving: Int64, next: Int64) {
        let counts: [String] = [change.serving, change.next].map { "(SELECT count(*) FROM \(SQLText.typed($0)))" }
        let row: [Datum] = try await rows(of: "SELECT \(counts.joined(separator: ", "))")[0]
        guard case .bigint(let serving) = row[0], case .bigint(let next) = row[1] else {
            preconditionFailure("a count is a bigint")
        }
        return (serving, next)
    }

    /// Throws if the next version has refused copies that do not fit its other columns, unless the user accepts that
    /// loss.
    private func checkCopies(of release: Release, names: [String], _ catalog: Catalog) async throws(SessionError) {
        var effects: [ReleaseEffect] = []
        for change in TableChange.all(of: release, in: catalog) where names.contains(change.name) {
            try await services.catchUp(beforeAmending: change.servingSchema)
            let (all, kept): (Int64, Int64) = try await rowCounts(of: change)
            let lost: Int64 = all - kept
            guard lost > 0 else { continue }
            let text: String =
                "\"\(change.name)\" would lose \(lost) of its \(all) rows, because the other version refuses them"
            effects.append(ReleaseEffect("rows:\(change.name)", text, .blocked))
        }
        try consent(to: release, isRollback: release.state == .switched).check(effects)
    }

    // MARK: Copying

    /// Replaces the versions of a release that are inactive, and waits until their successors have their rows.
    private func rebuild(_ release: Release, fromCopiesOf changes: [TableChange], after version: Int64)
        async throws(SessionError)
    {
        let before: Catalog = try await catalog(at: version)
        if release.state == .switched { try Self.checkRollback(of: release, copying: changes, before) }
        let aside: [CatalogOperation] = before.settingAside(release)
        let catalog: Catalog = before.applying(aside)
        let other = OtherVersion(of: try Self.release(release.number, in: catalog))
        func restoring(_ draft: ReleaseDraft) async throws(SessionError) -> [CatalogOperation] {
            if let operations: [CatalogOperation] = other.restoring(try await compile(draft, catalog)) {
                return operations
            }
            throw SessionError.refusal("the relations of release \(release.number) have changed since it was staged")
        }
        // No rows are copied for versions that cannot be built.
        _ = try await restoring(other.draft(catalog))
        var copies: [RelationID: Amendment] = [:]
        for change in changes { copies[change.serving.id] = try await copyRows(of: change, for: before.ordered) }
        try await change(aside + restoring(other.draft(catalog).beginning(with: copies)), after: version)
        try await wait(for: release.number, withCopies: false, withFormer: true)
    }

    /// Throws if the former version cannot be rebuilt from copies. A copy has only the columns of the serving version,
    /// and rebuilt views have only the records that are left.
    private static func checkRollback(of release: Release, copying changes: [TableChange], _ catalog: Catalog)
        throws(SessionError)
    {
        guard let reason: String = catalog.obstacle(toRebuilding: release, besides: changes.map(\.next.id)) else {
            return
        }
        throw SessionError.refusal(
            "release \(release.number) cannot be rolled back, because its former version must be built again under the former key: \(reason)",
            hint: "Release the earlier definition instead.")
    }

    /// Returns the amendment that makes the copies the table's only records.
    ///
    /// - Parameter readers: those of them that have changed from now on keep their starts.
    private func copyRows(of change: TableChange, for readers: [Relation]) async throws(SessionError) -> Amendment {
        if let refusal: SessionError = try await refusal(toCopy: change, await backend.catalog().0) { throw refusal }
        let table: TableSchema = change.servingSchema
        guard let topic: ControlState.Topic = await services.topic(of: table) else {
            throw SessionError.changedMeanwhile("\"\(change.name)\"")
        }
        try await services.catchUp(beforeAmending: table)
        let starts: [[Int64]] = readers.flatMap { $0.startOffsets(in: table) }
        var copier = RowCopier(change, topic: topic, user: try await backend.caller.act().user, backend)
        return try await copier.run(keeping: Set(starts.filter { $0.count == topic.partitionCount }))
    }

    private func count(_ relation: String) async throws(SessionError) -> Int64 {
        try await number(of: "SELECT count(*) FROM \(relation)")
    }
}

extension ReleaseDraft {
    /// Returns a copy of the draft in which the next versions of the tables in `copies` begin with those copies.
    fileprivate func beginning(with copies: [RelationID: Amendment]) -> ReleaseDraft {
        var draft: ReleaseDraft = self
        draft.adjust = { [adjust] new, old, catalog throws(SQLError) in
            try adjust?(&new, old, catalog)
            if let own: Amendment = old.flatMap({ copies[$0.id] }) { new.relation.begin(with: own) }
        }
        return draft
    }
}

extension Relation {
    /// Lets a new version of a table begin with copies. It then lacks no deleted record.
    fileprivate mutating func begin(with copies: Amendment) {
        guard let table: TableSchema = schema else { return }
        set(schema: table.amended(by: copies))
        cut = nil
        inheritance?.rows = nil
        inheritance?.operators = [:]
        inheritance?.keepsTimes = false
    }

    /// For each start of a view, the offsets from which it counts a table's records as later.
    fileprivate func startOffsets(in table: TableSchema) -> [[Int64]] {
        (starts ?? []).flatMap(\.offsets).filter { $0.topic == table.topic }.compactMap { $0.moved(in: table)?.offsets }
    }
}
