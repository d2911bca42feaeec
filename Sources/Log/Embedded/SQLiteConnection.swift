internal import CSQLite
internal import CSQLiteWrites
import Glibc

/// A thin wrapper around one connection of SQLite's C library, for the embedded log. It caches prepared statements, and
/// turns SQLite's errors into ``LogError``s. A connection belongs to one thread.
final class SQLiteConnection {
    /// The path of the database.
    let path: String
    private var handle: OpaquePointer?
    private var statements: [Text: OpaquePointer] = [:]
    private let pages: UnsafeMutablePointer<Int32>
    private(set) lazy var pageBytes = readPageBytes()

    /// A statement's text as a key of the cache. Only its length is hashed, because there are few statements, and
    /// hashing a long one takes as long as running it.
    private struct Text: Hashable {
        let sql: String

        func hash(into hasher: inout Hasher) { hasher.combine(sql.utf8.count) }
    }

    /// Opens the database. If `isReader` is false, a missing database is created. The connection never copies the
    /// write-ahead log by itself: see ``Checkpoint``.
    init(path: String, isReader: Bool) throws(LogError) {
        self.path = path
        pages = .allocate(capacity: 1)
        pages.initialize(to: 0)
        let flags = (isReader ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE) | SQLITE_OPEN_NOMUTEX
        guard sqlite3_open_v2(path, &handle, flags, isReader ? nil : sqlite_gathering_vfs()) == SQLITE_OK else {
            // If there is a handle, this object closes it.
            throw failure("opening \(path)")
        }
        sqlite3_extended_result_codes(handle, 1)
        sqlite3_never_checkpoint_on_close(handle)
        // This replaces SQLite's own hook, which copies after 1000 pages.
        sqlite3_wal_hook(
            handle,
            { pages, _, _, count in
                pages?.assumingMemoryBound(to: Int32.self).pointee = count
                return SQLITE_OK
            }, pages)
    }

    deinit {
        close()
        pages.deallocate()
    }

    /// The length of the write-ahead log after this connection's last commit.
    var writeAheadBytes: Int { Int(pages.pointee) * pageBytes }

    /// Releases the database. The connection cannot be used any more.
    func close() {
        for statement in statements.values { sqlite3_finalize(statement) }
        statements = [:]
        sqlite3_close_v2(handle)
        handle = nil
    }

    /// Runs `body` in one read transaction, so that everything it reads comes from one state.
    func reading<Value>(_ body: () throws(LogError) -> Value) throws(LogError) -> Value {
        try run("BEGIN")
        do throws(LogError) {
            let value = try body()
            try run("COMMIT")
            return value
        } catch {
            if isInTransaction { try run("ROLLBACK") }
            throw error
        }
    }

    /// Runs `body` without overwriting what it deletes. Debian's SQLite overwrites it with zeros, and these pass through
    /// the write-ahead log. So a deletion needs as much room as it frees.
    func withoutZeroing(_ body: () throws(LogError) -> Void) throws(LogError) {
        var before: Int64 = 0
        try run("PRAGMA secure_delete") { row throws(LogError) in before = row.integer(0) }
        try execute("PRAGMA secure_delete = FAST")
        defer { sqlite3_exec(handle, "PRAGMA secure_delete = \(before == 2 ? "FAST" : "\(before)")", nil, nil, nil) }
        try body()
    }

    /// How many rows were changed since the connection was opened.
    var changes: Int64 { sqlite3_total_changes64(handle) }

    /// The page size of the database. If it cannot be read, the largest possible one.
    private func readPageBytes() -> Int {
        var bytes = 65536
        do throws(LogError) {
            try run("PRAGMA page_size") { row throws(LogError) in bytes = Int(row.integer(0)) }
        } catch {
            return bytes
        }
        return bytes
    }

    func setBusyTimeout(milliseconds: Int) { sqlite3_busy_timeout(handle, Int32(milliseconds)) }

    func execute(_ sql: String) throws(LogError) {
        guard sqlite3_exec(handle, sql, nil, nil, nil) == SQLITE_OK else { throw failure(sql) }
    }

    /// Runs a statement to its end, and passes each row to `row`.
    func run(
        _ sql: String, _ values: [SQLiteValue] = [], row: (borrowing SQLiteRow) throws(LogError) -> Void = { _ in }
    ) throws(LogError) {
        try runWhile(sql, values) { found throws(LogError) in
            try row(found)
            return true
        }
    }

