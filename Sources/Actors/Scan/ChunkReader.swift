internal import Dataflow

/// Reads one range (*chunk*) of a table's records as rows, for a ``TableScan``. A table without a key stores no rows,
/// so every query over it would have to decode its records from the log again. To spare that, the rows come from the
/// ``ColumnCache`` if it has all needed columns. Otherwise they are decoded from the log, and then offered to the
/// cache.
final class ChunkReader {
    let part: TableLog.Part
    private let memory: MemoryBudget
    private let key: ColumnCache.Key
    private let needed: Set<Int>
    private let began: Int
    /// Decodes the records from the log. nil if the rows come from `cached`.
    private let cursor: RecordCursor?
    private let cached: ColumnCache.Chunk?
    /// How many rows of `cached` were looked at.
    private var position: Int = 0
    private var unread: [UnreadColumn] = []
    /// The columns that the cache will get. nil if it gets nothing.
    private var made: ColumnCache.Chunk?

    /// Chunks larger than this are not cached.
    private static let madeBytesMax: Int = 32 << 20

    /// - Parameter began: the result of ``ColumnCache/beginScan()``. nil if the scan does not use the cache.
    init(
        _ part: TableLog.Part, of table: TableLog, needed: Set<Int>?, memory: MemoryBudget,
        began: Int?
    ) {
        let types: [DataType] = table.schema.sourceColumns.map(\.type)
        (self.part, self.memory, self.needed, self.began) = (part, memory, needed ?? Set(types.indices), began ?? 0)
        key = ColumnCache.Key(source: table.node, partition: part.partition, offsets: part.offsets)
        let isKept: Bool = began != nil && table.origin.isStored && part.offsets.count >= Delta.rowsMax
        cached = isKept ? memory.columns.chunk(key, columns: self.needed) : nil
        let lacking: Set<Int>? = cached?.lacks(self.needed)
        guard lacking?.isEmpty != true else {
            (cursor, unread) = (nil, types.map { UnreadColumn($0) })
            return
        }
        cursor = RecordCursor(part, of: table, needed: needed)
        if isKept { made = ColumnCache.Chunk(lacking ?? [], of: types) }
    }

    var isAtEnd: Bool { cursor?.isAtEnd ?? (position == cached?.count) }
    var byteCount: Int { (cursor?.byteCount ?? 0) + (made?.byteCount ?? 0) }
    /// The append time of the first record, if that was read.
    var firstTime: Int64? { cursor?.firstTime }

    /// The rows of the next records, or those of them that pass the prefilter.
    func next(_ prefilter: () -> RowPrefilter) async throws(QueryError) -> Delta? {
        guard let cursor else {
            guard !Task.isCancelled else { throw .cancelled }
            let places: Range<Int> = position..<min(position + Delta.rowsMax, cached?.count ?? 0)
            position = places.upperBound
            return cached?.rows(places, needed: needed, prefilter(), unread: &unread)
        }
        let rows: Delta? = try await cursor.next()
        if let rows, rows.count > 0 { made?.append(rows) }
        if made?.byteCount ?? 0 > Self.madeBytesMax { made = nil }
        if cursor.isAtEnd, let whole: ColumnCache.Chunk = made.take(), memory.keep(whole, for: key, scanBegan: began) {
            Task { [weak cache = memory.columns] in
                repeat {
                    do { try await Task.sleep(for: .seconds(60)) } catch { return }
                } while cache?.sweep() == true
            }
        }
        return rows
    }
}
