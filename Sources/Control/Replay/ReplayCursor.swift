internal import Actors
internal import Cluster
package import Log

/// A replay computes views again from old records of the log, and reads them in steps. This cursor keeps its position
/// in each partition, and sizes each step from the speed of the last one, so that a step takes about a second. It also
/// gives the replay's progress and remaining time. ``Replay`` and ``Recovery`` each have one.
package struct ReplayCursor: Sendable {
    private(set) var start: [TopicPartition: Int64]
    /// Where the last step that began ends.
    private(set) var position: [TopicPartition: Int64]
    /// Where the last finished step ended.
    private var finished: [TopicPartition: Int64]
    /// When the last step began, and the most records that it took from one partition.
    private(set) var began: Instant = Instant(microseconds: 0)
    private var stepRecords: Int64 = 0
    /// See ``ControlState/Topic/keyChanges``.
    private let keyChanges: [[TopicPartition: Int64]]
    /// The topics that are read to the end before all others, because their tables are looked up by append time.
    var first: Set<String> = []

    /// The fewest records of a partition that are worth a step. With a higher minimum, expensive rows would hold up
    /// checkpoints and moves.
    private static let stepRecordsMin: Double = 2_048

    init(from start: [TopicPartition: Int64], in topics: [ControlState.Topic] = []) {
        keyChanges = topics.flatMap { topic in
            topic.keyChanges.map { Dictionary(uniqueKeysWithValues: zip(topic.partitions, $0)) }
        }
        self.start = start
        position = start
        finished = start
    }

    /// Begins a step of about a second, with at most `most` records of each partition. Steps are short because progress
    /// is published and memory is counted between them.
    mutating func advance(until end: Frontier, readAhead: Frontier, most: Int64, now: Instant)
        -> [TopicPartition: SourceBound]
    {
        var end: Frontier = end
        let whole: Frontier = end
        for change in keyChanges where change.contains(where: { position[$0.key] ?? .max < min($0.value, end[$0.key]) })
        {
            for (partition, offset) in change { end[partition] = min(end[partition], offset) }
        }
        let perSecond: Double = Double(stepRecords) * 1e6 / Double(max(now - began, 1))
        let records = Int64(min(Double(most), max(perSecond, Self.stepRecordsMin)))
        began = now
        stepRecords = min(lag(to: end), records)
        let othersWait: Bool = position.contains {
            first.contains($0.key.topic) && max($0.value, min(end[$0.key], $0.value + records)) < whole[$0.key]
        }
        var bounds: [TopicPartition: SourceBound] = [:]
        for (partition, from) in position {
            let waits: Bool = othersWait && !first.contains(partition.topic)
            let to: Int64 = waits ? from : min(max(from, end[partition]), from + records)
            bounds[partition] = SourceBound(end: to, readAheadEnd: readAhead[partition])
            position[partition] = to
        }
        return bounds
    }

    /// Continues an earlier replay, which has read from `origin` up to `frontier`.
    mutating func resume(at frontier: Frontier, from origin: Frontier) {
        for partition in position.keys {
            start[partition] = origin[partition]
            position[partition] = frontier[partition]
        }
        finished = position
    }

    /// Notes that a reader has skipped the records below this offset. If that is beyond the step's end, the step says
    /// nothing about the speed of reading.
    mutating func pass(to offset: Int64, in partition: TopicPartition) {
        guard offset > position[partition] ?? .max else { return }
        position[partition] = offset
        stepRecords = 0
    }

    mutating func finishStep() { finished = position }

    mutating func stopReading(_ topic: String) { position = position.filter { $0.key.topic != topic } }

    /// How many records remain up to `end`, in the partition that is furthest behind.
    package func lag(to end: Frontier) -> Int64 { position.reduce(0) { max($0, end[$1.key] - $1.value) } }

    /// How many microseconds the rest takes, at the speed of the last step.
    func timeLeft(to end: Frontier, now: Instant) -> Double {
        Double(now - began) * Double(lag(to: end)) / Double(max(stepRecords, 1))
    }

    package func progress(to end: Frontier) -> Progress {
        var progress = Progress(done: 0, total: 0)
        for (partition, position) in position {
            let from: Int64 = start[partition, default: 0]
            progress.done += finished[partition, default: from] - from
            progress.total += max(end[partition], position) - from
        }
        return progress
    }
}
