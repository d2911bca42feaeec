internal import Dataflow

/// A materialized view with a condition on `now()` (the *clock*) must know in advance when each row's result will
/// change. ``TemporalFilters`` and ``ClockComparisons`` can work that out only if a time of the row is compared with a
/// function of the clock alone. Users write such conditions in many other ways, so this type solves them for the clock:
/// `now() - ts < ttl`, for example, becomes `now() < ts + ttl`. It also takes apart ranges, `CASE`, `coalesce` and
/// `abs`.
enum ClockForm {
    /// The limit on nested choices, because each choice doubles a comparison.
    private static let choicesMax: Int = 4

    static func normal(_ expression: Expression, choices: Int = 0) throws(Failure) -> Expression {
        guard expression.readsClock else { return expression }
        if case .isNull(let value) = expression, isNeverNull(value) { return .literal(.boolean(false), type: .boolean) }
        if case .call(let key, let operands, .boolean) = expression, operands.count == 2, !expression.isVolatile {
            if let own: Expression = try range(key, operands) { return try normal(own, choices: choices) }
            if key.functionName == "<>" || Expression.mirrored[key.functionName] != nil {
                if try TemporalFilters.comparison(expression) != nil { return expression }
                if choices < choicesMax, let own: Expression = try chosen(expression) {
                    return try normal(own, choices: choices + 1)
                }
                if let own: Expression = constant(expression) { return own }
                if let own: Expression = try solved(key.functionName, operands) { return own }
            }
        }
        return expression.with(
            children: try expression.children.map { own throws(Failure) in try normal(own, choices: choices) })
    }

    /// Whether a function of the clock alone is never NULL.
    private static func isNeverNull(_ value: Expression) -> Bool {
        guard case .call = value else { return value.literalValue?.isNull == false }
        return value.children.allSatisfy(isNeverNull)
    }

    private static func range(_ key: String, _ operands: [Expression]) throws(Failure) -> Expression? {
        let (range, time): (Expression, Expression) =
            key.hasPrefix("@>(") ? (operands[0], operands[1]) : (operands[1], operands[0])
        guard ["@>", "<@"].contains(key.functionName), !range.readsClock, range.type.bound == time.type else {
            return nil
        }
        let step: String = time.type == .date ? "1" : "INTERVAL '1 microsecond'"
        return try .formula(
            """
            CASE WHEN isempty(a) THEN 'infinity' WHEN lower_inf(a) THEN '-infinity' WHEN lower_inc(a) THEN lower(a) \
            ELSE lower(a) + \(step) END <= b AND \
            CASE WHEN isempty(a) THEN '-infinity' WHEN upper_inf(a) THEN 'infinity' WHEN upper_inc(a) THEN upper(a) + \(step) \
            ELSE upper(a) END > b
            """, range, time)
    }

    /// A comparison of a choice, as in `coalesce(ended, now())`, is a choice among comparisons.
    private static func chosen(_ comparison: Expression) throws(Failure) -> Expression? {
        var open: [Expression] = comparison.children
        while let part: Expression = open.popLast() {
            guard part.readsClock, part.type != .boolean else { continue }
            guard let (branches, otherwise) = try choices(of: part) else {
                open += part.children
                continue
            }
            func with(_ value: Expression) -> Expression { comparison.rewriting { $0 == part ? value : nil } }
            guard !branches.isEmpty else { return with(otherwise) }
            return .branches(
                branches.map { .init(condition: $0.condition, value: with($0.value)) }, otherwise: with(otherwise),
                type: .boolean)
        }
        return nil
    }

    private static func choices(of value: Expression) throws(Failure) -> ([Expression.Branch], otherwise: Expression)? {
        if let inner: Expression = value.underAbs {
            return ([.init(condition: try .formula("a >= 0", inner), value: inner)], try .formula("0 - a", inner))
        }
        switch value {
        case .branches(let branches, let otherwise, _): return (branches, otherwise)
        case .coalesce(let values, _):
            let first: ArraySlice<Expression> = values.prefix { !$0.readsClock }
            guard isNeverNull(values[first.count]) else { return nil }
            return (first.map { .init(condition: .not(.isNull($0)), value: $0) }, values[first.count])
        default: return nil
        }
    }

    /// Returns the comparison without its dependence on the clock, if the clock cancels out. Otherwise nil.
    private static func constant(_ comparison: Expression) -> Expression? {
        let sides: [TimeSum] = comparison.children.compactMap { side in
            TimeSum(side.rewriting { $0.children.isEmpty && $0.readsClock ? .column(-1, type: $0.type) : nil })
        }
        guard sides.count == 2, case let rest = sides[0].adding(sides[1], times: -1), rest.factors[-1] == nil,
            rest.low == rest.high
        else { return nil }
        return ConstantFolding.fold(comparison.at(clock: .timestamptz(0)))
    }

    /// `clock symbol value`, while the outer operations of the clock's side move to the other.
    private struct Sides {
        var clock: Expression
        var symbol: String
        var value: Expression
    }

    private static func solved(_ symbol: String, _ operands: [Expression]) throws(Failure) -> Expression? {
        guard operands[0].readsClock != operands[1].readsClock else { return nil }
        var sides: Sides? =
            operands[0].readsClock
            ? Sides(clock: operands[0], symbol: symbol, value: operands[1])
            : Sides(clock: operands[1], symbol: Expression.mirrored[symbol] ?? symbol, value: operands[0])
        while let own: Sides = try sides.flatMap(peeled) {
            sides = own
            guard !own.clock.type.isNumeric, own.clock.type != .interval else { continue }
            let comparison: Expression = try .formula("a \(own.symbol) b", own.clock, own.value)
            if try TemporalFilters.comparison(comparison) != nil { return comparison }
        }
        return nil
    }

