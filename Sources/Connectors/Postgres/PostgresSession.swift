internal import Actors
internal import Log
internal import CPQ
internal import Dataflow
internal import Glibc

/// One connection to PostgreSQL, through libpq.
///
/// Database sources and sinks are written once, against ``DatabaseSession``, and this class supplies what is specific
/// to PostgreSQL. It connects and runs statements, reads rows with `COPY`, spells SQL in PostgreSQL's dialect, and
/// builds the column types and upserts that a sink needs. The session never blocks inside the library, so that it
/// notices when its task is cancelled.
final class PostgresSession: DatabaseSession {
    static let product: (connector: String, name: String, port: Int) = ("postgres", "PostgreSQL", 5432)
    static let ownOptions: [ConnectorOption] = [
        ConnectorOption(
            "publication", .text,
            "For sources: a publication that has all their tables. By default, Dataprism keeps its own."),
        ConnectorOption(
            "slot", .text, "For sources: the name of the replication slot that they make. By default, `dataprism_…`."),
        SlotLimit.option,
    ]
    static let spelling: SQLSpelling = .postgres

    let access: DatabaseAccess
    let handle: OpaquePointer
    /// The SQLSTATE of the last error.
    private(set) var code: SQLState?
    private(set) var changedCount: Int = 0
    /// The time zone that the server gives its sessions.
    private var zone: String = "UTC"

    /// A path that cannot exist. It is given for optional files, so that libpq does not look for them in the node's
    /// home folder.
    private static let nowhere: String = "/dev/null/none"

    convenience init(_ access: DatabaseAccess, hosts: [String]) throws(ConnectorError) {
        try self.init(access, hosts: hosts, replicates: false)
    }

    init(_ access: DatabaseAccess, hosts: [String], replicates: Bool) throws(ConnectorError) {
        let files: [SecretFile?] = [
            try access.file("ssl_ca_pem"), try access.file("ssl_certificate_pem"), try access.file("ssl_key_pem"),
        ]
        defer { withExtendedLifetime(files) {} }
        let password: String = try access.secret("password") ?? ""
        let authorities: String = access.security == .verify ? Authorities.system : Self.nowhere
        let settings: [(String, String)] = [
            ("host", hosts.map { _ in access.host }.joined(separator: ",")),
            ("hostaddr", hosts == [access.host] ? "" : hosts.joined(separator: ",")),
            ("port", "\(access.port)"), ("dbname", access.database), ("user", access.user),
            // Without a password, libpq would take the password from the node's environment.
            ("password", password.isEmpty ? " " : password), ("passfile", Self.nowhere),
            ("sslmode", access.security.rawValue), ("gssencmode", "disable"),
            ("sslrootcert", files[0]?.path ?? authorities), ("sslcert", files[1]?.path ?? Self.nowhere),
            ("sslkey", files[2]?.path ?? Self.nowhere), ("sslpassword", " "),
            ("application_name", "dataprism"), ("client_encoding", "UTF8"),
            ("replication", replicates ? "database" : "false"),
            ("keepalives_idle", "15"), ("keepalives_interval", "5"), ("keepalives_count", "4"),
        ]
        let copies: [[UnsafeMutablePointer<CChar>?]] = [settings.map { strdup($0.0) }, settings.map { strdup($0.1) }]
        defer { for text in copies.joined() { free(text) } }
        let lists: [[UnsafePointer<CChar>?]] = copies.map { $0.map { UnsafePointer($0) } + [nil] }
        guard let handle: OpaquePointer = PQconnectStartParams(lists[0], lists[1], 0) else {
            throw access.failure("no memory for a connection")
        }
        (self.access, self.handle) = (access, handle)
        PQsetNoticeProcessor(handle, { _, _ in }, nil)
        var state: PostgresPollingStatusType = PGRES_POLLING_WRITING
        while state != PGRES_POLLING_OK {
            guard state != PGRES_POLLING_FAILED, PQstatus(handle) != CONNECTION_BAD else { throw failure }
            let reads: Bool = state == PGRES_POLLING_READING
            guard
                try DedicatedThread.wait(
                    for: PQsocket(handle), toRead: reads, toWrite: !reads, atMost: DatabaseAccess.connectTimeout)
            else { throw access.failure("no answer in \(DatabaseAccess.connectTimeout)") }
            state = PQconnectPoll(handle)
        }
        PQsetnonblocking(handle, 1)
        zone = PQparameterStatus(handle, "TimeZone").map { String(cString: $0) } ?? zone
        try turnOffTimeouts(replicates: replicates)
        // A server with this encoding converts nothing anyway, but would end a statement at the first byte that is not
        // UTF-8.
        if encodingName == ServerEncoding.unchecked { try query("SET client_encoding = '\(encodingName)'") }
        try query(
            """
            SET DateStyle = 'ISO, YMD'; SET IntervalStyle = postgres; SET TimeZone = 'UTC'; SET extra_float_digits = 3;
            SET bytea_output = hex; SET standard_conforming_strings = on;
            SET default_transaction_isolation = 'read committed'; SET jit = off
            """)
    }

