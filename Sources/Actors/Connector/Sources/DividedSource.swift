internal import Dataflow
package import Log

// A source stores a *position* in the log that says how far it has read. The sources for files and for Kafka have one
// position for their whole input, but the option `tasks` lets several tasks read that input in parallel. This file
// gives each task its own copy of the position, and joins the copies when the number of tasks changes, so that no
// record is lost or repeated. A *split* is the part of the input that one task reads, such as a file.

/// A source with one position for all its splits, which several tasks can share: files, and Kafka.
///
/// Each task reads the splits that go to some of the table's partitions (``ConnectorWriter/share``). It begins at the
/// source's position, and keeps a copy of its own from then on. When the number of tasks changes, the copies are joined
/// again. So a source with one task stores its position exactly as a source that was never divided.
package protocol DividedSource: ConnectorSource {
    /// The position from which the tasks begin, if they must agree on more than `position` says. By default, nil.
    func start(from position: WholePosition?, partitionCount: Int) throws(ConnectorError) -> WholePosition?

    /// Joins the positions of all tasks, given in task order, into one. nil stands for a task that has read nothing.
    func joined(_ positions: [WholePosition?], partitionCount: Int) throws(ConnectorError) -> WholePosition

    /// The next offset in each partition of its input. By default, nil: its input has no offsets.
    func offsets(at position: WholePosition?) throws(ConnectorError) -> [Int64]?
}

/// The position of a ``ConnectorSource``.
package struct WholePosition: Sendable, Equatable {
    package var bytes: [UInt8]
    package var identity: [UInt8]?

    package init(_ bytes: [UInt8], identity: [UInt8]? = nil) { (self.bytes, self.identity) = (bytes, identity) }

    /// Reads a task's copy of the position. Returns nil if the task has none.
    init?(ofTask index: Int, in positions: [String: [UInt8]]) {
        guard let bytes: [UInt8] = positions["position \(index)"] else { return nil }
        self.init(bytes, identity: positions["identity \(index)"])
    }

    func set(ofTask index: Int, in batch: inout TaskBatch) {
        batch.set("position \(index)", to: bytes)
        batch.set("identity \(index)", to: identity)
    }
}

/// The partitions of a table that one task writes. Each partition has one writer, so the markers that say which file or
/// external partition the next records come from never mix.
package struct TaskShare: Sendable {
    package let index: Int
    package let count: Int

    package static let whole: TaskShare = TaskShare(index: 0, count: 1)

    package init(index: Int, count: Int) { (self.index, self.count) = (index, count) }

    package func has(_ partition: Int) -> Bool { partition % count == index }
}

extension DividedSource {
    package func offsets(at position: WholePosition?) -> [Int64]? { nil }

    package func start(from position: WholePosition?, partitionCount: Int) throws(ConnectorError) -> WholePosition? {
        nil
    }

    @Sendable func divide(_ task: SourceTask) async throws(ConnectorError) {
        let writer: ConnectorWriter = try await ConnectorWriter(task, task.tables[0], isWhole: true)
        guard let start: WholePosition = try start(from: await writer.whole, partitionCount: writer.partitionCount)
        else { return }
        try await writer.append([], position: start.bytes, identity: start.identity)
    }

    @Sendable func join(_ task: SourceTask) async throws(ConnectorError) {
        let copies: [String: [UInt8]] = try await task.positions()
        guard !copies.isEmpty else { return }
        let writer: ConnectorWriter = try await ConnectorWriter(task, task.tables[0], isWhole: true)
        let whole: WholePosition? = await writer.whole
        let joined: WholePosition = try joined(
            (0..<task.count).map { WholePosition(ofTask: $0, in: copies) ?? whole },
            partitionCount: writer.partitionCount)
        try await writer.append([], position: joined.bytes, identity: joined.identity)
        try await task.removePositions()
    }
}

extension ConnectorRegistry {
    /// See ``DividedSource/offsets(at:)``. `copies` are the positions of the source's tasks.
    package func offsets(of group: SourceGroup, copies: [String: [UInt8]], in log: any EventLog) async throws
        -> [Int64]?
    {
        guard let source = try source(for: tables(of: group.members)) as? any DividedSource else { return nil }
        guard let all = try await wholePositions(of: group, copies: copies, in: log) else {
            return try source.offsets(at: nil)
        }
        return try source.offsets(at: source.joined(all, partitionCount: group.members[0].partitionCount))
    }

    /// The position of each task of a ``DividedSource``. nil if the source has never run.
    func wholePositions(of group: SourceGroup, copies: [String: [UInt8]], in log: any EventLog) async throws
        -> [WholePosition?]?
    {
        let positions = TopicPartition(log.ownTopic(ConnectorWriter.positionTopic(group.id)), 0)
        guard try await log.topics().contains(where: { $0.name == positions.topic }) else { return nil }
        let last = try await log.last(1, of: positions).last?.records.records.last
        let whole: WholePosition? = last?.value.map { WholePosition($0, identity: last?.key) }
        return (0..<group.taskCount).map { WholePosition(ofTask: $0, in: copies) ?? whole }
    }
}
