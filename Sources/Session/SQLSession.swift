internal import Actors
package import Coordination
internal import Dataflow
internal import Log
package import SQL

/// What all sessions of a node share.
package struct Sessions: Sendable {
    let coordinator: Coordinator
    let queries: QueryRoom
    package let use: RoleUse = RoleUse()

    /// Calls `measured` for each query that has ended.
    package init(_ coordinator: Coordinator, measured: @escaping @Sendable (QueryMeasure) -> Void = { _ in }) {
        self.coordinator = coordinator
        queries = QueryRoom(memory: coordinator.memory, measured: measured)
    }

    /// A session of the node itself, which may do everything.
    package func open(_ settings: SessionSettings = SessionSettings()) -> SQLSession { open(settings, for: .node) }

    package func open(_ settings: SessionSettings, for client: Client) -> SQLSession {
        SQLSession(self, settings, client)
    }

    /// The running queries of all sessions.
    package var running: [QueryLine] { queries.lines }

    /// Cancels a query. Returns false if no query with this number runs.
    package func cancel(query id: Int) -> Bool { queries.cancel(id) }
}

/// Runs one client's statements, one after the other. It knows no protocol.
package actor SQLSession {
    private let platform: Platform
    private let queries: QueryRoom
    private let use: RoleUse
    /// What the client could do when the running statement was bound. nil if no rule holds for it.
    private var rights: Rights?
    /// What the statements of the transaction have needed. COMMIT asks again.
    private var needed: [(demands: [Demand], catalog: Catalog)] = []
    package var settings: SessionSettings
    /// What this session has written and seen. Later reads are never older.
    private var seen = Frontier()
    /// The statement that is running.
    private var text = ""
    private var block = Block.none
    private var prepared: [String: String] = [:]

    private enum Block {
        case none
        case open(Transaction)
        /// A statement of the transaction was refused. Only COMMIT or ROLLBACK is accepted now.
        case failed
    }

    /// The most bytes of a text.
    package static let textBytesMax = 1 << 20
    /// The most prepared statements of a session.
    private static let preparedMax = 1000
    /// How often a change is tried again because another one came first.
    private static let conflictsMax = 20
    /// How long a query waits for the news that a name stands for another relation.
    private static let switchLimit: Duration = .seconds(5)

    init(_ shared: Sessions, _ settings: SessionSettings, _ client: Client) {
        platform = Platform(shared.coordinator, for: client)
        use = shared.use
        queries = shared.queries
        self.settings = settings
    }

    // MARK: Statements

    /// Cuts a text into statements, and puts the arguments in place of `$1` and so on. A statement runs when its result
    /// is asked for.
    package func statements(_ text: String, _ arguments: [String?] = []) async throws(SessionError) -> StatementResults
    {
        guard text.utf8.count <= Self.textBytesMax else {
            throw SessionError(
                .statement, .programLimitExceeded,
                "the text has \(text.utf8.count) bytes; the limit is \(Self.textBytesMax)")
        }
        let statements = try await compile(bytes: text.utf8.count) { () throws(SQLError) in
            try SQLCompiler.parse(text, arguments: arguments, own: Self.ownStatements)
        }
        return StatementResults(session: self, rest: statements[...])
    }

    /// Runs all statements of a text.
    @discardableResult
    package func execute(_ text: String) async throws(SessionError) -> [StatementResult] {
        var results: [StatementResult] = []
        var statements = try await statements(text)
        while let result = try await statements.next() { results.append(result) }
        return results
    }

    /// Answers a query that was built from values instead of SQL text.
    package func execute(_ query: RowQuery) async throws(SessionError) -> (result: StatementResult, rows: Rows) {
        let statement = try await compile(bytes: query.condition?.utf8.count) { () throws(SQLError) in
            try query.statement()
        }
        let results = try await execute([statement])
        guard let result = results.first, let rows = result.rows else { preconditionFailure("a query without rows") }
        return (result, rows)
    }

    /// Runs the first of the statements. CREATE statements that follow one another run together, so that they become
    /// active together.
    fileprivate func execute(_ statements: ArraySlice<ParsedStatement>) async throws(SessionError) -> [StatementResult]
    {
        guard let first = statements.first else { return [] }
        text = first.text
        if let command = first.command { return [try await execute(command)] }
        if let name = first.shownName, let setting = Setting.named(name), await platform.catalog().0[named: name] == nil
        {
            let column = ColumnSchema(name: setting.name, type: .text)
            return [StatementResult(.rows(Rows([column], [[.text(setting.text(settings))]]), of: .show))]
        }
        switch block {
        case .none: return try await executeAtOnce(statements, first)
        case .failed:
            throw SessionError(
                .statement, .inFailedSQLTransaction,
                "current transaction is aborted, commands ignored until end of transaction block")
        case .open(var transaction):
            do throws(SessionError) {
                let result = try await execute(first, in: &transaction)
                block = .open(transaction)
                return [result]
            } catch {
                block = .failed
                throw error
            }
        }
    }

    private func executeAtOnce(
        _ statements: ArraySlice<ParsedStatement>, _ first: ParsedStatement
    ) async throws(SessionError) -> [StatementResult] {
        if first.isQuery || first.isInsert { return [try await answer(first)] }
        for _ in 0..<Self.conflictsMax {
            let (catalog, version) = await platform.catalog()
            let bound = try await bind(first, catalog)
            do throws(SessionError) {
                switch bound {
                case .create(let deployment, _):
                    return try await create(deployment, statements.dropFirst(), catalog, version)
                case .drop(let ids):
                    try await platform.change([.drop(ids)], after: version)
                    return [StatementResult(.dropped(ids.map(catalog.limited(to: rights).name(of:))))]
                case .change(let operations, let tag):
                    try await platform.change(operations, after: version)
                    return [StatementResult(.session(tag), notice: operations.resyncNotice)]
                case .action(let action): return [try await platform.run(action, version, isInTransaction: false)]
                default: break
                }
            } catch {
                guard error.origin == .node(.conflict) else { throw error }
                continue
            }
            return [try await execute(bound, catalog)]
        }
        throw SessionError(
            CoordinationError(.conflict, "other changes came first \(Self.conflictsMax) times in a row; try again"))
    }

    /// Runs a query or an INSERT, with the names that have taken effect. If a relation goes between binding and reading, its name may stand for another one by then.
    private func answer(_ query: ParsedStatement) async throws(SessionError) -> StatementResult {
        let end: ContinuousClock.Instant = min(deadline, .now + Self.switchLimit)
        while true {
            let catalog: Catalog = await platform.catalogForQueries()
            let bound: BoundStatement = try await bind(query, catalog)
            do throws(SessionError) {
                return try await execute(bound, catalog)
            } catch {
                guard case .node = error.origin, case .query(_, let relations) = bound, .now < end else { throw error }
                let newest: Catalog = await platform.catalog().0
                let read: [RelationID] = relations.map { $0.ownerOfDeadLetters.map { RelationID($0) } ?? $0 }
                guard read.contains(where: { catalog[$0] != nil && newest[$0] == nil }) else { throw error }
                do { try await Task.sleep(for: .milliseconds(2)) } catch { throw .cancelled }
            }
        }
    }

    private func create(
        _ first: Deployment, _ others: ArraySlice<ParsedStatement>, _ catalog: Catalog, _ version: Int64
    ) async throws(SessionError) -> [StatementResult] {
        var catalog = catalog
        var deployments: [Deployment] = []
        var results: [StatementResult] = []
        func add(_ deployment: Deployment) {
            // Changing the catalog copies it, and only later statements need that.
            if !others.isEmpty { catalog.apply(deployment) }
            deployments.append(deployment)
            let notice = catalog.since(deployment.relation).map {
                "\"\(deployment.relation.name)\" begins with the records after \(TextFormat.string(.timestamp($0))) UTC; older ones were deleted"
            }
            results.append(
                StatementResult(.created(deployment.relation.kind), notice: notice ?? deployment.relation.sinkNotice))
        }
        add(first)
        others: for statement in others.prefix(while: { $0.command == nil }) {
            switch try await bind(statement, catalog) {
            case .create(let deployment, _): add(deployment)
            case .nothing(let notice): results.append(StatementResult(.skipped, notice: notice))
            default: break others
            }
        }
        try await platform.change(deployments.map(CatalogOperation.create), after: version)
        return results
    }

    private func execute(_ bound: BoundStatement, _ catalog: Catalog) async throws(SessionError) -> StatementResult {
        switch bound {
        case .create, .drop, .change, .action: preconditionFailure("changes and actions were taken before")
        case .nothing(let notice): return StatementResult(.skipped, notice: notice)
        case .insert(let plan): return try await insert(plan, catalog)
        case .query(let plan, let relations):
            let isLookUp =
                relations.count == 1 && catalog[relations[0]]?.isQueryable == true
                && plan.findsRow(in: relations[0], key: catalog[relations[0]]?.key ?? [])
            return try await query(plan, relations, isExplained: false, isLookUp: isLookUp).result
        case .explain(let lines): return Self.explanation(lines)
        case .analyze(let plan, let relations, let lines):
            let (answered, statistics) = try await query(plan, relations, isExplained: true)
            var result = Self.explanation(
                PlanText.lines(lines, statistics)
                    + (await platform.maintenance(of: relations, catalog.limited(to: rights))))
            result.epoch = answered.epoch
            result.frontier = answered.frontier
            result.stoppedTables = answered.stoppedTables
            return result
        case .show(let shown): return StatementResult(.rows(Rows(shown.columns, shown.rows), of: .show))
        }
    }

    private static func explanation(_ lines: [String]) -> StatementResult {
        let column = ColumnSchema(name: "QUERY PLAN", type: .text)
        return StatementResult(.rows(Rows([column], lines.map { [.text($0)] }), of: .explain))
    }

    // MARK: The session

    /// Whether a transaction has begun and not ended yet.
    package var isInTransaction: Bool {
        if case .none = block { return false }
        return true
    }

    private func execute(_ command: SessionCommand) async throws(SessionError) -> StatementResult {
        switch command {
        case .begin:
            guard !isInTransaction else {
                return StatementResult(.session("BEGIN"), notice: "there is already a transaction in progress")
            }
            (block, needed) = (.open(Transaction()), [])
            return StatementResult(.session("BEGIN"))
        case .commit: return try await commit()
        case .rollback:
            let notice = isInTransaction ? nil : "there is no transaction in progress"
            block = .none
            return StatementResult(.session("ROLLBACK"), notice: notice)
        case .set(let name, let text):
            guard let setting = Setting.named(name) else {
                throw SessionError(
                    .statement, .undefinedObject, "unrecognized configuration parameter \"\(name)\"",
                    hint: "The parameters are \(Setting.all.map(\.name).joined(separator: ", ")).")
            }
            guard setting.change(&settings, text) else {
                throw SessionError(
                    .statement, .invalidParameterValue, "invalid value for parameter \"\(name)\": \"\(text ?? "")\"",
                    hint: "The current value is \(setting.text(settings)).")
            }
            return StatementResult(.session(text == nil ? "RESET" : "SET"))
        case .resetAll:
            for setting in Setting.all { _ = setting.change(&settings, nil) }
            return StatementResult(.session("RESET"))
        case .prepare(let name, let text):
            guard prepared[name] == nil else {
                throw SessionError(
                    .statement, .duplicatePreparedStatement, "prepared statement \"\(name)\" already exists")
            }
            guard prepared.count < Self.preparedMax else {
                throw SessionError(
                    .statement, .programLimitExceeded,
                    "the session has \(Self.preparedMax) prepared statements already",
                    hint: "DEALLOCATE ALL removes them.")
            }
            prepared[name] = text
            return StatementResult(.session("PREPARE"))
        case .execute(let name, let arguments):
            guard let text = prepared[name] else { throw Self.notPrepared(name) }
            var statements = try await statements(text, arguments)
            guard let result = try await statements.next() else {
                preconditionFailure("a prepared text is a statement")
            }
            return result
        case .deallocate(let name):
            guard let name else {
                prepared = [:]
                return StatementResult(.session("DEALLOCATE ALL"))
            }
            guard prepared.removeValue(forKey: name) != nil else { throw Self.notPrepared(name) }
            return StatementResult(.session("DEALLOCATE"))
        }
    }

    private static func notPrepared(_ name: String) -> SessionError {
        SessionError(.statement, .invalidSQLStatementName, "prepared statement \"\(name)\" does not exist")
    }

    /// Binds a change of a transaction now, and makes it when the transaction ends.
    private func execute(
        _ statement: ParsedStatement, in transaction: inout Transaction
    ) async throws(SessionError) -> StatementResult {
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
        case .action(let action): return try await platform.run(action, version, isInTransaction: true)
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

    private func commit() async throws(SessionError) -> StatementResult {
        let ended = block
        block = .none
        guard case .open(let transaction) = ended else {
            if case .failed = ended { return StatementResult(.session("ROLLBACK")) }
            return StatementResult(.session("COMMIT"), notice: "there is no transaction in progress")
        }
        let rights: Rights? = try await platform.caller.rights()
        for (demands, catalog) in exchange(&needed, with: []) {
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

    // MARK: Rows

    /// Runs a query. The parts that look at rows one by one run where the rows are, unless the plan must show every
    /// operator.
    private func query(
        _ plan: QueryPlan, _ relations: [RelationID], isExplained: Bool, isLookUp: Bool = false
    ) async throws(SessionError) -> (result: StatementResult, statistics: [OperatorStatistics]) {
        let deadline = deadline
        let place: RoleUse.Share? = isLookUp ? nil : use.share(.queries, rights)
        defer { place?.release() }
        if let rights, let reason: String = place?.set(1) {
            let error: SessionError = SessionError(.overload, .tooManyConnections, reason + "; try again soon")
            throw await platform.caller.refused(error, rights, "query")
        }
        let query = queries.enter(
            text.isEmpty ? "the rows of " + relations.map(\.label).joined(separator: ", ") : text, before: deadline,
            within: use.share(.memory, rights))
        defer { queries.leave(query) }
        let read: ViewRead
        do throws(SessionError) {
            read = try await platform.read(
                relations, for: isExplained ? nil : plan, after: settings.after.merging(seen),
                needsClock: plan.readsClock, timeout: min(settings.waitLimit, deadline - .now),
                watched: isLookUp ? nil : query)
        } catch {
            throw error.origin == .node(.timeout) && .now >= deadline ? .late : error
        }
        if let failure = read.failure { throw SessionError(failure) }
        let answer = try await queries.run(query, read.query ?? plan.at(clock: read.clock), read.rows)
        seen = seen.merging(read.frontier)
        var result = StatementResult(.rows(answer.rows, of: .select))
        result.epoch = read.epoch
        result.frontier = read.frontier
        result.stoppedTables = read.stoppedTables
        result.limit(to: rights, reading: relations)
        return (result, answer.statistics)
    }

    private func insert(_ plan: InsertPlan, _ catalog: Catalog) async throws(SessionError) -> StatementResult {
        let (records, schema) = try Self.records(plan, catalog)
        let receipt = try await platform.append(records, to: schema.topic)
        seen = seen.merging(receipt.frontier)
        var result = Self.inserted(verdict(on: records, receipt, tables: [schema]))
        result.frontier = receipt.frontier
        return result
    }

    private static func records(
        _ plan: InsertPlan, _ catalog: Catalog
    ) throws(SessionError) -> (RecordSet, TableSchema) {
        guard let relation = catalog[plan.table], case .table(let schema) = relation.kind else {
            throw SessionError(.statement, .undefinedTable, "there is no table \"\(plan.table.label)\"")
        }
        return (Insertion.records(plan, schema), schema)
    }

    private func verdict(on records: RecordSet, _ receipt: AppendReceipt, tables: [TableSchema]) -> Verdict {
        var verdict = Verdict(records, tables: tables, appendTime: receipt.appendTime ?? WallClock.microseconds)
        verdict.add(verdict.outlook(platform.coordinator.lateForecast, receipt, [AppendRequest(count: records.count)]))
        return verdict
    }

    private static func inserted(_ verdict: Verdict) -> StatementResult {
        let counts = verdict.counts
        var result = StatementResult(.inserted(counts.accepted))
        result.notice = verdict.warning
        return result
    }

    // MARK: The compiler

    /// When a statement that begins now must end.
    private var deadline: ContinuousClock.Instant {
        let own = ContinuousClock.now + settings.statementLimit
        return settings.deadline.map { min($0, own) } ?? own
    }

    /// Every statement passes here, and is refused unless the client may run it now.
    private func bind(_ statement: ParsedStatement, _ catalog: Catalog) async throws(SessionError) -> BoundStatement {
        rights = try await platform.caller.rights()
        guard let rights else { return try await compile(statement, catalog) }
        let bound: BoundStatement
        do {
            bound = try await compile(statement, catalog.limited(to: rights))
        } catch {
            guard error.code == .insufficientPrivilege else { throw error }
            let action: String = statement.isQuery ? "query" : statement.isInsert ? "insert" : "statement"
            throw await platform.caller.refused(error, rights, action)
        }
        let (permitted, demands): (BoundStatement, [Demand]) = try await platform.caller.permit(bound, rights, catalog)
        if isInTransaction, !demands.isEmpty, demands != needed.last?.demands { needed.append((demands, catalog)) }
        return permitted
    }

    private func compile(_ statement: ParsedStatement, _ catalog: Catalog) async throws(SessionError) -> BoundStatement
    {
        let connectors = platform.coordinator.connectors.descriptions
        return try await compile(bytes: statement.isPlain ? nil : statement.text.utf8.count) { () throws(SQLError) in
            try SQLCompiler.bind(
                statement, catalog: catalog, connectors: connectors,
                clock: WallClock.microseconds)
        }
    }

    /// Compiles a text of this size on one of the compiler's threads, until the statement's time is over. Without a
    /// text, it compiles at once.
    private func compile<Value: Sendable>(
        bytes: Int?, _ body: @escaping @Sendable () throws(SQLError) -> Value
    ) async throws(SessionError) -> Value {
        guard let bytes else {
            do throws(SQLError) { return try body() } catch { throw SessionError(error) }
        }
        let deadline = deadline
        let result = await withTaskGroup(of: Result<Value, SessionError>.self) { group in
            group.addTask {
                do throws(SQLError) {
                    return .success(try await SQLCompiler.inBackground(bytes: bytes, body))
                } catch {
                    return .failure(error.code == .queryCanceled ? .cancelled : SessionError(error))
                }
            }
            group.addTask {
                do {
                    try await Task.sleep(until: deadline)
                } catch { return .failure(.cancelled) }
                return .failure(.late)
            }
            defer { group.cancelAll() }
            return await group.next() ?? .failure(.cancelled)
        }
        return try result.get()
    }
}

/// The results of a text's statements, in order. A statement runs when its result is asked for.
package struct StatementResults: AsyncSequence, AsyncIteratorProtocol {
    fileprivate let session: SQLSession
    fileprivate var rest: ArraySlice<ParsedStatement>
    private var ready: ArraySlice<StatementResult> = []

    fileprivate init(session: SQLSession, rest: ArraySlice<ParsedStatement>) {
        self.session = session
        self.rest = rest
    }

    /// Whether the text had no statement, or all results were taken.
    package var isEmpty: Bool { rest.isEmpty && ready.isEmpty }

    package func makeAsyncIterator() -> StatementResults { self }

    package mutating func next() async throws(SessionError) -> StatementResult? {
        try await next(isolation: #isolation)
    }

    package mutating func next(
        isolation actor: isolated (any Actor)?
    ) async throws(SessionError) -> StatementResult? {
        if ready.isEmpty {
            ready = try await session.execute(rest)[...]
            rest = rest.dropFirst(ready.count)
        }
        return ready.popFirst()
    }
}
