package import Coordination
package import Dataflow
package import Log
internal import SQL

/// A query with all its arguments, planned for one client. It needs no session, so it can be kept and run again.
/// Subscriptions need that: they run the same query each time that its inputs change. Each run also returns *probes*,
/// which describe the rows that it has read, so that the caller can tell which later changes require another run.
///
/// The query has the rights, policies and definitions of the moment at which it was made. Call ``isCurrent(among:)``
/// before each run, and prepare the query again if the answer is false.
package struct PreparedQuery: Sendable {
    /// Queries with equal identities give equal rows at equal epochs and times, whoever has made them.
    package struct Identity: Hashable, Sendable {
        let plan: QueryPlan
    }

    /// What one run has found and read.
    package struct Run: Sendable {
        /// The rows in the query's order, each with the weight 1.
        package var rows: [Delta]
        package var epoch: Epoch
        /// See ``StatementResult/frontier``.
        package var frontier: Frontier?
        /// Describes what the run has read, including what the sub-queries of policies have read.
        package var probes: [ShardProbe]
        package var notice: String?
        /// See ``StatementResult/stoppedTables``.
        package var stoppedTables: [String] = []
    }

    package let identity: Identity
    package let columns: [ColumnSchema]
    /// All relations that the query may read, including those that its policies read.
    package let relations: [RelationID]
    /// Whether its rows may change with the time alone.
    package let readsClock: Bool
    /// Whether the query reads the node's own state or calls a volatile function. If so, no probe tells when its rows
    /// change.
    package let isUnsteady: Bool
    fileprivate let text: String
    fileprivate let client: Client
    fileprivate let settings: SessionSettings
    fileprivate let rights: Rights?
    fileprivate let catalog: Catalog

    /// The plan, with all arguments in their places.
    var plan: QueryPlan { identity.plan }

    /// Returns a query with the same client and rights, but with another plan over some of the same relations, such as
    /// a part of this query's plan.
    func replacing(_ plan: QueryPlan, relations: [RelationID]) -> PreparedQuery {
        PreparedQuery(
            identity: Identity(plan: plan), columns: plan.columns, relations: relations, readsClock: plan.readsClock,
            isUnsteady: isUnsteady, text: text, client: client, settings: settings, rights: rights, catalog: catalog)
    }

    /// Returns a copy of the query for a later catalog. The caller must know that the query means the same in that
    /// catalog.
    func under(_ later: Catalog) -> PreparedQuery {
        PreparedQuery(
            identity: identity, columns: columns, relations: relations, readsClock: readsClock, isUnsteady: isUnsteady,
            text: text, client: client, settings: settings, rights: rights, catalog: later)
    }

    /// Whether the client's rights and the definitions are still those that it was made with.
    package func isCurrent(among sessions: Sessions) async -> Bool {
        guard Caller(client, sessions.runtime).stillHas(rights) else { return false }
        return Catalog(await sessions.runtime.currentCatalog()) == catalog
    }

    /// Runs the query at a pinned epoch, or else at the newest epoch that covers `after`. The run does not count
    /// against the limit on a role's queries.
    ///
    /// - Parameter clock: the value of `now()`, in microseconds since 1970.
    package func run(
        among sessions: Sessions, at pin: PinnedEpoch? = nil, after: Frontier = Frontier(), clock: Int64
    ) async throws(SessionError) -> Run {
        if let run: Run = await runProgram(among: sessions, at: pin, after: after, clock: clock) { return run }
        var own: SessionSettings = settings
        own.after = after
        own.deadline = nil
        return try await sessions.open(own, for: client).run(self, at: pin, clock: clock)
    }

    /// Runs the query as a ``QueryProgram``. Returns nil if it must run in the ordinary way.
    private func runProgram(among sessions: Sessions, at pin: PinnedEpoch?, after: Frontier, clock: Int64) async -> Run?
    {
        let runtime: NodeRuntime = sessions.runtime
        guard !isUnsteady, settings.asOf == nil, Catalog(await runtime.currentCatalog()) == catalog else {
            return nil
        }
        let (general, arguments) = plan.withoutValues(clock: clock)
        guard let program: QueryProgram = sessions.plans.program(for: general, catalog),
            let ticket: LookUpTicket = await runtime.ticket(for: program, at: pin, after: after),
            let limits = RunLimits(rights, sessions.use, takesPlace: false)
        else { return nil }
        let run = ProgramRun(program, arguments: arguments, notesProbes: true)
        var outcome: ProgramOutcome = await runtime.run(run, by: ticket, before: .now + settings.statementLimit)
        if !limits.end(after: run) { outcome.result = nil }
        sessions.plans.count(outcome)
        guard let answer: QueryResult = outcome.result else { return nil }
        let frontier: Frontier? = rights.flatMap { $0.mayDoAll ? nil : $0.part(of: ticket.frontier, below: relations) }
        return Run(rows: answer.batches, epoch: ticket.epoch, frontier: frontier ?? ticket.frontier, probes: run.probes)
    }
}

extension SQLSession {
    /// Binds a query with this session's rights and settings. The arguments stand for `$1` and so on, and are read as
    /// quoted texts are.
    ///
    /// - Throws: the errors of binding the query, and SQLSTATE 42809 if the text is not a single query.
    package func preparedQuery(_ text: String, arguments: [String?] = []) async throws(SessionError) -> PreparedQuery {
        let all: ArraySlice<ParsedStatement> = try await statements(text, arguments).rest
        guard all.count == 1, let statement: ParsedStatement = all.first else { throw Self.noSingleQuery }
        return try await preparedQuery(statement)
    }

    private static let noSingleQuery = SessionError(
        .statement, .wrongObjectType, "this text must be one query that only reads rows")

    func preparedQuery(_ statement: ParsedStatement) async throws(SessionError) -> PreparedQuery {
        let catalog: Catalog = await backend.catalogForQueries()
        guard statement.isQuery, case .query(let plan, let relations) = try await bind(statement, catalog),
            plan.locks == nil
        else { throw Self.noSingleQuery }
        let isVolatile: Bool = plan.graph.nodes.contains { $0.kind.expressions.contains(where: \.isVolatile) }
        return PreparedQuery(
            identity: PreparedQuery.Identity(plan: plan), columns: plan.columns, relations: relations,
            readsClock: plan.readsClock, isUnsteady: plan.readsSystem == true || isVolatile, text: statement.text,
            client: backend.caller.client, settings: settings, rights: rights, catalog: catalog)
    }

    fileprivate func run(_ prepared: PreparedQuery, at pin: PinnedEpoch?, clock: Int64) async throws(SessionError)
        -> PreparedQuery.Run
    {
        text = prepared.text
        rights = prepared.rights
        let plan: QueryPlan = prepared.identity.plan
        let log = ProbeLog()
        let result: StatementResult = try await ProbeLog.$current.withValue(log) {
            () async -> Result<StatementResult, SessionError> in
            do throws(SessionError) {
                return .success(
                    try await query(
                        plan.at(clock: clock), prepared.relations, isExplained: false, isRerun: true, pin: pin,
                        checking: (.shown, prepared.catalog)
                    ).result)
            } catch { return .failure(error) }
        }.get()
        var rows: [Delta] = []
        while let batch: Delta = try await result.rows?.pull() { rows.append(batch) }
        return PreparedQuery.Run(
            rows: rows, epoch: result.epoch ?? .min, frontier: result.frontier,
            probes: log.probes(of: prepared.relations), notice: result.notice, stoppedTables: result.stoppedTables)
    }
}
