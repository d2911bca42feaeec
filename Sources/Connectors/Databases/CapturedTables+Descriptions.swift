internal import Actors
internal import Dataflow
internal import Log

// Handles an `ALTER TABLE` on a table whose changes are being captured, whether it happens in the database or in
// Dataprism. The code reads the table's *description* from the database's catalogue and compares it with the stored
// description. It then decides whether the table goes on, stops until the change is accepted, or must be *copied*
// again, which means that all its rows are read anew. `Capture` and `CatalogueWatch` call it.

extension CapturedTables {
    /// Returns the tables among `some` that have changed in the catalogue since the last call. The caller must examine
    /// them.
    func changed(among some: [CapturedTable]) throws(ConnectorError) -> [CapturedTable] {
        guard !some.isEmpty else { return [] }
        let fingerprints: [String] = try stream.fingerprints(of: some.map(\.name))
        return zip(some, fingerprints).filter { exchange(&$0.fingerprint, with: $1) != $1 }.map(\.0)
    }

    /// Takes over new schemas of the source tables, as after an `ALTER TABLE` in Dataprism. Call it between two
    /// transactions.
    func adopt(_ schemas: [String: TableSchema]) throws(ConnectorError) {
        for table in all {
            guard let schema: TableSchema = schemas[table.fed.schema.topic], schema != table.fed.schema else {
                continue
            }
            let hasSameColumns: Bool =
                schema.columns == table.fed.schema.columns && schema.columnMarks == table.fed.schema.columnMarks
            let hasSameUse: Bool =
                schema.use == table.fed.schema.use && DeclinedColumns(schema) == DeclinedColumns(table.fed.schema)
            table.fed.schema = schema
            guard !hasSameColumns || !hasSameUse else { continue }
            if !hasSameColumns { (table.copy, table.since) = (nil, .max) }
            try look(at: table, keepsDescription: stream.tellsAlterations && table.trouble == nil && hasSameColumns)
        }
    }

