internal import Dataflow

/// To know when a join or a window may delete old rows, the planner must find out how far apart two times can be,
/// however the user has written them. This type reduces an expression for a time, an interval or a number of seconds to
/// a normal form for that purpose: a sum of columns, plus an offset between `low` and `high` microseconds.
///
/// The offset is a range because some steps are inexact: `at + INTERVAL '1 month'` is the column `at` plus 28 to 31
/// days. ``TimeBound`` and ``EventTimeProof`` use this form.
struct TimeSum {
    private(set) var factors: [Int: Int64] = [:]
    private(set) var low: Int128 = 0
    private(set) var high: Int128 = 0
    /// All columns that the expression reads, also those that cancel out.
    private var read: Set<Int> = []
    /// The columns that it reads more than once.
    private(set) var repeated: Set<Int> = []
    /// The columns that are finite wherever it has a value, because a difference of infinite times fails.
    private(set) var finite: Set<Int> = []
    /// Whether the expression adds up seconds of times that may be infinite. Opposite infinities then give NaN.
    private(set) var mayBeNaN: Bool = false

    /// A date counts as its midnight.
    static let types: Set<DataType> = [.timestamp, .timestamptz, .date]

    private static let day = Int128(Timestamp.microsecondsPerDay)
    /// The most seconds of the units of `date_trunc`.
    private static let units: [String: Int64] = [
        "second": 1, "minute": 60, "hour": 3_600, "day": 86_400, "week": 7 * 86_400, "month": 31 * 86_400,
        "quarter": 92 * 86_400, "year": 366 * 86_400,
    ]

    /// Returns nil if the expression is no such sum. Only a column with a negative number, which stands for another
    /// value, may be a date.
    init?(_ expression: Expression) {
        switch expression {
        case .column(let index, let type) where ClockTypes.all.contains(type) || type == .date && index < 0:
            factors = [index: 1]
            read = [index]
        case .literal(.interval(let length), _):
            let fixed = Int128(length.days) * Self.day + Int128(length.microseconds)
            let months: [Int128] = [28, 31].map { Int128(length.months) * $0 * Self.day }
            low = fixed + min(months[0], months[1])
            high = fixed + max(months[0], months[1])
        case .literal(let value, let type) where type.isNumeric && !value.isNull:
            let text: String = TextFormat.string(value)
            guard let seconds = Double(text), abs(seconds) < 1e9 else { return nil }
            // A double may have lost the digits behind the microseconds.
            let slack: Int128 = text.drop { $0 != "." }.count > 7 ? 1 : 0
            low = Int128((seconds * 1e6).rounded(.down)) - slack
            high = Int128((seconds * 1e6).rounded(.up)) + slack
        case .call(let key, let operands, _):
            guard let own: TimeSum = Self.call(key, operands) else { return nil }
            self = own
        default: return nil
        }
    }

    private static func call(_ key: String, _ operands: [Expression]) -> TimeSum? {
        let zoned: (zone: TimeZone, key: String)? = ZonedFunctions.split(key)
        let name: String = (zoned?.key ?? key).functionName
        if let size: Int64 = windowSize(key, operands) {
            var start: TimeSum? = TimeSum(operands[name == "cast_date" ? 0 : 1])
            if name == "cast_date", let zone: TimeZone = zoned?.zone {
                start = start?.moved(by: zone, from: .timestamptz)
            }
            start?.low -= Int128(size) - 1
            // A midnight that comes twice may be read as the later one.
            let zone: TimeZone? = operands.count == 3 ? operands[2].namedZone : zoned?.zone
            if name == "date_trunc" { start?.high += Int128(zone?.spread ?? 0) }
            return start
        }
        guard let last: TimeSum = operands.last.flatMap(TimeSum.init) else { return nil }
        switch (name, operands.count) {
        case ("+", 2) where operands[0].type == .date, ("-", 2) where operands[0].type == .date:
            // The difference of two dates is a number of days.
            guard key != "-(date,date)" else { return nil }
            let length: TimeSum? = operands[1].type == .integer ? last.inDays : last
            return length.flatMap { TimeSum(operands[0])?.adding($0, times: name == "+" ? 1 : -1) }
        case ("cast_fraction", 2) where ClockTypes.all.contains(operands[0].type):
            return TimeSum(operands[0])?.widened(by: 500_000)
        case ("+", 2) where operands[1].type == .date: return call(key, operands.reversed())
        case ("+", 2), ("-", 2), (TimeShift.name, 2):
            guard let first = TimeSum(operands[0]) else { return nil }
            var sum: TimeSum = first.adding(last, times: name == "-" ? -1 : 1)
            if operands.allSatisfy({ ClockTypes.all.contains($0.type) }) { sum.finite = sum.read }
            if operands[0].type.isNumeric, [first, last].allSatisfy({ !$0.read.isSubset(of: sum.finite) }) {
                sum.mayBeNaN = true
            }
            // The clocks may change in between.
            let isFixed: Bool = operands.contains {
                if case .interval(let length) = $0.literalValue {
                    length.months == 0 && length.days == 0
                } else {
                    false
                }
            }
            return sum.widened(by: isFixed ? 0 : Int128(zoned?.zone.spread ?? 0))
        case ("extract", 2), ("date_part", 2):
            guard case .text(let unit)? = operands[0].literalValue, unit.lowercased() == "epoch" else { return nil }
            // A double rounds the seconds since 1970. Those of the latest times are 2 ms apart.
            return name == "extract" ? last : last.widened(by: 4_000)
        case ("cast_timestamp", 1), ("cast_timestamptz", 1):
            return zoned.map { last.moved(by: $0.zone, from: operands[0].type) } ?? last
        case ("timezone", 2): return operands[0].namedZone.map { last.moved(by: $0, from: operands[1].type) }
        default: return nil
        }
    }

