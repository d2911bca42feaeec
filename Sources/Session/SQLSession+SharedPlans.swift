internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL

// Finds the plan of a prepared query in the cache that all sessions of the node share, or makes it and adds it there.
// So many connections that send the same text plan it only once. The "ordinary path" is the fallback, in which a
// session plans and runs the query by itself.

extension SQLSession {
    private var plans: SharedPlans { backend.sessions.plans }

    /// Whether this session can use shared plans: its queries must mean the same, and read the same rows, as in other
    /// sessions.
    var sharesPlans: Bool {
        readsNewest && temporary.isEmpty && transaction.map { $0.work.isEmpty && !$0.isFailed } != false
    }

    func basis(_ catalog: Catalog) -> PlanSlot.Basis {
        PlanSlot.Basis(catalogNumber: plans.number(of: catalog), rights, settings)
    }

    private func key(_ text: String, _ types: [ColumnSchema?], _ catalog: Catalog) -> SharedPlans.PlanKey {
        // `$user` is resolved only if a schema may have the user's name, so that most users get the same key.
        let user: String = settings.user
        let namesSchema: Bool =
            catalog.namespaces[user] != nil || user.hasPrefix("pg_")
            || ["dataprism", "information_schema"].contains(user)
        return SharedPlans.PlanKey(
            text: Array(text.utf8), types: types, style: settings.style.forPlans,
            searchPath: namesSchema ? settings.schemas : settings.searchPath)
    }

    /// Returns the plan that describes a text's parameters and columns, and that as a rule serves all values. Returns
    /// nil if the text is not a single query, or has an error. The ordinary path then reports that error.
    ///
    /// Call it with the client's present ``rights``.
    func describeShared(_ text: String, declared: [ColumnSchema?], _ catalog: Catalog) async -> SharedPlan? {
        guard sharesPlans, text.utf8.count <= SharedPlans.textBytesMax, Self.mayBeQuery(text) else { return nil }
        let key: SharedPlans.PlanKey = key(text, declared, catalog)
        let known: [SharedPlan]? = plans.plans(for: key, catalog)
        if let plan: SharedPlan = known?.last(where: { !$0.isOutdated && $0.holds(for: rights, catalog) }) {
            return plan
        }
        guard known?.isEmpty != true else { return nil }
        var made: SharedPlan?
        do throws(SessionError) {
            let all: ArraySlice<ParsedStatement> = try await statements(text, nil).rest
            if all.count == 1, let statement: ParsedStatement = all.first, statement.isBareQuery {
                let open: Int = max(statement.parameterCount - declared.count, 0)
                made = try await makePlan(statement, declared + repeatElement(nil, count: open), nil, catalog)
            }
        } catch {
            // A failure is cached only if it lies in the text. Another client, or the next try, may succeed otherwise.
            guard error.origin == .statement, error.code != .insufficientPrivilege else { return nil }
        }
        plans.add(made, for: key, catalog)
        return made
    }

    /// Guesses from its beginning whether a text is a query. This keeps other statements out of the cache of plans, and
    /// saves parsing them twice.
    static func mayBeQuery(_ text: String) -> Bool {
        let start: Substring = text.drop(while: \.isWhitespace)
        let word: String = start.prefix(6).prefix(while: \.isLetter).lowercased()
        return word.isEmpty || ["select", "with", "table", "values"].contains(word)
    }

    /// Returns the plan for a run with these values. It is needed if the planner must treat one of the values as a
    /// constant, or if the rights or definitions have changed since `describeShared` gave its plan.
    func sharedPlan(
        of statement: ParsedStatement, _ parameters: [ColumnSchema], _ values: [Datum], _ catalog: Catalog
    ) async -> SharedPlan? {
        guard statement.text.utf8.count <= SharedPlans.textBytesMax else { return nil }
        let types: [ColumnSchema] = parameters.map(catalog.withPresentLabels)
        let key: SharedPlans.PlanKey = key(statement.text, types, catalog)
        let known: SharedPlan? = plans.plans(for: key, catalog)?.last { plan in
            !plan.isOutdated && plan.fits(values, rights) && plan.holds(for: rights, catalog)
        }
        if let known { return known }
        do throws(SessionError) {
            guard let made: SharedPlan = try await makePlan(statement, types, values, catalog), made.fixed != nil else {
                return nil
            }
            plans.add(made, for: key, catalog)
            return made
        } catch { return nil }
    }

    /// Makes a plan that sessions can share. If `values` is nil, the statement is only described.
    private func makePlan(_ given: ParsedStatement, _ types: [ColumnSchema?], _ values: [Datum]?, _ catalog: Catalog)
        async throws(SessionError) -> SharedPlan?
    {
        let own: Rights? = rights
        let limited: Catalog = catalog.limited(to: own)
        let answers: RightsAnswers? = limited.refusal == nil ? nil : RightsAnswers()
        let found = Parameters(forAllSessions: types, values: values)
        var statement: ParsedStatement = given
        statement.parameters = found
        guard
            case .query(let plan, let relations) = try await compile(
                statement, answers?.listening(to: limited) ?? limited)
        else { return nil }
        return SharedPlan(given, plan, reading: relations, found, answers: answers, own, catalog)
    }

    /// Stores a shared plan in a prepared statement's own cache, so that the ordinary path can use it. That path fills
    /// in only the client's parameters. So if the plan also has parameters for values of the session, all `arguments`
    /// are filled in here, and the stored plan is valid only for these.
    func lend(_ shared: SharedPlan, to kept: CachedPlan, _ values: [Datum], _ arguments: [Datum]?, _ catalog: Catalog) {
        var plan: QueryPlan = shared.plan
        guard var fixed: [Int: Datum] = shared.fixed, let page = shared.page.counts(of: plan, values) else { return }
        (plan.limit, plan.offset) = page
        for index in shared.page.indices { fixed[index] = values[index] }
        if shared.asksSession {
            guard let arguments else { return }
            plan = plan.given(arguments)
            fixed = Dictionary(uniqueKeysWithValues: zip(shared.parameters.indices, arguments))
        }
        kept.entry = CachedPlan.Entry(
            .query(plan, relations: shared.relations), generation: generation(of: catalog), fixed: fixed)
    }
}
