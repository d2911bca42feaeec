internal import Actors
internal import Dataflow
internal import Log

/// Measures the rates of committed epochs and records, and the latency of records, for the status.
///
/// A latency begins with an append on this node, or with the creation of an event by a generator with a rate. It ends
/// when the epoch that covers the record is committed.
struct Throughput {
    /// An append on this node that no committed epoch covers yet.
    private struct OpenAppend {
        var frontier: Frontier
        /// When the append began, in nanoseconds of the monotonic clock.
        var start: Int64
    }

    private(set) var latency = LatencyHistogram()
    private var meter = Meter()
    private var open: [OpenAppend] = []

    /// The most open appends that are measured. This is reached only if no epoch has been committed for a long time.
    private static let openMax = 100_000
    /// How many samples per second each partition of a paced generator gives.
    private static let pacedSamplesPerSecond = 1000.0

    var rates: (epochs: Double, records: Double) { meter.rates(at: MonotonicClock.nanoseconds) }

    mutating func appended(_ frontier: Frontier, start: Int64, isCovered: Bool) {
        if isCovered {
            latency.record((MonotonicClock.nanoseconds - start) / 1_000)
        } else if open.count < Self.openMax {
            open.append(OpenAppend(frontier: frontier, start: start))
        }
    }

    mutating func committed(_ frontier: Frontier, after before: Frontier, epochs: Int64, _ state: ControlState) {
        let now = MonotonicClock.nanoseconds
        let records: Int64 = frontier.moved(since: before).reduce(0) { $0 + max(0, $1.value - before[$1.key]) }
        meter.record(epochs: epochs, records: records, at: now)
        while let first = open.first {
            if frontier.covers(first.frontier) {
                latency.record((now - first.start) / 1_000)
            } else if first.frontier.topics.allSatisfy({ state.topics[$0] != nil }) {
                return
            }
            open.removeFirst()
        }
    }

    /// Counts events of generators with a rate, which the newly committed epoch covers.
    mutating func emitted(_ topics: [ControlState.Topic], from: Frontier, to: Frontier) {
        let now = WallClock.microseconds
        for topic in topics {
            guard let computed = topic.plan.origin.computed, computed.rate > 0 else { continue }
            // Samples are spread evenly over the events, so that long epochs count as much as their events do.
            let step = max(1, computed.rate / Double(computed.partitionCount) / Self.pacedSamplesPerSecond)
            for partition in topic.partitions {
                let (first, end) = (Int64(step.rounded()), to[partition])
                var offset = (from[partition] + first - 1) / first * first
                while offset < end {
                    latency.record(now - topic.createdTime - computed.age(of: offset, in: partition.partition))
                    offset += first
                }
            }
        }
    }
}