    /// The greatest length of the windows whose starts a call gives, in microseconds.
    static func windowSize(_ whole: String, _ operands: [Expression]) -> Int64? {
        let zoned: (zone: TimeZone, key: String)? = ZonedFunctions.split(whole)
        let name: String = (zoned?.key ?? whole).functionName
        if name == "cast_date", ClockTypes.all.contains(operands[0].type) { return Timestamp.microsecondsPerDay }
        guard operands.count > 1, ClockTypes.all.contains(operands[1].type) else { return nil }
        switch operands[0].literalValue {
        case .text(let unit) where name == "date_trunc":
            guard let size: Int64 = units[unit.lowercased()].map({ $0 * 1_000_000 }) else { return nil }
            // A change of the clocks makes a day longer. It leaves hours alone, unless it is by a part of one.
            let zone: TimeZone? = operands.count == 3 ? operands[2].namedZone : zoned?.zone
            guard operands.count == 2 || zone != nil else { return nil }
            let spread = Int64(zone?.spread ?? 0)
            return size <= 60_000_000 || spread % size == 0 ? size : size + spread
        case .interval(let step) where name == "date_bin" && step.months == 0 && operands[2].isConstant:
            return step.span > 0 && step.span < 1 << 61 ? Int64(step.span) : nil
        default: return nil
        }
    }

    /// A constant that counts days.
    private var inDays: TimeSum? {
        var sum: TimeSum = self
        sum.low *= 86_400
        sum.high *= 86_400
        return factors.isEmpty ? sum : nil
    }

    func adding(_ other: TimeSum, times sign: Int64) -> TimeSum {
        var sum: TimeSum = self
        sum.factors = factors.merging(other.factors.mapValues { $0 * sign }, uniquingKeysWith: +).filter {
            $0.value != 0
        }
        sum.repeated = repeated.union(other.repeated).union(read.intersection(other.read))
        sum.read.formUnion(other.read)
        sum.finite.formUnion(other.finite)
        sum.mayBeNaN = mayBeNaN || other.mayBeNaN
        sum.low += sign > 0 ? other.low : -other.high
        sum.high += sign > 0 ? other.high : -other.low
        return sum
    }

    /// Multiplies the sum by the divisor of the comparison's other side, and allows for the rounding of that division.
    /// nil unless the sum is a constant or the unit is 1.
    func times(_ unit: Int64) -> TimeSum? {
        guard unit != 1 else { return self }
        var sum: TimeSum = self
        sum.low *= Int128(unit)
        sum.high *= Int128(unit)
        return factors.isEmpty ? sum.widened(by: 1_000) : nil
    }

    /// Converts the time between a zone's local time and UTC, in either direction.
    private func moved(by zone: TimeZone, from type: DataType) -> TimeSum {
        let offset = Int128(zone.local(0) ?? 0) * (type == .timestamptz ? 1 : -1)
        var sum: TimeSum = widened(by: Int128(zone.spread))
        sum.low += offset
        sum.high += offset
        return sum
    }

    private func widened(by slack: Int128) -> TimeSum {
        var sum: TimeSum = self
        sum.low -= slack
        sum.high += slack
        return sum
    }
}
