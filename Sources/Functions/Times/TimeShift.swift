/// From a user's condition on times, such as `a.ts < b.ts + interval '1 hour'`, the query planner derives bounds of its
/// own, of the form "this time plus a fixed length". It computes them with the internal function `time_shift`, which
/// this file defines.
///
/// The ordinary `+` would not do, because it fails on overflow, and a derived bound must not fail where the user's
/// condition does not. So `time_shift` clamps its result to the first or the last finite timestamp. Infinite times stay
/// as they are, and no time zone plays a part.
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
