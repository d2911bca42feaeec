package import Dataflow
internal import Reading

/// A dry run of a table's definition over records that are already in the log. Before a user deploys a changed
/// definition, such as a stricter column type, it predicts how many records the table would accept and refuse, and why.
/// It installs nothing.
package struct TableTrial: Sendable {
    package private(set) var read: Int64 = 0
    package private(set) var refused: Int64 = 0
    /// How many records set a row, delete one, or truncate the table.
    package private(set) var changes: Int64 = 0
    /// The offsets that were read in each partition.
    package private(set) var ranges: [Int: Range<Int64>] = [:]
    /// How many accepted records a later one with the same key replaces or deletes. They are only found on request.
    package private(set) var replaced: Int64 = 0
    /// By partition, a bit for each refused or replaced record. A word is found by the offset divided by 64.
    private var lostBits: [Int: [Int64: UInt64]] = [:]
    /// The first few distinct reasons for which records were refused.
    package private(set) var reasons: [String] = []
    package private(set) var time: Duration = .zero

    private static let reasonsMax: Int = 3

    package init() {}

    /// Judges the records of the table's parts.
    ///
    /// - Parameter findsReplaced: whether it also finds the ``replaced`` records. That takes memory for each key.
    @concurrent package init(of table: TableLog, findsReplaced: Bool = false) async throws(QueryError) {
        let (began, message): (ContinuousClock.Instant, Int) = (
            .now, TableSchema.deadLetterColumns.firstIndex { $0.name == "message" } ?? 0
        )
        let key: [Int] = findsReplaced ? table.schema.primaryKey : []
        let offsetColumn: Int = table.schema.columns.count + 1
        let encoder: KeyEncoder? =
            key.isEmpty ? nil : KeyEncoder(types: key.map { table.schema.columns[$0].type }, equality: .sql)
        // By the hash of its key, the last record of each row.
        var newest: [UInt64: (partition: Int, offset: Int64)] = [:]
        for part in table.parts {
            let cursor = RecordCursor(
                part, of: table, needed: Set(key.isEmpty ? [] : key + [offsetColumn]))
            ranges[part.partition] = part.offsets
            var batches: [SourceBatch] = []
            cursor.judged = { batches.append($0) }
            while !cursor.isAtEnd {
                if let rows: Delta = try await cursor.next(), let encoder {
                    let keys: EncodedKeys = encoder.encode(key.map { rows.columns[$0] }, count: rows.count)
                    for row in 0..<rows.count {
                        guard case .bigint(let offset) = rows.columns[offsetColumn].datum(at: row),
                            let earlier = newest.updateValue((part.partition, offset), forKey: keys.hash(at: row))
                        else { continue }
                        replaced += 1
                        noteLost(earlier.offset, in: earlier.partition)
                    }
                }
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
            noteLost(offset, in: partition)
        }
    }

    private mutating func noteLost(_ offset: Int64, in partition: Int) {
        lostBits[partition, default: [:]][offset / 64, default: 0] |= 1 << UInt64(offset % 64)
    }

    /// Whether a record is refused, or is among the ``replaced`` ones.
    package func isLost(_ offset: Int64, in partition: Int) -> Bool {
        (lostBits[partition]?[offset / 64] ?? 0) & (1 << UInt64(offset % 64)) != 0
    }
}
