internal import Dataflow

/// When a row fails in a view, as by a division by zero, it is set aside as a *dead letter*, and ``UnknownRows``
/// normally holds back only the results that the row could change, such as the sum of its group. In some plans, such as
/// a recursive query, it cannot tell which results these are.
///
/// This file decides on the fallback for such plans, a ``FailureHold``: the whole view or sink is held back for as long
/// as such dead letters exist.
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
