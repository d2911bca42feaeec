/// Tells a PostgreSQL source when it must check again whether its tables were altered, so that it need not query the
/// catalogue all the time. Such a check is called a *look*.
///
/// The replication stream does not report `ALTER` statements, and leaves out each transaction that has changed no
/// published row. But such a transaction leaves a gap among the ids of the other transactions, or moves the stream
/// beyond the last commit that was reported. ``PostgresStream`` reports commits and progress to this type, which
/// watches for these traces. The file also parses PostgreSQL's snapshots.
struct UnseenTransactions {
    typealias Instant = ContinuousClock.Instant

    /// Which transactions had not ended when a look began.
    struct Horizon {
        /// Two values for a `SELECT`. Unlike the snapshot, `age` also counts the ids above the last one that has ended.
        static let values = """
            txid_current_snapshot(), age((txid_snapshot_xmax(txid_current_snapshot()) % 4294967296)::text::xid)
            """

        fileprivate var running: Set<UInt32>
        fileprivate var next: UInt32

        /// Parses a result row that begins with the columns of ``values``.
        init?(_ row: [String]) {
            guard let snapshot = PostgresSnapshot(row[0]), let newer = UInt32(row[1]) else { return nil }
            next = snapshot.next &+ newer
            running = snapshot.running.union((0..<min(newer, idsMax)).map { snapshot.next &+ $0 })
            // A standby names no running transaction but the oldest.
            if snapshot.oldest != snapshot.next { running.insert(snapshot.oldest) }
        }
    }

    /// The first id that neither the last look nor the stream knows of.
    private var next: UInt32 = 0
    /// The transactions that ran during the last look, and that the stream has not delivered since.
    private var running: Set<UInt32> = []
    /// The later ids that the stream has passed over, and since when.
    private var gaps: [UInt32: Instant] = [:]
    /// The last look, or the last commit that was told, accounts for the log up to this offset.
    private var explainedOffset: UInt64 = 0
    /// Since when the stream has been beyond ``explainedOffset``.
    private var aheadSince: Instant?
    /// When the stream first moved after the last look.
    private var movedAt: Instant?
    /// Since when a look has been needed, whatever the stream tells later.
    private var neededSince: Instant? = .now
    /// Queries see a commit later than the stream does, so running transactions are looked at again after this pause.
    private var pause: Duration = .zero
    private var lookedAt: Instant = .now

    /// More transactions than this are not followed one by one.
    private static let idsMax: UInt32 = 1000
    private static let pauses: ClosedRange<Duration> = .milliseconds(20) ... .seconds(2)

    /// Since when the catalogue may differ from what the last look has found. It may lie in the future.
    var doubtSince: Instant? {
        let ended: Instant? = running.isEmpty ? nil : movedAt ?? lookedAt + pause
        return [neededSince, aheadSince, gaps.values.min(), ended].compactMap(\.self).min()
    }

    /// Whether a transaction that the last look has not seen may have committed before the last delivered transaction.
    var mayPrecedeLastCommit: Bool { neededSince != nil || !gaps.isEmpty || !running.isEmpty }

    mutating func noteLook(_ horizon: Horizon, at offset: UInt64) {
        pause =
            movedAt == nil
            ? min(max(pause * 8, Self.pauses.lowerBound), Self.pauses.upperBound) : Self.pauses.lowerBound
        next = horizon.next
        running = horizon.running
        gaps = [:]
        explainedOffset = offset
        aheadSince = nil
        movedAt = nil
        neededSince = nil
        lookedAt = .now
    }

    mutating func requireLook() { neededSince = neededSince ?? .now }

    /// The server has sent all transactions before this offset.
    mutating func noteProgress(to offset: UInt64) {
        guard offset > explainedOffset, aheadSince == nil else { return }
        aheadSince = .now
        movedAt = movedAt ?? aheadSince
    }

    /// Notes a transaction that the stream has delivered. If it may have altered the catalogue, it stays in doubt until
    /// a look has seen it.
    mutating func noteCommit(of id: UInt32, end: UInt64, mayAlter: Bool) {
        guard neededSince == nil else { return }
        explainedOffset = max(explainedOffset, end)
        aheadSince = nil
        movedAt = movedAt ?? .now
        if Int32(bitPattern: id &- next) >= 0 {
            guard id &- next < Self.idsMax, gaps.count < Self.idsMax else { return requireLook() }
            for step in 0..<(id &- next) + (mayAlter ? 1 : 0) { gaps[next &+ step] = .now }
            next = id &+ 1
        } else if !mayAlter {
            gaps[id] = nil
            running.remove(id)
        }
    }
}

/// The answer of `txid_current_snapshot()`, with the short ids that the stream has.
struct PostgresSnapshot: Sendable {
    /// All transactions before this one had ended.
    let oldest: UInt32
    /// No transaction from this one on had ended.
    let next: UInt32
    /// The transactions between `oldest` and `next` that were running. A standby does not report them.
    let running: Set<UInt32>

    init?(_ text: String) {
        let ids: [UInt32] = text.split { $0 == ":" || $0 == "," }.compactMap {
            UInt64($0).map { UInt32(truncatingIfNeeded: $0) }
        }
        guard ids.count >= 2 else { return nil }
        oldest = ids[0]
        next = ids[1]
        running = Set(ids.dropFirst(2))
    }

    func sees(_ id: UInt32) -> Bool { Int32(bitPattern: id &- next) < 0 && !running.contains(id) }
}
