internal import Dataflow

/// An optimiser rule for a materialized view that filters by a changing value, as in `WHERE x > (SELECT avg(x) FROM
/// t)`. Planned as an ordinary join, every row would carry the average, and each change of the average would replace
/// all rows.
///
/// The rule uses a semi join instead, which only tests the rows and adds no column to them. When the average moves,
/// only the rows between its old and its new value then change.
enum MovingBoundary {
    /// A join with the value's side, which keeps some of the other side's rows.
    private typealias Step = (kind: OperatorKind.Join.Kind, condition: Expression)

    /// The limit on the steps, because each step stores the rows again.
    private static var stepsMax: Int { 3 }

    static func apply(_ plan: Plan) -> Plan {
        let plan: Plan = plan.with(inputs: plan.inputs.map(apply))
        guard case .project(var core, let outputs) = plan else { return plan }
        var conditions: [Expression] = []
        if case .filter(let input, let condition) = core { (core, conditions) = (input, condition.conjuncts) }
        guard case .join(var left, var right, var join) = core, join.kind == .inner, join.range == nil else {
            return plan
        }
        let (width, rightWidth): (Int, Int) = (left.types.count, right.types.count)
        let parts = Parts((join.condition?.conjuncts ?? []) + conditions, over: core.types, width: width)
        let steps: [Step] = parts.ofPairs.flatMap(steps)
        guard steps.count <= stepsMax, steps.contains(where: { $0.condition.inequality != nil }) else { return plan }
        let shown: Set<Int> = outputs.reduce(into: []) { $0.formUnion($1.columnsUsed) }
        if shown.allSatisfy({ $0 < width }), isMovingValue(right, for: join.rightKeys) {
            right = .filtered(right, parts.ofRight)
            return .project(.filtered(steps.reduce(left) { joined($0, right, join, $1) }, parts.ofLeft), outputs)
        }
        guard shown.allSatisfy({ $0 >= width }), isMovingValue(left, for: join.leftKeys) else { return plan }
        left = .filtered(left, parts.ofLeft)
        swap(&join.leftKeys, &join.rightKeys)
        let rows: Plan = steps.reduce(right) { rows, step in
            joined(
                rows, left, join,
                (step.kind, step.condition.mappingColumns { $0 < width ? $0 + rightWidth : $0 - width }))
        }
        return .project(.filtered(rows, parts.ofRight), outputs.map { $0.mappingColumns { $0 - width } })
    }

    /// The conditions of a join, by what they are checked for.
    ///
    /// `latest - at < INTERVAL '1 hour'` would have to be checked for all rows whenever `latest` moves. But it agrees with its
    /// bound unless a time is infinite, and then it fails whatever the other time is. So the pairs are checked by the bound,
    /// and each infinite time by the written condition.
    private struct Parts {
        private(set) var ofPairs: [Expression] = []
        /// The conditions that are checked for the rows of one side, over that side's columns.
        private(set) var ofLeft: [Expression] = []
        private(set) var ofRight: [Expression] = []

        /// The left side has `width` of the pairs' columns.
        init(_ conditions: [Expression], over types: [DataType], width: Int) {
            for condition in conditions {
                let bounds: [TimeBound] = TimeBound.all(in: condition)
                let normal: [Expression] = bounds.map { $0.comparison(over: types, alone: $0.earlier) }
                guard let bound: TimeBound = bounds.first, bounds.allSatisfy(\.isExact),
                    normal.allSatisfy(ofPairs.contains),
                    condition.children.contains(where: { Set($0.columnsUsed.map { $0 < width }).count == 2 })
                else {
                    ofPairs.append(condition)
                    continue
                }
                ofLeft.append(Self.check(of: min(bound.earlier, bound.later), by: condition, types))
                ofRight.append(
                    Self.check(of: max(bound.earlier, bound.later), by: condition, types).mappingColumns { $0 - width })
            }
        }

        /// True unless the column is infinite. Then it is the condition, with any finite time for the other column.
        private static func check(of column: Int, by condition: Expression, _ types: [DataType]) -> Expression {
            let time: Expression = .column(column, type: types[column])
            let isFinite: Expression = .call("isfinite(\(time.type.name))", [time], type: .boolean)
            let written: Expression = condition.rewriting { part in
                guard part.columnIndex != nil, part != time else { return nil }
                return .literal(part.type == .timestamp ? .timestamp(0) : .timestamptz(0), type: part.type)
            }
            return .or([isFinite, written])
        }
    }

    /// `ANY` and `ALL` are a `CASE` whose first branch has the comparison.
    private static func steps(of condition: Expression) -> [Step] {
        let (yes, no): (Expression, Expression) = (
            .literal(.boolean(true), type: .boolean), .literal(.boolean(false), type: .boolean)
        )
        var choice: Expression = condition
        if case .not(let operand) = condition { choice = operand }
        guard case .branches(let branches, let otherwise, _) = choice, branches.count > 1, branches[0].value == yes,
            case .coalesce(let operands, _) = branches[0].condition, operands.count == 2, operands[1] == no,
            operands[0].inequality != nil
        else { return [(.semi, condition)] }
        let rest: [Expression.Branch] = Array(branches.dropFirst())
        guard choice == condition else {
            // An anti join would keep a row whose comparison fails.
            if operands[0].mayFail { return [(.semi, condition)] }
            return [(.anti, operands[0]), (.semi, .not(.branches(rest, otherwise: otherwise, type: .boolean)))]
        }
        let isNeverTrue: Bool = (rest.map(\.value) + [otherwise]).allSatisfy { $0.literalValue != nil && $0 != yes }
        return [(.semi, isNeverTrue ? operands[0] : condition)]
    }

    /// Joins the rows with the value's side. The join gets only the columns that it reads, so a change of the other
    /// columns cancels out.
    private static func joined(_ rows: Plan, _ value: Plan, _ join: Plan.Join, _ step: Step) -> Plan {
        var own: Plan.Join = join
        own.kind = step.kind
        own.condition = step.condition
        let width: Int = rows.types.count
        let read: [Int] = own.columnsRead(width: width).right.sorted()
        own = own.mappingColumns(width: width, to: width, left: { $0 }, right: { read.firstIndex(of: $0) ?? 0 })
        return .join(rows, .selecting(value, read), own)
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
