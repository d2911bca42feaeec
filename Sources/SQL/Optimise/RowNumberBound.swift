internal import Dataflow

/// An optimiser rule for "the first n rows of each group", which SQL writes as a filter on `row_number()`, `rank()` or
/// `dense_rank()`: `rn <= n`, `rn < n`, `n >= rn`, `rn = 1` or `rn BETWEEN 1 AND n`. Numbering all rows only to drop
/// most of them is costly, so the rule replaces the function and the filter by a top-n step. ``FilterPushdown`` calls
/// it with the conditions that follow the function.
enum RowNumberBound {
    static func apply(
        _ input: Plan, partitionBy: [Int], orderBy: [SortKey], location: Int, conditions: [Expression]
    ) -> Plan {
        let (limit, kept) = split(conditions, on: input.types.count)
        guard let limit else {
            return .filtered(
                .rowNumber(input, partitionBy: partitionBy, orderBy: orderBy, location: location), conditions)
        }
        if limit <= 0 { return none(of: input) }
        return .filtered(
            .topN(input, partitionBy: partitionBy, orderBy: orderBy, limit: Int(clamping: limit), emitsRowNumber: true),
            kept)
    }

    /// Applies the rule to a rank or a dense rank. Returns nil for other functions, or if there is no limit.
    static func apply(_ input: Plan, _ over: OperatorKind.Over, conditions: [Expression]) -> Plan? {
        let ranking: OperatorKind.TopN.Ranking
        switch over.calls.map(\.function) {
        case [.rank]: ranking = .rank
        case [.denseRank]: ranking = .denseRank
        default: return nil
        }
        let (limit, kept) = split(conditions, on: input.types.count)
        guard let limit else { return nil }
        if limit <= 0 { return none(of: input) }
        let top = OperatorKind.TopN(
            partitionBy: over.partitionBy, orderBy: over.orderBy, limit: Int(clamping: limit), ranking: ranking,
            emitsRowNumber: true, inputIsAppendOnly: false)
        return .filtered(.analytic(input, .top(top)), kept)
    }

    private static func none(of input: Plan) -> Plan {
        .project(
            .filter(input, .literal(.boolean(false), type: .boolean)),
            input.columns + [.literal(.null, type: .bigint)])
    }

    /// The lowest limit in the conditions, and the conditions that say more than that.
    private static func split(_ conditions: [Expression], on number: Int) -> (limit: Int64?, kept: [Expression]) {
        var limit: Int64?
        var kept: [Expression] = []
        for condition in conditions {
            guard let bound = upperBound(of: condition, on: number) else {
                kept.append(condition)
                continue
            }
            limit = min(limit ?? .max, bound.limit)
            if !bound.isAll { kept.append(condition) }
        }
        return (limit, kept)
    }

    /// The highest row number that the condition allows, and whether it allows all lower ones. nil if it is not a
    /// limit.
    private static func upperBound(of condition: Expression, on number: Int) -> (limit: Int64, isAll: Bool)? {
        guard case .call(let key, let operands, _) = condition, operands.count == 2 else { return nil }
        let symbol = key.functionName
        if operands[0].columnIndex == number, let value = integer(operands[1]) { return bound(symbol, value) }
        if operands[1].columnIndex == number, let value = integer(operands[0]) {
            return Expression.mirrored[symbol].flatMap { bound($0, value) }
        }
        return nil
    }

    private static func bound(_ symbol: String, _ value: Int64) -> (limit: Int64, isAll: Bool)? {
        switch symbol {
        case "<=": (value, true)
        case "<": (value == .min ? value : value - 1, true)
        case "=": (value, value == 1)
        default: nil
        }
    }

    private static func integer(_ expression: Expression) -> Int64? {
        if case .literal(.bigint(let value), _) = expression { return value }
        return nil
    }
}
