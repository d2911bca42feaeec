internal import Dataflow

/// A materialized view may show a comparison with the clock, as in `SELECT due < now() AS is_late`. The value must
/// change when the time comes, without all rows being computed again at each tick. This optimiser rule arranges that
/// for comparisons in select lists, in join conditions and in complex filters. ``TemporalFilters`` handles plain
/// filters, and calls this rule for the rest.
///
/// Each row is duplicated, once for each span of time in which the comparison keeps its result, with that result as a
/// column. A filter by the clock then shows one of the duplicates at a time.
enum ClockComparisons {
    /// Rewrites the expressions of the plan's top operation. Other uses of the clock stay, and are refused later.
    static func apply(_ plan: Plan) throws(Failure) -> Plan {
        guard plan.expressions.contains(where: \.readsClock) else { return plan }
        switch plan {
        case .project(var input, let expressions):
            let plain: [Expression] = try replace(in: expressions, over: &input)
            return .project(input, plain)
        case .filter(var input, let condition):
            let columns: [Int] = Array(input.types.indices)
            let plain: [Expression] = try replace(in: [condition], over: &input)
            return .selecting(.filter(input, plain[0]), columns)
        case .analytic(var input, .expand):
            let (width, count): (Int, Int) = (input.types.count, plan.types.count)
            let plain: [Expression: Expression] = Dictionary(
                zip(plan.expressions, try replace(in: plan.expressions, over: &input))
            ) { first, _ in first }
            let added: Int = input.types.count - width
            return .selecting(
                plan.with(inputs: [input]).mappingExpressions { plain[$0] ?? $0 },
                (0..<count).map { $0 < width ? $0 : $0 + added })
        case .join(let left, let right, let join): return try self.join(left, right, join)
        default: return plan
        }
    }

    /// Rewrites a join's condition. Each comparison becomes a column of the side that has its time.
    private static func join(_ first: Plan, _ second: Plan, _ written: Plan.Join) throws(Failure) -> Plan {
        var (left, right, join): (Plan, Plan, Plan.Join) = (first, second, written)
        let (width, count): (Int, Int) = (left.types.count, Plan.join(left, right, join).types.count)
        let found: [Comparison] = try comparisons(in: join.condition?.conjuncts ?? [])
        var values: [Expression: Expression] = [:]
        for comparison in found where comparison.time.columnsUsed.allSatisfy({ $0 < width }) {
            values[comparison.written] = add(comparison.time, comparison.condition, to: &left)
        }
        let shift: Int = left.types.count
        func place(_ column: Int) -> Int { column < width ? column : column - width + shift }
        for comparison in found
        where values[comparison.written] == nil && comparison.time.columnsUsed.allSatisfy({ $0 >= width }) {
            let time: Expression = comparison.time.mappingColumns { $0 - width }
            values[comparison.written] = add(time, comparison.condition, to: &right).mappingColumns { $0 + shift }
        }
        join.condition = join.condition?.rewriting { part in
            values[part] ?? part.columnIndex.map { .column(place($0), type: part.type) }
        }
        guard join.kind == .inner, let condition: Expression = join.condition, condition.readsClock else {
            return .selecting(.join(left, right, join), (0..<count).map(place))
        }
        // A time is made of both sides.
        join.condition = Plan.conjunction(condition.conjuncts.filter { !$0.readsClock })
        let pairs: Plan = .filtered(.join(left, right, join), condition.conjuncts.filter(\.readsClock))
        return .selecting(try apply(pairs), (0..<count).map(place))
    }

    private static func replace(in expressions: [Expression], over input: inout Plan) throws(Failure) -> [Expression] {
        var values: [Expression: Expression] = [:]
        for comparison in try comparisons(in: expressions) {
            values[comparison.written] = add(comparison.time, comparison.condition, to: &input)
        }
        return expressions.map { $0.rewriting { values[$0] } }
    }

    private struct Comparison {
        var written: Expression
        var time: Expression
        var condition: ClockCondition
    }

    /// Returns the comparisons with the clock in the expressions, each only once.
    private static func comparisons(in expressions: [Expression]) throws(Failure) -> [Comparison] {
        var found: [Comparison] = []
        var open: [Expression] = expressions.reversed()
        while let part: Expression = open.popLast() {
            guard let (time, condition) = try TemporalFilters.comparison(part), time.slots(.shared).isEmpty else {
                open += part.children.reversed()
                continue
            }
            if !found.contains(where: { $0.written == part }) {
                found.append(Comparison(written: part, time: time, condition: condition))
            }
        }
        return found
    }

    /// Adds a column with the comparison's present result, and returns the comparison's value.
    private static func add(_ time: Expression, _ condition: ClockCondition, to plan: inout Plan) -> Expression {
        let width: Int = plan.types.count
        let call: OperatorKind.Expand.Call = OperatorKind.Expand.Call(
            key: "clock_phases(\(time.type.name),text)",
            arguments: [time.mayFail ? .attempt(time) : time, .literal(.text(condition.text), type: .text)],
            types: [.boolean, time.type, time.type])
        let span: OperatorKind.Temporal = OperatorKind.Temporal(bounds: [
            OperatorKind.Temporal.Bound(kind: .from, column: width + 1, offset: 0),
            OperatorKind.Temporal.Bound(kind: .before, column: width + 2, offset: 0),
        ])
        let phases: Plan = .analytic(plan, .expand(OperatorKind.Expand(functions: [call])))
        plan = .selecting(.analytic(phases, .temporal(span)), Array(0...width))
        let result: Expression = .column(width, type: .boolean)
        guard time.mayFail else { return result }
        // An error of the time counts only where the comparison is needed.
        let unknown: Expression.Branch = Expression.Branch(
            condition: .isNull(time), value: .literal(.null, type: .boolean))
        return .branches([unknown], otherwise: result, type: .boolean)
    }
}
