package import Dataflow
package import Log
package import Reading

// Reads one *segment*: a Parquet file that `SegmentWriter` has written for the archive, which keeps a table's records
// after the log has deleted them. The file is divided into *groups* of consecutive records. For each group, a reader
// asks which byte ranges to fetch, and then gets either the original records back, or only the parsed columns that it
// needs (`WantedColumns`), which is faster. Parsed columns can be used only while the table has the same *form*, the
// hash of its rules for parsing, as when the file was written.

/// The columns, and the parts of them, that a reader needs if it can use parsed columns in place of raw records.
package struct WantedColumns: Sendable {
    let form: UInt64
    let types: [DataType]
    private(set) var needs: [Need]

    /// - Parameter form: the table's ``TableSchema/form``.
    /// - Parameter needs: nil for all.
    package init(_ table: TableSchema, form: UInt64, needs: [Need]?) {
        (self.form, types) = (form, table.columns.map(\.type))
        self.needs = table.columns.indices.map { $0 == table.eventTime?.column ? .whole : needs?[$0] ?? .whole }
    }

    /// Returns the columns that serve both readers, or nil if their tables differ in form.
    package func union(_ other: WantedColumns) -> WantedColumns? {
        guard form == other.form else { return nil }
        var both: WantedColumns = self
        both.needs = zip(needs, other.needs).map { $0.union($1) }
        return both
    }
}

