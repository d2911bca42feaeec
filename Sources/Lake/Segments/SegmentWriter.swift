package import Dataflow
package import Log
package import Reading

/// The *archive* keeps a table's records after the log has deleted them. This class turns consecutive records of one
/// log partition into one Parquet file of the archive, a *segment* (``ArchiveSegment``). The archiver calls
/// ``add(_:below:)`` for each batch of records, and then ``finish()``.
///
/// The records that the table accepts become the file's rows, which other query engines can read. Dataprism must also
/// be able to get the original records back, including rejected ones. The data for that is stored between the row
/// groups, where other engines do not look (see ``Frame`` and ``Remainders``).
package final class SegmentWriter {
    private let partition: Int
    /// nil if no table reads the records.
    private let decoder: SourceDecoder?
    private let start: Int64
    private let file: ParquetWriter
    private var summary: SegmentFile.Summary
    private var oldest: Int64?
    private var swept: Int64?
    /// The offsets of the group that is being filled.
    private var offsets: Range<Int64>
    private var (frame, rest, rows): (Frame, [UInt8], [[Column]]) = (Frame(), [], [])
    private var (records, bytes, joinedParts): (Int, Int, Int) = (0, 0, 0)

    /// A reader holds a group or two for each partition, so they are small.
    private static let (groupRecords, groupBytes): (Int, Int) = (1 << 16, 8 << 20)
    /// The most groups in one file. With more, the footer would take long to read.
    private static let groupsMax: Int = 64
    /// A frame of up to this size is in the footer, which saves a request.
    private static let smallFrameBytes: Int = 1 << 10
    /// Each added batch has its own columns until the group is written. Once there are this many such parts, they are
    /// joined into one.
    private static let partsMax: Int = 256

    /// - Parameters:
    ///   - fields: the Parquet fields for the table's ``TableSchema/archivedColumns``.
    ///   - start: the table skips the records below this offset.
    ///   - origins: the state of the partition's watermark after the records that precede this file.
    package init(
        _ table: TableSchema?, fields: [LakeField], partition: Int, from offset: Int64, start: Int64, origins: Origins
    ) throws {
        decoder = table.map { SourceDecoder(schema: $0, partition: partition, origins: origins, isAmended: true) }
        decoder?.keepDocumentsAsWritten()
        (self.partition, self.start, offsets, file) = (partition, start, offset..<offset, try ParquetWriter(fields))
        summary = SegmentFile.Summary(form: table?.form ?? 0, fields: fields, origins: origins)
    }

    package var end: Int64 { offsets.upperBound }
    package var isFull: Bool { file.byteCount >= ParquetWriter.fullBytes || summary.groups.count >= Self.groupsMax }

    /// Adds the batch's records that lie below the offset `limit` and were not added before.
    package func add(_ batch: RecordBatch, below limit: Int64) throws {
        let last: Int64 = min(batch.end, limit)
        var offset: Int64 = max(end, batch.firstOffset)
        var position: Int = batch.records.lengths.prefix(Int(offset - batch.firstOffset)).reduce(0) { $0 + $1.total }
        while offset < last {
            if records >= Self.groupRecords || bytes >= Self.groupBytes { try writeGroup() }
            let border: Int64 =
                offset < start ? start : decoder?.schema.endOfSchemaVersion(at: offset, in: partition) ?? .max
            let (first, most): (Int, Int) = (
                Int(offset - batch.firstOffset), min(Int(min(last, border) - offset), Delta.rowsMax)
            )
            var (count, size): (Int, Int) = (0, 0)
            while count < most, bytes + size < Self.groupBytes {
                (count, size) = (count + 1, size + batch.records.lengths[first + count].total)
            }
            batch.records.lengths[first..<first + count].withUnsafeBufferPointer { lengths in
                batch.records.bytes.withUnsafeBytes { all in
                    guard let base: UnsafeRawPointer = all.baseAddress, let sizes = lengths.baseAddress else { return }
                    add(
                        RawRecords(
                            bytes: base + position, lengths: sizes, count: count, firstOffset: offset,
                            appendTime: batch.appendTime), lengths, size: size)
                }
            }
            if !batch.records.places.isEmpty {
                frame.places += repeatElement(0, count: records - frame.places.count)
                frame.places += batch.records.places[first..<first + count]
            }
            (records, bytes, position, offset) = (records + count, bytes + size, position + size, offset + Int64(count))
            offsets = offsets.lowerBound..<offset
        }
        offsets = offsets.lowerBound..<max(end, last)
    }

    private func add(_ raw: RawRecords, _ lengths: UnsafeBufferPointer<RecordSet.Lengths>, size: Int) {
        var kinds: [Frame.Kind] = Array(repeating: .hidden, count: raw.count)
        let texts: [Column] = addRows(of: raw, &kinds).filter { $0.type == .text }
        defer { withExtendedLifetime(texts) {} }
        var (remainders, out) = (Remainders(texts), ByteWriter(capacity: size + raw.count * Remainders.addedBytesMax))
        var (record, row): (UnsafeRawPointer, Int) = (raw.bytes, 0)
        for (index, own) in lengths.enumerated() {
            let key = UnsafeRawBufferPointer(start: record, count: Int(max(own.key, 0)))
            let (kind, offset): (Frame.Kind, Int64) = (kinds[index], raw.firstOffset + Int64(index))
            let kept = UnsafeRawBufferPointer(
                start: record, count: kind != .plain ? own.total : RecordMarker.isMarked(key) ? key.count : 0)
            if kind == .plain { remainders.append(record, own, row: row, to: &out) } else { frame.lengths.append(own) }
            note(kind, at: offset, raw.appendTime, kept)
            (record, row) = (record + own.total, row + (kind == .hidden ? 0 : 1))
        }
        rest += out.array
    }

    /// Adds a record to the last run, or begins one.
    private func note(_ kind: Frame.Kind, at offset: Int64, _ time: Int64, _ kept: UnsafeRawBufferPointer) {
        guard var last: Frame.Run = frame.runs.last, last.kind == kind, last.end == offset, last.time == time,
            kind != .plain || kept.isEmpty && last.bytes.isEmpty
                || frame.bytes[last.bytes].withUnsafeBytes({ SourceDecoder.isSameSender($0, kept) })
        else {
            frame.runs.append(
                Frame.Run(
                    offset: offset, time: time, kind: kind, bytes: frame.bytes.count..<frame.bytes.count + kept.count))
            return frame.bytes += kept
        }
        if kind != .plain { frame.bytes += kept }
        (last.count, last.bytes) = (last.count + 1, last.bytes.lowerBound..<frame.bytes.count)
        frame.runs[frame.runs.count - 1] = last
    }

    /// Decodes records, and returns their columns as they are stored.
    private func addRows(of raw: RawRecords, _ kinds: inout [Frame.Kind]) -> [Column] {
        guard let decoder, raw.firstOffset >= start else { return [] }
        let batch: SourceBatch = decoder.decode(raw)
        let made: Delta = batch.rows
        let width: Int = decoder.schema.columns.count
        for part in batch.parts ?? [] where part.count == 1 {
            guard let end: Int64 = UpsertWeight.swept(by: part.weight(at: 0)) else { continue }
            swept = max(swept ?? 0, min(end, part.columns[width + 1].withValues(as: Int64.self) { $0[0] }))
        }
        guard made.count > 0 else { return [] }
        var (columns, lost): ([Column], Set<Int>) = (Array(made.columns[..<(width + 3)]), [])
        columns.append(
            Column(type: .boolean, count: made.count) { (out: UnsafeMutableBufferPointer<UInt8>) in
                for row in out.indices { out[row] = made.weight(at: row) == -1 ? 1 : 0 }
            })
        columns = zip(summary.fields, columns).map { $0.stored($1, lost: &lost) }
        let hasAdmitted: Bool = decoder.admits(anyOf: raw.firstOffset..<raw.firstOffset + Int64(raw.count))
        made.columns[width + 1].withValues(as: Int64.self) { offsets in
            for (row, offset) in offsets.enumerated() {
                let isPlain: Bool =
                    made.weight(at: row) == 1 && !(hasAdmitted && decoder.admits(anyOf: offset..<offset + 1))
                kinds[Int(offset - raw.firstOffset)] = isPlain ? .plain : .shown
            }
            for row in lost { kinds[Int(offsets[row] - raw.firstOffset)] = .shown }
        }
        rows.append(columns)
        if rows.count == joinedParts + Self.partsMax {
            joinedParts += 1
            rows = rows.dropLast(Self.partsMax) + [joined(rows.suffix(Self.partsMax))]
        }
        return columns
    }

    private func joined(_ parts: ArraySlice<[Column]>) -> [Column] {
        summary.fields.indices.map { place in Column.concatenating(parts.map { $0[place] }) }
    }

    private func writeGroup() throws {
        if !frame.places.isEmpty { frame.places += repeatElement(0, count: records - frame.places.count) }
        oldest = oldest ?? frame.runs.first?.time
        let packed: [UInt8] = frame.packed
        let isSmall: Bool = packed.count <= Self.smallFrameBytes
        let columns: [Column] = rows.isEmpty ? [] : joined(rows[...])
        var group = SegmentFile.Group(
            offsets: offsets, newest: frame.runs.lazy.map(\.time).max() ?? 0, records: records, bytes: bytes,
            oddRuns: frame.runs.count { $0.kind != .plain }, smallFrame: isSmall ? packed : [],
            frame: isSmall ? nil : try file.write(aside: packed),
            columns: rows.isEmpty ? [] : try file.write(columns), rest: try file.write(aside: Zstd.pack(rest)),
            extremes: [:], documents: [:])
        for (place, (own, column)) in zip(decoder?.schema.columns ?? [], columns).enumerated() {
            if own.type == .jsonb { group.documents?[place] = try DocumentParts(of: column, writingTo: file) }
            guard let ends: Column = file.lastExtremes[summary.fields[place].id],
                (0...1).allSatisfy({ ends.withRaw($0) { $0.count <= 64 } })
            else { continue }
            group.extremes?[place] = (0...1).map { TextFormat.string(ends.datum(at: $0)) }
        }
        summary.groups.append(group)
        (offsets, frame, rows, records, bytes, joinedParts) = (end..<end, Frame(), [], 0, 0, 0)
        rest.removeAll(keepingCapacity: true)
    }

    package func finish() throws -> (segment: ArchiveSegment, bytes: [UInt8]) {
        try writeGroup()
        summary.origins = decoder?.origins ?? Origins()
        summary.statistics = file.statistics
        let bytes: [UInt8] = try file.finish(note: String(decoding: StableJSON.encode(summary), as: UTF8.self))
        let footer: Chunk = bytes.suffix(ParquetFooter.size(endingWith: bytes)).withUnsafeBytes { Chunk($0, at: 0) }
        let segment = ArchiveSegment(
            partition: partition, offsets: summary.groups[0].offsets.lowerBound..<end, footerBytes: footer.range.count,
            hash: footer.hash, bytes: bytes.count, oldest: oldest ?? 0, newest: summary.groups.map(\.newest).max() ?? 0,
            load: max(bytes.count, (summary.groups.count - 1) * ParquetWriter.fullBytes / Self.groupsMax),
            rows: file.rowCount, swept: swept)
        return (segment, bytes)
    }
}
