/// Over time, the embedded log (the SQLite database that stores all records) collects *leftovers*: topics and
/// registered writers that nobody needs any more. Dataprism's clean-up decides which these are. This file gives it the
/// means to list, measure and delete them, and to shrink the database file so that the space returns to the file
/// system.
extension EmbeddedLog {
    package func tableTopics() async throws(LogError) -> [TopicDescription] {
        try await topics().filter { !$0.name.hasPrefix(LogCopy.ownPrefix) }
    }

    package func outsideName(of topic: String) -> String? { nil }

    package func bytes(of topic: TopicDescription) async throws(LogError) -> Int64 {
        try await query { connection throws(LogError) in
            try connection.number(
                "SELECT sum(size) FROM batches WHERE topic = ?", [.integer(try Schema.known(topic.name, connection).id)]
            )
        }
    }

    package func identity(ofTopic name: String) async throws(LogError) -> String? {
        try await query { connection throws(LogError) in try Schema.topic(name, connection).map { String($0.id) } }
    }

    package func deleteTopic(_ name: String, identity: String) async throws(LogError) {
        _ = try await write { connection throws(LogError) -> Bool in
            guard let id: Int64 = try Schema.topic(name, connection)?.id, String(id) == identity else { return false }
            try Schema.remove(id, connection)
            return true
        }
    }

    package func reclaimSpace() async throws(LogError) -> Bool {
        let (orphans, shrinks): ([Int64], Bool) = try await query { connection throws(LogError) in
            (try Schema.orphans(connection), try connection.number("PRAGMA auto_vacuum") != 0)
        }
        // Ids below 1 belong to the filler batches of an erasure, which deletes them itself.
        for topic in orphans where topic > 0 {
            while try await write({ connection throws(LogError) in try Schema.deleteSome(topic, connection) }) {
                // SQLite searches its list of free pages for each one that it moves. So that list must stay short.
                if shrinks { try await cutFreePages(leaving: Self.pagesAtOnce) }
            }
        }
        if shrinks {
            try await cutFreePages(leaving: 0)
        } else if try await !committer.onCheckpointer({ checkpoint throws(LogError) in try checkpoint.rewrite() }) {
            return false
        }
        try await cutFile()
        return true
    }

    /// Writes the log anew, however large it is. Appends wait meanwhile. From then on, its file can shrink.
    package func compact() async throws(LogError) {
        guard
            try await committer.onCheckpointer({ checkpoint throws(LogError) in try checkpoint.rewrite(bytesMax: .max) }
            )
        else { throw LogError(.busy, "the log is busy, or its disk has no room for a second copy of its records") }
        try await cutFile()
    }

    /// How many pages are moved in one transaction.
    private static let pagesAtOnce: Int64 = 512

    /// Shrinks the database by moving its last pages into free ones, until at most `left` pages are free.
    private func cutFreePages(leaving left: Int64) async throws(LogError) {
        while try await write({ connection throws(LogError) -> Bool in
            let free: Int64 = try connection.number("PRAGMA freelist_count")
            guard free > left else { return false }
            try connection.run("PRAGMA incremental_vacuum(\(Self.pagesAtOnce))")
            // The committer knows by changed rows that there is something to copy.
            try connection.run(CommitNumber.next)
            return try connection.number("PRAGMA freelist_count") < free
        }) {}
    }

    /// Lets the file take its new size, which happens when the whole write-ahead log is copied. If a reader prevents
    /// that, a later checkpoint does it.
    private func cutFile() async throws(LogError) {
        for _ in 0..<3 {
            let isCut: Bool = try await committer.onCheckpointer { checkpoint throws(LogError) in
                try checkpoint.startOver(waitsForReaders: true, truncating: true)
            }
            if isCut { return }
        }
    }

    package func writers() async throws(LogError) -> [String] {
        try await query { connection throws(LogError) in
            var ids: [String] = []
            try connection.run("SELECT id FROM writers WHERE id != ?", [.text(Schema.forgotten)]) {
                row throws(LogError) in ids.append(row.text(0))
            }
            return ids
        }
    }

    package func forget(writers: [String]) async throws(LogError) {
        guard !writers.isEmpty else { return }
        _ = try await write { connection throws(LogError) -> Bool in
            for id in writers {
                try connection.run(
                    "INSERT OR REPLACE INTO writers SELECT ?1, coalesce(max(epoch), -1) FROM writers WHERE id IN (?1, ?2)",
                    [.text(Schema.forgotten), .text(id)])
                try connection.run("DELETE FROM writers WHERE id = ?", [.text(id)])
            }
            return true
        }
    }
}

extension SQLiteConnection {
    /// Lets a database give free pages back. It takes effect before the first table is made, or with a VACUUM.
    static let shrinking: String = "auto_vacuum = INCREMENTAL"

    /// Turns shrinking on for a new database. The setting would also write to an existing database, and only a new one
    /// may be written without the write lock.
    func shrinkIfNew() throws(LogError) {
        if try number("PRAGMA page_count") == 0 { try execute("PRAGMA \(Self.shrinking)") }
    }

    /// Runs a statement that has a single value, and returns that value. NULL counts as 0.
    func number(_ sql: String, _ values: [SQLiteValue] = []) throws(LogError) -> Int64 {
        var number: Int64 = 0
        try run(sql, values) { row throws(LogError) in number = row.integer(0) }
        return number
    }
}
