/// A user may have to remove data for good, such as a person's. For such an *erasure*, this file overwrites stored
/// records in the embedded log's SQLite database, and then wipes their old bytes from the free pages and the
/// write-ahead log. This is the one exception to the rule that records never change.
extension EmbeddedLog {
    /// Replaces the records of a stored batch by the same number of other records. The former records may stay in free
    /// pages and in the write-ahead log until ``scrub()``. Nothing happens if the batch was deleted meanwhile.
    package func overwrite(_ batch: RecordBatch, of partition: TopicPartition) async throws(LogError) {
        try BatchCodec.check(batch.records.bytes.count + batch.records.count * 8, partition)
        let blob: [UInt8] = BatchCodec.encode(batch.records)
        _ = try await write(bytes: blob.count) { connection throws(LogError) -> Bool in
            let place = BatchCodec.Location(
                topic: try Schema.known(partition, connection).id, partition: Int64(partition.partition),
                firstOffset: batch.firstOffset, count: Int64(batch.records.count), appendTime: batch.appendTime)
            var sealed: [UInt8] = blob
            BatchCodec.seal(&sealed, place)
            try connection.run("PRAGMA secure_delete = ON")
            try Schema.replace(place, by: sealed, connection)
            return true
        }
        recent.removeAll()
    }

    /// Removes what is left of overwritten and deleted records: in free pages and the write-ahead log.
    ///
    /// - Throws: `busy` if a reader keeps the write-ahead log from being emptied. Try again then.
    package func scrub() async throws(LogError) {
        if try await !committer.onCheckpointer({ checkpoint throws(LogError) in try checkpoint.rewrite() }) {
            try await zeroFreePages()
        }
        let isEmptied: Bool = try await committer.onCheckpointer { checkpoint throws(LogError) in
            try checkpoint.startOver(waitsForReaders: true, truncating: true)
        }
        guard isEmptied else { throw LogError(.busy, "a reader keeps the write-ahead log from being emptied") }
    }

    /// The topic id of the batches of zeros. No topic has this id, so a start deletes any such batches that a crash has
    /// left.
    private static let fillerTopic: Int64 = -1
    private static let fillerBytes: Int64 = 256 << 10

    /// Fills the free pages with zeros, and frees them again. Appends go on between its short transactions.
    private func zeroFreePages() async throws(LogError) {
        while try await write({ connection throws(LogError) -> Bool in
            var pages: Int64 = 0
            try connection.run("PRAGMA freelist_count") { row throws(LogError) in pages = row.integer(0) }
            guard pages > 0 else { return false }
            try connection.run(
                """
                INSERT INTO batches (topic, partition, first, count, append_time, size, content)
                SELECT ?1, 0, coalesce(max(first), 0) + 1, 1, 0, ?2, zeroblob(?2) FROM batches WHERE topic = ?1
                """, [.integer(Self.fillerTopic), .integer(min(Self.fillerBytes, pages * Int64(connection.pageBytes)))])
            return true
        }) {}
        while try await write({ connection throws(LogError) in try Schema.deleteSome(Self.fillerTopic, connection) }) {}
    }
}

extension Checkpoint {
    /// The largest log that is rewritten to scrub it. Appends wait meanwhile, but up to this size that takes well below
    /// a second.
    static let rewrittenBytesMax: Int64 = 32 << 20

    /// Rewrites the database with VACUUM, so that it holds nothing but its live records. Returns false if the log is
    /// too large or busy, or if the disk is full.
    func rewrite(bytesMax: Int64 = Checkpoint.rewrittenBytesMax) throws(LogError) -> Bool {
        let pages: Int64 = try connection.number("PRAGMA page_count") - connection.number("PRAGMA freelist_count")
        guard pages * Int64(connection.pageBytes) <= bytesMax, locks.takeWriteLock(atMost: options.busyMilliseconds)
        else {
            return false
        }
        defer { locks.releaseWriteLock() }
        do throws(LogError) {
            try connection.execute("PRAGMA \(SQLiteConnection.shrinking)")
            try connection.execute("VACUUM")
        } catch  where error.code == .diskFull {
            return false
        }
        locks.writeAheadBytes = connection.writeAheadBytes
        return true
    }
}
