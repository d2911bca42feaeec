package import Dataflow
internal import Lake
package import Log
package import Reading

// Lets a query read a table without a key straight from the log. No worker stores the rows of such a table, so
// `TableLog` says where its records are, and a `RecordCursor` decodes one range of them.

/// Tells one query where to read the records of a table without a key. Such a table stores no rows, so queries decode
/// them from its topic.
package struct TableLog: Sendable {
    let schema: TableSchema
    /// The id of the table's source operator. No other table ever has this id, so it can be a cache key.
    let node: OperatorID
    /// The topic's name in frontiers.
    let name: String
    let origin: TopicPlan.Origin
    let log: any EventLog
    /// The id that distinguishes this query's file readers from all others.
    let dataflow: DataflowID
    /// The reader of an external topic. nil for other topics.
    let reader: (any TopicReader)?
    package var parts: [Part] = []

    /// A range of records in one partition.
    package struct Part: Sendable {
        let partition: Int
        var offsets: Range<Int64>
        /// The event times of the origins before these records. If it is nil, `late` has the offsets of the late
        /// records.
        let origins: Origins?
        let late: Set<Int64>
        /// Records that the query does not need, in order.
        var skipped: [Range<Int64>] = []

        package init(partition: Int, offsets: Range<Int64>, origins: Origins?, late: Set<Int64> = []) {
            (self.partition, self.offsets, self.origins, self.late) = (partition, offsets, origins, late)
        }
    }

    package init(
        _ schema: TableSchema, node: OperatorID, topic name: String, _ origin: TopicPlan.Origin, log: any EventLog,
        dataflow: DataflowID
    ) {
        self.schema = schema
        self.name = name
        self.origin = origin
        self.log = log
        self.dataflow = dataflow
        (self.node, reader) = (node, origin.outside?.reader(name: name))
    }

    /// Leaves out the archived records whose rows are outside these ranges.
    package mutating func skip(outside ranges: [Int: ColumnRange]) async {
        guard let archive = log as? ArchivedLog, ranges.keys.contains(where: { $0 < schema.columns.count }) else {
            return
        }
        for (place, part) in parts.enumerated() where part.origins == nil {
            parts[place].skipped = await archive.offsets(
                part.offsets, of: TopicPartition(name, part.partition), outside: ranges, form: schema.form)
        }
    }

    /// Reads records from `offset` on. The result is empty if the log is busy.
    fileprivate func read(_ partition: Int, from offset: Int64, bytes: Int, _ columns: WantedColumns?)
        async throws(QueryError) -> FetchResult
    {
        func failure(_ reason: String) -> QueryError {
            Task.isCancelled
                ? .cancelled
                : QueryError(
                    code: .ioError, message: "the records of \"\(schema.id.label)\" cannot be read: \(reason)")
        }
        if let reader {
            do throws(ConnectorError) {
                return .batches(
                    try await reader.read(partition: partition, from: offset, bytesMax: bytes, dataflow: dataflow))
            } catch { throw failure(error.message) }
        }
        do throws(LogError) {
            return try await log.fetch(TopicPartition(name, partition), from: offset, bytesMax: bytes, columns)
        } catch {
            guard error.code == .busy else { throw failure(error.description) }
            return .batches([])
        }
    }
}

/// Decodes a part of a table's records into rows, one batch after the other. It accepts and refuses the same records as
/// the workers do. Call ``next()`` until ``isAtEnd`` is true.
final class RecordCursor {
    private let table: TableLog
    private let part: TableLog.Part
    private let decoder: SourceDecoder?
    private let generator: (any RowGenerator)?
    /// The offset of the next record.
    private var position: Int64
    /// The batches that were read but not decoded. `done` says how much of the first batch is already decoded.
    private var held: ArraySlice<RecordBatch> = []
    private var done: (records: Int, bytes: Int) = (0, 0)
    /// Records from the archive, as columns, in place of `held`. Below `rawBelow`, the original records are needed.
    private var parsed: ParsedRecords?
    private var rawBelow: Int64 = 0
    private lazy var columns: WantedColumns? =
        table.schema.isArchived ? WantedColumns(table.schema, form: table.schema.form, needs: decoder?.needs) : nil
    /// The first read is small, because the query may need little.
    private var readBytes: Int = 32 << 10
    private let readBytesMax: Int
    /// The append time of the first record, once that was read.
    private(set) var firstTime: Int64?
    /// The latest append time so far.
    private(set) var lastTime: Int64 = .min
    private var readsPlaces: Bool = false

    /// Called with the result of each decoded batch, including its dead letters.
    var judged: ((SourceBatch) -> Void)?

    /// Columns that are not `needed` may lack values.
    init(_ part: TableLog.Part, of table: TableLog, needed: Set<Int>?, readBytesMax: Int = 1 << 20) {
        (self.table, self.part, self.readBytesMax, position) = (table, part, readBytesMax, part.offsets.lowerBound)
        generator = table.origin.computed?.generator()
        decoder =
            generator != nil
            ? nil
            : SourceDecoder(
                schema: table.schema, partition: part.partition, origins: part.origins ?? Origins(), isAmended: true)
        decoder?.judgesLateness = part.origins != nil
        decoder?.needs = needed.map { needed in
            table.schema.sourceColumns.indices.map { needed.contains($0) ? .whole : .nothing }
        }
    }

    var isAtEnd: Bool { position >= part.offsets.upperBound }
    var byteCount: Int { held.reduce(parsed?.byteCount ?? 0) { $0 + $1.records.bytes.count } }

