/// The SQLite tables of the embedded log, Dataprism's store of records on one machine, and the SQL that reads and
/// changes them. ``EmbeddedLog`` calls these functions on its threads, always within a transaction.
/// ``AppendTransaction``, further down, carries out an append.
///
/// As in Kafka, `topics` are divided into `partitions`, whose records are numbered by offset and stored in `batches`.
/// `writers` has an *epoch* for each writer's id, a counter that rises when the id is opened again, so that the older
/// writer is refused. `answers` has the responses to appends with an idempotency key, for clients that repeat an
/// append.
enum Schema {
    static let statements = [
        """
        CREATE TABLE topics (
            id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT NOT NULL UNIQUE, partitions INTEGER NOT NULL,
            retention_age INTEGER, retention_bytes INTEGER)
        """,
        """
        CREATE TABLE partitions (
            topic INTEGER NOT NULL, partition INTEGER NOT NULL, earliest INTEGER NOT NULL, next INTEGER NOT NULL,
            append_time INTEGER NOT NULL, PRIMARY KEY (topic, partition)) WITHOUT ROWID
        """,
        """
        CREATE TABLE batches (
            id INTEGER PRIMARY KEY, topic INTEGER NOT NULL, partition INTEGER NOT NULL, first INTEGER NOT NULL,
            count INTEGER NOT NULL, append_time INTEGER NOT NULL, size INTEGER NOT NULL, content BLOB NOT NULL)
        """,
        // This index has everything needed to find a batch, so only the wanted blobs are read.
        "CREATE UNIQUE INDEX batches_by_offset ON batches (topic, partition, first, count, append_time, size)",
        "CREATE TABLE writers (id TEXT PRIMARY KEY, epoch INTEGER NOT NULL) WITHOUT ROWID",
        """
        CREATE TABLE answers (
            id INTEGER PRIMARY KEY AUTOINCREMENT, topic INTEGER NOT NULL, key TEXT NOT NULL, body_hash INTEGER NOT NULL,
            answer BLOB NOT NULL, time INTEGER NOT NULL, UNIQUE (topic, key))
        """,
    ]

    struct Topic {
        var id: Int64
        var configuration: TopicConfiguration
    }

    static func topic(_ name: String, _ connection: SQLiteConnection) throws(LogError) -> Topic? {
        var topic: Topic?
        try connection.run(
            "SELECT id, partitions, retention_age, retention_bytes FROM topics WHERE name = ?", [.text(name)]
        ) {
            row throws(LogError) in
            topic = Topic(
                id: row.integer(0),
                configuration: TopicConfiguration(
                    partitions: Int(row.integer(1)), retentionAge: row.isNull(2) ? nil : row.integer(2),
                    retentionBytes: row.isNull(3) ? nil : row.integer(3)))
        }
        return topic
    }

    static func known(_ name: String, _ connection: SQLiteConnection) throws(LogError) -> Topic {
        guard let topic = try topic(name, connection) else {
            throw LogError(.topicUnknown, "there is no topic \(name)")
        }
        return topic
    }

    static func known(_ partition: TopicPartition, _ connection: SQLiteConnection) throws(LogError) -> Topic {
        let topic = try known(partition.topic, connection)
        guard partition.partition >= 0, partition.partition < topic.configuration.partitions else {
            throw LogError(
                .partitionUnknown,
                "topic \(partition.topic) has partitions 0 to \(topic.configuration.partitions - 1), not \(partition.partition)"
            )
        }
        return topic
    }

    static func insert(_ name: String, _ configuration: TopicConfiguration, _ connection: SQLiteConnection)
        throws(LogError)
    {
        try connection.run(
            "INSERT INTO topics (name, partitions, retention_age, retention_bytes) VALUES (?, ?, ?, ?)",
            [
                .text(name), .integer(Int64(configuration.partitions)),
                configuration.retentionAge.map { .integer($0) } ?? .null,
                configuration.retentionBytes.map { .integer($0) } ?? .null,
            ])
        let topic = try known(name, connection)
        for partition in 0..<configuration.partitions {
            try connection.run(
                "INSERT INTO partitions VALUES (?, ?, 0, 0, 0)", [.integer(topic.id), .integer(Int64(partition))])
        }
    }

