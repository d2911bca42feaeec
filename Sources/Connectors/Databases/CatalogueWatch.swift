internal import Actors
internal import Dataflow
internal import Log

/// Decides when change data capture asks the database's catalogue whether the captured tables were altered.
/// PostgreSQL's stream does not report alterations, and asking costs time. So the watch asks when the stream gives
/// reason to doubt the last answer, and otherwise rarely. It first compares *fingerprints*, cheap texts that change
/// when a table is altered, and reads a full description only where they differ.
///
/// On the same schedule, the watch retries stopped tables, looks for new tables, and reports the source's lag. The
/// ``Capture`` loop calls it in each pass.
final class CatalogueWatch {
    private typealias Instant = ContinuousClock.Instant

    private let session: any DatabaseSession
    private let stream: any ChangeStream
    private let task: SourceTask
    private var list = TableList([:])
    /// Where the stream was before the last read, and at the last call of ``look(at:behindSince:into:)``.
    private var readOffset: UInt64 = 0
    private var lastOffset: UInt64 = 0
    private var heldBytes: Int64?
    /// The earliest times for the next look for lost keys, and for the next look at the fingerprints.
    private var keysAllowed: Instant = .now
    private var fingerprintsAllowed: Instant = .now
    /// The earliest time for the next check of the catalogue that records have to wait for.
    private var vouchingAllowed: Instant = .now
    /// When the fingerprints are read although the stream has given no reason.
    private var routineDue: Instant = .now
    /// When the next table is described although its fingerprint is the same. `describedCount` selects that table.
    private var descriptionDue: Instant = .now + descriptionInterval
    private var describedCount = 0
    /// When a table that gets no changes is next described. A new right or setting may repair such a table, and the
    /// stream does not report that.
    private var retryDue: Instant = .now
    private var retriedCount = 0
    private var retries = Backoff(first: .milliseconds(500), most: routineInterval)
    /// How many tables got no changes at the last look.
    private var stoppedCount = 0

    /// How long the stream may take to explain a transaction, before lost keys and fingerprints are looked for.
    private static let keyTimeout: Duration = .milliseconds(10)
    private static let fingerprintTimeout: Duration = .milliseconds(100)
    /// The bounds of the pause between two looks that records wait for.
    private static let vouchingPauses: ClosedRange<Duration> = .milliseconds(50) ... .milliseconds(250)
    private static let routineInterval: Duration = .seconds(10)
    private static let descriptionInterval: Duration = .seconds(60)
    /// The longest read of a stream that has just moved, and of one that has not.
    private static let busyTimeout: Duration = .milliseconds(10)
    private static let idleTimeout: Duration = .milliseconds(100)

    init(_ session: any DatabaseSession, _ stream: any ChangeStream, _ task: SourceTask) {
        self.session = session
        self.stream = stream
        self.task = task
    }

    func begin() async throws(ConnectorError) { list = TableList(try await task.positions()) }

    /// Looks for tables that have lost their key, if that check is due. Call it before each read of the stream. Returns
    /// how long that read may wait for a change.
    func lookBeforeReading(_ tables: CapturedTables) throws(ConnectorError) -> Duration {
        let hasMoved: Bool = exchange(&readOffset, with: stream.position.offset) != stream.position.offset
        let timeout: Duration = hasMoved ? Self.busyTimeout : Self.idleTimeout
        guard let doubt: Instant = stream.keysInDoubtSince else { return timeout }
        let wait: Duration = max(doubt + Self.keyTimeout, keysAllowed) - .now
        guard wait <= .zero else { return min(max(wait, .milliseconds(1)), timeout) }
        try lookForLostKeys(tables)
        return Self.busyTimeout
    }

