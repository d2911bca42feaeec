internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import SQL

// Runs the statements inside a transaction. Each is bound and checked at once, but its rows and its changes of the
// catalog are only collected in the `Transaction`, and take effect at COMMIT.

extension SQLSession {
    /// Runs one statement of a transaction. A first write is tried again if its table got a new version or key
    /// meanwhile.
    func execute(
        _ statement: ParsedStatement, in open: Transaction
    ) async throws(SessionError) -> StatementResult {
        guard statement.isWrite, open.work.isEmpty else { return try await attempt(statement, in: open) }
        let before = (work: open.work, writeCount: open.writeCount, needed: open.needed)
        var repeatsUntil: ContinuousClock.Instant?
        while true {
            let version: Int64 = await backend.catalog().version
            do throws(SessionError) { return try await attempt(statement, in: open) } catch {
                // A COPY cannot be repeated, because it has used up its client's rows.
                guard statement.words(1).first ?? "copy" != "copy" else { throw error }
                if Self.hasMetNewKey(error), !open.isolation.pinsEpoch {
                    try await awaitNewKey()
                } else if try await mayRepeat(after: error, until: &repeatsUntil) {
                    // The statement is bound again in the loop's next round.
                } else if await backend.catalog().version == version || error.origin != .node(.relationUnknown) {
                    // An unknown relation is retried only if the catalog has changed between binding and reading.
                    throw error
                }
                open.work = before.work
                open.writeCount = before.writeCount
                open.needed = before.needed
                open.transactionTables = [:]
            }
        }
    }

    private func attempt(_ statement: ParsedStatement, in open: Transaction) async throws(SessionError)
        -> StatementResult
    {
        open.hasBegunWork = true
        if statement.isQuery, open.work.catalog == nil { return try await answer(statement) }
        let (newest, version): (Catalog, Int64) = await backend.catalog()
        var catalog: Catalog = open.work.catalog ?? newest
        if statement.isWrite, !statement.isPlanned {
            // CREATE TABLE AS and TRUNCATE may change the catalog, so they need the newest one.
            catalog = open.work.catalogForRows ?? newest
        } else if statement.isQuery || statement.isWrite {
            catalog = await catalogForRows()
        }
        let bound: BoundStatement = try await bind(statement, catalog)
        catalog = withTemporary(catalog)
        var running: RunningStatement?
        if case .write(let plan) = bound { running = try await begin(statement: plan, in: open) }
        if let operations: [CatalogOperation] = bound.operations {
            try refuseIfReadOnly(statement.words(2).joined(separator: " ").uppercased(), in: open)
            for operation in operations { try temporary.check(operation) }
            let (own, others): ([CatalogOperation], [CatalogOperation]) = temporary.split(operations)
            var then: SessionSettings = settings
            then.temporary = temporary
            // CREATE TABLE AS has seen the materialized views of this transaction as inlined ones.
            if !others.isEmpty || own.isEmpty {
                holdDefaultGrants(onNewObjectsOf: others, open.work.catalog ?? newest, in: open)
                try open.work.rewriteFields(for: others, open.work.catalog ?? newest)
                open.work.add(operations, of: statement, then, open.work.catalog ?? newest, version)
            }
            change(temporary: own, catalog, in: open)
        }
        switch bound {
        case .create(let deployment, _):
            return StatementResult(deployment.relation.creation, notice: catalog.notice(of: deployment))
        case .drop(let ids): return result(ofDropping: ids, catalog)
        case .change(let operations, let tag):
            try checkNewInput(operations, catalog)
            let doubts: [String] = try await backend.checkBrokers(for: operations, catalog)
            if tag != "ALTER INDEX" { try await validate(operations, in: open) }
            if temporary.split(operations).others.isEmpty { return StatementResult(.session(tag)) }
            let after: Catalog = open.work.catalog ?? catalog
            let notices: [String] =
                doubts + [catalog.limited(to: rights).notice(of: operations)].compactMap { $0 }
                + operations.deployments.compactMap(\.relation.schema).compactMap { backend.copyNotice(of: $0, after) }
            return StatementResult(
                .session(tag), notice: notices.isEmpty ? nil : Alike.folded(notices).joined(separator: "; "))
        case .write(let plan):
            var result: StatementResult = try await write(plan, as: running ?? RunningStatement(in: open))
            result.notice = result.notice ?? plan.operations.deployments.first { !$0.relation.isTemporary }?.notice
            return result
        case .action(let action):
            if let own: Action = action as? Action, temporary.all.contains(where: { own.needs.contains(.own($0.id)) }) {
                throw TemporaryRelations.refusal("\(own.name) of a temporary relation is not supported")
            }
            try await (action as? Action)?.onSession?(self)
            let isInTransaction: Bool = !open.isImplicit || !open.work.isEmpty
            if isInTransaction, statement.own is any RightsStatement,
                let own = action as? Action
            {
                return try await hold(grant: own, in: open, catalog)
            }
            if open.isReadOnly, !isInTransaction, let own = action as? Action, !own.isReadOnly {
                try refuseIfReadOnly(own.name, in: open)
            }
            return try await backend.run(action, version, isInTransaction: isInTransaction)
        default: return try await execute(bound, catalog)
        }
    }

