internal import Dataflow

/// Rule: in a view, a comparison with a value that moves, as in `x > (SELECT avg(x) FROM t)`, is a semi join.
///
/// The value is then no part of the rows. So when it moves, only the rows between its old and its new place change.
enum MovingBoundary {
    static func apply(_ plan: Plan) -> Plan {
        let plan: Plan = plan.with(inputs: plan.inputs.map(apply))
        guard case .project(var core, let outputs) = plan else { return plan }
        var conditions: [Expression] = []
        if case .filter(let input, let condition) = core { (core, conditions) = (input, condition.conjuncts) }
        guard case .join(let left, let right, var join) = core, join.kind == .inner, join.range == nil else {
            return plan
        }
        conditions += join.condition?.conjuncts ?? []
        guard conditions.count == 1, case .call(let key, _, _) = conditions[0],
            ["<", "<=", ">", ">="].contains(key.functionName)
        else { return plan }
        let (width, rightWidth): (Int, Int) = (left.types.count, right.types.count)
        let shown: Set<Int> = outputs.reduce(into: []) { $0.formUnion($1.columnsUsed) }
        (join.kind, join.condition) = (.semi, conditions[0])
        if shown.allSatisfy({ $0 < width }), isMovingValue(right, for: join.rightKeys) {
            return .project(.join(left, right, join), outputs)
        }
        guard shown.allSatisfy({ $0 >= width }), isMovingValue(left, for: join.leftKeys) else { return plan }
        swap(&join.leftKeys, &join.rightKeys)
        join.condition = conditions[0].mappingColumns { $0 < width ? $0 + rightWidth : $0 - width }
        return .project(.join(right, left, join), outputs.map { $0.mappingColumns { $0 - width } })
    }

    /// Whether the plan computes at most one row for each key.
    private static func isMovingValue(_ plan: Plan, for keys: [Int]) -> Bool {
        var source: Plan = plan
        while true {
            switch source {
            case .project(let input, _), .filter(let input, _), .shared(let input, _): source = input
            case .aggregate where plan.uniqueKeys.contains(where: Set(keys).isSuperset): return true
            default: return plan.isAtMostOneRow && !plan.isConstant
            }
        }
    }
}
