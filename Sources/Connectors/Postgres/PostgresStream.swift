internal import Actors
internal import CPQ
internal import Dataflow
internal import Log

/// The ``ChangeStream`` through which sources follow the changes of PostgreSQL tables. It reads the changes from a
/// logical replication slot, ``PgOutput`` decodes them, and the stream confirms its progress to the server.
///
/// The stream also manages the slot and, unless the user has named a publication, the publications. PostgreSQL does not
/// report `ALTER` statements in the stream, so this class provides *fingerprints*: texts that change when a table's
/// entries in the catalogue do. A *look* is one such check of the catalogue.
final class PostgresStream: ChangeStream {
    let session: PostgresSession
    let slot: String
    private let own: String
    /// The publication that the user has named. If it is nil, the stream keeps two: `own` for all changes, and
    /// `inserts`.
    private let publication: String?
    /// The publication for tables without a replica identity, which publishes only inserts. If their updates were
    /// published, the server would refuse these updates.
    private var inserts: String { own + "_inserts" }
    private var sender: PostgresSession?
    private(set) lazy var decoder = PgOutput(session)
    /// Whether the sender must be replaced, because the slot cannot be altered while it is read.
    private var needsNewSender: Bool = false
    /// A note that the next read adds to the source's status.
    var pendingNote: String?
    /// The transactions that the last check for lost keys, and the last check of the fingerprints, may not have seen.
    private var unseenByKeys = UnseenTransactions()
    private var unseenByTables = UnseenTransactions()
    private(set) var position: StreamPosition = StreamPosition(server: "", offset: 0)
    private var confirmed: UInt64 = 0
    private var (told, heard): (ContinuousClock.Instant, ContinuousClock.Instant) = (.now, .now)

    let tellsAlterations: Bool = false

    private static let lagMicrosecondsMax: Int64 = 500_000

    init(_ session: PostgresSession, name: String, slot: String, publication: String?) {
        (self.session, self.slot, self.publication, own) = (session, slot, publication, name)
    }

    /// The publications as the plug-in takes them, and as a list in a query.
    var pluginNames: String { session.literal(publication.map(session.quoted) ?? "\(own),\(inserts)") }
    private var listedNames: String { publication.map { session.literal($0) } ?? "'\(own)', '\(inserts)'" }

    func open(at known: StreamPosition?, server: String, willWait: (String) async throws(ConnectorError) -> Void)
        async throws(ConnectorError)
        -> String?
    {
        if let publication, try session.query("SELECT FROM pg_publication WHERE pubname = \(listedNames)").isEmpty {
            throw ConnectorError(
                "there is no publication \(session.quoted(publication)): create it, with the sources' tables")
        }
        // The stream must not wait long for a table's lock. Planning its questions costs more than answering them.
        try session.query("SET lock_timeout = '1s'; SET plan_cache_mode = force_generic_plan")
        try session.query("PREPARE horizon AS SELECT \(UnseenTransactions.Horizon.values); \(fingerprintsStatement)")
        try session.query(
            """
            PREPARE without_identity AS SELECT \(UnseenTransactions.Horizon.values), (SELECT string_agg(c.oid::text, ' ')
            FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
            WHERE pubname = '\(own)' AND (\(session.virtualColumnInIdentity) IS NOT NULL
                OR relreplident <> 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisvalid
                    AND indimmediate AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END)))
            """)
        // The server looks publications up as of each change, so they must be older than the slot.
        var isNew: Bool = false
        for (name, changes) in publication == nil ? [(own, "insert, update, delete"), (inserts, "insert")] : []
        where try session.query("SELECT FROM pg_publication WHERE pubname = '\(name)'").isEmpty {
            if !isNew { try await dropSlot() }
            isNew = true
            try session.query(
                "CREATE PUBLICATION \(name) WITH (publish = '\(changes), truncate', \(session.publicationOptions))")
        }
        if publication == nil { try publishGeneratedColumns() }
        let sender: PostgresSession = try await takeSlot()
        let loss: String? = try loss(at: known)
        if let loss {
            try await willWait(loss)
            try await dropSlot()
            try sender.query("CREATE_REPLICATION_SLOT \(session.quoted(slot)) LOGICAL pgoutput NOEXPORT_SNAPSHOT")
            try adjustFailover(through: sender)
            position = StreamPosition(
                server: server, offset: try slotOffset(where: "true") ?? 0, last: StreamPosition.Commit())
        } else if let known {
            position = known
        }
        try start(sender)
        return loss
    }

