internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import SQL
internal import Synchronization

// The fast path for prepared queries. For a small query, such as a look-up by key, setting up operators and a thread
// would cost more than the work itself. Such a query instead runs as a `QueryProgram`, which looks its rows up
// directly, and as a rule runs from beginning to end on the connection's thread. A *ticket* from the node says which
// epoch the program reads and where the rows are.
//
// Anything unusual, such as an error, a wait, a warning or many rows, falls back to the *ordinary path*, which is
// `SQLSession.query`. So only the ordinary path has rules for these cases, and a program's answer is always one that
// the ordinary path would have given.

extension SQLSession {
    /// The most bytes of rows that are sent without asking whether the client reads them.
    private static let bytesAtOnceMax: Int = 256 << 10

    /// Returns the prepared statement with this name if it has had a program or is a command such as BEGIN, and nil
    /// otherwise.
    package func quickStatement(named name: String) -> PreparedStatement? {
        prepared.named[name].flatMap { $0.command != nil || $0.shared.hasProgram ? $0 : nil }
    }

    /// Returns the rows of a query, if nothing has to be waited for. It begins no implicit transaction. Returns nil if
    /// the statement must be executed in the ordinary way.
    ///
    /// - Parameter limit: with so many rows, the client's portal would be suspended. 0 for no limit.
    package func rowsAtOnce(_ known: PreparedStatement, _ values: [Datum], below limit: Int) -> [Delta]? {
        guard transaction?.isImplicit != true, sharesPlans, !settings.awaitsWrites,
            let ticket: LookUpTicket = backend.runtime.knownTicket, ticket.covers(settings.after),
            ticket.covers(seen), renewRightsAtOnce(),
            let plan: SharedPlan = known.shared.plan(
                on: PlanSlot.Basis(catalogNumber: backend.sessions.plans.number(of: ticket), rights, settings)),
            let program: QueryProgram = plan.program, ticket.serves(program),
            // `set_config` runs here only in a transaction, which can undo the first settings if a later one is
            // refused.
            !plan.configures || transaction != nil,
            let arguments: [Datum] = arguments(of: plan, values)
        else { return nil }
        if limit == 0, let operands: [Datum] = plan.settingOperands(arguments) {
            guard let shown: QueryResult = configure(operands, plan.plan.columns) else { return nil }
            backend.sessions.plans.count(ProgramOutcome(result: shown))
            transaction?.hasBegunWork = true
            return shown.batches
        }
        guard let page = plan.page.counts(of: plan.plan, values), let limits = RunLimits(rights, use) else {
            return nil
        }
        let run = ProgramRun(program, arguments: arguments, page: page)
        var outcome: ProgramOutcome = ticket.runAtOnce(run)
        if let rows: QueryResult = outcome.result,
            limit > 0 && rows.rowCount >= limit || rows.batches.reduce(0, { $0 + $1.byteCount }) > Self.bytesAtOnceMax
        {
            outcome.result = nil
            outcome.wouldWait = true
        }
        let answer: QueryResult? = finish(run, outcome, of: plan, by: ticket, within: limits)
        if answer == nil, !outcome.wouldWait { known.shared.noteDeclined() }
        return answer?.batches
    }

    /// Runs the statement as a ``QueryProgram``. Returns nil if it must run in the ordinary way.
    func runProgram(of known: PreparedStatement, _ values: [Datum]) async throws(SessionError) -> StatementResult? {
        let hasDeclined: Bool = known.shared.takeDeclined()
        guard let kept: CachedPlan = known.plan, let statement = known.statement,
            statement.isBareQuery, sharesPlans
        else { return nil }
        do throws(SessionError) {
            try admit()
            rights = try await backend.caller.rights()
        } catch { return nil }
        let catalog: Catalog = await backend.catalogForQueries()
        let basis: PlanSlot.Basis = basis(catalog)
        var plan: SharedPlan? = known.shared.plan(on: basis)
        if plan?.fits(values, rights) != true {
            // The ordinary path may have found that each run needs a plan of its own.
            guard kept.entry.map({ $0.bound == nil && $0.generation == generation(of: catalog) }) != true else {
                return nil
            }
            plan = await sharedPlan(of: statement, known.parameters, values, catalog)
            guard let plan, known.columns?.describes(plan.plan.columns) == true else { return nil }
            known.shared.keep(plan, on: basis)
        }
        guard let plan else { return nil }
        if !hasDeclined, let result: StatementResult = try await run(plan, values, catalog) { return result }
        plan.hasRunLarge.store(true, ordering: .relaxed)
        lend(plan, to: kept, values, arguments(of: plan, values), catalog)
        return nil
    }