    /// Removes a topic and its partitions. Its batches and answers are left to ``deleteSome(_:_:)``.
    static func remove(_ topic: Int64, _ connection: SQLiteConnection) throws(LogError) {
        try connection.run("DELETE FROM partitions WHERE topic = ?", [.integer(topic)])
        try connection.run("DELETE FROM topics WHERE id = ?", [.integer(topic)])
    }

    /// The id of the row in `writers` that holds the highest epoch of all forgotten writers. New writers begin above
    /// that epoch.
    static let forgotten: String = ""

    static func epoch(of writer: String, _ connection: SQLiteConnection) throws(LogError) -> Int64? {
        var epoch: Int64?
        try connection.run("SELECT epoch FROM writers WHERE id = ?", [.text(writer)]) { row throws(LogError) in
            epoch = row.integer(0)
        }
        return epoch
    }

    static func topics(_ connection: SQLiteConnection) throws(LogError) -> [TopicDescription] {
        var topics: [TopicDescription] = []
        try connection.run("SELECT name, partitions, retention_age, retention_bytes FROM topics ORDER BY name") {
            row throws(LogError) in
            topics.append(
                TopicDescription(
                    name: row.text(0),
                    configuration: TopicConfiguration(
                        partitions: Int(row.integer(1)), retentionAge: row.isNull(2) ? nil : row.integer(2),
                        retentionBytes: row.isNull(3) ? nil : row.integer(3))))
        }
        return topics
    }

    static func bounds(_ partition: TopicPartition, _ connection: SQLiteConnection) throws(LogError) -> PartitionBounds
    {
        let topic = try known(partition, connection)
        var bounds = PartitionBounds(earliest: 0, end: 0)
        try connection.run(
            "SELECT earliest, next FROM partitions WHERE topic = ? AND partition = ?",
            [.integer(topic.id), .integer(Int64(partition.partition))]
        ) { row throws(LogError) in bounds = PartitionBounds(earliest: row.integer(0), end: row.integer(1)) }
        return bounds
    }

    static func read(
        _ partition: TopicPartition, from offset: Int64, bytesMax: Int, recent: RecentBatches,
        _ connection: SQLiteConnection
    ) throws(LogError) -> [RecordBatch] {
        let topic = try known(partition, connection)
        let bounds = try bounds(partition, connection)
        guard offset >= bounds.earliest, offset <= bounds.end else {
            throw LogError(
                .offsetOutOfRange, "\(partition) holds offsets \(bounds.earliest) to \(bounds.end), not \(offset)")
        }
        guard offset < bounds.end else { return [] }
        let key: [SQLiteValue] = [.integer(topic.id), .integer(Int64(partition.partition))]
        // The offset is in the last batch that does not begin after it.
        var start: Int64?
        try connection.run(
            "SELECT first FROM batches WHERE topic = ? AND partition = ? AND first <= ? ORDER BY first DESC LIMIT 1",
            key + [.integer(offset)]
        ) { row throws(LogError) in start = row.integer(0) }
        guard let start else { throw lost(partition, offset, before: bounds.end, connection) }
        var batches: [RecordBatch] = []
        var expected = start
        var bytes = 0
        try connection.runWhile(
            """
            SELECT first, count, append_time, id FROM batches
            WHERE topic = ? AND partition = ? AND first >= ? ORDER BY first
            """, key + [.integer(start)]
        ) { row throws(LogError) in
            let place = BatchCodec.Location(
                topic: topic.id, partition: Int64(partition.partition), firstOffset: row.integer(0),
                count: row.integer(1), appendTime: row.integer(2))
            guard place.firstOffset == expected else {
                throw lost(partition, expected, before: place.firstOffset, connection)
            }
            let isWanted: (Int) -> Bool = { [bytes, isFirst = batches.isEmpty] in isFirst || bytes + $0 <= bytesMax }
            var found: RecordSet? = recent.peek(partition, at: place)
            if let found, !isWanted(found.bytes.count + 8 * found.count) { return false }
            // A caller that asks for one byte wants only the batch's time. The batch then stays cached for its real
            // reader.
            if bytesMax > 1 { recent.remove(partition, at: place.firstOffset) }
            if found == nil { found = try stored(row.integer(3), place, of: partition, if: isWanted, connection) }
            guard let records: RecordSet = found else { return false }
            bytes += records.bytes.count + 8 * records.count
            expected += place.count
            batches.append(RecordBatch(firstOffset: place.firstOffset, appendTime: place.appendTime, records: records))
            return bytes < bytesMax
        }
        guard expected > offset else { throw lost(partition, expected, before: bounds.end, connection) }
        return batches
    }

