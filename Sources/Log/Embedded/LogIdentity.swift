import Binary
import Glibc

// A node's saved state is valid only with the log from which it was computed, so the node must notice when it is given
// another embedded log. For this, each log has an *identity*: a random number that it shares with its copies and
// backups. `original(in:)` further tells a log's own file from a copy of that file, and `isInUse(_:)` says whether a
// process has the log open.

extension EmbeddedLog {
    /// A random number that identifies this log. It is created when it is first needed. Copies and backups keep it.
    package func identity() async throws(LogError) -> String {
        var id = try await query { connection throws(LogError) in try Self.identity(connection) }
        if id == 0 {
            id = try await write { connection throws(LogError) in
                // Another process may have done this first.
                let known = try Self.identity(connection)
                if known != 0 { return known }
                let drawn = Int64.random(in: 1...Int64(Int32.max))
                try connection.run("PRAGMA application_id = \(drawn)")
                return drawn
            }
        }
        return Self.text(ofIdentity: id)
    }

    static func text(ofIdentity id: Int64) -> String {
        Hex.padded(id, digits: 8)
    }

    /// Returns a text that tells the log in a directory from its copies: the inode number of its file, and the file's
    /// creation time. A move within a file system keeps both, and so does a clone of the whole disk.
    package static func original(in directory: String) -> String {
        var status = stat()
        stat(directory + "/log.sqlite", &status)
        return "\(status.st_ino)-\(birth(of: directory + "/log.sqlite"))"
    }

    /// When a file was made, as text. Empty if its file system does not say. Swift's Glibc lacks `statx`.
    private static func birth(of path: String) -> String {
        typealias Call = @convention(c) (Int32, UnsafePointer<CChar>, Int32, UInt32, UnsafeMutableRawPointer) -> Int32
        let (wanted, place): (UInt32, Int) = (0x800, 20)
        var words = [UInt32](repeating: 0, count: 64)
        guard let symbol = dlsym(nil, "statx"),
            unsafeBitCast(symbol, to: Call.self)(AT_FDCWD, path, 0, wanted, &words) == 0, words[0] & wanted != 0
        else { return "" }
        return "\(words[place]).\(words[place + 2])"
    }

    /// Whether a process has the log in this directory open for appends.
    package static func isInUse(_ directory: String) throws(LogError) -> Bool {
        guard access(directory + "/locks", F_OK) == 0 else { return false }
        return try !LogLocks(path: directory + "/locks").tryLock(.open)
    }

    /// Reads the identity, which is 0 if the log has none yet. It is stored in the database's header, where earlier
    /// builds leave it alone.
    static func identity(_ connection: SQLiteConnection) throws(LogError) -> Int64 {
        var id: Int64 = 0
        try connection.run("PRAGMA application_id") { row throws(LogError) in id = row.integer(0) }
        return id
    }
}
