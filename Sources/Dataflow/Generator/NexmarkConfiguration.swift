// The settings and the output of `NexmarkGenerator`, which makes up the people, auctions and bids of the Nexmark
// benchmark for stream processors.

/// Determines the events of a Nexmark generator: record *k* of partition *p* is event *k × partitions + p*.
package struct NexmarkConfiguration: Sendable, Hashable, Codable {
    package var seed: UInt64
    /// Events per second of event time.
    package var eventsPerSecond: Int
    /// The event time of event 0, in microseconds since 1970.
    package var baseTime: Int64
    package var partitions: Int

    package init(seed: UInt64, eventsPerSecond: Int = 10_000, baseTime: Int64, partitions: Int) {
        precondition(eventsPerSecond > 0 && partitions > 0)
        self.seed = seed
        self.eventsPerSecond = eventsPerSecond
        self.baseTime = baseTime
        self.partitions = partitions
    }
}

/// A range of one partition's events, as the columns of the three tables, each followed by `_partition`, `_offset` and
/// `_append_time`. A table is nil if the range has none of its events.
package struct NexmarkBatch: Sendable {
    package var person: Delta?
    package var auction: Delta?
    package var bid: Delta?
}
