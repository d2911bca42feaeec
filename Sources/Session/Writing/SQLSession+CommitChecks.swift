internal import Coordination
package import Dataflow
internal import Log
internal import SQL

// A transaction's locks do not keep out every concurrent change. Pushes, which send records over HTTP, wait for no
// transaction, and `ALTER TABLE` waits only for transactions that hold a lock. So by the time of COMMIT, a push may
// have changed a row that the transaction has updated, or the table may have other columns or a new constraint.
//
// This file has the checks with which COMMIT detects such conflicts. It also has the functions that "hold" a table's
// input, which means that other writers wait for a moment, so that a check stays true until the commit is done. Code
// that changes a table's definition uses those functions too.

extension SQLSession {
    func checkRows(of ended: Transaction, _ catalog: Catalog) throws(SessionError) {
        for (id, known) in ended.work.rules {
            var added: Set<TableRule> = catalog.rules(of: catalog.serving(for: id)).subtracting(known)
            for operation in ended.work.operations {
                switch operation {
                case .dropConstraint(_, let name), .index(_, let name, _): added = added.filter { $0.name != name }
                case .drop(let ids): for gone in ids { added.subtract(catalog.rules(of: gone)) }
                case .setInactive(let gone, _): added.subtract(catalog.rules(of: gone))
                default: break
                }
            }
            if let name: String = added.map(\.name).min() { throw Self.concurrent("constraint \"\(name)\" was added") }
        }
        for (topic, rows) in ended.work.topics where !rows.isOfNewVersion {
            try checkVersions(of: rows, topic, catalog)
        }
    }

    /// Checks the transaction's uncommitted rows before the transaction alters their table for the first time. From
    /// then on the rows may count as rows of the altered table, and COMMIT would miss a change of the table that
    /// another session has made since the rows were written.
    func checkVersions(beforeAltering tables: [TableSchema], in work: TransactionWork, _ catalog: Catalog)
        throws(SessionError)
    {
        for table in tables where work.created[table.id] == nil {
            guard let rows: TransactionWork.Rows = work.topics[table.topic], !rows.isOfNewVersion else { continue }
            try checkVersions(of: rows, table.topic, catalog)
        }
    }

    /// Throws if the table has been altered since the rows were written, and its current or upcoming version would not
    /// accept them.
    private func checkVersions(of rows: TransactionWork.Rows, _ topic: String, _ catalog: Catalog) throws(SessionError)
    {
        let written: [TableSchema] = rows.tables.compactMap { catalog[$0]?.schema }
        for table in written { try requireSameKey(as: table, catalog) }
        // An upcoming version with another key is not checked, because it gets the table's rows when it becomes
        // current.
        let coming: [RelationID] = catalog.releases.open.filter(\.isAutomatic).flatMap(\.ids).filter { id in
            catalog[id]?.schema.map { written.allSatisfy($0.hasSameKey) } == true
        }
        // A rollback may have brought back a first version, which inherits nothing.
        let successors: [RelationID] = rows.tables.map(catalog.serving(for:))
        for table in catalog.relations(with: .topic(topic))
        where (table.inheritance != nil || successors.contains(table.id)) && !rows.tables.contains(table.id)
            && (table.inactive == nil || coming.contains(table.id))
        {
            guard var schema: TableSchema = table.schema else { continue }
            if !table.isUncommittedVersion, let name: String = written.lazy.compactMap(schema.reusedName(of:)).first {
                var error: SessionError = Self.concurrent(
                    "table \"\(catalog.name(of: catalog.serving(for: table.id)))\" was altered")
                error.detail = "The name \"\(name)\" may now mean another column."
                throw error
            }
            // These rows will lie behind the records of former versions.
            schema.lineage?.schemaVersions = []
            var refused: AppendValidation.Problem?
            do throws(CoordinationError) {
                try rows.records.forEachPart { part in
                    refused =
                        refused
                        ?? AppendValidation(part, tables: [schema], appendTime: WallClock.microseconds).firsts.first
                }
            } catch { throw SessionError(error) }
            guard let refused else { continue }
            var error: SessionError = Self.concurrent(
                "table \"\(catalog.name(of: catalog.serving(for: table.id)))\" was altered")
            error.detail = "It refuses a row: \(refused.message)"
            throw error
        }
    }

