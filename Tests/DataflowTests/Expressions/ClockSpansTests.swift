// When a comparison with the clock is true, against computing it anew at many times of the clock. Finds a month's end that is taken for
// another one, spans that overlap, and bounds that are off by one.
import Dataflow
import Testing

@Suite struct ClockSpansTests {
    static let hour: Int64 = 3_600_000_000
    static let day = 24 * hour

    /// Steps, and the expression over the clock in column 0 that they stand for.
    static let chains: [(steps: [ClockCondition.Step], expression: Expression)] = {
        func moved(_ input: Expression, _ interval: Interval) -> Expression {
            .call(
                "+(timestamp without time zone,interval)", [input, .literal(.interval(interval), type: .interval)],
                type: .timestamp)
        }
        func cut(_ input: Expression, _ unit: String) -> Expression {
            .call(
                "date_trunc(text,timestamp without time zone)", [.literal(.text(unit), type: .text), input],
                type: .timestamp)
        }
        let clock = Expression.column(0, type: .timestamp)
        let (back, forth) = (Interval(months: -1), Interval(months: 1, days: -1, microseconds: 90 * 60_000_000))
        return [
            ([.add(back)], moved(clock, back)),
            ([.add(forth)], moved(clock, forth)),
            ([.add(Interval(months: 13))], moved(clock, Interval(months: 13))),
            ([.floorMonths(1)], cut(clock, "month")),
            ([.floorMonths(3), .add(back)], moved(cut(clock, "quarter"), back)),
            ([.add(back), .floorMonths(12)], cut(moved(clock, back), "year")),
            ([.floor(7 * day, from: 4 * day)], cut(clock, "week")),
            ([.add(back), .add(forth)], moved(moved(clock, back), forth)),
            ([.add(back), .floor(hour, from: 0)], cut(moved(clock, back), "hour")),
        ]
    }()

    @Test(arguments: chains.indices)
    func sameAsComputedAnew(chain: Int) throws {
        let (steps, expression) = Self.chains[chain]
        var rng = EngineRandom(seed: UInt64(chain))
        // From 2023-12-28 on, hour by hour over the ends of three months, one of them of a leap year.
        let start: Int64 = 19_719 * Self.day
        let clocks = (0..<(24 * 100)).flatMap { hour in
            [-1, 0, 1].map { start + Int64(hour) * Self.hour + $0 }
        }
        var errors: [RowError] = []
        let shown = try CompiledExpression(expression).evaluate(
            [
                Column(type: .timestamp, count: clocks.count) { out in
                    for row in clocks.indices { out[row] = clocks[row] }
                }
            ],
            count: clocks.count, errors: &errors)
        #expect(errors.isEmpty)
        for symbol in ["<", "<=", "=", ">=", ">"] {
            var times = (0..<12).map { _ in
                start + Int64(rng.below(2400 * 2) - 1200) * Self.hour + Int64(rng.below(3) - 1)
            }
            times += [.min, .max]
            for time in times {
                let spans = try Self.spans(of: time, ClockCondition(symbol: symbol, steps: steps))
                #expect(zip(spans, spans.dropFirst()).allSatisfy { $0.end < $1.start })
                for (row, clock) in clocks.enumerated() {
                    guard case .timestamp(let other) = shown.datum(at: row) else { continue }
                    let isTrue =
                        switch symbol {
                        case "<": time < other
                        case "<=": time <= other
                        case "=": time == other
                        case ">=": time >= other
                        default: time > other
                        }
                    let isIn = spans.contains { $0.start <= clock && clock < $0.end }
                    guard isTrue != isIn else { continue }
                    Issue.record("\(time) \(symbol) \(other) at \(clock): \(isTrue), but the spans are \(spans)")
                    return
                }
            }
        }
    }

    /// The zone's clocks go forward on 10 January 2024, and back on 20 February.
    @Test(arguments: [19_732, 19_773] as [Int64])
    func aZoneIsFollowedOverItsChanges(date: Int64) throws {
        let zone = try #require(TimeZones.setting("AAA-1BBB,J10,J51/3"))
        let times = (-16...16).map { date * Self.day + $0 * Self.hour / 2 }
        #expect(zone.offset(at: times[0] / 1_000_000) != zone.offset(at: times[32] / 1_000_000))
        let chains: [(steps: [ClockCondition.Step], value: (Int64) -> Int64?)] = [
            ([.local(zone.name)], zone.local), ([.instant(zone.name)], zone.instant),
        ]
        for (steps, value) in chains {
            for time in times {
                let spans = try Self.spans(of: time, ClockCondition(symbol: "<=", steps: steps))
                let shown = times.filter { clock in spans.contains { $0.start <= clock && clock < $0.end } }
                #expect(shown == times.filter { time <= value($0) ?? .min }, "\(steps) of \(time)")
            }
        }
    }

    private static func spans(of time: Int64, _ condition: ClockCondition) throws -> [(start: Int64, end: Int64)] {
        let function = try #require(
            TableFunctionRegistry.function(key: "clock_spans(timestamp without time zone,text)"))
        var errors: [RowError] = []
        let rows = function.kernel(
            [
                .repeating(.timestamp(time), type: .timestamp, count: 1),
                .repeating(.text(condition.text), type: .text, count: 1),
            ], 1, nil, &errors)
        #expect(errors.isEmpty)
        return rows.inputs.indices.compactMap { row in
            guard case .timestamp(let start) = rows.columns[0].datum(at: row),
                case .timestamp(let end) = rows.columns[1].datum(at: row)
            else { return nil }
            return (start, end)
        }
    }
}
