internal import Coordination
package import Dataflow
internal import Log
package import SQL

// The session's part in altering a table that already has rows. Before the table's new version is deployed, the session
// runs the queries that check whether the rows fit the new definition. For new constraints, it keeps writers out of the
// tables during that check. The file also lets a transaction that has just altered a table look up its rows by key, by
// converting them from the old version.

extension SQLSession {
    /// Refuses a change of a table that its rows do not fit.
    func checkRows(for draft: ReleaseDraft, _ catalog: Catalog) async throws(SessionError) {
        // COMMIT may bind the statement again, when later ones have changed the rows.
        guard transaction?.isCommitting != true else { return }
        for table in draft.rereads.compactMap({ catalog[$0]?.schema })
        where transaction?.work.topics[table.topic] != nil {
            throw SessionError(
                .statement, .objectNotInPrerequisiteState,
                "cannot alter table \"\(catalog.name(of: table.id))\" in this way, because this transaction has written rows to it",
                hint: "COMMIT first.")
        }
        if let work: TransactionWork = transaction?.work {
            let tables: [TableSchema] = draft.statements.compactMap(\.replaces).compactMap { catalog[$0]?.schema }
            try checkVersions(beforeAltering: tables, in: work, catalog)
        }
        for check in draft.checks {
            let parsed: [ParsedStatement]
            do throws(SQLError) { parsed = try SQLCompiler.parse(check.query) } catch { throw SessionError(error) }
            let shown: Catalog = await catalogForRows()
            let bound: BoundStatement = try await bind(parsed[0], shown)
            let found: StatementResult = try await execute(bound, shown)
            while let rows: Delta = try await found.rows?.pull() {
                if rows.count > 0 { throw SessionError(.execution, check.code, check.message) }
            }
        }
    }

    /// The committed rows with these keys. For a table that the transaction has altered, the former version has them.
    func storedRows(of write: RunningWrite, keys: [Column]) async throws(SessionError) -> [Delta] {
        guard write.target.relation.isUncommittedVersion, let successor: Inheritance = write.target.relation.inheritance
        else {
            return try await committedRows(of: write.table, keys: keys)
        }
        guard write.open.work.created[successor.from] == nil else { return [] }
        guard let former: TableSchema = write.open.work.catalog?[successor.from]?.schema, let values = successor.values,
            former.primaryKey.map({ former.columns[$0].type }) == keys.map(\.type)
        else {
            throw SessionError(
                .statement, .featureNotSupported,
                "the key of table \"\(write.target.relation.name)\" has changed in this transaction",
                hint: "COMMIT first.")
        }
        var compiled: [CompiledExpression] = []
        do throws(GraphError) {
            for value in values.prefix(write.table.columns.count) {
                compiled.append(try CompiledExpression(value.at(clock: .timestamptz(write.open.clock))))
            }
        } catch { throw SessionError(.execution, .internalError, error.message) }
        var errors: [RowError] = []
        let found: [Delta] = try await committedRows(of: former, keys: keys).map { rows in
            Delta(
                columns: compiled.map { $0.evaluate(rows.columns, count: rows.count, errors: &errors) },
                count: rows.count)
        }
        if let error: RowError = errors.first { throw SessionError(.execution, error.code, error.message) }
        return found
    }
}

extension SQLSession {
    /// Begins a transaction that keeps writers out of the constraints' tables and the `others`. Throws if a row breaks
    /// one of the `added` constraints.
    package func lockAndCheck(_ added: [NewConstraint], alsoLocking others: [Relation]) async throws(SessionError) {
        let locked: [Relation] = added.flatMap(\.tables) + others
        try await execute("BEGIN")
        let open: Transaction = try block(for: "a release")
        for table in locked {
            try await takeLock(toCheck: table, in: open)
            try await takeLock(ofRulesOf: table, in: open)
        }
        try await requireValid(added)
        // Records sent over HTTP (pushes) were still accepted during the first check, which may take long. So they are
        // paused now, and the check is repeated.
        let tables: [TableSchema] = locked.compactMap(\.schema).filter(isPushed)
        let ends: [String: Frontier] = try await holdInput(of: tables, in: open, onEveryNode: true)
        guard !ends.isEmpty else { return }
        try await see(tables, upTo: ends)
        try await requireValid(added)
    }

    /// Waits until every node knows the catalog that this node knows.
    package func awaitCatalogOnAllNodes() async throws(SessionError) {
        guard await !backend.runtime.spread(Frontier(), created: [], until: deadline) else { return }
        throw SessionError(CoordinationError(.notReady, "a node does not answer"))
    }

    private func requireValid(_ added: [NewConstraint]) async throws(SessionError) {
        for check in added.map(\.check) where try await !rows(of: check.query).isEmpty {
            throw SessionError(
                .statement, check.code, check.message,
                hint:
                    "Nothing was switched. Fix the table's rows, or remove the constraint. The row may also be a dead letter that the change would let in: CORRECT or DISMISS DEAD LETTERS first."
            )
        }
    }
}