    /// Returns a new session for the slot, and ends that of any earlier reader.
    private func takeSlot() async throws(ConnectorError) -> PostgresSession {
        sender = nil
        let new = try PostgresSession(session.access, hosts: await session.access.hosts(), replicates: true)
        try await release()
        try adjustFailover(through: new)
        return new
    }

    private func start(_ new: PostgresSession) throws(ConnectorError) {
        let encoding: ServerEncoding? = try ServerEncoding.of(session)
        let command: String =
            "START_REPLICATION SLOT \(session.quoted(slot)) LOGICAL \(Self.text(position.offset)) "
            + "(proto_version '1', publication_names \(pluginNames))"
        if encoding != nil { try new.query("SET client_encoding = '\(ServerEncoding.unchecked)'") }
        try new.query(bytes: encoding?.encoded(command) ?? Array(command.utf8))
        decoder.begin(encoding: encoding)
        sender = new
        heard = .now
        needsNewSender = false
    }

    func checkServer() throws(ConnectorError) { needsNewSender = try changeOfFailover() != nil }

    /// Mends a publication that an earlier version of Dataprism, or of the server, has made. PostgreSQL 18 refuses to
    /// update a table if its replica identity has a generated column that the publication leaves out.
    ///
    /// The publication has the same changes as before, so no table needs a new copy. Its comment tells ``inclusion``
    /// that.
    private func publishGeneratedColumns() throws(ConnectorError) {
        let version: String = "SELECT xmin FROM pg_publication WHERE pubname = '\(own)'"
        guard session.checksGeneratedColumns,
            let before: String = try session.query("\(version) AND pubgencols <> 's'").first?[0]
        else { return }
        let after: String = try session.row(
            "BEGIN; ALTER PUBLICATION \(own) SET (\(PostgresSession.generatedColumnsOption)); \(version)", count: 1)[0]
        try session.query("COMMENT ON PUBLICATION \(own) IS 'Version \(after) continues version \(before)'; COMMIT")
    }

    /// No position needs translating after a failover, because a standby has the identity and the offsets of its
    /// primary.
    func find(_ other: StreamPosition, on server: String) -> StreamPosition? { nil }

    func remove() async throws(ConnectorError) {
        try await dropSlot()
        if publication == nil { try session.query("DROP PUBLICATION IF EXISTS \(own), \(inserts)") }
    }

    // MARK: Tables

    /// An expression for the entries by which the table `c` is published. Each has a new id when it is made again. A
    /// table that is not listed itself can be unlogged for a while, which gives it a new file.
    private var inclusion: String {
        let schemas: String =
            PQserverVersion(session.handle) < 150_000
            ? "NULL" : "SELECT s.oid FROM pg_publication_namespace s WHERE pnpubid = p.oid AND pnnspid = c.relnamespace"
        let version: String = """
            coalesce(substring(obj_description(p.oid, 'pg_publication')
                FROM '^Version ' || p.xmin::text || ' continues version ([0-9]+)$'), p.xmin::text)
            """
        return """
            (SELECT string_agg(concat_ws(' ', p.oid, \(version), (\(schemas)), coalesce(r.oid, c.relfilenode)), ',' ORDER BY p.oid)
            FROM pg_publication p LEFT JOIN pg_publication_rel r ON prpubid = p.oid AND prrelid = c.oid
            WHERE pubname IN (\(listedNames)) AND (r.oid IS NOT NULL OR \(publication != nil)))
            """
    }

    /// An expression for a published table of which `c` is a partition. The stream reports the changes of `c` as that
    /// table's.
    private var publishedParent: String {
        """
        (SELECT min(prrelid)::regclass FROM pg_partition_ancestors(c.oid) JOIN pg_publication_rel ON prrelid = relid
        JOIN pg_publication p ON p.oid = prpubid WHERE relid <> c.oid AND pubviaroot AND pubname IN (\(listedNames)))
        """
    }

