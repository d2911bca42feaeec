package import Dataflow

/// Dataprism caches compiled queries, but a plan that contains `current_user` or `now()` as a constant could serve only
/// one session or one moment. So such values become extra parameters, filled in for each run like the client's `$1`.
/// This enum says which value such a parameter stands for. A *policy* is the condition of a row-level security rule.
///
/// The `QueryPlan` extension below puts these parameters into a plan. It also strips the constants from a plan so that
/// the plans of different clients can be compared, and recognizes queries that only call `set_config`.
package enum SessionArgument: Hashable, Sendable {
    /// `current_user` and `session_user` in a policy.
    case user, login
    /// `current_setting` in a policy. If the setting is not optional, a run without it fails.
    case setting(String, isOptional: Bool)
    /// The same three in the query itself, where the catalogue's functions have rules of their own.
    case shownUser, shownLogin
    case shownSetting(String, isOptional: Bool)
    /// `now()` in the query, which stands still in a transaction, and in a policy, where it does not.
    case clock, policyClock
}

extension QueryPlan {
    /// The plan with a parameter in the place of the clock and of each call that only asks about the session.
    ///
    /// - Parameters:
    ///   - arguments: the session arguments that the plan has already. The new ones are appended.
    ///   - count: how many parameters come before all these.
    package func withSessionArguments(_ arguments: inout [SessionArgument], after count: Int) -> QueryPlan {
        // A query that changes settings may also read the new values.
        let hasEffect: Bool = graph.nodes.contains { $0.kind.expressions.contains(where: \.hasEffect) }
        var plan: QueryPlan = self
        for (place, node) in graph.nodes.enumerated() {
            plan.graph.nodes[place].kind = node.kind.mapping { expression in
                expression.rewriting { part in
                    guard let argument: SessionArgument = part.sessionArgument, !hasEffect else { return nil }
                    if !arguments.contains(argument) { arguments.append(argument) }
                    return arguments.firstIndex(of: argument).map { .parameter(count + $0, type: part.type) }
                }
            }
        }
        // The flag can be cleared: any remaining scan of a system table or system call still keeps the plan from being
        // compiled into a reusable program.
        plan.readsSystem = nil
        return plan
    }

    /// The plan with a parameter for the clock and for each value in its filters, and the values of these. So the plans
    /// of one query for different clients become equal again.
    package func withoutValues(clock: Int64) -> (plan: QueryPlan, values: [Datum]) {
        var values: [Datum] = []
        func parameter(_ value: Datum, _ type: DataType) -> Expression {
            values.append(value)
            return .parameter(values.count - 1, type: type)
        }
        var plan: QueryPlan = self
        for (place, node) in graph.nodes.enumerated() {
            let isFilter: Bool = if case .filter = node.kind { true } else { false }
            plan.graph.nodes[place].kind = node.kind.mapping { expression in
                expression.rewriting { part in
                    if part == .now || part == .nowInPolicy { return parameter(.timestamptz(clock), part.type) }
                    guard isFilter, case .literal(let value, let type) = part, type != .boolean else { return nil }
                    return parameter(value, type)
                }
            }
        }
        return (plan, values)
    }

    /// For `SELECT set_config(…), …` without FROM: a plan that gives the three arguments of each call. nil for other
    /// queries.
    package var argumentsOfSetConfig: QueryPlan? {
        guard graph.nodes.count == 2, case .values(let rows) = graph.nodes[0].kind, rows.count == 1, limit == nil,
            offset == 0, case .project(let calls) = graph.nodes[1].kind, calls.count == columns.count, !calls.isEmpty,
            calls.allSatisfy({ $0.isSystemCall("set_config") && $0.children.count == 3 })
        else { return nil }
        let operands: [Expression] = calls.flatMap(\.children)
        var plan: QueryPlan = self
        plan.graph.nodes[1].kind = .project(operands)
        plan.graph.nodes[1].types = operands.map(\.type)
        plan.columns = operands.map { ColumnSchema(name: "", type: $0.type) }
        plan.orderBy = []
        return plan
    }
}

extension Expression {
    fileprivate func isSystemCall(_ name: String) -> Bool {
        if case .call(let key, _, _) = self { key.hasPrefix(SystemSignature.keyPrefix + name + "(") } else { false }
    }

    fileprivate var sessionArgument: SessionArgument? {
        if self == .now { return .clock }
        if self == .nowInPolicy { return .policyClock }
        if ["current_user", "current_role", "user"].contains(where: isSystemCall) { return .shownUser }
        if isSystemCall("session_user") { return .shownLogin }
        guard isSystemCall("current_setting"), case .text(let name)? = children.first?.literalValue else { return nil }
        guard children.count > 1 else { return .shownSetting(name, isOptional: false) }
        guard case .boolean(let isOptional)? = children[1].literalValue else { return nil }
        return .shownSetting(name, isOptional: isOptional)
    }
}
