internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// ADD PRIMARY KEY. The table stays as it is until the copy is whole, so a failure at any step loses nothing.
struct KeyJob: StoredJob {
    enum Stage: Codable {
        /// `spoilt` are the names of copies that were cut off. A former driver may still write to them, so none is used again.
        case copying(spoilt: [String])
        /// The copy has the rows below the frontier `end`. `numbers` are the next ones of serial columns, by place.
        case exchanging(end: String, numbers: [Int: Int64])
    }

    static let kind: String = "primary key"
    private static let triesMax: Int = 10

    /// The version without the key.
    let table: TableSchema
    var copy: KeyedCopy
    var stage: Stage = .copying(spoilt: [])

    var activity: String {
        if case .copying = stage {
            "the rows of \"\(table.name)\" are being copied"
        } else {
            "\"\(table.name)\" is getting its copy"
        }
    }

    func step(_ context: Action.Context, isCancelled: Bool) async throws(SessionError) -> KeyJob? {
        var settings = SessionSettings()
        settings.statementLimit = .seconds(86_400)
        let session: SQLSession = context.sessions.open(settings)
        do {
            switch stage {
            case .copying(let spoilt):
                for name in spoilt { try await session.execute("DROP TABLE IF EXISTS \(name)") }
                guard !isCancelled else { throw SessionError.cancelled }
                return try await copyRows(after: spoilt, session, context)
            case .exchanging(let token, let numbers):
                let end = Frontier(token: token) ?? Frontier()
                guard let keyed: Relation = try await exchange(end, numbers, isCancelled: isCancelled, session, context)
                else {
                    return self
                }
                try await set(numbers, of: keyed, session)
                try await copyLateRows(behind: end, into: keyed, session, context.services)
                return nil
            }
        } catch {
            var failure: SessionError = (error as? SQLError).map { SessionError($0) } ?? SessionError(any: error)
            failure.message.replace(copy.name, with: table.name)
            let isOver: Bool = failure.isFinal || isCancelled && failure.code == .queryCanceled
            // A task of its own, because this one may have been cancelled.
            _ = await Task { try await session.execute("ROLLBACK") }.result
            if isOver, !Task.isCancelled { try await session.execute("DROP TABLE IF EXISTS \(copy.name)") }
            throw failure
        }
    }

    private func serving(in catalog: Catalog) throws(SessionError) -> Relation {
        guard let own: Relation = catalog.entry(table.id) else { throw refusal("\"\(table.name)\" was changed") }
        return own
    }

    private func refusal(_ cause: String) -> SessionError {
        SessionError(
            .execution, .serializationFailure, "\(cause) while it got its key", hint: "Stop its writers, and try again."
        )
    }

    private var lateRows: SessionError { refusal("rows were added to \"\(table.name)\"") }

    // MARK: Copying

    /// What follows the target of an `INSERT`. The copy computes its generated columns.
    private static func rows(of table: Relation) -> String {
        let list: String = (table.schema?.columns ?? table.columns).filter { $0.generated == nil }.map {
            SQLText.typed($0.name)
        }.joined(separator: ", ")
        return "(\(list)) OVERRIDING SYSTEM VALUE SELECT \(list) FROM \(SQLText.typed(table))"
    }