    /// Decodes the records of a row. Returns nil if `isWanted` refuses their size.
    private static func stored(
        _ id: Int64, _ place: BatchCodec.Location, of partition: TopicPartition, if isWanted: (Int) -> Bool,
        _ connection: SQLiteConnection
    ) throws(LogError) -> RecordSet? {
        var (records, isTooLarge): (RecordSet?, Bool) = (nil, false)
        try connection.run("SELECT content FROM batches WHERE id = ?", [.integer(id)]) { row throws(LogError) in
            isTooLarge = !isWanted(row.withBlob(0) { BatchCodec.contentBytes($0) })
            guard !isTooLarge else { return }
            records = row.withBlob(0) { BatchCodec.decode($0, place) }
        }
        guard records != nil || isTooLarge else {
            throw EmbeddedLog.loss(
                "\(partition): offsets \(place.firstOffset) to \(place.firstOffset + place.count - 1) are damaged",
                connection.path)
        }
        return records
    }

    private static func lost(
        _ partition: TopicPartition, _ offset: Int64, before end: Int64, _ connection: SQLiteConnection
    ) -> LogError {
        EmbeddedLog.loss("\(partition): offsets \(offset) to \(end - 1) are missing", connection.path)
    }

    static func replace(_ place: BatchCodec.Location, by content: [UInt8], _ connection: SQLiteConnection)
        throws(LogError)
    {
        try connection.run(
            "UPDATE batches SET size = ?, content = ? WHERE topic = ? AND partition = ? AND first = ? AND count = ?",
            [
                .integer(Int64(content.count)), .blob(content), .integer(place.topic), .integer(place.partition),
                .integer(place.firstOffset), .integer(place.count),
            ])
    }

    static func insert(_ place: BatchCodec.Location, _ content: [UInt8], _ connection: SQLiteConnection)
        throws(LogError)
    {
        try connection.run(
            "INSERT INTO batches (topic, partition, first, count, append_time, size, content) VALUES (?, ?, ?, ?, ?, ?, ?)",
            [
                .integer(place.topic), .integer(place.partition), .integer(place.firstOffset), .integer(place.count),
                .integer(place.appendTime), .integer(Int64(content.count)), .blob(content),
            ])
    }

    static func offset(_ partition: TopicPartition, atOrAfter time: Int64, _ connection: SQLiteConnection)
        throws(LogError) -> Int64
    {
        let topic = try known(partition, connection)
        let bounds = try bounds(partition, connection)
        let key: [SQLiteValue] = [.integer(topic.id), .integer(Int64(partition.partition))]
        // Append times never decrease. So a binary search over the batches finds the offset.
        var (low, high) = (bounds.earliest, bounds.end)
        while low < high {
            let middle = low + (high - low) / 2
            var batch: (first: Int64, count: Int64, time: Int64)?
            try connection.run(
                """
                SELECT first, count, append_time FROM batches
                WHERE topic = ? AND partition = ? AND first <= ? ORDER BY first DESC LIMIT 1
                """, key + [.integer(middle)]
            ) { row throws(LogError) in batch = (row.integer(0), row.integer(1), row.integer(2)) }
            guard let batch else { throw LogError(.corrupt, "\(partition): no batch holds offset \(middle)") }
            if batch.time < time { low = batch.first + batch.count } else { high = batch.first }
        }
        return low
    }

