internal import Actors

/// A source copies a PostgreSQL table with queries while it also receives the table's changes from the replication
/// stream. To combine the two, it must know which changes the copied rows already contain. These methods begin and end
/// the snapshots in which the rows are read, and tell which transactions each snapshot sees.
extension PostgresSession {
    /// How often a standby is asked for a snapshot without running transactions.
    private static let triesMax: Int = 200

    func awaitWriters(of table: RemoteTable) async throws(ConnectorError) {
        let ids: String = ([String(table.id)] + table.files.keys).joined(separator: ", ")
        let holders: String = """
            SELECT virtualtransaction FROM pg_locks WHERE granted AND relation IN (\(ids))
            AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
            AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock')
            """
        var waiting: Set<String?> = Set(try query(holders).joined())
        while !waiting.isEmpty {
            try await ConnectorError.sleep(for: .milliseconds(10))
            waiting.formIntersection(try query(holders).joined())
        }
    }

    func beginSnapshot(of table: RemoteTable, isExact: Bool) async throws(ConnectorError) -> DatabaseSnapshot {
        let replayed: UInt64? = try query("SELECT pg_last_wal_replay_lsn() - '0/0' WHERE pg_is_in_recovery()")
            .first?[0].flatMap { UInt64($0) }
        for _ in 0..<Self.triesMax {
            // A snapshot that is older than the lock could find a rewritten table empty.
            try query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; LOCK \(source(table)) IN ACCESS SHARE MODE")
            let snapshot: PostgresSnapshot = try snapshot()
            // A standby does not tell which transactions are running. But it sees all that it had replayed before.
            guard let replayed, snapshot.oldest != snapshot.next else {
                return DatabaseSnapshot { id, _ in snapshot.sees(id) }
            }
            guard isExact else { return DatabaseSnapshot { _, end in end <= replayed } }
            try query("COMMIT")
            try await ConnectorError.sleep(for: .milliseconds(50))
        }
        throw access.failure(
            "\(table.fullName) has no key, so a standby can copy it only at a moment without open transactions")
    }

    func snapshot() throws(ConnectorError) -> PostgresSnapshot {
        let text: String = try row("SELECT txid_current_snapshot()", count: 1)[0]
        guard let snapshot = PostgresSnapshot(text) else { throw access.failure("\(text) is no snapshot") }
        return snapshot
    }

    func endSnapshot() throws(ConnectorError) -> UInt64 {
        try query("COMMIT")
        return try wakeStreams()
    }

    /// Writes a message, which makes the server flush its log. Returns its offset.
    func wakeStreams() throws(ConnectorError) -> UInt64 {
        try offset(
            """
            SET LOCAL synchronous_commit = local;
            SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()
            ELSE pg_logical_emit_message(true, 'dataprism', '') END - '0/0'
            """)
    }
}
