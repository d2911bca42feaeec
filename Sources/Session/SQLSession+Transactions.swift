internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Statements between BEGIN and COMMIT.
extension SQLSession {
    /// Binds a change of a transaction now, and makes it when the transaction ends.
    func execute(
        _ statement: ParsedStatement, in open: Transaction
    ) async throws(SessionError) -> StatementResult {
        open.hasBegunWork = true
        var transaction: TransactionWork = open.work
        defer { open.work = transaction }
        if statement.isQuery, transaction.isEmpty { return try await answer(statement) }
        let (newest, version) = await platform.catalog()
        let catalog = transaction.catalog ?? newest
        let bound = try await bind(statement, catalog)
        switch bound {
        case .create(let deployment, _):
            try transaction.add([.create(deployment)], catalog, version)
            return StatementResult(.created(deployment.relation.kind))
        case .drop(let ids):
            try transaction.add([.drop(ids)], catalog, version)
            return StatementResult(.dropped(ids.map(catalog.limited(to: rights).name(of:))))
        case .change(let operations, let tag):
            try transaction.add(operations, catalog, version)
            return StatementResult(.session(tag), notice: operations.resyncNotice)
        case .insert(let plan):
            let (records, schema) = try Self.records(plan, catalog)
            try transaction.append(records, to: schema.topic)
            return Self.inserted(Verdict(records, tables: [schema], appendTime: WallClock.microseconds))
        case .action(let action):
            return try await platform.run(action, version, isInTransaction: !open.isImplicit || !transaction.isEmpty)
        case .query, .analyze:
            // Such a query would have to see the transaction's own changes, which do not exist before the COMMIT.
            guard transaction.isEmpty else {
                throw SessionError(
                    .statement, .featureNotSupported, "a query after a change in the same transaction is not supported",
                    hint: "COMMIT first. The query then sees the change.")
            }
            return try await execute(bound, catalog)
        case .nothing, .explain, .show: return try await execute(bound, catalog)
        }
    }

    func commit(_ ended: Transaction) async throws(SessionError) -> StatementResult {
        let transaction: TransactionWork = ended.work
        guard !transaction.isEmpty else { return StatementResult(.session("COMMIT")) }
        let rights: Rights? = try await platform.caller.rights()
        for (demands, catalog) in ended.needed {
            try await platform.caller.require(demands, rights, in: catalog, for: "commit")
        }
        var result = StatementResult(.session("COMMIT"))
        switch transaction.change {
        case .none: break
        case .catalog(let operations): try await platform.change(operations, after: transaction.version)
        case .append(let records, let topic):
            let receipt = try await platform.append(records, to: topic)
            seen = seen.merging(receipt.frontier)
            result.frontier = receipt.frontier
            // Each INSERT has told what else is wrong with its rows.
            let tables: [TableSchema] = await platform.coordinator.tables(of: topic)
            if tables.contains(where: { $0.lateTime != nil }) {
                result.notice = verdict(on: records, receipt, tables: tables).lateWarning
            }
        }
        return result
    }
}
