/// Turns counters that only grow, such as "rows read so far", into rates per second over the last ten seconds.
/// ``Gauges`` keeps one trend for each operator, worker, partition and relation. A trend has room for four counters,
/// whose meaning the caller chooses. Times are in microseconds of a monotonic clock.
struct Trend {
    private var points: [(time: Int64, totals: SIMD4<Double>)] = []
    private var last: SIMD4<Double>?

    static let window: Int64 = 10_000_000

    /// - Parameter time: a time at which the counters were 0, if one is known.
    init(zeroAt time: Int64? = nil) { if let time { note(.zero, at: time) } }

    /// Adds a sample. A counter that has decreased has been reset, and adds nothing in this step. With `counts` false,
    /// no counter adds anything.
    mutating func note(_ counters: SIMD4<Double>, at now: Int64, counts: Bool = true) {
        let step: SIMD4<Double> = counts ? pointwiseMax(counters - (last ?? counters), .zero) : .zero
        last = counters
        points.append((now, (points.last?.totals ?? .zero) + step))
        while points.count > 2, points[1].time <= now - Self.window { points.removeFirst() }
    }

    /// The rates per second, or nil before the second sample.
    var rates: SIMD4<Double>? {
        guard let first = points.first, let newest = points.last, newest.time > first.time else { return nil }
        return (newest.totals - first.totals) * (1e6 / Double(newest.time - first.time))
    }
}
