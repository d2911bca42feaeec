internal import Dataflow

/// An optimiser rule for `EXISTS` and `NOT EXISTS` with an inequality, such as `EXISTS (SELECT FROM b WHERE b.k = a.k
/// AND b.x > a.x)`. As written, each new row would be compared with all rows of its key on the other side. But the
/// answer depends only on the greatest `b.x` of the key (for `<` on the least, and for `<>` on both). So the rule
/// reduces the sub-query's side to these extremes with an aggregate.
enum ExtremePartner {
    /// Returns the rewritten join. nil unless it is a semi or anti join with one such comparison, and no other
    /// condition.
    static func apply(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        let width: Int = left.types.count
        guard !join.kind.isWide, case .call(let key, let operands, _) = join.condition, operands.count == 2,
            operands[0].type == operands[1].type, OperatorKind.Join.Range.serves(operands[0].type),
            let place: Int = operands.firstIndex(where: { $0.columnsUsed.min() ?? 0 >= width }),
            operands[1 - place].columnsUsed.allSatisfy({ $0 < width }), !operands[place].mayFail,
            operands[place].readsRowAlone, !operands[place].isVolatile
        else { return nil }
        let functions: [AggregateCall.Function]
        switch key.functionName {
        case "<", "<=": functions = [place == 0 ? .min : .max]
        case ">", ">=": functions = [place == 0 ? .max : .min]
        case "<>": functions = [.min, .max]
        default: return nil
        }
        let value: Expression = operands[place].mappingColumns { $0 - width }
        let keys: [Int] = Array(join.rightKeys.indices)
        let extremes: Plan = .aggregate(
            .project(right, join.rightKeys.map { right.columns[$0] } + [value]), groupBy: keys,
            calls: functions.map { AggregateCall(function: $0, argument: keys.count, type: value.type) })
        let tests: [Expression] = functions.indices.map { index in
            var compared: [Expression] = operands
            compared[place] = .column(width + keys.count + index, type: value.type)
            return .call(key, compared, type: .boolean)
        }
        var reduced: Plan.Join = join
        reduced.rightKeys = keys
        reduced.range = nil
        reduced.condition = tests.count == 1 ? tests[0] : .or(tests)
        return .join(left, extremes, reduced)
    }
}
