internal import Actors
internal import Dataflow
internal import Log

/// The source for change data capture from PostgreSQL and MySQL. It reads the changes of a group of tables from one
/// stream, and copies the rows that the tables had before. This type handles starting, resetting and dropping such a
/// source, and leaves the reading to ``Capture``.
///
/// ``run(_:)`` checks the server's settings and the user's rights. Before it touches the stream, it appends to
/// Dataprism's log: a task that was replaced, as after a move to another node, fails at that append, and so cannot take
/// the stream from its successor. The source also stops if another installation of Dataprism reads the same replication
/// slot.
struct CaptureSource: SplitSource {
    let access: DatabaseAccess
    /// The options of one table of the group. Any table will do.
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
        try await ChunkLeases(task).recallAll()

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
        guard var state: CaptureState = try await stateToKeep(of: table, task) else {
            return try await task.removePositions { CapturedTable.positionNames(table).contains($0) }
        }
        state.copy = CaptureState.Copy(isShared: true, hasAllChanges: true)
        state.refused = nil
        var batch = TaskBatch()
        batch.set(CapturedTable.positionName(table), to: try StoredJSON.bytes(state))
        try await task.append(batch)
    }

    /// Returns the state that survives a reset, if any. A table without a state skips all earlier changes and relies on
    /// its new copy, but a look-up join needs each change. So a table that is looked up keeps its place in the stream,
    /// unless something is wrong with it.
    private func stateToKeep(of table: FedTable, _ task: SourceTask) async throws(ConnectorError) -> CaptureState? {
        let positions: [String: [UInt8]] = try await task.positions()
        guard table.schema.use?.isLookedUpByCommits == true, table.context.options.isOn("copy"),
            let state: CaptureState = try StoredJSON.value(positions[CapturedTable.positionName(table)]),
            !state.hasGap, state.copy == nil || state.copy?.hasAllChanges == true, state.misfit == nil,
            try [SchemaChange](of: table.schema.topic, in: positions).allSatisfy({ $0.kind == .added })
        else { return nil }
        return try await access.connect().identity() == state.server ? state : nil
    }

    /// Cleans up after a dropped table: its stored state, and in PostgreSQL its part of the publications. The last
    /// table also takes the slot with it.
    func drop(_ table: FedTable, _ task: SourceTask) async throws(ConnectorError) {
        try await ChunkLeases(task).recallAll()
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
        let names: [String] =
            CapturedTable.positionNames(table) + [FirstCopyMarker.name(table), CapturedTable.holdName(table)]
        try await task.removePositions { task.tables.isEmpty || names.contains($0) }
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

extension TableSchema {
    /// The name of the database table that feeds this table.
    var remoteName: String { options["table"] ?? name }

    /// The names under which a table's stored state records the columns that were copied. A column that was dropped and
    /// added again does not read its old values, so it gets a different name here.
    var columnMarks: [String] { columns.map { mark(of: $0.name) } }

    func mark(of column: String) -> String {
        guard let lineage, lineage.retired.contains(column) else { return column }
        return String(repeating: "\u{1}", count: 1 + (lineage.repeatedDrops?[column] ?? 0)) + column
    }
}
