/// The rates of four counters over the last seconds. Times are in microseconds of a monotonic clock.
struct Trend {
    private var points: [(time: Int64, totals: SIMD4<Double>)] = []
    private var last: SIMD4<Double>?

    static let window: Int64 = 10_000_000

    /// With a time, the counters were 0 then.
    init(zeroAt time: Int64? = nil) { if let time { note(.zero, at: time) } }

    /// A counter that has gone back has begun anew. That step adds nothing, like all that do not count.
    mutating func note(_ counters: SIMD4<Double>, at now: Int64, counts: Bool = true) {
        let step: SIMD4<Double> = counts ? pointwiseMax(counters - (last ?? counters), .zero) : .zero
        last = counters
        points.append((now, (points.last?.totals ?? .zero) + step))
        while points.count > 2, points[1].time <= now - Self.window { points.removeFirst() }
    }

    /// Per second. nil before the second sample.
    var rates: SIMD4<Double>? {
        guard let first = points.first, let newest = points.last, newest.time > first.time else { return nil }
        return (newest.totals - first.totals) * (1e6 / Double(newest.time - first.time))
    }
}
