/// The rows that an open transaction has written to a table. The transaction's own queries must see the table with
/// these changes, so this type adds the new rows and hides the committed rows that they replace.
package struct UncommittedRows: Sendable {
    private let key: [Int]
    private let types: [DataType]
    /// The changes in order, with the columns ``TableSchema/sourceColumns``. In a table with a key, a row replaces the
    /// row of its key, and a row of weight −1 removes it.
    package var changes: [Delta]
    /// Whether no committed row counts, because the transaction has created or emptied the table. The node then need
    /// not know the table.
    package var replacesAll: Bool

    package init(_ table: TableSchema, changes: [Delta] = [], replacesAll: Bool = false) {
        (key, types) = (table.primaryKey, table.sourceColumns.map(\.type))
        (self.changes, self.replacesAll) = (changes, replacesAll)
    }

    /// Returns the rows that remain after the changes, and the keys of the committed rows that they replace. With
    /// `values`, only that key is considered.
    package func resolved(key values: [Column]? = nil) -> (rows: [Delta], hidden: HiddenKeys?) {
        guard !key.isEmpty else { return (changes, nil) }
        let changes: [Delta] =
            values.map { values in
                self.changes.map { delta in
                    delta.kept { row in zip(key, values).allSatisfy { RowOrder.equal(delta.columns[$0], row, $1, 0) } }
                }
            } ?? self.changes
        let upsert: UpsertOperator = UpsertOperator(key: key, types: types)
        var (rows, keys): ([Delta], [UInt8]) = ([], [])
        for delta in changes where delta.count > 0 {
            delta.forEachBatch { upsert.process($0, port: 0) { _ in } }
            DeltaCodec.encode(Delta(columns: key.map { delta.columns[$0] }, count: delta.count), to: &keys)
        }
        upsert.flush { rows.append($0) }
        return (rows, keys.isEmpty || replacesAll ? nil : HiddenKeys(columns: key, keys: keys))
    }
}

extension UncommittedRows {
    package typealias Resolved = (rows: [Delta], hidden: HiddenKeys?)

    /// Resolves a transaction's changes for a plan, and notes in the plan which committed rows it must not see.
    package static func resolved(_ own: [RelationID: UncommittedRows], for plan: inout QueryPlan) -> [RelationID:
        Resolved]
    {
        guard !own.isEmpty else { return [:] }
        let fragments: [RelationID: QueryFragment] = plan.split { own[$0] != nil }.fragments
        var resolved: [RelationID: Resolved] = [:]
        for (table, rows) in own { resolved[table] = rows.resolved(key: fragments[table]?.values(of: rows.key)) }
        plan.hidden = resolved.compactMapValues(\.hidden)
        return resolved
    }

    /// Returns a table's rows as the transaction sees them. With a fragment (the part of a query that is pushed down to
    /// the table), `committed` and the returned rows are the fragment's results.
    package static func adding(
        _ own: Resolved, to committed: [Delta], _ fragment: QueryFragment?
    ) throws(QueryError) -> [Delta] {
        guard var fragment else { return committed.map(try own.hidden?.filter() ?? { $0 }) + own.rows }
        fragment.hidden = nil
        let runner: FragmentRunner = try FragmentRunner(fragment)
        try runner.push(own.rows)
        return committed + (try runner.finish())
    }
}

extension HiddenKeys {
    /// The keys of a table's columns, given as one column for each.
    package init(_ keys: [Column], of columns: [Int]) {
        var bytes: [UInt8] = []
        DeltaCodec.encode(Delta(columns: keys, count: keys[0].count), to: &bytes)
        self.init(columns: columns, keys: bytes)
    }

    /// The keys that ``init(_:of:)`` was given, each once. nil if the bytes are malformed.
    var decoded: [Column]? {
        let batches: [Delta]
        do throws(DeltaCodecError) { batches = try DeltaCodec.decodeAll(keys) } catch { return nil }
        guard batches.count == 1, let batch: Delta = batches.first else { return nil }
        let table: KeyTable = KeyTable(encoder: KeyEncoder(types: batch.columns.map(\.type), equality: .sql))
        var (slots, next): ([Int32], Int32) = (Array(repeating: 0, count: batch.count), 0)
        table.findOrInsert(table.encoder.encode(batch.columns, count: batch.count), &slots)
        // New keys get their slots in order.
        return batch.kept { row in
            guard slots[row] == next else { return false }
            next += 1
            return true
        }.columns
    }

    /// Returns a function that leaves out the rows with these keys, or with `keeps` all others.
    package func filter(keeps: Bool = false) throws(QueryError) -> (Delta) -> Delta {
        let batches: [Delta]
        do throws(DeltaCodecError) {
            batches = try DeltaCodec.decodeAll(keys)
        } catch {
            throw QueryError(code: .internalError, message: "the keys of a transaction cannot be read: \(error)")
        }
        let table: KeyTable = KeyTable(encoder: KeyEncoder(types: batches[0].columns.map(\.type), equality: .sql))
        for batch in batches {
            var slots: [Int32] = Array(repeating: 0, count: batch.count)
            table.findOrInsert(table.encoder.encode(batch.columns, count: batch.count), &slots)
        }
        return { [columns] rows in
            var slots: [Int32] = Array(repeating: 0, count: rows.count)
            table.find(table.encoder.encode(columns.map { rows.columns[$0] }, count: rows.count), &slots)
            return rows.kept { (slots[$0] >= 0) == keeps }
        }
    }
}
