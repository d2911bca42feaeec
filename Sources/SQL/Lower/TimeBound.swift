internal import Dataflow

/// What a condition says about two columns of times: `earlier <= later + distance`. The distance may be more than the
/// condition allows, such as for a month, so the condition must still be checked.
struct TimeBound {
    let earlier: Int
    let later: Int
    /// In microseconds.
    let distance: Int64

    /// Those that hold wherever a comparison is true, however it is spelled.
    static func all(in comparison: Expression) -> [TimeBound] {
        guard case .call(let key, let operands, _) = comparison, operands.count == 2 else { return [] }
        return switch key.functionName {
        case "<", "<=": all(operands[0], atMost: operands[1])
        case ">", ">=": all(operands[1], atMost: operands[0])
        default: []
        }
    }

    private static func all(_ less: Expression, atMost more: Expression) -> [TimeBound] {
        var value: Expression = less
        var signs: [Int64] = [-1]
        if case .call(let key, let operands, _) = less, key.functionName == "abs" {
            value = operands[0]
            signs = [-1, 1]
        }
        guard let first = TimeSum(value), let second = TimeSum(more) else { return [] }
        return signs.compactMap { sign in
            // It is not negative.
            let rest: TimeSum = second.adding(first, times: sign)
            guard rest.factors.count == 2, let later: Int = rest.factors.first(where: { $0.value == 1 })?.key,
                let earlier: Int = rest.factors.first(where: { $0.value == -1 })?.key, rest.high.magnitude < 1 << 56
            else { return nil }
            return TimeBound(earlier: earlier, later: later, distance: Int64(rest.high))
        }
    }
}

/// A time, an interval or a number of seconds, as a sum of columns and a number of microseconds from `low` to `high`.
private struct TimeSum {
    var factors: [Int: Int64] = [:]
    var low: Int128 = 0
    var high: Int128 = 0

    private static let day = Int128(Timestamp.microsecondsPerDay)

    /// nil if it is no such sum.
    init?(_ expression: Expression) {
        switch expression {
        case .column(let index, let type) where ClockTypes.all.contains(type):
            factors = [index: 1]
        case .literal(.interval(let length), _):
            let fixed = Int128(length.days) * Self.day + Int128(length.microseconds)
            let months: [Int128] = [28, 31].map { Int128(length.months) * $0 * Self.day }
            low = fixed + min(months[0], months[1])
            high = fixed + max(months[0], months[1])
        case .literal(let value, let type) where type.isNumeric && !value.isNull:
            guard let seconds = Double(TextFormat.string(value)), abs(seconds) < 1e9 else { return nil }
            low = Int128(seconds * 1e6) - 1
            high = low + 2
        case .call(let key, let operands, _):
            guard let own: TimeSum = Self.call(key, operands) else { return nil }
            self = own
        default: return nil
        }
    }

    private static func call(_ key: String, _ operands: [Expression]) -> TimeSum? {
        let zoned: (zone: TimeZone, key: String)? = ZonedFunctions.split(key)
        let name: String = (zoned?.key ?? key).functionName
        guard let last: TimeSum = operands.last.flatMap(TimeSum.init) else { return nil }
        switch (name, operands.count) {
        case ("+", 2), ("-", 2):
            let sum: TimeSum? = TimeSum(operands[0])?.adding(last, times: name == "+" ? 1 : -1)
            // The clocks may change in between.
            return sum?.widened(by: Int128(zoned?.zone.spread ?? 0))
        case ("extract", 2), ("date_part", 2):
            guard case .text(let unit)? = operands[0].literalValue, unit.lowercased() == "epoch" else { return nil }
            return last
        case ("cast_timestamp", 1), ("cast_timestamptz", 1): return zoned.map { last.moved(by: $0.zone) } ?? last
        case ("timezone", 2):
            guard case .text(let place)? = operands[0].literalValue, place.contains("/") || place == "UTC" else {
                return nil
            }
            return TimeZones.setting(place).map(last.moved)
        default: return nil
        }
    }

    func adding(_ other: TimeSum, times sign: Int64) -> TimeSum {
        var sum: TimeSum = self
        sum.factors = factors.merging(other.factors.mapValues { $0 * sign }, uniquingKeysWith: +).filter {
            $0.value != 0
        }
        sum.low += sign > 0 ? other.low : -other.high
        sum.high += sign > 0 ? other.high : -other.low
        return sum
    }

    /// Between a zone's local time and UTC, in either direction.
    private func moved(by zone: TimeZone) -> TimeSum {
        widened(by: Int128(abs(zone.local(0) ?? 0) + zone.spread))
    }

    private func widened(by slack: Int128) -> TimeSum {
        var sum: TimeSum = self
        sum.low -= slack
        sum.high += slack
        return sum
    }
}
