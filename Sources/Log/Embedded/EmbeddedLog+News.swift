/// Finds the partitions that have got records, at the cost of the new batches.
///
/// SQLite gives a new row an id above all that exist. So as long as a batch exists, all later ones have higher ids. A mark
/// names several batches, because some of Dataprism's own records are deleted by the next append.
extension EmbeddedLog {
    private static let markedBatches: Int = 8

    package func ends(since mark: AppendMark) async throws(LogError) -> (
        ends: [TopicPartition: Int64]?, mark: AppendMark
    ) {
        try await query { connection throws(LogError) -> (ends: [TopicPartition: Int64]?, mark: AppendMark) in
            var next = AppendMark()
            try connection.run(
                "SELECT id, topic, partition, first FROM batches ORDER BY id DESC LIMIT \(Self.markedBatches)"
            ) { row throws(LogError) in
                next.batches.append([row.integer(0), row.integer(1), row.integer(2), row.integer(3)])
            }
            for batch in mark.batches {
                var exists: Bool = false
                try connection.run(
                    "SELECT 1 FROM batches WHERE id = ? AND topic = ? AND partition = ? AND first = ?",
                    batch.map { .integer($0) }
                ) { _ throws(LogError) in exists = true }
                if exists { return (try Self.ends(after: batch[0], connection), next) }
            }
            return (nil, next)
        }
    }

    private static func ends(after id: Int64, _ connection: SQLiteConnection) throws(LogError) -> [TopicPartition:
        Int64]
    {
        var ends: [TopicPartition: Int64] = [:]
        try connection.run(
            """
            SELECT t.name, p.partition, p.next FROM batches b NOT INDEXED
            CROSS JOIN partitions p ON p.topic = b.topic AND p.partition = b.partition
            CROSS JOIN topics t ON t.id = b.topic WHERE b.id > ?
            """, [.integer(id)]
        ) { row throws(LogError) in ends[TopicPartition(row.text(0), Int(row.integer(1)))] = row.integer(2) }
        return ends
    }
}