    /// The relations that queries and writes can name.
    func catalogForRows() async -> Catalog {
        if let own: Catalog = transaction?.work.catalogForRows { return withTemporary(own) }
        return withTemporary(await backend.catalogForQueries())
    }

    func refuseIfReadOnly(_ statement: String, in open: Transaction) throws(SessionError) {
        try refuseInThePast(statement)
        guard open.isReadOnly else { return }
        throw SessionError(
            .statement, .readOnlySQLTransaction, "cannot execute \(statement) in a read-only transaction")
    }

    /// Runs a statement that is outside of any transaction in a transaction of its own.
    func writeAtOnce(_ statement: ParsedStatement) async throws(SessionError) -> StatementResult {
        var repeatsUntil: ContinuousClock.Instant?
        while true {
            do throws(SessionError) { return try await commitAlone(statement) } catch {
                if !Self.hasMetNewKey(error) {
                    guard statement.words(1).first != "copy", try await mayRepeat(after: error, until: &repeatsUntil)
                    else { throw error }
                }
                if let open: Transaction = transaction { _ = try await end(open, commits: false) }
            }
            try await awaitNewKey()
        }
    }

    private func commitAlone(_ statement: ParsedStatement) async throws(SessionError) -> StatementResult {
        let own: Transaction = Transaction(settings.transactionModes, isImplicit: true)
        transaction = own
        var result: StatementResult = try await execute(statement, in: own)
        let committed: StatementResult = try await end(own, commits: true)
        let notices: [String] = [result.notice, committed.notice].compactMap { $0 }
        result.notice = notices.isEmpty ? nil : notices.joined(separator: " ")
        if statement.isWrite { result.frontier = committed.frontier ?? Frontier() }
        return result
    }
}

extension BoundStatement {
    /// The statement's changes of the catalog, or nil if it makes none.
    package var operations: [CatalogOperation]? {
        switch self {
        case .create(let deployment, _): [.create(deployment)]
        case .drop(let ids): [.drop(ids)]
        case .change(let operations, _): operations
        case .write(let plan): plan.operations.isEmpty ? nil : plan.operations
        default: nil
        }
    }
}

extension Catalog {
    /// Returns the notice for the client who creates a relation.
    func notice(of deployment: Deployment) -> String? {
        let cut: String? = state.since(deployment.relation).map {
            "\"\(deployment.relation.name)\" begins with the records after \(TextFormat.string(.timestamp($0))) UTC; older ones were deleted"
        }
        return cut ?? deployment.notice ?? deployment.relation.sinkNotice
    }
}

extension SQLSession {
    /// COMMIT waits for the view, even if it was created for the background.
    package func awaitAtCommit(_ view: RelationID) { transaction?.work.refreshed.insert(view) }

    package var hasPinnedEpoch: Bool { transaction?.pin != nil }

    /// The start of the transaction, in microseconds since 1970. Transactions have no numbers, so this value serves as
    /// one.
    package var transactionStart: Int64 { transaction?.clock ?? WallClock.microseconds }
}
