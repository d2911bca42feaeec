internal import Dataflow

/// A materialized view may filter by the clock, as in `WHERE ts > now() - INTERVAL '1 hour'`. Its rows must then enter
/// and leave as time passes, even if no input changes. This optimiser rule turns such a condition into a *temporal
/// filter*, an operator that knows for each row from when and until when the row is shown.
///
/// The condition must compare `now()`, moved or rounded by constants, with a time of the row. AND may combine it with
/// other conditions. ``ClockComparisons`` handles such comparisons outside of plain filters. A view cannot use the
/// clock in any other way, because its rows would then change with every tick.
enum TemporalFilters {
    static func apply(_ written: Plan) throws(Failure) -> Plan {
        var normal: [Expression: Expression] = [:]
        for own in written.expressions where own.readsClock { normal[own] = try ClockForm.normal(own) }
        let plan: Plan = normal.isEmpty ? written : written.mappingExpressions { normal[$0] ?? $0 }
        var inputs: [Plan] = []
        for input in plan.inputs { inputs.append(try apply(input)) }
        guard case .filter(_, let condition) = plan, condition.readsClock else {
            return try ClockComparisons.apply(plan.with(inputs: inputs))
        }
        let input = inputs[0]
        var kept: [Expression] = []
        var found: [(kind: OperatorKind.Temporal.Bound.Kind, time: Expression, offset: Int64)] = []
        var calendar: [(time: Expression, condition: ClockCondition)] = []
        var others: [Expression] = []
        for conjunct in condition.conjuncts {
            if !conjunct.readsClock, others.isEmpty || !conjunct.mayFail {
                kept.append(conjunct)
                continue
            }
            guard let (time, compared) = try comparison(conjunct), others.isEmpty || !time.mayFail else {
                others.append(conjunct)
                continue
            }
            guard !compared.steps.contains(where: \.isOfCalendar), let plain: Sides = try sides(conjunct) else {
                calendar.append((time, compared))
                continue
            }
            // Plain bounds need no function, but they cannot say everything.
            do throws(Failure) {
                found += try bounds(plain.symbol, plain.time, plain.clock, moved: plain.moved)
            } catch { calendar.append((time, compared)) }
        }
        var columns = input.columns
        let bounds = found.map { bound in
            let column = columns.firstIndex(of: bound.time) ?? columns.count
            if column == columns.count { columns.append(bound.time) }
            return OperatorKind.Temporal.Bound(kind: bound.kind, column: column, offset: bound.offset)
        }
        let width = input.types.count
        var filtered = Plan.filtered(input, kept)
        if columns.count > width { filtered = .project(filtered, columns) }
        var spans: [OperatorKind.Temporal.Bound] = []
        for (time, condition) in calendar {
            let start = filtered.types.count
            let call = OperatorKind.Expand.Call(
                key: "clock_spans(\(time.type.name),text)",
                arguments: [time, .literal(.text(condition.text), type: .text)], types: [time.type, time.type])
            filtered = .analytic(filtered, .expand(OperatorKind.Expand(functions: [call])))
            spans.append(OperatorKind.Temporal.Bound(kind: .from, column: start, offset: 0))
            spans.append(OperatorKind.Temporal.Bound(kind: .before, column: start + 1, offset: 0))
        }
        if !(bounds + spans).isEmpty {
            filtered = .analytic(filtered, .temporal(OperatorKind.Temporal(bounds: bounds + spans)))
        }
        let rows: Plan = .selecting(filtered, Array(0..<width))
        return others.isEmpty ? rows : try ClockComparisons.apply(.filtered(rows, others))
    }

    /// How far all constants together may move the clock, in microseconds. A limit keeps sums from overflowing.
    private static func distance(_ expression: Expression) -> Int128 {
        let aDay = Int128(Timestamp.microsecondsPerDay)
        switch expression {
        case .literal(.integer(let days), _): return Int128(days.magnitude) * aDay
        case .literal(.interval(let value), _):
            let days = Int128(value.months.magnitude) * 30 + Int128(value.days.magnitude)
            return days * aDay + Int128(value.microseconds.magnitude)
        default: return expression.readsClock ? expression.children.map(distance).reduce(0, +) : 0
        }
    }

