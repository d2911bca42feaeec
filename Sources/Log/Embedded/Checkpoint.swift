/// The embedded log stores records in a SQLite database, whose commits first go to SQLite's write-ahead log (WAL). A
/// *checkpoint* copies the WAL into the database, after which the WAL can *start over* at its beginning and does not
/// grow for ever. This type runs the checkpoints, because SQLite's automatic ones are not safe. ``CommitNumber``,
/// further down, has the SQL for the counter of commits.
///
/// Before SQLite 3.51.3, a checkpoint can lose committed rows. This happens if it begins while a commit resets a WAL
/// that was completely copied: the checkpoint then believes that the new WAL's pages were copied, too
/// (sqlite.org/wal.html#walresetbug). Debian 12 has 3.40.1. So these rules hold for all processes that share the log:
/// - Only one checkpoint runs at a time.
/// - A checkpoint that runs beside commits begins with a small commit. So there is something to copy, and no commit
///   resets the WAL until that is copied.
/// - A process that makes the WAL start over holds the lock to commit.
/// - No connection checkpoints automatically.
struct Checkpoint {
    /// How long to wait for readers of older states before the write-ahead log starts over. If they take longer, the
    /// start-over is tried again later.
    private static let readersMilliseconds = 20

    let connection: SQLiteConnection
    let locks: LogLocks
    let options: EmbeddedLogOptions

    /// Copies the write-ahead log as far as it goes, while commits continue. Returns false if another checkpoint is
    /// running, or if the write lock is not free in time.
    func copy() throws(LogError) -> Bool {
        guard options.areCheckpointsGuarded else {
            try connection.run("PRAGMA wal_checkpoint(PASSIVE)")
            return true
        }
        guard locks.tryLock(.checkpoint) else { return false }
        defer { locks.unlock(.checkpoint) }
        do {
            guard locks.takeWriteLock(atMost: options.busyMilliseconds) else { return false }
            defer { locks.releaseWriteLock() }
            try connection.run(CommitNumber.next)
            locks.writeAheadBytes = connection.writeAheadBytes
        }
        try connection.run("PRAGMA wal_checkpoint(PASSIVE)")
        return true
    }

    /// Copies the rest between two commits, and lets the log start over. With `truncating`, its file also becomes
    /// empty. `more` is the size of the next commit. Returns false if a reader of an older state is in the way.
    func startOver(before more: Int = 0, waitsForReaders: Bool = false, truncating: Bool = false) throws(LogError)
        -> Bool
    {
        guard locks.lock(.checkpoint, atMost: options.busyMilliseconds) else { return false }
        defer { locks.unlock(.checkpoint) }
        guard locks.takeWriteLock(atMost: options.busyMilliseconds) else { return false }
        defer { locks.releaseWriteLock() }
        // Another process may have done this already.
        guard truncating || locks.writeAheadBytes + more > options.writeAheadBytes else { return true }
        connection.setBusyTimeout(
            milliseconds: waitsForReaders ? options.busyMilliseconds / 2 : Self.readersMilliseconds)
        defer { connection.setBusyTimeout(milliseconds: options.busyMilliseconds) }
        var isDone = false
        try connection.run("PRAGMA wal_checkpoint(\(truncating ? "TRUNCATE" : "RESTART"))") { row throws(LogError) in
            isDone = row.integer(0) == 0
        }
        if isDone { locks.writeAheadBytes = 0 }
        return isDone
    }
}

/// The statements for the number of the newest commit, which is a row that every commit changes.
/// `LogLocks.syncedCommit` holds the last known number, so missing commits are noticed, whatever the cause. The row is
/// next to the partitions' ends, which nearly every commit writes anyway. It has the topic id 0, which no topic has, so
/// builds that do not know the row leave it alone.
enum CommitNumber {
    static let next = "UPDATE partitions SET next = next + 1 WHERE topic = 0 AND partition = 0"
    static let make = "INSERT OR IGNORE INTO partitions VALUES (0, 0, 0, 0, 0)"
    static let read = "SELECT next FROM partitions WHERE topic = 0 AND partition = 0"
}
