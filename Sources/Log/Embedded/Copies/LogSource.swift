/// Reads an embedded log (the SQLite database that stores all records) for a backup or another copy, while nodes append
/// to the log and delete from it.
///
/// The caller copies in rounds. Each round begins with ``cut()``, which returns a ``LogImage``: the offsets that each
/// partition has at that moment. The caller then fetches the ranges of records (*spans*) that the copy still lacks with
/// ``take(from:of:)``. If records are deleted before they are copied, the next round's image no longer has them. So no
/// node has to wait for the copy, and each round is shorter than the last.
package final class LogSource {
    private let scan: LogScan

    /// The most rounds of one copy. A copy that needs more is too slow ever to catch up with the log.
    package static let roundsMax = 30
    private static let chunkBytes = 32 << 20
    private static let answersPerChunk: Int64 = 10_000

    /// - Throws: `storage` if there is no log, `formatUnknown`, or `corrupt` if acknowledged commits are missing.
    package init(directory: String) throws(LogError) {
        scan = try LogScan(directory: directory)
        try scan.checkEnd()
    }

    package func cut() throws(LogError) -> LogImage {
        var head = LogChunk()
        let connection = scan.connection
        try connection.reading { () throws(LogError) in
            try add(
                .head, to: &head,
                "SELECT ?, coalesce((SELECT min(id) FROM answers), 0), coalesce((SELECT max(id) + 1 FROM answers), 0)",
                [.integer(try EmbeddedLog.identity(connection))])
            try add(.topics, to: &head, "SELECT * FROM topics")
            try add(.partitions, to: &head, "SELECT * FROM partitions")
            try add(.writers, to: &head, "SELECT * FROM writers")
            try add(.sequence, to: &head, "SELECT * FROM sqlite_sequence")
            for partition in try scan.partitions() where partition.name.topic.hasPrefix(LogCopy.ownPrefix) {
                var next = partition.earliest
                while next < partition.end { try step(partition, &next, into: &head) }
            }
        }
        return try LogImage(head: head)
    }

    /// Whether a span that was copied earlier came from this log, judging by the fingerprint of its last row.
    package func matches(_ span: LogSpan) throws(LogError) -> Bool { try seal(of: span) == span.seal }

    /// Reads the first chunk of `rest`, a span of the image, and shortens `rest`. Returns nil if some of its records
    /// were deleted since the image was taken.
    package func take(from rest: inout LogSpan, of cut: LogImage) throws(LogError) -> (span: LogSpan, chunk: LogChunk)?
    {
        var span = rest
        var chunk = LogChunk()
        if span.isAnswers {
            span.end = min(rest.end, rest.first + Self.answersPerChunk)
            try add(
                .answers, to: &chunk, "SELECT * FROM answers WHERE id >= ? AND id < ? ORDER BY id",
                [.integer(span.first), .integer(span.end)])
        } else {
            let partition = LogScan.Partition(
                topic: span.topic, name: cut.partition(of: span), earliest: rest.first, end: rest.end)
            span.end = span.first
            while span.end < rest.end, chunk.bytes.count < Self.chunkBytes {
                let isThere = try scan.connection.reading { () throws(LogError) in
                    guard try scan.earliest(partition) <= span.end else { return false }
                    try step(partition, &span.end, into: &chunk)
                    return true
                }
                guard isThere else { return nil }
            }
        }
        span.seal = try seal(of: span) ?? 0
        rest.first = span.end
        return (span, chunk)
    }

    /// The checksum of the span's last batch, or the time of its last answer. nil if that row is gone.
    private func seal(of span: LogSpan) throws(LogError) -> Int64? {
        var seal: Int64?
        if span.isAnswers {
            try scan.connection.run(
                "SELECT time FROM answers WHERE id < ? ORDER BY id DESC LIMIT 1", [.integer(span.end)]
            ) { row throws(LogError) in seal = row.integer(0) }
            return seal
        }
        try scan.connection.run(
            """
            SELECT first, count, append_time, content FROM batches WHERE id = (
                SELECT id FROM batches WHERE topic = ? AND partition = ? AND first < ? ORDER BY first DESC LIMIT 1)
            """, [.integer(span.topic), .integer(span.partition), .integer(span.end)]
        ) { row throws(LogError) in
            let batch: LogScan.Batch = try scan.batch(row, topic: span.topic, partition: span.partition)
            if batch.end == span.end { seal = batch.content.dropFirst(2).prefix(8).reduce(0) { $0 << 8 | Int64($1) } }
        }
        return seal
    }

    /// Adds some of the partition's batches from `next` on.
    private func step(_ partition: LogScan.Partition, _ next: inout Int64, into chunk: inout LogChunk) throws(LogError)
    {
        let hasMore = try scan.step(partition, from: next) { batch throws(LogError) in
            guard batch.place.firstOffset == next, batch.isIntact else { throw Self.damage(partition.name, next) }
            chunk.add(batch)
            next = batch.end
        }
        guard hasMore || next == partition.end else { throw Self.damage(partition.name, next) }
    }

    private func add(
        _ table: LogChunk.Table, to chunk: inout LogChunk, _ query: String, _ values: [SQLiteValue] = []
    ) throws(LogError) {
        try scan.connection.run(query, values) { row throws(LogError) in
            var values: [SQLiteValue] = []
            for column in 0..<Int32(table.columns) { values.append(row.value(column)) }
            chunk.add(table, values)
        }
    }

    static func damage(_ partition: TopicPartition, _ offset: Int64) -> LogError {
        LogError(
            .corrupt,
            "\(partition): the records from offset \(offset) on are damaged; `dataprism verify --log` lists all damage")
    }
}
