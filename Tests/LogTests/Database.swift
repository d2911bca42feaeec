import CSQLite

/// The database below an embedded log, to damage it and to hold its locks.
final class Database {
    private var handle: OpaquePointer?

    init(_ directory: TemporaryDirectory, vfs: UnsafePointer<CChar>? = nil) throws {
        let flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE
        guard sqlite3_open_v2(directory.path + "/log.sqlite", &handle, flags, vfs) == SQLITE_OK else { throw failure }
        sqlite3_busy_timeout(handle, 600_000)
    }

    deinit { sqlite3_close_v2(handle) }

    private var failure: TestFailure { TestFailure(message: String(cString: sqlite3_errmsg(handle))) }

    func execute(_ sql: String) throws {
        guard sqlite3_exec(handle, sql, nil, nil, nil) == SQLITE_OK else { throw failure }
    }

    func integer(_ sql: String) throws -> Int64 { try first(sql) { sqlite3_column_int64($0, 0) } }

    func text(_ sql: String) throws -> String {
        try first(sql) { sqlite3_column_text($0, 0).map { String(cString: $0) } ?? "" }
    }

    private func first<Value>(_ sql: String, _ value: (OpaquePointer?) -> Value) throws -> Value {
        var statement: OpaquePointer?
        defer { sqlite3_finalize(statement) }
        guard sqlite3_prepare_v2(handle, sql, -1, &statement, nil) == SQLITE_OK, sqlite3_step(statement) == SQLITE_ROW
        else { throw failure }
        return value(statement)
    }
}
