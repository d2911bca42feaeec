internal import Dataflow

/// Recoveries that open their large state from a ``PreparedState``, and bring it into memory while epochs go on.
extension Lane {
    private var viewTables: [RelationID: ViewTable] { shards.views.compactMapValues(\.ownTable) }

    private var preparableUnits: [PreparedUnit] {
        worker.preparableUnits(views: viewTables, tableName: Self.table(ofView:))
    }

    /// Below so many bytes of state on one worker, loading a snapshot is quicker than replaying its tail on disk.
    private static let preparedBytesMin: Int = 64 << 20

    /// The operators and views for which the node should keep a ``PreparedState``. There are none while the worker has little state.
    func chooseUnitsToPrepare() -> [PreparedUnit] {
        guard let disk: ColdDisk = cold.disk else { return [] }
        var units: [PreparedUnit] = preparableUnits.filter { $0.bytes >= disk.tableBytesMin }
        if units.reduce(0, { $0 + $1.bytes }) < min(Self.preparedBytesMin, disk.memoryMax / 16) { units = [] }
        cold.preparedViews = Set(units.flatMap(\.views.keys))
        return units
    }

    /// The operators and views that a restore opens on disk instead of loading them.
    ///
    /// - Parameter undo: the former worker's way back to the snapshot. It tells how long the tail is.
    func unitsToOpen(_ source: SnapshotSource, from prepared: PreparedState?, after undo: StateUndo?) -> [PreparedUnit]
    {
        guard let prepared, id == .main, cold.disk != nil, source.heirs == nil else { return [] }
        let own: [Bool] = owners.map { $0 == index }
        let units: [PreparedUnit] = own.contains(true) ? preparableUnits.filter { prepared.has($0, own: own) } : []
        return units.flatMap(\.tableNames).contains { undo?.hasManyChanges(in: $0) == true } ? [] : units
    }

    func open(_ units: [PreparedUnit], from prepared: PreparedState?) {
        guard let prepared, let disk: ColdDisk = cold.disk, !units.isEmpty else { return }
        cold.warmUp = worker.open(units, from: prepared, views: viewTables, on: disk)
        former?.count(opened: units.flatMap(\.tableNames).count)
    }

    /// Does what is due of a warm-up, unless a step runs.
    ///
    /// - Parameter wake: is called on another thread when there is more to do.
    func advanceWarmUp(wake: @escaping @Sendable () -> Void) {
        guard !isRunning, cold.warmUp?.advance(on: worker, wake: wake) == true else { return }
        endWarmUp()
    }

    /// Between two steps: waits until all state is in memory. Call it before a snapshot, and before other versions or views use that state.
    func finishWarmUp() {
        guard let warmUp: WarmUp = cold.warmUp else { return }
        warmUp.finish(on: worker)
        endWarmUp()
    }

    private func endWarmUp() {
        cold.warmUp = nil
        copyFeed?.needsReview = true
        for (_, shard) in [shards.views, shards.tables].joined() { shard.assumeIsolated { $0.takeOverIndexes() } }
    }
}
