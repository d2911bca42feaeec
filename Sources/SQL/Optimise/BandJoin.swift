internal import Dataflow

/// Rule: if a join requires that two times are within a span, as in `a.ts BETWEEN b.ts - INTERVAL '1 minute' AND b.ts`,
/// it becomes an equi-join on windows of this span.
///
/// With `b.t + low <= a.t <= b.t + high`, a's window of size `high − low` contains at least one end of the span. So
/// each row of b is matched with the windows of both ends, or once if they are the same. The condition itself is still
/// checked.
enum BandJoin {
    /// nil if the condition has no such span.
    static func apply(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        guard join.kind != .full else { return nil }
        let width = left.types.count
        var spans: [Pair: (low: Int64?, high: Int64?)] = [:]
        var order: [Pair] = []
        for condition in join.condition?.conjuncts ?? [] {
            guard let bound = bound(of: condition, width) else { continue }
            if spans[bound.pair] == nil { order.append(bound.pair) }
            var span = spans[bound.pair] ?? (nil, nil)
            if let low = bound.low { span.low = max(span.low ?? low, low) }
            if let high = bound.high { span.high = min(span.high ?? high, high) }
            spans[bound.pair] = span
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
        func window(_ column: Int, moved: Int64) -> Expression {
            var time = Expression.column(column, type: pair.type)
            if moved != 0 {
                time = .call(
                    "+(\(pair.type.name),interval)",
                    [time, .literal(.interval(Interval(microseconds: moved)), type: .interval)], type: pair.type)
            }
            return .call("tumble_start(\(pair.type.name),interval)", [time, size], type: pair.type)
        }
        let (leftWidth, rightWidth) = (left.types.count, right.types.count)
        let (first, last) = (window(pair.right, moved: low), window(pair.right, moved: high))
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
        let result = Plan.join(.project(left, left.columns + [window(pair.left, moved: 0)]), windows, keyed)
        let columns = join.kind.isWide ? leftWidth + rightWidth : leftWidth
        return .selecting(result, (0..<columns).map(place))
    }

    /// What a comparison says about `left − right`, in microseconds.
    private static func bound(of condition: Expression, _ width: Int) -> (pair: Pair, low: Int64?, high: Int64?)? {
        guard case .call(let key, let operands, _) = condition, operands.count == 2,
            operands[0].type == operands[1].type, let first = time(operands[0]), let second = time(operands[1])
        else { return nil }
        let symbol = key.functionName
        let isMirrored = first.column >= width
        let (own, other) = isMirrored ? (second, first) : (first, second)
        guard own.column < width, other.column >= width else { return nil }
        // own + a ? other + b means own − other ? b − a.
        let (least, most) = (other.least - own.most, other.most - own.least)
        let pair = Pair(left: own.column, right: other.column - width, type: operands[0].type)
        switch (symbol, isMirrored) {
        case ("<", false), (">", true): return (pair, nil, most - 1)
        case ("<=", false), (">=", true): return (pair, nil, most)
        case (">", false), ("<", true): return (pair, least + 1, nil)
        case (">=", false), ("<=", true): return (pair, least, nil)
        default: return nil
        }
    }

    /// The most microseconds that a time may be moved by, so that sums do not overflow.
    private static let lengthMax: Int64 = 1 << 59

    /// A column of times, and the least and the most that a constant moves it. A month has 28 to 31 days.
    private static func time(_ expression: Expression) -> (column: Int, least: Int64, most: Int64)? {
        switch expression {
        case .column(let column, .timestamp), .column(let column, .timestamptz): return (column, 0, 0)
        case .call(let key, let operands, let type) where operands.count == 2 && ClockTypes.all.contains(type):
            guard case .literal(.interval(let interval), _) = operands[1], let inner = time(operands[0]) else {
                return nil
            }
            let lengths = [28, 31].compactMap { (month: Int128) -> Int64? in
                let days = Int128(interval.months) * month + Int128(interval.days)
                return Int64(exactly: days * Int128(Timestamp.microsecondsPerDay) + Int128(interval.microseconds))
            }
            guard lengths.count == 2, lengths.allSatisfy({ $0.magnitude < lengthMax }),
                abs(inner.least) < lengthMax, abs(inner.most) < lengthMax
            else { return nil }
            let (least, most) = (min(lengths[0], lengths[1]), max(lengths[0], lengths[1]))
            switch key.functionName {
            case "+": return (inner.column, inner.least + least, inner.most + most)
            case "-": return (inner.column, inner.least - most, inner.most - least)
            default: return nil
            }
        default: return nil
        }
    }
}