    /// The watermark as a worker would report it. It is held back for the records that amendments admit.
    var watermark: Int64? {
        decoder?.isLoaded(at: position) == true ? LoadWatermark.complete : decoder?.watermark(at: position)
    }

    /// Makes the rows look as the workers' do: they get their positions within their requests and, with
    /// `addingWatermarks`, the last column of ``OperatorKind/records(table:)``.
    func readAsWorkersDo(addingWatermarks: Bool) {
        readsPlaces = true
        decoder?.addsWatermarks = addingWatermarks
        if addingWatermarks { columns = nil }
    }

    /// The dead letters that no amendment has closed.
    func open(_ letters: Delta) -> Delta { decoder?.amendments?.counting(letters, at: 1) ?? letters }

    /// Decodes the next records, and returns their rows. Returns nil if this call yields none, which need not be the
    /// end.
    func next() async throws(QueryError) -> Delta? {
        guard !Task.isCancelled else { throw .cancelled }
        let most: Int = Int(min(Int64(Delta.rowsMax), part.offsets.upperBound - position))
        guard let decoder else {
            defer { position += Int64(most) }
            return generator?.rows(in: part.partition, from: position, count: most, for: [table.schema])[0]
        }
        if let parsed { return withoutLate(decode(most, of: parsed, with: decoder)) }
        guard let batch: RecordBatch = held.first else {
            if let range: Range<Int64> = part.skipped.overlapping(position..<position + 1).first {
                position = range.upperBound
                return nil
            }
            let found: FetchResult = try await table.read(
                part.partition, from: position, bytes: readBytes, position < rawBelow ? nil : columns)
            if case .batches(let batches) = found { held = batches[...] }
            if case .parsed(let records) = found { parsed = records }
            readBytes = min(4 * readBytes, readBytesMax)
            if held.isEmpty, parsed == nil {
                do { try await Task.sleep(for: .milliseconds(5)) } catch { throw .cancelled }
            }
            return nil
        }
        // There may be no records before the batch, and reading may begin inside it.
        guard position >= batch.firstOffset else {
            position = batch.firstOffset
            return nil
        }
        pass(min(Int(position - batch.firstOffset), batch.records.count) - done.records, of: batch)
        let inSchemaVersion = Int(table.schema.endOfSchemaVersion(at: position, in: part.partition) - position)
        let count: Int = min(most, inSchemaVersion, batch.records.count - done.records)
        let rows: Delta? = count > 0 ? decode(count, of: batch, with: decoder) : nil
        if count > 0, firstTime == nil { firstTime = batch.appendTime }
        lastTime = max(lastTime, batch.appendTime)
        pass(count, of: batch)
        position += Int64(count)
        if done.records == batch.records.count { (held, done) = (Array(held.dropFirst())[...], (0, 0)) }
        return withoutLate(rows)
    }

    private func decode(_ most: Int, of records: ParsedRecords, with decoder: SourceDecoder) -> Delta? {
        let end: Int64 = min(
            position + Int64(most), records.offsets.upperBound,
            table.schema.endOfSchemaVersion(at: position, in: part.partition))
        let made: ParsedRecords.Decoded = records.decode(position..<end, with: decoder)
        (firstTime, position) = (firstTime ?? records.appendTime(from: position), made.end)
        if position > records.offsets.lowerBound {
            lastTime = max(lastTime, records.appendTime(from: position - 1) ?? .min)
        }
        if position < end || position == records.offsets.upperBound {
            (parsed, rawBelow) = (nil, records.offsets.upperBound)
        }
        for batch in made.batches { judged?(batch) }
        let parts: [Delta] = made.batches.map(\.rows).filter { $0.count > 0 }
        guard parts.count > 1 else { return parts.first }
        let hasWeights: Bool = parts.contains { $0.weights != nil }
        return Delta(
            columns: parts[0].columns.indices.map { place in Column.concatenating(parts.map { $0.columns[place] }) },
            weights: hasWeights ? .bigints(parts.flatMap { (0..<$0.count).map($0.weight) }) : nil,
            count: parts.reduce(0) { $0 + $1.count })
    }

    private func withoutLate(_ rows: Delta?) -> Delta? {
        guard let rows, rows.count > 0, !part.late.isEmpty else { return rows }
        return rows.columns[table.schema.columns.count + 1].withValues(as: Int64.self) { offsets in
            rows.kept { !part.late.contains(offsets[$0]) }
        }
    }

    private func pass(_ count: Int, of batch: RecordBatch) {
        for lengths in batch.records.lengths[done.records..<done.records + count] {
            done.bytes += Int(max(lengths.key, 0)) + Int(max(lengths.value, 0))
        }
        done.records += count
    }

    private func decode(_ count: Int, of batch: RecordBatch, with decoder: SourceDecoder) -> Delta? {
        batch.records.lengths.withUnsafeBytes { lengths in
            batch.records.bytes.withUnsafeBytes { bytes in
                guard let base: UnsafeRawPointer = bytes.baseAddress, let first: UnsafeRawPointer = lengths.baseAddress
                else { return nil }
                let made: SourceBatch = batch.records.places.withUnsafeBufferPointer { places in
                    decoder.decode(
                        RawRecords(
                            bytes: base + done.bytes, lengths: first + 8 * done.records,
                            places: readsPlaces && !places.isEmpty ? places.baseAddress.map { $0 + done.records } : nil,
                            count: count, firstOffset: position, appendTime: batch.appendTime))
                }
                judged?(made)
                return made.rows
            }
        }
    }
}
