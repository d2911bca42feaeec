import Glibc

/// Reads a whole embedded log for a backup, a check or a repair, while other processes use the log. It reads in short
/// steps, because one long read would keep SQLite's write-ahead log from starting over.
///
/// The scan sees the log as it was when the scan began: records never change, and new records come after the ends that
/// the scan has noted.
final class LogScan {
    struct Partition {
        var topic: Int64
        var name: TopicPartition
        var earliest: Int64
        var end: Int64
    }

    /// A row of `batches`.
    struct Batch {
        var place: BatchCodec.Location
        var content: [UInt8]
    }

    /// How many bytes one step reads.
    private static let stepBytes = 8 << 20
    private static let stepRows = 4096
    private static let busyMilliseconds = 10_000

    private let directory: String
    let connection: SQLiteConnection

    /// - Throws: `storage` if there is no log, `formatUnknown` or `corrupt`.
    init(directory: String) throws(LogError) {
        self.directory = directory
        let path = directory + "/log.sqlite"
        guard access(path, F_OK) == 0 else { throw LogError(.storage, "no log found in \(directory)") }
        connection = try SQLiteConnection(path: path, isReader: true)
        connection.setBusyTimeout(milliseconds: Self.busyMilliseconds)
        var version: Int64 = 0
        try connection.run("PRAGMA user_version") { row throws(LogError) in version = row.integer(0) }
        // Either the file was cut off, or everything was in a write-ahead log that is now missing.
        guard version != 0 else { throw LogError(.corrupt, "\(path) is empty; all its records are missing") }
        guard (1...EmbeddedLog.rawVersion).contains(version) else {
            throw LogError(
                .formatUnknown,
                "\(path) has format \(version); this build reads formats up to \(EmbeddedLog.rawVersion)")
        }
    }

    /// Checks that all acknowledged commits are there.
    ///
    /// - Throws: `corrupt` if some are missing.
    func checkEnd() throws(LogError) {
        // A backup has no such file.
        let locksPath = directory + "/locks"
        guard access(locksPath, F_OK) == 0 else { return }
        let locks = try LogLocks(path: locksPath)
        // While other processes use the log, its end moves. They checked the earlier part.
        if locks.tryLock(.open) {
            defer { locks.unlock(.open) }
            if case .damaged(let byte, let commits) = try WriteAheadLogFile.check(directory + "/log.sqlite-wal") {
                throw LogError(
                    .corrupt,
                    "log.sqlite-wal is damaged at byte \(byte): \(commits) acknowledged commits cannot be read")
            }
        }
        let synced = locks.syncedCommit
        var stored: Int64 = 0
        try connection.run(CommitNumber.read) { row throws(LogError) in stored = row.integer(0) }
        guard stored >= synced else {
            throw LogError(.corrupt, "the last \(synced - stored) acknowledged commits are missing")
        }
    }

    /// All partitions, in order of their topics' names. Call this within a transaction.
    func partitions() throws(LogError) -> [Partition] {
        var partitions: [Partition] = []
        try connection.run(
            """
            SELECT t.id, t.name, p.partition, p.earliest, p.next FROM topics t JOIN partitions p ON p.topic = t.id
            ORDER BY t.name, p.partition
            """
        ) { row throws(LogError) in
            partitions.append(
                Partition(
                    topic: row.integer(0), name: TopicPartition(row.text(1), Int(row.integer(2))),
                    earliest: row.integer(3), end: row.integer(4)))
        }
        return partitions
    }

    /// Passes on batches in order, until the step is full. They begin at or after `offset` and before the partition's
    /// end. Returns false once there are no more. Call this within a transaction.
    func step(
        _ partition: Partition, from offset: Int64, _ body: (Batch) throws(LogError) -> Void
    ) throws(LogError) -> Bool {
        var (bytes, rows) = (0, 0)
        var isFull = false
        try connection.runWhile(
            """
            SELECT first, count, append_time, content FROM batches
            WHERE topic = ? AND partition = ? AND first >= ? AND first < ? ORDER BY first
            """,
            [
                .integer(partition.topic), .integer(Int64(partition.name.partition)), .integer(offset),
                .integer(partition.end),
            ]
        ) { row throws(LogError) in
            let batch: Batch = try batch(row, topic: partition.topic, partition: Int64(partition.name.partition))
            bytes += batch.content.count
            rows += 1
            try body(batch)
            isFull = bytes >= Self.stepBytes || rows >= Self.stepRows
            return !isFull
        }
        return isFull
    }

    /// Makes a batch of a row with the columns `first, count, append_time, content`. A ``RawBatch`` is returned in its
    /// compressed form.
    func batch(_ row: borrowing SQLiteRow, topic: Int64, partition: Int64) throws(LogError) -> Batch {
        let place = BatchCodec.Location(
            topic: topic, partition: partition, firstOffset: row.integer(0), count: row.integer(1),
            appendTime: row.integer(2))
        let folded: [UInt8]? = try row.withBlob(3) { RawBatch($0, place) }?.folded(beside: connection.path)
        return Batch(place: place, content: folded ?? row.withBlob(3) { Array($0) })
    }

    /// Where the partition begins now. If the topic is gone, this is its end. Call this within a transaction.
    func earliest(_ partition: Partition) throws(LogError) -> Int64 {
        var earliest = partition.end
        try connection.run(
            "SELECT earliest FROM partitions WHERE topic = ? AND partition = ?",
            [.integer(partition.topic), .integer(Int64(partition.name.partition))]
        ) { row throws(LogError) in earliest = row.integer(0) }
        return earliest
    }
}

extension LogScan.Batch {
    /// Whether the content is what was written here.
    var isIntact: Bool { content.withUnsafeBytes { BatchCodec.decode($0, place) } != nil }

    var end: Int64 { place.firstOffset + place.count }
}
