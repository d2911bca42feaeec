internal import Dataflow

// Moves the state of operators and views to disk when memory runs short, and restores such state from a snapshot. This
// lets views grow beyond a node's memory.

/// A dataflow's bookkeeping for spilling state to disk. State on disk is called cold, and state in memory hot.
struct DataflowDisk {
    /// Where state is spilled to. nil if all state stays in memory.
    var disk: ColdDisk?
    /// Bytes that must leave memory.
    var surplus: Int = 0
    /// The operators that will emit all rows of some cold state in one step, which is called a flood.
    var flooded: Set<OperatorID> = []
    /// The operators that were spilled only because they are downstream of ``flooded``. Small ones are reloaded later.
    var onTrial: [OperatorID] = []
    /// Holds the rows for other workers during a flooded step, in which nothing waits for the receivers.
    var outbound: BacklogArea?
    /// Whether a snapshot's cold state stays on disk.
    var keepsFiles: Bool = false
    /// The last step in which some state has gone to disk.
    var spilledInStep: Int64?
}

/// Decides which of a dataflow's operators and views go to disk.
extension WorkerDataflow {
    private static let longSpillBytes: Int = 128 << 20

    /// Spills ``DataflowDisk/surplus`` bytes to disk. The largest operators and views go first, and those with indexes
    /// last.
    ///
    /// - Parameter pause: called between the parts of a view's rows.
    func spillSurplus(pause: () -> Void = {}) {
        guard cold.surplus > 0, step > 0, let disk: ColdDisk = cold.disk else { return }
        // All views would wait during such a long spill. So a view that is already slow in this step is given up, and
        // is rebuilt in the background instead.
        if id == .main, isRunning, bytes >= Self.longSpillBytes, giveUpSlowSoon() { return cold.surplus = 0 }
        var found: [(bytes: Int, shard: ViewShard?, node: OperatorID?)] = worker.hotOperators.map {
            ($0.bytes, shards.tables[$0.owner], $0.id)
        }
        let pinned: Set<RelationID> = worker.pinnedViews
        for (id, shard) in shards.views where !shard.isCold && !pinned.contains(id) {
            found.append((shard.assumeIsolated { $0.size.bytes }, shard, nil))
        }
        func rank(_ shard: ViewShard?) -> Int { shard?.assumeIsolated { $0.source.indexes.isEmpty } == false ? 0 : 1 }
        found = found.filter { $0.bytes >= disk.tableBytesMin }.sorted {
            (rank($0.shard), $0.bytes) > (rank($1.shard), $1.bytes)
        }
        var (left, hasSpilled): (Int, Bool) = (exchange(&cold.surplus, with: 0), false)
        // The largest operator may be done with this step, while others keep growing. So if memory is full, all large
        // operators and views are spilled.
        let urgentMin: Int = isRunning && 2 * left > bytes ? bytes / 16 : .max
        for (bytes, shard, node) in found where left > 0 || bytes >= urgentMin {
            left -= bytes
            if let node, !worker.isEpochComplete || isRunning {
                worker.spillSoon(node, to: disk) { [weak self] in
                    self?.cold.surplus = 0
                    self?.noteSpill()
                    ProcessMemory.giveBackFree()
                }
                cold.surplus += bytes
                continue
            }
            if let node { worker.spill(node, to: disk) } else { shard?.spillOnOwnThread(to: disk, pause: pause) }
            hasSpilled = true
        }
        guard hasSpilled else { return }
        noteSpill()
        ProcessMemory.giveBackFree()
    }

    /// Records a spill. It drops the undo logs, which would keep the spilled state in memory, and rebuilds the indexes.
    func noteSpill() {
        undos = []
        cold.spilledInStep = step
        for (_, shard) in [shards.views, shards.tables].joined() { shard.assumeIsolated { $0.rebuildIndexes() } }
    }

    /// Spills operators before a step that may bring more rows than fit into memory, because not all operators can
    /// spill during a step.
    func spill(before plan: StepPlan) {
        guard let disk: ColdDisk = cold.disk else { return }
        spillSurplus()
        for seed in plan.seeds where shards.shard(.views, of: seed.view)?.isCold == true {
            cold.flooded.formUnion(seed.consumers)
        }
        guard !cold.flooded.isEmpty else { return }
        cold.onTrial = worker.spill(from: cold.flooded, to: disk)
        if imports.rows.isEmpty { cold.outbound = BacklogArea() }
        if imports.rows.isEmpty || plan.importedUpTo != nil { cold.flooded = [] }
    }

