internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// Copies the existing rows of one database table in chunks (ranges of keys), while change data capture goes on reading
/// the table's change stream. The difficulty is that a chunk's older version of a row must not overwrite a newer
/// version from the stream.
///
/// So each chunk is read in a database snapshot, and is appended once the stream has passed that snapshot, followed by
/// the changes that the snapshot has not seen. Each appended row is then the database's row at the stream's position.
/// Snapshots are taken in the order of the chunks, so each sees all that the previous snapshot has seen.
///
/// ``Capture`` drives the copy. A chunk may be *lent* to another node, which then reads and appends its rows (see
/// ``ChunkLease``).
final class TableCopy {
    private let fed: FedTable
    private let binding: TableBinding
    /// The columns by which the table is cut. Without any, it is one chunk.
    let order: [RemoteColumn]
    /// Collects the chunks if queries already use the table. nil if the chunks go straight into the log.
    let second: SecondCopy?
    private let isMySQL: Bool
    private let bytesMax: Int
    private var chunks: [Chunk] = []
    /// The transactions that a chunk may not have seen.
    private var recent: [(id: UInt32, end: UInt64, records: RecordSet)] = []
    private var recentBytes: Int = 0
    /// Whether ``recent`` has deletions, and whether it had deletions when chunks of other nodes were given up.
    private var (hasDeletions, hasLeftDeletions): (Bool, Bool) = (false, false)
    /// Whether ``recent`` lacks transactions, so that the next chunk must wait for them.
    private var hasForgotten: Bool = true
    private var (rowCount, rowsMax): (Int, Int)
    /// The last chunk's last key, if that is a whole number, and whether the chunk had nearly all numbers up to it.
    private var (lastNumber, isDense): (Int?, Bool) = (nil, false)
    private var notBefore: ContinuousClock.Instant = .now
    private var backoff: Backoff = Backoff(first: .milliseconds(200), most: .seconds(15))
    /// Why the last chunk could not be read.
    private(set) var failure: String?

    /// A chunk that turns out larger is read again with fewer rows.
    static let chunkBytesMax: Int = 64 << 20

    /// - Parameter bytesMax: the memory limit for the transactions that are remembered.
    init(_ binding: TableBinding, for fed: FedTable, rows: Int, bytesMax: Int, isMySQL: Bool, isSecond: Bool) {
        let schema: TableSchema = fed.schema
        second = isSecond ? SecondCopy() : nil
        (self.fed, self.binding) = (fed, binding)
        order =
            schema.primaryKey.isEmpty || binding.isNumbered(schema)
            ? [] : binding.table.key.compactMap { binding.table[$0] }
        (rowCount, rowsMax, self.bytesMax, self.isMySQL) = (rows, rows, bytesMax, isMySQL)
    }

    deinit { giveUp() }

    /// Whether a chunk of another node may have a row that the stream has deleted.
    var mayRevive: Bool { hasDeletions && chunks.contains { $0.lease != nil } || hasLeftDeletions }

    var chunkCount: Int { chunks.count }

    /// Whether its only chunk has waited for other transactions for a while.
    var isWaiting: Bool { chunks.first.map { $0.progress.cut == nil && .now > $0.begun + .seconds(1) } ?? false }

    var wantsChunk: Bool {
        guard second?.hasAllChunks != true else { return false }
        guard let last: Chunk = chunks.last else { return .now >= notBefore }
        guard let cut: ChunkBoundary = last.progress.cut else { return false }
        return cut.end != nil
    }

    /// Keeps a committed transaction's records, so that they can be appended again after a chunk that has not seen
    /// them.
    func remember(_ records: RecordSet, id: UInt32, end: UInt64) {
        guard second?.hasAllChunks != true, chunks.first?.progress.cut?.snapshot.sees(id, end) != true else { return }
        recent.append((id, end, records))
        recentBytes += records.bytes.count
        hasDeletions = hasDeletions || records.lengths.contains { $0.value < 0 }
        if recentBytes > bytesMax { giveUp() }
    }

    /// Handles a transaction that is too large to be remembered: the chunks that have not seen it are read again.
    func miss(id: UInt32, end: UInt64) {
        guard chunks.first?.progress.cut?.snapshot.sees(id, end) != true else { return }
        hasDeletions = true
        giveUp()
    }