    /// `time symbol clock + moved`, where `moved` is in microseconds.
    private typealias Sides = (time: Expression, symbol: String, clock: Expression, moved: Int64)

    /// Splits a comparison that has the clock on one side. Returns nil for other expressions.
    private static func sides(_ condition: Expression) throws(Failure) -> Sides? {
        guard case .call(let key, let operands, _) = condition, operands.count == 2,
            let mirrored: String = key.functionName == "<>" ? "<>" : Expression.mirrored[key.functionName],
            operands[0].readsClock != operands[1].readsClock
        else { return nil }
        guard distance(condition) < 1 << 60 else { throw refusal("moving now() by more than 36000 years in a view") }
        let written: Sides =
            operands[0].readsClock
            ? (operands[1], mirrored, operands[0], 0) : (operands[0], key.functionName, operands[1], 0)
        guard let age: Int64 = age(written.time), case .call(let minus, let parts, _) = written.clock,
            minus.hasPrefix("-("), parts.count == 2, parts[0].readsClock != parts[1].readsClock
        else { return written }
        // age < clock - time means time < clock - age, and age < time - clock means time > clock + age.
        if parts[0].readsClock { return (parts[1], written.symbol, parts[0], -age) }
        return (parts[0], Expression.mirrored[written.symbol] ?? written.symbol, parts[1], age)
    }

    /// What a comparison of the clock with a time of the row says. nil for other expressions.
    static func comparison(_ condition: Expression) throws(Failure) -> (time: Expression, condition: ClockCondition)? {
        guard var found: Sides = try sides(condition), var steps: [ClockCondition.Step] = steps(found.clock) else {
            return nil
        }
        if found.moved != 0 { steps.append(.add(Interval(microseconds: found.moved))) }
        if found.time.type == .date { found.time = .call("cast_timestamp(date)", [found.time], type: .timestamp) }
        guard ClockTypes.all.contains(found.time.type) else { return nil }
        return (found.time, ClockCondition(symbol: found.symbol, steps: steps))
    }

    /// The microseconds of a constant that a difference of times or of days is compared with.
    private static func age(_ constant: Expression) -> Int64? {
        switch constant.literalValue {
        case .interval(let length): Int64(exactly: length.span)
        case .integer(let days): Int64(exactly: Int128(days) * Int128(Timestamp.microsecondsPerDay))
        default: nil
        }
    }

    /// The steps that are applied to the clock, starting with now(). nil if one is unknown.
    private static func steps(_ clock: Expression) -> [ClockCondition.Step]? {
        guard case .call(let key, let operands, let type) = clock else { return nil }
        if let (zone, plain) = ZonedFunctions.split(key) { return steps(plain, operands, type, in: zone) }
        let name = key.functionName
        if name == "now" { return [] }
        guard let place = operands.firstIndex(where: \.readsClock), let inner = Self.steps(operands[place]) else {
            return nil
        }
        let aDay = Timestamp.microsecondsPerDay
        switch (name, operands.count) {
        case ("cast_timestamp", 1), ("cast_timestamptz", 1): return inner
        case ("timezone", 2):
            guard case .text(let place)? = operands[0].literalValue else { return nil }
            guard place != "UTC" else { return inner }
            guard place.contains("/"), let zone: TimeZone = TimeZones.setting(place) else { return nil }
            return inner + [type == .timestamp ? .local(zone.name) : .instant(zone.name)]
        case ("cast_date", 1): return inner + [.floor(aDay, from: 0)]
        case ("date_trunc", 2):
            guard case .text(let unit) = operands[0].literalValue else { return nil }
            switch unit.lowercased() {
            case "second": return inner + [.floor(1_000_000, from: 0)]
            case "minute": return inner + [.floor(60_000_000, from: 0)]
            case "hour": return inner + [.floor(3_600_000_000, from: 0)]
            case "day": return inner + [.floor(aDay, from: 0)]
            // 1970-01-05 was a Monday.
            case "week": return inner + [.floor(7 * aDay, from: 4 * aDay)]
            case "month": return inner + [.floorMonths(1)]
            case "quarter": return inner + [.floorMonths(3)]
            case "year": return inner + [.floorMonths(12)]
            default: return nil
            }
        case ("+", 2), ("-", 2):
            let sign: Int32 = name == "+" ? 1 : -1
            guard sign == 1 || place == 0 else { return nil }
            switch operands[1 - place].literalValue {
            case .integer(let days) where days > .min: return inner + [.add(Interval(days: sign * days))]
            case .interval(let value) where value.months > .min && value.days > .min && value.microseconds > .min:
                return inner + [
                    .add(
                        Interval(
                            months: sign * value.months, days: sign * value.days,
                            microseconds: Int64(sign) * value.microseconds))
                ]
            default: return nil
            }
        default: return nil
        }
    }

