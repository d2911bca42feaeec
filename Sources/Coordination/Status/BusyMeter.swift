/// Computes how busy each worker's thread is, for the status: the share of the last ten seconds in which it was
/// working. The threads count only their total busy time, so this type keeps earlier readings to compare with.
///
/// Several callers may ask at any time. One call never shortens the period that another call's answer covers.
struct BusyMeter {
    private struct Sample {
        /// When the sample was taken, in nanoseconds of the monotonic clock.
        var time: Int64
        /// How many nanoseconds the thread had worked since its start.
        var busy: Int64
    }

    /// How far back an answer looks, in nanoseconds, if anybody asked that long ago.
    private static let window: Int64 = 10_000_000_000
    /// Calls within this many nanoseconds share one sample, so there are at most 100 samples in the window.
    private static let spacing: Int64 = 100_000_000

    private let began: Int64
    private var samples: [Int: [Sample]] = [:]

    init(began: Int64) { self.began = began }

    /// The share, from 0 to 1. `busy` is how long the thread of `worker` has worked since its start, in nanoseconds.
    mutating func share(of worker: Int, busy: Int64, at now: Int64) -> Double {
        var known = samples[worker] ?? [Sample(time: began, busy: 0)]
        // The thread of a new generation counts from 0. It began some time after the newest sample.
        if let last = known.last, busy < last.busy { known = [Sample(time: last.time, busy: 0)] }
        while known.count > 1, known[1].time <= now - Self.window { known.removeFirst() }
        let first = known[0]
        if let last = known.last, now - last.time >= Self.spacing { known.append(Sample(time: now, busy: busy)) }
        samples[worker] = known
        return min(1, max(0, Double(busy - first.busy) / Double(max(1, now - first.time))))
    }
}
