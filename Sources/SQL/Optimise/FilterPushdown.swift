internal import Dataflow

/// An optimiser rule that moves each condition of a plan as close to the tables as possible, so that joins and
/// aggregates process and store fewer rows. On the way, a limit on a row number becomes a top-n (``RowNumberBound``),
/// and a cross product with equalities between its sides becomes a keyed join (``JoinKeys``).
enum FilterPushdown {
    static func apply(_ plan: Plan) throws(Failure) -> Plan { try push([], into: plan) }

    /// The plan with `conditions` at the lowest possible places. Their order stays, because an earlier condition that
    /// is false hides errors of later ones.
    static func push(_ conditions: [Expression], into plan: Plan) throws(Failure) -> Plan {
        try DeepStack.checkWanted()
        switch plan {
        case .leaf, .values: return .filtered(plan, conditions)
        case .filter(let input, let condition):
            let (below, above) = split(OrFactoring.apply(condition).conjuncts) { !$0.isVolatile }
            return .filtered(try push(below + conditions, into: input), above)
        case .project(let input, let expressions):
            let (below, above) = split(conditions) { !$0.columnsUsed.contains { expressions[$0].isVolatile } }
            let moved = below.flatMap { ConstantFolding.foldAll($0.substituting(expressions)).conjuncts }
            return .filtered(.project(try push(moved, into: input), expressions), above)
        case .cross: return try JoinKeys.join(plan, conditions)
        case .join(let left, let right, let join): return try JoinPushdown.push(conditions, left, right, join)
        case .asOf(let left, let right, let join): return try push(conditions, left, right, join)
        case .repeated(let input): return .repeated(try push(conditions, into: input))
        case .shared(let input, true):
            // A fence keeps conditions away from rows that the reader must not see. Plain comparisons may pass it,
            // because they cannot fail, and look-ups by keys and indexes need them.
            let (below, above) = split(conditions) { $0.onlyCompares && $0.columnsUsed.allSatisfy(input.isStored) }
            return .filtered(.shared(try push(below, into: input)), above)
        case .shared(let input, _): return .filtered(.shared(try push([], into: input)), conditions)
        case .aggregate(let input, let groupBy, let calls):
            let types = input.types
            let (below, above) = split(conditions) {
                $0.columnsUsed.allSatisfy { $0 < groupBy.count } && !groupBy.isEmpty
            }
            let moved = below.map { $0.substituting(groupBy.map { .column($0, type: types[$0]) }) }
            return .filtered(.aggregate(try push(moved, into: input), groupBy: groupBy, calls: calls), above)
        case .rowNumber(let input, let partitionBy, let orderBy, let location):
            let (below, above) = split(conditions) {
                $0.columnsUsed.isSubset(of: partitionBy) && !$0.columnsUsed.isEmpty
            }
            return RowNumberBound.apply(
                try push(below, into: input), partitionBy: partitionBy, orderBy: orderBy, location: location,
                conditions: above)
        case .topN(let input, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            let (below, above) = split(conditions) {
                $0.columnsUsed.isSubset(of: partitionBy) && !$0.columnsUsed.isEmpty
            }
            return .filtered(
                .topN(
                    try push(below, into: input), partitionBy: partitionBy, orderBy: orderBy, limit: limit,
                    emitsRowNumber: emitsRowNumber), above)
        case .unionAll(let inputs):
            var pushed: [Plan] = []
            for input in inputs { pushed.append(try push(conditions, into: input)) }
            return .unionAll(pushed)
        case .analytic(let input, let analytic): return try push(conditions, into: input, below: analytic)
        }
    }

    private static func push(_ conditions: [Expression], into input: Plan, below analytic: Analytic) throws(Failure)
        -> Plan
    {
        let count = input.types.count
        let (below, above) = split(conditions) { analytic.isBelow($0, inputCount: count) }
        let pushed = try push(below, into: input)
        if case .over(let over) = analytic, let top = RowNumberBound.apply(pushed, over, conditions: above) {
            return top
        }
        return .filtered(.analytic(pushed, analytic), above)
    }

    private static func split(
        _ conditions: [Expression], _ isBelow: (Expression) -> Bool
    ) -> (below: [Expression], above: [Expression]) {
        (conditions.filter(isBelow), conditions.filter { !isBelow($0) })
    }
}

extension Plan {
    /// Whether a column is one of a relation. A condition on it then computes nothing, however far down it goes.
    fileprivate func isStored(_ column: Int) -> Bool {
        switch self {
        case .leaf: true
        case .filter(let input, _), .shared(let input, _): input.isStored(column)
        case .project(let input, let values):
            values[column].columnIndex.map(input.isStored) ?? (values[column].literalValue != nil)
        case .join(let left, _, _), .cross(let left, _, _): column < left.types.count && left.isStored(column)
        default: false
        }
    }
}

extension Expression {
    /// Whether the expression only compares columns and constants. An error would tell something about a hidden row.
    fileprivate var onlyCompares: Bool {
        switch self {
        case .column, .literal: true
        case .and, .or, .not, .isNull: children.allSatisfy(\.onlyCompares)
        case .call(let key, let operands, _):
            parameterIndex != nil
                || (self != unwidened || Self.comparisons.contains(key.functionName) || isArrayOfScalars)
                    && operands.allSatisfy { $0.onlyCompares }
        default: false
        }
    }
}
