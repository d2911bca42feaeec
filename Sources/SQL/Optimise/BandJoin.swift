internal import Dataflow

/// An optimiser rule for a view's join on nearby times, such as `a.ts BETWEEN b.ts - INTERVAL '1 minute' AND b.ts`.
/// Without an equality, the join would compare every pair of rows. The rule cuts time into windows as long as the
/// allowed span, and makes the window the join's key. ``ProductRule`` applies it.
///
/// With `b.t + low <= a.t <= b.t + high`, a's window of size `high − low` contains at least one end of the span. So
/// each row of b is matched with the windows of both ends, or once if they are the same. The condition itself is still
/// checked.
enum BandJoin {
    /// Returns the rewritten join, or nil if its condition has no such span.
    static func apply(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        guard join.kind != .full else { return nil }
        let width = left.types.count
        var spans: [Pair: (low: Int64?, high: Int64?)] = [:]
        var order: [Pair] = []
        for bound in (join.condition?.conjuncts ?? []).flatMap(TimeBound.all)
        where (bound.earlier < width) != (bound.later < width) {
            let own: Int = min(bound.earlier, bound.later)
            let pair = Pair(left: own, right: max(bound.earlier, bound.later) - width, type: left.types[own])
            if spans[pair] == nil { order.append(pair) }
            var span = spans[pair] ?? (nil, nil)
            let most: Int64 = bound.distance - (bound.isStrict ? 1 : 0)
            if bound.earlier == own {
                span.high = min(span.high ?? most, most)
            } else {
                span.low = max(span.low ?? -most, -most)
            }
            spans[pair] = span
        }
        for pair in order {
            guard let span = spans[pair], let low = span.low, let high = span.high, high >= low else { continue }
            return joined(left, right, join, pair, low, high)
        }
        return nil
    }

    /// A column of the left and one of the right side.
    private struct Pair: Hashable {
        var left: Int
        var right: Int
        var type: DataType
    }

    private static func joined(
        _ left: Plan, _ right: Plan, _ join: Plan.Join, _ pair: Pair, _ low: Int64, _ high: Int64
    ) -> Plan {
        let size = Expression.literal(
            .interval(Interval(microseconds: max(high - low, 1))), type: .interval)
        func window(_ time: Expression, moved: Int64) -> Expression {
            .call(
                "tumble_pane(\(pair.type.name),interval)", [time.moved(by: moved, as: pair.type), size],
                type: pair.type)
        }
        let (leftWidth, rightWidth) = (left.types.count, right.types.count)
        let first: Expression = window(right.columns[pair.right], moved: low)
        let last: Expression = window(right.columns[pair.right], moved: high)
        let differs = Expression.call(
            "<>(\(pair.type.name),\(pair.type.name))", [first, last], type: .boolean)
        let windows = Plan.unionAll([
            .project(right, right.columns + [first]), .project(.filter(right, differs), right.columns + [last]),
        ])
        var keyed = join
        keyed.leftKeys = [leftWidth]
        keyed.rightKeys = [rightWidth]
        func place(_ column: Int) -> Int { column < leftWidth ? column : column + 1 }
        keyed.condition = join.condition?.mappingColumns(place)
        let result = Plan.join(
            .project(left, left.columns + [window(left.columns[pair.left], moved: 0)]), windows, keyed)
        let columns = join.kind.isWide ? leftWidth + rightWidth : leftWidth
        return .selecting(result, (0..<columns).map(place))
    }
}
