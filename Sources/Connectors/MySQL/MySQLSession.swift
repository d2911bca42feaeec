internal import Actors
internal import Log
internal import CMariaDB
internal import Dataflow
internal import Glibc

/// One connection to MySQL or MariaDB, through libmariadb.
///
/// Database sources and sinks are written once, against ``DatabaseSession``, and this class supplies what is specific
/// to MySQL. It connects and runs statements, spells SQL in MySQL's dialect, takes the snapshots in which a table is
/// copied, and builds the column types and upserts that a sink needs. The library reads no option files unless it is
/// told to.
final class MySQLSession: DatabaseSession {
    static let product: (connector: String, name: String, port: Int) = ("mysql", "MySQL", 3306)
    static let ownOptions: [ConnectorOption] = []
    static let spelling: SQLSpelling = .mySQL

    let access: DatabaseAccess
    let handle: UnsafeMutablePointer<MYSQL>
    private(set) var hasRefusedRow: Bool = false

    /// Initializes the library, which must happen once, before any thread connects.
    private static let isReady: Bool = mysql_server_init(0, nil, nil) == 0

    /// The library waits in this function, which notices a cancellation.
    private static let wait: @convention(c) (Int32, CChar, Int32) -> Int32 = { socket, reads, milliseconds in
        let timeout: Duration = milliseconds > 0 ? .milliseconds(milliseconds) : DatabaseAccess.silenceMax
        do throws(ConnectorError) {
            if try DedicatedThread.wait(for: socket, toRead: reads != 0, toWrite: reads == 0, atMost: timeout) {
                return 1
            }
            errno = ETIMEDOUT
        } catch { errno = ECANCELED }
        return 0
    }

    convenience init(_ access: DatabaseAccess, hosts: [String]) throws(ConnectorError) {
        try self.init(access, hosts: hosts, silenceMax: DatabaseAccess.silenceMax)
    }

    init(_ access: DatabaseAccess, hosts: [String], silenceMax: Duration) throws(ConnectorError) {
        var outcome: Result<UnsafeMutablePointer<MYSQL>, ConnectorError> = .failure(.cancelled)
        // The library checks the certificate against the name that it connects to.
        for host in access.security == .verify ? [access.host] : hosts {
            do throws(ConnectorError) {
                outcome = .success(try Self.connect(access, to: host, silenceMax: silenceMax))
                break
            } catch { outcome = .failure(error) }
        }
        (self.access, handle) = (access, try outcome.get())
        try query(
            """
            SET NAMES utf8mb4, time_zone = '+00:00', autocommit = 1, net_write_timeout = 600, wait_timeout = 604800,
            sql_mode = 'STRICT_ALL_TABLES,NO_BACKSLASH_ESCAPES,NO_AUTO_VALUE_ON_ZERO', sql_select_limit = DEFAULT
            """)
        try query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")
        // A Dataprism node that hangs must not keep its locks from the node that takes over. MySQL has no such limit.
        if isMariaDB { try query("SET idle_transaction_timeout = 60") }
    }

