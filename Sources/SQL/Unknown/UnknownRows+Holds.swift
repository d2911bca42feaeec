internal import Dataflow

/// Decides whether a failed row must hold back a whole view or sink. ``UnknownRows`` normally holds back only the
/// results that the row could change. Where the plan cannot tell which results these are, this fallback lets the row's
/// dead letter hold all of them.
extension UnknownRows {
    /// The hold that a plan needs. Call it after ``knownRows(of:)``, which finds the steps that cannot hold back single results.
    func failureHold(of plan: Plan) -> FailureHold? {
        isPartial ? nil : findings.passesOverFailures ? .all : untracedFailures(in: plan).misleading
    }

    /// The dead letters for which ``parts(of:)`` has no rows.
    ///
    /// - Returns: all that can leave rows out of the plan, and those of them that can leave its other rows wrong.
    private func untracedFailures(in plan: Plan) -> (missing: FailureHold?, misleading: FailureHold?) {
        var missing: [FailureHold?] = [ownUntracedFailures(of: plan)]
        var misleading: [FailureHold?] = []
        for (index, input) in plan.inputs.enumerated() {
            let below: (missing: FailureHold?, misleading: FailureHold?) = untracedFailures(in: input)
            missing.append(below.missing)
            misleading.append(below.misleading)
            guard holdsBack(in: plan, forInput: index) else { continue }
            // No step within a recursion holds back single results.
            misleading.append(plan.readsRecursion && input.mayFail ? .all : below.missing)
        }
        if case .join(_, _, let join) = plan, plan.readsRecursion, plan.failsOwnRows,
            ![.inner, .semi].contains(join.kind)
        {
            misleading.append(.all)
        }
        return (missing.widest, misleading.widest)
    }

    private func ownUntracedFailures(of plan: Plan) -> FailureHold? {
        if plan.failsOwnRows, plan.readsRecursion { return .all }
        switch plan {
        case .leaf(let leaf): return lowering.catalog[leaf.id].flatMap(lowering.catalog.state.untracedFailures(of:))
        case .aggregate(let input, _, let calls): return calls.untracedFailures(over: input.types)
        case .analytic(let input, .over(let over)): return over.untracedFailures(over: input.types)
        case .analytic(_, .process): return .all
        default: return nil
        }
    }
}