    /// Runs a statement to its end, or until `row` returns false.
    func runWhile(
        _ sql: String, _ values: [SQLiteValue], row: (borrowing SQLiteRow) throws(LogError) -> Bool
    ) throws(LogError) {
        let statement = try prepare(sql)
        defer {
            sqlite3_reset(statement)
            withExtendedLifetime(values) { _ = sqlite3_clear_bindings(statement) }
        }
        for (index, value) in values.enumerated() { bind(statement, Int32(index + 1), value) }
        errno = 0
        while true {
            switch sqlite3_step(statement) {
            case SQLITE_ROW: if try !row(SQLiteRow(statement: statement)) { return }
            case SQLITE_DONE: return
            default: throw failure(sql)
            }
        }
    }

    private func prepare(_ sql: String) throws(LogError) -> OpaquePointer {
        if let statement = statements[Text(sql: sql)] { return statement }
        var statement: OpaquePointer?
        guard sqlite3_prepare_v3(handle, sql, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &statement, nil) == SQLITE_OK,
            let statement
        else {
            throw failure(sql)
        }
        statements[Text(sql: sql)] = statement
        return statement
    }

    private func bind(_ statement: OpaquePointer, _ index: Int32, _ value: SQLiteValue) {
        // SQLITE_TRANSIENT tells SQLite to copy the memory, because it is valid only within this call.
        let copy = unsafeBitCast(-1, to: sqlite3_destructor_type.self)
        switch value {
        case .integer(let value): sqlite3_bind_int64(statement, index, value)
        case .text(let value): sqlite3_bind_text(statement, index, value, Int32(value.utf8.count), copy)
        case .blob(let bytes):
            // SQLITE_STATIC: the caller keeps the array until it has cleared the bindings.
            bytes.withUnsafeBytes { buffer in
                _ = sqlite3_bind_blob64(statement, index, buffer.baseAddress, UInt64(buffer.count), nil)
            }
        case .null: sqlite3_bind_null(statement, index)
        }
    }

    /// Checks that the path still leads to the open file.
    func checkIsThere() throws(LogError) {
        var hasMoved: Int32 = 0
        if sqlite3_file_control(handle, "main", SQLITE_FCNTL_HAS_MOVED, &hasMoved) == SQLITE_OK, hasMoved != 0 {
            throw LogError(
                .storage, "\(path) was deleted or moved while it was in use; put it back, or restore a backup")
        }
    }

    var isInTransaction: Bool { sqlite3_get_autocommit(handle) == 0 }

    /// SQLITE_IOERR_FSYNC.
    private static let syncFailed = SQLITE_IOERR | 4 << 8

    /// Whether an I/O error means a full disk. SQLite does not keep the system error of a failed commit, but this
    /// thread's `errno` still has it. A failed sync never counts, because it is then unknown what is stored.
    private func isFull(_ code: Int32, _ system: Int32) -> Bool {
        code != Self.syncFailed && [system, sqlite3_system_errno(handle)].contains { $0 == ENOSPC || $0 == EDQUOT }
    }

    /// Turns SQLite's last error into an error of the log.
    func failure(_ attempt: String) -> LogError {
        let system = errno
        let code = sqlite3_extended_errcode(handle)
        let message = "\(String(cString: sqlite3_errmsg(handle))) (SQLite \(code)), attempting: \(attempt.prefix(120))"
        return switch code & 0xFF {
        case SQLITE_BUSY, SQLITE_LOCKED: LogError(.busy, message)
        case SQLITE_FULL: LogError(.diskFull, message)
        case SQLITE_CORRUPT, SQLITE_NOTADB: LogError(.corrupt, "\(path) is damaged: \(message)")
        case SQLITE_IOERR where isFull(code, system): LogError(.diskFull, message)
        default: LogError(.storage, message)
        }
    }
}

enum SQLiteValue {
    case integer(Int64)
    case text(String)
    case blob([UInt8])
    case null
}

/// The current row of a statement. It is valid only within the callback.
struct SQLiteRow: ~Copyable {
    fileprivate let statement: OpaquePointer

    func integer(_ column: Int32) -> Int64 { sqlite3_column_int64(statement, column) }

    func isNull(_ column: Int32) -> Bool { sqlite3_column_type(statement, column) == SQLITE_NULL }

    func value(_ column: Int32) -> SQLiteValue {
        switch sqlite3_column_type(statement, column) {
        case SQLITE_INTEGER: .integer(integer(column))
        case SQLITE_TEXT: .text(text(column))
        case SQLITE_NULL: .null
        default: .blob(withBlob(column) { Array($0) })
        }
    }

    func text(_ column: Int32) -> String { sqlite3_column_text(statement, column).map { String(cString: $0) } ?? "" }

    func withBlob<Result>(_ column: Int32, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        body(
            UnsafeRawBufferPointer(
                start: sqlite3_column_blob(statement, column), count: Int(sqlite3_column_bytes(statement, column))))
    }
}
