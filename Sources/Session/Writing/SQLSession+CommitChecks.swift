internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Pushes and `ALTER TABLE` wait for no transaction. So COMMIT checks that its rows still fit.
extension SQLSession {
    func checkRows(of ended: Transaction, _ catalog: Catalog) async throws(SessionError) {
        for (id, known) in ended.work.rules {
            var added: Set<String> = catalog.rules(of: id).subtracting(known)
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
        for (topic, rows) in ended.work.topics {
            if !rows.isOfNewVersion { try checkVersions(of: rows, topic, catalog) }
            if !rows.updated.isEmpty { try await checkUpdates(of: rows, topic, in: ended, catalog) }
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

    /// A push may have replaced or deleted a row since it was read. A single statement gives way to a newer row, as if it had
    /// come first: see ``RecordBasis``.
    private func checkUpdates(of rows: TransactionWork.Rows, _ topic: String, in ended: Transaction, _ catalog: Catalog)
        async throws(SessionError)
    {
        guard let table: TableSchema = catalog.servingTable(of: topic)?.schema,
            table.primaryKey.map({ table.columns[$0].type }) == rows.updated[0].columns.dropLast().map(\.type)
        else { return }
        let end: Frontier
        do throws(CoordinationError) { end = try await platform.coordinator.end(of: table) } catch {
            throw SessionError(error)
        }
        guard ended.turn?.frontier(of: topic)?.covers(end) != true else { return }
        seen = seen.merging(await platform.coordinator.lasting(end, isOneAppend: false))
        let givesWay: Bool = ended.isImplicit && ended.writeCount == 1 && !rows.lacksBasis
        for read in rows.updated {
            let present: [Delta] = try await committedRows(of: table, keys: read.columns.dropLast())
            let offsets: [Int64] = present.flatMap { $0.offsets(at: table.columns.count + 1) }
            // A key stays in its partition, so its offset can only grow.
            let isSame: Bool = offsets.reduce(0, &+) == read.offsets(at: read.columns.count - 1).reduce(0, &+)
            guard offsets.count < read.count || !givesWay && !isSame else { continue }
            throw SessionError(
                .node(.conflict), .serializationFailure, "could not serialize access due to concurrent update",
                hint: "A push has changed a row of \"\(table.name)\" since it was read. Run the transaction again.")
        }
    }
}

extension Delta {
    func offsets(at column: Int) -> [Int64] { columns[column].withValues(as: Int64.self) { Array($0.prefix(count)) } }
}
