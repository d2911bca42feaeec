internal import Dataflow

/// Moves values that can fail from after a step to before it. The step then meets a failed row as an *unknown* row, and
/// can hold back the results that this row could change (see ``UnknownRows``). Values are moved in two places:
///
/// Before row numbers and ranks, because the numbers that a view shows would otherwise skip that of a failed row. And
/// before sessions and overlapping windows that are aggregated, so that the row fails once, and not in each window.
extension UnknownRows {
    func failingEarly(_ plan: Plan) throws(Failure) -> Plan {
        guard !isPartial, plan.mayFail else { return plan }
        let result: Plan = plan.with(inputs: try plan.inputs.map(failingEarly))
        guard !plan.readsRecursion else { return result }
        switch result {
        case .aggregate(.project(let windows, let values), _, let calls) where !calls.isEmpty:
            guard let time: Expression = windows.windowTime else { return result }
            var source: Plan = windows.inputs[0]
            // Nothing reads a row that is in no window.
            if case .analytic(_, .expand) = windows { source = .filter(source, try .formula("isfinite(a)", time)) }
            return Self.computingFirst(values, before: windows, over: source).map { result.with(inputs: [$0]) }
                ?? result
        case .project: return Self.beforeNumbers(result) ?? result
        default: return result
        }
    }

    /// Moves the values that can fail before the numbering of the rows. nil unless the plan is a projection with such
    /// values over numbered rows.
    private static func beforeNumbers(_ plan: Plan) -> Plan? {
        guard case .project(let input, let values) = plan else { return nil }
        var step: Plan = input
        // A ranking computes values only for the rows that it keeps. So these are ranked once more, only to find the gaps.
        if let top: OperatorKind.TopN = input.ranking, top.emitsRowNumber, top.limit > 1 {
            guard values.contains(where: { $0.columnsUsed.contains(input.types.count - 1) }) else { return nil }
            let rank = OverCall(function: .rank, arguments: [], frame: .standard, type: .bigint)
            step = .analytic(
                input, .over(.init(partitionBy: top.partitionBy, orderBy: top.orderBy, tieBy: [], calls: [rank])))
        } else if !input.showsNumbers {
            return nil
        }
        guard let early: Plan = computingFirst(values, before: step, over: step.inputs[0]) else { return nil }
        guard step == input, let lower: Plan = beforeNumbers(early.inputs[0].inputs[0]) else { return early }
        return early.with(inputs: [step.with(inputs: [lower])])
    }

    /// The values over a step, of which those that can fail and need nothing of the step are computed on its input.
    /// nil if there are none.
    private static func computingFirst(_ values: [Expression], before step: Plan, over source: Plan) -> Plan? {
        let width: Int = source.types.count
        let early: [Expression] = values.failing.filter { $0.columnsUsed.allSatisfy { $0 < width } }
        guard !early.isEmpty else { return nil }
        return .project(
            step.with(inputs: [.project(source, source.columns + early)]),
            values.map { value in
                early.firstIndex(of: value).map { .column(width + $0, type: value.type) }
                    ?? value.mappingColumns { $0 < width ? $0 : $0 + early.count }
            })
    }
}

extension Plan {
    /// Whether the plan is a chain of window functions, of which one numbers the rows.
    fileprivate var showsNumbers: Bool {
        guard case .analytic(let input, .over(let over)) = self else { return false }
        return over.calls.contains { [.rowNumber, .rank, .denseRank].contains($0.function) } || input.showsNumbers
    }
}
