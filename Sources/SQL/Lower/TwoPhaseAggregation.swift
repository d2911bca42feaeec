internal import Dataflow

/// Splits an aggregate with few groups into two phases. Normally all rows of a group are sent to one worker thread.
/// Without GROUP BY, or with only a time window as the group, that one worker would do all the work. So each worker
/// first aggregates its own rows, and sends only these partial results, which a final aggregate combines.
///
/// Of the sums, only those of integers can be split like this. Other sums must see all rows together, because of
/// rounding and overflow.
///
/// If rows may be removed later, a removal must reach the partial result that counted the row. So partial results are
/// then kept separately for each vnode (the hash bucket that assigns a row to a worker), and can move with their rows
/// when a snapshot is restored on other workers.
enum TwoPhaseAggregation {
    private static let integers: Set<DataType> = [.smallint, .integer, .bigint]

    static func applies(to input: Lowered, _ groupBy: [Int], _ calls: [AggregateCall]) -> Bool {
        !calls.isEmpty && Set(groupBy).isSubset(of: input.windowBounds)
            && calls.allSatisfy { call in
                switch call.function {
                case .min, .max, .boolAnd, .boolOr, .bitAnd, .bitOr: true
                case .bitXor: !call.isDistinct
                case .count: !call.isDistinct
                case .sum:
                    !call.isDistinct && call.argument.map { integers.contains(input.types[$0]) } ?? false
                default: false
                }
            }
    }

    /// The call that combines the partial results, and whether its result must be cast back to the original type.
    static func final(_ call: AggregateCall, argument: Int) -> (call: AggregateCall, isCast: Bool) {
        switch call.function {
        case .count, .sum: (AggregateCall(function: .sum, argument: argument, type: .numeric), call.type != .numeric)
        default: (AggregateCall(function: call.function, argument: argument, type: call.type), false)
        }
    }
}

extension Lowering {
    /// Where rows may be taken back, `apart` names the columns that say on which worker they are.
    func twoPhase(_ input: Lowered, _ groupBy: [Int], _ calls: [AggregateCall], apart: [Int]? = nil) -> Lowered {
        let keys = Array(groupBy.indices)
        let partial = exchange(aggregated(input, groupBy, calls, phase: "partial", apart: apart), keys)
        let finals = calls.indices.map { TwoPhaseAggregation.final(calls[$0], argument: keys.count + $0) }
        var result = aggregated(partial, keys, finals.map(\.call), phase: "final")
        guard finals.contains(where: \.isCast) else { return result }
        let expressions = calls.indices.map { index -> Expression in
            let column = Expression.column(keys.count + index, type: finals[index].call.type)
            guard finals[index].isCast else { return column }
            let type = calls[index].type
            let cast = Expression.call(Cast.functionName(to: type) + "(numeric)", [column], type: type)
            // A count of nothing is zero, but a sum of no counts is NULL.
            return calls[index].function == .count
                ? .coalesce([cast, .literal(.bigint(0), type: .bigint)], type: type) : cast
        }
        let types = keys.map { result.types[$0] } + expressions.map(\.type)
        let all = keys.map { Expression.column($0, type: types[$0]) } + expressions
        result.id = node(
            .project(all), [result.id], types,
            "Project: \(all.map { ExpressionText.describe($0, result.names) }.joined(separator: ", "))")
        result.types = types
        result.isNullable = keys.map { input.isNullable[groupBy[$0]] } + calls.map { $0.function != .count }
        return result
    }
}
