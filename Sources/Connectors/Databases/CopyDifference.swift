internal import Actors
internal import CXXHash
internal import Dataflow
internal import Log
internal import Reading

/// When a database source has missed changes, it reads the whole table again, which is called a *copy*. Appending that
/// copy would write every row to Dataprism's log a second time. This type compares the copy with the log, and computes
/// only the records that make a table with a key equal to the copy. ``SecondCopy`` uses it.
///
/// A record of the copy is left out only if its key's last record in the log has the same bytes, and gives the same
/// values. The values may differ where the table converts the records of former columns. A row in doubt is appended
/// again, which changes nothing. Rows whose records the log no longer has are removed by a *sweep*, a marker that
/// deletes all rows below an offset, and come again from the copy.
struct CopyDifference: Sendable {
    /// The deletions, and then the new and the changed rows.
    var records: [PackedRecords]
    /// For each partition, the offset below which the comparison has not looked. nil if no row may be removed.
    var sweptBelow: [Int64]?

    init(of copy: [PackedRecords], from table: FedTable, removes: Bool, _ task: SourceTask) async throws(ConnectorError)
    {
        let ends: [Int64] = try await task.ends(of: table)
        let starts: [Int64] = try await task.beginnings(of: table)
        var comparison = CopyComparison(table, task, offsets: zip(starts, ends).map { min($0, $1)..<$1 }, copy: copy)
        // With `newest_by`, a key's last record need not be its current row. And until the end offsets of a schema
        // version are known, the values of its records are unknown. In both cases the whole copy is appended.
        var isComparable: Bool =
            table.schema.options["newest_by"] == nil
            && table.schema.lineage?.schemaVersions.contains { $0.ends == nil } != true
        if isComparable { isComparable = try await comparison.run() }
        let spool = RecordSpool()
        var deletions: [PackedRecords]? = []
        if isComparable, removes { deletions = try await comparison.deletions(in: spool) }
        if isComparable, let deletions {
            records = deletions + (try comparison.changedRecords(in: spool))
            sweptBelow = removes ? starts : nil
        } else {
            records = copy
            sweptBelow = removes ? ends : nil
        }
    }
}

/// Compares the records of a copy with the rows that a range of the log leaves.
private struct CopyComparison {
    private let table: FedTable
    /// The table as queries see it. While a change of the pipeline is being deployed, `table` also has the columns that
    /// only the table's other version has.
    private let serving: TableSchema
    private let task: SourceTask
    /// The range of offsets that is compared in each partition.
    private let offsets: [Range<Int64>]
    private let copy: [PackedRecords]
    /// For each record of each chunk of the copy, whether the table has that row already.
    private var isUnchanged: [[Bool]]
    /// For each partition, the offsets of the rows that the new copy no longer has.
    private var goneRows: [[Int64]]

    init(_ table: FedTable, _ task: SourceTask, offsets: [Range<Int64>], copy: [PackedRecords]) {
        self.table = table
        var own: TableSchema = table.schema
        own.columns = Array(own.columns.prefix(own.use?.servingCount ?? .max))
        serving = own
        self.task = task
        self.offsets = offsets
        self.copy = copy
        isUnchanged = copy.map { Array(repeating: false, count: $0.count) }
        goneRows = offsets.map { _ in [] }
    }

    /// Compares the copy with the log. Returns false if the log has deleted some of the records meanwhile.
    mutating func run() async throws(ConnectorError) -> Bool {
        let count: Int = offsets.reduce(0) { $0 + $1.count }
        let logged = KeySteps(keysMax: count)
        let copied = KeySteps(keysMax: count)
        for (partition, range) in offsets.enumerated() {
            let decoder: SourceDecoder = decoder(partition: partition, isOfLog: true)
            let isRead: Bool = try await read(partition, range) { (batch) throws(ConnectorError) in
                try logged.add(steps(in: batch, decoder, part: partition))
                return true
            }
            guard isRead else { return false }
        }
        let decoder: SourceDecoder = decoder(partition: 0, isOfLog: false)
        for (index, chunk) in copy.enumerated() {
            let batch = RecordBatch(firstOffset: 0, appendTime: WallClock.microseconds, records: try Self.unpack(chunk))
            try copied.add(steps(in: batch, decoder, part: index))
        }
        for share in 0..<logged.shareCount { try compare(share: share, of: logged, with: copied) }
        return true
    }

