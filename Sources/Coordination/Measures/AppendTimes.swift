internal import Actors
internal import Log

/// To report how far a view is behind, the node must know when the records that it processes were appended to the log.
/// Reading those times from the log would be slow. So this type remembers them for the last epochs (numbered steps of
/// the pipeline), with how long each epoch's records took to become visible, and how many bytes were read. The ages and
/// latencies in ``Measures`` come from here. All times are microseconds since 1970.
struct AppendTimes {
    /// For each partition, the offsets at which epochs began, with their append times. Epochs whose records came at
    /// nearly the same time share an entry.
    private var starts: [TopicPartition: [(offsets: ClosedRange<Int64>, time: Int64)]] = [:]
    /// For each topic, the append time of the running epoch's oldest record.
    private var running: [String: Int64] = [:]
    /// The latencies by topic.
    private var latencies: [String: Latency] = [:]
    /// The payload bytes that were read of each topic.
    private(set) var bytesRead: [String: Int64] = [:]

    private struct Latency {
        var last: Int64 = 0
        /// The longest in the present period, and in the one before.
        var longest: (now: Int64, before: Int64) = (0, 0)
        var period: Int64 = 0
    }

    private static let (tolerance, startsMax): (Int64, Int) = (20_000, 1_024)
    private static let period: Int64 = Trend.window / 2

    mutating func read(_ reports: [StepReport]) {
        for report in reports {
            for (partition, first) in report.firstRead ?? [:] {
                bytesRead[partition.topic, default: 0] += Int64(report.bytesRead[partition] ?? 0)
                running[partition.topic] = min(running[partition.topic] ?? .max, first.appendTime)
                Self.add(first, to: &starts[partition, default: []])
            }
        }
    }

    private static func add(_ first: ReadRecord, to starts: inout [(offsets: ClosedRange<Int64>, time: Int64)]) {
        // A new generation reads records again.
        if starts.last?.offsets.upperBound ?? .min >= first.offset { starts = [] }
        if let last = starts.last, (0..<tolerance).contains(first.appendTime &- last.time) {
            return starts[starts.count - 1].offsets = last.offsets.lowerBound...first.offset
        }
        if starts.count >= startsMax { starts.removeFirst(startsMax / 4) }
        starts.append((first.offset...first.offset, first.appendTime))
    }

    /// Records the latency of a committed epoch for each of `topics`.
    mutating func committed(_ topics: [ControlState.Topic], from: Frontier, to: Frontier) {
        let now: Int64 = WallClock.microseconds
        for topic in topics {
            var oldest: Int64? = running.isEmpty || !topic.plan.origin.isStored ? nil : running[topic.frontierName]
            if let computed = topic.plan.origin.computed, computed.rate > 0 {
                oldest = topic.partitions.filter { to[$0] > from[$0] }
                    .map { topic.createdTime + computed.age(of: from[$0], in: $0.partition) }.min()
            }
            guard let oldest else { continue }
            var latency: Latency = latencies[topic.frontierName] ?? Latency()
            latency.last = max(0, now - oldest)
            let period: Int64 = now / Self.period
            if period != latency.period {
                latency.longest = (0, period == latency.period + 1 ? latency.longest.now : 0)
            }
            (latency.longest.now, latency.period) = (max(latency.longest.now, latency.last), period)
            latencies[topic.frontierName] = latency
        }
        running.removeAll(keepingCapacity: true)
    }

    /// Returns the append time of a record, or nil unless one of the last epochs began at it.
    func time(of offset: Int64, in partition: TopicPartition) -> Int64? {
        starts[partition]?.last { $0.offsets.lowerBound <= offset }.flatMap {
            $0.offsets.contains(offset) ? $0.time : nil
        }
    }

    /// Returns the latency of a topic's newest records, and the longest latency of the last seconds. `period` tells
    /// which of two topics had records later.
    func latency(of topic: String, now: Int64) -> (last: Int64, longest: Int64, period: Int64)? {
        latencies[topic].map { latency in
            let age: Int64 = now / Self.period - latency.period
            let longest: Int64 = max(age <= 1 ? latency.longest.now : 0, age <= 0 ? latency.longest.before : 0)
            return (latency.last, longest, latency.period)
        }
    }

    /// When the first records of a stored topic's last epoch were appended.
    func newest(of topic: ControlState.Topic) -> Int64? {
        topic.plan.origin.isStored ? topic.partitions.compactMap { starts[$0]?.last?.time }.max() : nil
    }

    mutating func keep(only topics: Set<String>) {
        starts = starts.filter { topics.contains($0.key.topic) }
        bytesRead = bytesRead.filter { topics.contains($0.key) }
        latencies = latencies.filter { topics.contains($0.key) }
    }
}