    /// The steps of a call in a zone: those of the plain call, on the local time.
    private static func steps(_ key: String, _ operands: [Expression], _ type: DataType, in zone: TimeZone)
        -> [ClockCondition.Step]?
    {
        guard let time: Expression = operands.first(where: \.readsClock), let inner = steps(time),
            let own = steps(.call(key, operands, type: type))?.dropFirst(inner.count)
        else { return nil }
        let (local, instant): (ClockCondition.Step, ClockCondition.Step) = (.local(zone.name), .instant(zone.name))
        switch own.first {
        case .add(let length):
            let parts: [Interval] = [Interval(months: length.months), Interval(days: length.days)]
            return inner + parts.filter { $0.span != 0 }.flatMap { [local, .add($0), instant] } + [
                .add(Interval(microseconds: length.microseconds))
            ]
        // An hour that occurs twice stays two hours.
        case .floor(3_600_000_000, _):
            return inner + [.floor(3_600_000_000, from: -Int64(zone.offset(at: 1 << 31) % 3600) * 1_000_000)]
        default:
            return inner + (time.type == .timestamptz ? [local] : []) + Array(own)
                + (type == .timestamptz ? [instant] : [])
        }
    }

    static let hint =
        "A view may only compare now() with a time of the row, as in ts > now() - INTERVAL '1 hour' or ts + ttl > now()."

    private static func refusal(_ what: String) -> Failure { .unsupported(what, at: nil, hint: hint) }

    /// Turns `time symbol clock + moved` into limits on the clock.
    private static func bounds(_ symbol: String, _ time: Expression, _ clock: Expression, moved: Int64) throws(Failure)
        -> [(kind: OperatorKind.Temporal.Bound.Kind, time: Expression, offset: Int64)]
    {
        guard !time.readsClock else { throw refusal("now() in this condition of a view") }
        if moved == 0, let day = try day(clock) { return try bounds(symbol, time, day) }
        guard ClockTypes.all.contains(time.type) else { throw refusal("now() in this condition of a view") }
        let offset = -(try offset(clock) + moved)
        return switch symbol {
        case ">": [(.before, time, offset)]
        case ">=": [(.until, time, offset)]
        case "<": [(.after, time, offset)]
        case "<=": [(.from, time, offset)]
        case "=": [(.from, time, offset), (.until, time, offset)]
        default: throw refusal("now() with \(symbol) in a view")
        }
    }

    /// A midnight: the last one before the clock plus `shift`, and then moved by `moved`. Both are in microseconds.
    private struct Day {
        var shift: Int64
        var moved: Int64 = 0
    }