    /// Describes the database's table again, and follows what has changed. A problem with this table stops no other
    /// table.
    ///
    /// - Parameter statement: the altering statement that the stream has reached.
    /// - Parameter keepsDescription: whether the stream has yet to reach the alterations that the catalogue shows, and
    /// will report them itself.
    func look(
        at table: CapturedTable, after statement: TableBinding.Alteration = .init(), keepsDescription: Bool = false
    ) throws(ConnectorError) {
        guard table.state?.server ?? server == server else { return stop(table, Self.otherServer(table.name)) }
        let description: RemoteTable?
        do { description = try session.describe(table.name) } catch {
            guard error.isMissing else { throw error }
            return stop(table, error.message)
        }
        guard var found: RemoteTable = description else {
            return stop(table, "the database has no table \(table.name), or the user may not see it")
        }
        let (old, schema): (CaptureState?, TableSchema) = (table.state, table.fed.schema)
        if let known: RemoteTable = old?.binding.table {
            found.keepIDs(of: known, renamed: statement.renamed)
            // A description that an earlier version of Dataprism has stored lacks details, and is replaced.
            let hasSameColumns: Bool = found.columns.elementsEqual(known.columns) {
                ($0.name, $0.declared) == ($1.name, $1.declared)
            }
            if keepsDescription, found.obstacle == nil, known.uniques != nil || !hasSameColumns { found = known }
        }
        var binding: TableBinding = old?.binding ?? TableBinding(found, to: schema)
        let isBack: Bool = schema.columnMarks.contains { $0.hasPrefix("\u{1}") && old?.columns?.contains($0) == false }
        let was: RemoteTable = binding.table
        // Another table has other ids for the same names.
        if found.id != was.id { table.state?.sent = [] }
        let hasAllRows: Bool = try stream.excusePartitions(of: found, in: &binding)
        var difference: TableBinding.Difference = binding.follow(found, for: schema, statement)
        if !hasAllRows { difference.isWhole = true }
        let changes: [SchemaChange] = binding.judgeChanges(of: schema)
        let frozen: [String] = binding.frozen ?? []
        difference.altered.formUnion(
            Set(old?.binding.frozen ?? []).intersection(binding.fields(of: schema).map(\.own.name)))
        let fillings: [Int: NewColumns.Filling] = followNewColumns(&binding, after: was, difference, of: table)
        let differs: Bool =
            isBack
            || old != nil
                && (difference.isWhole || !difference.altered.isSubset(of: frozen) || fillings.values.contains(.copy))
        let follows: Bool = schema.use?.follows == true && table.canCopyAgain
        let added: [RemoteColumn] = binding.unserved(schema).filter { column in
            // A source that follows the database's columns got all of them when it was created, so the unread columns
            // were added since.
            if old == nil { return follows && schema.lineage?.retired.contains(column.name) != true }
            let before: RemoteColumn? =
                was.id == found.id ? was.columns.first { $0.id == column.id } : was[column.name]
            // If a column was renamed and a new column has taken its name, the renamed column is no longer read, and
            // counts as added.
            let wasRead: Bool =
                old?.binding.fields(of: schema).contains {
                    $0.remote.id == before?.id && difference.altered.contains($0.own.name)
                } == true
            return wasRead || before.map { old?.added?.contains($0.name) == true } ?? true
        }
        let wanted: [RemoteColumn] = added.filter { binding.newColumns?.isDeclined($0, by: schema) != true }
        table.changes =
            changes
            + (follows ? wanted : []).map { binding.newColumns?.change(for: $0) ?? SchemaChange(.added, $0.schema()) }
        let uncaptured: String? = try (session as? MySQLSession)?.uncapturedChanges(of: found, for: schema)
        let obstacle: String? = binding.obstacle(for: schema, captures: true) ?? uncaptured
        var inclusion: String?
        do throws(ConnectorError) {
            // A table that has lost its key is included anew too, because the server would otherwise refuse its users'
            // updates.
            if found.obstacle == nil, obstacle == nil || old != nil { inclusion = try stream.include(found) }
        } catch {
            guard error != .cancelled else { throw error }
            // A lost connection is no fault of the table. In that case this call throws, and the table is not stopped.
            _ = try stream.end()
            return stop(table, obstacle ?? error.message)
        }
        let stopping: String? = changes.trouble(of: found.fullName)
        table.state?.isStopped = nil
        if let reason: String = stopping ?? obstacle {
            // The next statement may change these columns again.
            if found != was { table.state?.described = try stream.end() }
            table.state?.binding = binding
            table.state?.added = added.map(\.name)
            return stop(table, reason)
        }
        table.warnings = try binding.warnings(for: schema) + [found.caveat, stream.caveat()].compactMap { $0 }
        table.warnings += (follows ? [] : wanted).prefix(3).map {
            "\(found.fullName) has a new column. To read it, run ALTER TABLE \(schema.currentName) ADD COLUMN \"\($0.name)\" \($0.typeToDeclare)"
        }
        try stream.noteEmptyPartitions(in: &binding, after: was)
        if binding == old?.binding, inclusion == old?.inclusion, table.since != .max { return }

        let end: UInt64 = try stream.end()
        var state: CaptureState =
            table.state ?? CaptureState(server: server, binding: binding, since: end, described: end)
        if old == nil, table.hasOldRows { state.copy = CaptureState.Copy(isShared: true) }
        if found != old?.binding.table || inclusion != old?.inclusion { state.described = end }
        state.added = added.map(\.name)
        if state.sent.isEmpty, !stream.tellsAlterations {
            // The stream's next rows may be older than a rename that this description shows.
            state.sent = (was.id == found.id ? was : found).columns.filter(\.isLogged)
        }
        (state.binding, state.hasGap, state.columns) = (binding, false, schema.columnMarks)
        let narrow: [String] = binding.widened(of: schema).map(\.name).filter { !frozen.contains($0) }
        (state.inclusion, state.narrow, state.since) = (inclusion, narrow, min(state.since, end))
        (table.state, table.since, table.trouble) = (state, state.since, nil)
        if old?.binding != binding { table.copy = nil }
        table.rows.use(binding.loggedFields(of: schema), frozen: frozen)
        table.mayOverflow = binding.mayOverflow(schema)
        table.rows.isNumbered = binding.isNumbered(schema)
        if state.numbering?.columns != RowNumbers.signature(of: table.rows.fields) { table.numbers = nil }
        version += 1
        if old?.hasGap == true {
            copyAgain(table, because: "it was stopped, and its changes were left out meanwhile")
        } else if differs, !table.canCopyAgain, state.copy == nil, schema.takesInsertsOnly,
            !difference.mayHaveOtherRows, old?.inclusion ?? inclusion == inclusion
        {
            // An insert-only table needs no new copy: dropping a partition or converting a column does not change the
            // rows as they were inserted.
        } else if differs {
            copyAgain(
                table, because: "its columns, key or partitions have changed",
                isForNewColumns: !difference.isWhole && difference.altered.isSubset(of: frozen)
                    && old?.inclusion ?? inclusion == inclusion)
        } else if old?.inclusion ?? inclusion != inclusion {
            copyAgain(table, because: "its publication has changed, or may have left out changes")
        } else if table.rows.hasKey,
            old?.narrow?.allSatisfy((narrow + frozen + found.addressColumns(unknownTo: was)).contains) == false
        {
            copyAgain(table, because: "a column is now wide enough for its values")
        } else if let schemaMismatch: SchemaMismatch = state.misfit,
            schemaMismatch.columns != SchemaMismatch.signature(of: schema)
        {
            copyAgain(table, because: "its rows may fit the source's new columns")
        } else if table.rows.isNumbered, table.numbers == nil, state.copy == nil {
            copyAgain(table, because: "it has no key, and its rows must be counted anew")
        }
        // An idle server may not send its log up to that offset by itself.
        if awaitsStream(table) { _ = try (session as? PostgresSession)?.wakeStreams() }
        let sparse: [Int] = fillings.filter { $0.value == .copyOfValues }.keys.sorted()
        guard old != nil, !sparse.isEmpty else { return }
        if let copy: CaptureState.Copy = table.state?.copy, copy.only == nil {
            // A copy that has just been ordered has these values anyway.
            if copy.ends != nil {
                copyAgain(table, because: "a column was added to it during its copy", isForNewColumns: true)
            }
        } else {
            table.copy = nil
            table.state?.copy = CaptureState.Copy(only: sparse + (state.copy?.only ?? []))
        }
    }

