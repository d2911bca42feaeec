internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// The chunks of one table that are being read, while the stream goes on.
///
/// A chunk is appended once the stream has passed its snapshot, together with the changes that the snapshot has not
/// seen. So each row that is appended is the database's row at the stream's position. Snapshots are taken in the order
/// of the chunks, so each sees all that the one before has seen.
final class TableCopy {
    private let fed: FedTable
    private let table: RemoteTable
    private let fields: [TableBinding.Field]
    /// The columns by which the table is cut. Without any, it is one chunk.
    let order: [RemoteColumn]
    private let isMySQL: Bool
    private let bytesMax: Int
    private var chunks: [Chunk] = []
    /// The transactions that a chunk may not have seen.
    private var recent: [(id: UInt32, end: UInt64, records: RecordSet)] = []
    private var recentBytes: Int = 0
    /// Whether ``recent`` lacks transactions, so that the next chunk must wait for them.
    private var hasForgotten: Bool = true
    private var (rowCount, rowsMax): (Int, Int)
    private var notBefore: ContinuousClock.Instant = .now
    private var backoff: Backoff = Backoff(first: .milliseconds(200), most: .seconds(15))
    /// Why the last chunk could not be read.
    private(set) var failure: String?

    /// A chunk that turns out larger is read again with fewer rows.
    private static let chunkBytesMax: Int = 64 << 20

    /// - Parameter bytesMax: of a table that is one chunk, and of the transactions that are remembered.
    init(_ binding: TableBinding, for fed: FedTable, rows: Int, bytesMax: Int, isMySQL: Bool) {
        let schema: TableSchema = fed.schema
        self.fed = fed
        (table, fields) = (binding.table, binding.fields(of: schema))
        order = schema.primaryKey.isEmpty ? [] : binding.table.key.compactMap { binding.table[$0] }
        (rowCount, rowsMax, self.bytesMax, self.isMySQL) = (rows, rows, bytesMax, isMySQL)
    }

    deinit { for chunk in chunks { chunk.task.cancel() } }

    var chunkCount: Int { chunks.count }

    /// Whether its only chunk has waited for other transactions for a while.
    var isWaiting: Bool { chunks.first.map { $0.progress.cut == nil && .now > $0.begun + .seconds(1) } ?? false }

    var wantsChunk: Bool {
        guard let last: Chunk = chunks.last else { return .now >= notBefore }
        guard let cut: Cut = last.progress.cut else { return false }
        return cut.end != nil
    }

    func remember(_ records: RecordSet, id: UInt32, end: UInt64) {
        guard chunks.first?.progress.cut?.snapshot.sees(id, end) != true else { return }
        recent.append((id, end, records))
        recentBytes += records.bytes.count
        if recentBytes > bytesMax { giveUp() }
    }

    /// Begins to read the next chunk.
    ///
    /// - Parameter done: the last key that was appended.
    func readChunk(after done: [String]?, with link: DatabaseLink) {
        let request: Request = Request(
            fed: fed, table: table, fields: fields, order: order, after: chunks.last?.progress.cut?.end ?? done,
            rowCount: rowCount, awaitsWriters: exchange(&hasForgotten, with: false),
            bytesMax: order.isEmpty ? bytesMax : Self.chunkBytesMax, isMySQL: isMySQL)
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
        chunks.append(Chunk(progress: progress, task: task, link: link))
    }

    /// A chunk that can be appended.
    struct Ready {
        /// Its rows, and then the changes that they lack.
        let batch: TaskBatch
        let rowCount: Int
        /// Its last key. nil for the last chunk.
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
        case .success(let rows):
            guard offset >= rows.offset, let cut: Cut = first.progress.cut else { return nil }
            chunks.removeFirst()
            recent.removeAll { cut.snapshot.sees($0.id, $0.end) }
            let changes: RecordSet = RecordSet(joining: recent.map(\.records))
            (recentBytes, failure) = (changes.bytes.count, nil)
            backoff.reset()
            if rows.batch.bytes < Self.chunkBytesMax / 8 { rowCount = min(rowCount * 2, rowsMax) }
            var batch: TaskBatch = rows.batch
            batch.add(changes, to: fed)
            return Ready(batch: batch, rowCount: rows.count, end: cut.end, link: first.link)
        }
    }

    private func giveUp() {
        for chunk in chunks { chunk.task.cancel() }
        (chunks, recent, recentBytes, hasForgotten) = ([], [], 0, true)
    }

    // MARK: Reading

    private struct Chunk {
        let progress: Progress
        let task: Task<Void, Never>
        let link: DatabaseLink
        let begun: ContinuousClock.Instant = .now
    }

    private struct Cut: Sendable {
        let snapshot: DatabaseSnapshot
        let end: [String]?
    }

    private struct Rows: Sendable {
        let batch: TaskBatch
        let count: Int
        /// The stream must reach it first.
        let offset: UInt64
    }

    /// What the reader of a chunk has found so far.
    private final class Progress: Sendable {
        private struct Found {
            var cut: Cut?
            var outcome: Result<Rows, ConnectorError>?
            var isTooLarge: Bool = false
        }

        private let found: Mutex<Found> = Mutex(Found())

        var cut: Cut? { found.withLock { $0.cut } }
        var outcome: Result<Rows, ConnectorError>? { found.withLock { $0.outcome } }
        var isTooLarge: Bool { found.withLock { $0.isTooLarge } }

        func set(_ cut: Cut) { found.withLock { $0.cut = cut } }
        func noteTooLarge() { found.withLock { $0.isTooLarge = true } }
        func finish(_ outcome: Result<Rows, ConnectorError>) { found.withLock { $0.outcome = outcome } }
    }

    private struct Request: Sendable {
        let fed: FedTable
        let table: RemoteTable
        let fields: [TableBinding.Field]
        let order: [RemoteColumn]
        let after: [String]?
        let rowCount: Int
        let awaitsWriters: Bool
        let bytesMax: Int
        let isMySQL: Bool

        func read(_ session: any DatabaseSession, _ progress: Progress) async throws(ConnectorError) -> Rows {
            if awaitsWriters { try await session.awaitWriters(of: table) }
            let rows: RowEncoder = RowEncoder(fields, isMySQL: isMySQL)
            let snapshot: DatabaseSnapshot = try await session.beginSnapshot(of: table, isExact: !rows.hasKey)
            let end: [String]? =
                order.isEmpty
                ? nil
                : try session.bound(of: table, by: order, where: session.range(order, after: after), count: rowCount)
            progress.set(Cut(snapshot: snapshot, end: end))
            let select: String = session.select(
                fields, from: table, where: session.range(order, after: after, upTo: end))
            guard try session.read(select, into: rows, bytesMax: bytesMax) else {
                progress.noteTooLarge()
                throw ConnectorError(
                    "\(table.fullName) has more than \(bytesMax >> 20) MiB of rows, and without a key it is copied as a "
                        + "whole: give it a primary key, or raise the connection's option transaction_memory")
            }
            let (offset, count): (UInt64, Int) = (try session.endSnapshot(), rows.mark.count)
            var batch: TaskBatch = TaskBatch()
            batch.place(rows.take(), in: fed)
            return Rows(batch: batch, count: count, offset: offset)
        }
    }
}