/// Reads the file of an ``ArchiveSegment``, one group at a time. Nothing is used before its hash was checked.
package struct SegmentFile: Sendable {
    /// Dataprism's own description of the file, which is kept as JSON in the Parquet footer. This is a stored format.
    package struct Summary: Sendable, Codable {
        var version: Int = 1
        /// A random number, so that no two files have the same hash, and with it the same name.
        var salt: UInt64 = .random(in: 0 ... .max)
        let form: UInt64
        let fields: [LakeField]
        /// The state of the partition's watermark after the file's last record.
        package var origins: Origins
        /// Files from earlier versions of Dataprism have no `statistics`, but only these bounds of whole numbers and
        /// times.
        var bounds: [Int: ClosedRange<Int64>] = [:]
        var statistics: FileStatistics?
        package var groups: [Group] = []
    }

    package struct Group: Sendable, Codable {
        package let offsets: Range<Int64>
        /// The latest append time.
        package let newest: Int64
        /// The number of the group's records, their bytes, and the number of runs of records that a row does not
        /// describe fully (see ``Frame/Kind``).
        let records, bytes, oddRuns: Int
        /// The group's ``Frame`` is either here, if it is small, or in a chunk of its own.
        let smallFrame: [UInt8]
        let frame: Chunk?
        /// The chunks of the group's columns. A group without rows has none, and is no row group in the Parquet file.
        let columns: [Chunk]
        /// The chunk with the group's ``Remainders``.
        let rest: Chunk
        /// By column index: the texts of the column's least and greatest value, and the parts of its JSON documents.
        var extremes: [Int: [String]]?
        var documents: [Int: DocumentParts]?
    }

    private let footer: ParquetFooter
    package let summary: Summary

    /// A run that is not plain costs as much as parsing so many records.
    private static let oddRunRecords: Int = 16

    /// - Parameter tail: the last ``ArchiveSegment/footerBytes``.
    package init(_ segment: ArchiveSegment, tail: [UInt8]) throws {
        guard tail.withUnsafeBytes({ Chunk($0, at: 0).hash }) == segment.hash else {
            throw LakeError(.lasting, "its footer is damaged")
        }
        footer = try ParquetFooter(FileChunk(offset: segment.bytes - tail.count, bytes: tail))
        summary = try StableJSON.decode(footer.outline.note.utf8)
        guard summary.version == 1 else { throw LakeError(.lasting, "a later release has written it") }
    }

    package var statistics: FileStatistics { summary.statistics ?? FileStatistics(summary.bounds, of: summary.fields) }

    /// Checks the whole file.
    package func check(_ bytes: [UInt8]) throws {
        for group in summary.groups {
            for chunk in group.columns + [group.rest, group.frame].compactMap(\.self)
                + (group.documents ?? [:]).values.flatMap(\.allChunks)
            {
                try chunk.checked(in: [FileChunk(offset: 0, bytes: bytes)])
            }
        }
    }

    /// Whether a group's columns serve this reader better than its records.
    package func serves(_ wanted: WantedColumns?, group number: Int) -> Bool {
        let group: Group = summary.groups[number]
        return wanted?.form == summary.form && !group.columns.isEmpty
            && group.oddRuns <= max(group.records / Self.oddRunRecords, 256)
    }

    /// Returns the offsets of the groups that a reader can skip, because their least and greatest values show that no
    /// row lies within `ranges`.
    package func offsets(outside ranges: [Int: ColumnRange], form: UInt64) throws -> [Range<Int64>] {
        try summary.groups.filter { group in
            try form == summary.form && group.oddRuns == 0
                && ranges.contains { place, range in
                    try zip([range.high, range.low], group.extremes?[place] ?? []).enumerated().contains { side, pair in
                        guard let bound: Column = pair.0?.value, bound.type == summary.fields[place].type else {
                            return false
                        }
                        let own: Column = .repeating(
                            try TextFormat.parse(pair.1, as: bound.type), type: bound.type, count: 1)
                        return RowOrder.compare(bound, 0, own, 0).signum() == 2 * side - 1
                    }
                }
        }.map(\.offsets)
    }

    /// The bytes that this reader needs of a group.
    package func ranges(for wanted: WantedColumns?, group number: Int) -> [Range<Int>] {
        let (group, needs): (Group, [Need]?) = (
            summary.groups[number], serves(wanted, group: number) ? wanted?.needs : nil
        )
        let places: [Int] = needs.map { needs in needs.indices.filter { needs[$0] != .nothing } } ?? texts(of: group)
        return places.flatMap { place in
            needs.flatMap { group.documents?[place]?.chunks(for: $0[place]) } ?? [group.columns[place]]
        }.map(\.range) + [group.frame, needs == nil ? group.rest : nil].compactMap { $0?.range }
    }

    private func texts(of group: Group) -> [Int] { group.columns.indices.filter { summary.fields[$0].type == .text } }

    private func frame(of group: Group, _ chunks: [FileChunk]) throws -> Frame {
        try Frame(packed: try group.frame?.checked(in: chunks) ?? group.smallFrame[...])
    }

    private func column(_ place: Int, group number: Int, _ chunks: [FileChunk]) throws -> Column {
        try summary.groups[number].columns[place].checked(in: chunks)
        return try footer.column(
            place, as: summary.fields[place], group: summary.groups[..<number].count { !$0.columns.isEmpty }, chunks)
    }

    package func parsed(_ wanted: WantedColumns, group number: Int, offsets: Range<Int64>, _ chunks: [FileChunk]) throws
        -> ParsedRecords
    {
        let group: Group = summary.groups[number]
        let columns: [Column?] = try wanted.needs.enumerated().map { place, need in
            need == .nothing
                ? nil
                : try group.documents?[place]?.column(for: need, chunks)
                    ?? LakeField.restored(column(place, group: number, chunks), as: wanted.types[place], need: need)
        }
        return ParsedRecords(
            offsets: offsets, recordBytes: group.bytes / group.records, wanted: wanted,
            frame: try frame(of: group, chunks), columns: columns)
    }

    /// Rebuilds a group's records with their original bytes.
    package func records(group number: Int, _ chunks: [FileChunk]) throws -> [RecordBatch] {
        let group: Group = summary.groups[number]
        let (frame, columns): (Frame, [Column]) = (
            try frame(of: group, chunks), try texts(of: group).map { try column($0, group: number, chunks) }
        )
        defer { withExtendedLifetime(columns) {} }
        let remainders: Remainders = Remainders(columns)
        var (batches, lengths, out): ([RecordBatch], [RecordSet.Lengths], ByteWriter) = (
            [], [], ByteWriter(capacity: group.bytes)
        )
        try Zstd.unpack(group.rest.checked(in: chunks)).withUnsafeBytes { rest in
            var next: UnsafeRawPointer = rest.baseAddress ?? UnsafeRawPointer(out.buffer.base)
            for (place, run) in frame.runs.enumerated() {
                if run.kind == .plain {
                    for row in run.before.rows..<run.before.rows + run.count {
                        lengths.append(remainders.restore(&next, row: row, to: &out))
                    }
                } else {
                    frame.bytes[run.bytes].withUnsafeBytes { out.append(bytes: $0) }
                    lengths += frame.lengths[run.before.whole..<run.before.whole + run.count]
                }
                if place + 1 < frame.runs.count, frame.runs[place + 1].offset == run.end,
                    frame.runs[place + 1].time == run.time
                {
                    continue
                }
                let places: [Int32] = Array(
                    frame.places.prefix(run.before.records + run.count).suffix(lengths.count) as ArraySlice<Int32>)
                let records: RecordSet = RecordSet(bytes: out.array, lengths: lengths, places: places)
                batches.append(
                    RecordBatch(firstOffset: run.end - Int64(lengths.count), appendTime: run.time, records: records))
                (lengths, out.count) = ([], 0)
            }
        }
        return batches
    }
}
