internal import Coordination
internal import Dataflow
internal import SQL
internal import Synchronization

/// Many connections prepare the same query, and planning it for each would be wasteful. This is one such plan in the
/// node's cache, ``SharedPlans``. Because rights and row policies shape a plan, it records what the binder has asked
/// about the client's rights, and serves only sessions whose rights give the same answers.
///
/// The plan contains no value that belongs to a user or a session, such as `current_user`. Such values are its
/// ``sessionArguments``, which are passed after the query's own parameters. A simple query also gets a `program`, which
/// looks its rows up directly. The *ordinary path* is the general way to run a query, without a program.
final class SharedPlan: Sendable {
    let statement: ParsedStatement
    let parameters: [ColumnSchema]
    let plan: QueryPlan
    let relations: [RelationID]
    let sessionArguments: [SessionArgument]
    /// Whether `plan` itself has parameters for the session's values. If not, the ordinary path can keep it too.
    let asksSession: Bool
    /// See ``Parameters/fixed``.
    let fixed: [Int: Datum]?
    /// See ``Parameters/page``.
    let page: PageParameters
    /// See ``Parameters/hasMixedTypes``.
    let hasMixedTypes: Bool
    /// The plan as a program for the fast path, or nil if the query always runs on the ordinary path.
    let program: QueryProgram?
    /// Whether the program gives the arguments of calls of `set_config`, which the session then makes.
    let configures: Bool
    /// The arguments of those calls of `set_config`, if all of them are literals or parameters. No program is needed to
    /// compute them then.
    let plainSettingOperands: [Expression]?
    /// The answers about rights that the binder got, or nil if the plan was bound for a client that may do everything.
    private let answers: RightsAnswers.AnswerLog?
    /// Set if a policy has put the names of these roles into the plan.
    private let roles: Set<String>?
    private let made: ContinuousClock.Instant = .now
    /// Whether the ordinary path has had to run this plan, which suggests that the query is large.
    let hasRunLarge: Atomic<Bool> = Atomic(false)

    /// Fails if a parameter has no type.
    init?(
        _ statement: ParsedStatement, _ plan: QueryPlan, reading relations: [RelationID], _ found: Parameters,
        answers: RightsAnswers?, _ rights: Rights?, _ catalog: Catalog
    ) {
        let types: [ColumnSchema] = found.types.compactMap { $0 }
        guard types.count == found.types.count else { return nil }
        var arguments: [SessionArgument] = found.sessionArguments
        asksSession = !arguments.isEmpty
        let general: QueryPlan = plan.withSessionArguments(&arguments, after: types.count)
        let operands: QueryPlan? = general.argumentsOfSetConfig
        self.statement = statement
        self.plan = plan
        self.relations = relations
        self.answers = answers?.log
        parameters = types
        sessionArguments = arguments
        fixed = found.fixed
        page = found.page
        hasMixedTypes = found.hasMixedTypes
        configures = operands != nil
        let given: [Expression]? = operands?.graph.nodes.last?.kind.expressions
        plainSettingOperands = given?.allSatisfy(\.children.isEmpty) == true ? given : nil
        program =
            found.fixed == nil ? nil : QueryProgram(operands ?? general, catalog.state, argument: \.parameterIndex)
        roles = found.readsRoles ? rights?.roles : nil
    }

    /// Whether a session that prepares the query now should plan it anew. That is so for a large query with several
    /// joins, once the statistics that ordered these joins are old.
    var isOutdated: Bool {
        hasRunLarge.load(ordering: .relaxed) && .now - made > StatisticsCache.ageMax
            && plan.graph.nodes.count { $0.inputs.count > 1 } > 1
    }

    /// Whether the binder would make this plan for a client with these rights.
    func holds(for rights: Rights?, _ catalog: Catalog) -> Bool {
        let limited: Catalog = catalog.limited(to: rights)
        guard let answers, limited.refusal != nil else { return answers == nil && limited.refusal == nil }
        return (roles == nil || roles == rights?.roles)
            && answers.allowed.allSatisfy { (limited.refusal?($0.key.use, $0.key.relation) == nil) == $0.value }
            && answers.parts.allSatisfy { limited.restriction?($0.key).map(RightsAnswers.AllowedPart.init) == $0.value }
    }

