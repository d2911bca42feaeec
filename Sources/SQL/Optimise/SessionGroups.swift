internal import Dataflow

/// An optimiser rule for aggregates over session windows, as in `GROUP BY user_id, window_start, window_end`. A
/// session's end moves with each new row. With the end in the group key, all rows of the session would have to be sent
/// again, to a new group, each time.
///
/// So the rule takes the end out of the key, and computes it after the aggregate as the group's latest time plus the
/// session's gap. The group's state can then also be deleted when the session has ended.
enum SessionGroups {
    static func apply(_ plan: Plan) -> Plan {
        let plan = plan.with(inputs: plan.inputs.map(apply))
        guard case .aggregate(let input, let groupBy, let calls) = plan,
            case (.analytic(let source, .session(let session)), var expressions)? = parts(input)
        else { return plan }
        let (start, end) = (source.types.count, source.types.count + 1)
        let origins = groupBy.map { expressions[$0].columnIndex }
        // With more or fewer columns, the last time of a group is not that of its session.
        guard origins.contains(start), session.partitionBy.allSatisfy({ origins.contains($0) }),
            origins.allSatisfy({ $0.map { ([start, end] + session.partitionBy).contains($0) } ?? false })
        else { return plan }
        // Only the groups may need the end.
        let ends = groupBy.indices.filter { origins[$0] == end }
        let others = expressions.indices.filter {
            !groupBy.contains($0) || origins[groupBy.firstIndex(of: $0) ?? 0] != end
        }
        let read = calls.reduce(into: Set(others)) { $0.formUnion($1.columnsRead) }
        guard !read.contains(where: { expressions[$0].columnsUsed.contains(end) }) else { return plan }
        let type = source.types[session.time]
        let time = Expression.column(session.time, type: type)
        if !expressions.contains(time) { expressions.append(time) }
        let dropped = Set(ends.map { groupBy[$0] })
        var place: [Int: Int] = [:]
        for index in expressions.indices where !dropped.contains(index) { place[index] = place.count }
        var narrow = session
        narrow.emitsEnd = false
        let kept = groupBy.indices.filter { !ends.contains($0) }
        let last = AggregateCall(function: .max, argument: expressions.firstIndex(of: time), type: type)
        let aggregate = Plan.aggregate(
            .project(
                .analytic(source, .session(narrow)),
                expressions.indices.filter { !dropped.contains($0) }.map { expressions[$0] }),
            groupBy: kept.map { place[groupBy[$0]] ?? 0 },
            calls: (calls + [last]).map { $0.mappingColumns { place[$0] ?? 0 } })
        let types = aggregate.types
        let windowEnd = Expression.call(
            "+(\(type.name),interval)",
            [
                .column(types.count - 1, type: type),
                .literal(.interval(Interval(microseconds: session.gap)), type: .interval),
            ], type: type)
        let keys = groupBy.indices.map { index -> Expression in
            kept.firstIndex(of: index).map { .column($0, type: types[$0]) } ?? windowEnd
        }
        return .project(
            aggregate, keys + calls.indices.map { .column(kept.count + $0, type: calls[$0].type) })
    }

    /// A session, and the expressions over it that the aggregate reads.
    static func parts(_ input: Plan) -> (session: Plan, expressions: [Expression])? {
        switch input {
        case .project(.analytic(let source, .session(let session)), let expressions):
            (.analytic(source, .session(session)), expressions)
        case .analytic(_, .session): (input, input.columns)
        default: nil
        }
    }
}
