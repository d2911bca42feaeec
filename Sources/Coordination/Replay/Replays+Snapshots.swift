internal import Actors
internal import Dataflow
internal import Log

// Checks that a snapshot is correct, and not only readable. The views are computed once from the log and once from the
// snapshot, and their row counts and checksums are compared.

extension Replays {
    /// Compares a snapshot, which the caller must hold, with the log. Returns the number of views compared.
    ///
    /// - Throws: ``CoordinationError`` that names the first view with other rows.
    func compare(_ snapshot: SnapshotManifest) async throws(CoordinationError) -> Int {
        let content: SnapshotContent = try await snapshots.content(of: snapshot, try snapshots.storeAside())
        let start = try SnapshotStart(snapshot, content, state, owners: content.owners, clock: nil)
        let views: [RelationID] = state.catalog.ordered
            .filter { $0.isQueryable && start.relations.contains($0.id) }.map(\.id)
        if let table: RelationID = ReplayStarts(of: views, state).cutTable {
            throw CoordinationError(
                .refused,
                "the first records of \"\(state.catalog.name(of: table))\" were deleted, so nothing can be replayed")
        }
        let end = LogPosition(epoch: snapshot.epoch, frontier: start.frontier, clock: snapshot.clock)
        // The replay from the log runs first, so that no record is deleted between the check above and its hold.
        let replayed: [SinkTotals] = try await totals(of: views, from: .log, until: end)
        let kept: [SinkTotals] = try await totals(of: views, from: .snapshot(snapshot), until: end)
        guard let place: Int = views.indices.first(where: { kept[$0] != replayed[$0] }) else { return views.count }
        throw CoordinationError(
            .sourceFailed,
            "view \"\(views[place].label)\" has other rows in the snapshot than after a replay: \(kept[place].rows) and \(replayed[place].rows). If a new snapshot differs too, the view is wrong: drop it, create it again, and please report this"
        )
    }

    private func totals(of views: [RelationID], from start: Replay.Start, until end: LogPosition)
        async throws(CoordinationError) -> [SinkTotals]
    {
        // The replay needs as much memory as the pipeline, which is more than queries may have.
        let bytes = Int128(context.configuration.memory.views) + Int128(StateDisk.shared.diskMax ?? 0)
        var use = Use(
            reader: "a check of a snapshot", subject: "the snapshot's views", bytesMax: Int(clamping: bytes),
            isQuery: false)
        if case .snapshot = start { use.isHeld = true }
        let nodes: [GraphNode] = ReplayStarts(of: views, state).nodes
        let result: ReplayWorkers = try await run(nodes, from: start, until: end, for: use)
        var totals: [SinkTotals] = []
        for view in views { totals.append(await Self.totals(of: result.rows(of: view))) }
        return totals
    }

    @concurrent private nonisolated static func totals(of rows: [Delta]) async -> SinkTotals {
        let sum = BlackholeOutput()
        for delta in rows { sum.consume(delta) }
        return SinkTotals(rows: sum.rowCount, checksum: sum.checksum)
    }
}