    /// Begins to read the next chunk.
    ///
    /// - Parameter done: the last key that was appended.
    /// - Parameter only: see ``CaptureState/Copy/only``.
    func readChunk(
        after done: [String]?, only: [Int]?, with link: DatabaseLink, lease: ChunkLease?, findsSchemaMismatch: Bool
    ) {
        let request: Request = Request(
            fed: fed, binding: binding, lease: lease, order: order, after: chunks.last?.progress.cut?.end ?? done,
            rowCount: rowCount, isDense: isDense, awaitsWriters: exchange(&hasForgotten, with: false),
            bytesMax: order.isEmpty ? min(bytesMax, RecordSpool.memoryBytes) : Self.chunkBytesMax, isMySQL: isMySQL,
            findsSchemaMismatch: findsSchemaMismatch, only: only, isPlaced: !order.isEmpty && second == nil)
        let progress: Progress = Progress()
        let task: Task<Void, Never> = Task {
            do throws(ConnectorError) {
                let rows: Rows = try await link.run { session throws(ConnectorError) in
                    try await request.read(session, progress)
                }
                progress.finish(.success(rows))
            } catch {
                progress.finish(.failure(error))
            }
        }
        chunks.append(Chunk(progress: progress, task: task, link: link, lease: lease))
    }

    /// A chunk that is ready to be appended.
    struct Ready {
        let rows: Rows
        /// The changes from the stream that the chunk's rows may lack.
        let changes: [RecordSet]
        /// The chunk's last key, or nil for the table's last chunk.
        let end: [String]?
        let link: DatabaseLink
    }

    /// The next chunk, if it was read and the stream has passed it.
    func ready(at offset: UInt64) -> Ready? {
        guard let first: Chunk = chunks.first, let outcome: Result<Rows, ConnectorError> = first.progress.outcome else {
            return nil
        }
        switch outcome {
        case .failure(let error):
            giveUp()
            if first.progress.isTooLarge, !order.isEmpty, rowCount > 1 {
                rowCount = max(rowCount / 8, 1)
            } else {
                (failure, notBefore) = (error.message, .now + backoff.next())
            }
            return nil
        case .success(var rows):
            if rows.isLent {
                guard case .answered(let answer)? = first.lease?.stage else { return nil }
                guard answer.failure == nil else {
                    giveUp()
                    return nil
                }
                (rows.count, rows.offset) = (answer.rowCount, answer.offset)
                rows.refused = answer.refused ?? []
            }
            guard offset >= rows.offset, let cut: ChunkBoundary = first.progress.cut else { return nil }
            chunks.removeFirst().lease?.advance(to: .settled)
            recent.removeAll { cut.snapshot.sees($0.id, $0.end) }
            (recentBytes, failure) = (recent.reduce(0) { $0 + $1.records.bytes.count }, nil)
            hasDeletions = recent.contains { $0.records.lengths.contains { $0.value < 0 } }
            backoff.reset()
            if let end: Int = Self.number(cut.end, order), let start: Int = exchange(&lastNumber, with: end) {
                isDense = end - start <= rows.count + rows.count / 16
            }
            if !rows.isLent, rows.batch.bytes + rows.records.bytes.count < Self.chunkBytesMax / 8 {
                rowCount = min(rowCount * 2, rowsMax)
            }
            var changes: [RecordSet] = [RecordSet()]
            for transaction in recent {
                if changes[changes.count - 1].bytes.count > RecordSpool.chunkBytes { changes.append(RecordSet()) }
                changes[changes.count - 1].append(contentsOf: transaction.records)
            }
            return Ready(rows: rows, changes: changes, end: cut.end, link: first.link)
        }
    }

    /// Abandons all chunks that are being read. They are read again later.
    private func giveUp() {
        hasLeftDeletions = mayRevive
        for chunk in chunks {
            chunk.task.cancel()
            chunk.lease?.advance(to: .abandoned)
        }
        (chunks, recent, recentBytes, hasForgotten, hasDeletions) = ([], [], 0, true, false)
    }

    /// Returns the key as a number, or nil unless the key is a single integer that is far from overflowing.
    private static func number(_ key: [String]?, _ order: [RemoteColumn]) -> Int? {
        guard order.count == 1, order[0].family.hasSuffix("int") || order[0].family == "integer" else { return nil }
        return key.flatMap { Int($0[0].filter { $0 != "'" }) }.flatMap { $0.magnitude < 1 << 61 ? $0 : nil }
    }

    // MARK: Reading

    private struct Chunk {
        let progress: Progress
        let task: Task<Void, Never>
        let link: DatabaseLink
        let lease: ChunkLease?
        let begun: ContinuousClock.Instant = .now
    }

    private struct ChunkBoundary: Sendable {
        let snapshot: DatabaseSnapshot
        let end: [String]?
    }

    struct Rows: Sendable {
        /// The records of a chunk that is a part of the table, divided into their partitions.
        var batch: TaskBatch = TaskBatch()
        /// The records of a second copy, or of a table that is a single chunk. `spooled` has those on disk.
        var records: RecordSet = RecordSet()
        var spooled: [PackedRecords] = []
        /// Whether another node appends the records instead of this one.
        var isLent: Bool = false
        var count: Int = 0
        /// The offset that the stream must reach before the rows are appended.
        var offset: UInt64 = 0
        var schemaMismatch: SchemaMismatch?
        /// See ``RefusedKeys/hashes``.
        var refused: Set<UInt64> = []
    }

