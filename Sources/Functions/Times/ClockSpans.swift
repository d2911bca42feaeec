/// A view with a condition such as `ts > now() - interval '1 month'` changes as time passes, even if no data arrives.
/// So the view must know in advance when each row enters and leaves its result. This type describes such a comparison
/// of a row's time with the clock, and computes the *spans* of clock time in which the comparison is true. Query plans
/// store the condition as ``text``, and call the table functions at the end of this file for each row.
///
/// The clock's side of the comparison is a sequence of *steps* applied to `now()`, such as adding an interval or
/// rounding down. The spans are found by inverting the steps, from the last to the first. A row may have several spans,
/// since adding months is not monotone: 30 and 31 January plus a month are both 28 February.
package struct ClockCondition: Hashable, Sendable {
    package enum Step: Hashable, Sendable {
        case add(Interval)
        /// Rounds down to a multiple of so many microseconds, counted from another time.
        case floor(Int64, from: Int64)
        /// Rounds down to the start of so many months: 1, 3 or 12.
        case floorMonths(Int)
        /// From an instant to the time in the zone with this name, and back.
        case local(String)
        case instant(String)
    }

    /// How a row's time compares with the computed value: `<`, `<=`, `=`, `<>`, `>=` or `>`.
    package var symbol: String
    /// The first step applies to the clock itself.
    package var steps: [Step]

    package init(symbol: String, steps: [Step]) {
        self.symbol = symbol
        self.steps = steps
    }

    /// A start and an end, which is not included; `Int64.min` and `Int64.max` mean that there is no bound.
    package typealias Span = (start: Int64, end: Int64)

    // MARK: as text, for plans

    package var text: String {
        ([symbol]
            + steps.map { step in
                switch step {
                case .add(let interval): "add \(interval.months) \(interval.days) \(interval.microseconds)"
                case .floor(let size, let origin): "floor \(size) \(origin)"
                case .floorMonths(let count): "months \(count)"
                case .local(let zone): "local " + zone.map { $0 == "," ? ";" : $0 }
                case .instant(let zone): "instant " + zone.map { $0 == "," ? ";" : $0 }
                }
            }).joined(separator: ",")
    }

    /// Reads ``text``; nil for any other text.
    package init?(text: String) {
        let parts = text.split(separator: ",")
        guard let first = parts.first else { return nil }
        symbol = String(first)
        steps = []
        for part in parts.dropFirst() {
            let words = part.split(separator: " ")
            let numbers = words.dropFirst().compactMap { Int64($0) }
            switch (words[0], numbers.count) {
            case ("add", 3):
                steps.append(
                    .add(
                        Interval(
                            months: Int32(truncatingIfNeeded: numbers[0]), days: Int32(truncatingIfNeeded: numbers[1]),
                            microseconds: numbers[2])))
            case ("floor", 2) where numbers[0] > 0: steps.append(.floor(numbers[0], from: numbers[1]))
            case ("months", 1) where numbers[0] > 0: steps.append(.floorMonths(Int(numbers[0])))
            case ("local", _) where words.count == 2, ("instant", _) where words.count == 2:
                let zone: String = String(words[1].map { $0 == ";" ? "," : $0 })
                guard TimeZones.setting(zone) != nil else { return nil }
                steps.append(words[0] == "local" ? .local(zone) : .instant(zone))
            default: return nil
            }
        }
    }

    // MARK: spans

    /// The clock times at which the comparison is true for a row's time: ascending, with gaps between them.
    package func spans(of time: Int64) -> [Span] {
        let next = time == .max ? time : time + 1
        let isEarliest = time == .min
        var spans: [Span] =
            switch symbol {
            case ">": [(.min, time)]
            case ">=": isEarliest ? [] : [(.min, next)]
            case "<": isEarliest ? [(.min, .max)] : [(next, .max)]
            case "<=": [(time, .max)]
            case "<>": isEarliest ? [(.min, .max)] : [(.min, time), (next, .max)]
            default: isEarliest ? [] : [(time, next)]
            }
        for step in steps.reversed() {
            spans = spans.flatMap { span in
                Self.subtracting(Self.reached(span.end, by: step), from: Self.reached(span.start, by: step))
            }
        }
        var result: [Span] = []
        for span in spans.sorted(by: { $0.start < $1.start }) where span.start < span.end {
            if let last = result.last, last.end >= span.start {
                result[result.count - 1].end = max(last.end, span.end)
            } else {
                result.append(span)
            }
        }
        return result
    }

    /// Returns the spans of inputs for which the step's result is `time` or later, in ascending order.
    private static func reached(_ time: Int64, by step: Step) -> [Span] {
        if time == .min { return [(.min, .max)] }
        if time == .max { return [] }
        switch step {
        case .floor(let size, let origin):
            let down = TimeFields.floorToMultiple(time - origin, size) + origin
            return [(down == time ? time : moved(down, by: size), .max)]
        case .floorMonths(let count):
            let fields = Calendar.fields(time)
            let months = fields.year * 12 + fields.month - 1
            let first = Int(TimeFields.floorToMultiple(Int64(months), Int64(count)))
            let isStart = first == months && fields.day == 1 && fields.microsecondsOfDay == 0
            return [(isStart ? time : midnight(ofMonth: first + count, day: 1), .max)]
        case .local(let zone), .instant(let zone):
            guard let (at, before, after) = TimeZones.setting(zone)?.change(near: time) else { return [] }
            let sign: Int64 = step == .local(zone) ? -1 : 1
            let (first, second): (Int64, Int64) = (moved(time, by: sign * before), moved(time, by: sign * after))
            let border: Int64 = sign < 0 ? at : moved(at, by: after)
            if first >= border { return [(max(border, second), .max)] }
            return second <= border ? [(first, .max)] : [(first, border), (second, .max)]
        case .add(let interval):
            let days = Int64(interval.days) * Timestamp.microsecondsPerDay
            return reached(moved(moved(time, by: -interval.microseconds), by: -days), byMonths: Int(interval.months))
        }
    }

    /// The times that are `time` or later after adding so many months.
    private static func reached(_ time: Int64, byMonths count: Int) -> [Span] {
        if time == .min { return [(.min, .max)] }
        if time == .max { return [] }
        if count == 0 { return [(time, .max)] }
        let fields = Calendar.fields(time)
        let month = fields.year * 12 + fields.month - 1
        let (length, ownLength) = (days(inMonth: month), days(inMonth: month - count))
        // Look at the month that lies `count` months earlier. `first` is its first day that the addition moves to the
        // day of `time` or later. `equals` counts its days that land on exactly that day, which can be several at a
        // month's end.
        guard fields.day <= ownLength else { return [(midnight(ofMonth: month - count + 1, day: 1), .max)] }
        let first = midnight(ofMonth: month - count, day: fields.day)
        let equals = fields.day == length ? ownLength - length + 1 : 1
        return (0..<equals).map { index in
            let day = moved(first, by: Int64(index) * Timestamp.microsecondsPerDay)
            return (
                moved(day, by: fields.microsecondsOfDay),
                index == equals - 1 ? .max : moved(day, by: Timestamp.microsecondsPerDay)
            )
        }
    }

    private static func days(inMonth month: Int) -> Int {
        let year = Int(TimeFields.floorToMultiple(Int64(month), 12)) / 12
        return Calendar.daysInMonth(year: year, month: month - year * 12 + 1)
    }

    /// Months are counted from the year 0.
    private static func midnight(ofMonth month: Int, day: Int) -> Int64 {
        let year = Int(TimeFields.floorToMultiple(Int64(month), 12)) / 12
        let days = Calendar.days(year: year, month: month - year * 12 + 1, day: day)
        let (time, overflow) = Int64(days).multipliedReportingOverflow(by: Timestamp.microsecondsPerDay)
        return overflow ? (days < 0 ? .min : .max) : time
    }

    private static func moved(_ time: Int64, by length: Int64) -> Int64 {
        if time == .min || time == .max { return time }
        let (sum, overflow) = time.addingReportingOverflow(length)
        return overflow ? (length < 0 ? .min : .max) : sum
    }

    /// Removes the spans `others` from `spans`. Both lists are ascending and without overlaps.
    private static func subtracting(_ others: [Span], from spans: [Span]) -> [Span] {
        others.reduce(spans) { rest, other in
            rest.flatMap { span -> [Span] in
                [(span.start, min(span.end, other.start)), (max(span.start, other.end), span.end)].filter {
                    $0.start < $0.end
                }
            }
        }
    }

    // MARK: the functions

    /// The functions that plans call. Their second argument is ``text``.
    package static let functions: [TableFunction] = [DataType.timestamp, .timestamptz].flatMap {
        [spans($0), phases($0)]
    }

    private static func spans(_ type: DataType) -> TableFunction {
        SetFunctions.function(
            "clock_spans", [type, .text], [.init("starts", type), .init("ends", type)],
            "When the clock makes a comparison with the time true.", state: { nil as ClockCondition? }
        ) { (row, condition, output) throws(RowFailure) in
            for span in try spans(of: row, &condition) {
                try output.add { columns in
                    columns[0].append(span.start)
                    columns[1].append(span.end)
                }
            }
        }
    }

    private static func phases(_ type: DataType) -> TableFunction {
        SetFunctions.function(
            "clock_phases", [type, .text], [.init("holds", .boolean), .init("starts", type), .init("ends", type)],
            isStrict: false, "Divides all time into spans in which a comparison with the clock keeps its result.",
            state: { nil as ClockCondition? }
        ) { (row, condition, output) throws(RowFailure) in
            var start: Int64 = .min
            func add(_ result: Datum, until end: Int64) throws(RowFailure) {
                guard start < end else { return }
                try output.add { columns in
                    columns[0].append(result)
                    columns[1].append(start)
                    columns[2].append(end)
                }
                start = end
            }
            guard !row.isNull(0) else { return try add(.null, until: .max) }
            for span in try spans(of: row, &condition) {
                try add(.boolean(false), until: span.start)
                try add(.boolean(true), until: span.end)
            }
            try add(.boolean(false), until: .max)
        }
    }

    /// The text is a constant of the plan, so it is read once.
    private static func spans(of row: ArgumentRow, _ condition: inout ClockCondition?) throws(RowFailure) -> [Span] {
        condition = condition ?? ClockCondition(text: row.string(1))
        guard let spans: [Span] = condition?.spans(of: row.bigint(0)) else {
            throw RowFailure(.internalError, "\(row.string(1)) is no condition on the clock")
        }
        return spans
    }
}
