internal import Dataflow

/// A schedule for polling, given as the five fields of cron in UTC: minute, hour, day, month and weekday.
struct Schedule: Sendable {
    private let fields: [Set<Int>]
    /// If both the day and the weekday are limited, one of them is enough.
    private let takesEither: Bool

    /// Returns nil if the text is not a schedule, or names no day that exists.
    init?(_ text: String) {
        let words: [Substring] = text.split(separator: " ")
        fields = zip(words, [0...59, 0...23, 1...31, 1...12, 0...7]).compactMap(Self.values)
        guard words.count == 5, fields.count == 5 else { return nil }
        takesEither = words[2].first != "*" && words[4].first != "*"
        guard next(after: 0) != nil else { return nil }
    }

    private static func values(_ word: Substring, _ all: ClosedRange<Int>) -> Set<Int>? {
        var values: Set<Int> = []
        for item in word.split(separator: ",", omittingEmptySubsequences: false) {
            let parts: [Substring] = item.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
            let ends: [Int?] =
                parts[0] == "*"
                ? [all.lowerBound, all.upperBound]
                : parts[0].split(separator: "-", maxSplits: 1, omittingEmptySubsequences: false).map { Int($0) }
            guard let first: Int = ends[0],
                let last: Int = ends.count > 1 ? ends[1] : parts.count > 1 ? all.upperBound : first,
                let step: Int = parts.count > 1 ? Int(parts[1]) : 1, (1...60).contains(step), all.contains(first),
                all.contains(last), first <= last
            else { return nil }
            values.formUnion(stride(from: first, through: last, by: step))
        }
        return values
    }

    /// Returns the first scheduled time after `time`. Both times are in microseconds since 1970.
    func next(after time: Int64) -> Int64? {
        let start: Int = Int(time / 60_000_000) + 1
        for days in start / 1440..<start / 1440 + 9 * 366 {
            let (date, weekday) = (Calendar.date(days: days), (days + 4) % 7)
            let isDay: Bool = fields[2].contains(date.day)
            let isWeekday: Bool = fields[4].contains(weekday) || weekday == 0 && fields[4].contains(7)
            guard fields[3].contains(date.month), takesEither ? isDay || isWeekday : isDay && isWeekday else {
                continue
            }
            let minute: Int? = (max(start, days * 1440)..<(days + 1) * 1440).first {
                fields[0].contains($0 % 60) && fields[1].contains($0 / 60 % 24)
            }
            if let minute { return Int64(minute) * 60_000_000 }
        }
        return nil
    }
}