    private mutating func compare(share: Int, of logged: KeySteps, with copied: KeySteps) throws(ConnectorError) {
        var rows: [UInt128: (last: KeySteps.Step, isInCopy: Bool)] = [:]
        try logged.forEach(inShare: share) { step in
            switch step.kind {
            case .put, .uncertainPut: rows[step.key] = (step, false)
            case .delete: rows[step.key] = nil
            case .sweep: rows = rows.filter { $0.value.last.part != step.part || $0.value.last.offset >= step.offset }
            }
        }
        let ignoresUpdates: Bool = table.schema.takesInsertsOnly
        var unchanged: [[Bool]] = exchange(&isUnchanged, with: [])
        try copied.forEach(inShare: share) { step in
            switch step.kind {
            case .put, .uncertainPut:
                guard let last: KeySteps.Step = rows[step.key]?.last else { break }
                unchanged[Int(step.part)][Int(step.offset)] =
                    ignoresUpdates || step.kind == .put && last.kind == .put && step.hash == last.hash
                rows[step.key] = (step, true)
            case .delete: rows[step.key] = nil
            case .sweep: rows = [:]
            }
        }
        isUnchanged = unchanged
        for (last, isInCopy) in rows.values where !isInCopy { goneRows[Int(last.part)].append(last.offset) }
    }

    /// A deletion for each row that the copy lacks. nil if records were deleted meanwhile.
    func deletions(in spool: RecordSpool) async throws(ConnectorError) -> [PackedRecords]? {
        let schema: TableSchema = table.schema
        var chunks: [PackedRecords] = []
        var records = RecordSet()
        for (partition, gone) in goneRows.enumerated() {
            guard let first: Int64 = gone.min(), let last: Int64 = gone.max() else { continue }
            let wanted = Set(gone)
            let decoder: SourceDecoder = decoder(partition: partition, isOfLog: true)
            let isRead: Bool = try await read(partition, first..<last + 1) { (batch) throws(ConnectorError) in
                guard let rows: Delta = decoder.decode(batch)?.rows, rows.count > 0 else { return true }
                let write: (Int, inout [UInt8]) -> Void = schema.logForm.recordWriter(
                    of: schema, schema.primaryKey, schema.primaryKey.map { rows.columns[$0] })
                for (row, offset) in offsets(of: rows, from: decoder).enumerated() where wanted.contains(offset) {
                    var key: [UInt8] = []
                    write(row, &key)
                    records.append(key: key, value: nil)
                }
                if records.bytes.count >= RecordSpool.chunkBytes {
                    chunks += try spool.keep(exchange(&records, with: RecordSet()))
                }
                return true
            }
            guard isRead else { return nil }
        }
        return chunks + (try spool.keep(records))
    }

    /// The copy without the rows that the table has already.
    func changedRecords(in spool: RecordSpool) throws(ConnectorError) -> [PackedRecords] {
        var chunks: [PackedRecords] = []
        for (chunk, unchanged) in zip(copy, isUnchanged) where unchanged.contains(false) {
            let parts: [UInt16] = unchanged.map { $0 ? 1 : 0 }
            chunks += try spool.keep(try Self.unpack(chunk).split(by: parts, into: 2, placesFrom: nil)[0])
        }
        return chunks
    }

    // MARK: Reading

    /// - Parameter isOfLog: whether the decoder reads records from the log, so that the table's former versions count.
    private func decoder(partition: Int, isOfLog: Bool) -> SourceDecoder {
        let schema: TableSchema = isOfLog ? serving : table.schema.present
        return SourceDecoder(schema: schema.withoutLateness, partition: partition, isAmended: isOfLog)
    }

