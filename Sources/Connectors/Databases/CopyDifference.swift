internal import Actors
internal import CXXHash
internal import Dataflow
internal import Log
internal import Reading

/// The records that make a table with a key equal to a new copy of it.
///
/// A record of the copy is left out only if it has the very bytes of its key's last record in the log. So whatever is not
/// certain is appended again, which changes no row. Rows whose records the log no longer has are removed by a sweep, and come
/// again from the copy.
struct CopyDifference: Sendable {
    /// The deletions, and then the new and the changed rows.
    var records: [PackedRecords]
    /// For each partition, the offset below which the comparison has not looked. nil if no row may be removed.
    var sweptBelow: [Int64]?

    /// A pass compares about so many keys, which take some 100 bytes each.
    private static let keysPerPass: Int = 1_000_000
    /// Each pass reads all records. With more passes, appending the whole copy is cheaper.
    private static let passesMax: Int = 32

    /// - Parameter baseline: see ``CaptureBaseline/ends``.
    init(of copy: [PackedRecords], from table: FedTable, since baseline: [Int64], removes: Bool, _ task: SourceTask)
        async throws(ConnectorError)
    {
        let ends: [Int64] = try await task.ends(of: table)
        let starts: [Int64] = zip(baseline, try await task.beginnings(of: table)).map(max)
        let passes: Int = copy.reduce(0) { $0 + $1.count } / Self.keysPerPass + 1
        var comparison = CopyComparison(table, task, offsets: zip(starts, ends).map { min($0, $1)..<$1 }, copy: copy)
        // With `newest_by`, a key's last record need not be its row.
        var isComparable: Bool = passes <= Self.passesMax && table.schema.options["newest_by"] == nil
        for pass in 0..<passes where isComparable {
            isComparable = try await comparison.run(pass: pass, of: passes, keysMax: 2 * Self.keysPerPass)
        }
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

/// Compares the records of a copy with the rows that a range of the log leaves, for a share of the keys at a time.
private struct CopyComparison {
    private let table: FedTable
    private let task: SourceTask
    /// For each partition.
    private let offsets: [Range<Int64>]
    private let copy: [PackedRecords]
    /// For each record of each piece of the copy, whether the table has that row already.
    private var isUnchanged: [[Bool]]
    /// For each partition, the offsets of the rows that the copy lacks.
    private var goneRows: [[Int64]]

    /// A key's last record.
    private struct Row {
        /// Of the record's bytes. nil if the record does not have the whole row.
        var hash: UInt64?
        var offset: Int64
        var partition: Int32
        var isInCopy: Bool = false
    }

    /// What a record does to the table.
    private enum Step {
        case put(key: UInt128, hash: UInt64?)
        case delete(key: UInt128)
        case sweep(below: Int64)
    }

    init(_ table: FedTable, _ task: SourceTask, offsets: [Range<Int64>], copy: [PackedRecords]) {
        self.table = table
        self.task = task
        self.offsets = offsets
        self.copy = copy
        isUnchanged = copy.map { Array(repeating: false, count: $0.count) }
        goneRows = offsets.map { _ in [] }
    }

    /// Returns false if records were deleted meanwhile, or if the log has too many keys.
    mutating func run(pass: Int, of passes: Int, keysMax: Int) async throws(ConnectorError) -> Bool {
        func isOfPass(_ key: UInt128) -> Bool { UInt64(truncatingIfNeeded: key) % UInt64(passes) == UInt64(pass) }
        var rows: [UInt128: Row] = [:]
        for (partition, range) in offsets.enumerated() {
            let decoder: SourceDecoder = decoder(partition: partition, isAmended: true)
            let isRead: Bool = try await read(partition, range) { batch in
                forEachStep(in: batch, decoder) { offset, step in
                    switch step {
                    case .put(let key, let hash):
                        if isOfPass(key) { rows[key] = Row(hash: hash, offset: offset, partition: Int32(partition)) }
                    case .delete(let key): rows[key] = nil
                    case .sweep(let end):
                        rows = rows.filter { $0.value.partition != partition || $0.value.offset >= end }
                    }
                }
                return rows.count <= keysMax
            }
            guard isRead else { return false }
        }
        let decoder: SourceDecoder = decoder(partition: 0, isAmended: false)
        let ignoresUpdates: Bool = table.schema.takesInsertsOnly
        var unchanged: [[Bool]] = exchange(&isUnchanged, with: [])
        for (index, piece) in copy.enumerated() {
            let batch = RecordBatch(firstOffset: 0, appendTime: WallClock.microseconds, records: try Self.unpack(piece))
            forEachStep(in: batch, decoder) { number, step in
                switch step {
                case .put(let key, let hash):
                    guard let row: Row = rows[key] else { break }
                    unchanged[index][Int(number)] = ignoresUpdates || hash != nil && hash == row.hash
                    rows[key] = Row(hash: hash, offset: row.offset, partition: row.partition, isInCopy: true)
                case .delete(let key): rows[key] = nil
                case .sweep: rows = [:]
                }
            }
        }
        isUnchanged = unchanged
        for row in rows.values where !row.isInCopy { goneRows[Int(row.partition)].append(row.offset) }
        return true
    }

    /// A deletion for each row that the copy lacks. nil if records were deleted meanwhile.
    func deletions(in spool: RecordSpool) async throws(ConnectorError) -> [PackedRecords]? {
        let schema: TableSchema = table.schema
        var pieces: [PackedRecords] = []
        var records = RecordSet()
        for (partition, gone) in goneRows.enumerated() {
            guard let first: Int64 = gone.min(), let last: Int64 = gone.max() else { continue }
            let wanted = Set(gone)
            let decoder: SourceDecoder = decoder(partition: partition, isAmended: true)
            let isRead: Bool = try await read(partition, first..<last + 1) { (batch) throws(ConnectorError) in
                guard let rows: Delta = decoder.decode(batch)?.rows, rows.count > 0 else { return true }
                let write: (Int, inout [UInt8]) -> Void = schema.logForm.recordWriter(
                    of: schema, schema.primaryKey, schema.primaryKey.map { rows.columns[$0] })
                for (row, offset) in offsets(of: rows).enumerated() where wanted.contains(offset) {
                    var key: [UInt8] = []
                    write(row, &key)
                    records.append(key: key, value: nil)
                }
                if records.bytes.count >= RecordSpool.pieceBytes {
                    pieces += try spool.keep(exchange(&records, with: RecordSet()))
                }
                return true
            }
            guard isRead else { return nil }
        }
        return pieces + (try spool.keep(records))
    }

    /// The copy without the rows that the table has already.
    func changedRecords(in spool: RecordSpool) throws(ConnectorError) -> [PackedRecords] {
        var pieces: [PackedRecords] = []
        for (piece, unchanged) in zip(copy, isUnchanged) where unchanged.contains(false) {
            let parts: [UInt16] = unchanged.map { $0 ? 1 : 0 }
            pieces += try spool.keep(try Self.unpack(piece).split(by: parts, into: 2, placesFrom: nil)[0])
        }
        return pieces
    }

    // MARK: Reading

    /// It builds only the key, but refuses every record that the table refuses.
    private func decoder(partition: Int, isAmended: Bool) -> SourceDecoder {
        let schema: TableSchema = table.schema.present.withoutLateness
        let decoder = SourceDecoder(schema: schema, partition: partition, isAmended: isAmended)
        decoder.needs = schema.sourceColumns.indices.map { schema.primaryKey.contains($0) ? .whole : .nothing }
        return decoder
    }

    private static func unpack(_ piece: PackedRecords) throws(ConnectorError) -> RecordSet {
        guard !Task.isCancelled else { throw .cancelled }
        do throws(LogError) { return try piece.unpacked() } catch { throw ConnectorError(error.message) }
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
            for case let batch? in batches.map({ $0.slice(offset..<range.upperBound) }) {
                guard try body(batch) else { return false }
            }
            offset = end
        }
        return true
    }

    private func offsets(of rows: Delta) -> [Int64] {
        rows.columns[table.schema.columns.count + 1].withValues(as: Int64.self) { Array($0.prefix(rows.count)) }
    }

    /// Calls `body` for each record that the table accepts, with the record's offset.
    private func forEachStep(in batch: RecordBatch, _ decoder: SourceDecoder, _ body: (Int64, Step) -> Void) {
        guard let decoded: SourceBatch = decoder.decode(batch) else { return }
        var hashes: [UInt64?] = []
        batch.records.forEachRecord { _, value in hashes.append(value.map { XXH3_64bits($0.baseAddress, $0.count) }) }
        for rows in decoded.parts ?? [decoded.rows] where rows.count > 0 {
            let offsets: [Int64] = offsets(of: rows)
            if let end: Int64 = UpsertWeight.swept(by: rows.weight(at: 0)) {
                body(offsets[0], .sweep(below: end))
                continue
            }
            let columns: [Column] = table.schema.primaryKey.map { rows.columns[$0] }
            let keys: EncodedKeys = KeyEncoder(types: columns.map(\.type), equality: .sql).encode(
                columns, count: rows.count)
            for (row, offset) in offsets.enumerated() {
                let hash: XXH128_hash_t = XXH3_128bits(
                    keys.bytes + keys.offsets[row], keys.offsets[row + 1] - keys.offsets[row])
                let key = UInt128(hash.high64) << 64 | UInt128(hash.low64)
                let weight: Int64 = rows.weight(at: row)
                // Any other positive weight keeps values of the former row.
                let whole: UInt64? = weight == 1 ? hashes[Int(offset - batch.firstOffset)] : nil
                body(offset, weight < 0 ? .delete(key: key) : .put(key: key, hash: whole))
            }
            withExtendedLifetime(keys) {}
        }
    }
}