    /// What the reader of a chunk has found so far.
    private final class Progress: Sendable {
        private struct Found {
            var cut: ChunkBoundary?
            var outcome: Result<Rows, ConnectorError>?
            var isTooLarge: Bool = false
        }

        private let found: Mutex<Found> = Mutex(Found())

        var cut: ChunkBoundary? { found.withLock { $0.cut } }
        var outcome: Result<Rows, ConnectorError>? { found.withLock { $0.outcome } }
        var isTooLarge: Bool { found.withLock { $0.isTooLarge } }

        func set(_ cut: ChunkBoundary) { found.withLock { $0.cut = cut } }
        func noteTooLarge() { found.withLock { $0.isTooLarge = true } }
        func finish(_ outcome: Result<Rows, ConnectorError>) { found.withLock { $0.outcome = outcome } }
    }

    private struct Request: Sendable {
        let fed: FedTable
        let binding: TableBinding
        let lease: ChunkLease?
        let order: [RemoteColumn]
        let after: [String]?
        let rowCount: Int
        let isDense: Bool
        let awaitsWriters: Bool
        let bytesMax: Int
        let isMySQL: Bool
        let findsSchemaMismatch: Bool
        let only: [Int]?
        /// Whether the rows are sorted into their partitions at once.
        let isPlaced: Bool

        /// The chunk's last key. Where numbers have few gaps, the server need not count rows to find it.
        private func bound(_ session: any DatabaseSession) throws(ConnectorError) -> [String]? {
            let far: [String] =
                (isDense ? number(after, order) : nil).map { ["\(session.quoted(order[0].name)) >= \($0 + rowCount)"] }
                ?? []
            return try session.bound(
                of: binding.table, by: order, where: far.isEmpty ? session.range(order, after: after) : far,
                count: far.isEmpty ? rowCount : 1)
        }

        func read(_ session: any DatabaseSession, _ progress: Progress) async throws(ConnectorError) -> Rows {
            let rows = RowEncoder(binding, for: fed.schema, isMySQL: isMySQL)
            let table: RemoteTable = binding.table
            let fields: [TableBinding.Field] = rows.fields
            if awaitsWriters { try await session.awaitWriters(of: table) }
            let snapshot: DatabaseSnapshot = try await session.beginSnapshot(of: table, isExact: !rows.hasKey)
            if isPlaced { rows.keys = ChunkKeys(fields, of: fed.schema) }
            let end: [String]? = order.isEmpty ? nil : try bound(session)
            progress.set(ChunkBoundary(snapshot: snapshot, end: end))
            var conditions: [String] = session.range(order, after: after, upTo: end)
            if let only {
                let tests: [String] = table.columns.filter { only.contains($0.id) }.map {
                    session.quoted($0.name) + " IS NOT NULL"
                }
                conditions.append("(\((tests + ["false"]).joined(separator: " OR ")))")
            }
            // The last chunk is never lent, so the table has all its rows only when they are all correct.
            if let lease, end != nil {
                try session.query("COMMIT")
                lease.advance(
                    to: .cut(
                        ChunkLease.Order(
                            ticket: .random(in: 1 ... .max), server: lease.server, schema: fed.schema, binding: binding,
                            conditions: conditions)))
                return Rows(isLent: true)
            }
            var found: Rows = Rows()
            var failure: ConnectorError = ConnectorError(
                "a row of \(table.fullName) has more than \(bytesMax >> 20) MiB")
            let spool: RecordSpool = RecordSpool()
            rows.makeRoom = { rows in
                guard order.isEmpty else { return false }
                if findsSchemaMismatch, found.schemaMismatch == nil {
                    found.schemaMismatch = SchemaMismatch.first(in: rows, for: fed.schema)
                }
                do throws(ConnectorError) { found.spooled += try spool.keep(rows.take()) } catch {
                    failure = error
                    return false
                }
                return true
            }
            guard
                try session.read(session.select(fields, from: table, where: conditions), into: rows, bytesMax: bytesMax)
            else {
                progress.noteTooLarge()
                throw failure
            }
            (found.offset, found.count) = (
                try session.endSnapshot(), found.spooled.reduce(rows.mark.count) { $0 + $1.count }
            )
            if findsSchemaMismatch, found.schemaMismatch == nil {
                found.schemaMismatch = SchemaMismatch.first(in: rows, for: fed.schema)
            }
            if isPlaced {
                found.batch.add(chunk: rows, to: fed)
            } else if found.spooled.isEmpty {
                found.records = rows.take()
            } else {
                found.spooled += try spool.keep(rows.take())
            }
            found.refused = rows.refused.hashes
            return found
        }
    }
}