    private static func peeled(_ sides: Sides) throws(Failure) -> Sides? {
        guard case .call(let whole, let operands, let type) = sides.clock,
            let place: Int = operands.firstIndex(where: \.readsClock), operands.count(where: \.readsClock) == 1
        else { return nil }
        let zoned: (zone: TimeZone, key: String)? = ZonedFunctions.split(whole)
        let name: String = (zoned?.key ?? whole).functionName
        var next = Sides(clock: operands[place], symbol: sides.symbol, value: sides.value)
        let other: Expression = operands[operands.count - 1 - place]
        func value(_ text: String) throws(Failure) -> Sides {
            next.value = try .formula(text, sides.value, other)
            return next
        }
        /// Moves a term to the other side. If that gives NaN or an infinity, the clock makes no difference. The written
        /// comparison then decides, and gives a limit that the clock always or never meets.
        func moved(_ sum: String, withoutClock term: String) throws(Failure) -> Sides {
            let (always, never): (String, String) =
                next.symbol.hasPrefix("<") ? ("Infinity", "-Infinity") : ("-Infinity", "Infinity")
            return try value(
                """
                CASE WHEN abs(\(sum)) < 'Infinity' THEN \(sum) WHEN \(term) \(sides.symbol) a::numeric THEN '\(always)' \
                WHEN \(sum) IS NOT NULL THEN '\(never)' END
                """)
        }
        if name == "-", place == 1 { next.symbol = Expression.mirrored[sides.symbol] ?? sides.symbol }
        // The function that rounds the value without changing the comparison's result.
        let rounding: String? = ["<": "ceil", ">=": "ceil", "<=": "floor", ">": "floor"][sides.symbol]
        switch (name, operands.count) {
        case ("+", 2) where type.isNumeric: return try moved("a::numeric - b::numeric", withoutClock: "b::numeric")
        case ("-", 2) where type.isNumeric && other.type.isNumeric:
            return place == 0
                ? try moved("a::numeric + b::numeric", withoutClock: "0 - b::numeric")
                : try moved("b::numeric - a::numeric", withoutClock: "b::numeric")
        case ("*", 2) where type.isNumeric && other.isPositive:
            return try value(
                "CASE WHEN abs(a::numeric) < 'Infinity' THEN a::numeric(60, 20) / b::numeric ELSE a::numeric END")
        case ("/", 2) where [.numeric, .double].contains(type) && place == 0 && other.isPositive:
            return try value("a::numeric * b::numeric")
        case (_, 1)
        where type.isNumeric && next.clock.type.isNumeric
            && (name.hasPrefix("cast_") || ["floor", "round"].contains(name)):
            let isExact: Bool =
                ![.numeric, .double].contains(next.clock.type)
                || name.hasPrefix("cast_") && [.numeric, .double].contains(type)
            if isExact { return type == .real ? nil : next }
            guard let rounding else { return nil }
            next.symbol = sides.symbol.hasPrefix("<") ? "<" : ">="
            return try value("\(rounding)(a::numeric) + \(rounding == "ceil" ? 0 : 1) - \(name == "floor" ? 0 : 0.5)")
        case ("extract", 2), ("date_part", 2):
            guard case .text(let unit)? = other.literalValue, unit.lowercased() == "epoch", let rounding else {
                return nil
            }
            let length: Expression = try .formula(
                "CASE WHEN a > 1e11 THEN 1e17 WHEN a < -1e11 THEN -1e17 ELSE \(rounding)(a::numeric * 1000000) END::float8 * INTERVAL '1 microsecond'",
                sides.value)
            let own: DataType = next.clock.type == .date ? .timestamp : next.clock.type
            let start: Expression = .literal(own == .timestamp ? .timestamp(0) : .timestamptz(0), type: own)
            next.value = own == .interval ? length : .call("+(\(own.name),interval)", [start, length], type: own)
            return next
        case ("-", 2) where other.type == .date && sides.value.type == .integer:
            return try value(place == 0 ? "b + a" : "b - a")
        case ("-", 2) where type == .interval && ClockTypes.all.contains(other.type):
            // A difference has days of 24 hours, and is compared with months of 30 days.
            let length: Expression =
                sides.value.isOfFixedLength(hasDays: true)
                ? sides.value
                : try .formula(
                    "a - date_trunc('month', a) + (extract(year FROM a) * 12 + extract(month FROM a))::int * INTERVAL '30 days'",
                    sides.value)
            next.value = .call(
                "\(place == 0 ? "+" : "-")(\(other.type.name),interval)", [other, length], type: other.type)
            return next
        case ("+", 2), ("-", 2):
            guard type == next.clock.type, type == sides.value.type, name == "+" || place == 0,
                type == .date || other.isOfFixedLength(hasDays: zoned == nil)
            else { return nil }
            return try value(name == "+" ? "a - b" : "a + b")
        default: return nil
        }
    }
}

extension Expression {
    fileprivate var isPositive: Bool {
        guard let number: Double = literalValue.flatMap({ Double(TextFormat.string($0)) }) else { return false }
        return number > 0 && number.isFinite
    }

    /// Whether the expression is an interval that has the same length at all times.
    fileprivate func isOfFixedLength(hasDays: Bool) -> Bool {
        if case .interval(let length) = literalValue { return length.months == 0 && (hasDays || length.days == 0) }
        guard case .call(let key, let operands, .interval) = self else { return false }
        if key.functionName == "make_interval" {
            return operands.prefix(hasDays ? 2 : 4).allSatisfy { $0.literalValue == .integer(0) }
        }
        return key.functionName == "*" && operands.contains { $0.isOfFixedLength(hasDays: hasDays) }
    }
}
