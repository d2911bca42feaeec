internal import Actors
internal import Dataflow

/// A source may first load a *history*, which is a set of files with older records, and then go on with its live input,
/// such as a Kafka topic. The *seam* is the event time at which the live input takes over.
///
/// This type records how much of the history is in the log, so that ``HistorySource`` can continue the load after a
/// crash. It is appended together with the records that it covers. This is a stored format.
struct HistoryProgress: Codable, Sendable {
    /// The options with which the history was last read.
    var path: String
    var until: Int64?
    /// How many of the sorted records are in the log, and a hash of their times.
    var count: Int = 0
    var hash: UInt64 = 0
    /// The first and the last event time of these records. nil while none has had one.
    var times: ClosedRange<Int64>?
    /// The earliest event time of the files that is not before the seam. nil if the files end before the seam.
    var firstLeftOut: Int64?
    /// Set if the files end before the seam, and the live input has all their records from this time on.
    var earlierSeam: Int64?
    /// Whether all records are in the log, and the live input may begin.
    var isComplete: Bool = false

    static let entryName: String = "history"

    /// Counts further records. `Int64.min` stands for a record without a time.
    mutating func add(_ sortedTimes: [Int64]) {
        count += sortedTimes.count
        for time in sortedTimes { hash = (hash ^ UInt64(bitPattern: time)) &* 0x100_0000_01B3 &+ 1 }
        if let first = sortedTimes.first(where: { $0 > .min }), let last = sortedTimes.last {
            times = (times?.lowerBound ?? first)...last
        }
    }

    /// The event times for which the history is responsible. A live record with such a time is in the log already.
    ///
    /// A live record outside of the files' times cannot be a duplicate, even if it is before the seam. Files often have
    /// their times in whole seconds, so the last second counts whole.
    var covered: ClosedRange<Int64>? {
        guard let times, let until else { return nil }
        let isWholeSecond = times.upperBound.isMultiple(of: Timestamp.microsecondsPerSecond)
        let last = times.upperBound + (isWholeSecond ? Timestamp.microsecondsPerSecond - 1 : 0)
        return times.lowerBound...min(last, (earlierSeam ?? until) - 1)
    }

    /// Formats an event time for a message.
    static func text(_ time: Int64, in table: TableSchema) -> String {
        let hasZone = table.eventTime.map { table.columns[$0.column].type == .timestamptz } == true
        return TextFormat.string(hasZone ? .timestamptz(time) : .timestamp(time))
    }
}
