package import Dataflow
internal import Reading

/// What a table makes of records, found without running it.
package struct TableTrial: Sendable {
    package private(set) var read: Int64 = 0
    package private(set) var refused: Int64 = 0
    /// Why the first few were refused. They all differ.
    package private(set) var reasons: [String] = []
    package private(set) var time: Duration = .zero

    private static let reasonsMax: Int = 3

    package init() {}

    /// Judges the records of the table's parts.
    @concurrent package init(of table: TableLog) async throws(QueryError) {
        let (began, message): (ContinuousClock.Instant, Int) = (
            .now, TableSchema.deadLetterColumns.firstIndex { $0.name == "message" } ?? 0
        )
        for part in table.parts {
            let cursor: RecordCursor = RecordCursor(part, of: table, needed: [])
            var batches: [SourceBatch] = []
            cursor.judged = { batches.append($0) }
            while !cursor.isAtEnd {
                _ = try await cursor.next()
                while let batch: SourceBatch = batches.popLast() {
                    (read, refused) = (read + Int64(batch.read), refused + Int64(batch.dead.count))
                    for row in 0..<batch.dead.count where reasons.count < Self.reasonsMax {
                        let reason: String = TextFormat.string(batch.dead.columns[message].datum(at: row))
                        if !reasons.contains(reason) { reasons.append(reason) }
                    }
                }
            }
        }
        await table.reader?.close()
        time = .now - began
    }
}
