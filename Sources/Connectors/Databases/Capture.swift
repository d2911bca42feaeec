internal import Actors
internal import Dataflow
internal import Log
internal import Synchronization

/// The main loop of change data capture, which reads the change stream of a PostgreSQL or MySQL database and appends
/// the changes to Dataprism's log. It also keeps each table's status up to date.
///
/// A ``CaptureSource`` connects, claims the replication slot and calls ``run()``, which returns only by throwing. Each
/// pass of the loop checks whether the tables were altered, and takes the transactions that were read. It adds the
/// finished chunks of running *copies*, which read the rows that a table already has, and submits all of this as one
/// batch. Then the pass reads the stream again.
///
/// A batch contains the stream's position together with the records that the position covers, so the next run continues
/// where the log ends. The database is told that it may discard changes only after the log has synced them.
final class Capture {
    let source: CaptureSource
    private let session: any DatabaseSession
    let task: SourceTask
    let stream: any ChangeStream
    let leases: ChunkLeases
    /// The connections for reading chunks that are not in use.
    var idle: [DatabaseLink] = []
    /// Selects the table that gets the next free reader, so that the copies share the readers.
    var served: Int = 0
    /// The text that each table's status shows at present.
    private var shown: [String: String] = [:]
    private let watch: CatalogueWatch
    /// The phases (loading, live, stopped and so on) that were last declared to the log, by topic. The value is nil
    /// before the first declaration.
    private var declared: [String: SourcePhase]?

    /// Holds the stream offset up to which the log has synced the captured changes.
    private final class Synced: Sendable {
        let offset: Atomic<UInt64> = Atomic(0)
    }

    /// How often the status is renewed, and how often a position is appended that covers no records.
    private static let lookInterval: Duration = .milliseconds(500)
    /// The limit at which the numbering of transactions starts again, between two appends and long before an overflow.
    private static let commitNumberMax: Int32 = 1 << 30

    var isMySQL: Bool { session.isMySQL }

    init(_ source: CaptureSource, _ session: any DatabaseSession, _ stream: any ChangeStream, _ task: SourceTask) {
        self.source = source
        self.session = session
        self.stream = stream
        self.task = task
        leases = ChunkLeases(task)
        watch = CatalogueWatch(session, stream, task)
    }

