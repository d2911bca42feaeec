internal import Actors
internal import CPQ
internal import Dataflow

/// Manages the replication slot, in which PostgreSQL keeps the changes that the source has not confirmed. These methods
/// check whether the slot still continues from the source's position and who reads it, and they rename it, drop it and
/// prepare it for a failover.
extension PostgresStream {
    /// A living reader confirms a new offset well within this time.
    private static let ownerTimeout: Duration = .seconds(3)
    /// A standby that is further behind the slot than this would hold the stream up for long.
    private static let standbyLagMax: Int = 16 << 20

    /// How far the slot was confirmed, if it is there and a condition holds.
    func slotOffset(where condition: String) throws(ConnectorError) -> UInt64? {
        try session.query(
            "SELECT confirmed_flush_lsn - '0/0' FROM pg_replication_slots WHERE slot_name = '\(slot)' AND \(condition)"
        ).first?[0].flatMap { UInt64($0) }
    }

    static func text(_ offset: UInt64) -> String {
        [offset >> 32, offset & 0xFFFF_FFFF].map { String($0, radix: 16) }.joined(separator: "/")
    }

    func hasOtherOwner(beyond offset: UInt64?) async throws(ConnectorError) -> Bool {
        guard let first: UInt64 = try slotOffset(where: "active") else { return false }
        _ = try session.wakeStreams()
        let end: ContinuousClock.Instant = .now + Self.ownerTimeout
        while .now < end {
            try await ConnectorError.sleep(for: .milliseconds(20))
            guard let later: UInt64 = try slotOffset(where: "active") else { return false }
            if later > max(first, offset ?? 0) { return true }
        }
        guard first > offset ?? .max else { return false }
        throw session.access.failure(
            "another installation holds the slot \(slot), and has read more of it than this one")
    }

    /// Returns why the slot cannot continue from the position `known`, or nil if it can.
    func loss(at known: StreamPosition?) throws(ConnectorError) -> String? {
        let lost: String =
            "the replication slot was lost or given up at the limit \(SlotLimit.option.name), with changes that were not read"
        let restored: String = "the server was put back to an earlier state"
        // A slot that is ahead has discarded changes that Dataprism's log lacks.
        guard let known, let kept: UInt64 = try slotOffset(where: "wal_status <> 'lost'"), kept <= known.offset else {
            return lost
        }
        guard try known.offset <= end() else { return restored }
        guard kept < known.offset, let last: StreamPosition.Commit = known.last else { return nil }
        // A slot falls back after a crash, and after a restore. Only after a crash does it deliver the same commits
        // again.
        let begins: [[String?]]
        do throws(ConnectorError) {
            // The server must convert no text, because that can fail.
            begins = try session.query(
                """
                SET LOCAL client_encoding = '\(ServerEncoding.unchecked)';
                SELECT encode(substr(data, 2, 8), 'hex'), encode(substr(data, 10, 8), 'hex')
                FROM pg_logical_slot_peek_binary_changes('\(slot)', '\(Self.text(known.offset))', NULL,
                    'proto_version', '1', 'publication_names', \(pluginNames))
                WHERE substr(data, 1, 1) = 'B' AND substr(data, 2, 8) < int8send(\(known.offset))
                ORDER BY substr(data, 2, 8) DESC LIMIT 1
                """)
        } catch {
            guard session.code == .undefinedObject else { throw error }
            return lost
        }
        let found: StreamPosition.Commit? = begins.first.map {
            StreamPosition.Commit(
                offset: UInt64($0[0] ?? "", radix: 16) ?? 0,
                time: (Int64($0[1] ?? "", radix: 16) ?? 0) &+ PgOutput.epoch)
        }
        return found == (last.offset >= kept ? last : nil) ? nil : restored
    }

    /// Ends the session of an earlier task, which may not know that its client is gone.
    func release() async throws(ConnectorError) {
        let ending: String =
            "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name = '\(slot)' AND active"
        for _ in 0..<100 {
            guard try !session.query(ending).isEmpty else { return }
            try await ConnectorError.sleep(for: .milliseconds(20))
        }
    }