    /// Deletes the first batches that end at or below `offset`, at most ``deletesMax``. Returns whether there may be
    /// more.
    static func trimSome(_ topic: Int64, _ partition: Int, below offset: Int64, _ connection: SQLiteConnection)
        throws(LogError) -> Bool
    {
        let key: [SQLiteValue] = [.integer(topic), .integer(Int64(partition))]
        let deleted = try deleteFirst(key, below: offset, connection)
        guard deleted > 0 else { return false }
        try connection.run(
            """
            UPDATE partitions SET earliest = coalesce(
                (SELECT min(first) FROM batches b WHERE b.topic = partitions.topic AND b.partition = partitions.partition), next)
            WHERE topic = ? AND partition = ?
            """, key)
        return deleted == deletesMax
    }

    /// Deletes the first batches of the partition `key` in the same way, but does not change its row. Returns how many.
    static func deleteFirst(_ key: [SQLiteValue], below offset: Int64, _ connection: SQLiteConnection)
        throws(LogError) -> Int64
    {
        let before = connection.changes
        try connection.run(
            """
            DELETE FROM batches WHERE id IN (
                SELECT id FROM batches WHERE topic = ? AND partition = ? AND first < ? AND first + count <= ?
                ORDER BY first LIMIT \(deletesMax))
            """, key + [.integer(offset), .integer(offset)])
        return connection.changes - before
    }

    /// How many batches one transaction deletes, so that it stays short.
    static let deletesMax = 64

    /// Deletes batches of a deleted topic. Returns whether there may be more.
    static func deleteSome(_ topic: Int64, _ connection: SQLiteConnection) throws(LogError) -> Bool {
        let before = connection.changes
        try connection.run(
            "DELETE FROM batches WHERE id IN (SELECT id FROM batches WHERE topic = ? LIMIT \(deletesMax))",
            [.integer(topic)])
        try connection.run(
            "DELETE FROM answers WHERE id IN (SELECT id FROM answers WHERE topic = ? LIMIT \(deletesMax))",
            [.integer(topic)])
        return connection.changes > before
    }

    /// The ids of deleted topics that still have batches or answers.
    static func orphans(_ connection: SQLiteConnection) throws(LogError) -> [Int64] {
        var orphans: Set<Int64> = []
        for table in ["batches", "answers"] {
            // This reads one index entry for each topic.
            try connection.run(
                """
                WITH RECURSIVE found (topic) AS (
                    SELECT min(topic) FROM \(table)
                    UNION ALL SELECT (SELECT min(topic) FROM \(table) WHERE topic > found.topic) FROM found WHERE found.topic IS NOT NULL)
                SELECT topic FROM found WHERE topic IS NOT NULL AND topic NOT IN (SELECT id FROM topics)
                """
            ) { row throws(LogError) in orphans.insert(row.integer(0)) }
        }
        return orphans.sorted()
    }

    static func answer(_ topic: Int64, _ key: String, now: Int64, _ connection: SQLiteConnection)
        throws(LogError) -> IdempotentAnswer?
    {
        var answer: IdempotentAnswer?
        try connection.run(
            "SELECT body_hash, answer, time FROM answers WHERE topic = ? AND key = ?",
            [.integer(topic), .text(key)]
        ) { row throws(LogError) in
            answer = IdempotentAnswer(
                bodyHash: UInt64(bitPattern: row.integer(0)), answer: row.withBlob(1) { Array($0) })
            answer?.isOld = row.integer(2) < now - EmbeddedLog.answerMicroseconds
        }
        return answer
    }
}

/// Carries out one append within a commit: it checks the writer's epoch and the idempotency key, and inserts the
/// batches.
struct AppendTransaction {
    let connection: SQLiteConnection
    let now: Int64

