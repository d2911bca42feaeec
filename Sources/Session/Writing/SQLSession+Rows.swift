internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL

// The row-by-row part of INSERT, UPDATE and DELETE, which the session calls with each batch of a statement's rows. A
// new row gets its serial numbers and generated columns, and is checked against constraints and row security policies.
// Its primary key is then looked up among the committed rows and the transaction's own, to report a duplicate or to
// carry out ON CONFLICT. The rows that pass go to the `RunningWrite`, which encodes them for the log.
//
// Each key that the transaction has met has a "slot", its index in a hash table, and a "mark", which says whether a row
// with that key is absent, committed, or written by one of the transaction's statements.

extension SQLSession {
    private typealias KeyStatus = TransactionTable.KeyStatus

    // MARK: INSERT

    func insert(_ source: Delta, _ rules: RowRules, _ write: RunningWrite) async throws(SessionError) {
        guard source.count > 0 else { return }
        var rows: Delta = try await rows(from: source, rules, write)
        // An added column numbers the rows, so that RETURNING can keep their order.
        if write.plan.returning != nil || write.plan.conflict != nil {
            rows.columns.append(Self.places(source.count, write))
        }
        if !write.arbiters.isEmpty {
            let updates: Bool = if case .update? = write.plan.conflict { true } else { false }
            let (new, old, present): ([Int32], [Int32], Delta?) = try await arbitrate(rows, updates: updates, write)
            let added: Delta = rows.gather(new)
            if let keys: TransactionTable = write.keys, added.count > 0 { try await claim(added, rules, keys, write) }
            try await add(new: added, rules, write)
            if let present { try await update(present, with: rows.gather(old), write) }
            return
        }
        guard let keys: TransactionTable = write.keys else { return try await add(new: rows, rules, write) }
        guard let conflict: WritePlan.Conflict = write.plan.conflict else {
            try await claim(rows, rules, keys, write)
            return try await add(new: rows, rules, write)
        }
        let slots: [Int32] = try await slots(of: rows, keys, write)
        var (new, old): ([Int32], [Int32]) = ([], [])
        var met: Set<Int32> = []
        for (row, slot) in slots.enumerated() {
            if keys.marks[Int(slot)] == KeyStatus.absent {
                keys.marks[Int(slot)] = write.number
                new.append(Int32(row))
            } else if case .update = conflict {
                guard keys.marks[Int(slot)] != write.number, met.insert(slot).inserted else {
                    throw Self.affectedTwice
                }
                old.append(Int32(row))
            }
        }
        try await add(new: rows.gather(new), rules, write)
        guard !old.isEmpty else { return }
        let excluded: Delta = rows.gather(old)
        let present: Delta = try await presentRows(of: excluded, keys, write, width: write.table.columns.count)
        try await update(present, with: excluded, write)
    }

    /// Carries out ON CONFLICT DO UPDATE for pairs of an existing row and a proposed one.
    private func update(_ present: Delta, with excluded: Delta, _ write: RunningWrite) async throws(SessionError) {
        guard case .update(let update)? = write.plan.conflict, let query: WritePlan.Query = update.query else { return }
        guard present.count == excluded.count else { throw Self.deletedMeanwhile }
        try await require(update.oldRowTest, of: present, isNew: false, write)
        let places: Column = Column.bigints(excluded.offsets(at: excluded.columns.count - 1).map { $0 + 1 })
        var pairs: Delta = Delta(columns: present.columns + excluded.columns, count: excluded.count)
        pairs.columns[pairs.columns.count - 1] = places
        let source: Rows
        if let repeats: RunningWrite.Repeats = write.repeats, let steps: RepeatedWrite.Steps = repeats.conflictUpdate {
            let runs: [Int32] = Self.runs(of: pairs).map { Int32($0) }
            source = Rows(
                QueryResult(columns: [], batches: [try steps.apply(to: pairs, ofRuns: runs, repeats.arguments).rows]))
        } else {
            source = try await self.rows(of: query, given: [pairs], in: write.statement)
        }
        try await change(source, try RowRules(update, write.target, clock: write.open.clock), write)
    }

    /// Numbers the next `count` rows of the write. The numbers are even: an odd one tells `xmax` that ON CONFLICT has
    /// updated the row.
    static func places(_ count: Int, _ write: RunningWrite) -> Column {
        defer { write.seenCount += count }
        return Column.bigints((write.seenCount..<write.seenCount + count).map { Int64(2 * $0) })
    }

    /// Returns each row's index in the write's source. It is computed from the last column, which ``places(_:_:)`` has
    /// made.
    private static func runs(of rows: Delta) -> [Int] { rows.offsets(at: rows.columns.count - 1).map { Int($0) / 2 } }

    private func add(new rows: Delta, _ rules: RowRules, _ write: RunningWrite) async throws(SessionError) {
        try write.note(old: nil, new: rows)
        try await add(rows, rules.rewrite.written, write)
    }

