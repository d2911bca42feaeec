internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL
internal import Session

/// Lets a version with another primary key begin with the rows that its table has.
///
/// While the table's writers wait, its rows are appended to its topic as ``Replacement`` records, which count for no version yet.
/// The next version gets an amendment that admits these, and that makes all earlier records void. So it is still a function of
/// the log, and a copy that is cut short changes nothing.
///
/// The version that stands by reads later records under its own key, and may come to differ. So a switch or a rollback compares
/// the two versions while the writers wait. If they differ, it copies the rows, and builds the side that stands by again.
extension Releaser {
    /// How many bytes of copies are appended at once.
    private static let appendBytes: Int = 4 << 20

    /// Those of the changes that give their tables another key, and that can begin with copies.
    func keyChanges(among changes: [TableChange]) async -> [TableChange] {
        var found: [TableChange] = []
        for change in changes where change.changesKey {
            if await obstacle(toCopying: change) == nil { found.append(change) }
        }
        return found
    }

    /// Gives the new versions that the operations create their copies, if the records would not give the present rows.
    ///
    /// - Parameter session: the one that holds the tables' writers back. Without it, they wait only during the copy.
    func startingFromRows(_ operations: [CatalogOperation], of changes: [TableChange], in session: SQLSession? = nil)
        async throws(SessionError) -> [CatalogOperation]
    {
        var copies: [RelationID: Amendment] = [:]
        for change in await keyChanges(among: changes) {
            guard try await mayHaveOtherRows(change) else { continue }
            if session != nil {
                copies[change.next.id] = try await copyRows(of: change)
                continue
            }
            try await locking([change.serving], checking: []) { _ async throws(SessionError) in
                copies[change.next.id] = try await copyRows(of: change)
            }
        }
        return operations.amending { copies[$0.id] }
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
            let (catalog, present): (Catalog, Int64) = await platform.catalog()
            let release: Release = try Self.release(given.number, in: catalog)
            guard release.state == given.state, release.isKept, !release.isOutdated else {
                throw SessionError(CoordinationError(.conflict, "the release has changed"))
            }
            try await checkCopies(of: release, names: different.map(\.name), catalog)
            let step: ReleaseStep = try await makeStep(release, catalog)
            try await exchange(release, by: step, counted: checked, catalog, after: present, in: session)
        }
    }

    /// Copies the rows again if the versions of a release differ only because they have other keys. `compare` then runs while the
    /// writers of those tables wait, so that a diff and a gate judge only the release's logic.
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

    /// Whether the two versions differ now, in their rows or in the number of their dead letters.
    private func haveOtherRows(_ change: TableChange) async throws(SessionError) -> Bool {
        let serving: Relation = change.serving
        let next: Relation = change.next
        // A version that an amendment has built again has neither the deleted records nor copies.
        if serving.cut != nil, next.cut == nil, change.nextSchema.amendments == change.servingSchema.amendments {
            return true
        }
        if try await count(serving.deadRows) != count(next.deadRows) { return true }
        let names: [String: String] = serving.columnNames(in: next)
        let shared: [(serving: String, next: String)] = serving.columns.compactMap { column in
            next.columns.first { $0.name == names[column.name] && $0.typeName == column.typeName }
                .map { (column.name, $0.name) }
        }
        return try await checksum(of: shared.map(\.serving), in: serving) != checksum(of: shared.map(\.next), in: next)
    }

    /// A sum of the rows' hashes, which does not depend on their order.
    private func checksum(of columns: [String], in table: Relation) async throws(SessionError) -> UInt64 {
        let values: String = (["0"] + columns.map { SQLText.typed($0) }).joined(separator: ", ")
        let encoder = KeyEncoder(types: [.text], equality: .sql)
        var sum: UInt64 = 0
        try await forEachRows(of: "SELECT ROW(\(values))::text FROM \(SQLText.typed(table))") { rows in
            let keys: EncodedKeys = encoder.encode([rows.columns[0]], count: rows.count)
            for row in 0..<rows.count { sum &+= keys.hash(at: row) }
        }
        return sum
    }

    /// The next version refuses a copy that does not fit its other columns. That needs consent, like any lost row.
    private func checkCopies(of release: Release, names: [String], _ catalog: Catalog) async throws(SessionError) {
        var effects: [ReleaseEffect] = []
        for change in TableChange.all(of: release, in: catalog) where names.contains(change.name) {
            try await services.catchUp(beforeAmending: change.servingSchema)
            let all: Int64 = try await count(SQLText.typed(change.serving))
            let lost: Int64 = try await all - count(SQLText.typed(change.next))
            guard lost > 0 else { continue }
            let text: String =
                "\"\(change.name)\" would lose \(lost) of its \(all) rows, because the other version refuses them"
            effects.append(ReleaseEffect("rows:\(change.name)", text, .blocked))
        }
        try consent(to: release, isRollback: release.state == .switched).check(effects)
    }

    // MARK: Copying

    /// Replaces the versions of a release that stand by, and waits until their successors have their rows.
    private func rebuild(_ release: Release, fromCopiesOf changes: [TableChange], after version: Int64)
        async throws(SessionError)
    {
        let before: Catalog = try await catalog(at: version)
        if release.state == .switched { try Self.checkRollback(of: release, copying: changes, before) }
        let aside: [CatalogOperation] = before.settingAside(release)
        let catalog: Catalog = before.applying(aside)
        let other = OtherVersion(of: try Self.release(release.number, in: catalog))
        guard let restoring: [CatalogOperation] = other.restoring(try await compile(other.draft(catalog), catalog))
        else {
            throw SessionError.refusal("the relations of release \(release.number) have changed since it was staged")
        }
        var copies: [RelationID?: Amendment] = [:]
        for change in changes { copies[change.serving.id] = try await copyRows(of: change) }
        try await change(aside + restoring.amending { copies[$0.standby?.serving] }, after: version)
        try await wait(for: release.number, withCopies: false, withFormer: true)
    }

    /// A copy has only the columns that serve, and views that are built again have only the records that are left.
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

    /// Appends the table's rows and open dead letters to its topic. Returns the amendment that makes them the only ones.
    ///
    /// The copies have the columns of the version that serves, so the next version converts them like its other records.
    private func copyRows(of change: TableChange) async throws(SessionError) -> Amendment {
        if let refusal: SessionError = try await refusal(toCopy: change, await platform.catalog().0) { throw refusal }
        let table: TableSchema = change.servingSchema
        guard let topic: ControlState.Topic = await services.topic(of: table) else {
            throw SessionError.changedMeanwhile("\"\(change.name)\"")
        }
        try await services.catchUp(beforeAmending: table)
        let end: Frontier
        do throws(CoordinationError) { end = try await services.end(of: table) } catch { throw SessionError(error) }
        let earlier: [(Int, [Range<Int64>])] = topic.partitions.filter { end[$0] > 0 }.map {
            ($0.partition, [0..<end[$0]])
        }
        var amendment = Amendment(
            .rekey, void: OffsetSet(Dictionary(uniqueKeysWithValues: earlier)), time: WallClock.microseconds,
            user: try await platform.caller.act().user)
        amendment.formerKey = change.serving.key.map { change.serving.columns[$0].name }
        var waiting: [Int: [[UInt8]]] = [:]
        var bytes: Int = 0
        func add(_ records: [[UInt8]], to partitions: [Int], isLast: Bool = false) async throws(SessionError) {
            for (record, partition) in zip(records, partitions) {
                waiting[partition, default: []].append(record)
                bytes += record.count
            }
            guard bytes >= Self.appendBytes || isLast else { return }
            do throws(CoordinationError) {
                let offsets: OffsetSet = try await services.append(replacements: waiting, to: table)
                amendment.admitted = OffsetSet(joining: [amendment.admitted, offsets])
            } catch { throw SessionError(error) }
            waiting = [:]
            bytes = 0
        }
        let columns: [String] = table.columns.map { SQLText.typed($0.name) } + ["_partition", "_offset"]
        let time: Int? = change.timeColumnOfCopies
        try await forEachRows(of: "SELECT \(columns.joined(separator: ", ")) FROM \(SQLText.typed(change.serving))") {
            rows async throws(SessionError) in
            let records: RecordSet = RecordEncoder.records(
                rows, of: table, written: Array(table.columns.indices), deletes: false)
            if let time {
                let least: Int64? = rows.columns[time].withValues(as: Int64.self) { $0.prefix(rows.count).min() }
                amendment.earliest = [amendment.earliest, least].compactMap { $0 }.min()
            }
            let partitions: [Int] =
                change.partitions(ofCopies: records, count: topic.partitionCount)
                ?? rows.places(at: table.columns.count).map(\.partition)
            try await add(records.records.map { $0.value ?? [] }, to: partitions)
        }
        try await forEachRows(
            of: "SELECT _partition, _offset, message, coalesce(record, '') FROM \(change.serving.deadRows)"
        ) {
            letters async throws(SessionError) in
            let records: [[UInt8]] = (0..<letters.count).map { row in
                var record: [UInt8] = []
                let message: String = TextFormat.string(letters.columns[2].datum(at: row))
                letters.columns[3].withRaw(row) { RefusedRecord.append($0, because: message, to: &record) }
                return record
            }
            try await add(records, to: letters.places(at: 0).map(\.partition))
        }
        try await add([], to: [], isLast: true)
        return amendment
    }

    // These read with the node's rights, so that no policy hides a row.

    private func forEachRows(of query: String, _ body: (Delta) async throws(SessionError) -> Void)
        async throws(SessionError)
    {
        let result: StatementResult? = try await platform.sessions.open(.patient).execute(query).first
        while let rows: Delta = try await result?.rows?.pull() { if rows.count > 0 { try await body(rows) } }
    }

    private func count(_ relation: String) async throws(SessionError) -> Int64 {
        try await number(of: "SELECT count(*) FROM \(relation)")
    }
}

