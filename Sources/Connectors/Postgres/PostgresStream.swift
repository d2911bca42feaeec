internal import Actors
internal import CPQ
internal import Dataflow
internal import Log

/// The changes of a replication slot, with the slot and the publications that belong to it.
final class PostgresStream: ChangeStream {
    private let session: PostgresSession
    private let slot: String
    /// The user's own. nil if this stream keeps two: `slot` for all changes, and `inserts`.
    private let publication: String?
    /// For tables without an identity. If their updates were published, the server would refuse them.
    private var inserts: String { slot + "_inserts" }
    private var sender: PostgresSession?
    private lazy var decoder: PgOutput = PgOutput(session)
    private(set) var position: StreamPosition = StreamPosition(server: "", offset: 0)
    private var confirmed: UInt64 = 0
    private var (told, heard): (ContinuousClock.Instant, ContinuousClock.Instant) = (.now, .now)

    let tellsAlterations: Bool = false

    init(_ session: PostgresSession, slot: String, publication: String?) {
        (self.session, self.slot, self.publication) = (session, slot, publication)
    }

    func open(at known: StreamPosition?, server: String, willWait: () -> Void) async throws(ConnectorError) -> Bool {
        // The stream must not wait long for a table's lock.
        try session.query("SET lock_timeout = '1s'")
        try session.query(
            """
            PREPARE without_identity AS SELECT c.oid
            FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
            WHERE pubname = '\(slot)' AND relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid
                AND indisvalid AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END)
            """)
        // The server looks them up as of each change, so they must be older than the slot.
        var isNew: Bool = false
        for (name, changes) in publication == nil ? [(slot, "insert, update, delete"), (inserts, "insert")] : []
        where try session.query("SELECT FROM pg_publication WHERE pubname = '\(name)'").isEmpty {
            if !isNew { try await dropSlot() }
            isNew = true
            try session.query(
                "CREATE PUBLICATION \(name) WITH (publish = '\(changes), truncate', publish_via_partition_root)")
        }
        let sender: PostgresSession = try PostgresSession(
            session.access, hosts: await session.access.hosts(), replicates: true)
        try await release()
        let found: [String?]? = try session.query(
            "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = '\(slot)' AND wal_status <> 'lost'"
        ).first
        // A slot that is ahead has let go of changes that the log lacks.
        let kept: UInt64? = found?[0].flatMap { UInt64($0) }
        let goesOn: Bool = known.map { kept ?? .max <= $0.offset } ?? false
        if let known, goesOn {
            position = known
        } else {
            willWait()
            try await dropSlot()
            try sender.query("CREATE_REPLICATION_SLOT \(slot) LOGICAL pgoutput NOEXPORT_SNAPSHOT")
            let start: UInt64 = try session.offset(
                "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = '\(slot)'")
            position = StreamPosition(server: server, offset: start)
        }
        let names: String = session.literal(publication.map(session.quoted) ?? "\(slot),\(inserts)")
        let start: String = [position.offset >> 32, position.offset & 0xFFFF_FFFF].map { String($0, radix: 16) }
            .joined(separator: "/")
        try sender.query(
            "START_REPLICATION SLOT \(slot) LOGICAL \(start) (proto_version '1', publication_names \(names))")
        (self.sender, heard) = (sender, .now)
        return goesOn
    }

    /// A standby has the identity and the offsets of its primary.
    func find(_ other: StreamPosition, on server: String) -> StreamPosition? { nil }

    /// Ends the session of an earlier task, which may not know that its client is gone.
    private func release() async throws(ConnectorError) {
        let ending: String =
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '\(slot)' AND active"
        for _ in 0..<100 {
            guard try !session.query(ending).isEmpty else { return }
            try await ConnectorError.sleep(for: .milliseconds(20))
        }
    }

