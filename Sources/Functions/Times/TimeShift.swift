/// Moves a time by a fixed length, for the bounds that the planner derives from a condition.
///
/// Such a bound must not fail where the written condition does not. So a result beyond the range of timestamps is the
/// first or the last finite time. Infinite times stay as they are, and no time zone plays a part.
package enum TimeShift {
    /// The function's name in plans. Its second argument is an interval of microseconds alone.
    package static let name: String = "time_shift"

    static let all: [ScalarFunction] = [DataType.timestamp, .timestamptz].map { type in
        Kernels.binary(name, type, .interval, type, "") { (time: Int64, length: Interval) -> Int64 in
            guard Calendar.isFinite(time) else { return time }
            let (sum, overflows) = time.addingReportingOverflow(length.microseconds)
            let latest: Int64 = Timestamp.infinity - 1
            if overflows { return length.microseconds > 0 ? latest : Calendar.earliest }
            return min(max(sum, Calendar.earliest), latest)
        }
    }
}