    private static func unpack(_ chunk: PackedRecords) throws(ConnectorError) -> RecordSet {
        guard !Task.isCancelled else { throw .cancelled }
        do throws(LogError) { return try chunk.unpacked() } catch { throw ConnectorError(error.message) }
    }

    /// Returns false if `body` does, or if the log no longer has these records.
    private func read(_ partition: Int, _ range: Range<Int64>, _ body: (RecordBatch) throws(ConnectorError) -> Bool)
        async throws(ConnectorError) -> Bool
    {
        var offset: Int64 = range.lowerBound
        while offset < range.upperBound {
            guard !Task.isCancelled else { throw .cancelled }
            guard let batches: [RecordBatch] = try await task.read(table, partition: partition, from: offset),
                let end: Int64 = batches.last?.end, end > offset
            else { return false }
            let next: Int64 = min(end, range.upperBound, serving.endOfSchemaVersion(at: offset, in: partition))
            for case let batch? in batches.map({ $0.slice(offset..<next) }) {
                guard try body(batch) else { return false }
            }
            offset = next
        }
        return true
    }

    private func offsets(of rows: Delta, from decoder: SourceDecoder) -> [Int64] {
        rows.columns[decoder.schema.columns.count + 1].withValues(as: Int64.self) { Array($0.prefix(rows.count)) }
    }

    /// What each record that the table accepts does to the table.
    private func steps(in batch: RecordBatch, _ decoder: SourceDecoder, part: Int) -> [KeySteps.Step] {
        guard let decoded: SourceBatch = decoder.decode(batch) else { return [] }
        var ofBytes: [UInt64] = []
        batch.records.forEachRecord { _, value in ofBytes.append(XXH3_64bits(value?.baseAddress, value?.count ?? 0)) }
        var steps: [KeySteps.Step] = []
        for rows in decoded.parts ?? [decoded.rows] where rows.count > 0 {
            if let end: Int64 = UpsertWeight.swept(by: rows.weight(at: 0)) {
                steps.append(KeySteps.Step(key: 0, hash: 0, offset: end, part: Int32(part), kind: .sweep))
                continue
            }
            let keys: [UInt128] = Self.hashes(of: table.schema.primaryKey, in: rows, by: .sql)
            let values: [UInt128] = Self.hashes(of: Array(serving.columns.indices), in: rows, by: .exact)
            for (row, offset) in offsets(of: rows, from: decoder).enumerated() {
                let weight: Int64 = rows.weight(at: row)
                let hash: UInt64 = ofBytes[Int(offset - batch.firstOffset)] ^ UInt64(truncatingIfNeeded: values[row])
                // What another version reads in the log's records is not known here.
                let hasOtherValues: Bool = (serving.columns.count..<decoder.schema.columns.count).contains {
                    !rows.columns[$0].isNull(row)
                }
                let kind: KeySteps.Step.Kind =
                    weight < 0 ? .delete : weight == 1 && !hasOtherValues ? .put : .uncertainPut
                steps.append(KeySteps.Step(key: keys[row], hash: hash, offset: offset, part: Int32(part), kind: kind))
            }
        }
        return steps
    }

    /// For each row, a hash of its values in these columns.
    private static func hashes(of places: [Int], in rows: Delta, by equality: KeyEncoder.Equality) -> [UInt128] {
        let columns: [Column] = places.map { rows.columns[$0] }
        let encoder = KeyEncoder(types: columns.map(\.type), equality: equality)
        let encoded: EncodedKeys = encoder.encode(columns, count: rows.count)
        defer { withExtendedLifetime((encoder, encoded)) {} }
        return (0..<rows.count).map { row in
            let hash: XXH128_hash_t = XXH3_128bits(
                encoded.bytes + encoded.offsets[row], encoded.offsets[row + 1] - encoded.offsets[row])
            return UInt128(hash.high64) << 64 | UInt128(hash.low64)
        }
    }
}
