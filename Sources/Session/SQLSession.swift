internal import Actors
package import Coordination
internal import Dataflow
package import Log
package import SQL

// The entry to the module: `SQLSession` runs one client's SQL, whatever the protocol, and `Sessions` opens a node's
// sessions and holds what they share. The files named SQLSession+… add the different kinds of statements.

/// Opens the sessions of a node, and holds the services and caches that all of them share.
package struct Sessions: Sendable {
    let runtime: NodeRuntime
    package let system: any SystemSchemas
    package let features: Features
    let queries: QueryScheduler
    let live: LiveQueries
    package let statistics = StatisticsCache()
    package let plans = SharedPlans()
    package let stop = NodeStop()
    package let use: RoleUse = RoleUse()
    package let connected: OpenSessions = OpenSessions()

    /// Calls `measured` for each query that has ended.
    package init(
        _ runtime: NodeRuntime, system: any SystemSchemas, features: Features,
        measured: @escaping @Sendable (QueryMeasure) -> Void = { _ in }
    ) {
        self.runtime = runtime
        self.system = system
        self.features = features
        queries = QueryScheduler(memory: runtime.memory, measured: measured)
        live = LiveQueries(runtime)
    }

    /// All services of the node. Each feature narrows them to those that it needs, in one place. Tests/Tidy enforces
    /// that.
    package var allServices: any NodeServices { runtime }

    /// A session of the node itself, which may do everything.
    package func open(_ settings: SessionSettings = SessionSettings()) -> SQLSession { open(settings, for: .node) }

    package func open(_ settings: SessionSettings, for client: Client) -> SQLSession {
        SQLSession(self, settings, client)
    }

    /// A session of a client's connection. It runs on that connection's `executor`, so a statement changes no thread.
    package func open(
        _ settings: SessionSettings, for client: Client, as connection: OpenSession, on executor: any SerialExecutor
    ) -> SQLSession {
        SQLSession(self, settings, client, connection, executor)
    }

    /// The running queries of all sessions.
    package var running: [QueryLine] { queries.lines }

    /// Cancels a query. Returns false if no query with this number runs.
    package func cancel(query id: Int) -> Bool { queries.cancel(id) }
}

