package import Dataflow

// A client that has just written to an external system, such as PostgreSQL or Kafka, may want its next Dataprism query
// to include that write. The query (the *reader*) then waits until the source that copies from that system (the *other
// side*) has read far enough. This file has the types for that wait: what a connector must implement, how far a source
// has read, where the other side's log ends, what the reader waits for, and why the wait may fail. A *split* is one
// ordered part of the input, such as a Kafka partition.

/// A connector whose sources tell how far they have read, so that a query can wait for a write to the external system.
///
/// A task calls ``SourceProgress/open(topics:finder:)`` at its start, and then reports each ``SourceOffsets`` that it
/// reaches.
package protocol PositionedConnector: ConnectorKind {
    /// Says which positions the table's source understands. This does no I/O.
    func positioning(of table: TableSchema) -> Positioning
}

/// Which positions a table's source understands.
package struct Positioning: Sendable {
    package let form: ExternalPosition.Form
    /// The positions of two sources are comparable if both have the same address here.
    package let server: String
    /// A polled table does not follow the server's log. Any position makes a reader wait for the next poll.
    package let isPolled: Bool

    package init(_ form: ExternalPosition.Form, server: String, isPolled: Bool = false) {
        self.form = form
        self.server = server
        self.isPolled = isPolled
    }
}

/// The topic of an external table whose system can be asked where its partitions end.
package protocol PositionedTopic: ExpiringTopic {
    func endFinder() -> any EndFinder
}

/// How far a task has read: the log has every change before these offsets.
package struct SourceOffsets: Hashable, Sendable, Codable {
    /// The next offset of each split. A database has one split, and a topic in Kafka has one for each partition.
    package var offsets: [UInt64]
    /// For MySQL and MariaDB: the last transaction of each origin. nil if the server's log has no GTIDs.
    package var gtids: [String: UInt64]?

    /// The offset of a split that this task does not read.
    package static let ofAnotherTask = UInt64.max

    package init(offsets: [UInt64], gtids: [String: UInt64]? = nil) {
        self.offsets = offsets
        self.gtids = gtids
    }

    func covers(_ target: [Int: UInt64]) -> Bool {
        target.allSatisfy { split, offset in offset <= (offsets.indices.contains(split) ? offsets[split] : 0) }
    }
}

/// Asks a source's external system where its log ends. Each method has at most one call running at a time.
package protocol EndFinder: Sendable {
    func end() async throws(ConnectorError) -> SourceEnd
    /// Makes the other side pass on all that it has written so far. See ``SourceEnd/needsFlush``.
    func flush() async throws(ConnectorError)
    func close() async
}

extension EndFinder {
    package func flush() {}
    package func close() {}
}

/// The end of the external system's log. Every commit that was confirmed before the question lies before it.
package struct SourceEnd: Sendable {
    /// The end of each split, in the form of ``SourceOffsets/offsets``.
    package var offsets: [UInt64]
    /// The transactions before the end.
    package var gtids: GTIDSet?
    /// For how long a valid position may still lie beyond the end. nil if there is no bound, as on a replica.
    package var lag: Duration? = .zero
    /// Whether the other side may keep the last part of its log to itself until somebody writes more.
    package var needsFlush: Bool = false

    package init(offsets: [UInt64]) { self.offsets = offsets }

    func has(_ position: ExternalPosition) -> Bool {
        if case .gtids(let wanted) = position { return gtids?.contains(wanted) == true }
        return position.place.map { offsets.indices.contains($0.split) && $0.offset <= offsets[$0.split] } == true
    }
}

/// The writes that a reader waits for at one source.
package struct SourceGoal: Hashable, Sendable, Codable {
    package var positions: [ExternalPosition]
    /// Whether the reader also waits for all that the other side has committed by now.
    package var includesEnd: Bool

    package init(positions: [ExternalPosition], includesEnd: Bool) {
        self.positions = positions
        self.includesEnd = includesEnd
    }

    /// The offset to reach in each split. nil if the other side must be asked for that.
    package var knownTarget: [Int: UInt64]? {
        includesEnd || positions.contains { $0.place == nil } ? nil : target(before: nil)
    }

    func target(before end: SourceEnd?) -> [Int: UInt64] {
        let places = end.map { Array(zip(0..., $0.offsets)) } ?? positions.compactMap(\.place).map { ($0.0, $0.1) }
        return Dictionary(places, uniquingKeysWith: max)
    }
}

/// Why a source does not have the writes that a reader waits for.
package struct SourceObstacle: Error, Hashable, Sendable, Codable {
    package enum Kind: String, Sendable, Codable {
        case starting, copying, failing, stopped, paused
        /// The task runs, but has not read so far.
        case behind
        /// The other side, or the task's node, gives no answer.
        case unanswered
        /// The other side does not have the position, and will not get it.
        case unknownPosition
        /// The other side does not have the position, but is a replica.
        case replicaBehind
    }

    package var kind: Kind
    /// The topic of the table in question, if the obstacle is not the whole source's.
    package var topic: String?
    /// The underlying error. It may quote rows of the external system, so not every client may see it.
    package var detail: String?

    package init(_ kind: Kind, topic: String? = nil, detail: String? = nil) {
        self.kind = kind
        self.topic = topic
        self.detail = detail
    }

    /// Whether waiting is of no use.
    package var isFinal: Bool { kind == .stopped || kind == .paused || kind == .unknownPosition }
}