    /// Turns off the timeouts that a database's owner sets for applications. They would end a large copy or transaction
    /// at each try.
    private func turnOffTimeouts(replicates: Bool) throws(ConnectorError) {
        var settings: [String] = ["statement_timeout = 0"]
        if PQserverVersion(handle) >= 170_000 { settings.insert("transaction_timeout = 0", at: 0) }
        if PQserverVersion(handle) >= 140_000 { settings.append("idle_session_timeout = 0") }
        // A Dataprism node that hangs must not keep its locks from the node that takes over, or from the database's
        // users.
        settings.append("idle_in_transaction_session_timeout = \(replicates ? "0" : "'1min'")")
        // A new slot waits for all open transactions. It holds no lock meanwhile.
        if replicates { settings.append("lock_timeout = 0") }
        try query(settings.map { "SET " + $0 }.joined(separator: "; "))
        guard replicates else { return }
        // A stream answers the server only between its appends.
        try query(
            """
            SELECT set_config(name, '1min', false) FROM pg_settings
            WHERE name = 'wal_sender_timeout' AND setting::int BETWEEN 1 AND 60000
            """)
    }

    deinit { PQfinish(handle) }

    var failure: ConnectorError { access.failure(String(cString: PQerrorMessage(handle))) }
    var version: String { PQparameterStatus(handle, "server_version").map { String(cString: $0) } ?? "" }
    var encodingName: String { PQparameterStatus(handle, "server_encoding").map { String(cString: $0) } ?? "UTF8" }
    var storesUTF8: Bool { encodingName == "UTF8" }

    func identity() throws(ConnectorError) -> String {
        try row(
            "SELECT system_identifier || '/' || oid FROM pg_control_system(), pg_database WHERE datname = current_database()",
            count: 1)[0]
    }

    // MARK: Statements

    /// Waits for more bytes of the server. Returns false if none have come in this time.
    func receive(atMost timeout: Duration) throws(ConnectorError) -> Bool {
        guard try DedicatedThread.wait(for: PQsocket(handle), atMost: timeout) else { return false }
        guard PQconsumeInput(handle) == 1 else { throw failure }
        return true
    }

    private func receive() throws(ConnectorError) {
        guard try receive(atMost: DatabaseAccess.silenceMax) else {
            throw access.failure("no answer in \(DatabaseAccess.silenceMax)")
        }
    }

    func flush() throws(ConnectorError) {
        while case let state = PQflush(handle), state != 0 {
            guard state == 1,
                try DedicatedThread.wait(for: PQsocket(handle), toWrite: true, atMost: DatabaseAccess.silenceMax),
                PQconsumeInput(handle) == 1
            else { throw failure }
        }
    }

    /// The rows of the last statement. A `COPY` has only begun when it returns.
    @discardableResult func query(_ statement: String) throws(ConnectorError) -> [[String?]] {
        try query(bytes: Array(statement.utf8))
    }