/// Runs one client's SQL statements, one after the other, and holds the client's settings, prepared statements and open
/// transaction.
///
/// A session knows no protocol. The code for PostgreSQL's protocol or for HTTP opens one from ``Sessions``, passes it a
/// text, and turns each ``StatementResult`` or ``SessionError`` into its own messages. The session parses and binds
/// each statement with the client's present rights, and acts on the node through its ``SessionBackend``.
///
/// A session remembers what it has written and read, and its later reads are never older. A statement that fails inside
/// a transaction fails that transaction.
package actor SQLSession {
    package let backend: SessionBackend
    /// See ``NodeRuntime/ageOfRows``.
    package nonisolated var ageOfRows: Duration? { backend.runtime.ageOfRows }
    package let queries: QueryScheduler
    package let use: RoleUse
    /// All sessions of the node that have a connection.
    let connected: OpenSessions
    /// This session's entry in ``connected``. It is nil over HTTP, and for the node's own work.
    let connection: OpenSession?
    /// Keeps the executor alive.
    private let executorOwner: any Sendable
    package nonisolated let unownedExecutor: UnownedSerialExecutor
    /// The client's rights when the running statement was bound, or nil if nothing restricts the client.
    package internal(set) var rights: Rights?
    package var settings: SessionSettings {
        didSet { backend.caller.follow(settings.facts) }
    }
    /// The frontier of all that this session has written and seen. Later reads are never older.
    package var seen = Frontier()
    /// The statement that is running.
    package internal(set) var text = ""
    var transaction: Transaction?
    /// When the running statement began, or nil if that time is the transaction's `now()`.
    var statementClock: Int64?
    var temporaryStore: TemporaryStore = TemporaryStore()
    /// The `COPY … FROM` that is under way.
    var copying: RunningCopy?
    /// The changes that calls of `set_config` have asked for in the running query.
    var configured: SettingChanges?
    /// The subscriptions of the session's `LISTEN` statements, by channel.
    var channels: [String: Listening] = [:]
    package var channelNames: [String] { channels.keys.sorted() }
    var drawn: DrawnNumbers = DrawnNumbers()
    /// The advisory lock calls of the running query, or nil if the query cannot use advisory locks.
    var lockCalls: LockCalls?
    var advisoryLocks: [String: AdvisoryLock] = [:]
    /// Whether a statement outside of a transaction begins an implicit one.
    var beginsImplicitly: Bool = false
    var prepared: Preparations = Preparations()
    var history: SettingsHistory

    /// The most bytes of a text.
    package static let textBytesMax = 1 << 20
    /// How often a change is tried again because another one came first.
    static let conflictsMax = 20
    /// How long a query waits for the news that a name stands for another relation.
    static let switchLimit: Duration = .seconds(5)

    init(
        _ shared: Sessions, _ settings: SessionSettings, _ client: Client, _ connection: OpenSession? = nil,
        _ executor: (any SerialExecutor)? = nil
    ) {
        if let executor {
            (executorOwner, unownedExecutor) = (executor, executor.asUnownedSerialExecutor())
        } else {
            let own: SessionExecutor = SessionExecutor()
            (executorOwner, unownedExecutor) = (own, own.unownedExecutor)
        }
        (connected, self.connection) = (shared.connected, connection)
        backend = SessionBackend(shared, for: client, on: connection)
        use = shared.use
        queries = shared.queries
        var first: SessionSettings = settings
        first.facts = client.session
        self.settings = first
        history = SettingsHistory(initial: first)
    }

    // MARK: Statements

    /// Cuts a text into statements, and puts the arguments in place of `$1` and so on. A statement runs when its result
    /// is asked for.
    package func statements(_ text: String, _ arguments: [String?]? = []) async throws(SessionError) -> StatementResults
    {
        guard text.utf8.count <= Self.textBytesMax else {
            throw SessionError(
                .statement, .programLimitExceeded,
                "the text has \(text.utf8.count) bytes; the limit is \(Self.textBytesMax)")
        }
        if text.utf8.count <= 100, let known: ParsedStatement = prepared.commands[text] {
            return StatementResults(session: self, rest: [known])
        }
        let own: [any CustomStatement.Type] = backend.sessions.features.statements
        let statements = try await compile(bytes: text.utf8.count) { () throws(SQLError) in
            try SQLCompiler.parse(text, arguments: arguments, own: own)
        }
        try admitTransfers(statements)
        prepared.note(statements, of: text)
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
    func execute(_ statements: ArraySlice<ParsedStatement>) async throws(SessionError) -> [StatementResult] {
        guard let first = statements.first else { return [] }
        try admit(first.command)
        do throws(SessionError) {
            var results: [StatementResult] = try await execute(statements, first)
            for place in results.indices { results[place].zone = settings.style.zone }
            return results
        } catch {
            failTransaction()
            throw error
        }
    }

    private func execute(
        _ statements: ArraySlice<ParsedStatement>, _ first: ParsedStatement
    ) async throws(SessionError) -> [StatementResult] {
        text = first.text
        if let command = first.command { return [try await execute(command)] }
        if let (name, arguments) = first.explainedCall {
            return [try await execute(named: name, arguments, explainedBy: first)]
        }
        if let name: String = first.shownName, let shown: StatementResult = await show(setting: name) { return [shown] }
        if settings.asOf != nil, first.words(1) == ["subscribe"] { try refuseInThePast("SUBSCRIBE") }
        guard let transaction else {
            // Only a transaction reads temporary tables, and keeps writers out while it checks a new constraint.
            let checksRows: Bool =
                first.own is any RowCheckingStatement || first.own != nil && first.words(2) == ["create", "unique"]
            if checksRows || first.createsTemporary || !temporary.isEmpty { return [try await writeAtOnce(first)] }
            let together: ArraySlice<ParsedStatement> =
                first.isQuery || first.isWrite ? statements : statements.prefix { !$0.createsTemporary }
            return try await executeAtOnce(together, first)
        }
        return [try await execute(first, in: transaction)]
    }

    func execute(_ bound: BoundStatement, _ catalog: Catalog) async throws(SessionError) -> StatementResult {
        switch bound {
        case .create, .drop, .change, .write, .action: preconditionFailure("changes and actions were taken before")
        case .nothing(let notice): return StatementResult(.skipped, notice: notice)
        case .query(let plan, let relations):
            let isLookUp =
                relations.count == 1 && catalog[relations[0]]?.hasShards == true
                && plan.findsRow(in: relations[0], key: catalog[relations[0]]?.key ?? [])
            let own: [RelationID: UncommittedRows] = try await prepare(toRead: relations, for: plan)
            if plan.readsSystem == true, relations.isEmpty { return try await queryThatMayLock(plan) }
            return try await query(
                plan, relations, isExplained: false, isLookUp: isLookUp, own: own, checking: (.shown, catalog)
            ).result
        case .explain(let lines): return Self.explanation(lines)
        case .analyze(let plan, let relations, let lines):
            let own: [RelationID: UncommittedRows] = try await prepare(toRead: relations, for: plan)
            let (answered, statistics) = try await query(plan, relations, isExplained: true, own: own)
            var result = Self.explanation(
                lines.options.rows(
                    PlanText.lines(lines.lines, statistics)
                        + (await backend.maintenance(of: relations, catalog, rights))))
            result.epoch = answered.epoch
            result.frontier = answered.frontier
            result.stoppedTables = answered.stoppedTables
            result.loadingTables = answered.loadingTables
            return result
        case .show(let shown): return StatementResult(.rows(Rows(shown.columns, shown.rows), of: .show))
        }
    }

    static func explanation(_ lines: [String]) -> StatementResult {
        let column = ColumnSchema(name: "QUERY PLAN", type: .text)
        return StatementResult(.rows(Rows([column], lines.map { [.text($0)] }), of: .explain))
    }
}