    func run() async throws(ConnectorError) {
        let tables: CapturedTables = try await open()
        defer { for table in tables.all { table.copy = nil } }
        task.openProgress { [access = source.access, server = stream.position.server] in
            DatabaseEnds(access, server: server)
        }
        var reported: SourceProgress.Report?
        let synced: Synced = Synced()
        let backlogEnd: UInt64 = try stream.end()
        try await declarePhases(of: tables, hasCaughtUp: false, onlyIncomplete: true)
        try await watch.begin()
        var (recorded, lookAt): (StreamPosition?, ContinuousClock.Instant) = (nil, .now)
        var (behindSince, schemaVersion): (Int64?, Int) = (nil, 0)
        while true {
            guard !Task.isCancelled else { throw .cancelled }
            let schemas: [String: TableSchema] = task.schemas(after: &schemaVersion)
            var batch: TaskBatch = TaskBatch()
            if !schemas.isEmpty { try tables.adopt(schemas) }
            markComplete(tables.all, in: &batch)
            try await watch.vouch(for: tables)
            let isLookDue: Bool = .now >= lookAt
            if isLookDue {
                try watch.look(at: tables, behindSince: behindSince, into: &batch)
                for table in tables.all { show(table) }
                lookAt = .now + Self.lookInterval
            }
            let began: ContinuousClock.Instant = .now
            try tables.take(into: &batch)
            try await beginHolds(tables)
            for table in tables.all where table.copy != nil { try await addChunks(of: table, tables, to: &batch) }
            try await leases.recallAbandoned(of: tables)
            try await leases.exchange(&batch, tables)
            for table in tables.all {
                // Until the stream reaches that offset, a column that looks new or dropped may turn out to be a renamed
                // column.
                if let changes: [SchemaChange] = table.changes, changes != table.toldChanges,
                    stream.position.offset >= table.state?.described ?? .max
                {
                    try batch.set(changes, of: table.fed.schema.topic)
                    table.toldChanges = changes
                }
                guard exchange(&table.isChanged, with: false), let state: CaptureState = table.state else { continue }
                batch.set(table.positionName, to: try StoredJSON.bytes(state))
                show(table)
            }
            let position: StreamPosition = stream.position
            let report: SourceProgress.Report = tables.report(at: position)
            let hasCaughtUp: Bool = position.offset >= backlogEnd
            // A table is marked as stale before the other tables go on without it, and as live only after its rows are
            // appended.
            try await declarePhases(of: tables, hasCaughtUp: hasCaughtUp, onlyIncomplete: true)
            endHolds(tables, in: &batch)
            if !batch.isEmpty || isLookDue && position != recorded {
                batch.set(CaptureSource.streamName, to: try StoredJSON.bytes(position))
                try await task.submit(batch, reaching: report) {
                    synced.offset.store(position.offset, ordering: .releasing)
                }
                recorded = position
                // After a slow pass, the server may have ended the stream. The batch is flushed now, so that the next
                // try does not have to process it again.
                if .now > began + Self.lookInterval { try await task.flush() }
            } else if report != reported {
                task.reach(report)
            }
            reported = report
            try await declarePhases(of: tables, hasCaughtUp: hasCaughtUp, onlyIncomplete: false)
            if tables.commitNumber > Self.commitNumberMax {
                try await task.flush()
                tables.commitNumber = 0
            }
            let isCopying: Bool = try await readChunks(of: tables)
            try stream.confirm(synced.offset.load(ordering: .acquiring))
            let timeout: Duration = try watch.lookBeforeReading(tables)
            behindSince = try await stream.read(into: tables, timeout: isCopying ? .milliseconds(2) : timeout)
            // MySQL's library cannot read without waiting.
            guard tables.hasRecords, !isCopying, !isMySQL, behindSince == nil else { continue }
            try await task.gather(tables.committedBytes) { () async throws(ConnectorError) in
                behindSince = try await stream.read(into: tables, timeout: .zero)
                return behindSince == nil ? tables.committedBytes : .max
            }
        }
    }

    /// Tells the log the phases that have changed, and waits until it has them.
    private func declarePhases(of tables: CapturedTables, hasCaughtUp: Bool, onlyIncomplete: Bool)
        async throws(ConnectorError)
    {
        var phases: [String: SourcePhase]?
        for table in tables.all {
            guard let phase: SourcePhase = table.phase(hasCaughtUp: hasCaughtUp), !onlyIncomplete || !phase.isComplete,
                phase != table.declaredPhase
            else { continue }
            if phases == nil { phases = declared ?? [:] }
            phases?[table.fed.schema.topic] = phase
            table.declaredPhase = phase
        }
        guard phases != nil || declared == nil else { return }
        declared = phases ?? [:]
        try await task.declare(phases ?? [:])
    }

