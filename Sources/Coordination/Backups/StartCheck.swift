package import Actors
internal import Dataflow
package import Log

/// A backup is of use only if a node can start from it. This type says whether a node could start from a given log and
/// its snapshots, without starting one. It also lists the sinks, sources and log-ins that the log has, for the commands
/// that make and restore backups.
///
/// The initialiser applies the control log and finds the last epoch. ``start(_:)`` then chooses a snapshot by the same
/// rules as a real start. Neither changes the log.
package struct StartCheck: Sendable {
    let state: ControlState
    /// The newest epoch, and when it was recorded.
    let last: (record: EpochRecord, time: Int64)?
    private let sinkRecords: [RelationID: SinkRecord]

    /// Selects the topics whose records the check needs. If the log is in use, they must be read in this order.
    package static var topics: [(String) -> Bool] {
        [
            { $0 == SystemTopic.control.topic }, { $0.hasPrefix(SystemTopic.prefix + "sink.") },
            { $0 == SystemTopic.epochs.topic },
        ]
    }

    /// Reads the control state, the last epoch and the sinks' records from the outline of a log.
    ///
    /// - Parameter earlier: an earlier check of the same log, whose control records need not be applied again.
    /// - Throws: if no node could start on this log, whatever snapshots it has.
    package init(_ outline: LogOutline, connectors: ConnectorRegistry, after earlier: StartCheck? = nil)
        throws(CoordinationError)
    {
        let state = try Self.fold(outline, connectors, after: earlier?.state)
        (self.state, last) = (state, try Self.lastEpoch(outline))
        for partition in state.orderedTopics.filter(\.plan.origin.isStored).flatMap(\.partitions) {
            let (covered, end) = (last?.record.frontier[partition] ?? 0, outline.bounds[partition]?.end ?? 0)
            guard end >= covered else {
                throw CoordinationError(
                    .log, "\(partition) ends at offset \(end), but views have read up to \(covered)")
            }
        }
        var records: [RelationID: SinkRecord] = [:]
        for sink in state.catalog.ordered.compactMap({ SinkDefinition($0, state.catalog) }) {
            let partition = outline.batches.keys.first { Self.topics[1]($0.topic) && $0.topic.hasSuffix(".\(sink.id)") }
            guard let bytes = partition.flatMap({ outline.values(of: $0).last?.value }) else { continue }
            // A record that cannot be read stops only its sink.
            records[sink.relation] = SinkRecord(bytes)
        }
        sinkRecords = records
    }

    private static func fold(_ outline: LogOutline, _ connectors: ConnectorRegistry, after earlier: ControlState?)
        throws(CoordinationError)
        -> ControlState
    {
        var state = ControlState(connectors)
        let topic = SystemTopic.control.topic
        let records = outline.values(of: SystemTopic.control)
        if let earlier, earlier.nextOffset >= records.first?.offset ?? .max {
            state = earlier
        } else {
            var search = StateChunks.Search()
            for (offset, time, value) in records { search.add(value, offset: offset, time: time) }
            // The result is ignored, because the state's chunks are applied below too, where any problem shows.
            if let found: StateChunks.Found = search.found() { _ = state.begin(with: found) }
        }
        for (offset, time, value) in records where offset >= state.nextOffset {
            let isFirstLeft = state.nextOffset == 0 && offset > 0
            _ = state.apply(ControlCodec.decode(value), offset: offset, appendTime: time)
            if let gap = state.gap {
                throw CoordinationError(
                    .log,
                    "\(topic) has relations that this build cannot read (\(gap)): \(ControlCodec.remedy(for: gap))")
            }
            if isFirstLeft, state.foldedAt == nil {
                throw CoordinationError(
                    .log, "\(topic) begins at offset \(offset) without a state that this build reads")
            }
        }
        return state
    }

    private static func lastEpoch(_ outline: LogOutline) throws(CoordinationError) -> (EpochRecord, Int64)? {
        var log = EpochLog()
        var newest: Int64 = 0
        for (offset, time, value) in outline.values(of: SystemTopic.epochs) where try log.read(value, at: offset) {
            newest = time
        }
        try log.checkNewest()
        return log.last.map { ($0, newest) }
    }

    /// The log's last epoch. 0 before the first.
    package var epoch: Epoch { last?.record.epoch ?? 0 }

    /// The snapshots that the log keeps, the newest last.
    package var snapshots: [SnapshotManifest] { state.snapshots }

    /// The tables whose records are in files or in external topics. The log has no copy of those records.
    package var outsideTables: [String] {
        state.orderedTopics.filter { $0.plan.origin.outside != nil }.flatMap { $0.tables.map(\.schema.name) }
    }

    /// The names of the sinks that have a target, by their numbers in ``Holds``.
    package var sinks: [Int64: String] { state.holdableSinks }

    /// The names of the tables that a connector feeds, by their numbers in ``Holds``.
    package var sources: [Int64: String] { state.holdableSources }

    /// See ``ControlState/holdableTargets``.
    package var targets: [String: [String]] { state.holdableTargets }

    /// See ``ControlState/holdableCaptures``.
    package var captures: [String: [String]] { state.holdableCaptures }

    /// All ways to log in that the log has. nil if it has none.
    package var logIns: HeldLogIns? { HeldLogIns(state.access) }

    /// Returns the epoch of the snapshot that a start would begin with (nil if it would replay the log), and a
    /// description of any state that the start would lack.
    ///
    /// - Parameter contents: by epoch, the text of each snapshot whose files are all intact, or else what is wrong.
    /// - Throws: if no node would start.
    package func start(
        _ contents: [Epoch: Result<String, CoordinationError>]
    ) throws(CoordinationError) -> (epoch: Epoch?, lack: String?) {
        var reason: String?
        for isComplete in state.hasCutTables ? [true, false] : [true] {
            for manifest in state.snapshots.reversed() {
                do throws(CoordinationError) {
                    guard let text = try contents[manifest.epoch]?.get() else { continue }
                    try check(manifest, try ControlCodec.decodeValue(Array(text.utf8)), isComplete: isComplete)
                    return (manifest.epoch, isComplete ? lostState(beside: manifest, contents) : reason)
                } catch {
                    reason = reason ?? "the snapshot of epoch \(manifest.epoch) cannot be used: \(error.message)"
                }
            }
        }
        guard let table = state.cutTable(neededFor: Set(state.catalog.relations.keys)) else { return (nil, nil) }
        throw CoordinationError(
            .log,
            "the first records of \"\(state.catalog.name(of: table))\" were deleted, so a node can begin only from a snapshot, and \(reason ?? "there is none")"
        )
    }

    /// Names a relation that cannot be computed again, and whose state is only in an older snapshot that is not whole.
    private func lostState(
        beside newest: SnapshotManifest, _ contents: [Epoch: Result<String, CoordinationError>]
    ) -> String? {
        for (epoch, relation) in state.lastCopies(beside: newest, count: 1).sorted(by: { $0.key < $1.key })
        where relation.history != nil || state.readsCutTable(relation.id) {
            guard case .failure(let error) = contents[epoch] else { continue }
            return "only the snapshot of epoch \(epoch) has \"\(relation.name)\", and \(error.message)"
        }
        return nil
    }

    private func check(
        _ manifest: SnapshotManifest, _ content: SnapshotContent, isComplete: Bool
    ) throws(CoordinationError) {
        guard let last = last?.record, manifest.epoch <= last.epoch,
            state.frontier(of: manifest).map(last.frontier.covers) == true
        else { throw CoordinationError(.log, "the log does not have its epoch") }
        _ = try SnapshotStart(
            manifest, content, state, owners: content.owners, clock: nil, sinks: sinkRecords, isComplete: isComplete)
    }
}
