internal import Dataflow

/// In a view, an expression can fail on a row, as by a division by zero, and the row is then left out. ``UnknownRows``
/// holds back the results that such a row could change, but a step can do so only for rows that have failed *before*
/// it. So this rewrite of the plan moves expressions that can fail from after a step to before it, in two cases:
///
/// - Row numbers and ranks. If the row failed after the numbering, the view would show 1, 2, 4, with a gap.
/// - Sessions and overlapping windows that are aggregated. The row then fails once, and not once in each window.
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
        // The values are computed only for the rows that the ranking keeps, so they cannot move before it. The kept
        // rows are instead ranked once more, only to find the gaps.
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

    /// Returns the projection of `values` over `step`, changed so that those values which can fail and read only the
    /// step's input columns are computed before the step. Returns nil if there are no such values.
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
