internal import Coordination
internal import Dataflow
internal import Log
internal import Releases
internal import SQL
internal import Session

/// The forms of ALTER TABLE that PostgreSQL's grammar reads. It must be tried after our own.
struct AlterTable: RowCheckingStatement {
    static let form: String = "ALTER TABLE [IF EXISTS] name {ADD constraint | DROP CONSTRAINT name}, …"
    private let alteration: TableAlteration

    init(_ parser: inout StatementParser) throws(Failure) { alteration = try TableAlteration(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        guard let copy: KeyedCopy = try alteration.keyedCopy(binder) else { return try alteration.bind(binder) }
        return .action("ALTER TABLE … ADD PRIMARY KEY", needs: [.own(copy.table.id)]) { try await copy.run($0) }
    }
}

extension KeyedCopy {
    /// The table stays as it is until the copy is whole, so a failure at any step loses nothing.
    fileprivate func run(_ context: Action.Context) async throws(SessionError) -> StatementResult {
        let access: Access = try context.policy.access
        let hasFinerGrants: Bool = access.roleNames.contains { name in
            access[role: name]?.grants.contains { $0.isFiner && $0.object == table.id.rawValue } == true
        }
        let security: RowSecurity? = access.rowSecurity?[table.id.rawValue]
        guard !hasFinerGrants, security?.isEnabled != true, security?.policies.isEmpty != false else {
            throw SessionError(
                .statement, .featureNotSupported,
                "ADD PRIMARY KEY copies \"\(table.name)\", and cannot copy its policies, grant options and rights on columns",
                hint: "Remove them first, and add them again afterwards.")
        }
        var settings: SessionSettings = SessionSettings()
        settings.statementLimit = .seconds(86_400)
        let session: SQLSession = context.sessions.open(settings, for: context.caller.client)
        let own: String = SQLText.typed(table)
        let grants: [String] = try context.policy.grantStatements(of: table, on: name)
        let owner: String = SQLText.identifier(table.owner ?? Access.admin)
        func hasRow(where condition: String) async throws(SessionError) -> Bool {
            try await session.execute("SELECT 1 WHERE \(condition)").first?.rows?.count == 1
        }
        var numbers: [Int: Int64] = [:]
        for (place, column) in table.columns.enumerated() where column.identity != nil {
            numbers[place] = try await session.draw(NumberDraw(table: table.id, column: column.name, span: 0))
        }
        let end: Frontier
        do throws(SessionError) {
            try await session.execute(create)
            try await noteOrigin(context.services)
            let written: [StatementResult] = try await session.execute(
                "INSERT INTO \(name) OVERRIDING SYSTEM VALUE SELECT * FROM \(own)")
            guard case .inserted(let count)? = written.first?.effect else { preconditionFailure("an INSERT inserts") }
            end = try await self.end(context.services)
            if let schema: TableSchema = table.schema { try await context.services.catchUp(beforeAmending: schema) }
            // A row has replaced another one that has its key.
            if try await hasRow(where: "(SELECT count(*) FROM \(name)) <> \(count)") {
                throw SessionError(
                    .execution, .uniqueViolation,
                    "could not create the primary key: \"\(table.name)\" has several rows with the same key")
            }
            if try await hasRow(where: "(SELECT count(*) FROM \(own)) <> \(count)") {
                throw SessionError(
                    .execution, .serializationFailure, "rows were added to \"\(table.name)\" while it got its key",
                    hint: "Stop its writers, and try again.")
            }
            if let release {
                try await session.execute("DROP TABLE \(name)")
                _ = try await context.rebuild(release)
            } else {
                // The copy gets these first, so that no crash can leave the table without them.
                try await session.execute(grants.joined(separator: "; "))
                if let copy: Relation = await context.services.catalog().0.ordered.last(where: {
                    $0.schema?.topic == topic
                }) {
                    for (place, next) in numbers {
                        try await session.setNumber(of: place, in: copy, to: next, isUsed: false)
                    }
                }
                try await session.execute("BEGIN; \(exchange); ALTER TABLE \(own) OWNER TO \(owner); COMMIT")
            }
        } catch {
            var failure: SessionError = error
            failure.position = nil
            // A task of its own, because this one may have been cancelled.
            let tidying: Task<Void, any Error> = Task {
                try await session.execute("ROLLBACK; DROP TABLE IF EXISTS \(name)")
            }
            if case .failure = await tidying.result { failure.hint = "Drop the unfinished copy \(name)." }
            throw failure
        }
        if let keyed: Relation = await context.services.catalog().0[named: table.name] {
            for (place, next) in numbers {
                let later: Int64? = try await session.draw(
                    NumberDraw(table: table.id, column: table.columns[place].name, span: 0))
                try await session.setNumber(of: place, in: keyed, to: later ?? next, isUsed: false)
            }
        }
        if release != nil { try await copyRows(behind: end, session, context.services) }
        return StatementResult(
            .session("ALTER TABLE"),
            notice: "the rows of \"\(table.name)\" were copied to the new topic \"\(topic)\"; pushes must go there now")
    }

    /// Rows may have come while the views were built. The former version still has them.
    private func copyRows(behind copied: Frontier, _ session: SQLSession, _ services: CorrectionServices)
        async throws(SessionError)
    {
        let last: Frontier = try await end(services)
        guard !copied.covers(last), let schema: TableSchema = table.schema else { return }
        let ranges: String = last.offsets.map { "_partition = \($0.key.partition) AND _offset >= \(copied[$0.key])" }
            .joined(separator: " OR ")
        do throws(SessionError) {
            try await services.catchUp(beforeAmending: schema)
            guard let former: Relation = await services.catalog().0[table.id] else {
                throw SQLSession.concurrent("its former version was dropped")
            }
            try await session.execute(
                "SET duplicate_keys = error; INSERT INTO \(SQLText.typed(table)) OVERRIDING SYSTEM VALUE SELECT * FROM \(SQLText.typed(former)) WHERE \(ranges)"
            )
        } catch {
            throw SessionError(
                .execution, .objectInUse,
                "\"\(table.name)\" has its key, but lacks the rows that were written meanwhile: \(error.message)",
                hint: "They are in topic \"\(schema.topic)\". Create a table over it, and copy them.")
        }
    }

    private func end(_ services: CorrectionServices) async throws(SessionError) -> Frontier {
        guard let schema: TableSchema = table.schema else { return Frontier() }
        do throws(CoordinationError) { return try await services.end(of: schema) } catch {
            throw SessionError(error)
        }
    }

    /// The old topic keeps its records, so an erasure must know it.
    private func noteOrigin(_ services: CorrectionServices) async throws(SessionError) {
        var origin: Amendment = Amendment(.copy, time: WallClock.microseconds)
        origin.topic = table.schema?.topic
        while true {
            do throws(CoordinationError) {
                try await services.readControlLog()
                let catalog: Catalog = await services.catalog().0
                guard let copy: Relation = catalog.ordered.last(where: { $0.schema?.topic == topic }) else { return }
                return try await services.dismiss(origin, of: copy)
            } catch {
                guard error.code == .conflict else { throw SessionError(error) }
            }
        }
    }
}

extension Policy {
    fileprivate func grantStatements(of relation: Relation, on copy: String) -> [String] {
        access.roleNames.flatMap { role in
            Right.ofRows.filter {
                access[role: role]?.grants.contains(Grant($0, on: relation.id.rawValue)) == true
            }
            .map { "GRANT \($0.rawValue) ON TABLE \(copy) TO \(SQLText.identifier(role))" }
        }
    }
}