    /// Loads the tables' stored states, opens the stream at the stored position, and describes the tables. If the
    /// server no longer has the changes from that position on, the tables are copied again.
    private func open() async throws(ConnectorError) -> CapturedTables {
        let (positions, server): ([String: [UInt8]], String) = (try await task.positions(), try session.identity())
        var all: [CapturedTable] = []
        for fed in task.tables {
            let state: CaptureState? = try StoredJSON.value(positions[CapturedTable.positionName(fed)])
            all.append(CapturedTable(fed, name: fed.schema.remoteName, state: state, isMySQL: isMySQL))
            all.last?.wasComplete = FirstCopyMarker.isSet(for: fed, in: positions)
            all.last?.isHeld = positions[CapturedTable.holdName(fed)] != nil
            all.last?.toldChanges = try [SchemaChange](of: fed.schema.topic, in: positions)
        }
        var known: StreamPosition? = try StoredJSON.value(positions[CaptureSource.streamName])
        if let old: StreamPosition = known, old.server != server,
            let same: StreamPosition = try stream.find(old, on: server)
        {
            known = same
            for table in all {
                guard var state: CaptureState = table.state, state.server == old.server else { continue }
                // The old server's offsets mean nothing on the new server.
                if max(state.since, state.described) > old.offset { state.hasGap = true }
                (state.server, state.since, state.described) = (server, 0, 0)
                table.state = state
            }
            task.note("after a failover, it goes on from its GTIDs on the server \(server)")
        }
        if let first: CapturedTable = all.first, all.allSatisfy({ $0.state?.server ?? server != server }) {
            throw ConnectorError(CapturedTables.otherServer(first.name))
        }
        for table in all {
            table.repairAfterLeases()
            guard let start: RowNumbers.Start = table.state?.numbering else { continue }
            table.numbers = try await RowNumbers.read(table.fed, from: start, task)
        }
        // A table that an earlier version of Dataprism has copied needs its `FirstCopyMarker` before a lost slot causes
        // a new copy.
        var marks = TaskBatch()
        markComplete(all, in: &marks)
        try await task.append(marks)
        let start: StreamPosition? = known?.server == server ? known : nil
        let loss: String? = try await stream.open(at: start, server: server) { (loss) async throws(ConnectorError) in
            // After a crash, the old position must not seem to fit the new slot.
            var void: TaskBatch = TaskBatch()
            void.set(CaptureSource.streamName, to: [])
            try await task.append(void)
            // A new slot waits for the server's open transactions.
            let text: String = known == nil ? "waiting for the database's open transactions" : loss
            for table in all { task.show(text, of: table.fed) }
        }
        let tables: CapturedTables = CapturedTables(
            all, session: session, stream: stream, task: task, server: server,
            bytesMax: source.options.text("transaction_memory").flatMap(ByteSize.bytes) ?? 1 << 30)
        for table in try tables.changed(among: all) {
            let isLost: Bool = loss != nil && table.state?.server == server
            if isLost {
                table.state?.since = 0
                table.state?.described = 0
            }
            try tables.look(
                at: table, keepsDescription: loss == nil && table.state?.hasGap == false && stream.tellsAlterations)
            if isLost, let loss, table.trouble == nil {
                tables.copyAgain(table, because: loss)
            }
            show(table)
        }
        return tables
    }

    /// Updates the table's status with its failure, or else with its warnings and the progress of its copy.
    private func show(_ table: CapturedTable) {
        var failure: String? = table.trouble ?? table.copy?.failure
        if failure == nil, table.state?.copy == nil, let schemaMismatch: SchemaMismatch = table.state?.misfit {
            failure = ([schemaMismatch.text(for: table.fed.schema)] + table.warnings).joined(separator: "; ")
        }
        if table.fed.schema.continuesAfterGaps { table.state?.lack = nil }
        if let lack: String = table.state?.lack {
            failure =
                failure
                ?? "\(table.name) may lack rows: \(lack). It has no key, so it cannot be copied again. To get all "
                + "rows, create the source with a new topic. To go on with those that it has, run "
                + "ALTER SOURCE \(table.fed.schema.currentName) SET (on_gap = 'continue')"
        }
        let frozen: String? = table.changes?.trouble(of: table.name, frozen: table.state?.binding.frozen)
        // A table that only lacks a dropped or added column still equals the database's table in its other columns.
        if table.changes?.allSatisfy({ $0.kind == .dropped || $0.kind == .added }) == false {
            failure = failure ?? frozen
        }
        table.isFailing = failure != nil
        let notes: [String] =
            [frozen].compactMap(\.self) + table.warnings
            + (table.state?.copy.map {
                [
                    ($0.only == nil ? "copying" : "copying the values of new columns") + ": \($0.rows) rows so far"
                        + ($0.lentRows.map { ", \($0) of them by other nodes" } ?? "")
                ]
            } ?? [])
        let text: String? = failure ?? (notes.isEmpty ? nil : notes.joined(separator: "; "))
        guard shown.updateValue(text ?? "", forKey: table.positionName) != text ?? "" else { return }
        task.show(text, of: table.fed, isFailure: failure != nil)
    }
}
