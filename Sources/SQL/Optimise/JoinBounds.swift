internal import Dataflow

/// A join can search an ordered index, and delete old rows, if its condition limits how far apart the values of its two
/// sides may be. Users write such limits in many ways: `abs(a.x - b.x) < 5`, `OVERLAPS`, or a range that contains a
/// time. This optimiser rule recognises them, and adds each limit to the condition as a *bound* in the normal form
/// `f(a) <= g(b) + distance`. All later rules and the join's own search read only that form.
///
/// A bound only narrows the search. It is true for each pair that the written condition accepts, also with NaN and
/// infinite values. The written condition stays after the bound, and decides.
enum JoinBounds {
    static func apply(_ plan: Plan) -> Plan {
        let plan: Plan = plan.with(inputs: plan.inputs.map(apply))
        guard case .join(let left, let right, var join) = plan, let condition: Expression = join.condition else {
            return plan
        }
        let pairs: Plan = .cross(left, right, location: -1)
        let width: Int = left.types.count
        var conjuncts: [Expression] = []
        // The search ignores limits that follow a condition which may fail. So a written condition that has bounds is
        // moved after further limits, but not after any other condition whose errors it may guard against.
        var waiting: [Expression] = []
        for written in withoutNegations(condition, width: width) {
            let bounds: [Expression] = bounds(of: written, over: pairs, width: width)
            if !bounds.isEmpty {
                conjuncts += bounds
                waiting.append(written)
                continue
            }
            if written.mayFail, !isLimit(written) { conjuncts += exchange(&waiting, with: []) }
            conjuncts.append(written)
        }
        conjuncts += waiting
        if conjuncts != condition.conjuncts { join.condition = Plan.conjunction(conjuncts) }
        return .join(left, right, join)
    }

    /// The conjuncts of a join's condition, with `a >= b` in the place of `NOT a < b`. The left side has `width` columns.
    static func withoutNegations(_ condition: Expression, width: Int) -> [Expression] {
        condition.conjuncts.flatMap { conjunct -> [Expression] in
            guard case .not(let inner) = conjunct, isBetweenSides(conjunct, width: width) else { return [conjunct] }
            return opposites(of: inner) ?? [conjunct]
        }
    }

    /// Whether an expression reads both sides, and gives the same value each time.
    private static func isBetweenSides(_ part: Expression, width: Int) -> Bool {
        Set(part.columnsUsed.map { $0 < width }).count == 2 && !part.readsClock && !part.isVolatile
    }

    /// Whether the condition is an inequality that can fail only by an overflow of a sum, as in `a.x <= b.x + 1`.
    private static func isLimit(_ condition: Expression) -> Bool {
        func isSum(_ value: Expression) -> Bool {
            guard case .call(let key, let operands, _) = value, ["+", "-"].contains(key.functionName) else {
                return !value.mayFail || TimeSum(value) != nil
            }
            return operands.allSatisfy(isSum)
        }
        return condition.inequality != nil && condition.children.allSatisfy(isSum)
    }

    /// Returns a condition's bounds in normal form. Empty if the condition has no bounds, or is in normal form already.
    private static func bounds(of condition: Expression, over pairs: Plan, width: Int) -> [Expression] {
        func readsBothSides(_ part: Expression) -> Bool { isBetweenSides(part, width: width) }
        guard readsBothSides(condition) else { return [] }
        var times: [TimeBound] = TimeBound.all(in: condition)
        let mixesSides: Bool = condition.children.contains(where: readsBothSides)
        if times.isEmpty {
            times = implied(by: condition, over: pairs)
        } else if !mixesSides {
            return []
        }
        guard times.isEmpty else { return times.map { $0.comparison(over: pairs.types, alone: $0.earlier) } }
        return mixesSides ? numbers(condition, readsBothSides) : []
    }

    /// The comparisons that all hold if an inequality, or each of several, is false.
    private static func opposites(of condition: Expression) -> [Expression]? {
        if case .or(let parts) = condition {
            let all: [[Expression]] = parts.compactMap(opposites)
            return all.count == parts.count ? all.flatMap(\.self) : nil
        }
        guard let (less, more, isStrict) = condition.inequality, less.type == more.type,
            // An earlier part may guard against an error.
            !condition.mayFail || TimeSum(less) != nil && TimeSum(more) != nil
        else { return nil }
        return [.call("\(isStrict ? "<=" : "<")(\(more.type.name),\(less.type.name))", [more, less], type: .boolean)]
    }

    /// The bounds of `a - b < c` and `abs(a - b) < c` with exact numbers, in a type in which they cannot overflow.
    ///
    /// They include their limit, because a difference of equal infinities is NaN, which is greater than all numbers.
    private static func numbers(_ condition: Expression, _ readsBothSides: (Expression) -> Bool) -> [Expression] {
        guard let (less, more, _) = condition.inequality, less.isConstant != more.isConstant else { return [] }
        let (value, limit): (Expression, Expression) = less.isConstant ? (more, less) : (less.underAbs ?? less, more)
        guard case .call(let key, let operands, let type) = value, key.functionName == "-", operands.count == 2,
            operands.allSatisfy({ [.smallint, .integer, .bigint, .numeric].contains($0.type) && !readsBothSides($0) }),
            [.smallint, .integer, .bigint, .numeric].contains(limit.type)
        else { return [] }
        let types: Set<DataType> = [type, limit.type]
        let wide: String = types.isSubset(of: [.smallint, .integer]) ? "bigint" : "numeric"
        var sum: String = "b::\(wide) + c::\(wide)"
        // If the sum is NaN, the difference may be above the limit for any `a`.
        if less.isConstant, types.contains(.numeric) {
            sum = "CASE WHEN \(sum) = 'NaN' THEN '-Infinity' ELSE \(sum) END"
        }
        let text: String = "a::\(wide) \(less.isConstant ? ">=" : "<=") \(sum)"
        let orders: [[Expression]] = less.underAbs == nil ? [operands] : [operands, operands.reversed()]
        do throws(Failure) {
            return try orders.map { own throws(Failure) in try .formula(text, own[0], own[1], limit) }
        } catch { return [] }
    }