    /// Writes rows that count for the statement's answer. They have the columns that RETURNING is given.
    private func add(
        _ rows: Delta, _ written: [Int], deletes: Bool = false, keys: [RunningWrite.RecordKey?] = [],
        _ write: RunningWrite
    )
        async throws(SessionError)
    {
        guard rows.count > 0 else { return }
        write.add(rows, written: written, deletes: deletes, keys: keys)
        write.count += rows.count
        if write.plan.conflict != nil { write.repeats?.written += Self.runs(of: rows) }
        if write.plan.returning != nil {
            write.returned.append(rows)
            write.returnedBytes += rows.byteCount
        }
        try await settle(write)
    }

    /// Marks the rows' keys as written by this write. Throws if another row has one of these keys.
    private func claim(_ rows: Delta, _ rules: RowRules, _ keys: TransactionTable, _ write: RunningWrite)
        async throws(SessionError)
    {
        for (row, slot) in try await slots(of: rows, keys, write).enumerated() {
            guard keys.marks[Int(slot)] == KeyStatus.absent else { throw rules.duplicate(rows, row) }
            keys.marks[Int(slot)] = write.number
        }
    }

    /// Returns the slots of the rows' keys. Keys that the transaction has not met yet are looked up among the committed
    /// rows, so that none of the slots is marked as unknown afterwards.
    private func slots(of rows: Delta, _ keys: TransactionTable, _ write: RunningWrite) async throws(SessionError)
        -> [Int32]
    {
        let slots: [Int32] = keys.slots(of: rows)
        // A load into an empty table need not look for any key. A pinned epoch would not tell whether it is empty now.
        if keys.isEmptied == nil, rows.count == Delta.rowsMax || rows.byteCount >= 2 << 20, readsNewest {
            keys.isEmptied = try await !hasCommittedRows(write.target)
        }
        var unknown: [Int32] = []
        for (row, slot) in slots.enumerated() where keys.marks[Int(slot)] == KeyStatus.unknown {
            keys.marks[Int(slot)] = KeyStatus.absent
            unknown.append(Int32(row))
        }
        guard keys.isEmptied != true, !unknown.isEmpty else { return slots }
        let wanted: Delta = Delta(columns: write.table.primaryKey.map { rows.columns[$0] }, count: rows.count)
        for found in try await storedRows(of: write, keys: wanted.gather(unknown).columns) {
            for slot in keys.slots(of: found) { keys.marks[Int(slot)] = KeyStatus.committed }
        }
        return slots
    }

    private func hasCommittedRows(_ target: WriteTarget) async throws(SessionError) -> Bool {
        try await rows { catalog throws(SQLError) in try target.rows(catalog, limit: 1) }.pull() != nil
    }

    /// Looks up the rows that have these keys now. Returns the indexes of the keys that were found, and their rows with
    /// the table's ``TableSchema/sourceColumns``.
    func presentRows(withKeys key: [Column], _ write: RunningWrite) async throws(SessionError) -> ([Int32], Delta) {
        guard let keys: TransactionTable = write.keys else { preconditionFailure("\(write.table.name) has no key") }
        let table: TableSchema = write.table
        let count: Int = key[0].count
        var wanted = Delta(columns: table.sourceColumns.map { Column(nulls: count, of: $0.type) }, count: count)
        for (column, values) in zip(table.primaryKey, key) { wanted.columns[column] = values }
        let complete: [Int32] = (0..<Int32(count)).filter { row in !key.contains { $0.isNull(Int(row)) } }
        let slots: [Int32] = try await slots(of: wanted.gather(complete), keys, write)
        let places: [Int32] = zip(complete, slots).filter { keys.marks[Int($1)] != KeyStatus.absent }.map(\.0)
        let rows: Delta = try await presentRows(of: wanted.gather(places), keys, write, width: wanted.columns.count)
        guard rows.count == places.count else { throw Self.deletedMeanwhile }
        return (places, rows)
    }

    /// Returns, for each of `rows`, the row that has its key now, with the first `width` of the table's
    /// ``TableSchema/sourceColumns``.
    private func presentRows(of rows: Delta, _ keys: TransactionTable, _ write: RunningWrite, width: Int)
        async throws(SessionError) -> Delta
    {
        let (table, slots): (TableSchema, [Int32]) = (write.table, keys.slots(of: rows))
        let committed: Delta = rows.kept { keys.marks[Int(slots[$0])] == KeyStatus.committed }
        var found: [Delta] =
            committed.count == 0
            ? [] : try await storedRows(of: write, keys: table.primaryKey.map { committed.columns[$0] })
        write.presentOffsets = [:]
        for stored in found where stored.columns.count > table.columns.count {
            write.presentOffsets.merge(zip(keys.slots(of: stored), stored.offsets(at: table.columns.count + 1))) { $1 }
        }
        if committed.count < rows.count {
            let wanted: Set<Int32> = Set(slots)
            for change in try keys.rows(write.open.work.topics[table.topic]?.records ?? TopicRecords()).changes {
                let own: [Int32] = keys.slots(of: change)
                found.append(change.kept { wanted.contains(own[$0]) })
            }
        }
        found = found.filter { $0.count > 0 }.map {
            Delta(columns: Array($0.columns[..<width]), count: $0.count)
        }
        let all: Delta = found.isEmpty ? rows.gather([]) : Delta(joining: found)
        // If the transaction has changed a key's row several times, the last change counts.
        let places: [Int32: Int32] = Dictionary(zip(keys.slots(of: all), 0...)) { $1 }
        return all.gather(slots.compactMap { places[$0] })
    }