extension TableChange {
    /// The column of the version that serves which has the next version's event time. nil if there is none.
    fileprivate var timeColumnOfCopies: Int? {
        guard let time: Int = nextSchema.eventTime?.column else { return nil }
        let name: String? = next.columnNames(in: serving)[next.columns[time].name]
        return serving.columns.firstIndex { $0.name == name && $0.type == next.columns[time].type }
    }

    /// The partitions that later records of the same keys will get. nil if the next version has no key.
    fileprivate func partitions(ofCopies records: RecordSet, count: Int) -> [Int]? {
        guard let key: [Int] = nextKeyColumns, !key.isEmpty,
            !key.contains(where: { serving.columns[$0].generated != nil })
        else { return nil }
        var table: TableSchema = servingSchema.present
        table.primaryKey = key
        table.hasNullKeys = nextSchema.hasNullKeys
        table.lineage?.keyTypes = nil
        return KeyPlacement(table, partitionCount: count).partitions(of: records)
    }
}

extension [CatalogOperation] {
    /// The same operations, in which some new tables begin with copies, and so lack no deleted record.
    fileprivate func amending(_ copies: (Relation) -> Amendment?) -> [CatalogOperation] {
        map { operation in
            guard case .create(var new) = operation, let table: TableSchema = new.relation.schema,
                let amendment: Amendment = copies(new.relation)
            else { return operation }
            new.relation.set(schema: table.amended(by: amendment))
            new.relation.cut = nil
            new.relation.inheritance?.rows = nil
            new.relation.inheritance?.operators = [:]
            new.relation.inheritance?.keepsTimes = false
            return .create(new)
        }
    }
}