    /// Runs a statement whose bytes are already in the session's `client_encoding`.
    @discardableResult func query(bytes: [UInt8]) throws(ConnectorError) -> [[String?]] {
        code = nil
        guard !bytes.contains(0) else { throw access.failure("a text has a zero byte") }
        let isSent: Bool = (bytes + [0]).withUnsafeBytes {
            PQsendQuery(handle, $0.baseAddress?.assumingMemoryBound(to: CChar.self)) == 1
        }
        guard isSent else { throw failure }
        try flush()
        return try results()
    }

    func results() throws(ConnectorError) -> [[String?]] {
        var (rows, refusal): ([[String?]], ConnectorError?) = ([], nil)
        while true {
            do throws(ConnectorError) {
                while PQisBusy(handle) == 1 { try receive() }
            } catch { throw refusal ?? error }
            guard let result: OpaquePointer = PQgetResult(handle) else { break }
            defer { PQclear(result) }
            func field(_ letter: Unicode.Scalar) -> String? {
                PQresultErrorField(result, Int32(letter.value)).map { String(cString: $0) }
            }
            switch PQresultStatus(result) {
            case PGRES_COPY_IN, PGRES_COPY_OUT, PGRES_COPY_BOTH: return []
            case PGRES_FATAL_ERROR, PGRES_BAD_RESPONSE:
                guard refusal == nil else { break }
                code = field("C").map { SQLState($0) }
                let message: String = field("M") ?? String(cString: PQresultErrorMessage(result))
                refusal = access.failure([message, field("D"), field("H")].compactMap { $0 }.joined(separator: ". "))
            case PGRES_TUPLES_OK:
                rows = (0..<PQntuples(result)).map { row in
                    (0..<PQnfields(result)).map {
                        PQgetisnull(result, row, $0) == 1 ? nil : String(cString: PQgetvalue(result, row, $0))
                    }
                }
            default: changedCount = PQcmdTuples(result).map { atol($0) } ?? 0
            }
        }
        if let refusal { throw refusal }
        return rows
    }

    func read(_ select: String, into rows: RowEncoder, bytesMax: Int) throws(ConnectorError) -> Bool {
        let converter: CellConverter? = try ServerEncoding.of(self).map(CellConverter.init)
        return try copy(select, into: rows.cells, count: rows.fields.count) {
            converter?.convert(rows.cells, of: rows.fields)
            rows.add()
            return rows.size <= bytesMax || rows.makeRoom?(rows) == true
        }
    }

    /// The rows of a query with `count` columns. Unlike ``query(_:)``, it does not fail at a text that has no UTF-8.
    func texts(of select: String, count: Int) throws(ConnectorError) -> [[String?]] {
        guard let encoding: ServerEncoding = try ServerEncoding.of(self) else { return try query(select) }
        let cells: UnsafeMutablePointer<RowEncoder.Cell> = .allocate(capacity: count)
        defer { cells.deallocate() }
        var rows: [[String?]] = []
        _ = try copy(select, into: cells, count: count) {
            rows.append((0..<count).map { cells[$0].count < 0 ? nil : encoding.text(cells[$0].bytes) })
            return true
        }
        return rows
    }

    /// Puts each row of a query into `cells`, in the database's encoding, as long as `take` returns true.
    private func copy(
        _ select: String, into cells: UnsafeMutablePointer<RowEncoder.Cell>, count: Int, take: () -> Bool
    ) throws(ConnectorError) -> Bool {
        // With row security off, the server refuses the query rather than hide rows.
        try query(
            "SET row_security = off; COPY (\(select)) TO STDOUT" + (storesUTF8 ? "" : " (ENCODING '\(encodingName)')"))
        while true {
            var line: UnsafeMutablePointer<CChar>?
            let length: Int = Int(PQgetCopyData(handle, &line, 1))
            guard length > 0, let line else {
                guard length == 0 else { break }
                try receive()
                continue
            }
            Self.split(UnsafeMutableRawPointer(line).assumingMemoryBound(to: UInt8.self), length - 1, cells, count)
            let goesOn: Bool = take()
            PQfreemem(line)
            guard goesOn else { return false }
        }
        _ = try results()
        return true
    }

