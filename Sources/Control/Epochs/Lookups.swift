internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// A lookup join pairs each event with the row that a table had when the event was appended to the log, such as an
/// order with the price at that time. The result is never corrected, so the pipeline must not read the event before it
/// has read the table that far.
///
/// ``EpochDriver`` uses this type to make each epoch (one step of the pipeline) read the looked-up tables to their
/// ends, and to tell the operators which append times have passed. The extension below does the same for replays. See
/// docs/decisions/0112-lookups.md.
struct Lookups: Sendable {
    /// The topics of the tables that views look up. Each epoch reads them to their ends.
    private(set) var topics: Set<String> = []
    private var version: Int64?
    /// The topics that the last epoch has not read to their ends.
    private var behind: Set<String> = []
    /// The watermark of append times: see ``RelationID/appendTimes``.
    private var passed: Int64 = .min

    /// The longest time from a record's append time until it is visible, in microseconds. Kafka ends transactions by
    /// then.
    private static let delayMax: Int64 = 15 * 60_000_000
    private static let step: Int64 = 60_000_000

    mutating func follow(_ controlState: ControlState) {
        guard exchange(&version, with: controlState.version) != controlState.version else { return }
        topics = Set(controlState.topics(of: Array(controlState.catalog.lookedUpTables)).map(\.frontierName))
    }

    /// Whether the last epoch has events without the rows that they look up, because it began before the view existed.
    var isHeadIncomplete: Bool { !behind.isDisjoint(with: topics) }

    /// Extends `frontier` to all input if it leaves out rows of a looked-up table. That can happen when an epoch is cut
    /// short so that it splits no transaction.
    func completed(_ frontier: Frontier, ends: [TopicPartition: Int64]) -> Frontier {
        let lacksRows: Bool =
            !topics.isEmpty && ends.contains { topics.contains($0.key.topic) && frontier[$0.key] < $0.value }
        return lacksRows ? frontier.merging(Frontier(ends)) : frontier
    }

    mutating func begin(_ plan: inout StepPlan, at frontier: Frontier, ends: [TopicPartition: Int64], now: Instant) {
        behind.removeAll(keepingCapacity: true)
        for (partition, end) in ends where frontier[partition] < end { behind.insert(partition.topic) }
        guard !topics.isEmpty else { return }
        if behind.isEmpty { passed = (now.microseconds - Self.delayMax) / Self.step * Self.step }
        plan.watermarks[.appendTimes] = passed
    }
}

extension [SinkStop] {
    /// Returns these stops, adjusted for a replay that looks up `tables`. A stop is a point at which a replay halts,
    /// because a sink's last batch began or ended there.
    ///
    /// A stop knows only the offsets of the topics that its sinks read. Its events must still find their rows, so the
    /// other tables that are looked up are read as far as the next stop that needs them exactly, or else to the `end`.
    func reading(ahead tables: Set<RelationID>, until end: Frontier, _ controlState: ControlState) -> [SinkStop] {
        var stops: [SinkStop] = self
        for topic in controlState.topics(of: tables) {
            var next: Frontier = end
            for place in stops.indices.reversed() {
                let isExact: Bool = stops[place].sinks.contains { sink in
                    controlState.tables(under: sink).contains { $0.topic == topic.plan.name }
                }
                if isExact { next = stops[place].frontier }
                for partition in topic.partitions { stops[place].frontier[partition] = next[partition] }
            }
        }
        return stops
    }
}
