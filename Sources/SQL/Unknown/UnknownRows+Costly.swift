internal import Dataflow

/// When an expression of a view fails on a row, ``UnknownRows`` holds back the results that this row could change. It
/// finds the failed rows by evaluating the expression a second time. For a costly expression, such as a regular
/// expression or a plug-in call, that could double the view's work.
///
/// This rewrite of the plan avoids that. A filter or projection first computes its costly values once, with NULL in
/// place of an error. Rows without a NULL use these values directly. Only the few rows with a NULL go through the
/// original step, where they may fail and are evaluated again.
extension UnknownRows {
    /// - Parameter isWatched: whether a later step needs to know the rows that fail in this plan.
    func computingCostlyValuesOnce(_ plan: Plan, isWatched: Bool = false) -> Plan {
        guard plan.mayFail, !plan.readsRecursion else { return plan }
        let inputs: [Plan] = plan.inputs.enumerated().map {
            computingCostlyValuesOnce($1, isWatched: isWatched || holdsBack(in: plan, forInput: $0))
        }
        let costly: [Expression] = plan.expressions.failing.filter(\.isCostly)
        guard isWatched, !costly.isEmpty, !plan.mayWait else { return plan.with(inputs: inputs) }
        let width: Int = inputs[0].types.count
        let tried: Plan = .project(inputs[0], inputs[0].columns + costly.map(Expression.attempt))
        let results: [Expression] = Array(tried.columns[width...])
        guard let hasNull: Expression = .any(results.map { .isNull($0) }) else { return plan.with(inputs: inputs) }
        let good: Plan
        switch plan {
        case .filter: good = .selecting(.filter(tried, results[0]), Array(0..<width))
        case .project(_, let values):
            good = .project(
                .filter(tried, .not(hasNull)),
                values.map { value in costly.firstIndex(of: value).map { results[$0] } ?? value })
        default: return plan.with(inputs: inputs)
        }
        return .unionAll([good, plan.with(inputs: [.selecting(.filter(tried, hasNull), Array(0..<width))])])
    }

    /// Whether a step holds back results for the failed rows of one of its inputs.
    func holdsBack(in plan: Plan, forInput input: Int) -> Bool {
        switch plan {
        case .aggregate(_, _, let calls): !isPartial && !calls.isEmpty
        case .join(_, _, let join): join.kind == .full || input == 1 && (join.kind == .left || join.kind == .anti)
        case .analytic(_, .process): !isPartial
        default: !isPartial && OrderedStep(plan) != nil && input == plan.inputs.count - 1
        }
    }
}

extension Expression {
    /// Whether the expression calls a plug-in, matches patterns, or makes texts, documents or arrays. For arithmetic,
    /// casts of texts and paths into documents, computing the value twice is faster than splitting the rows.
    fileprivate var isCostly: Bool {
        if case .call(let key, _, let type) = self {
            let makesBytes: Bool = type.storage == .bytes && !["->", "->>", "#>", "#>>"].contains(key.functionName)
            if makesBytes || key.hasPrefix(PluginSignature.keyPrefix)
                || FunctionRegistry.function(key: key)?.isCostly == true
            {
                return true
            }
        }
        return children.contains(where: \.isCostly)
    }
}