    private static func connect(
        _ access: DatabaseAccess, to host: String, silenceMax: Duration, usesTLS: Bool? = nil
    ) throws(ConnectorError) -> UnsafeMutablePointer<MYSQL> {
        let files: [SecretFile?] = [
            try access.file("ssl_ca_pem"), try access.file("ssl_certificate_pem"), try access.file("ssl_key_pem"),
        ]
        defer { withExtendedLifetime(files) {} }
        let password: String = try access.secret("password") ?? ""
        guard isReady, let handle: UnsafeMutablePointer<MYSQL> = mysql_init(nil) else {
            throw access.failure("no memory for a connection")
        }
        let numbers: [(mysql_option, Int64)] = [
            (MYSQL_OPT_PROTOCOL, Int64(MYSQL_PROTOCOL_TCP.rawValue)), (MYSQL_OPT_LOCAL_INFILE, 0),
            (MYSQL_OPT_CONNECT_TIMEOUT, DatabaseAccess.connectTimeout.components.seconds),
            (MYSQL_OPT_READ_TIMEOUT, silenceMax.components.seconds),
            (MYSQL_OPT_WRITE_TIMEOUT, silenceMax.components.seconds),
        ]
        for (option, number) in numbers {
            _ = withUnsafePointer(to: UInt32(number)) { mysql_options(handle, option, $0) }
        }
        _ = withUnsafePointer(to: 1 << 30) { mysql_options(handle, MYSQL_OPT_MAX_ALLOWED_PACKET, $0) }
        mysql_options(handle, MYSQL_SET_CHARSET_NAME, "utf8mb4")
        mysql_options(handle, MARIADB_OPT_IO_WAIT, unsafeBitCast(wait, to: UnsafeRawPointer.self))
        // Other methods send the password as it is, or ask at the node's terminal.
        mysql_options(
            handle, MARIADB_OPT_RESTRICTED_AUTH,
            "mysql_native_password,caching_sha2_password,sha256_password,client_ed25519")
        let usesTLS: Bool = usesTLS ?? (access.security != .disable)
        if usesTLS {
            let authorities: String? =
                access.security == .verify ? files[0]?.path ?? Authorities.system : nil
            mysql_ssl_set(handle, files[2]?.path, files[1]?.path, authorities, nil, nil)
        }
        _ = withUnsafePointer(to: CChar(access.security == .verify ? 1 : 0)) {
            mysql_options(handle, MYSQL_OPT_SSL_VERIFY_SERVER_CERT, $0)
        }
        let isOpen: Bool =
            mysql_real_connect(handle, host, access.user, password, access.database, UInt32(access.port), nil, 0) != nil
        let isPlain: Bool = isOpen && mysql_get_ssl_cipher(handle) == nil
        if isOpen, !isPlain || access.security == .prefer || access.security == .disable { return handle }
        let (code, message): (UInt32, String) = (mysql_errno(handle), String(cString: mysql_error(handle)))
        mysql_close(handle)
        guard access.security == .prefer, usesTLS, code == CR_SSL_CONNECTION_ERROR else {
            throw access.failure(
                isPlain ? "the server has no TLS, but sslmode is \(access.security.rawValue)" : message)
        }
        return try connect(access, to: host, silenceMax: silenceMax, usesTLS: false)
    }

    deinit { mysql_close(handle) }

    var failure: ConnectorError { access.failure(String(cString: mysql_error(handle))) }
    var version: String { String(cString: mysql_get_server_info(handle)) }
    var isMariaDB: Bool { mariadb_connection(handle) != 0 }

    /// Returns a text that identifies the server. MariaDB has only the number that its operator gives it, so the stream
    /// also recognises each log file by its time.
    func identity() throws(ConnectorError) -> String {
        try row(isMariaDB ? "SELECT @@server_id" : "SELECT @@server_uuid", count: 1)[0]
    }

    // MARK: Statements

    /// Passes on each row until `body` returns false. Returns whether all rows were passed on.
    private func forEachRow(
        _ statement: String,
        _ body: (_ values: MYSQL_ROW, _ lengths: UnsafeMutablePointer<UInt>, _ count: Int) -> Bool
    ) throws(ConnectorError) -> Bool {
        guard mysql_real_query(handle, statement, UInt(statement.utf8.count)) == 0 else {
            let state: Substring = String(cString: mysql_sqlstate(handle)).prefix(2)
            // Values that are cut or wrong, broken checks and wrong vectors have no state of their own.
            hasRefusedRow =
                ["22", "23", "45"].contains(state) || [1265, 1366, 3819, 6136, 6138].contains(mysql_errno(handle))
                || hasMetDuplicate
            throw mysql_errno(handle) == Self.severalRows
                ? access.failure("Duplicate entry: a row with another key has a value that must be unique") : failure
        }
        hasRefusedRow = false
        guard let result: UnsafeMutablePointer<MYSQL_RES> = mysql_use_result(handle) else {
            guard mysql_field_count(handle) == 0 else { throw failure }
            return true
        }
        defer { mysql_free_result(result) }
        let count: Int = Int(mysql_num_fields(result))
        while let values: MYSQL_ROW = mysql_fetch_row(result), let lengths = mysql_fetch_lengths(result) {
            guard body(values, lengths, count) else {
                // Otherwise the library would read all the other rows.
                shutdown(mysql_get_socket(handle), Int32(SHUT_RDWR))
                return false
            }
        }
        guard mysql_errno(handle) == 0 else { throw failure }
        return true
    }

