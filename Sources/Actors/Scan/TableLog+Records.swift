package import Dataflow

// Reads the rows of particular records from a table's log, given their offsets. This is needed when a user corrects a
// table, by cancelling bad records or admitting refused ones, and the rows of just these records must be known. Offsets
// that lie close together are read in one pass.

extension TableLog {
    /// Ranges with fewer records than this between them are read in one pass.
    private static let gapMin: Int64 = 4096

    /// Calls `body` with the rows of the `wanted` records, in the ``TableSchema/sourceColumns``. The schema must admit
    /// these records. A record that cannot be decoded gives no row.
    package func forEachRow(at wanted: OffsetSet, _ body: (Delta) throws(QueryError) -> Void) async throws(QueryError) {
        for (partition, ranges) in wanted.ranges.sorted(by: { $0.key < $1.key }) {
            var spans: [Range<Int64>] = []
            for range in ranges {
                let isNear: Bool = spans.last.map { range.lowerBound - $0.upperBound < Self.gapMin } == true
                spans.append((isNear ? spans.removeLast() : range).lowerBound..<range.upperBound)
            }
            for span in spans {
                let cursor: RecordCursor = RecordCursor(
                    Part(partition: partition, offsets: span, origins: nil), of: self, needed: nil)
                while !cursor.isAtEnd {
                    guard let rows: Delta = try await cursor.next(), rows.count > 0 else { continue }
                    let found: Delta = rows.columns[schema.columns.count + 1].withValues(as: Int64.self) { offsets in
                        rows.kept { wanted.contains(offsets[$0], in: partition) }
                    }
                    if found.count > 0 { try body(found) }
                }
            }
        }
        await reader?.close()
    }
}
