internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import Reading
internal import SQL

// Runs UPDATE, DELETE and TRUNCATE on tables without a primary key. A table's rows are records in an append-only log.
// With a key, a newer record simply replaces the row of that key, but without a key no record can replace another.
//
// So these statements collect an "amendment": a correction that lists the positions (partition and offset) of the
// records that no longer count, which are called void, and for an UPDATE the rows that replace them. The transaction
// keeps one pending amendment for each table, and COMMIT applies it.

/// A table, and the amendments that it is to have.
package struct AmendedTable: Sendable {
    package var table: Relation
    package var all: [Amendment]
    /// The amendment in which ``all`` differs from the table's present amendments.
    package var changed: Amendment
    /// The text that describes this change in the history of the pipeline's changes (its releases).
    package var source: String

    package init(table: Relation, all: [Amendment], changed: Amendment, source: String) {
        self.table = table
        self.all = all
        self.changed = changed
        self.source = source
    }
}

/// The updates and deletions that a transaction makes in a table without a key. COMMIT turns them into an amendment.
package struct PendingAmendment {
    package let table: Relation
    package var kind: Amendment.Kind
    package var void: OffsetSet
    /// By partition, the new rows as the log holds them, and the offsets of the records that they replace.
    package var replacements: [Int: [(record: [UInt8], former: Int64)]] = [:]
    package var earliest: Int64?
    var byteCount: Int = 0
    /// The version that the new rows are of, if the transaction has added columns.
    package var version: TableSchema?

    package init(table: Relation, kind: Amendment.Kind, void: OffsetSet = OffsetSet(), version: TableSchema? = nil) {
        self.table = table
        self.kind = kind
        self.void = void
        self.version = version
    }

    /// Adds rows that have the table's columns first.
    ///
    /// - Parameter text: the record that a single row was read from.
    package mutating func add(
        _ rows: Delta, replacing places: [(partition: Int, offset: Int64)], from text: [UInt8]? = nil
    )
        throws(SessionError)
    {
        guard let schema: TableSchema = version ?? table.schema, rows.count > 0 else { return }
        let records: RecordSet = RecordEncoder.records(
            rows, of: schema, written: Array(schema.columns.indices), deletes: false)
        if let problem: AppendValidation.Problem = AppendValidation(
            records, tables: [schema], appendTime: WallClock.microseconds
        ).firsts
            .first
        {
            throw SessionError(
                .statement, .dataException, "table \"\(table.name)\" refuses a row: \(problem.message)",
                hint: Remedy.text(problem.code))
        }
        var unread = UnreadFields(of: schema)
        for (record, place) in zip(records.records, places) {
            replacements[place.partition, default: []].append(
                (unread.adding(from: text, to: record.value ?? []), place.offset))
        }
        byteCount += records.bytes.count + 48 * records.count
        guard let time: Int = schema.eventTime?.column else { return }
        earliest = rows.columns[time].withValues(as: Int64.self) { $0.prefix(rows.count).reduce(earliest ?? .max, min) }
    }
}

extension Delta {
    /// Returns the position in the log of each row's record. The partition is read from `column`, and the offset from
    /// the next column.
    package func places(at column: Int) -> [(partition: Int, offset: Int64)] {
        columns[column].withValues(as: Int32.self) { partitions in
            columns[column + 1].withValues(as: Int64.self) { offsets in
                (0..<count).map { (Int(partitions[$0]), offsets[$0]) }
            }
        }
    }
}

extension SQLSession {
    func amend(_ source: Rows, _ rules: RowRules, _ write: RunningWrite) async throws(SessionError) {
        let (open, deletes): (Transaction, Bool) = (write.open, write.plan.verb == .delete)
        var pending: PendingAmendment = try await pending(deletes ? .delete : .update, write)
        var seen: [Int: Set<Int64>] = write.statement.amended.removeValue(forKey: write.table.id) ?? [:]
        var (committed, own): ([Int: [Int64]], [Int64]) = ([:], [])
        let place: Int = rules.rewrite.carried.upperBound
        while let batch: Delta = try await source.pull() {
            guard batch.count > 0 else { continue }
            // A join may give a row several times. Only its first occurrence counts.
            let isNew: [Bool] = batch.places(at: place).map {
                seen[$0.partition, default: []].insert($0.offset).inserted
            }
            let old: Delta = batch.kept { isNew[$0] }
            var rows: Delta =
                deletes
                ? Delta(columns: Array(old.columns[..<write.table.columns.count]), count: old.count)
                : try await rows(from: old, rules, write)
            try write.statement.checkRepeats(batch, old)
            try write.note(old: old, new: deletes ? nil : rows)
            // The transaction's own rows are not in the log yet, so they need no amendment.
            let places: [(partition: Int, offset: Int64)] = old.places(at: place)
            let stored: [(partition: Int, offset: Int64)] = places.filter { $0.offset < TransactionTable.firstOffset }
            own += places.map(\.offset).filter { $0 >= TransactionTable.firstOffset }
            for (partition, offset) in stored { committed[partition, default: []].append(offset) }
            if !deletes {
                if !stored.isEmpty { try pending.requireColumns(in: write.table) }
                try pending.add(rows.kept { places[$0].offset < TransactionTable.firstOffset }, replacing: stored)
                write.add(
                    rows.kept { places[$0].offset >= TransactionTable.firstOffset }, written: rules.rewrite.written)
                try await settle(write)
            }
            rows.columns += old.columns[rules.rewrite.carried]
            if write.plan.conflict == nil { rows.columns.append(Self.places(rows.count, write)) }
            write.count += rows.count
            if write.plan.returning != nil {
                write.returned.append(rows)
                write.returnedBytes += rows.byteCount
            }
            try holdMemory(of: open, besides: pending.byteCount + write.returnedBytes + 32 * write.count)
        }
        write.statement.amended[write.table.id] = seen
        if let void: OffsetSet = open.work.topics[write.table.topic]?.void {
            open.work.topics[write.table.topic]?.void = OffsetSet(joining: [void, OffsetSet(offsets: [0: own])])
        }
        pending.void = OffsetSet(offsets: committed)
        if !pending.void.isEmpty { open.work.add(pending) }
    }

