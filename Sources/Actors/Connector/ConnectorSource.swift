package import Dataflow
package import Log

// A source copies records from an external system into the event log, and must neither lose nor repeat any after a
// crash. For that it stores its *position*, which says how far it has read, in the same atomic append as the records.
// This file has the protocol for sources with a single position, the `ConnectorWriter` through which they append, and
// `ConnectorError`, the error type of all sources and sinks.
//
// A task is one running reader of a source. To *fence* a writer means that the log refuses its further appends, because
// a newer writer has taken over.

/// A source with one position. It appends records from an external system to a stored topic until there are no more.
///
/// Each atomic append holds records together with the source's new position (``ConnectorWriter``). So after any
/// failure, the source continues exactly where the log ends, without gaps or repetitions.
package protocol ConnectorSource: SplitSource {
    /// Runs until all records are appended, an error occurs or the task is cancelled.
    func run(_ writer: ConnectorWriter) async throws(ConnectorError)

    /// Returns the position from which the source reads after a reset. By default it is nil, as for a new source.
    func restart(from old: WholePosition?) async throws(ConnectorError) -> WholePosition?
}

extension ConnectorSource {
    package func restart(from old: WholePosition?) -> WholePosition? { nil }

    package func run(_ task: SourceTask) async throws(ConnectorError) {
        try await run(ConnectorWriter(task, task.tables[0], isWhole: task.count == 1))
    }

    package func reset(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        let writer = try await ConnectorWriter(task, table, isWhole: true)
        if let new: WholePosition = try await restart(from: writer.whole) {
            try await writer.append([], position: new.bytes, identity: new.identity)
        } else {
            try await writer.forget()
        }
        try await task.removePositions()
    }
}

/// Why a source's task or a sink's call has failed. It is tried again after a delay, unless the error ``isFinal``.
package struct ConnectorError: Error, Sendable, Equatable, CustomStringConvertible {
    package var message: String
    /// Whether trying again cannot help, so that somebody has to act.
    package var isFinal: Bool
    /// Whether the input is missing. It may appear later, but a command that reads to the end need not wait for it.
    package var isMissing: Bool
    /// The rows that a sink's target will not take as they are. nil for any other failure.
    package var refusal: SinkRefusal?
    /// The status with which an HTTP server has refused a request.
    package var status: UInt?
    /// Whether a sink's target took a part of the batch before it failed. The delays between tries then start over.
    package var followsProgress: Bool = false
    /// Whether the log has refused an append because a newer writer has replaced the task's writer.
    var isFenced: Bool = false

    package init(_ message: String, isFinal: Bool = false, isMissing: Bool = false) {
        self.message = message
        self.isFinal = isFinal
        self.isMissing = isMissing
    }

    /// Wraps an error of the log. Being fenced is final: the writer has a successor, and two that retried would keep
    /// fencing each other.
    init(_ error: LogError) {
        self.init(error.description, isFinal: error.code == .fenced)
        isFenced = error.code == .fenced
    }

    package func after(progress: Bool) -> ConnectorError {
        var error: ConnectorError = self
        error.followsProgress = progress
        return error
    }

    package var description: String { message }
}

