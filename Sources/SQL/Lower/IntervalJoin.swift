internal import Dataflow

/// Finds out when the rows of a join can go, if its condition keeps the times of both sides close to each other.
enum IntervalJoin {
    /// If partners must have `theirs <= own`, a row can go once no row of the other side up to `own` can change.
    static func expiries(_ condition: Expression?, _ left: Lowered, _ right: Lowered) -> (left: Expiry?, right: Expiry?)
    {
        let width: Int = left.types.count
        func eventTime(_ time: Time) -> EventTimeColumn? {
            time.column < width ? left.eventTime(time.column) : right.eventTime(time.column - width)
        }
        var found: (left: Expiry?, right: Expiry?)
        for conjunct in condition?.conjuncts ?? [] {
            guard let (earlier, later) = ordered(conjunct), let first: Time = Time(earlier),
                let second: Time = Time(later)
            else {
                // The errors of pairs that are far apart would be lost.
                if conjunct.mayFail { return (nil, nil) }
                continue
            }
            let isLeftLater: Bool = second.column < width
            guard isLeftLater != (first.column < width), eventTime(second) != nil,
                let proof: EventTimeColumn = eventTime(first), abs(proof.offset) < 1 << 61
            else { continue }
            let expiry = Expiry(
                column: second.column - (isLeftLater ? 0 : width), offset: proof.offset + second.shift - first.shift,
                sources: proof.sources)
            if isLeftLater { found.left = found.left ?? expiry } else { found.right = found.right ?? expiry }
        }
        return found
    }

    private static func ordered(_ condition: Expression) -> (earlier: Expression, later: Expression)? {
        guard case .call(let key, let operands, _) = condition, operands.count == 2,
            operands[0].type == operands[1].type
        else { return nil }
        switch key.functionName {
        case "<", "<=": return (operands[0], operands[1])
        case ">", ">=": return (operands[1], operands[0])
        default: return nil
        }
    }

    /// A column of times, moved by some microseconds.
    private struct Time {
        let column: Int
        var shift: Int64 = 0

        init?(_ expression: Expression) {
            guard ClockTypes.all.contains(expression.type) else { return nil }
            if let index: Int = expression.columnIndex {
                column = index
                return
            }
            // In a time zone, a day may have 23 hours.
            guard case .call(let key, let operands, let type) = expression, operands.count == 2,
                operands[0].type == type,
                let index: Int = operands[0].columnIndex, case .interval(let length)? = operands[1].literalValue,
                length.months == 0, length.days == 0 || type == .timestamp, length.span.magnitude < 1 << 55,
                ["+", "-"].contains(key.functionName)
            else { return nil }
            column = index
            shift = Int64(key.functionName == "+" ? length.span : -length.span)
        }
    }
}