    /// Prepares the query for the tables' fingerprints. It uses the versions of the catalogue's rows, which also show a
    /// change that was undone.
    private var fingerprintsStatement: String {
        """
        PREPARE fingerprints (oid[]) AS SELECT concat_ws('/', c.oid, \(inclusion), \(publishedParent),
            (WITH RECURSIVE tree AS (SELECT c.oid AS id UNION ALL SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = id)
                SELECT sum((SELECT xmin::text::bigint FROM pg_class WHERE oid = id)
                    + (SELECT coalesce(sum(xmin::text::bigint), 0) FROM pg_index WHERE indrelid = id)
                    + (SELECT coalesce(sum(xmin::text::bigint), 0) FROM pg_inherits WHERE inhrelid = id)) FROM tree),
            (SELECT sum(xmin::text::bigint) FROM pg_attribute WHERE attrelid = c.oid),
            (SELECT sum(xmin::text::bigint) FROM pg_enum))
        FROM unnest($1) WITH ORDINALITY named (number, place)
        LEFT JOIN pg_class c ON c.oid = number ORDER BY place
        """
    }

    func fingerprints(of names: [String]) throws(ConnectorError) -> [String] {
        try session.query("EXECUTE fingerprints (ARRAY[\(names.map(session.id).joined(separator: ", "))])")
            .map { $0[0] ?? "" }
    }

    var keysInDoubtSince: ContinuousClock.Instant? { publication == nil ? unseenByKeys.doubtSince : nil }
    var tablesInDoubtSince: ContinuousClock.Instant? { unseenByTables.doubtSince }
    var mayHideAlteration: Bool { unseenByTables.mayPrecedeLastCommit }

    func beginLookAtTables() throws(ConnectorError) {
        unseenByTables.noteLook(try horizon(in: session.row("EXECUTE horizon", count: 2)), at: position.offset)
    }

    private func horizon(in row: [String]) throws(ConnectorError) -> UnseenTransactions.Horizon {
        guard let horizon = UnseenTransactions.Horizon(row) else {
            throw session.access.failure("\(row[0]) is no snapshot")
        }
        return horizon
    }

    func include(_ table: RemoteTable) throws(ConnectorError) -> String {
        if publication == nil { try publish(table) }
        let found: [String] = try session.row(
            "SELECT \(inclusion), \(publishedParent) FROM pg_class c WHERE c.oid = \(table.id)", count: 2)
        guard found[1].isEmpty else {
            throw ConnectorError(
                "\(table.fullName) is a partition of \(found[1]), and the server publishes its changes as that table's: "
                    + "give this source a connection of its own, or filter the other in a view")
        }
        if let publication, let problem: String = try session.lacks(table, in: publication) {
            throw ConnectorError(problem)
        }
        return found[0]
    }

    private func publish(_ table: RemoteTable) throws(ConnectorError) {
        let wanted: String = table.identity.isEmpty ? inserts : own
        let present: [String] = try members(where: "prrelid = \(table.id)").map(\.publication)
        if present != [wanted] { try move(session.name(of: table), from: present, to: wanted) }
    }

    private func move(_ table: String, from present: [String], to wanted: String) throws(ConnectorError) {
        let changes: [String] =
            present.map { "ALTER PUBLICATION \($0) DROP TABLE ONLY \(table)" }
            + ["ALTER PUBLICATION \(wanted) ADD TABLE ONLY \(table)"]
        try session.query(changes.joined(separator: "; "))
    }

    func excludeUpdates(of id: UInt32) throws(ConnectorError) {
        for member in try members(where: "prrelid = \(id) AND pubname = '\(own)'") {
            do throws(ConnectorError) {
                try move(member.name, from: [own], to: inserts)
            } catch {
                // The table is locked, so the next look tries again.
                guard session.code == .lockNotAvailable else { throw error }
            }
        }
    }

    func caveat() -> String? { nil }

    func tablesWithoutIdentity() throws(ConnectorError) -> [UInt32] {
        let row: [String] = try session.row("EXECUTE without_identity", count: 3)
        unseenByKeys.noteLook(try horizon(in: row), at: position.offset)
        // Such a table may be locked, so that the caller cannot move it yet.
        if !row[2].isEmpty { unseenByKeys.requireLook() }
        return row[2].split(separator: " ").compactMap { UInt32($0) }
    }

