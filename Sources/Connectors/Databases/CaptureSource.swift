internal import Actors
internal import Dataflow
internal import Log
internal import Reading
internal import Synchronization

/// Captures the changes of a database's tables from one stream, and copies the rows that they had before.
struct CaptureSource: SplitSource {
    let access: DatabaseAccess
    /// Of any table of the group.
    let options: OptionValues

    static let streamName: String = "stream"

    func run(_ task: SourceTask) async throws(ConnectorError) {
        let session: any DatabaseSession = try await access.connect()
        let missing: [String] = try session.missing(toCapture: nil, options)
        guard missing.isEmpty else { throw access.failure(missing.joined(separator: ". ")) }
        // A task that was replaced fails here, before it takes the stream from its successor.
        let positions: [String: [UInt8]] = try await task.positions()
        var proof: TaskBatch = TaskBatch()
        proof.set(Self.streamName, to: positions[Self.streamName] ?? [])
        try await task.append(proof)
        try await ChunkLoans(task).recallAll()

        var slot: SlotClaim = try SlotClaim(positions, token: task.token, session)
        let known: StreamPosition? = try StoredJSON.value(positions[Self.streamName])
        let offset: UInt64? = try known?.server == session.identity() ? known?.offset : nil
        if try await slot.stream(of: session, options).hasOtherOwner(beyond: offset) {
            throw ConnectorError(
                "another installation reads the slot \(slot.name): one's log is a copy of the other's. To take "
                    + "over, stop the other and resume this source. To run both, create the sources with a new connection",
                isFinal: true)
        }
        try await slot.follow(options, session, task)
        try await Capture(self, session, slot.stream(of: session, options), task).run()
    }

    func reset(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        try await task.removePositions { CapturedTable.positionNames(table).contains($0) }
    }

    func drop(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        try await ChunkLoans(task).recallAll()
        let positions: [String: [UInt8]] = try await task.positions()
        // Nothing is made on the server before the log has a position.
        if positions[Self.streamName] != nil, access.kind.spelling != .mySQL {
            let session: any DatabaseSession = try await access.connect()
            var slot: SlotClaim = try SlotClaim(positions, token: task.token, session)
            let stream: any ChangeStream = slot.stream(of: session, options)
            let known: StreamPosition? = try StoredJSON.value(positions[Self.streamName])
            if try await stream.hasOtherOwner(beyond: known?.offset) {
                task.note("the slot and its publications stay, because another installation reads them")
            } else if task.tables.isEmpty {
                try await slot.finish(session, task)
                try await stream.remove()
            } else {
                var staying: [RemoteTable] = []
                for other in task.tables {
                    let state: CaptureState? = try StoredJSON.value(positions[CapturedTable.positionName(other)])
                    if let state { staying.append(state.binding.table) }
                }
                try stream.keepOnly(staying)
            }
        }
        try await task.removePositions { task.tables.isEmpty || CapturedTable.positionNames(table).contains($0) }
    }

    static func copyState(of table: TableSchema, in positions: [String: [UInt8]]) throws(ConnectorError) -> CopyState {
        guard let state: CaptureState = try StoredJSON.value(positions[CapturedTable.positionName(table.topic)]) else {
            return CopyState(isComplete: false)
        }
        return CopyState(
            isComplete: state.copy == nil && !state.hasGap && Set(table.columnMarks).isSubset(of: state.columns ?? []),
            isStopped: state.isStopped == true)
    }
}

/// One run of a ``CaptureSource``.
private final class Capture {
    private let source: CaptureSource
    private let session: any DatabaseSession
    private let task: SourceTask
    private let stream: any ChangeStream
    private let loans: ChunkLoans
    /// The readers of chunks that have nothing to do.
    private var idle: [DatabaseLink] = []
    /// Whose turn it is to be looked at, and to get a reader.
    private var (looked, served): (Int, Int) = (0, 0)
    /// What each table's status says.
    private var shown: [String: String] = [:]
    /// Where the stream was at the last look for lost keys, and when the next may be.
    private var keysSeen: (offset: UInt64, next: ContinuousClock.Instant) = (0, .now)
    /// When the next look at the fingerprints of all tables may be.
    private var fingerprintsDue: ContinuousClock.Instant = .now

