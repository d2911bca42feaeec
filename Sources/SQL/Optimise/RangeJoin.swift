internal import Dataflow

/// An optimiser rule for a join that has no equality, but compares its sides by order, as in `a.price BETWEEN b.low AND
/// b.high` or `a.start < b.end AND b.start < a.end`. Instead of comparing every pair of rows, such a join can look for
/// partners in an ordered index. The rule picks an upper and a lower limit for that search from the condition. It also
/// understands the range operators `@>`, `<@` and `&&`, and `x < high OR high IS NULL`. The condition itself is still
/// checked. ``ProductRule`` applies the rule.
enum RangeJoin {
    /// A comparison of an expression over the left columns with one over the right columns.
    private struct Bound {
        /// Whether the left value must be the smaller one.
        var isUpper: Bool
        var left: Expression
        var right: Expression
    }

    /// Returns the join with an ordered index, or nil if its condition has no such comparison.
    static func apply(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        let width = left.types.count
        let conditions = join.condition?.conjuncts ?? []
        let bounds = (conditions + conditions.flatMap(implied)).compactMap { bound(of: $0, width) }
        let (uppers, lowers) = (bounds.filter(\.isUpper), bounds.filter { !$0.isUpper })
        // Two limits for the same value are more useful than two for different ones.
        let both = uppers.flatMap { upper in lowers.map { (upper, $0) } }
        let best = both.first { $0.left == $1.left || $0.right == $1.right } ?? both.first
        let (upper, lower) = (best?.0 ?? uppers.first, best?.1 ?? lowers.first)
        guard upper != nil || lower != nil else { return nil }
        var sides = JoinSides(left: left, right: right)
        for condition in conditions { sides.note(condition) }
        var ranged = join
        ranged.range = OperatorKind.Join.Range(
            upper: upper.map { sides.columns($0.left, $0.right) }, lower: lower.map { sides.columns($0.left, $0.right) }
        )
        return sides.joined(left, right, ranged, where: conditions)
    }

    /// The comparisons that follow from `range @> x`, `range && range` or `x < high OR high IS NULL`.
    private static func implied(by condition: Expression) -> [Expression] {
        switch condition {
        case .call(let key, let operands, _) where operands.contains { $0.type.bound != nil }:
            guard ["@>", "<@", "&&"].contains(key.functionName) else { return [] }
            func end(_ name: String, _ value: Expression) -> Expression {
                value.type.bound.map { .call("\(name)(\(value.type.name))", [value], type: $0) } ?? value
            }
            return [0, 1].flatMap { atMost(end("lower", operands[$0]), end("upper", operands[1 - $0])) }
        case .or(let parts) where parts.count == 2:
            for (test, other) in [(parts[0], parts[1]), (parts[1], parts[0])] {
                guard case .isNull(.column(let column, _)) = test, case .call(let key, let operands, _) = other,
                    operands.contains(where: { NullRejection.isNull($0, whereNull: [column]) })
                else { continue }
                if ["<", "<="].contains(key.functionName) { return atMost(operands[0], operands[1]) }
                if [">", ">="].contains(key.functionName) { return atMost(operands[1], operands[0]) }
            }
            return []
        default: return []
        }
    }

    /// `low <= high`, but true if one of them is NULL or fails. Nothing if the type has no least and greatest value.
    private static func atMost(_ low: Expression, _ high: Expression) -> [Expression] {
        let type = low.type
        guard type == high.type, let ends = extremes[type], let cast = FunctionRegistry.cast(from: .text, to: type)
        else { return [] }
        let operands = zip([low, high], ends).map { value, end -> Expression in
            let extreme = ConstantFolding.fold(.call(cast.functionKey, [.literal(.text(end), type: .text)], type: type))
            return .coalesce([value.mayFail ? .attempt(value) : value, extreme], type: type)
        }
        return [.call("<=(\(type.name),\(type.name))", operands, type: .boolean)]
    }

    private static let extremes: [DataType: [String]] = [
        .integer: ["\(Int32.min)", "\(Int32.max)"], .bigint: ["\(Int64.min)", "\(Int64.max)"],
        .numeric: ["-Infinity", "NaN"], .double: ["-Infinity", "NaN"], .date: ["-infinity", "infinity"],
        .timestamp: ["-infinity", "infinity"], .timestamptz: ["-infinity", "infinity"],
    ]

    private static func bound(of condition: Expression, _ width: Int) -> Bound? {
        guard case .call(let key, let operands, _) = condition, operands.count == 2,
            operands[0].type == operands[1].type, OperatorKind.Join.Range.serves(operands[0].type)
        else { return nil }
        var isUpper: Bool
        switch key.functionName {
        case "<", "<=": isUpper = true
        case ">", ">=": isUpper = false
        default: return nil
        }
        var (first, second) = (operands[0], operands[1])
        if first.columnsUsed.contains(where: { $0 >= width }) {
            (first, second) = (second, first)
            isUpper.toggle()
        }
        let (own, other) = (first.columnsUsed, second.columnsUsed)
        guard !own.isEmpty, !other.isEmpty, own.allSatisfy({ $0 < width }), other.allSatisfy({ $0 >= width }) else {
            return nil
        }
        return Bound(isUpper: isUpper, left: first, right: second.mappingColumns { $0 - width })
    }
}
