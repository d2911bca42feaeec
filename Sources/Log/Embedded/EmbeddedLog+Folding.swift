import Glibc

/// Migrates an embedded log (the SQLite database that stores all records) that Dataprism 0.5.0 has written. That
/// version used format 2, which kept large batches of records uncompressed in separate files (``RawBatch``). The
/// present version uses format 1 again, with all batches in the database. So when the log is opened, each such file is
/// *folded*: compressed into its row of the database, and then deleted.
extension EmbeddedLog {
    static let rawVersion: Int64 = 2

    /// Folds all raw batches. After a crash, the next start goes on with the files that are left. A damaged file stays
    /// until its loss is accepted.
    static func foldRawBatches(_ connection: SQLiteConnection, _ locks: LogLocks, _ options: EmbeddedLogOptions)
        throws(LogError)
    {
        connection.setBusyTimeout(milliseconds: options.openingMilliseconds)
        try connection.execute("PRAGMA synchronous = FULL")
        // Once the format is 1, a node of 0.5.0 that shares the log takes this process for an older version, and so
        // writes no more raw batches.
        try withWriteLock(connection, locks, options) { () throws(LogError) in
            guard try connection.number("PRAGMA user_version") == rawVersion else { return }
            try connection.execute("PRAGMA user_version = \(formatVersion)")
        }
        let folder = connection.path + RawBatch.folderEnding
        for name in try RawBatch.names(beside: connection.path) {
            var isDamaged = false
            try withWriteLock(connection, locks, options) { () throws(LogError) in
                // If the file has no row, this commit makes sure that a row whose sync has failed cannot come back.
                try connection.run(CommitNumber.next)
                guard let batch: RawBatch = try .owner(of: name, connection) else { return }
                guard let blob = try batch.folded(beside: connection.path) else { return isDamaged = true }
                try Schema.replace(batch.place, by: blob, connection)
            }
            if !isDamaged, unlink("\(folder)/\(name)") != 0, errno != ENOENT {
                throw LogError(.storage, "cannot delete \(folder)/\(name): \(String(cString: strerror(errno)))")
            }
            _ = try Checkpoint(connection: connection, locks: locks, options: options).startOver()
        }
        rmdir(folder)
    }
}