    func amend(truncating write: RunningWrite) async throws(SessionError) {
        let count: Int64 = Int64(write.open.work.topics[write.table.topic]?.records.count ?? 0)
        write.open.work.topics[write.table.topic]?.void = OffsetSet([
            0: [TransactionTable.firstOffset..<TransactionTable.firstOffset + count]
        ])
        guard !isPrivate(write.table.id, in: write.open) else { return }
        var pending: PendingAmendment = try await pending(.truncate, write)
        var query: RowQuery = RowQuery(relation: write.target.relation.name)
        query.limit = 1
        let reader: SQLSession = backend.sessions.open(settings.with(after: seen))
        guard let frontier: Frontier = try await reader.execute(query).result.frontier else {
            throw SessionError(.execution, .internalError, "the end of table \"\(write.table.name)\" is not known")
        }
        guard let topic: ControlState.Topic = await backend.runtime.topic(of: write.table) else { return }
        pending.void = OffsetSet(
            Dictionary(uniqueKeysWithValues: topic.partitions.map { ($0.partition, [0..<frontier[$0]]) }))
        write.open.work.add(pending)
    }

    private func pending(_ kind: Amendment.Kind, _ write: RunningWrite) async throws(SessionError) -> PendingAmendment {
        var table: Relation = write.target.relation
        if table.isUncommittedVersion {
            table = await backend.catalog().0[write.open.work.firstVersion(of: table.id)] ?? table
        }
        let origin = await backend.runtime.topic(of: write.table)?.plan.origin
        guard origin?.computed != nil || kind == .update && origin?.isStored == false else {
            return PendingAmendment(table: table, kind: kind, version: write.table)
        }
        throw SessionError(
            .statement, .featureNotSupported,
            "\(kind.rawValue.uppercased()) of table \"\(table.name)\", which has no primary key, is not supported for an external table"
        )
    }
}

extension TransactionWork {
    /// Merges an amendment into the earlier one of the same table, because a transaction makes only one for each table.
    fileprivate mutating func add(_ later: PendingAmendment) {
        guard let place: Int = amendments.firstIndex(where: { $0.table.id == later.table.id }) else {
            return amendments.append(later)
        }
        var both: PendingAmendment = later
        let earlier: PendingAmendment = amendments[place]
        for (partition, rows) in earlier.replacements {
            let kept: [(record: [UInt8], former: Int64)] = rows.filter {
                !later.void.contains($0.former, in: partition)
            }
            if !kept.isEmpty { both.replacements[partition, default: []].insert(contentsOf: kept, at: 0) }
        }
        if !both.replacements.isEmpty { both.kind = .update }
        both.void = OffsetSet(joining: [earlier.void, later.void])
        both.earliest = [earlier.earliest, later.earliest].compactMap { $0 }.min()
        both.byteCount += earlier.byteCount
        amendments[place] = both
    }
}

extension SessionSettings {
    func with(after frontier: Frontier) -> SessionSettings {
        var settings: SessionSettings = self
        settings.after = after.merging(frontier)
        return settings
    }
}

extension String {
    /// The text in lower case, with JSON's escapes resolved.
    package var plainLowercase: String {
        var units: [UInt16] = []
        var rest: ArraySlice<UInt16> = Array(utf16)[...]
        while let unit: UInt16 = rest.popFirst() {
            if unit == 0x5C, rest.first == 0x75,
                let code: UInt16 = UInt16(String(decoding: rest.dropFirst().prefix(4), as: UTF16.self), radix: 16)
            {
                units.append(code)
                rest = rest.dropFirst(5)
            } else if unit != 0x5C {
                units.append(unit)
            }
        }
        return String(decoding: units, as: UTF16.self).lowercased()
    }
}
