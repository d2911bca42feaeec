internal import Glibc
internal import Synchronization

/// The system's calendar clock. Only code that does I/O reads it. Code that makes decisions gets the time as a
/// parameter, so that tests can control it.
package enum WallClock {
    /// Microseconds since 1970.
    package static var microseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1_000_000 + Int64(time.tv_nsec) / 1_000
    }

    /// Like ``microseconds``, but each reading is later than the last, unless the clock was set back by more than a
    /// minute. So append times tell the order of appends to different topics.
    package static var steadyMicroseconds: Int64 {
        let now: Int64 = microseconds
        return last.withLock { last in
            last = last - now > 60_000_000 ? now : max(now, last + 1)
            return last
        }
    }

    private static let last = Mutex<Int64>(0)
}
