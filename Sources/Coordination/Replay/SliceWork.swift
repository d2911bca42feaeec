package import Dataflow
internal import Log
internal import Logging

/// A partial replay computes a slice of a view's rows again, such as the rows of one customer. It must go on if the
/// node that started it fails. So this description of the work is kept in the journal, an internal topic of the log,
/// from which any node can read it. The file also writes and reads that entry.
///
/// The condition that selects the slice may contain personal values. So it is not stored in the control log with the
/// replay's other data: a user's request to erase data can empty the journal, but never changes the control log.
package struct SliceWork: Sendable, Codable {
    package let partialBackfill: PartialBackfill
    /// The views that read the replayed views, and that are computed again in full afterwards.
    package let whole: [RelationID]

    private enum CodingKeys: String, CodingKey {
        case partialBackfill = "splice"
        case whole
    }

    package init(partialBackfill: PartialBackfill, whole: [RelationID]) {
        self.partialBackfill = partialBackfill
        self.whole = whole
    }

    fileprivate static func key(of replay: ReplayRecord) -> [UInt8] { Array("\0replay \(replay.head.number)".utf8) }
}

extension NodeRuntime {
    /// Writes a partial replay's work to the journal. Call this once the replay's record is stored.
    package func journal(_ work: SliceWork, of replay: ReplayRecord) async throws(CoordinationError) {
        var records = RecordSet()
        records.append(key: SliceWork.key(of: replay), value: try ControlCodec.encodeValue(work))
        try await createJournal()
        _ = try await appends.append([PartitionAppend(partition: SystemTopic.commits, records: records)])
    }

    /// Reads a partial replay's work from the journal. Returns nil if the replay's session failed before writing it, or
    /// if an erasure has emptied the journal.
    package nonisolated func journaledWork(of replay: ReplayRecord) async throws -> SliceWork? {
        let offsets: Range<Int64> = try await journalOffsets()
        guard !offsets.isEmpty else { return nil }
        var found: [UInt8]?
        try await forEachBatch(of: SystemTopic.commits.topic, at: OffsetSet([0: [offsets]])) { batch, _ in
            for record in batch.records.records where record.key == SliceWork.key(of: replay) { found = record.value }
        }
        return try found.map { try ControlCodec.decodeValue($0) }
    }

    /// Logs the failure of a replay that no client waits for.
    package func noteFailure(of replay: ReplayRecord, _ message: String) {
        context.logger.warning(
            "a replay has failed", metadata: ["replay": "\(replay.head.source)", "error": "\(message)"])
    }
}