    /// Returns the values of ``plainSettingOperands`` for these arguments, or nil if the plan has no such operands.
    func settingOperands(_ arguments: [Datum]) -> [Datum]? {
        var values: [Datum] = []
        for operand in plainSettingOperands ?? [] {
            if case .literal(let value, _) = operand {
                values.append(value)
            } else {
                guard let index: Int = operand.parameterIndex else { return nil }
                values.append(arguments[index])
            }
        }
        return values.isEmpty ? nil : values
    }

    /// Whether the plan is valid for these arguments: each value that the planner has treated as a constant must be the
    /// same.
    func fits(_ values: [Datum], _ rights: Rights?) -> Bool {
        guard let fixed, !fixed.isEmpty else { return fixed != nil }
        let own: [Datum] = sessionArguments.map { value(of: $0, rights, { SessionSettings() }, { nil }) ?? .null }
        return Parameters.values(values + own, have: fixed)
    }

    /// Returns the values for all parameters of the plan. Returns nil if the ordinary path must run, as when a setting
    /// is missing, or if the plan was made for other values.
    ///
    /// - Parameter clock: `now()` in the query, and in policies. It is asked only if the plan reads it.
    func arguments(
        _ values: [Datum], _ rights: Rights?, _ settings: @autoclosure () -> SessionSettings,
        clock: () -> (query: Int64?, policy: Int64)?
    ) -> [Datum]? {
        var all: [Datum] = values
        for argument in sessionArguments {
            guard let value: Datum = value(of: argument, rights, settings, clock) else { return nil }
            all.append(value)
        }
        return fixed.map { Parameters.values(all, have: $0) } == true ? all : nil
    }

    private func value(
        of argument: SessionArgument, _ rights: Rights?, _ settings: () -> SessionSettings,
        _ clock: () -> (query: Int64?, policy: Int64)?
    ) -> Datum? {
        func setting(_ text: String?, _ isOptional: Bool) -> Datum? {
            text.map(Datum.text) ?? (isOptional ? .null : nil)
        }
        // The catalogue may give the administrator another name.
        func shown(_ name: String?) -> Datum? { name == Access.admin ? nil : name.map(Datum.text) }
        return switch argument {
        case .user: rights.map { .text($0.user) }
        case .login: rights.map { .text($0.login.user) }
        case .setting(let name, let isOptional): setting(rights?.session.settings[name], isOptional)
        case .shownUser: shown(rights?.user)
        case .shownLogin: shown(rights?.login.user)
        case .shownSetting(let name, let isOptional): setting(settings().text(of: name), isOptional)
        case .clock: clock()?.query.map(Datum.timestamptz)
        case .policyClock: clock().map { .timestamptz($0.policy) }
        }
    }
}

/// Notes all that the binder asks about a client's rights, and the answers.
///
/// The binder knows rights only through the catalog's functions. So another client that gets the same answers would get
/// the same plan, whichever roles and grants lead to them.
final class RightsAnswers: Sendable {
    struct AskedUse: Hashable {
        let use: Catalog.Use
        let relation: RelationID
    }

    /// A ``Restriction`` without the values of its session.
    struct AllowedPart: Equatable {
        let columns: Set<String>?
        let rows: Restriction.Rows?
        /// The policies' texts as bytes. Swift treats some different strings as equal, and two policies must not be
        /// confused.
        private let texts: [[UInt8]]

        init(_ restriction: Restriction) {
            columns = restriction.columns
            rows = restriction.rows
            texts = (restriction.rows.map { $0.any + $0.all } ?? []).map { Array($0.text.utf8) }
        }
    }

    struct AnswerLog {
        var allowed: [AskedUse: Bool] = [:]
        var parts: [RelationID: AllowedPart?] = [:]
    }

    private let noted: Mutex<AnswerLog> = Mutex(AnswerLog())

    var log: AnswerLog { noted.withLock { $0 } }

    /// Returns a copy of the catalog whose answers about rights are recorded in this object.
    func listening(to limited: Catalog) -> Catalog {
        var catalog: Catalog = limited
        catalog.refusal = { use, id in
            let reason: String? = limited.refusal?(use, id)
            self.noted.withLock { $0.allowed[AskedUse(use: use, relation: id)] = reason == nil }
            return reason
        }
        catalog.restriction = { id in
            let part: Restriction? = limited.restriction?(id)
            self.noted.withLock { $0.parts[id] = .some(part.map(AllowedPart.init)) }
            return part
        }
        return catalog
    }
}
