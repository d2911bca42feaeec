package import Dataflow
package import Log
package import Reading

// A table's records are normally copied into the event log, where they form its *topic*. With `storage = 'virtual'`
// they are not: a generator computes them, or they are read in place from another system, such as files or Kafka. This
// file has the protocols that a connector implements for such tables.
//
// Views advance in numbered steps (*epochs*), each of which reads every partition up to some offset. So for an external
// topic, one node runs a *watcher* that finds out how many records there are, and all nodes run *readers* that fetch
// them. Both last for a *generation*, one assignment of work to the cluster's nodes.

/// A topic whose records are not in the log. Each replay must get the same records again.
///
/// A connector makes a ``ComputedTopic`` or an ``ExternalTopic``.
package protocol VirtualTopic: Sendable {
    /// Finds the partitions when the first table is created: a text for each, such as its file or its first offset. The
    /// control log keeps them.
    func findPartitions() async throws(ConnectorError) -> [String]

    /// The settings that all tables which read this topic must have in common.
    var settings: AnyHashable? { get }
}

extension VirtualTopic {
    package var settings: AnyHashable? { nil }
}

// MARK: Computed

/// A topic whose rows follow from its options and their numbers. Workers compute them, and only while a view reads
/// them.
package protocol ComputedTopic: VirtualTopic {
    var partitionCount: Int { get }
    /// Records per second in all partitions. 0 if all are there from the start.
    var rate: Double { get }

    /// How many records a partition has so many microseconds after the table was created.
    func end(of partition: Int, after age: Int64) -> Int64
    /// How many it will have in the end. nil if it has no end.
    func lastEnd(of partition: Int) -> Int64?
    /// How many microseconds after the table was created a record is due.
    func age(of offset: Int64, in partition: Int) -> Int64

    func generator() -> any RowGenerator
}

extension ComputedTopic {
    package func findPartitions() -> [String] { [] }
}

/// Computes the rows of a topic on one worker's thread.
package protocol RowGenerator {
    /// The rows that each table gets of these records, with the columns of its source. nil for a table that gets none.
    func rows(in partition: Int, from offset: Int64, count: Int, for tables: [TableSchema]) -> [Delta?]
}

// MARK: Outside

/// A topic whose records another system keeps. They are read in place.
package protocol ExternalTopic: VirtualTopic {
    /// Whether the topic has an end, so that a command can wait until all of it is read.
    var isBounded: Bool { get }

    /// Makes the watcher, which the node that begins the epochs uses during one generation.
    ///
    /// - Parameters:
    ///   - name: the topic's name in frontiers.
    ///   - created: when its first table was created, in microseconds since 1970.
    func watcher(name: String, created: Int64) -> any TopicWatcher

    /// Makes the reader that all workers of a node share during one generation or query.
    func reader(name: String) -> any TopicReader
}

/// An external topic whose system may delete its oldest records.
package protocol ExpiringTopic: ExternalTopic {
    /// The external system's offset of each partition's first record. The topic's own offsets count from there.
    var starts: [Int64] { get }

    func expiry() async throws(ConnectorError) -> TopicExpiry
}

/// For each partition, how many of its first records are gone, and how many have less than half of their time left.
package struct TopicExpiry: Sendable {
    package let gone: [Int64]
    package let aging: [Int64]
    /// When to ask again.
    package let pause: Duration

    package init(gone: [Int64], aging: [Int64], pause: Duration) {
        self.gone = gone
        self.aging = aging
        self.pause = pause
    }
}

/// Reads the records of an ``ExternalTopic``. Several calls may run at a time.
package protocol TopicReader: Sendable {
    /// Returns about `bytesMax` bytes of a partition's records from `offset` on, in the log's form. It is called only
    /// for records that exist.
    ///
    /// A read that fails is repeated for a minute, unless its error is final. Then the source stops.
    func read(
        partition: Int, from offset: Int64, bytesMax: Int, dataflow: DataflowID
    ) async throws(ConnectorError) -> [RecordBatch]

    func close() async
}