    func keepOnly(_ tables: [RemoteTable]) throws(ConnectorError) {
        for member in try members() where !tables.contains(where: { String($0.id) == member.id }) {
            try session.query("ALTER PUBLICATION \(member.publication) DROP TABLE ONLY \(member.name)")
        }
    }

    private func members(where condition: String = "true") throws(ConnectorError) -> [(
        publication: String, id: String, name: String
    )] {
        try session.query(
            """
            SELECT pubname, prrelid, prrelid::regclass FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid
            WHERE pubname IN ('\(own)', '\(inserts)') AND \(condition)
            """
        ).map { ($0[0] ?? "", $0[1] ?? "", $0[2] ?? "") }
    }

    static let endOfLog: String =
        "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END"

    func end() throws(ConnectorError) -> UInt64 { try session.offset("SELECT \(Self.endOfLog) - '0/0'") }

    // MARK: Reading

    func read(into tables: CapturedTables, timeout: Duration) async throws(ConnectorError) -> Int64? {
        if needsNewSender { try start(await takeSlot()) }
        if let note: String = pendingNote.take() { tables.task.note(note) }
        guard let sender else { return nil }
        // Without any timeout, it still reads for a while what is waiting.
        let end: ContinuousClock.Instant = .now + (timeout == .zero ? .milliseconds(20) : timeout)
        var hasMoved: Bool = false
        while true {
            var buffer: UnsafeMutablePointer<CChar>?
            let count: Int = Int(PQgetCopyData(sender.handle, &buffer, 1))
            guard count >= 0 else {
                do throws(ConnectorError) { _ = try sender.results() } catch {
                    // The publication was missing when a change was made. No reader ever gets past that.
                    if sender.code == .undefinedObject { try await dropSlot() }
                    throw error
                }
                throw session.access.failure("the server has ended the stream")
            }
            guard let buffer else {
                if decoder.isInTransaction {
                    if try sender.receive(atMost: .seconds(1)) { heard = .now }
                    try confirm(confirmed)
                    continue
                }
                let isWaiting: Bool = try sender.receive(atMost: hasMoved ? .zero : timeout)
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
                unseenByKeys.noteProgress(to: offset)
                unseenByTables.noteProgress(to: offset)
                (position.offset, hasMoved) = (max(position.offset, offset), true)
                if .now >= end { return nil }
                continue
            }
            message.skip(24)
            guard let offset: UInt64 = try decoder.read(&message, into: tables) else { continue }
            (position.offset, hasMoved) = (max(position.offset, offset), true)
            position.last = decoder.commit
            unseenByKeys.noteCommit(of: decoder.id, end: offset, mayAlter: decoder.mayAlter)
            unseenByTables.noteCommit(of: decoder.id, end: offset, mayAlter: decoder.mayAlter)
            guard tables.isFull || .now >= end else { continue }
            // A stream that is far behind would tell of a lost key too late.
            if WallClock.microseconds - decoder.time > Self.lagMicrosecondsMax { unseenByKeys.requireLook() }
            return decoder.time
        }
    }

    func confirm(_ offset: UInt64) throws(ConnectorError) {
        let now: ContinuousClock.Instant = .now
        guard now < heard + DatabaseAccess.streamSilenceMax || told < now - .seconds(10) else {
            throw session.access.failure("the stream has been silent for \(DatabaseAccess.streamSilenceMax)")
        }
        guard now >= told + (offset > confirmed ? .milliseconds(100) : .seconds(5)) else { return }
        confirmed = max(confirmed, offset)
        try tell(asksForHeartbeat: now >= heard + .seconds(5))
    }

    private func tell(asksForHeartbeat: Bool = false) throws(ConnectorError) {
        guard let sender else { return }
        var message: [UInt8] = [UInt8(ascii: "r")]
        let time: UInt64 = UInt64(truncatingIfNeeded: WallClock.microseconds - PgOutput.epoch)
        for number in [position.offset, confirmed, confirmed, time] {
            withUnsafeBytes(of: number.bigEndian) { message += $0 }
        }
        message.append(asksForHeartbeat ? 1 : 0)
        guard PQputCopyData(sender.handle, message.map { CChar(bitPattern: $0) }, Int32(message.count)) >= 0 else {
            throw sender.failure
        }
        try sender.flush()
        if told < .now - .seconds(10) { heard = .now }
        told = .now
    }
}
