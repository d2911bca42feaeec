internal import Dataflow

/// Rule: a limit on the distance between two sides of a join gets its normal form, `f(a) <= g(b) + distance`. All later
/// rules and the join's own search read only that form.
///
/// If the distance is only a safe estimate, the written condition stays behind it.
enum JoinBounds {
    static func apply(_ plan: Plan) -> Plan {
        let plan: Plan = plan.with(inputs: plan.inputs.map(apply))
        guard case .join(let left, let right, var join) = plan, let condition: Expression = join.condition else {
            return plan
        }
        let pairs: Plan = .cross(left, right, location: -1)
        let normal: [Expression] = condition.conjuncts.flatMap { forms(of: $0, over: pairs, width: left.types.count) }
        if normal != condition.conjuncts { join.condition = Plan.conjunction(normal) }
        return .join(left, right, join)
    }

    private static func forms(of condition: Expression, over pairs: Plan, width: Int) -> [Expression] {
        func readsBothSides(_ part: Expression) -> Bool { Set(part.columnsUsed.map { $0 < width }).count == 2 }
        guard readsBothSides(condition), !condition.readsClock, !condition.isVolatile else { return [condition] }
        if case .not(let inner) = condition, let parts: [Expression] = opposites(of: inner) {
            return parts.flatMap { forms(of: $0, over: pairs, width: width) }
        }
        if case let ends = ends(ofRangeIn: condition, over: pairs), !ends.isEmpty { return ends + [condition] }
        guard condition.children.contains(where: readsBothSides) else { return [condition] }
        let bounds: [TimeBound] = TimeBound.all(in: condition)
        guard !bounds.isEmpty else { return numbers(condition, readsBothSides) ?? [condition] }
        let types: [DataType] = pairs.types
        return bounds.map { $0.comparison(over: types, alone: $0.earlier) } + (bounds[0].isExact ? [] : [condition])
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

    /// For `a - b < c` and `abs(a - b) < c` with exact numbers, in a type in which they cannot overflow.
    private static func numbers(_ condition: Expression, _ readsBothSides: (Expression) -> Bool) -> [Expression]? {
        guard let (less, more, isStrict) = condition.inequality, less.isConstant != more.isConstant else { return nil }
        let (value, limit): (Expression, Expression) = less.isConstant ? (more, less) : (less.underAbs ?? less, more)
        guard case .call(let key, let operands, let type) = value, key.functionName == "-", operands.count == 2,
            operands.allSatisfy({ [.smallint, .integer, .bigint, .numeric].contains($0.type) && !readsBothSides($0) }),
            [.smallint, .integer, .bigint, .numeric].contains(limit.type)
        else { return nil }
        let wide: String = Set([type, limit.type]).isSubset(of: [.smallint, .integer]) ? "bigint" : "numeric"
        let text: String = "a::\(wide) \(less.isConstant ? ">" : "<")\(isStrict ? "" : "=") b::\(wide) + c::\(wide)"
        do throws(Failure) {
            return try (less.underAbs == nil ? [operands] : [operands, operands.reversed()]).map {
                own throws(Failure) in
                try .formula(text, own[0], own[1], limit)
            }
        } catch { return nil }
    }

    /// What follows from `tstzrange(low, high) @> time`. A NULL would be no bound.
    private static func ends(ofRangeIn condition: Expression, over pairs: Plan) -> [Expression] {
        guard case .call(let key, let operands, _) = condition, ["@>", "<@"].contains(key.functionName),
            case let place = key.hasPrefix("@>") ? 0 : 1, case let time = operands[1 - place],
            case .call(let maker, let ends, _) = operands[place],
            ["tsrange", "tstzrange"].contains(maker.functionName),
            ClockTypes.all.contains(time.type),
            ends.prefix(2).allSatisfy({ TimeSum($0) != nil && $0.columnsUsed.allSatisfy(pairs.isNeverNull) })
        else { return [] }
        let atMost: String = "<=(\(time.type.name),\(time.type.name))"
        return [[ends[0], time], [time, ends[1]]].map { .call(atMost, $0, type: .boolean) }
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