    /// Whether a new copy must wait until the stream has reached the table's description. Earlier transactions may
    /// insert rows that have gone without a trace since, as with a truncated partition, and a copy removes only older
    /// rows.
    func awaitsStream(_ table: CapturedTable) -> Bool {
        guard !stream.tellsAlterations, let state: CaptureState = table.state, let copy = state.copy else {
            return false
        }
        return copy.ends == nil && copy.isShared != true && stream.position.offset < state.described
    }

    /// Updates the reported changes for added columns. Call it when more is known about the values of these columns.
    func noteNewColumns(of table: CapturedTable) {
        guard let binding: TableBinding = table.state?.binding else { return }
        for (place, change) in (table.changes ?? []).enumerated() where change.kind == .added {
            guard let remote: RemoteColumn = binding.table[change.column.name] else { continue }
            table.changes?[place].column = binding.newColumns?.schema(of: remote) ?? change.column
        }
    }

    /// Returns how the columns that the source has begun to read get their values, by the ids of the database's
    /// columns.
    private func followNewColumns(
        _ binding: inout TableBinding, after was: RemoteTable, _ difference: TableBinding.Difference,
        of table: CapturedTable
    ) -> [Int: NewColumns.Filling] {
        let schema: TableSchema = table.fed.schema
        var new: NewColumns = binding.newColumns ?? NewColumns(for: schema)
        new.check(binding.table, after: was, difference)
        var fillings: [Int: NewColumns.Filling] = [:]
        for field in binding.fields(of: schema) where difference.fed.contains(field.own.name) {
            fillings[field.remote.id] = table.canCopyAgain && !schema.isNumbered ? new.filling(of: field) : .copy
        }
        let isSure: Bool = !stream.tellsAlterations && table.state?.copy == nil && table.state?.hasMissedColumn != true
        new.follow(binding, after: was, difference, for: schema, isSure: isSure)
        if new.columns != binding.newColumns?.columns ?? [] { table.state?.hasMissedColumn = nil }
        binding.newColumns = new
        return fillings
    }

    static func otherServer(_ name: String) -> String {
        "\(name) was read from another server than this one. If this is the right one, reset the source: "
            + "it then copies the table again"
    }

    /// Stops the table's records and its copy. Its changes are left out from now on, so it must be copied when it
    /// resumes.
    func stop(_ table: CapturedTable, _ reason: String) {
        (table.trouble, table.since, table.copy) = (reason, .max, nil)
        table.state?.hasGap = true
        table.state?.isStopped = true
        if !reason.isEmpty, table.changes?.contains(where: { $0.stopsTable && $0.kind != .unreadable }) != true {
            table.changes = [SchemaChange(unreadable: reason)]
        }
        table.mayOverflow = false
        version += 1
    }
}

extension RemoteTable {
    /// Carries column ids over from `old`, for a database that does not number its columns. A column keeps its id if it
    /// has the same name or was renamed.
    ///
    /// - Parameter renamed: the former name of each renamed column, by its new name, in capitals.
    mutating func keepIDs(of old: RemoteTable, renamed: [String: String]) {
        guard id == 0 else { return }
        var next: Int = old.columns.map(\.id).max() ?? 0
        for place in columns.indices {
            if let same: RemoteColumn = old[columns[place].name] {
                columns[place].id = same.id
            } else if let was: RemoteColumn = renamed[columns[place].name.uppercased()].flatMap({ old[$0] }),
                self[was.name] == nil
            {
                columns[place].id = was.id
            } else {
                next += 1
                columns[place].id = next
            }
        }
    }
}