/// A connector's access to its topic: a fenced writer, and the last recorded position.
///
/// Positions are records of the topic `_dataprism.position.<topic>`. Each holds the connector's whole state, and is
/// appended atomically with the records that it covers. Only the last one is kept. A newer writer fences an older one,
/// so the records of two writers never mix.
package actor ConnectorWriter {
    package nonisolated let topic: String
    package nonisolated let partitionCount: Int
    private let writer: any LogWriter
    private let positions: TopicPartition
    private let caughtUp: @Sendable () -> Void
    /// The last recorded position. nil before the first append.
    package private(set) var position: [UInt8]?
    /// Identifies the input that the position refers to, if the source has named one.
    package private(set) var identity: [UInt8]?
    private let appended: @Sendable (_ records: Int, _ bytes: Int) -> Void
    private let noted: @Sendable (String) -> Void
    private let reported: @Sendable (SourceLag) -> Void
    /// See ``SourceTask/show(_:of:isFailure:)``.
    package nonisolated let show: @Sendable (String?) -> Void
    package nonisolated let pace: EpochPace
    package nonisolated let progress: SourceProgress
    /// The task, if it keeps its own copy of the position (``DividedSource``).
    private let task: SourceTask?
    private let screen: (any RecordFilter)?
    /// Whether records are only shown to the filter. Nothing then reaches the log, the status or readers that wait.
    private let isPreview: Bool

    /// The partitions that this task writes.
    package nonisolated var share: TaskShare { task.map { TaskShare(index: $0.index, count: $0.count) } ?? .whole }

    var whole: WholePosition? { position.map { WholePosition($0, identity: identity) } }

    /// The topic that keeps a connector's positions.
    package static func positionTopic(_ topic: String) -> String { "_dataprism.position." + topic }

    /// Fences older writers and reads the last position.
    package init(
        log: any EventLog, topic: String, partitionCount: Int, appended: @escaping @Sendable (Int, Int) -> Void,
        noted: @escaping @Sendable (String) -> Void = { _ in },
        reported: @escaping @Sendable (SourceLag) -> Void = { _ in },
        show: @escaping @Sendable (String?) -> Void = { _ in }, pace: EpochPace = EpochPace(),
        progress: SourceProgress = SourceProgress(), caughtUp: @escaping @Sendable () -> Void = {}
    ) async throws(ConnectorError) {
        self.caughtUp = caughtUp
        screen = nil
        isPreview = false
        self.progress = progress
        self.show = show
        self.pace = pace
        self.topic = topic
        self.partitionCount = partitionCount
        self.appended = appended
        (self.noted, self.reported, task) = (noted, reported, nil)
        positions = TopicPartition(log.ownTopic(Self.positionTopic(topic)), 0)
        do throws(LogError) {
            writer = try await log.openWriter("_dataprism.connector." + topic)
            try await log.createTopic(positions.topic, TopicConfiguration(partitions: 1))
            let last = try await log.last(1, of: positions).last?.records.records.last
            (position, identity) = (last?.value, last?.key)
        } catch {
            throw ConnectorError(error)
        }
    }

    /// Uses the log writer of `task`. With `isWhole` it keeps the source's position, and otherwise the task's own copy.
    init(
        _ task: SourceTask, _ table: FedTable, isWhole: Bool, screen: (any RecordFilter)? = nil, isPreview: Bool = false
    ) async throws(ConnectorError) {
        let log: any EventLog = task.host.log
        let meter: SourceMeter = isPreview ? SourceMeter() : task.host.meter
        self.screen = screen
        self.isPreview = isPreview
        (topic, partitionCount, writer) = (table.schema.topic, table.partitionCount, task.writer)
        appended = { meter.count([table.schema.topic: SourceMeter.Count(records: $0, bytes: $1)]) }
        reported = { lag in
            meter.report(lag)
            screen?.note(lag)
        }
        caughtUp = { meter.noteCaughtUp() }
        self.task = isWhole ? nil : task
        noted = { meter.note($0) }
        show = { if !isPreview { task.show($0, of: table) } }
        pace = task.host.pace
        progress = meter.progress
        positions = TopicPartition(log.ownTopic(Self.positionTopic(topic)), 0)
        do throws(LogError) {
            try await log.createTopic(positions.topic, TopicConfiguration(partitions: 1))
            let last = try await log.last(1, of: positions).last?.records.records.last
            (position, identity) = (last?.value, last?.key)
        } catch {
            throw ConnectorError(error)
        }
        if !isWhole, let copy: WholePosition = WholePosition(ofTask: task.index, in: try await task.positions()) {
            (position, identity) = (copy.bytes, copy.identity)
        }
    }

    /// Removes the recorded position, so that the source begins as if it were new.
    func forget() async throws(ConnectorError) {
        var state: RecordSet = RecordSet()
        state.append(value: nil)
        do throws(LogError) {
            _ = try await writer.append([PartitionAppend(partition: positions, records: state)], idempotency: nil)
        } catch {
            throw ConnectorError(error)
        }
        (position, identity) = (nil, nil)
    }

    /// Adds a note about the source for the user.
    package nonisolated func note(_ text: String) { noted(text) }

    package nonisolated func report(_ lag: SourceLag) {
        reported(lag)
        if lag.records == 0 { noteCaughtUp() }
    }

    /// Reports that the log has everything that the external system had when the source began, so that its table is
    /// live. A lag of zero records reports the same.
    package nonisolated func noteCaughtUp() { caughtUp() }

    /// Appends a table's records together with the position that covers them, all or none. If the table has a key, that
    /// decides each record's partition. Otherwise all go to the first one.
    package func append(_ records: RecordSet, of table: TableSchema, position: [UInt8]) async throws(ConnectorError) {
        let placed =
            table.primaryKey.isEmpty
            ? PlacedRecords(records, partition: 0)
            : KeyPlacement.place(records, of: table, partitionCount: partitionCount)
        try await append(zip(placed.partitions, placed.sets).map { ($0, $1) }, position: position)
    }

    /// Appends records to partitions together with the position that covers them, all or none. Records of one partition
    /// keep their order. `marks` are control records, such as the note that a file has ended. They come last, and are
    /// not counted in the status.
    package func append(
        _ given: [(partition: Int, records: RecordSet)], marks: [(partition: Int, records: RecordSet)] = [],
        position: [UInt8], identity: [UInt8]? = nil
    ) async throws(ConnectorError) {
        var records = given
        if let screen {
            for index in records.indices { records[index].records = try screen.screen(records[index].records) }
        }
        guard !isPreview else {
            self.position = position
            self.identity = identity
            return
        }
        if let task {
            var batch: TaskBatch = TaskBatch()
            for (partition, set) in records { batch.add(placed: set, to: topic, partition: partition) }
            for (partition, set) in marks { batch.add(marks: set, to: topic, partition: partition) }
            WholePosition(position, identity: identity).set(ofTask: task.index, in: &batch)
            try await task.append(batch)
            (self.position, self.identity) = (position, identity)
            return
        }
        var appends: [PartitionAppend] = []
        var count = 0
        var bytes = 0
        for (partition, set) in records where set.count > 0 {
            appends.append(PartitionAppend(partition: TopicPartition(topic, partition), records: set))
            count += set.count
            bytes += set.bytes.count
        }
        appends += marks.map { PartitionAppend(partition: TopicPartition(topic, $0.partition), records: $0.records) }
        var state = RecordSet()
        state.append(key: identity, value: position)
        appends.append(PartitionAppend(partition: positions, records: state, neededFrom: .max))
        do throws(LogError) {
            progress.willAppend()
            progress.didAppend(appends, try await writer.append(appends, idempotency: nil))
        } catch {
            throw ConnectorError(error)
        }
        (self.position, self.identity) = (position, identity)
        appended(count, bytes)
    }
}