    func dropSlot() async throws(ConnectorError) {
        try await release()
        try session.query(
            "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '\(slot)'")
    }

    /// Renames the slot. The call is safe to repeat after a failure.
    func rename(to name: String) async throws(ConnectorError) {
        try await release()
        try session.query(
            """
            SELECT pg_copy_logical_replication_slot(slot_name, '\(name)') FROM pg_replication_slots WHERE slot_name = '\(slot)'
            AND wal_status <> 'lost' AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '\(name)')
            """)
        try await dropSlot()
    }

    func heldBytes() throws(ConnectorError) -> Int64? {
        try session.query(
            "SELECT \(Self.endOfLog) - restart_lsn FROM pg_replication_slots WHERE slot_name = '\(slot)' AND wal_status <> 'lost'"
        ).first?[0].flatMap { Int64($0) }
    }

    /// Drops the slot, unless somebody reads it, or has confirmed more of it than Dataprism has stored. Returns whether
    /// the slot was dropped.
    ///
    /// - Parameter offset: how far Dataprism has stored the stream. nil if it has nothing of this slot.
    func giveUpSlot(readUpTo offset: UInt64?) throws(ConnectorError) -> Bool {
        try !session.query(
            """
            SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '\(slot)' AND NOT active
            AND database = current_database() AND confirmed_flush_lsn - '0/0' <= \(offset ?? .max)
            """
        ).isEmpty
    }

    // MARK: Failover

    /// Whether the slot should become a failover slot, or cease to be one. nil if it is right as it is.
    ///
    /// Standbys can keep a copy of a failover slot. But such a slot tells nothing that the standbys in
    /// `synchronized_standby_slots` lack, so it stands still while one of them is away. A promoted server often still
    /// names the slots of its former primary there.
    func changeOfFailover() throws(ConnectorError) -> Bool? {
        guard PQserverVersion(session.handle) >= 170_000 else { return nil }
        return try session.query(
            """
            SELECT NOT failover FROM pg_replication_slots own
            WHERE slot_name = '\(slot)' AND wal_status <> 'lost' AND NOT pg_is_in_recovery() AND failover = EXISTS (
                SELECT FROM string_to_table(current_setting('synchronized_standby_slots', true), ',') entry
                WHERE NOT EXISTS (
                    SELECT FROM pg_replication_slots standby WHERE standby.slot_name = lower(btrim(entry, ' "'))
                    AND standby.active
                    AND (own.failover OR own.confirmed_flush_lsn - standby.restart_lsn < \(Self.standbyLagMax))))
            """
        ).first.map { $0[0] == "t" }
    }

    /// Adjusts whether the slot is a failover slot. Call it only while no session reads the slot.
    func adjustFailover(through sender: PostgresSession) throws(ConnectorError) {
        guard let isWanted: Bool = try changeOfFailover() else { return }
        try sender.query("ALTER_REPLICATION_SLOT \(session.quoted(slot)) (FAILOVER \(isWanted))")
        guard !isWanted else { return }
        pendingNote =
            "a standby in the server's setting synchronized_standby_slots is away, so the slot \(slot) is no failover slot "
            + "until that standby is back. A failover meanwhile would cause a new copy"
    }
}

/// The option `max_slot_size`. A replication slot makes PostgreSQL keep its write-ahead log, so a paused source could
/// fill the server's disk. Beyond this limit, the source gives its slot up.
enum SlotLimit {
    static let option = ConnectorOption(
        "max_slot_size", .text,
        "For sources: if they are paused or stopped while the server keeps more of its log for them than this, they drop "
            + "their slot, and copy their tables again later. With `none`, they never do.", standard: "4GB"
    ).inPlace

    /// Returns the limit in bytes, or nil if there is no limit.
    static func bytes(_ options: OptionValues) -> Int? { options.text(option.name).flatMap(ByteSize.bytes) }

    static func check(_ options: [String: String]) throws(OptionProblem) {
        guard let size: String = options[option.name], size != "none", ByteSize.bytes(size) == nil else { return }
        throw OptionProblem(
            "option \"\(option.name)\" is '\(size)', but must be a size such as '20GB', or 'none'", option: option.name)
    }
}