    func spillDerivedViews() {
        guard let disk: ColdDisk = cold.disk, disk.isUsed else { return }
        worker.spillDerivedViews(to: disk) { id in
            shards.views[id]?.isCold == true
        } spill: { id in
            guard let shard: ViewShard = shards.views[id], !shard.isCold else { return }
            shard.assumeIsolated { $0.spill(to: disk) }
            noteSpill()
        }
    }

    var diskBytesByView: [RelationID: Int] {
        worker.diskBytesByRelation.merging(
            shards.views.compactMapValues { $0.assumeIsolated { $0.size.diskBytes } }, uniquingKeysWith: +)
    }

    /// Restores the tables that any previous worker had on disk, by taking over their files. Call it after the rest of
    /// the snapshot is read. Returns the operators of these tables.
    func attachCold(
        _ tables: [StateTable], _ source: SnapshotSource, from fetched: SnapshotStore.Fetched,
        _ inherited: (names: Set<String>, undo: StateUndo)?, _ isOver: @escaping () -> Bool
    ) throws(SnapshotError) -> Set<OperatorID> {
        guard cold.keepsFiles, let disk: ColdDisk = cold.disk else { return [] }
        let converted: Set<String> = convertedTables(source)
        let views: [DerivedView] =
            source.only == nil ? worker.derivedViews.filter { !converted.contains($0.source) } : []
        let derived: [(source: String, view: String)] = views.map {
            (source.formerName(ofTable: $0.source), source.formerName(ofTable: Self.table(ofView: $0.id)))
        }
        var coldTables: [(path: String, names: Set<String>)] = []
        for name in source.files.compactMap(\.first) {
            let path: String = "\(fetched.folder)/\(name)"
            coldTables.append((path, try fetched.file(name).coldTables))
        }
        var saved: Set<String> = Set(coldTables.flatMap(\.names))
        for (origin, view) in derived {
            guard saved.contains(origin) else {
                // The operator was read into memory, and has given the view all its rows, even if these were on disk
                // too.
                saved.remove(view)
                continue
            }
            if let odd = coldTables.first(where: { $0.names.contains(origin) != $0.names.contains(view) }) {
                throw SnapshotError(odd.path, "has only a part of \(view) on disk")
            }
        }
        // Rows that are converted for a new version have already been read, so their files are not taken over.
        let carried: [String] =
            (source.successors ?? [:]).values.filter { $0.rows != nil && $0.columnOrigins == nil }.flatMap(
                \.operators.keys
            )
            .map {
                "\($0).0"
            } + source.reshapings.map { "\($0.successor.rawValue).0" }
        let names: Set<String> = Set(tables.map(\.name).filter { saved.contains(source.formerName(ofTable: $0)) })
            .subtracting(carried).subtracting(converted)
        let nodes: Set<OperatorID> = Set(names.compactMap { Int($0.prefix { $0 != "." }).map { OperatorID($0) } })
        for node in nodes { worker.spill(node, to: disk, keepsHistory: false) }
        for (id, shard) in shards.views where names.contains(Self.table(ofView: id)) {
            shard.assumeIsolated { $0.spill(to: disk) }
        }
        let onDisk: [StateTable] = try readLentRows(
            .cold, among: stateTables.filter { names.contains($0.name) }, source, from: fetched, isOver)
        for round in source.underFormerNames(onDisk) {
            try read(.cold, round, owners: owners, source, from: fetched, inherited, isOver)
        }
        return nodes
    }
}

extension ViewShard {
    /// Whether the shard's rows are on disk. Use it only on the shard's thread.
    nonisolated var isCold: Bool { assumeIsolated { $0.source.isCold } }

    fileprivate nonisolated func spillOnOwnThread(to disk: ColdDisk, pause: () -> Void) {
        withoutActuallyEscaping(pause) { pause in onOwnThread(with: pause) { $0.spill(to: disk, pause: $1) } }
    }
}