    private static let deletedMeanwhile: SessionError = SessionError(
        .node(.conflict), .serializationFailure, "could not serialize access due to concurrent delete",
        hint: "A push has deleted the row. Run the transaction again.")

    // MARK: UPDATE and DELETE

    /// Updates or deletes the rows of `source`, which begin with the old rows' columns. If a row occurs several times,
    /// only its first occurrence counts.
    func change(_ source: Rows, _ rules: RowRules, _ write: RunningWrite) async throws(SessionError) {
        guard let keys: TransactionTable = write.keys else { return try await amend(source, rules, write) }
        let (table, deletes): (TableSchema, Bool) = (write.table, write.plan.verb == .delete)
        // A table with `newest_by` ignores a record that is older than its key's row, so that row is deleted first.
        let removesFirst: Bool = !deletes && (rules.rewrite.movesKey || write.target.keepsNewest)
        var moved: [(rows: Delta, formerKeys: [RunningWrite.RecordKey?])] = []
        let takesBasis: Bool = !removesFirst && !deletes
        while let batch: Delta = try await source.pull() {
            let slots: [Int32] = keys.slots(of: batch)
            let old: Delta = batch.kept { row in
                let mark: Int32 = keys.marks[Int(slots[row])]
                guard mark != KeyStatus.absent, mark != write.number else { return false }
                keys.marks[Int(slots[row])] = deletes || removesFirst ? KeyStatus.absent : write.number
                return true
            }
            var rows: Delta =
                deletes
                ? Delta(columns: Array(old.columns[..<table.columns.count]), count: old.count)
                : try await rows(from: old, rules, write)
            try write.statement.checkRepeats(batch, old)
            try write.note(old: old, new: deletes ? nil : rows)
            rows.columns += old.columns[rules.rewrite.carried]
            if write.plan.conflict == nil { rows.columns.append(Self.places(rows.count, write)) }
            var offsets: [Int64] = rules.rewrite.readsOffset ? old.offsets(at: rules.rewrite.carried.upperBound) : []
            if !write.presentOffsets.isEmpty {
                offsets = keys.slots(of: old).map { write.presentOffsets[$0] ?? TransactionTable.firstOffset }
            }
            if !offsets.isEmpty { write.note(updated: old, offsets: Column.bigints(offsets)) }
            guard removesFirst else {
                let bases: [RunningWrite.RecordKey?] =
                    takesBasis ? offsets.map { $0 < TransactionTable.firstOffset ? .basis($0) : nil } : []
                try await add(
                    rows, deletes ? table.primaryKey : rules.rewrite.written, deletes: deletes, keys: bases, write)
                continue
            }
            write.add(old, written: table.primaryKey, deletes: true)
            let formerKeys: [RunningWrite.RecordKey?] = (0..<(rules.rewrite.movesKey ? old.count : 0)).map { row in
                let key: [UInt8] = table.key(of: old, row)
                return key == table.key(of: rows, row) ? nil : .former(PreviousKey.hash(key))
            }
            moved.append((rows, formerKeys))
            write.returnedBytes += rows.byteCount
            try await settle(write)
        }
        // All old keys are free by now, so rows can take each other's.
        for (rows, formerKeys) in moved {
            write.returnedBytes -= rows.byteCount
            try await claim(rows, rules, keys, write)
            try await add(rows, rules.rewrite.written, keys: formerKeys, write)
        }
    }

    func rows(from source: Delta, _ rules: RowRules, _ write: RunningWrite) async throws(SessionError) -> Delta {
        var rows: Delta = try rules.rows(from: source)
        for index in rules.rewrite.numbered {
            rows.columns[index] = try await numbered(rows.columns[index], index, write)
        }
        try rules.generate(&rows)
        try await require(rules.rewrite.newRowTest, of: rows, isNew: true, write)
        try rules.check(rows)
        return rows
    }

    /// Refuses the statement unless policies allow all these rows.
    func require(_ test: WritePlan.Query?, of rows: Delta, isNew: Bool, _ write: RunningWrite)
        async throws(SessionError)
    {
        guard let test, rows.count > 0, let rights else { return }
        let given: [Delta] = [Delta(columns: Array(rows.columns[..<write.table.columns.count]), count: rows.count)]
        let passed: [Delta] = try await self.rows(of: test, given: given.withPlaces, in: write.statement).collected()
        guard passed.reduce(0, { $0 + $1.count }) < rows.count else { return }
        let error = SessionError(
            .statement, .insufficientPrivilege,
            "\(isNew ? "new" : "target") row violates row-level security policy for table \"\(write.target.relation.localName)\"",
            hint: "pg_policies shows which rows \"\(rights.user)\" may write.")
        throw await backend.caller.refused(error, rights, write.plan.verb.rawValue.lowercased())
    }
}
