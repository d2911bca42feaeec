import Glibc

/// Builds a new embedded log (the SQLite database that stores all records), as when a backup is restored. The caller
/// adds the ``LogChunk``s, which hold the rows of the original log, and then calls ``publish(_:)``. The file gets its
/// final name only then, so no node can start on a partial copy. The copy has the same identity as the original.
///
/// The extension at the end describes a fresh log whose partitions begin at given offsets. It serves to start a new log
/// from a snapshot.
package final class LogCopy {
    /// The prefix of the names of Dataprism's internal topics. Their old records are deleted while a node runs, but
    /// they are small, so a backup takes them all at one moment.
    static let ownPrefix = "_dataprism."

    package let directory: String
    private let connection: SQLiteConnection
    private var partial: String { directory + "/log.partial" }

    /// - Parameter directory: it must be missing or empty.
    /// - Throws: `storage` or `diskFull`.
    package init(in directory: String) throws(LogError) {
        self.directory = directory
        try EmbeddedLog.makeDirectory(directory)
        try Self.checkEmpty(directory)
        // SQLite would make the file readable for others.
        let path = directory + "/log.partial"
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw Self.failure("making \(path)") }
        close(descriptor)
        connection = try SQLiteConnection(path: path, isReader: false)
        // Nobody reads the copy before it is complete, and it is then synced as a whole. So it needs no journal.
        for setting in [
            "page_size = \(EmbeddedLog.pageBytes)", SQLiteConnection.shrinking, "journal_mode = OFF",
            "synchronous = OFF",
        ] {
            try connection.execute("PRAGMA \(setting)")
        }
        try connection.execute("BEGIN")
        for statement in Schema.statements { try connection.execute(statement) }
        try connection.execute("PRAGMA user_version = \(EmbeddedLog.formatVersion)")
    }

    deinit { unlink(partial) }

    package func add(_ chunk: LogChunk) throws(LogError) {
        try chunk.forEachRow { table, values throws(LogError) in
            let marks = Array(repeating: "?", count: values.count).joined(separator: ", ")
            switch table {
            case .head: try connection.execute("PRAGMA application_id = \(values[0].integer)")
            case .batches:
                try connection.run(
                    """
                    INSERT OR REPLACE INTO batches (topic, partition, first, count, append_time, content, size)
                    VALUES (\(marks), length(?6))
                    """, values)
            case .sequence:
                // This keeps the ids of deleted topics from being used again.
                try connection.run("DELETE FROM sqlite_sequence WHERE name = ?", [values[0]])
                try connection.run("INSERT INTO sqlite_sequence VALUES (?, ?)", values)
            case .topics, .partitions, .writers, .answers:
                try connection.run("INSERT OR REPLACE INTO \(table) VALUES (\(marks))", values)
            }
        }
    }

    /// Completes the copy as the log was at the moment of `cut`, and gives the file its final name. All chunks that
    /// `cut` needs must have been added.
    package func publish(_ cut: LogImage) throws(LogError) {
        try add(cut.head)
        // Records that a retention has deleted must not stay in free pages.
        try connection.execute("PRAGMA secure_delete = ON")
        try connection.execute(
            """
            DELETE FROM batches WHERE NOT EXISTS (
                SELECT 1 FROM partitions p WHERE p.topic = batches.topic AND p.partition = batches.partition
                    AND batches.first >= p.earliest AND batches.first < p.next)
            """)
        try connection.run(
            "DELETE FROM answers WHERE id < ? OR topic NOT IN (SELECT id FROM topics)",
            [.integer(cut.spans.first(where: \.isAnswers)?.first ?? 0)])
        try connection.execute("COMMIT")
        connection.close()
        let file = try DurableFile<LogError>(partial, .written) { failure in
            switch failure.step {
            case .open, .write, .sync: Self.failure("syncing \(failure.path)", code: failure.code)
            case .rename: Self.failure("renaming \(failure.path)", code: failure.code)
            case .openFolder, .syncFolder: LogError(.storage, "cannot sync \(failure.path): \(failure.reason)")
            }
        }
        try file.publish(as: directory + "/log.sqlite")
    }

    private static func failure(_ attempt: String, code: Int32 = errno) -> LogError {
        let kind: LogError.Code = code == ENOSPC || code == EDQUOT ? .diskFull : .storage
        return LogError(kind, "\(attempt): \(String(cString: strerror(code)))")
    }

    private static func checkEmpty(_ directory: String) throws(LogError) {
        guard let folder = opendir(directory) else { throw failure("cannot read the folder \(directory)") }
        defer { closedir(folder) }
        while let entry = readdir(folder) {
            let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            guard [".", "..", "lost+found"].contains(name) else {
                throw LogError(
                    .storage, "\(directory) is not empty (\(name)); move it away, or choose another directory")
            }
        }
    }
}

extension LogImage {
    /// Makes the image of a new log whose partitions begin at `offsets`. The epochs of its writers continue from
    /// `writers`.
    ///
    /// - Parameter records: the records of some of Dataprism's own topics, and their append time.
    package init(
        beginningAt offsets: [TopicPartition: Int64], with records: [TopicPartition: ([[UInt8]], Int64)],
        writers: [String: Int64]
    ) throws(LogError) {
        var head = LogChunk()
        head.add(.head, [.integer(.random(in: 1...Int64(Int32.max))), .integer(0), .integer(0)])
        let topics = Dictionary(grouping: offsets.keys, by: \.topic).sorted { $0.key < $1.key }
        for (id, (name, partitions)) in zip(Int64(1)..., topics) {
            let count = (partitions.map(\.partition).max() ?? 0) + 1
            try TopicConfiguration(partitions: count).check(name)
            head.add(.topics, [.integer(id), .text(name), .integer(Int64(count)), .null, .null])
            for partition in (0..<count).map({ TopicPartition(name, $0) }) {
                var place = BatchCodec.Location(
                    topic: id, partition: Int64(partition.partition), firstOffset: offsets[partition] ?? 0, count: 0,
                    appendTime: 0)
                let (values, time): ([[UInt8]], Int64) = records[partition] ?? ([], 0)
                let first: Int64 = place.firstOffset
                for value in values {
                    place.firstOffset += place.count
                    var set = RecordSet()
                    set.append(value: value)
                    (place.count, place.appendTime) = (1, time)
                    var content = BatchCodec.encode(set)
                    BatchCodec.seal(&content, place)
                    head.add(LogScan.Batch(place: place, content: content))
                }
                let row = [id, place.partition, first, place.firstOffset + place.count, place.appendTime]
                head.add(.partitions, row.map(SQLiteValue.integer))
            }
        }
        for (id, number) in writers { head.add(.writers, [.text(id), .integer(number)]) }
        try self.init(head: head)
    }
}
