internal import Dataflow

/// WITH RECURSIVE in views. A dataflow has no loops, so each level gets operators of its own. Constants must show which
/// level is the last: a column counts the levels, and a condition limits it.
enum RecursionLevels {
    /// Each level keeps the state of its joins.
    static let levelsMax = 64

    /// How often the step reads the rows of the level before. If it read them twice, the plan would double with each
    /// level.
    static func reads(_ own: Plan, in step: Plan) -> Int {
        step == own ? 1 : step.inputs.reduce(0) { $0 + reads(own, in: $1) }
    }

    /// The rows of all levels. In the step, `own` stands for the rows of the level before. nil if nothing limits the
    /// levels.
    static func unrolled(_ base: Plan, _ step: Plan, own: Plan, isDistinct: Bool) throws(Failure) -> Plan? {
        func level(_ plan: Plan) -> Plan {
            isDistinct ? .aggregate(plan, groupBy: Array(plan.types.indices), calls: []) : plan
        }
        // Each level is a shared part of the plan. Conditions do not go into shared parts, so the last level is found
        // in `bare`, a plan without them.
        var levels = [Plan.shared(level(base))]
        var bare = level(base)
        while levels.count <= levelsMax {
            bare = level(step.replacing(own, by: bare))
            if try FilterPushdown.apply(bare).isEmpty { return level(.unionAll(levels)) }
            levels.append(.shared(level(step.replacing(own, by: levels[levels.count - 1]))))
        }
        return nil
    }
}

extension Plan {
    fileprivate func replacing(_ part: Plan, by other: Plan) -> Plan {
        self == part ? other : with(inputs: inputs.map { $0.replacing(part, by: other) })
    }

    /// Constants say that there is never a row.
    var isEmpty: Bool {
        switch self {
        case .leaf: false
        case .values(let rows, _): rows.isEmpty
        case .filter(.values(let rows, let types), let condition):
            rows.allSatisfy { row in
                let row = zip(row, types).map { Expression.literal($0, type: $1) }
                return Self.isNeverTrue(ConstantFolding.foldAll(condition.substituting(row)))
            }
        case .filter(let input, let condition): input.isEmpty || condition.conjuncts.contains(where: Self.isNeverTrue)
        case .aggregate(let input, let groupBy, let calls): input.isEmpty && (!groupBy.isEmpty || calls.isEmpty)
        case .cross(let left, let right, _): left.isEmpty || right.isEmpty
        case .join(let left, let right, let join):
            switch join.kind {
            case .inner, .semi: left.isEmpty || right.isEmpty
            case .left, .anti: left.isEmpty
            case .full: left.isEmpty && right.isEmpty
            }
        case .asOf(let left, let right, let join): left.isEmpty || !join.isOuter && right.isEmpty
        case .project, .rowNumber, .topN, .unionAll, .repeated, .shared, .analytic: inputs.allSatisfy(\.isEmpty)
        }
    }

    private static func isNeverTrue(_ condition: Expression) -> Bool {
        condition.literalValue == .boolean(false) || condition.literalValue == .null
    }
}