    /// The bounds that hold wherever a condition is true.
    private static func implied(by condition: Expression, over pairs: Plan) -> [TimeBound] {
        func bounds(_ own: Expression) -> [TimeBound] { implied(by: own, over: pairs) }
        func atMost(_ less: Expression, _ more: Expression) -> [TimeBound] {
            TimeBound.all(in: .call("<=()", [less, more], type: .boolean))
        }
        switch condition {
        case .and(let parts): return parts.flatMap(bounds)
        case .or(let parts): return TimeBound.common(to: parts.map(bounds))
        case .not(let inner): return (opposites(of: inner) ?? []).flatMap(bounds)
        case .call(Expression.sharingKey, let operands, _) where !operands.contains { $0.calls(Expression.sharingKey) }:
            return bounds(
                operands[operands.count - 1].rewriting {
                    if case .slot(.shared, let number, _) = $0 { operands[number] } else { nil }
                })
        case .call(let key, let operands, _) where key.functionName == "=":
            return atMost(operands[0], operands[1]) + atMost(operands[1], operands[0])
        case .call(let key, let operands, _) where key.functionName == "overlaps" && operands.count == 4:
            // Either end may be the earlier one.
            let periods: [[Expression]] = [0, 2].map { start in
                let sum: Expression = .call("+()", Array(operands[start...start + 1]), type: operands[start].type)
                return [operands[start], operands[start + 1].type == .interval ? sum : operands[start + 1]]
            }
            return [periods, periods.reversed()].flatMap { both in
                TimeBound.common(to: both[0].flatMap { own in both[1].map { atMost(own, $0) } })
            }
        case .call(let key, let operands, _) where ["@>", "<@", "&&"].contains(key.functionName):
            let ends: [[Expression]] = operands.compactMap { self.ends(of: $0, over: pairs) }
            // Each range contains an empty one.
            guard ends.count == 2, key.hasPrefix("&&") || operands.contains(where: { $0.type.bound == nil }) else {
                return []
            }
            return atMost(ends[0][0], ends[1][1]) + atMost(ends[1][0], ends[0][1])
        default: return withOperandsOfExtreme(condition, over: pairs)?.flatMap(bounds) ?? TimeBound.all(in: condition)
        }
    }

    /// Returns the two ends of `tstzrange(low, high)`, or a single time as both ends. A NULL end would mean that there
    /// is no bound.
    private static func ends(of range: Expression, over pairs: Plan) -> [Expression]? {
        if ClockTypes.all.contains(range.type) { return [range, range] }
        guard case .call(let maker, let ends, _) = range, ["tsrange", "tstzrange"].contains(maker.functionName),
            ends.allSatisfy({ $0.columnsUsed.allSatisfy(pairs.isNeverNull) })
        else { return nil }
        return Array(ends.prefix(2))
    }

    /// Splits a comparison that has the greatest of two times on its lesser side, or the least on its greater side,
    /// into one comparison for each time. Both follow from the original.
    private static func withOperandsOfExtreme(_ comparison: Expression, over pairs: Plan) -> [Expression]? {
        guard let (less, more, _) = comparison.inequality else { return nil }
        var open: [(part: Expression, isLess: Bool)] = [(less, true), (more, false)]
        while let (part, isLess) = open.popLast() {
            if case .call(let key, let operands, _) = part,
                case let name = (ZonedFunctions.split(key)?.key ?? key).functionName,
                ["+", "-", "extract", "date_part"].contains(name), operands.count == 2
            {
                open += [(operands[0], isLess), (operands[1], isLess != (name == "-"))]
            }
            guard case .branches(let branches, let second, _) = part, branches.count == 1,
                case let both = [branches[0].value, second],
                both.allSatisfy({ TimeSum($0) != nil && $0.columnsUsed.allSatisfy(pairs.isNeverNull) }),
                part == ExpressionBinder.first(isLess, among: both, part.type)
            else { continue }
            // The same value may also stand on the other side.
            var count: Int = 0
            _ = comparison.rewriting {
                count += $0 == part ? 1 : 0
                return nil
            }
            if count == 1 { return both.map { own in comparison.rewriting { $0 == part ? own : nil } } }
        }
        return nil
    }
}

extension Plan {
    fileprivate func isNeverNull(_ column: Int) -> Bool {
        switch self {
        case .leaf(let leaf): !leaf.isNullable[column]
        case .filter(let input, _), .shared(let input, _): input.isNeverNull(column)
        case .project(let input, let values): values[column].columnIndex.map(input.isNeverNull) == true
        case .cross(let left, let right, _):
            column < left.types.count ? left.isNeverNull(column) : right.isNeverNull(column - left.types.count)
        default: false
        }
    }
}
