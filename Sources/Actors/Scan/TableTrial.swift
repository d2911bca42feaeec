package import Dataflow
internal import Reading

/// What a table makes of records, found without running it.
package struct TableTrial: Sendable {
    package private(set) var read: Int64 = 0
    package private(set) var refused: Int64 = 0
    /// How many records set a row, delete one, or truncate the table.
    package private(set) var changes: Int64 = 0
    /// By partition, the offsets that were read.
    package private(set) var ranges: [Int: Range<Int64>] = [:]
    /// By partition, a bit for each refused record. A word is found by the offset divided by 64.
    private var refusedBits: [Int: [Int64: UInt64]] = [:]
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
            ranges[part.partition] = part.offsets
            var batches: [SourceBatch] = []
            cursor.judged = { batches.append($0) }
            while !cursor.isAtEnd {
                _ = try await cursor.next()
                while let batch: SourceBatch = batches.popLast() {
                    (read, refused) = (read + Int64(batch.read), refused + Int64(batch.dead.count))
                    changes += Int64(batch.parts?.reduce(0) { $0 + $1.count } ?? batch.rows.count)
                    noteRefused(batch.dead, in: part.partition)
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

    private mutating func noteRefused(_ letters: Delta, in partition: Int) {
        for row in 0..<letters.count {
            guard case .bigint(let offset) = letters.columns[1].datum(at: row) else { continue }
            refusedBits[partition, default: [:]][offset / 64, default: 0] |= 1 << UInt64(offset % 64)
        }
    }

    package func isRefused(_ offset: Int64, in partition: Int) -> Bool {
        (refusedBits[partition]?[offset / 64] ?? 0) & (1 << UInt64(offset % 64)) != 0
    }
}