    /// Writers that take no lock, such as pushes, may have changed a row that the transaction has read, broken a
    /// constraint that the transaction adds, or advanced the event time so far that the transaction's rows are late. So
    /// this holds back further input, and checks for all three. `holder` is set to the lock that holds the input back.
    func checkAgainstOtherInput(
        _ ended: Transaction, _ catalog: Catalog, holder: inout TableLock?
    ) async throws(SessionError) {
        let updated: [TableSchema] = ended.work.topics.compactMap { topic, rows in
            guard let read: Delta = rows.updated.first,
                let table: TableSchema = catalog.servingTable(of: topic)?.schema,
                table.primaryKey.map({ table.columns[$0].type }) == read.columns.dropLast().map(\.type)
            else { return nil }
            return table
        }
        let timed: [TableSchema] = ended.work.topics.values.flatMap {
            $0.tablesThatMayFindThemLate(ended.work.catalog ?? catalog)
        }
        let constrained: [TableSchema] = ended.work.addedRules.flatMap(\.tables)
        guard !updated.isEmpty || !timed.isEmpty || !constrained.isEmpty else { return }
        // The workers catch up first, so that pushes are held back only for a moment.
        for table in timed { try await awaitReading(of: table, upTo: ended.lock?.frontier(of: table.topic), in: ended) }
        holder = ended.lock
        let ends: [String: Frontier] = try await holdInput(
            of: updated + timed + constrained, in: ended, onEveryNode: !constrained.isEmpty)
        for table in updated {
            guard let end: Frontier = ends[table.topic] else { continue }
            seen = seen.merging(await backend.runtime.lasting(end, isOneAppend: false))
            try await giveWay(toPushesOf: table, in: ended)
        }
        for rule in ended.work.addedRules { try await validate(again: rule, upTo: ends, in: ended) }
        for table in timed {
            try await awaitReading(of: table, upTo: ends[table.topic], in: ended)
            try await refuseLateRows(of: table, in: ended)
        }
    }

    /// Holds back the pushes to these tables, and the commits that take no lock, until the transaction lets them go on
    /// or ends. Returns the ends of the topics that have got records since the transaction has taken their locks.
    ///
    /// - Parameter onEveryNode: whether it is an error that a node does not answer.
    func holdInput(
        of tables: [TableSchema], in open: Transaction, onEveryNode: Bool
    ) async throws(SessionError) -> [String: Frontier] {
        guard let lock: TableLock = open.lock, !tables.isEmpty else { return [:] }
        let (pushed, isComplete) = await lock.holdPushes(to: Set(tables.map(\.topic)).sorted())
        if Task.isCancelled { throw .cancelled }
        guard isComplete || !onEveryNode else { throw Self.concurrent("a node has stopped answering") }
        var ends: [String: Frontier] = [:]
        for table in tables {
            var end: Frontier = pushed.part(of: [table.topic])
            do throws(CoordinationError) { end = end.merging(try await backend.runtime.end(of: table)) } catch {
                throw SessionError(error)
            }
            if lock.frontier(of: table.topic)?.covers(end) != true { ends[table.topic] = end }
        }
        return ends
    }

    /// Makes the statements and pushes that write to these tables wait, until the open transaction ends.
    package func holdWriters(of tables: [Relation]) async throws(SessionError) {
        guard let open: Transaction = transaction else { preconditionFailure("only a transaction holds locks") }
        let pushed: [TableSchema] = tables.compactMap(\.schema).filter(isPushed)
        for table in pushed { try await takeLock(on: table, in: open, readsRows: false) }
        for end in try await holdInput(of: pushed, in: open, onEveryNode: true).values {
            seen = seen.merging(await backend.runtime.lasting(end, isOneAppend: false))
        }
    }