    /// The meaning of an expression such as `current_date - 7`. nil if it uses no day of the clock.
    private static func day(_ clock: Expression) throws(Failure) -> Day? {
        guard case .call(let key, let operands, _) = clock else { return nil }
        let name = key.functionName
        switch name {
        case "cast_date" where ClockTypes.all.contains(operands[0].type): return Day(shift: try offset(operands[0]))
        case "date_trunc" where operands.count == 2 && operands[0].literalValue == .text("day"):
            return ClockTypes.all.contains(operands[1].type) ? Day(shift: try offset(operands[1])) : nil
        case "cast_timestamp", "cast_timestamptz": return try day(operands[0])
        case "+" where operands.count == 2, "-" where operands.count == 2:
            guard var day = try day(operands[0]) else { return nil }
            let length: Int64 =
                switch operands[1] {
                case .literal(.integer(let days), _): Int64(days) * Timestamp.microsecondsPerDay
                case .literal(.interval(let interval), _): try length(interval)
                default: throw refusal("this use of now() in a view")
                }
            day.moved += name == "+" ? length : -length
            return day
        default: return nil
        }
    }

    /// Turns `time symbol day` into limits on the clock. The clock passes the day at the next midnight.
    private static func bounds(_ symbol: String, _ time: Expression, _ day: Day) throws(Failure) -> [(
        kind: OperatorKind.Temporal.Bound.Kind, time: Expression, offset: Int64
    )] {
        var time = time
        if time.type == .date { time = .call("cast_timestamp(date)", [time], type: .timestamp) }
        guard ClockTypes.all.contains(time.type) else { throw refusal("now() in this condition of a view") }
        let type = time.type
        /// The last midnight at or before a time that was moved by this much.
        func midnight(_ moved: Int64) -> Expression {
            let length = Expression.literal(.interval(Interval(microseconds: moved)), type: .interval)
            let shifted = moved == 0 ? time : .call("+(\(type.name),interval)", [time, length], type: type)
            return .call("date_trunc(text,\(type.name))", [.literal(.text("day"), type: .text), shifted], type: type)
        }
        let aDay = Timestamp.microsecondsPerDay
        let (before, after) = (midnight(-day.moved), midnight(aDay - 1 - day.moved))
        return switch symbol {
        case ">": [(.before, after, -day.shift)]
        case ">=": [(.before, before, aDay - day.shift)]
        case "<": [(.from, before, aDay - day.shift)]
        case "<=": [(.from, after, -day.shift)]
        case "=": [(.from, after, -day.shift), (.before, before, aDay - day.shift)]
        default: throw refusal("now() with \(symbol) in a view")
        }
    }

    /// How far an expression is ahead of the clock, in microseconds.
    private static func offset(_ clock: Expression) throws(Failure) -> Int64 {
        guard case .call(let key, let operands, _) = clock else { throw refusal("this use of now() in a view") }
        let name = key.functionName
        switch (name, operands.count) {
        case ("now", 0): return 0
        case ("+", 2):
            if case .literal(.interval(let interval), _) = operands[1] {
                return try offset(operands[0]) + (try length(interval))
            }
            if case .literal(.interval(let interval), _) = operands[0] {
                return try offset(operands[1]) + (try length(interval))
            }
        case ("-", 2):
            if case .literal(.interval(let interval), _) = operands[1] {
                return try offset(operands[0]) - (try length(interval))
            }
        case ("cast_timestamp", 1), ("cast_timestamptz", 1):
            // In UTC, both have the same microseconds.
            return try offset(operands[0])
        case ("timezone", 2) where operands[0].literalValue == .text("UTC"): return try offset(operands[1])
        default: break
        }
        throw refusal("this use of now() in a view")
    }

    private static func length(_ interval: Interval) throws(Failure) -> Int64 {
        guard interval.months == 0, let span = Int64(exactly: interval.span), abs(span) < 1 << 60 else {
            throw refusal("this use of now() with an interval in a view")
        }
        return span
    }
}

/// The types of times that can be compared with the clock, divided into windows or used as event time.
enum ClockTypes {
    static let all: Set<DataType> = [.timestamp, .timestamptz]
}

extension ClockCondition.Step {
    /// Whether the step involves months, or a unit that ``TemporalFilters`` must handle by the calendar.
    fileprivate var isOfCalendar: Bool {
        switch self {
        case .add(let interval): interval.months != 0
        case .floor(let size, let origin): size != Timestamp.microsecondsPerDay || origin != 0
        case .floorMonths, .local, .instant: true
        }
    }
}
