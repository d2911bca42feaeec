internal import Actors
internal import Dataflow
internal import Lake
internal import Log
internal import Reading

/// A table's old records can be archived as Parquet files, each of which (a segment) holds a range of one partition's
/// offsets. This type writes such files for one partition, and finds the files that are outdated because the table has
/// changed. ``TopicArchiver`` decides when. A value reflects the table at the moment of its creation.
///
/// The records come from the log or from the archive itself. So ``write(_:all:)`` alone adds new records, merges files,
/// follows a new version of the table, erases records, and takes over the files of the original log after a restore.
struct SegmentArchiver: Sendable {
    private let log: ArchivedLog
    private let reader: ArchiveReader
    private let head: ArchivedTopic.Head
    let partition: TopicPartition
    /// The offset below which the control log has trimmed the partition.
    let trimmed: Int64
    /// The table that archives the topic, or nil if no table reads it.
    private let table: TableSchema?
    /// The offset at which the table's records originally began (`first`), and at which they begin now (`start`).
    private let first, start: Int64
    /// Records below this offset yield no rows, because the table was truncated.
    private let swept: Int64
    /// The event times that the records below `start` have established.
    private let origins: Origins
    /// The records to erase, besides those that the table lists as erased.
    var erased: OffsetSet = OffsetSet()

    init(
        _ partition: TopicPartition, _ head: ArchivedTopic.Head, _ state: ControlState, _ log: ArchivedLog,
        _ reader: ArchiveReader
    ) {
        let (topic, own) = (state.topics[partition.topic], state.archivingTable(of: partition.topic))
        (self.log, self.reader, self.head, self.partition, table) = (log, reader, head, partition, own?.schema)
        // Each new version begins behind the deleted records, which changes no row.
        let begin: Int64 = own?.first[partition.partition] ?? 0
        trimmed = topic?.trimmed[partition.partition] ?? 0
        first = begin > trimmed ? begin : 0
        swept = log.index.state.all[head.folder]?.segments[partition.partition]?.compactMap(\.swept).max() ?? 0
        start = own.flatMap { topic?.start(of: $0)[partition.partition] } ?? 0
        origins = own.flatMap { topic?.known(of: $0)?[partition.partition]?.times } ?? Origins()
    }

    var segments: [ArchiveSegment] { log.index.state.all[head.folder]?.segments[partition.partition] ?? [] }

    /// Gives the edition that a file with these offsets should have: a hash of the table's properties that decide the
    /// file's rows. A file with another edition is outdated. This is nil without a table.
    private var editions: ((Range<Int64>) -> UInt64)? {
        guard let own = table?.editions(in: partition.partition, start: first) else { return nil }
        return { [fields = StableJSON.hash(head.fields)] in own($0) ^ fields ^ UInt64($0.clamped(to: 0..<swept).count) }
    }

    /// The first segment that must be written again, because it lies in another log's folder or does not have the
    /// table's present rows.
    var outdated: ArchiveSegment? {
        let edition: ((Range<Int64>) -> UInt64)? = editions
        return segments.first { $0.home != reader.place.home || edition?($0.offsets) ?? $0.edition != $0.edition }
    }

    /// Writes files for these offsets, and returns the change of the index that adds them. Unless `all` is true, this
    /// stops after the first file.
    func write(_ offsets: Range<Int64>, all: Bool) async throws -> ArchiveIndex.Change {
        var made: [ArchiveSegment] = []
        var before: ArchiveSegment? = segments.last { $0.offsets.upperBound == offsets.lowerBound }
        let blanked: OffsetSet = OffsetSet(joining: [
            erased, OffsetSet(head.erased ?? [:]), table?.erased ?? OffsetSet(),
        ])
        var next: Int64 = offsets.lowerBound
        repeat {
            // This also shows that `--archive` still names the place that has the earlier files.
            var known: Origins = origins
            if let before, next > start { known = try await reader.file(before, in: head.folder).summary.origins }
            let writer = try SegmentWriter(
                table, fields: head.fields, partition: partition.partition, from: next, start: max(start, swept),
                origins: known)
            while writer.end < offsets.upperBound, !writer.isFull {
                try Task.checkCancellation()
                let batches: [RecordBatch] = try await log.read(partition, from: writer.end, bytesMax: 2 << 20)
                guard batches.last?.end ?? 0 > writer.end else {
                    throw LogError(.busy, "\(partition) has no record at offset \(writer.end) yet")
                }
                for batch in batches {
                    try writer.add(
                        batch.erasing(blanked, in: partition.partition, readBy: table), below: offsets.upperBound)
                }
            }
            var (segment, bytes): (ArchiveSegment, [UInt8]) = try writer.finish()
            segment.home = reader.place.home
            segment.edition = editions?(segment.offsets) ?? 0
            try await reader.place.files.write(bytes, as: segment.path(in: head.folder), isNew: false)
            made.append(segment)
            before = segment
            next = writer.end
        } while all && next < offsets.upperBound
        return .put(folder: head.folder, stretches: made)
    }
}

extension ArchivedTopic.Head {
    /// Returns the head with the table's present columns. Columns that have kept their name and type keep their field
    /// ids.
    func following(_ table: TableSchema) -> ArchivedTopic.Head {
        var new: ArchivedTopic.Head = self
        new.fields = table.archivedColumns.map { column in
            if let same: LakeField = fields.first(where: {
                $0.name == column.name && $0 == LakeField(column, id: $0.id)
            }) {
                return same
            }
            let field: LakeField = LakeField(column, id: new.lastID + 1)
            new.lastID = max(field.id, field.elementID)
            return field
        }
        return new
    }
}