    /// Cuts a line of `COPY` at its tabs, and undoes its escapes in place.
    static func split(
        _ line: UnsafeMutablePointer<UInt8>, _ length: Int, _ cells: UnsafeMutablePointer<RowEncoder.Cell>, _ count: Int
    ) {
        let hasEscapes: Bool = memchr(line, 0x5C, length) != nil
        var start: Int = 0
        for index in 0..<count {
            let text: UnsafeMutablePointer<UInt8> = line + min(start, length)
            let left: Int = max(length - start, 0)
            var size: Int = memchr(text, 9, left).map { $0 - UnsafeMutableRawPointer(text) } ?? left
            start += size + 1
            if hasEscapes, size == 2, text[0] == 0x5C, text[1] == UInt8(ascii: "N") {
                cells[index] = .null
                continue
            }
            if hasEscapes, memchr(text, 0x5C, size) != nil { size = unescape(text, size) }
            cells[index] = RowEncoder.Cell(start: text, count: size)
        }
    }

    private static func unescape(_ text: UnsafeMutablePointer<UInt8>, _ size: Int) -> Int {
        var (from, to): (Int, Int) = (0, 0)
        while from < size {
            var byte: UInt8 = text[from]
            if byte == 0x5C, from + 1 < size {
                from += 1
                byte =
                    switch Unicode.Scalar(text[from]) {
                    case "b": 8
                    case "t": 9
                    case "n": 10
                    case "v": 11
                    case "f": 12
                    case "r": 13
                    default: text[from]
                    }
            }
            text[to] = byte
            (from, to) = (from + 1, to + 1)
        }
        return to
    }

    func quoted(_ name: String) -> String { SQLSpelling.quoted(name, by: "\"") }
    func literal(_ text: String) -> String { SQLSpelling.quoted(text, by: "'") }
    func value(of column: RemoteColumn) -> String { quoted(column.name) }

    func literal(of column: RemoteColumn) -> String {
        let name: String = quoted(column.name)
        guard !storesUTF8, !column.type.isNumeric else { return "quote_nullable(\(name))" }
        // Escapes spell each byte beyond ASCII, because it may have no equivalent in UTF-8.
        let escaped = "encode(convert_to(\(name)::text, '\(encodingName)'), 'escape')"
        return "coalesce('E''' || replace(\(escaped), '''', '''''') || '''', 'NULL')"
    }

    /// A literal for a text in the database's encoding.
    func literal(bytes: UnsafeBufferPointer<UInt8>) -> String {
        guard !storesUTF8 else { return literal(String(decoding: bytes, as: UTF8.self)) }
        return "E'" + bytes.map { "\\x" + Hex.padded($0, digits: 2) }.joined() + "'"
    }

    func condition(_ columns: [RemoteColumn], isAfter: Bool, _ literals: [String]) -> String {
        let names: String = columns.map { quoted($0.name) }.joined(separator: ", ")
        return "(\(names)) \(isAfter ? ">" : "<=") (\(literals.joined(separator: ", ")))"
    }

    func earlier(_ time: String, microseconds: Int64) -> String {
        "timestamptz \(time) - interval '\(microseconds) microseconds'"
    }

    func now(for column: RemoteColumn) -> String {
        column.type == .timestamptz ? "now()" : "(now() AT TIME ZONE \(literal(zone)))"
    }

    func hash(of fields: [TableBinding.Field]) -> String {
        let texts: [String] = fields.map { quoted($0.remote.name) }.map {
            "CASE WHEN \($0) IS NULL THEN chr(2) ELSE concat(\($0)) END COLLATE \"C\""
        }
        let encoding: String = encodingName == ServerEncoding.unchecked ? encodingName : "UTF8"
        return
            "('x' || left(md5(convert_to(\(texts.joined(separator: " || chr(1) || ")), '\(encoding)')), 12))::bit(48)::bigint"
    }

    func offset(_ statement: String) throws(ConnectorError) -> UInt64 {
        UInt64(try row(statement, count: 1)[0]) ?? 0
    }

