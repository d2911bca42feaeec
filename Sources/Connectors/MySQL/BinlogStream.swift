internal import Actors
internal import CMariaDB
internal import Dataflow
internal import Glibc

/// The ``ChangeStream`` through which sources follow the changes of MySQL and MariaDB tables. It connects to the server
/// as a replica does and receives the binary log, whose events ``BinlogEvents`` decodes. An offset has the number of a
/// log file in its upper 32 bits, and a position in that file in its lower 32 bits.
final class BinlogStream: ChangeStream {
    private let session: MySQLSession
    /// The replica's server id. It is random, because the server ends an older stream with the same id, and a clone of
    /// this installation must not end this stream.
    private let replicaID: UInt32 = .random(in: 1 << 30 ... .max)
    private var sender: MySQLSession?
    private let events: BinlogEvents
    /// Whether the last event was a heartbeat, so that the library has no more in its buffer.
    private var isQuiet: Bool = false
    private var heard: ContinuousClock.Instant = .now

    let tellsAlterations: Bool = true
    var position: StreamPosition { events.position }

    /// The server's error code for a log position that it no longer has.
    private static let placeIsGone: UInt32 = 1236

    init(_ session: MySQLSession) { (self.session, events) = (session, BinlogEvents(session)) }

    static func offset(file: String, _ place: UInt64) -> UInt64 {
        (file.split(separator: ".").last.flatMap { UInt64($0) } ?? 0) << 32 | min(place, 0xFFFF_FFFF)
    }

    /// Asks for the log, and reads the first event. Returns 0, or else the server's error.
    private static func ask(_ sender: MySQLSession, file: String, place: UInt64, id: UInt32) throws(ConnectorError)
        -> UInt32
    {
        try sender.query(
            """
            SET @master_binlog_checksum = @@global.binlog_checksum, @source_binlog_checksum = @@global.binlog_checksum,
            @master_heartbeat_period = 50000000, @source_heartbeat_period = 50000000, @mariadb_slave_capability = 4
            """)
        guard
            let request: UnsafeMutablePointer<MARIADB_RPL> = mariadb_rpl_init_ex(
                sender.handle, UInt32(MARIADB_RPL_VERSION))
        else { throw sender.failure }
        defer { mariadb_rpl_close(request) }
        // Swift cannot call the function for options, which has variable arguments.
        (request.pointee.filename, request.pointee.filename_length) = (strdup(file), UInt32(file.utf8.count))
        (request.pointee.start_position, request.pointee.server_id) = (UInt(place), id)
        guard mariadb_rpl_open(request) == 0 else { throw sender.failure }
        return next(of: sender) == nil ? max(mysql_errno(sender.handle), 1) : 0
    }

    /// The next event, until the next call. The library's own reader would allocate for each one. nil after an error.
    private static func next(of sender: MySQLSession) -> WireCursor? {
        let count: UInt = mysql_net_read_packet(sender.handle)
        guard count > 1, count < 0xFFFF_FFFF, let bytes = sender.handle.pointee.net.read_pos, bytes[0] == 0 else {
            return nil
        }
        return WireCursor(bytes + 1, count: Int(count) - 1)
    }

    /// Returns whether the user may read the binary log. The check asks for a file that cannot exist, and the session
    /// cannot be used afterwards.
    static func isAllowed(_ session: MySQLSession) throws(ConnectorError) -> Bool {
        ![1045, 1227].contains(try ask(session, file: "none", place: 4, id: 0))
    }

    func open(at known: StreamPosition?, server: String, willWait: (String) async throws(ConnectorError) -> Void)
        async throws(ConnectorError)
        -> String?
    {
        events.queries.foldsNames = try session.row("SELECT @@lower_case_table_names", count: 1)[0] != "0"
        if let known, try await begin(at: known) { return nil }
        guard try await begin(at: session.endPosition(server: server)) else {
            throw session.access.failure("the end of the binary log cannot be read")
        }
        return "the server has purged binary logs that were not read, or was put back to an earlier state"
    }

    func find(_ other: StreamPosition, on server: String) throws(ConnectorError) -> StreamPosition? {
        try session.offset(after: other.gtids ?? [:]).map {
            StreamPosition(server: server, offset: $0, gtids: other.gtids)
        }
    }

    private func begin(at start: StreamPosition) async throws(ConnectorError) -> Bool {
        let sender: MySQLSession = try MySQLSession(
            session.access, hosts: await session.access.hosts(), silenceMax: DatabaseAccess.streamSilenceMax)
        let number: String = String(start.offset >> 32)
        let stem: String = try session.logStatus()[0].split(separator: ".").dropLast().joined(separator: ".")
        let file: String = stem + "." + String(repeating: "0", count: max(6 - number.count, 0)) + number
        var code: UInt32 = try Self.ask(sender, file: file, place: start.offset & 0xFFFF_FFFF, id: replicaID)
        // The file's description follows its name.
        if code == 0, let description: WireCursor = Self.next(of: sender) {
            guard events.begin(at: start, description: description) else { return false }
            self.sender = sender
            return true
        }
        code = mysql_errno(sender.handle)
        guard code == Self.placeIsGone else { throw sender.failure }
        return false
    }

    func read(into tables: CapturedTables, timeout: Duration) async throws(ConnectorError) -> Int64? {
        guard let sender else { return nil }
        try await events.probePartitions(of: tables)
        let socket: Int32 = mysql_get_socket(sender.handle)
        let end: ContinuousClock.Instant = .now + timeout
        if isQuiet, try !DedicatedThread.wait(for: socket, atMost: timeout) {
            guard .now < heard + DatabaseAccess.streamSilenceMax else {
                throw session.access.failure("the stream has been silent for \(DatabaseAccess.streamSilenceMax)")
            }
            return nil
        }
        defer { heard = .now }
        while true {
            guard let event: WireCursor = Self.next(of: sender) else {
                throw mysql_errno(sender.handle) == 0
                    ? session.access.failure("the server has ended the stream") : sender.failure
            }
            isQuiet = try events.read(event, into: tables)
            guard !events.isInTransaction else { continue }
            guard !isQuiet, try DedicatedThread.wait(for: socket, atMost: .zero) else { return nil }
            if tables.isFull || .now >= end { return events.time }
        }
    }

    func end() throws(ConnectorError) -> UInt64 { try session.endOfLog() }

    func fingerprints(of names: [String]) throws(ConnectorError) -> [String] {
        Array(repeating: try session.unloggedReplication().map { "\($0)" } ?? "", count: names.count)
    }

    func include(_ table: RemoteTable) throws(ConnectorError) -> String {
        guard let problem: String = try session.whyUnlogged(table) else { return "" }
        throw ConnectorError(problem)
    }

    func caveat() throws(ConnectorError) -> String? { try session.unloggedReplication()?.problem }

    // The server keeps nothing for a replica.
    func confirm(_ offset: UInt64) {}
    func heldBytes() -> Int64? { nil }
    func hasOtherOwner(beyond offset: UInt64?) -> Bool { false }
    func tablesWithoutIdentity() -> [UInt32] { [] }
    func excludeUpdates(of id: UInt32) {}
    func keepOnly(_ tables: [RemoteTable]) {}
    func remove() {}
}
