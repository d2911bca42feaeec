internal import Dataflow

/// A limit that a condition puts on the distance between two time columns: `earlier <= later + distance`.
///
/// A join of two streams can delete old rows, and search by time, only if it knows how far apart the times of two
/// partners may be. Users say that in many ways, such as `a.at < b.at + INTERVAL '1 hour'` or `a.at - b.at < INTERVAL
/// '1 hour'`. This type extracts the limit from any such comparison, and writes it back as a comparison in one standard
/// form.
///
/// The distance may be greater than the condition allows (a month counts as 31 days), and the condition may also reject
/// a NULL or fail. So the condition itself must still be checked.
struct TimeBound {
    let earlier: Int
    let later: Int
    /// The distance in microseconds.
    let distance: Int64
    /// Whether the comparison is `<` instead of `<=`.
    let isStrict: Bool
    /// Whether the condition agrees with its bounds for all rows in which it does not fail.
    let isExact: Bool

    /// Returns the bounds that hold wherever a comparison is true, however it is spelled.
    static func all(in comparison: Expression) -> [TimeBound] {
        guard let (less, more, isStrict) = comparison.inequality else { return [] }
        let units: [(value: Expression, unit: Int64)] = [less, more].map { $0.inUnits ?? ($0, 1) }
        let signs: [Int64] = units[0].value.underAbs == nil ? [-1] : [-1, 1]
        guard let first = TimeSum(units[0].value.underAbs ?? units[0].value)?.times(units[1].unit),
            let second = TimeSum(units[1].value)?.times(units[0].unit)
        else { return [] }
        let bounds: [TimeBound] = signs.compactMap { sign in
            // Wherever the comparison is true, this difference of its sides is not negative.
            let rest: TimeSum = second.adding(first, times: sign)
            guard rest.factors.count == 2, let later: Int = rest.factors.first(where: { $0.value == 1 })?.key,
                let earlier: Int = rest.factors.first(where: { $0.value == -1 })?.key, rest.high.magnitude < 1 << 56,
                // An infinite time does not cancel out. It decides the comparison, whatever the other times are.
                rest.repeated.isSubset(of: rest.finite)
            else { return nil }
            // NaN is greater than any limit. It comes of two equal infinities, between which only `<=` holds.
            return TimeBound(
                earlier: earlier, later: later, distance: Int64(rest.high), isStrict: isStrict && !rest.mayBeNaN,
                isExact: rest.low == rest.high && rest.repeated.isEmpty && !rest.mayBeNaN)
        }
        return bounds.count == signs.count ? bounds : []
    }

    /// The bounds that hold wherever all those of one list do.
    static func common(to lists: [[TimeBound]]) -> [TimeBound] {
        var found: [TimeBound] = []
        for bound in lists[0] where !found.contains(where: bound.hasSameColumns) {
            let distances: [Int64] = lists.compactMap { $0.filter(bound.hasSameColumns).map(\.distance).min() }
            guard distances.count == lists.count, let most: Int64 = distances.max() else { continue }
            found.append(
                TimeBound(earlier: bound.earlier, later: bound.later, distance: most, isStrict: false, isExact: false))
        }
        return found
    }

    private func hasSameColumns(as other: TimeBound) -> Bool { earlier == other.earlier && later == other.later }

    /// Returns the bound as a comparison over columns of these types, with one of its two columns alone on its side.
    /// The comparison never fails.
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

    /// The parts of `seconds / 3600`, or of a difference of dates.
    fileprivate var inUnits: (value: Expression, unit: Int64)? {
        if case .call("-(date,date)", let dates, _) = underAbs ?? self {
            let length: Expression = .call("-(timestamp,timestamp)", dates, type: .interval)
            return (underAbs == nil ? length : with(children: [length]), 86_400)
        }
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

    /// A time so many microseconds later, in either type of timestamps: see ``TimeShift``.
    func moved(by length: Int64, as target: DataType) -> Expression {
        let time: Expression =
            type == target ? self : .call("\(Cast.functionName(to: target))(\(type.name))", [self], type: target)
        guard length != 0 else { return time }
        let distance: Expression = .literal(.interval(Interval(microseconds: length)), type: .interval)
        return .call("\(TimeShift.name)(\(target.name),interval)", [time, distance], type: target)
    }
}
