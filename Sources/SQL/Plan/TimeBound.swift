internal import Dataflow

/// What a condition says about two columns of times: `earlier <= later + distance`. The distance may be more than the
/// condition allows, such as for a month, so the condition must still be checked.
struct TimeBound {
    let earlier: Int
    let later: Int
    /// In microseconds.
    let distance: Int64
    /// Whether it is `<`.
    let isStrict: Bool
    /// Whether the condition says no more than its bounds do.
    let isExact: Bool

    /// Those that hold wherever a comparison is true, however it is spelled.
    static func all(in comparison: Expression) -> [TimeBound] {
        guard let (less, more, isStrict) = comparison.inequality else { return [] }
        let (seconds, unit): (Expression, Int64) = less.inUnits ?? (less, 1)
        let (value, signs): (Expression, [Int64]) = seconds.underAbs.map { ($0, [-1, 1]) } ?? (seconds, [-1])
        guard let first = TimeSum(value), let second = TimeSum(more)?.times(unit) else { return [] }
        let bounds: [TimeBound] = signs.compactMap { sign in
            // It is not negative.
            let rest: TimeSum = second.adding(first, times: sign)
            guard rest.factors.count == 2, let later: Int = rest.factors.first(where: { $0.value == 1 })?.key,
                let earlier: Int = rest.factors.first(where: { $0.value == -1 })?.key, rest.high.magnitude < 1 << 56
            else { return nil }
            return TimeBound(
                earlier: earlier, later: later, distance: Int64(rest.high), isStrict: isStrict,
                isExact: rest.low == rest.high)
        }
        return bounds.count == signs.count ? bounds : []
    }

    /// As a comparison over these columns, with one of its two alone on its side.
    func comparison(over types: [DataType], alone: Int) -> Expression {
        let type: DataType = types[alone]
        let other: Int = alone == earlier ? later : earlier
        let moved: Expression = Expression.column(other, type: types[other]).moved(
            by: alone == earlier ? distance : -distance, as: type)
        let sides: [Expression] = [.column(alone, type: type), moved]
        return .call(
            "\(isStrict ? "<" : "<=")(\(type.name),\(type.name))", alone == earlier ? sides : sides.reversed(),
            type: .boolean)
    }
}

extension Expression {
    /// The sides of `<`, `<=`, `>` or `>=`.
    var inequality: (less: Expression, more: Expression, isStrict: Bool)? {
        guard case .call(let key, let operands, _) = self, operands.count == 2,
            ["<", "<=", ">", ">="].contains(key.functionName)
        else { return nil }
        let less: Int = key.hasPrefix("<") ? 0 : 1
        return (operands[less], operands[1 - less], !key.functionName.hasSuffix("="))
    }

    /// The parts of `seconds / 3600`.
    fileprivate var inUnits: (seconds: Expression, unit: Int64)? {
        guard case .call(let key, let operands, let type) = self, key.functionName == "/",
            [.numeric, .double].contains(type),
            let value: Datum = operands[1].literalValue, !value.isNull,
            let unit = Double(TextFormat.string(value)).flatMap(Int64.init(exactly:)),
            (1...1 << 30).contains(unit)
        else { return nil }
        return (operands[0], unit)
    }

    /// The zone that a literal names. Abbreviations and offsets are read by other rules.
    var namedZone: TimeZone? {
        guard case .text(let place)? = literalValue, place.contains("/") || place == "UTC" else { return nil }
        return TimeZones.setting(place)
    }

    /// The operand of `abs`.
    var underAbs: Expression? {
        if case .call(let key, let operands, _) = self, key.functionName == "abs" { operands[0] } else { nil }
    }

    /// A time so many microseconds later, in either type of timestamps. No time zone plays a part.
    func moved(by length: Int64, as target: DataType) -> Expression {
        let time: Expression =
            type == target ? self : .call("\(Cast.functionName(to: target))(\(type.name))", [self], type: target)
        guard length != 0 else { return time }
        let distance: Expression = .literal(.interval(Interval(microseconds: length)), type: .interval)
        return .call("+(\(target.name),interval)", [time, distance], type: target)
    }
}

/// A time, an interval or a number of seconds, as a sum of columns and a number of microseconds from `low` to `high`.
struct TimeSum {
    private(set) var factors: [Int: Int64] = [:]
    private(set) var low: Int128 = 0
    private(set) var high: Int128 = 0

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
            low = Int128((seconds * 1e6).rounded(.down))
            high = Int128((seconds * 1e6).rounded(.up))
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
            let isFixed: Bool = operands.contains {
                if case .interval(let length) = $0.literalValue {
                    length.months == 0 && length.days == 0
                } else {
                    false
                }
            }
            return sum?.widened(by: isFixed ? 0 : Int128(zoned?.zone.spread ?? 0))
        case ("extract", 2), ("date_part", 2):
            guard case .text(let unit)? = operands[0].literalValue, unit.lowercased() == "epoch" else { return nil }
            // A double rounds the seconds since 1970.
            return name == "extract" ? last : last.widened(by: 1)
        case ("cast_timestamp", 1), ("cast_timestamptz", 1): return zoned.map { last.moved(by: $0.zone) } ?? last
        case ("timezone", 2): return operands[0].namedZone.map(last.moved)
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

    /// For the other side of a division, which rounds. nil unless it is a constant.
    fileprivate func times(_ unit: Int64) -> TimeSum? {
        guard unit != 1 else { return self }
        var sum: TimeSum = self
        sum.low *= Int128(unit)
        sum.high *= Int128(unit)
        return factors.isEmpty ? sum.widened(by: 1_000) : nil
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
