internal import Dataflow

/// An optimiser rule that turns a query for "the latest row before this one", such as the last price before each trade,
/// into an ASOF join, which finds that row directly.
///
/// Users write this with `LATERAL … LIMIT 1`, a sub-query with `max`, or a row number of 1 over a join. As written,
/// each would pair a row with all earlier rows, and then keep one pair. A further condition such as "at most an hour
/// earlier" is checked on the nearest row only, because no row further away would pass if that one fails.
enum NearestRow {
    static func apply(_ plan: Plan) -> Plan {
        let plan: Plan = plan.with(inputs: plan.inputs.map(apply))
        switch plan {
        case .topN(let input, let partitionBy, let orderBy, 1, let emitsRowNumber):
            let order: [SortKey] = orderBy.filter { !partitionBy.contains($0.column) }
            guard let (pairs, outputs) = nearest(in: input, for: partitionBy, by: order) else { return plan }
            return .project(pairs, outputs + (emitsRowNumber ? [.literal(.bigint(1), type: .bigint)] : []))
        case .aggregate(let input, let groupBy, let calls) where calls.count == 1 && !groupBy.isEmpty:
            let call: AggregateCall = calls[0]
            // Of equal values, an aggregate shows the one with the least encoding.
            guard [.min, .max].contains(call.function), call.filter == nil, let time: Int = call.argument,
                !plan.types.contains(where: \.hasSeveralEncodings),
                let (pairs, outputs) = nearest(
                    in: input, for: groupBy,
                    by: [SortKey(column: time, descending: call.function == .max, nullsFirst: false)])
            else { return plan }
            return .project(pairs, (groupBy + [time]).map { outputs[$0] })
        default: return plan
        }
    }

    /// The first row of each partition, and the plan's columns over these rows. nil if that is no ASOF join.
    private static func nearest(in plan: Plan, for partitionBy: [Int], by orderBy: [SortKey])
        -> (pairs: Plan, outputs: [Expression])?
    {
        var core: Plan = plan
        var layers: [[Expression]] = []
        while case .project(let input, let expressions) = core {
            // Expressions within expressions could double with each layer.
            guard
                layers.joined().allSatisfy({ $0.children.isEmpty }) || expressions.allSatisfy({ $0.children.isEmpty }),
                !expressions.contains(where: { $0.isVolatile || $0.hasEffect })
            else { return nil }
            layers.append(expressions)
            core = input
        }
        guard case .join(let left, let right, let join) = core, [.inner, .left].contains(join.kind),
            join.nullSafe.isEmpty
        else { return nil }
        let outputs: [Expression] = layers.reversed().reduce(core.columns) { below, layer in
            layer.map { $0.substituting(below) }
        }
        let (partition, order): ([Int], [Int]) = (
            partitionBy.compactMap { outputs[$0].columnIndex }, orderBy.compactMap { outputs[$0.column].columnIndex }
        )
        let width: Int = left.types.count
        guard partition.count == partitionBy.count, order.count == orderBy.count, let time: Int = order.first,
            join.kind == .inner || time >= width, OperatorKind.Join.Range.serves(core.types[time])
        else { return nil }
        var own: Side = Side(plan: left, keys: join.leftKeys, columns: 0..<width)
        var other: Side = Side(plan: right, keys: join.rightKeys, columns: width..<core.types.count)
        if time < width { swap(&own, &other) }
        var near: [Limit] = []
        var rest: [Expression] = []
        for condition in join.condition.map({ JoinBounds.withoutNegations($0, width: width) }) ?? [] {
            let limits: [Limit] = Self.limits(of: time, in: condition, over: core.types)
            let read: [Expression] = limits.isEmpty ? [condition] : limits.map(\.limit)
            guard read.allSatisfy({ $0.columnsUsed.allSatisfy(own.columns.contains) }), !condition.isVolatile else {
                return nil
            }
            let nearLimits: [Limit] = limits.filter { $0.comparison.looksBack == orderBy[0].descending }
            near += nearLimits
            // Only a comparison that the join makes as it is written need not be checked again.
            if nearLimits.isEmpty || Self.limit(of: time, in: condition) == nil { rest.append(condition) }
        }
        guard near.count == 1, case let (comparison, limit) = near[0] else { return nil }
        // Each partition must have just one row of the own side.
        let fixed: [Int] = partition.compactMap { column in
            own.index(of: column) ?? other.index(of: column).flatMap(other.keys.firstIndex).map { own.keys[$0] }
        }
        guard fixed.count == partition.count, !limit.readsClock, !rest.contains(where: \.readsClock),
            own.plan.uniqueKeys.contains(where: Set(fixed).isSuperset)
        else { return nil }

        var columns: [Expression] = own.plan.columns
        let value: Expression = limit.mappingColumns { $0 - own.columns.lowerBound }
        if value.columnIndex == nil { columns.append(value) }
        var asOf: OperatorKind.AsOf = OperatorKind.AsOf(
            leftKeys: own.keys, rightKeys: other.keys, leftTime: value.columnIndex ?? columns.count - 1,
            rightTime: time - other.columns.lowerBound, comparison: comparison, isOuter: join.kind == .left,
            waits: false)
        // An ASOF join takes the last of rows with equal times.
        asOf.tieBy = zip(order, orderBy).dropFirst().compactMap { column, key in
            other.index(of: column).map {
                SortKey(column: $0, descending: !key.descending, nullsFirst: !key.nullsFirst)
            }
        }
        func place(_ column: Int) -> Int { own.index(of: column) ?? columns.count + column - other.columns.lowerBound }
        let pairs: Plan = .asOf(.project(own.plan, columns), other.plan, asOf)
        let checks: [Expression] = rest.map { $0.mappingColumns(place) }
        return (
            asOf.isOuter ? pairs.emptying(columns.count..<pairs.types.count, unless: checks) : .filtered(pairs, checks),
            outputs.map { $0.mappingColumns(place) }
        )
    }

    /// The value that a condition compares a column with, and how that value compares with the column.
    private typealias Limit = (comparison: OperatorKind.AsOf.Comparison, limit: Expression)

    /// Returns the limit that a condition sets for a column. nil unless the column stands alone on its side of an
    /// inequality.
    private static func limit(of time: Int, in condition: Expression) -> Limit? {
        guard let (less, more, isStrict) = condition.inequality, less.type == more.type else { return nil }
        if less.columnIndex == time { return (isStrict ? .after : .atOrAfter, more) }
        if more.columnIndex == time { return (isStrict ? .before : .atOrBefore, less) }
        return nil
    }

    /// The limits that together say the same as the condition. Empty if there are none.
    private static func limits(of time: Int, in condition: Expression, over types: [DataType]) -> [Limit] {
        if let written: Limit = limit(of: time, in: condition) { return [written] }
        let bounds: [TimeBound] = TimeBound.all(in: condition)
        guard bounds.allSatisfy({ $0.isExact && [$0.earlier, $0.later].contains(time) }) else { return [] }
        return bounds.compactMap { limit(of: time, in: $0.comparison(over: types, alone: time)) }
    }

    private struct Side {
        var plan: Plan
        var keys: [Int]
        /// Where the join has its columns.
        var columns: Range<Int>

        func index(of column: Int) -> Int? { columns.contains(column) ? column - columns.lowerBound : nil }
    }
}