    func run(
        _ blobs: [(append: PartitionAppend, blob: UnsealedBlob)], _ idempotency: Idempotency?, _ writer: String,
        _ epoch: Int64
    ) throws(LogError) -> (result: AppendResult, places: [BatchCodec.Location]) {
        // A writer that was forgotten has no row.
        let newest: Int64 = try Schema.epoch(of: writer, connection) ?? epoch
        guard newest == epoch else {
            throw LogError(.fenced, "writer \(writer) of epoch \(epoch) was replaced by one of epoch \(newest)")
        }
        let topics = try findTopics(blobs, idempotency)
        if let idempotency, let topic = topics[idempotency.topic] {
            let answer = try Schema.answer(topic.id, idempotency.key, now: now, connection)
            if answer?.isFree(for: idempotency.bodyHash) == false {
                throw LogError(
                    .idempotencyConflict,
                    "the idempotency key \"\(idempotency.key)\" was used for an append to \(idempotency.topic) before")
            }
        }
        var appendTime = now
        for (append, _) in blobs {
            guard let topic = topics[append.partition.topic] else { continue }
            try connection.run(
                "SELECT append_time FROM partitions WHERE topic = ? AND partition = ?",
                [.integer(topic.id), .integer(Int64(append.partition.partition))]
            ) { row throws(LogError) in appendTime = max(appendTime, row.integer(0)) }
        }
        var places: [BatchCodec.Location] = []
        for (append, blob) in blobs {
            guard let topic = topics[append.partition.topic] else { continue }
            places.append(try insert(append, blob, topic, appendTime))
        }
        let result = AppendResult(firstOffsets: places.map(\.firstOffset), appendTime: appendTime)
        if let idempotency, let topic = topics[idempotency.topic] { try store(idempotency, topic.id, result) }
        return (result, places)
    }

    private func findTopics(
        _ blobs: [(append: PartitionAppend, blob: UnsealedBlob)], _ idempotency: Idempotency?
    ) throws(LogError) -> [String: Schema.Topic] {
        var topics: [String: Schema.Topic] = [:]
        for (append, _) in blobs { topics[append.partition.topic] = try Schema.known(append.partition, connection) }
        if let idempotency, topics[idempotency.topic] == nil {
            topics[idempotency.topic] = try Schema.known(idempotency.topic, connection)
        }
        return topics
    }

    /// Returns where the batch is. An append without records uses no offset and no row.
    private func insert(_ append: PartitionAppend, _ blob: UnsealedBlob, _ topic: Schema.Topic, _ time: Int64)
        throws(LogError) -> BatchCodec.Location
    {
        let key: [SQLiteValue] = [.integer(topic.id), .integer(Int64(append.partition.partition))]
        var (earliest, first): (Int64, Int64) = (0, 0)
        try connection.run("SELECT earliest, next FROM partitions WHERE topic = ? AND partition = ?", key) {
            row throws(LogError) in (earliest, first) = (row.integer(0), row.integer(1))
        }
        let count = Int64(append.count)
        let place = BatchCodec.Location(
            topic: topic.id, partition: Int64(append.partition.partition), firstOffset: first, count: count,
            appendTime: time)
        guard count > 0 else { return place }
        // Packed records may be more than memory holds, so each set is fetched only now.
        let blob: UnsealedBlob = if let packed = append.packed { UnsealedBlob(try packed.blob()) } else { blob }
        try Schema.insert(place, blob.sealed(at: place), connection)
        let unneeded = min(append.neededFrom, first)
        if unneeded > earliest, try Schema.deleteFirst(key, below: unneeded, connection) > 0 {
            try connection.run("SELECT min(first) FROM batches WHERE topic = ? AND partition = ?", key) {
                row throws(LogError) in earliest = row.integer(0)
            }
        }
        try connection.run(
            "UPDATE partitions SET next = ?, append_time = ?, earliest = ? WHERE topic = ? AND partition = ?",
            [.integer(first + count), .integer(time), .integer(earliest)] + key)
        return place
    }

    private func store(_ idempotency: Idempotency, _ topic: Int64, _ result: AppendResult) throws(LogError) {
        try connection.run(
            "INSERT OR REPLACE INTO answers (topic, key, body_hash, answer, time) VALUES (?, ?, ?, ?, ?)",
            [
                .integer(topic), .text(idempotency.key), .integer(Int64(bitPattern: idempotency.bodyHash)),
                .blob(idempotency.answer(result)), .integer(now),
            ])
        // The ids ascend, so the oldest answers come first. This looks at a few of them, and deletes those that enough
        // newer ones follow.
        try connection.run(
            """
            DELETE FROM answers WHERE id IN (SELECT id FROM answers ORDER BY id LIMIT 16)
                AND id <= (SELECT max(id) FROM answers) - CASE WHEN time < ? THEN ? ELSE ? END
            """,
            [
                .integer(now - EmbeddedLog.answerMicroseconds), .integer(EmbeddedLog.answersMin),
                .integer(EmbeddedLog.answersMax),
            ])
    }
}