    private func copyRows(after spoilt: [String], _ session: SQLSession, _ context: Action.Context) async throws
        -> KeyJob
    {
        let catalog: Catalog = await context.services.catalog().0
        let old: Relation = try serving(in: catalog)
        var next: KeyJob = self
        if catalog.servingTable(of: copy.topic) != nil {
            guard spoilt.count + 1 < Self.triesMax else { throw refusal("nodes failed \(Self.triesMax) times") }
            next.copy = KeyedCopy(of: old, clause: copy.clause, catalog)
            next.stage = .copying(spoilt: spoilt + [copy.name])
            return next
        }
        // The node owns the copy. Its default privileges must not open the rows to anybody.
        let defaults: Set<DefaultGrant> = try await context.services.policy().access.defaults?.grants ?? []
        let revoking: [String] = Set(defaults.filter { $0.owner == Access.admin }.map(\.grantee)).map {
            "REVOKE ALL ON TABLE \(copy.name) FROM \(SQLText.identifier($0))"
        }
        let creating: String = try copy.create(old, catalog)
        try await session.execute(
            revoking.isEmpty ? creating : (["BEGIN", creating] + revoking + ["COMMIT"]).joined(separator: "; "))
        try await noteOrigin(context.services)
        let own: String = SQLText.typed(old)
        let written: [StatementResult]
        do throws(SessionError) {
            written = try await session.execute("INSERT INTO \(copy.name) \(Self.rows(of: old))")
        } catch {
            guard error.code == .uniqueViolation else { throw error }
            throw SessionError(
                .execution, .uniqueViolation,
                "could not create the primary key: \"\(old.name)\" has several rows with the same key")
        }
        guard case .inserted(let count)? = written.first?.effect else { preconditionFailure("an INSERT inserts") }
        let end: Frontier = try await context.services.end(of: table)
        try await context.services.catchUp(beforeAmending: table)
        let grown: [StatementResult] = try await session.execute("SELECT 1 FROM \(own) HAVING count(*) <> \(count)")
        if grown.first?.rows?.count == 1 { throw lateRows }
        var numbers: [Int: Int64] = [:]
        for place in table.columns.indices where table.columns[place].identity != nil {
            numbers[place] = try await Self.nextNumber(of: place, in: table, session)
        }
        next.stage = .exchanging(end: end.token, numbers: numbers)
        return next
    }

    /// The old topic keeps its records, so an erasure must know it.
    private func noteOrigin(_ services: CorrectionServices) async throws(CoordinationError) {
        var origin = Amendment(.copy, time: WallClock.microseconds)
        origin.topic = table.topic
        while true {
            do throws(CoordinationError) {
                try await services.readControlLog()
                guard let new: Relation = await services.catalog().0.servingTable(of: copy.topic) else { return }
                return try await services.dismiss(origin, of: new)
            } catch {
                guard error.code == .conflict else { throw error }
            }
        }
    }

    // MARK: Exchanging

    /// Returns the table with its key. nil while a release of the table runs, as an earlier try may have begun one.
    private func exchange(
        _ end: Frontier, _ numbers: [Int: Int64], isCancelled: Bool, _ session: SQLSession, _ context: Action.Context
    ) async throws -> Relation? {
        let catalog: Catalog = await context.services.catalog().0
        let made: Relation? = catalog.servingTable(of: copy.topic)
        if let made, SQLText.typed(made.localName, in: made.schemaName) != copy.name { return made }
        guard !catalog.releases.open.contains(where: { $0.isRunning && $0.ids.contains(table.id) }) else { return nil }
        guard !isCancelled else { throw SessionError.cancelled }
        let old: Relation = try serving(in: catalog)
        let policy: Policy = try await context.services.policy()
        try policy.checkCopies(old)
        if let made, let statements: String = copy.exchange(old, catalog) {
            // The copy gets these first, so that no crash can leave the table without them.
            try await session.execute(policy.grants(of: old, on: copy.name).joined(separator: "; "))
            try await set(numbers, of: made, session)
            let owner: String = SQLText.identifier(old.owner ?? Access.admin)
            try await holdingWriters(context.services) { last in
                // No former version would keep them.
                guard end.covers(last) else { throw lateRows }
                try await session.execute(
                    "BEGIN; \(statements); ALTER TABLE \(SQLText.typed(old)) OWNER TO \(owner); COMMIT")
            }
        } else {
            try await session.execute("DROP TABLE IF EXISTS \(copy.name)")
            _ = try await context.drafts.rebuild(try copy.release(old, catalog), context)
        }
        return await context.services.catalog().0.servingTable(of: copy.topic)
    }

