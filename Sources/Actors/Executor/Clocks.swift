internal import Glibc

// Cheap clocks in plain nanoseconds, for measuring elapsed time and CPU time on the workers' hot paths.

/// The system's monotonic clock.
package enum MonotonicClock {
    /// Nanoseconds since some point in the past.
    package static var nanoseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}

/// The CPU time of the calling thread. It stands still while the thread has no CPU.
package enum ThreadClock {
    package static var nanoseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}

/// The CPU time of all threads.
package enum ProcessClock {
    package static var nanoseconds: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
