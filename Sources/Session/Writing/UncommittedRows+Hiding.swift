internal import Coordination
internal import Dataflow
internal import Log

// A query inside a transaction sees the committed rows with the transaction's uncommitted rows laid over them, where a
// row replaces the committed row of the same primary key. That is not enough in two cases: the transaction has updated
// or deleted rows of a table without a key, or it has altered the table and the query reads committed rows from the
// former version. This file hides the outdated committed rows in those cases, by adding deletions to the uncommitted
// rows. Without a key, a row is identified by its record's partition and offset in the log.
//
// The file also removes "void" records: those that the transaction has written, and later deleted or replaced itself.

extension TableSchema {
    /// The table with a key. For a table without one, the partition and the offset serve as the key.
    fileprivate var keyed: TableSchema {
        var table: TableSchema = self
        if primaryKey.isEmpty { table.primaryKey = [columns.count, columns.count + 1] }
        return table
    }

    /// The change that removes the rows with these keys.
    fileprivate func deletions(of keys: [Column]) -> Delta {
        let count: Int = keys[0].count
        var all: [Column] = sourceColumns.map { Column(nulls: count, of: $0.type) }
        for (place, key) in zip(keyed.primaryKey, keys) { all[place] = key }
        return Delta(columns: all, weights: Column.bigints(Array(repeating: -1, count: count)), count: count)
    }
}

extension UncommittedRows {
    /// Removes the transaction's own rows that it has deleted or replaced again, in a table without a key.
    mutating func remove(_ void: OffsetSet, of table: TableSchema) {
        guard let ranges: [Range<Int64>] = void.ranges[0] else { return }
        changes = changes.map { rows in
            let offsets: [Int64] = rows.offsets(at: table.columns.count + 1)
            return rows.kept { ranges.overlapping(offsets[$0]..<offsets[$0] + 1).isEmpty }
        }.filter { $0.count > 0 }
    }

    /// Returns the deletions that hide, in the `former` version of `table`, the rows that these changes replace.
    func hiding(in former: TableSchema, from table: TableSchema) throws(SessionError) -> UncommittedRows {
        let keys: [[Column]] = changes.map { rows in table.keyed.primaryKey.map { rows.columns[$0] } }
        guard keys.isEmpty || keys[0].map(\.type) == former.keyed.primaryKey.map({ former.sourceColumns[$0].type })
        else {
            throw SessionError(
                .statement, .featureNotSupported, "the key of table \"\(table.name)\" has changed in this transaction",
                hint: "COMMIT first.")
        }
        return UncommittedRows(former.keyed, changes: keys.map(former.deletions), replacesAll: replacesAll)
    }
}

extension PendingAmendment {
    /// Returns the transaction's changes of a version of the table, including this amendment. A new row gets the
    /// partition and offset of the row that it replaces.
    func applied(to own: UncommittedRows, of table: TableSchema) throws(SessionError) -> UncommittedRows {
        guard kind != .truncate else { return UncommittedRows(table, changes: own.changes, replacesAll: true) }
        func place(_ partition: Int, _ offsets: [Int64]) -> [Column] {
            [
                Column.repeating(.integer(Int32(partition)), type: .integer, count: offsets.count),
                Column.bigints(offsets),
            ]
        }
        var changes: [Delta] = void.ranges.map { table.deletions(of: place($0.key, Array($0.value.joined()))) }
        for (partition, rows) in replacements where !rows.isEmpty {
            try requireColumns(in: table)
            var records: TopicRecords = TopicRecords()
            records.append(rows.reduce(into: RecordSet()) { $0.append(key: nil, value: $1.record) })
            let first: Int = table.columns.count
            for var new in try TransactionTable(table, isNew: false).rows(records).changes {
                let offsets: [Int64] = new.offsets(at: first + 1).map {
                    rows[Int($0 - TransactionTable.firstOffset)].former
                }
                new.columns.replaceSubrange(first..<first + 2, with: place(partition, offsets))
                changes.append(new)
            }
        }
        return UncommittedRows(table.keyed, changes: changes + own.changes)
    }

    /// Throws unless the table's new version has only added columns, because the new rows reach the log before that
    /// version does.
    func requireColumns(in version: TableSchema) throws(SessionError) {
        guard let first: TableSchema = table.schema, version.id != first.id else { return }
        let isKept: Bool = version.columns.starts(with: first.columns) { $0.name == $1.name && $0.type == $1.type }
        let retired: [String] = version.lineage?.retired ?? []
        guard
            !isKept || version.format != .json || version.lineage?.converted.isEmpty == false
                || version.columns.contains(where: { retired.contains($0.name) })
        else { return }
        throw SessionError(
            .statement, .featureNotSupported,
            "this transaction both updates table \"\(table.name)\", which has no primary key, and changes its columns",
            hint: "COMMIT between the two.")
    }
}

extension TransactionWork.Rows {
    /// Removes the records that are void.
    mutating func dropVoid() throws(SessionError) {
        guard let ranges: [Range<Int64>] = void.ranges[0] else { return }
        var kept = TopicRecords()
        var offset: Int64 = TransactionTable.firstOffset
        do throws(CoordinationError) {
            try records.forEachPart { part in
                var rest: RecordSet = RecordSet()
                for record in part.records {
                    if ranges.overlapping(offset..<offset + 1).isEmpty {
                        rest.append(key: record.key, value: record.value)
                    }
                    offset += 1
                }
                kept.append(rest)
            }
        } catch { throw SessionError(error) }
        (records, void) = (kept, OffsetSet())
    }
}