    private func dropSlot() async throws(ConnectorError) {
        try await release()
        try session.query(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '\(slot)'")
    }

    func remove() async throws(ConnectorError) {
        try await dropSlot()
        if publication == nil { try session.query("DROP PUBLICATION IF EXISTS \(slot), \(inserts)") }
    }

    func include(_ table: RemoteTable) throws(ConnectorError) {
        if let publication {
            guard let problem: String = try session.lacks(table, in: publication) else { return }
            throw ConnectorError(problem)
        }
        let wanted: String = table.identity.isEmpty ? inserts : slot
        let present: [String] = try members().filter { $0.id == String(table.id) }.map(\.publication)
        guard present != [wanted] else { return }
        let changes: [String] =
            present.map { "ALTER PUBLICATION \($0) DROP TABLE ONLY \(session.name(of: table))" }
            + ["ALTER PUBLICATION \(wanted) ADD TABLE ONLY \(session.name(of: table))"]
        try session.query(changes.joined(separator: "; "))
    }

    func tablesWithoutIdentity() throws(ConnectorError) -> [UInt32] {
        publication == nil
            ? try session.query("EXECUTE without_identity").compactMap { $0[0].flatMap { UInt32($0) } } : []
    }

    func keepOnly(_ tables: [RemoteTable]) throws(ConnectorError) {
        for member in try members() where !tables.contains(where: { String($0.id) == member.id }) {
            try session.query("ALTER PUBLICATION \(member.publication) DROP TABLE ONLY \(member.name)")
        }
    }

    private func members() throws(ConnectorError) -> [(publication: String, id: String, name: String)] {
        try session.query(
            """
            SELECT pubname, prrelid, prrelid::regclass FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid
            WHERE pubname IN ('\(slot)', '\(inserts)')
            """
        ).map { ($0[0] ?? "", $0[1] ?? "", $0[2] ?? "") }
    }

    static let endOfLog: String =
        "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END"

    func end() throws(ConnectorError) -> UInt64 { try session.offset("SELECT \(Self.endOfLog) - '0/0'") }

    func heldBytes() throws(ConnectorError) -> Int64? {
        try session.query("SELECT \(Self.endOfLog) - restart_lsn FROM pg_replication_slots WHERE slot_name = '\(slot)'")
            .first?[0].flatMap { Int64($0) }
    }

    // MARK: Reading

    func read(into tables: CapturedTables, patience: Duration) async throws(ConnectorError) -> Int64? {
        guard let sender else { return nil }
        let end: ContinuousClock.Instant = .now + patience
        var hasMoved: Bool = false
        while true {
            var buffer: UnsafeMutablePointer<CChar>?
            let count: Int = Int(PQgetCopyData(sender.handle, &buffer, 1))
            guard count >= 0 else {
                _ = try sender.results()
                throw session.access.failure("the server has ended the stream")
            }
            guard let buffer else {
                if decoder.isInTransaction {
                    if try sender.receive(atMost: .seconds(1)) { heard = .now }
                    try confirm(confirmed)
                    continue
                }
                let isWaiting: Bool = try sender.receive(atMost: hasMoved ? .zero : patience)
                if isWaiting { heard = .now }
                guard isWaiting else { return nil }
                continue
            }
            defer { PQfreemem(buffer) }
            var message: WireCursor = WireCursor(
                UnsafeRawPointer(buffer).assumingMemoryBound(to: UInt8.self), count: count)
            if message.byte() == UInt8(ascii: "k") {
                // The server has sent all transactions before this offset, so an idle table holds back nothing.
                let offset: UInt64 = message.big(8)
                message.skip(8)
                if message.byte() == 1 { try tell() }
                guard !decoder.isInTransaction else { continue }
                (position.offset, hasMoved) = (max(position.offset, offset), true)
                if .now >= end { return nil }
                continue
            }
            message.skip(24)
            guard let offset: UInt64 = try decoder.read(&message, into: tables) else { continue }
            (position.offset, hasMoved) = (max(position.offset, offset), true)
            if tables.isFull || .now >= end { return decoder.time }
        }
    }

    func confirm(_ offset: UInt64) throws(ConnectorError) {
        let now: ContinuousClock.Instant = .now
        guard now < heard + DatabaseAccess.streamSilenceMax || told < now - .seconds(10) else {
            throw session.access.failure("the stream has been silent for \(DatabaseAccess.streamSilenceMax)")
        }
        guard now >= told + (offset > confirmed ? .milliseconds(100) : .seconds(5)) else { return }
        confirmed = max(confirmed, offset)
        try tell(asksForSign: now >= heard + .seconds(5))
    }

    private func tell(asksForSign: Bool = false) throws(ConnectorError) {
        guard let sender else { return }
        var message: [UInt8] = [UInt8(ascii: "r")]
        let time: UInt64 = UInt64(truncatingIfNeeded: WallClock.microseconds - PgOutput.epoch)
        for number in [position.offset, confirmed, confirmed, time] {
            withUnsafeBytes(of: number.bigEndian) { message += $0 }
        }
        message.append(asksForSign ? 1 : 0)
        guard PQputCopyData(sender.handle, message.map { CChar(bitPattern: $0) }, Int32(message.count)) >= 0 else {
            throw sender.failure
        }
        try sender.flush()
        if told < .now - .seconds(10) { heard = .now }
        told = .now
    }
}