    /// Runs `body` while neither statements nor pushes can write the old topic. It gets a frontier that covers all their rows.
    private func holdingWriters<Value>(
        _ services: CorrectionServices, _ body: (Frontier) async throws -> Value
    ) async throws -> Value {
        let turn: TableTurn = services.makeTurn()
        defer { turn.releasePushes() }
        guard case .taken(let committed) = try await turn.take(table.topic, waits: true, until: .now + .seconds(60))
        else { throw refusal("a transaction kept \"\(table.name)\" locked") }
        let (pushed, isComplete) = await turn.holdPushes(to: [table.topic])
        guard isComplete else { throw CoordinationError(.notReady, "a node does not answer") }
        let value: Value = try await body(committed.merging(pushed).merging(try await services.end(of: table)))
        await turn.release()
        return value
    }

    private static func nextNumber(of place: Int, in table: TableSchema, _ session: SQLSession) async throws -> Int64? {
        try await session.draw(NumberDraw(table: table.id, column: table.columns[place].name, span: 0).first(of: table))
    }

    /// A counter never goes back, although either table may have given numbers since.
    private func set(_ numbers: [Int: Int64], of keyed: Relation, _ session: SQLSession) async throws {
        guard let schema: TableSchema = keyed.schema else { return }
        for (place, stored) in numbers {
            let own: Int64? = try await Self.nextNumber(of: place, in: schema, session)
            let all: [Int64] = [stored, own, try await Self.nextNumber(of: place, in: table, session)].compactMap(
                \.self)
            let next: Int64? = table.columns[place].identity?.step ?? 1 > 0 ? all.max() : all.min()
            if let next, next != own { try await session.setNumber(of: place, in: keyed, to: next, isUsed: false) }
        }
    }

    /// Rows may have come while the views were built. The former version still has them.
    private func copyLateRows(
        behind copied: Frontier, into keyed: Relation, _ session: SQLSession, _ services: CorrectionServices
    )
        async throws
    {
        // A node that knows of the switch refuses pushes to the old topic, so nothing comes behind this end.
        try await session.awaitCatalogOnAllNodes()
        let last: Frontier = try await holdingWriters(services) { $0 }
        guard !copied.covers(last) else { return }
        let ranges: String = last.offsets.map { "_partition = \($0.key.partition) AND _offset >= \(copied[$0.key])" }
            .joined(separator: " OR ")
        do throws(SessionError) {
            try await services.catchUp(beforeAmending: table)
            guard let former: Relation = await services.catalog().0[table.id] else {
                throw SessionError(.execution, .undefinedTable, "its former version was dropped")
            }
            // An earlier try may have copied some.
            let row: String = "ROW(\(table.columns.map { SQLText.typed($0.name) }.joined(separator: ", ")))::text"
            try await session.execute(
                """
                INSERT INTO \(SQLText.typed(keyed)) \
                \(Self.rows(of: former)) WHERE (\(ranges)) AND \(row) NOT IN (SELECT \(row) FROM \(SQLText.typed(keyed)))
                """)
        } catch {
            guard error.isFinal else { throw error }
            throw SessionError(
                .execution, .objectInUse,
                "\"\(keyed.name)\" has its key, but lacks the rows that were written meanwhile: \(error.message)",
                hint: "They are in topic \"\(table.topic)\". Create a table over it, and copy them.")
        }
    }
}

extension Policy {
    func checkCopies(_ table: Relation) throws(SessionError) {
        let hasFinerGrants: Bool = access.roleNames.contains { name in
            access[role: name]?.grants.contains { $0.isFiner && $0.object == table.id.rawValue } == true
        }
        let security: RowSecurity? = access.rowSecurity?[table.id.rawValue]
        guard hasFinerGrants || security?.isEnabled == true || security?.policies.isEmpty == false else { return }
        throw SessionError(
            .statement, .featureNotSupported,
            "ADD PRIMARY KEY copies \"\(table.name)\", and cannot copy its policies, grant options and rights on columns",
            hint:
                "Revoke the grants on it, so that nobody sees hidden rows. Then remove these, and add all again afterwards."
        )
    }

    fileprivate func grants(of relation: Relation, on copy: String) -> [String] {
        access.roleNames.flatMap { role in
            (Right.ofRows + [.history]).filter {
                access[role: role]?.grants.contains(Grant($0, on: relation.id.rawValue)) == true
            }
            .map { "GRANT \($0.rawValue) ON TABLE \(copy) TO \(SQLText.identifier(role))" }
        }
    }
}