    /// The offset that the log has synced.
    private final class Synced: Sendable {
        let offset: Atomic<UInt64> = Atomic(0)
    }

    /// How often the tables are looked at, and how often a position is appended that covers no records.
    private static let lookInterval: Duration = .milliseconds(500)

    private static let keyInterval: Duration = .milliseconds(10)

    private var isMySQL: Bool { session.isMySQL }

    init(_ source: CaptureSource, _ session: any DatabaseSession, _ stream: any ChangeStream, _ task: SourceTask) {
        (self.source, self.session, self.stream, self.task, loans) = (source, session, stream, task, ChunkLoans(task))
    }

    func run() async throws(ConnectorError) {
        let tables: CapturedTables = try await open()
        defer { for table in tables.all { table.copy = nil } }
        task.openProgress { [access = source.access, server = stream.position.server] in
            DatabaseEnds(access, server: server)
        }
        var reported: SourceProgress.Report?
        let synced: Synced = Synced()
        var list: TableList = TableList(try await task.positions())
        var (recorded, lookAt): (StreamPosition?, ContinuousClock.Instant) = (nil, .now)
        var (behindSince, schemaVersion): (Int64?, Int) = (nil, 0)
        while true {
            guard !Task.isCancelled else { throw .cancelled }
            let schemas: [String: TableSchema] = task.schemas(after: &schemaVersion)
            if !schemas.isEmpty { try tables.adopt(schemas) }
            let isLookDue: Bool = .now >= lookAt
            if isLookDue {
                try look(at: tables, behindSince)
                lookAt = .now + Self.lookInterval
            }
            var batch: TaskBatch = TaskBatch()
            if isLookDue { try list.look(session, task.tables, into: &batch) }
            let began: ContinuousClock.Instant = .now
            try tables.take(into: &batch)
            for table in tables.all where table.copy != nil { try addChunks(of: table, tables, to: &batch) }
            try await loans.recallAbandoned(of: tables)
            try await loans.exchange(&batch, tables)
            for table in tables.all {
                // Before that, a column that looks new or dropped may turn out to be a renamed one.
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
            if !batch.isEmpty || isLookDue && position != recorded {
                batch.set(CaptureSource.streamName, to: try StoredJSON.bytes(position))
                try await task.submit(batch, reaching: report) {
                    synced.offset.store(position.offset, ordering: .releasing)
                }
                recorded = position
                // The server may have ended the stream meanwhile, and the next try must not meet the same batch.
                if .now > began + Self.lookInterval { try await task.flush() }
            } else if report != reported {
                task.reach(report)
            }
            reported = report
            let isCopying: Bool = try await readChunks(of: tables)
            try stream.confirm(synced.offset.load(ordering: .acquiring))
            try lookForLostKeys(tables)
            let patience: Duration = keysSeen.offset == position.offset ? .milliseconds(100) : Self.keyInterval
            behindSince = try await stream.read(into: tables, patience: isCopying ? .milliseconds(2) : patience)
            // MySQL's library cannot read without waiting.
            guard tables.hasRecords, !isCopying, !isMySQL, behindSince == nil else { continue }
            try await task.gather(tables.committedBytes) { () async throws(ConnectorError) in
                behindSince = try await stream.read(into: tables, patience: .zero)
                return behindSince == nil ? tables.committedBytes : .max
            }
        }
    }

    private func open() async throws(ConnectorError) -> CapturedTables {
        let (positions, server): ([String: [UInt8]], String) = (try await task.positions(), try session.identity())
        var all: [CapturedTable] = []
        for fed in task.tables {
            let state: CaptureState? = try StoredJSON.value(positions[CapturedTable.positionName(fed)])
            all.append(CapturedTable(fed, name: fed.schema.remoteName, state: state, isMySQL: isMySQL))
            all.last?.toldChanges = try [SchemaChange](of: fed.schema.topic, in: positions)
        }
        var known: StreamPosition? = try StoredJSON.value(positions[CaptureSource.streamName])
        if let old: StreamPosition = known, old.server != server,
            let same: StreamPosition = try stream.find(old, on: server)
        {
            known = same
            for table in all {
                guard var state: CaptureState = table.state, state.server == old.server else { continue }
                // These offsets mean nothing here.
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
            table.mendAfterLoans()
            guard let start: RowNumbers.Start = table.state?.numbering, table.state?.copy == nil else { continue }
            table.numbers = try await RowNumbers.read(table.fed, from: start, task)
        }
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

    /// The database refuses its users' updates of a published table that has lost its key. So that is looked for soon
    /// after anything was written, but in a twentieth of the time at most.
    private func lookForLostKeys(_ tables: CapturedTables) throws(ConnectorError) {
        guard keysSeen.offset != stream.position.offset, case let began = ContinuousClock.now, began >= keysSeen.next
        else { return }
        let ids: [UInt32] = try stream.tablesWithoutIdentity()
        keysSeen = (stream.position.offset, .now + min(max((.now - began) * 20, Self.keyInterval), Self.lookInterval))
        for id in ids {
            let fed: [CapturedTable] = tables.all.filter { $0.remote?.id == id }
            for table in fed { try tables.look(at: table) }
            // A table that was renamed, or whose changes cannot be captured any more, is not included anew.
            if fed.allSatisfy({ $0.trouble != nil || $0.remote?.id != id }) { try stream.excludeUpdates(of: id) }
        }
    }

    private func look(at tables: CapturedTables, _ behindSince: Int64?) throws(ConnectorError) {
        if case let began = ContinuousClock.now, began >= fingerprintsDue {
            let changed: [CapturedTable] = try tables.changed(among: tables.all)
            fingerprintsDue = .now + min((.now - began) * 20, .seconds(5))
            for table in changed {
                try tables.look(at: table, keepsDescription: stream.tellsAlterations && table.trouble == nil)
            }
        }
        // One table in turn is described anyway, for what no fingerprint shows.
        looked = (looked + 1) % tables.all.count
        let table: CapturedTable = tables.all[looked]
        if !stream.tellsAlterations || table.trouble != nil { try tables.look(at: table) }
        for table in tables.all { show(table) }
        let age: Int64 = behindSince.map { max(WallClock.microseconds - $0, 0) } ?? 0
        task.report(SourceLag(records: age == 0 ? 0 : nil, microseconds: age, heldBytes: try stream.heldBytes()))
    }

    private func show(_ table: CapturedTable) {
        var failure: String? = table.trouble ?? table.copy?.failure
        if failure == nil, table.state?.copy == nil, let misfit: Misfit = table.state?.misfit {
            failure = ([misfit.text(for: table.fed.schema)] + table.warnings).joined(separator: "; ")
        }
        let frozen: String? = table.changes?.trouble(of: table.name, frozen: table.state?.binding.frozen)
        // Without a dropped column, it still equals the database's table.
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

    // MARK: Copies

    private func addChunks(of table: CapturedTable, _ tables: CapturedTables, to batch: inout TaskBatch)
        throws(ConnectorError)
    {
        while let chunk: TableCopy.Ready = table.copy?.ready(at: stream.position.offset),
            var copy: CaptureState.Copy = table.state?.copy
        {
            idle.append(chunk.link)
            (copy.rows, copy.after) = (copy.rows + Int64(chunk.rows.count), chunk.end)
            if chunk.rows.isLent { copy.lentRows = (copy.lentRows ?? 0) + Int64(chunk.rows.count) }
            table.state?.copy = chunk.end != nil ? copy : copy.repeats == true ? CaptureState.Copy() : nil
            if let misfit: Misfit = chunk.rows.misfit { table.state?.misfit = misfit }
            if table.rows.isNumbered {
                // Without a key, a copy replaces all rows or none.
                guard chunk.rows.misfit == nil else {
                    table.numbers = nil
                    table.state?.numbering = nil
                    table.copy = nil
                    return
                }
                table.numbers = RowNumbers()
                table.state?.numbering = RowNumbers.Start(
                    ends: copy.ends ?? [], rows: copy.rows, columns: RowNumbers.signature(of: table.rows.fields))
                batch.add(RecordSet(marks: [.truncate]), to: table.fed)
            }
            batch.append(chunk.rows.batch)
            try tables.add(chunk.rows.records, chunk.rows.spooled, of: table, to: &batch)
            for changes in chunk.changes { try tables.add(changes, [], of: table, to: &batch) }
            guard chunk.end == nil else { continue }
            if table.rows.hasKey, table.state?.misfit == nil, copy.only == nil {
                batch.sweep(table.fed, below: copy.ends ?? [])
            }
            if let rows: Int64 = copy.lentRows {
                tables.note("other nodes have read \(rows) rows of its copy", of: table)
            }
            table.copy = nil
        }
        if let copy: TableCopy = table.copy { table.state?.copy?.mayRevive = copy.mayRevive ? true : nil }
    }

    /// Gives work to the readers that have none. Returns whether a table is being copied.
    private func readChunks(of tables: CapturedTables) async throws(ConnectorError) -> Bool {
        let copied: [CapturedTable] = tables.all.filter { $0.state?.copy != nil && $0.trouble == nil }
        guard !copied.isEmpty else {
            idle = []
            return false
        }
        var free: Int = copied.map { $0.number("tasks") }.max() ?? 1
        for table in copied { free -= table.copy?.chunkCount ?? 0 }
        // A reader that waits for one table's lock must not hold up the others.
        if free <= 0, copied.allSatisfy({ $0.copy?.chunkCount ?? 0 == 0 || $0.copy?.isWaiting == true }) { free = 1 }
        for step in copied.indices where free > 0 {
            let table: CapturedTable = copied[(served + step) % copied.count]
            guard table.copy?.wantsChunk != false, table.copy?.chunkCount ?? 0 < table.number("tasks"),
                let state: CaptureState = table.state, var progress: CaptureState.Copy = state.copy
            else { continue }
            let copy: TableCopy =
                table.copy
                ?? TableCopy(
                    state.binding, for: table.fed, rows: table.number("chunk_rows"),
                    bytesMax: tables.bytesMax, isMySQL: isMySQL)
            if progress.ends == nil || progress.order != copy.order.map(\.id) {
                try await task.flush()
                progress = CaptureState.Copy(
                    order: copy.order.map(\.id), ends: try await task.ends(of: table.fed), isShared: progress.isShared,
                    only: progress.only)
                table.state?.copy = progress
                table.state?.misfit = nil
            }
            table.copy = copy
            copy.readChunk(
                after: progress.after, only: progress.only, with: idle.popLast() ?? DatabaseLink(source.access),
                loan: table.wantsHelp ? loans.lend(table, readers: table.number("tasks")) : nil,
                findsMisfit: table.canCopyAgain && progress.protectsRows)
            (free, served) = (free - 1, served + step + 1)
            break
        }
        return true
    }
}

extension TableSchema {
    /// The database's table that feeds it.
    var remoteName: String { options["table"] ?? name }

    /// What a copy knows its columns by. One that was dropped and added again does not read its old values, so it has
    /// another mark than before.
    var columnMarks: [String] { columns.map { mark(of: $0.name) } }

    func mark(of column: String) -> String { lineage?.retired.contains(column) == true ? "\u{1}" + column : column }
}
