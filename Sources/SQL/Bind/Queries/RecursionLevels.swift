internal import Dataflow

/// A materialized view is kept up to date by a fixed graph of operators, so it cannot simply rerun a WITH RECURSIVE
/// query until no rows are added. This type builds such a graph from the query's base and its recursive step, in one of
/// two ways. A *level* is one round of the recursion.
///
/// If a column counts the levels and a condition limits it to a few, as in `WHERE level < 20`, the recursion is
/// unrolled: each level gets operators of its own on all worker threads. Otherwise one operator runs the step in a
/// loop.
enum RecursionLevels {
    /// The most levels that are unrolled. Each level keeps the state of its joins.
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
            // Each test for an empty level costs more than the one before. So the deepest allowed level is tested
            // early: unless it is empty, no level will be.
            if levels.count == 6 {
                let last: Plan = (6...levelsMax).reduce(bare) { rows, _ in level(step.replacing(own, by: rows)) }
                guard step.hasLiteral, try FilterPushdown.apply(last).isEmpty else { return nil }
            }
            bare = level(step.replacing(own, by: bare))
            if try FilterPushdown.apply(bare).isEmpty { return level(.unionAll(levels)) }
            levels.append(.shared(level(step.replacing(own, by: levels[levels.count - 1]))))
        }
        return nil
    }
}

extension RecursionLevels {
    /// Plans the recursion as one operator with a loop. Returns nil unless each row of the step follows from one row of
    /// the level before.
    static func looped(_ base: Plan, _ step: Plan, own: BoundQuery, isDistinct: Bool) -> Plan? {
        let types: [DataType] = base.types
        var leaf = Plan.Leaf(
            id: RelationID("\(own.recursion ?? "") \(types.map(\.name))"), name: own.recursion ?? "", node: nil,
            names: own.columns.map(\.name) + ["level"],
            types: types + [.bigint], isNullable: types.map { _ in true } + [false], isAppendOnly: false, key: [],
            eventTimes: [])
        leaf.isRecursive = true
        let marked: Plan = step.replacing(.shared(own.plan), by: .selecting(.leaf(leaf), Array(types.indices)))
        guard let next: Plan = withLevel(marked) else { return nil }
        let first: Plan = .project(base, base.columns + [.literal(.null, type: .bigint)])
        let rows: Plan = .selecting(
            .analytic(.unionAll([first, next]), .recursion(.init(id: leaf.id, isDistinct: isDistinct))),
            Array(types.indices))
        // The recursion operator tells 1.0 from 1.00, so an aggregate removes such duplicates.
        return isDistinct && types.contains(where: \.hasSeveralEncodings)
            ? .aggregate(rows, groupBy: Array(types.indices), calls: []) : rows
    }

    /// The same plan, with the level of the recursion's row as one more column.
    private static func withLevel(_ plan: Plan) -> Plan? {
        if case .leaf = plan { return .selecting(plan, plan.types.indices + [plan.types.count - 1]) }
        var inputs: [Plan] = plan.inputs
        guard let side: Int = inputs.firstIndex(where: \.readsRecursion), let rows: Plan = withLevel(inputs[side])
        else { return nil }
        let level: Int = inputs[...side].reduce(0) { $0 + $1.types.count }
        inputs[side] = rows
        switch plan {
        case .shared: return rows
        case .project(_, let values): return .project(rows, values + [rows.columns[level]])
        case .aggregate(_, let groupBy, []): return .aggregate(rows, groupBy: groupBy + [level], calls: [])
        case .join(_, _, let join) where join.kind == .inner || side == 0 && join.kind != .full: break
        case .filter, .cross, .analytic(_, .expand): break
        default: return nil
        }
        let wider: Plan = plan.with(inputs: inputs).mappingExpressions {
            $0.mappingColumns { $0 < level ? $0 : $0 + 1 }
        }
        return .selecting(wider, wider.types.indices.filter { $0 != level } + [level])
    }
}

extension Plan {
    /// Whether it is a part of a recursion's step, and depends on that one's rows.
    var readsRecursion: Bool {
        switch self {
        case .leaf(let leaf): leaf.isRecursive
        case .analytic(_, .recursion): false
        default: inputs.contains(where: \.readsRecursion)
        }
    }

    fileprivate var hasLiteral: Bool {
        func has(_ value: Expression) -> Bool { value.literalValue != nil || value.children.contains(where: has) }
        return expressions.contains(where: has) || inputs.contains(where: \.hasLiteral)
    }

    fileprivate func replacing(_ part: Plan, by other: Plan) -> Plan {
        self == part ? other : with(inputs: inputs.map { $0.replacing(part, by: other) })
    }

    /// Whether the plan's constants prove that it never has a row.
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