    /// The results of a text, as ``statements(_:_:)`` gives them. A query is planned once for all sessions and
    /// arguments.
    package func results(of text: String, arguments: [String?]) async throws(SessionError) -> StatementResults {
        guard transaction == nil, let (plan, values, catalog) = await sharedPlan(of: text, arguments: arguments),
            let result: StatementResult = try await run(plan, values, catalog)
        else { return try await statements(text, arguments) }
        return StatementResults(session: self, answered: result)
    }

    /// Returns the shared plan for a query whose arguments are texts, and the arguments' values. Returns nil unless
    /// these values mean what they would as quoted texts in the query.
    func sharedPlan(of text: String, arguments: [String?]) async -> (SharedPlan, [Datum], Catalog)? {
        do throws(SessionError) { rights = try await backend.caller.rights() } catch { return nil }
        let catalog: Catalog = await backend.catalogForQueries()
        guard let first: SharedPlan = await describeShared(text, declared: [], catalog), !first.hasMixedTypes,
            first.parameters.count == arguments.count
        else { return nil }
        var values: [Datum] = []
        for (argument, parameter) in zip(arguments, first.parameters) {
            guard let value: Datum = value(of: argument, as: parameter) else { return nil }
            values.append(value)
        }
        if first.fits(values, rights) { return (first, values, catalog) }
        return await sharedPlan(of: first.statement, first.parameters, values, catalog).map { ($0, values, catalog) }
    }

    private func value(of argument: String?, as parameter: ColumnSchema) -> Datum? {
        guard var text: String = argument else { return .null }
        guard !text.utf8.contains(0), parameter.alias == nil else { return nil }
        switch parameter.type {
        case .text: return .text(text)
        case .smallint, .integer, .bigint, .numeric, .real, .double, .boolean, .uuid: break
        // Words such as "today" need a clock.
        case .date, .timestamp, .timestamptz: guard text.first?.isNumber == true else { return nil }
        default:
            guard [.smallint, .integer, .bigint, .text, .uuid].contains(parameter.type.element) else { return nil }
        }
        let style: TextStyle = settings.style.forPlans
        return text.withUTF8 { bytes in
            do throws(RowError) { return try style.parse(bytes, as: parameter.type) } catch { return nil }
        }
    }

    private func run(_ plan: SharedPlan, _ values: [Datum], _ catalog: Catalog) async throws(SessionError)
        -> StatementResult?
    {
        guard let program: QueryProgram = plan.program else { return nil }
        let deadline: ContinuousClock.Instant = deadline
        if settings.awaitsWrites {
            do { try await awaitWrites(under: plan.relations) } catch {
                failTransaction()
                throw error
            }
        }
        guard let ticket = await backend.runtime.ticket(for: program, after: settings.after.merging(seen)),
            Catalog(ticket.catalog) == catalog, backend.caller.stillHas(rights),
            let arguments: [Datum] = arguments(of: plan, values), let page = plan.page.counts(of: plan.plan, values),
            let limits = RunLimits(rights, use)
        else { return nil }
        let run = ProgramRun(program, arguments: arguments, page: page)
        let outcome: ProgramOutcome = await backend.runtime.run(run, by: ticket, before: deadline)
        guard let answer: QueryResult = finish(run, outcome, of: plan, by: ticket, within: limits) else {
            guard Task.isCancelled || .now >= deadline else { return nil }
            failTransaction()
            throw Task.isCancelled ? .cancelled : .late
        }
        let bytes: Int = answer.batches.reduce(0) { $0 + $1.byteCount }
        let reservation: MemoryBudget.Share? = bytes > Self.bytesAtOnceMax ? queries.memory.share(.answers) : nil
        guard reservation?.set(bytes) != false else { return nil }
        var result = StatementResult(.rows(Rows(answer, reservation), of: .select))
        result.zone = settings.style.zone
        result.epoch = ticket.epoch
        // PostgreSQL's protocol has no place for the frontier.
        if connection == nil { result.frontier = ticket.frontier }
        result.limit(to: rights, reading: plan.relations)
        return result
    }