    /// Looks for published tables that have lost their key, because the database refuses its users' updates of such a
    /// table. The check runs at once, but takes at most a twentieth of the time.
    private func lookForLostKeys(_ tables: CapturedTables) throws(ConnectorError) {
        let began: Instant = .now
        let ids: [UInt32] = try stream.tablesWithoutIdentity()
        keysAllowed = .now + min((.now - began) * 20, .milliseconds(500))
        for id in ids {
            let fed: [CapturedTable] = tables.all.filter { $0.remote?.id == id }
            for table in fed { try tables.look(at: table) }
            // A table that was renamed, or whose changes cannot be captured any more, is not published anew. Its
            // updates are excluded instead, so that the database accepts them again.
            if fed.allSatisfy({ $0.trouble != nil || $0.remote?.id != id }) { try stream.excludeUpdates(of: id) }
        }
    }

    /// Checks for unnoticed alterations before the records that were read go to the log. If the records came after such
    /// an alteration, as when a partition with rows was attached, answers would show a state that the database never
    /// had.
    func vouch(for tables: CapturedTables) async throws(ConnectorError) {
        guard tables.hasRecords else { return }
        let due: Instant = max(.now + Self.keyTimeout, vouchingAllowed)
        while stream.mayHideAlteration {
            let wait: Duration = due - .now
            guard wait > .zero, !tables.isFull else { return try compareFingerprints(of: tables) }
            _ = try await stream.read(into: tables, timeout: min(wait, try lookBeforeReading(tables)))
        }
    }

    /// Checks the catalogue for changes of the tables, if a check is due. Call it about twice a second.
    func look(at tables: CapturedTables, behindSince: Int64?, into batch: inout TaskBatch) throws(ConnectorError) {
        tables.settleClaims(at: stream.position.offset)
        let now: Instant = .now
        let isInDoubt: Bool = stream.tablesInDoubtSince.map { now >= $0 + Self.fingerprintTimeout } ?? false
        if now >= routineDue {
            heldBytes = try stream.heldBytes()
            try stream.checkServer()
            try compareFingerprints(of: tables)
            routineDue = .now + Self.routineInterval
        } else if isInDoubt, now >= fingerprintsAllowed {
            try compareFingerprints(of: tables)
        }
        try retryStoppedTable(among: tables)
        if !stream.tellsAlterations, now >= descriptionDue {
            // One table in turn is described anyway, for what no fingerprint shows.
            try tables.look(at: tables.all[describedCount % tables.all.count])
            describedCount += 1
            descriptionDue = .now + Self.descriptionInterval
        }
        // MySQL's stream reports alterations only for the tables that it feeds, so any of its events may have created a
        // table.
        if exchange(&lastOffset, with: stream.position.offset) != stream.position.offset, stream.tellsAlterations {
            list.isInDoubt = true
        }
        try list.look(session, task.tables, into: &batch)
        let age: Int64 = behindSince.map { max(WallClock.microseconds - $0, 0) } ?? 0
        task.report(SourceLag(records: age == 0 ? 0 : nil, microseconds: age, heldBytes: heldBytes))
    }

    private func compareFingerprints(of tables: CapturedTables) throws(ConnectorError) {
        let began: Instant = .now
        try stream.beginLookAtTables()
        let changed: [CapturedTable] = try tables.changed(among: tables.all)
        let pause: Duration = (.now - began) * 20
        fingerprintsAllowed = .now + min(pause, .seconds(5))
        vouchingAllowed = .now + min(max(pause, Self.vouchingPauses.lowerBound), Self.vouchingPauses.upperBound)
        list.isInDoubt = true
        for table in changed {
            try tables.look(at: table, keepsDescription: stream.tellsAlterations && table.trouble == nil)
        }
    }

    private func retryStoppedTable(among tables: CapturedTables) throws(ConnectorError) {
        let stopped: [CapturedTable] = tables.all.filter { $0.trouble != nil }
        if exchange(&stoppedCount, with: stopped.count) < stopped.count {
            retries.reset()
            retryDue = .now
        }
        guard !stopped.isEmpty, .now >= retryDue else { return }
        try tables.look(at: stopped[retriedCount % stopped.count])
        retriedCount += 1
        retryDue = .now + retries.next() / stopped.count
    }
}
