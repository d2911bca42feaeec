/// Keeps a day of one relation's rates in little memory, for `dataprism.history` and the console's charts.
///
/// ``Gauges`` adds a sample about every ten seconds. The newest 90 samples are kept as they are. All samples are also
/// summed up in periods of ten minutes, and these summaries are kept for a day. A summary has the mean of the rates,
/// but the greatest lag, freshness and memory, so that a short peak is still visible on the next morning.
package struct HistoryRecorder: Sendable {
    /// The newest samples, as they were taken.
    private(set) var recent = History()
    /// A point for each period that has ended. Its time is that of the period's first sample.
    private var summaries = History()
    private var openPeriod: Period?

    private static let recentCountMax: Int = 90
    /// The length of a period, in microseconds.
    private static let periodLength: Int64 = 600_000_000
    /// How long a summary is kept after the end of its period, in microseconds.
    private static let retention: Int64 = 86_400_000_000

    package init() {}

    /// Adds a sample. Its `time` is in microseconds since 1970.
    package mutating func add(_ flow: Measures.Flow, at time: Int64) {
        let point = History.Point(
            time: time, rowsIn: flow.rowsIn, rowsOut: flow.rowsOut, lag: flow.lag, freshness: flow.freshness,
            memory: flow.memory.map { Int64($0) })
        if recent.count >= Self.recentCountMax { recent.removeOldest() }
        recent.append(point)

        if let period: Period = openPeriod, time - period.summary.time >= Self.periodLength {
            summaries.append(period.summary)
            openPeriod = nil
        }
        while summaries.count > 0, time - summaries[0].time > Self.retention + Self.periodLength {
            summaries.removeOldest()
        }
        var period: Period = openPeriod ?? Period(summary: point)
        period.add(point)
        openPeriod = period
    }

    /// The summaries of the time before the recent samples, and then these samples.
    package var history: History {
        var all = History()
        for place in 0..<summaries.count where summaries[place].time < recent[0].time { all.append(summaries[place]) }
        for place in 0..<recent.count { all.append(recent[place]) }
        return all
    }

    /// Sums up the samples of one period.
    private struct Period: Sendable {
        var summary: History.Point
        var rowsIn = Mean()
        var rowsOut = Mean()

        mutating func add(_ point: History.Point) {
            rowsIn.add(point.rowsIn)
            rowsOut.add(point.rowsOut)
            summary.rowsIn = rowsIn.value
            summary.rowsOut = rowsOut.value
            summary.lag = Self.greater(summary.lag, point.lag)
            summary.freshness = Self.greater(summary.freshness, point.freshness)
            summary.memory = Self.greater(summary.memory, point.memory)
        }

        private static func greater(_ first: Int64?, _ second: Int64?) -> Int64? {
            guard let first, let second else { return first ?? second }
            return max(first, second)
        }
    }

    /// The mean of the values that are known.
    private struct Mean: Sendable {
        var sum: Double = 0
        var count: Double = 0

        var value: Double? { count > 0 ? sum / count : nil }

        mutating func add(_ value: Double?) {
            guard let value else { return }
            sum += value
            count += 1
        }
    }
}