    private func arguments(of plan: SharedPlan, _ values: [Datum]) -> [Datum]? {
        plan.arguments(values, rights, shownSettings) {
            let now: Int64 = WallClock.microseconds
            // Outside of a transaction, a query over HTTP reads the log's clock, and waits for a tick.
            return (transaction?.clock ?? (transaction != nil || connection != nil ? now : nil), now)
        }
    }

    /// Copies the client's present settings into ``rights``. Returns false if the rights have changed in any other way.
    private func renewRightsAtOnce() -> Bool {
        guard rights != nil else { return backend.caller.stillHas(nil) }
        rights?.take(settings: settings.facts.settings)
        return rights?.hold(
            under: backend.runtime.currentPolicy, as: settings.facts.role, now: WallClock.microseconds) == true
    }

    /// Counts a program's run, and applies its outcome to the session. Returns nil if the run has no answer that the
    /// client may get.
    private func finish(
        _ run: ProgramRun, _ given: ProgramOutcome, of plan: SharedPlan, by ticket: LookUpTicket,
        within limits: RunLimits
    ) -> QueryResult? {
        var outcome: ProgramOutcome = given
        if !limits.end(after: run) { outcome.result = nil }
        if plan.configures {
            let operands: [Datum]? = outcome.result?.batches.first?.columns.map { $0.datum(at: 0) }
            outcome.result = operands.flatMap { configure($0, plan.plan.columns) }
        }
        backend.sessions.plans.count(outcome)
        guard let answer: QueryResult = outcome.result else { return nil }
        seen = ticket.point
        transaction?.hasBegunWork = true
        queries.measured(QueryMeasure(time: .now - limits.began, stateBytes: 0))
        return answer
    }

    /// Makes the calls of `set_config` whose arguments a program has given. Returns nil if a call is refused. The
    /// ordinary path then meets the same error, and fails the transaction.
    private func configure(_ given: [Datum], _ columns: [ColumnSchema]) -> QueryResult? {
        let changes = SettingChanges(shownSettings)
        var shown: [Column] = []
        do {
            for first in stride(from: 0, to: given.count, by: 3) {
                guard case .text(let name) = given[first] else { return nil }
                let value: String? = if case .text(let text) = given[first + 1] { text } else { nil }
                let text: String = try changes.add((name, value, given[first + 2] == .boolean(true)))
                shown.append(Column.repeating(.text(text), type: .text, count: 1))
            }
            configured = changes
            try applyConfigured()
        } catch { return nil }
        return QueryResult(columns: columns, batches: [Delta(columns: shown, count: 1)])
    }
}

/// The shares that one run of a program holds against the limits of the client's roles.
struct RunLimits {
    let began: ContinuousClock.Instant = .now
    private let place: RoleUse.Share?
    private let memory: RoleUse.Share?
    private let payers: [RoleShare]

    /// Fails if a limit is reached. The ordinary path then refuses the query, or slows it down.
    ///
    /// - Parameter takesPlace: whether the run counts among the role's queries.
    init?(_ rights: Rights?, _ use: RoleUse, takesPlace: Bool = true) {
        let limited: Rights? = rights?.hasLimits == true ? rights : nil
        place = takesPlace ? use.share(.queries, limited) : nil
        memory = use.share(.memory, limited)
        payers = limited?.limits(.cpu).map { RoleShare(role: $0, cpu: $1) } ?? []
        guard place?.set(1) == nil else { return nil }
        guard payers.isEmpty || payers.charge(0) <= MonotonicClock.nanoseconds else { return nil }
    }

    /// Returns false if the run has taken more memory than its roles may.
    func end(after run: ProgramRun) -> Bool {
        place?.release()
        if !payers.isEmpty { _ = payers.charge(run.nanoseconds) }
        defer { memory?.release() }
        return memory?.set(run.peakBytes) == nil
    }
}