    func stream(named name: String, slot: String, _ options: OptionValues) -> any ChangeStream {
        PostgresStream(self, name: name, slot: slot, publication: options.text("publication"))
    }

    // MARK: Sinks

    /// Whether the last error was a bad value, a broken constraint, an exceeded limit, or an exception of a trigger.
    var hasRefusedRow: Bool { ["22", "23", "54", "P0"].contains { code?.text.hasPrefix($0) == true } }

    var hasMetDuplicate: Bool { code == .uniqueViolation }

    func standardSchema() throws(ConnectorError) -> String {
        try row("SELECT coalesce(current_schema(), 'public')", count: 1)[0]
    }

    func typeName(for column: ColumnSchema, keyCount: Int) -> String {
        guard column.modifier == nil, column.type.element ?? column.type == .character else {
            return column.modifier?.vectorName ?? column.typeName
        }
        return column.type == .character ? "bpchar" : "bpchar[]"
    }

    func widening(_ column: RemoteColumn, of table: RemoteTable, to type: String) throws(ConnectorError) -> String {
        let collation: String = try row(
            """
            SELECT ' COLLATE ' || nullif(attcollation, 0)::regcollation FROM pg_attribute
            WHERE attrelid = \(table.id) AND attnum = \(column.id)
            """, count: 1)[0]
        return "ALTER COLUMN \(quoted(column.name)) TYPE \(type)\(collation)"
    }

    func traits(of table: RemoteTable, key: [String], others: [String]) throws(ConnectorError) -> TargetTraits {
        var traits: TargetTraits = TargetTraits()
        let ids: String = key.compactMap { table[$0]?.id }.map { "\($0)" }.joined(separator: ",")
        traits.upserts = try !query(
            """
            SELECT FROM pg_index, LATERAL (SELECT (indkey::int2[])[0:indnkeyatts - 1] AS key) k WHERE indrelid = \(table.id)
            AND indisunique AND NOT indisexclusion AND indimmediate AND indisvalid AND indpred IS NULL AND key @> '{\(ids)}' AND key <@ '{\(ids)}'
            """
        ).isEmpty
        traits.allowsTemporaryTables =
            try row("SELECT has_database_privilege(current_database(), 'TEMPORARY')", count: 1)[0] == "t"
        traits.selfReferences = try query(
            """
            SELECT conname, a.attname, b.attname FROM pg_constraint, unnest(conkey, confkey) k (own, other), pg_attribute a, pg_attribute b
            WHERE conrelid = \(table.id) AND confrelid = conrelid AND (a.attrelid, a.attnum, b.attrelid, b.attnum) = (conrelid, own, conrelid, other) ORDER BY 1, 2
            """)
        traits.referrer = try query(
            "SELECT conname FROM pg_constraint WHERE confrelid = \(table.id)"
        ).first?[0]
        for row in try query(
            """
            SELECT attname, attgenerated <> '', NOT collisdeterministic OR typname = 'citext'
            FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_collation c ON c.oid = attcollation
            WHERE attrelid = \(table.id) AND attnum > 0
            """)
        {
            let name: String = row[0] ?? ""
            if row[1] == "t" { traits.computed.append(name) }
            if row[2] == "t" { traits.exact[name] = "\(quoted(name))::text COLLATE \"C\"" }
        }
        for column in table.columns where column.modifier != nil && ![.text, .character].contains(column.type) {
            traits.casts[column.name] = column.declared
        }
        return traits
    }

    func upsertClause(key: [String], others: [String], in table: RemoteTable) -> String {
        let action: String = others.map { "\($0) = excluded.\($0)" }.joined(separator: ", ")
        return " ON CONFLICT (\(key.joined(separator: ", "))) DO "
            + (others.isEmpty ? "NOTHING" : "UPDATE SET " + action)
    }

    func deletion(ofOne condition: String, from table: String) -> String {
        "DELETE FROM \(table) WHERE (tableoid, ctid) = (SELECT tableoid, ctid FROM \(table) WHERE \(condition) LIMIT 1)"
    }
}
