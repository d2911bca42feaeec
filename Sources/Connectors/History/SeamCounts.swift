internal import Dataflow

/// Detects records that would be lost where a source passes from its history files to its live input.
///
/// A source can load old records from files, and newer records from a live input such as Kafka. The *seam* is the event
/// time at which the live input takes over. If the live input has already deleted some records after the seam, nobody
/// delivers them. So this type counts, for each second near the seam, the records that the files have. The live input's
/// records are then subtracted, and any count that is left is a gap.
///
/// Counts show a gap that the live input's first time would not, such as one partition whose oldest records are
/// deleted.
struct SeamCounts: Sendable {
    /// The count for each second, by the second's first microsecond.
    private var counts: [Int64: Int] = [:]
    /// Files often have coarser times than the live input. This is the longest of ``units`` that all their times are
    /// multiples of.
    private var unit: Int64 = SeamCounts.units[0]
    private var countAtLastPruning: Int = 0

    /// A day, an hour, a minute and a second.
    private static let units: [Int64] = [86_400, 3_600, 60, 1].map { $0 * Timestamp.microsecondsPerSecond }

    var isEmpty: Bool { counts.isEmpty }

    /// The first and the last time for which the files have records that the live input lacks.
    var lacking: ClosedRange<Int64>? {
        guard let first: Int64 = counts.keys.min(), let last: Int64 = counts.keys.max() else { return nil }
        return first...last + (unit - 1)
    }

    /// Counts a record of the files, if its time is within `times`. That range may move from call to call.
    mutating func add(_ time: Int64, within times: ClosedRange<Int64>) {
        while unit > Timestamp.microsecondsPerSecond, !time.isMultiple(of: unit) {
            unit = Self.units.first { $0 < unit } ?? unit
        }
        guard times.contains(time) else { return }
        counts[Self.floor(time, to: Timestamp.microsecondsPerSecond), default: 0] += 1
        if counts.count > 2 * countAtLastPruning + 1_000 { keep(times) }
    }

    mutating func keep(_ times: ClosedRange<Int64>) {
        let first: Int64 = Self.floor(times.lowerBound, to: Timestamp.microsecondsPerSecond)
        counts = counts.filter { (first...times.upperBound).contains($0.key) }
        countAtLastPruning = counts.count
    }

    /// Notes that the live input has a record with this time.
    mutating func remove(_ time: Int64) {
        let start: Int64 = Self.floor(time, to: unit)
        guard let count: Int = counts[start] else { return }
        counts[start] = count > 1 ? count - 1 : nil
    }

    private static func floor(_ time: Int64, to unit: Int64) -> Int64 {
        time.subtractingReportingOverflow((time % unit + unit) % unit).partialValue
    }
}