    @discardableResult func query(_ statement: String) throws(ConnectorError) -> [[String?]] {
        var rows: [[String?]] = []
        _ = try forEachRow(statement) { values, lengths, count in
            rows.append(
                (0..<count).map { index in
                    values[index].map {
                        String(decoding: UnsafeRawBufferPointer(start: $0, count: Int(lengths[index])), as: UTF8.self)
                    }
                })
            return true
        }
        return rows
    }

    func read(_ select: String, into rows: RowEncoder, bytesMax: Int) throws(ConnectorError) -> Bool {
        let (cells, wanted): (UnsafeMutablePointer<RowEncoder.Cell>, Int) = (rows.cells, rows.fields.count)
        let isWhole: Bool = try forEachRow(select) { values, lengths, count in
            for index in 0..<min(count, wanted) {
                cells[index] =
                    values[index].map {
                        RowEncoder.Cell(
                            start: UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self), count: Int(lengths[index]))
                    } ?? .null
            }
            rows.add()
            return rows.size <= bytesMax || rows.makeRoom?(rows) == true
        }
        return isWhole
    }

    func quoted(_ name: String) -> String { SQLSpelling.quoted(name, by: "`") }
    func literal(_ text: String) -> String { SQLSpelling.quoted(text, by: "'") }

    /// Adds zero to a number, because a sum is written without leading zeros, and a `float` then has all its digits.
    func value(of column: RemoteColumn) -> String {
        let ending: String =
            column.type == .real || column.type == .double ? " + 0e0" : column.type.isNumeric ? " + 0" : ""
        return quoted(column.name) + ending
    }

    func literal(of column: RemoteColumn) -> String {
        let name: String = quoted(column.name)
        // These are sorted by their numbers.
        if column.family == "enum" || column.family == "set" { return "\(name) + 0" }
        if column.type.isNumeric { return value(of: column) }
        return column.type == .bytea
            ? "concat('x''', hex(\(name)), '''')" : "concat('''', replace(\(name), '''', ''''''), '''')"
    }

    /// Compares the columns one by one, because MySQL uses no index for a comparison of whole rows.
    func condition(_ columns: [RemoteColumn], isAfter: Bool, _ literals: [String]) -> String {
        var condition: String = ""
        for (column, literal) in zip(columns, literals).reversed() {
            let name: String = quoted(column.name)
            condition =
                condition.isEmpty
                ? "\(name) \(isAfter ? ">" : "<=") \(literal)"
                : "(\(name) \(isAfter ? ">" : "<") \(literal) OR \(name) = \(literal) AND \(condition))"
        }
        return condition
    }

    func earlier(_ time: String, microseconds: Int64) -> String {
        "CAST(\(time) AS datetime(6)) - INTERVAL \(microseconds) MICROSECOND"
    }

    /// Returns the present time plus one second, because a column without fractions of a second may round up.
    func now(for column: RemoteColumn) -> String {
        (column.type == .timestamptz ? "now()" : "convert_tz(now(), '+00:00', @@global.time_zone)")
            + " + INTERVAL 1 SECOND"
    }

    /// Returns an SQL expression for the hash of a row's fields. It avoids `md5`, which MySQL 9.6 lacks.
    func hash(of fields: [TableBinding.Field]) -> String {
        let texts: [String] = fields.map { field in
            let name: String = quoted(field.remote.name)
            let time: String = "trim(TRAILING '.' FROM trim(TRAILING '0' FROM date_format(\(name), '%Y-%m-%d %T.%f')))"
            let text: String =
                switch field.own.type {
                case .boolean: "elt(1 + (\(name) <> 0), 'f', 't')"
                case .bytea: "concat('\\x', lower(hex(\(name))))"
                case .timestamp: time
                case .timestamptz: "concat(\(time), '+00')"
                default: value(of: field.remote)
                }
            return "coalesce(CAST(convert(\(text) USING utf8mb4) AS binary), x'02')"
        }
        return "CAST(conv(left(sha2(concat_ws(x'01', \(texts.joined(separator: ", "))), 256), 12), 16, 10) AS unsigned)"
    }

    // MARK: Snapshots

    /// The file and the place where the binary log ends, and the databases that it has or leaves out.
    func logStatus() throws(ConnectorError) -> [String] {
        let isNew: Bool = !isMariaDB && mysql_get_server_version(handle) >= 80_200
        return try row(isNew ? "SHOW BINARY LOG STATUS" : "SHOW MASTER STATUS", count: 4)
    }

    func endOfLog() throws(ConnectorError) -> UInt64 {
        let status: [String] = try logStatus()
        return BinlogStream.offset(file: status[0], UInt64(status[1]) ?? 0)
    }

    /// MariaDB's offset of the snapshot, or else of the last commit that queries see.
    private func snapshotOffset() throws(ConnectorError) -> UInt64 {
        let rows: [[String?]] = try query("SHOW STATUS LIKE 'binlog_snapshot_%'")
        guard rows.count == 2 else { throw access.failure("the server has no binary log") }
        return BinlogStream.offset(file: rows[0][1] ?? "", rows[1][1].flatMap { UInt64($0) } ?? 0)
    }

    /// A transaction is in the log a moment before queries see it. Returns an offset before which they see all.
    private func awaitCommits() async throws(ConnectorError) -> UInt64 {
        let end: UInt64 = try endOfLog()
        let committing: String = """
            SELECT id FROM information_schema.processlist WHERE id <> connection_id()
            AND (state IN ('waiting for handler commit', 'Commit') OR state LIKE '%semi-sync ACK%')
            """
        var waiting: Set<String?> = Set(try query(committing).joined())
        while !waiting.isEmpty {
            try await ConnectorError.sleep(for: .milliseconds(1))
            waiting.formIntersection(try query(committing).joined())
        }
        return end
    }

    func awaitWriters(of table: RemoteTable) async throws(ConnectorError) {
        guard isMariaDB else { return }
        let end: UInt64 = try endOfLog()
        // The log may also end with something that is no commit.
        for _ in 0..<200 {
            guard try snapshotOffset() < end else { return }
            try await ConnectorError.sleep(for: .milliseconds(10))
        }
        _ = try await awaitCommits()
    }

    func beginSnapshot(of table: RemoteTable, isExact: Bool) async throws(ConnectorError) -> DatabaseSnapshot {
        // Only a lock tells which transactions a snapshot of MySQL has. It lasts for these few statements.
        var locker: MySQLSession?
        if isExact, !isMariaDB {
            locker = try MySQLSession(access, hosts: await access.hosts())
            try locker?.query("SET lock_wait_timeout = 1")
            try locker?.query("LOCK TABLES \(name(of: table)) READ")
        }
        defer { withExtendedLifetime(locker) {} }
        var seen: UInt64 = isMariaDB ? 0 : try await awaitCommits()
        try query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        try query("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
        // The answer may be that of another session which asks at the same time.
        while isMariaDB, case let offset = try snapshotOffset(), exchange(&seen, with: offset) != offset {}
        return DatabaseSnapshot { [seen] _, end in end <= seen }
    }

    func endSnapshot() throws(ConnectorError) -> UInt64 {
        try query("COMMIT")
        return try endOfLog()
    }

    func stream(named name: String, slot: String, _ options: OptionValues) -> any ChangeStream { BinlogStream(self) }

    // MARK: Sinks

    private static let (duplicate, severalRows): (UInt32, UInt32) = (1062, 1242)

    var hasMetDuplicate: Bool { [Self.duplicate, Self.severalRows].contains(mysql_errno(handle)) }
    var changedCount: Int { Int(truncatingIfNeeded: mysql_affected_rows(handle)) }
    /// The collation under which texts are equal only if their bytes are equal.
    private var exactCollation: String { isMariaDB ? "utf8mb4_nopad_bin" : "utf8mb4_0900_bin" }

    func standardSchema() -> String { access.database }

    func typeName(for column: ColumnSchema, keyCount: Int) -> String {
        // A key has at most 3,072 bytes.
        let share: Int = 760 / max(keyCount, 1)
        let exact: String = "CHARACTER SET utf8mb4 COLLATE " + exactCollation
        switch column.type {
        case .boolean, .smallint, .integer, .bigint, .date: return column.type.name
        case .real, .double: return "double"
        case .numeric:
            guard let fixed: NumericModifier = column.numeric, fixed.precision <= 65,
                (0...min(30, fixed.precision)).contains(fixed.scale)
            else { return "decimal(65,20)" }
            return "decimal(\(fixed.precision),\(fixed.scale))"
        case .timestamp, .timestamptz: return "datetime(6)"
        case .time: return "time(6)"
        case .uuid: return "char(36)"
        case .bytea: return keyCount > 0 ? "varbinary(\(share * 4))" : "longblob"
        default: return (keyCount > 0 ? "varchar(\(share)) " : "longtext ") + exact
        }
    }

    /// Returns the `ALTER TABLE` clause that gives a column a wider type. It repeats the rest of the column's
    /// definition, because `MODIFY` drops all that it does not repeat, such as a default.
    func widening(_ column: RemoteColumn, of table: RemoteTable, to type: String) throws(ConnectorError) -> String {
        let head: String = "  \(quoted(column.name)) \(column.declared)"
        let lines: [Substring] = try row("SHOW CREATE TABLE \(name(of: table))", count: 2)[1].split(separator: "\n")
        guard let rest: Substring = lines.first(where: { $0.hasPrefix(head) })?.dropFirst(head.count) else {
            throw access.failure("\"\(column.name)\" of \(table.fullName) cannot be widened: make it \(type)")
        }
        return "MODIFY \(quoted(column.name)) \(type.prefix { $0 != " " })\(rest.dropLast(rest.hasSuffix(",") ? 1 : 0))"
    }

    func traits(of table: RemoteTable, key: [String], others: [String]) throws(ConnectorError) -> TargetTraits {
        var traits: TargetTraits = TargetTraits()
        traits.upserts = table.uniques?.contains { Set($0) == Set(key.compactMap { table[$0]?.name }) } == true
        for row in try query(
            """
            SELECT column_name, generation_expression <> '' OR extra LIKE '%on update%',
                collation_name <> '\(exactCollation)' OR column_name IN (SELECT column_name FROM information_schema.statistics
                    WHERE \(naming(table)) AND non_unique = 0 AND sub_part > 0),
                CASE WHEN data_type = 'decimal' THEN concat('decimal(', numeric_precision, ',', numeric_scale, ')')
                    WHEN data_type IN ('datetime', 'timestamp') THEN concat('datetime(', datetime_precision, ')')
                    WHEN data_type IN ('float', 'date') THEN data_type END
            FROM information_schema.columns WHERE \(naming(table))
            """)
        {
            let name: String = row[0] ?? ""
            if row[1] == "1" { traits.computed.append(name) }
            if row[2] == "1" { traits.exact[name] = "convert(\(quoted(name)) USING utf8mb4) COLLATE \(exactCollation)" }
            traits.casts[name] = row[3]
        }
        traits.selfReferences = try query(
            """
            SELECT constraint_name, column_name, referenced_column_name FROM information_schema.key_column_usage
            WHERE \(naming(table)) AND referenced_table_schema = table_schema AND referenced_table_name = table_name ORDER BY 1, 2
            """)
        // A session can turn foreign keys off, which does no harm to those that refer to values which stay.
        traits.referrer = try query(
            """
            SELECT constraint_name, referenced_column_name FROM information_schema.key_column_usage
            WHERE referenced_table_schema = \(literal(table.schema)) AND referenced_table_name = \(literal(table.name))
            """
        ).first { row in others.contains { table[$0]?.name == row[1] } }?[0]
        return traits
    }

    /// Returns the clause that turns an `INSERT` into an upsert. MySQL finds the old row through any unique index. If
    /// that row has another key, a sub-query with two rows makes the statement fail instead of overwriting it.
    func upsertClause(key: [String], others: [String], in table: RemoteTable) -> String {
        let (first, isSame): (String, String) = (
            key[0], key.map { "\($0) <=> VALUES(\($0))" }.joined(separator: " AND ")
        )
        let kept: String =
            table.uniques?.count == 1 ? first : "if(\(isSame), \(first), (SELECT \(first) UNION ALL SELECT \(first)))"
        return " ON DUPLICATE KEY UPDATE \(first) = \(kept)" + others.map { ", \($0) = VALUES(\($0))" }.joined()
    }

    func deletion(ofOne condition: String, from table: String) -> String {
        "DELETE FROM \(table) WHERE \(condition) LIMIT 1"
    }
}