    /// Some tables are written from outside of Dataprism, and such writers cannot be made to wait. This runs `body`
    /// while the driver, the node that decides how far the pipeline reads, reads no further in those of `tables`.
    /// Dataprism's own clients must be waiting already, after ``holdWriters(of:)`` or ``lockAndCheck(_:alsoLocking:)``.
    ///
    /// - Parameter body: it gets the tables whose input is held.
    package nonisolated func holdingOtherInput(
        of tables: [Relation], _ body: ([TableSchema]) async throws(SessionError) -> Void
    ) async throws(SessionError) {
        let held: [TableSchema] = try await tablesWithOtherWriters(among: tables)
        let result: Result<Void, SessionError>
        do throws(CoordinationError) {
            result = try await backend.runtime.holdingInput(of: held) { () async throws(SessionError) in
                try await body(held)
            }
        } catch { throw Task.isCancelled ? .cancelled : SessionError(error) }
        try result.get()
    }

    private func tablesWithOtherWriters(among tables: [Relation]) async throws(SessionError) -> [TableSchema] {
        var found: [TableSchema] = []
        for case let table? in tables.map(\.schema) where await backend.runtime.hasOtherWriters(table) {
            found.append(table)
        }
        // Kafka may tell the driver a topic's end a little later, and a hold must cover all that was acknowledged.
        if found.contains(where: isPushed) {
            _ = try await backend.read(
                [], for: nil, after: seen, needsClock: false, timeout: settings.waitLimit, watched: nil)
        }
        return found
    }

    /// Lets others write again once all nodes have the open transaction's change of the catalog. The transaction keeps
    /// the locks and holds that its own rows need.
    package func releaseWriters() async {
        guard let open: Transaction = transaction,
            open.work.topics.values.allSatisfy({ $0.updated.isEmpty && $0.earliestTime == nil })
        else { return }
        _ = await open.lock?.holdPushes(to: [])
        if open.work.topics.isEmpty { await open.lock?.release() }
    }

    /// Handles rows that a push has changed since the transaction read them. A statement outside `BEGIN` leaves those
    /// rows as they are, as if it had come before the push. A transaction fails.
    private func giveWay(toPushesOf table: TableSchema, in ended: Transaction) async throws(SessionError) {
        guard var rows: TransactionWork.Rows = ended.work.topics[table.topic] else { return }
        let keys = TransactionTable(table, isNew: false)
        // By the slot of its key, the offset of each row that was read and is no longer there.
        var changed: [Int32: Int64] = [:]
        for read in rows.updated {
            let key: [Column] = read.columns.dropLast()
            changed.merge(zip(keys.slots(ofKeys: key, count: read.count), read.offsets(at: key.count))) { $1 }
            for present in try await committedRows(of: table, keys: key) {
                for (slot, offset) in zip(keys.slots(of: present), present.offsets(at: table.columns.count + 1))
                where changed[slot] == offset { changed[slot] = nil }
            }
        }
        guard !changed.isEmpty else { return }
        guard ended.isImplicit, !rows.isOfNewVersion else {
            throw SessionError(
                .node(.conflict), .serializationFailure, "could not serialize access due to concurrent update",
                hint: "A push has changed a row of \"\(table.name)\" since it was read. Run the transaction again.")
        }
        let outdated: [Int64] = try keys.rows(rows.records).changes.flatMap { own in
            zip(keys.slots(of: own), own.offsets(at: table.columns.count + 1)).filter { changed[$0.0] != nil }.map(\.1)
        }
        rows.void = OffsetSet(offsets: [0: outdated])
        try rows.dropVoid()
        ended.work.topics[table.topic] = rows.records.count > 0 ? rows : nil
    }
}

extension Delta {
    func offsets(at column: Int) -> [Int64] { columns[column].withValues(as: Int64.self) { Array($0.prefix(count)) } }
}

extension TableSchema {
    /// A name that a column of an earlier version has given up, and that a column of this version has. A record of that
    /// version would give its value to this column. nil if there is no such name.
    fileprivate func reusedName(of earlier: TableSchema) -> String? {
        let givenUp: Set<String> = Set(lineage?.retired ?? []).subtracting(earlier.lineage?.retired ?? [])
        // A field finds a column whose name differs only in case.
        return earlier.columns.map(\.name).first { name in
            givenUp.contains(name) && columns.contains { $0.name.lowercased() == name.lowercased() }
        }
    }
}
