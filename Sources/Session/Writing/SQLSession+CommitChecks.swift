internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Pushes and `ALTER TABLE` wait for no transaction. So COMMIT checks that its rows still fit.
extension SQLSession {
    func checkRows(of ended: Transaction, _ catalog: Catalog) throws(SessionError) {
        for (id, known) in ended.work.rules {
            var added: Set<String> = catalog.rules(of: catalog.serving(for: id)).subtracting(known)
            for operation in ended.work.operations {
                switch operation {
                case .dropConstraint(_, let name), .index(_, let name, _): added.remove(name)
                case .drop(let ids): for gone in ids { added.subtract(catalog.rules(of: gone)) }
                case .standBy(let gone, _): added.subtract(catalog.rules(of: gone))
                default: break
                }
            }
            if let name: String = added.min() { throw Self.concurrent("constraint \"\(name)\" was added") }
        }
        for (topic, rows) in ended.work.topics where !rows.isOfNewVersion {
            try checkVersions(of: rows, topic, catalog)
        }
    }

    /// A version of the table that serves now, or is about to, must take the rows too.
    private func checkVersions(of rows: TransactionWork.Rows, _ topic: String, _ catalog: Catalog) throws(SessionError)
    {
        let coming: [RelationID] = catalog.releases.open.filter(\.isAutomatic).flatMap(\.ids)
        for table in catalog.relations(with: .topic(topic))
        where table.inheritance != nil && !rows.tables.contains(table.id)
            && (table.standby == nil || coming.contains(table.id))
        {
            guard var schema: TableSchema = table.schema else { continue }
            // These rows will lie behind the records of former versions.
            schema.lineage?.eras = []
            var refused: (count: Int, first: Verdict.Problem?) = (0, nil)
            do throws(CoordinationError) {
                try rows.records.forEachPart { part in
                    let verdict: Verdict = Verdict(part, tables: [schema], appendTime: WallClock.microseconds)
                    refused = (refused.count + verdict.counts.refused, refused.first ?? verdict.firsts.first)
                }
            } catch { throw SessionError(error) }
            guard refused.count > rows.refusedCount else { continue }
            var error: SessionError = Self.concurrent(
                "table \"\(catalog.name(of: catalog.serving(for: table.id)))\" was altered")
            error.detail = refused.first.map { "It refuses a row: \($0.message)" }
            throw error
        }
    }

    /// A push may have replaced or deleted a row since it was read. So later pushes are held back, and the rows are looked up
    /// again. `holder` is set to what holds them.
    func checkUpdates(of ended: Transaction, _ catalog: Catalog, holder: inout TableTurn?) async throws(SessionError) {
        let tables: [TableSchema] = ended.work.topics.compactMap { topic, rows in
            guard let read: Delta = rows.updated.first,
                let table: TableSchema = catalog.servingTable(of: topic)?.schema,
                table.primaryKey.map({ table.columns[$0].type }) == read.columns.dropLast().map(\.type)
            else { return nil }
            return table
        }
        guard !tables.isEmpty else { return }
        holder = ended.turn
        let pushed: Frontier = await holder?.holdPushes(to: tables.map(\.topic)) ?? Frontier()
        if Task.isCancelled { throw .cancelled }
        for table in tables {
            var end: Frontier = pushed.part(of: [table.topic])
            do throws(CoordinationError) { end = end.merging(try await platform.coordinator.end(of: table)) } catch {
                throw SessionError(error)
            }
            guard ended.turn?.frontier(of: table.topic)?.covers(end) != true else { continue }
            seen = seen.merging(await platform.coordinator.lasting(end, isOneAppend: false))
            try await giveWay(toPushesOf: table, in: ended)
        }
    }

    /// Outside `BEGIN`, a statement leaves the pushed rows as they are, as if it had come first. A transaction fails.
    private func giveWay(toPushesOf table: TableSchema, in ended: Transaction) async throws(SessionError) {
        guard var rows: TransactionWork.Rows = ended.work.topics[table.topic] else { return }
        let keys: OwnTable = OwnTable(table, isNew: false)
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
