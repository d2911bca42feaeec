internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

// A user may commit to a database and then query Dataprism, expecting to see that commit. Such a query waits until the
// source has read as far as the database's own log (the WAL or the binary log) reached when the query began. This file
// provides both sides of that comparison for PostgreSQL and MySQL: it finds where the database's log ends now, and
// reports how far a source has read.

extension DatabaseConnector: PositionedConnector {
    func positioning(of table: TableSchema) -> Positioning {
        // All databases of a server share its log.
        let server = "\(table.options["host"] ?? ""):\(table.options["port"] ?? "\(kind.product.port)")"
        return Positioning(
            kind.spelling == .mySQL ? .gtids : .lsn, server: server, isPolled: table.options["cursor"] != nil)
    }
}

/// Asks a database where its log ends. It has a session of its own, because the task's thread waits for the stream.
final class DatabaseEnds: EndFinder {
    private let access: DatabaseAccess
    /// The identity of the server that the stream reads.
    private let server: String
    private let link: DatabaseLink
    /// A separate connection for flushes, because a flush waits for the server's disk and must not hold up ``end()``.
    private let flushLink = Mutex<DatabaseLink?>(nil)
    /// Whether the link's session is known to reach that server. After an error, the link connects anew.
    private let isChecked = Atomic(false)

    init(_ access: DatabaseAccess, server: String) {
        self.access = access
        self.server = server
        link = DatabaseLink(access)
    }

    func end() async throws(ConnectorError) -> SourceEnd {
        let wasChecked = isChecked.exchange(false, ordering: .relaxed)
        let end: SourceEnd = try await link.run { session throws(ConnectorError) in
            if !wasChecked { try self.check(session) }
            return try session.sourceEnd()
        }
        isChecked.store(true, ordering: .relaxed)
        return end
    }

    private func check(_ session: any DatabaseSession) throws(ConnectorError) {
        guard try session.identity() != server else { return }
        throw access.failure("the address now leads to another server than the one that the source reads")
    }

    func flush() async throws(ConnectorError) {
        let link = flushLink.withLock { known in
            let link = known ?? DatabaseLink(access)
            known = link
            return link
        }
        try await link.run { session throws(ConnectorError) in _ = try (session as? PostgresSession)?.wakeStreams() }
    }
}

/// Finds the end of a polled table's input. Such a table has no position in the server's log, so its offsets are times:
/// a poll sees everything that was committed when the poll began.
struct PollEnds: EndFinder {
    static var now: UInt64 { UInt64(MonotonicClock.nanoseconds) }

    func end() -> SourceEnd { SourceEnd(offsets: [Self.now]) }
}

extension PostgresSession {
    /// Returns the offset of the next insert into the WAL, because an asynchronous commit lies before that offset but
    /// maybe beyond the written part. The stream gets only flushed WAL, and the server may not flush a page's header or
    /// an open transaction for a long time, so the result says whether a flush is needed.
    func sourceEnd() throws(ConnectorError) -> SourceEnd {
        func offset(_ function: String) -> String {
            "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE \(function)() END - '0/0'"
        }
        let row = try row(
            "SELECT \(offset("pg_current_wal_insert_lsn")), \(offset("pg_current_wal_flush_lsn")), pg_is_in_recovery()",
            count: 3)
        guard let inserted = UInt64(row[0]), let flushed = UInt64(row[1]) else {
            throw access.failure("the server does not say where its log ends")
        }
        var end = SourceEnd(offsets: [inserted])
        end.needsFlush = flushed < inserted
        if row[2] == "t" { end.lag = nil }
        return end
    }
}

extension MySQLSession {
    /// The GTIDs are read first, so that all of them lie before the offset.
    func sourceEnd() throws(ConnectorError) -> SourceEnd {
        let row = try row("SELECT @@global.\(isMariaDB ? "gtid_binlog_state" : "gtid_executed"), @@read_only", count: 2)
        var end = SourceEnd(offsets: [try endOfLog()])
        end.gtids = GTIDSet(row[0])
        // As a rule, only a replica is read-only. A writable server may be a replica too, so it gets a moment to catch
        // up.
        end.lag = ["0", "OFF"].contains(row[1]) ? .seconds(1) : nil
        return end
    }
}

extension CapturedTables {
    /// Reports the progress that readers may count on once Dataprism's log has all changes up to `position`.
    func report(at position: StreamPosition) -> SourceProgress.Report {
        var obstacles: [String: SourceObstacle.Kind] = [:]
        for table in all {
            if table.trouble != nil || table.isFailing {
                obstacles[table.fed.schema.topic] = .failing
            } else if table.state == nil || table.state?.copy != nil {
                obstacles[table.fed.schema.topic] = .copying
            }
        }
        return SourceProgress.Report(
            SourceOffsets(offsets: [position.offset], gtids: position.gtids), obstacles: obstacles)
    }
}