extension TopicReader {
    package func close() {}
}

/// Tells how many records an ``ExternalTopic`` has. The node that drives the epochs calls ``prepare(memo:wasRead:)``
/// first, and then ``look(covered:)`` before every epoch, while ``follow(_:changed:)`` does the slow work.
package protocol TopicWatcher: Sendable {
    /// Gets ready. If it returns an opening, all nodes open the topic with it before they read (``TopicOpener``).
    ///
    /// - Parameters:
    ///   - memo: the last ``memo()`` that was recorded.
    ///   - wasRead: whether epochs have covered any of its records.
    func prepare(memo: [UInt8]?, wasRead: Bool) async throws(TopicStop) -> TopicOpening?

    /// The topic as it is now. This comes before every epoch, so it must be quick.
    ///
    /// - Parameter covered: how many records of each partition epochs have covered.
    func look(covered: [Int64]) async -> TopicPoll

    /// Does the slow work, such as asking a server, until it is closed or cancelled. It calls `changed` when a look is
    /// due.
    func follow(_ pace: EpochPace, changed: @escaping @Sendable () -> Void) async

    /// Whether the watcher has a ``memo()`` for the log to keep.
    var keepsMemo: Bool { get }

    /// What the log shall keep for the next watcher, such as hashes of what was read. nil for nothing new.
    func memo() async -> [UInt8]?

    func close() async
}

extension TopicWatcher {
    package func prepare(memo: [UInt8]?, wasRead: Bool) -> TopicOpening? { nil }
    package func follow(_ pace: EpochPace, changed: @escaping @Sendable () -> Void) {}
    package var keepsMemo: Bool { false }
    package func memo() -> [UInt8]? { nil }
    package func close() {}
}

/// The state of an external topic, as ``TopicWatcher/look(covered:)`` reports it.
package struct TopicPoll: Sendable {
    /// How many records each partition has.
    package var ends: [Int64]
    /// Whether all records that are there were counted.
    package var isComplete = true
    /// The longest time until the next look. nil if the watcher says when one is due.
    package var nextLook: Duration?
    /// Why the other system does not answer at the moment.
    package var outage: String?
    /// Whether there was an outage since the watcher was made. A source whose reads have failed begins again once it is
    /// over.
    package var hadOutage = false
    /// Why the topic is not read any further.
    package var stop: TopicStop?
    /// Findings about the input, for the user.
    package var notes: [String] = []

    package init(ends: [Int64]) { self.ends = ends }
}

/// Why a source stops until somebody acts.
package struct TopicStop: Error, Sendable, Equatable {
    package var message: String
    /// Whether records that were read before cannot be read again.
    package var isLost: Bool

    package init(_ message: String, isLost: Bool) { (self.message, self.isLost) = (message, isLost) }
}

/// What a watcher has settled, and every node must know before it reads the topic.
package struct TopicOpening: Hashable, Sendable {
    package var table: TableSchema
    /// See ``VirtualTopic/findPartitions()``.
    package var partitions: [String]
    /// When the table was created, in microseconds since 1970.
    package var created: Int64
    /// How each partition is written. nil for tables with the first reading rules.
    package var layouts: [InputLayout]?

    package init(table: TableSchema, partitions: [String], created: Int64, layouts: [InputLayout]?) {
        (self.table, self.partitions, self.created, self.layouts) = (table, partitions, created, layouts)
    }
}

/// A connector whose watchers return openings. It holds its open topics for the whole node, by their names in
/// frontiers.
package protocol TopicOpener: ConnectorKind {
    func open(_ topic: String, _ opening: TopicOpening, format: any RecordFormat) async throws(ConnectorError)
    func close(_ topic: String) async
    /// Forgets the read positions of a dataflow that has ended.
    func close(dataflow: DataflowID) async
}
