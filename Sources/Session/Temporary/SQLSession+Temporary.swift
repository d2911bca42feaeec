internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// A table made by `CREATE TEMPORARY TABLE` belongs to one session, so its rows stay in that session's memory and never
// reach the log, the cluster's durable store. This file keeps those rows between transactions, and counts their memory.
//
// To reuse the ordinary code for reads and writes, a temporary table is treated like a table that the open transaction
// has created, all of whose rows are uncommitted. COMMIT moves these rows into the session's `TemporaryStore` instead
// of the log, and the next transaction that uses the table borrows them from there.

/// What a session keeps of its temporary relations between transactions.
struct TemporaryStore {
    struct Table {
        var records: TopicRecords
        var numbers: [String: Int64]
        /// The number of records at the last compaction, when none of them was out of date.
        var tidyCount: Int
        /// The decoded rows. This is nil while a transaction has borrowed them, and after a rollback.
        var decoded: TransactionTable?
    }

    var relations: TemporaryRelations = TemporaryRelations()
    var tables: [RelationID: Table] = [:]
    var reservation: MemoryBudget.Share?
    var quota: RoleUse.Share?

    var byteCount: Int { tables.values.reduce(0) { $0 + $1.records.byteCount + ($1.decoded?.byteCount ?? 0) } }
}

extension SQLSession {
    var temporary: TemporaryRelations { settings.temporary ?? transaction?.work.temporary ?? temporaryStore.relations }

    func withTemporary(_ catalog: Catalog) -> Catalog { temporary.isEmpty ? catalog : temporary.added(to: catalog) }

    func borrow(temporary table: TableSchema, for open: Transaction) {
        guard open.work.topics[table.topic] == nil, let stored: TemporaryStore.Table = temporaryStore.tables[table.id]
        else { return }
        open.work.topics[table.topic] = TransactionWork.Rows(records: stored.records)
        open.work.numbers[table.id] = stored.numbers
        open.transactionTables[table.id] = stored.decoded
        temporaryStore.tables[table.id]?.decoded = nil
        _ = temporaryStore.reservation?.set(temporaryStore.byteCount)
    }

    func change(temporary operations: [CatalogOperation], _ catalog: Catalog, in open: Transaction) {
        guard !operations.isEmpty else { return }
        var relations: TemporaryRelations = temporary
        let (numbers, dropped): ([RelationID: [String: Int64]], [RelationID]) = (open.work.numbers, operations.dropped)
        for table in relations.all.compactMap(\.schema) where dropped.contains(table.id) {
            open.work.topics[table.topic] = nil
            open.work.numbers[table.id] = nil
            open.transactionTables[table.id] = nil
        }
        for new in operations.deployments {
            guard let table: TableSchema = new.relation.schema else { continue }
            open.work.topics[table.topic] = TransactionWork.Rows()
            open.work.numbers[table.id] = new.succeeds.flatMap { numbers[$0] } ?? [:]
        }
        for operation in operations { relations.apply(operation, catalog) }
        open.work.temporary = relations
    }

    func discardTemporary() {
        guard let open: Transaction = transaction else { return temporaryStore = TemporaryStore() }
        if !temporary.isEmpty { change(temporary: [.drop(temporary.all.map(\.id))], Catalog(), in: open) }
    }

    /// Takes the temporary tables out of a transaction's work. Returns what the session keeps if the rest is committed.
    func takeTemporary(from ended: Transaction) throws(SessionError) -> TemporaryStore {
        var store: TemporaryStore = temporaryStore
        store.relations = temporary
        for relation in store.relations.all {
            guard let table: TableSchema = relation.schema,
                let rows: TransactionWork.Rows = ended.work.topics.removeValue(forKey: table.topic)
            else { continue }
            var kept: TemporaryStore.Table = TemporaryStore.Table(
                records: rows.records, numbers: ended.work.numbers.removeValue(forKey: table.id) ?? [:],
                tidyCount: store.tables[table.id]?.tidyCount ?? rows.records.count,
                decoded: ended.transactionTables[table.id])
            if !rows.tables.isEmpty { kept.decoded?.forgetStatements() }
            if relation.onCommit != nil {
                (kept.records, kept.decoded) = (TopicRecords(), nil)
            } else if !table.primaryKey.isEmpty, rows.records.count > 2 * kept.tidyCount + Delta.rowsMax {
                kept.records = TopicRecords()
                for batch in try (kept.decoded.take() ?? TransactionTable(table, isNew: true)).rows(rows.records)
                    .resolved()
                    .rows
                {
                    kept.records.append(
                        RecordEncoder.records(batch, of: table, written: Array(table.columns.indices), deletes: false))
                }
                kept.tidyCount = kept.records.count
            }
            store.tables[table.id] = kept
        }
        store.relations.commit()
        store.tables = store.tables.filter { [relations = store.relations] in relations.has($0.key) }
        store.quota = store.quota ?? use.share(.memory, rights)
        if let reason: String = store.quota?.set(store.byteCount) {
            throw SessionError(.overload, .outOfMemory, reason, hint: "Temporary tables count, too. Drop some.")
        }
        return store
    }

    /// Stores the temporary tables after a commit. The memory that the transaction has held goes to the session.
    func keep(_ store: TemporaryStore, after ended: Transaction) {
        _ = ended.reservation?.set(0)
        temporaryStore = store
        temporaryStore.reservation = store.reservation ?? backend.runtime.memory.share(.buffers)
        _ = temporaryStore.reservation?.set(store.byteCount)
    }
}
