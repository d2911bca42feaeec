package import Dataflow
internal import Log
internal import Logging

/// What a partial replay does. The journal keeps it while the replay runs, so that any node can go on with it.
///
/// Its condition may have personal values. So it stays out of the control log, which no erasure reaches.
package struct SliceWork: Sendable, Codable {
    package let partialBackfill: PartialBackfill
    /// The readers that are computed whole afterwards.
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
    /// Call it once the replay's record is stored.
    package func journal(_ work: SliceWork, of replay: ReplayRecord) async throws(CoordinationError) {
        var records = RecordSet()
        records.append(key: SliceWork.key(of: replay), value: try ControlCodec.encodeValue(work))
        try await createJournal()
        _ = try await appends.append([PartitionAppend(partition: SystemTopic.commits, records: records)])
    }

    /// nil if the replay's session has failed before it wrote that, or if an erasure has emptied the journal.
    package nonisolated func journaledWork(of replay: ReplayRecord) async throws -> SliceWork? {
        let offsets: Range<Int64> = try await journalOffsets()
        guard !offsets.isEmpty else { return nil }
        var found: [UInt8]?
        try await forEachBatch(of: SystemTopic.commits.topic, at: OffsetSet([0: [offsets]])) { batch, _ in
            for record in batch.records.records where record.key == SliceWork.key(of: replay) { found = record.value }
        }
        return try found.map { try ControlCodec.decodeValue($0) }
    }

    /// Tells of a replay that no client waits for.
    package func noteFailure(of replay: ReplayRecord, _ message: String) {
        context.logger.warning(
            "a replay has failed", metadata: ["replay": "\(replay.head.source)", "error": "\(message)"])
    }
}
