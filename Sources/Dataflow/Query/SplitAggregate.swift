/// Splits a query's aggregate into two steps, so that a large table's rows need not travel to one place. Each worker
/// first groups the rows that it keeps, and the query then merges these partial groups. For example, `count(*)` becomes
/// a sum of counts, and `avg(x)` becomes a sum of sums divided by a sum of counts.
struct SplitAggregate {
    /// The first step, which runs where the rows are kept.
    let partial: GraphNode
    /// The nodes that read the groups of ``partial``. The last node replaces the whole aggregate.
    let final: [GraphNode]

    /// Returns nil if a call must see all rows together, as a sum of doubles does, which is rounded only once.
    ///
    /// - Parameter ids: two unused identifiers for the new nodes.
    init?(_ node: GraphNode, inputTypes: [DataType], ids: (OperatorID, OperatorID)) {
        guard case .aggregate(let whole) = node.kind else { return nil }
        let width: Int = whole.groupBy.count
        var (first, second): ([AggregateCall], [AggregateCall]) = ([], [])
        func step(_ call: AggregateCall, _ own: AggregateCall.Function, _ type: DataType, _ result: DataType)
            -> Expression
        {
            first.append(AggregateCall(function: own, argument: call.argument, filter: call.filter, type: type))
            second.append(
                AggregateCall(function: own == .count ? .sum : own, argument: width + second.count, type: result))
            return .column(width + second.count - 1, type: result)
        }
        var results: [Expression] = (0..<width).map { .column($0, type: node.types[$0]) }
        for call in whole.calls {
            guard call.arguments.count <= 1, !call.isDistinct || call.function == .min || call.function == .max else {
                return nil
            }
            let isExact: Bool = call.argument.map { Self.exact.contains(inputTypes[$0]) } ?? false
            switch call.function {
            case .min, .max, .boolAnd, .boolOr, .bitAnd, .bitOr, .bitXor:
                results.append(step(call, call.function, call.type, call.type))
            case .sum where isExact: results.append(step(call, .sum, call.type, call.type))
            case .count:
                // A count of nothing is zero, but a sum of no counts is NULL.
                let zero: Expression = .literal(.bigint(0), type: .bigint)
                results.append(.coalesce([step(call, .count, .bigint, .bigint), zero], type: .bigint))
            case .avg where isExact:
                let parts: [Expression] = [step(call, .sum, .numeric, .numeric), step(call, .count, .bigint, .numeric)]
                results.append(.call("/(numeric,numeric)", parts, type: .numeric))
            default: return nil
            }
        }
        func aggregate(_ id: OperatorID, _ input: OperatorID, by columns: [Int], _ calls: [AggregateCall]) -> GraphNode
        {
            GraphNode(
                id: id,
                kind: .aggregate(OperatorKind.Aggregate(groupBy: columns, calls: calls, inputIsAppendOnly: true)),
                inputs: [input], types: node.types[..<width] + calls.map(\.type), owner: node.owner)
        }
        partial = aggregate(ids.0, node.inputs[0], by: whole.groupBy, first)
        final = [
            aggregate(ids.1, ids.0, by: Array(0..<width), second),
            GraphNode(id: node.id, kind: .project(results), inputs: [ids.1], types: node.types, owner: node.owner),
        ]
    }

    private static let exact: [DataType] = [.smallint, .integer, .bigint, .numeric]
}
