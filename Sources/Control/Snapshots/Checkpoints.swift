internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// A backfill computes a new view from past records, which may take hours. A checkpoint is its saved progress, with
/// which a failure, or a move of work between nodes, does not lose that work. This type decides when backfills write
/// checkpoints, and which checkpoint a backfill continues from.
///
/// `admit` is called before a backfill begins, `advance` between its steps, and `written` when a checkpoint's files are
/// stored. Workers write only one checkpoint at a time. A checkpoint outlives its generation once a snapshot names it.
struct Checkpoints: Sendable {
    private(set) var saved: [Checkpoint] = []
    /// Set while vnodes wait to move. Backfills that have a checkpoint, and backfills of the relations in this set,
    /// begin only after the move.
    var held: Set<RelationID>?
    private var writing: (dataflow: DataflowID, began: Instant, isOrdered: Bool)?
    private var dataflows: [DataflowID: Schedule] = [:]

    private struct Schedule {
        var began: Instant
        var next: Instant
        /// The steps whose files the last checkpoint needs, its own first.
        var files: [Epoch] = []
    }

    /// The least work per imported row, in microseconds of one worker, that makes a checkpoint worthwhile. A checkpoint
    /// must store these rows too, so with less work it saves no time.
    private static let importedRowTime: Int64 = 4
    /// Between checkpoints, a backfill works at least this many times as long as the last one took. Checkpoints also
    /// get rarer as the backfill ages, so their files stay few.
    private static let workShare: Int64 = 10
    /// How many microseconds a move lets a new backfill run before it asks for a checkpoint. Most backfills end sooner.
    private static let shortTime: Int64 = 1_000_000

    var isWriting: Bool { writing != nil }

    mutating func open(_ opening: EpochDriver.Opening, _ controlState: ControlState) {
        guard let start: SnapshotStart = opening.snapshot else { return }
        saved = (start.manifest.checkpoints ?? []).filter { start.relations.isDisjoint(with: $0.relations.keys) }
        forgetDropped(controlState)
    }

    mutating func forgetDropped(_ controlState: ControlState) {
        saved.removeAll { $0.relations.contains { controlState.number(ofBuild: $0.key) != $0.value } }
    }

    mutating func forgetAll() { saved = [] }

    mutating func forget(_ names: some Sequence<RelationID>) { saved.removeAll { names.contains(where: $0.builds) } }

    /// A backfill has ended. Its checkpoint stays if it will begin again, or until its sink's next dataflow has one.
    mutating func end(_ backfill: Backfill) {
        dataflows[backfill.dataflow] = nil
        switch (backfill.aborted, backfill.use) {
        case (.outdated?, _), (nil, .passOn): break
        default: forget(backfill.names)
        }
    }

    // MARK: Resuming

    private func checkpoint(of names: Set<RelationID>) -> Checkpoint? {
        saved.first { Set($0.relations.keys) == names }
    }

    /// Returns the change with what its checkpoint remembers: the slice, and how far a sink's dataflows had come.
    func resuming(_ change: Activation) -> Activation {
        guard case .build(let ids, _) = change.change, change.departed == nil,
            let purpose: Checkpoint.Purpose = checkpoint(of: Set(ids))?.purpose
        else { return change }
        var resumed: Activation = change
        resumed.slice = purpose.slice
        resumed.departed = purpose.before.map { (nil, $0) }
        return resumed
    }

    /// Lets a backfill go on from its checkpoint, if it has one that fits. Returns false if it must wait for a move.
    func admit(_ backfill: inout Backfill, _ dataflow: MainDataflow, _ controlState: ControlState) -> Bool {
        if dataflow.settings.snapshotInterval == nil { backfill.hasCheckpoints = false }
        let imported: [OperatorID] = (backfill.setup.imports ?? []).map { stateImport in
            stateImport.port.flatMap { controlState.catalog.node(stateImport.node)?.inputs[$0] } ?? stateImport.node
        }
        if backfill.hasCheckpoints,
            !StateMove.namesVNodes(
                imported, in: controlState.catalog.nodes(among: Self.feeders(of: imported, controlState)))
        {
            backfill.hasCheckpoints = false
        }
        // The changes that a sink's last dataflow has left would not move.
        guard backfill.setup.inherited == nil else { return true }
        guard backfill.hasCheckpoints, let found: Checkpoint = checkpoint(of: backfill.names),
            found.purpose == backfill.purpose, let place: Checkpoint.Position = found.place,
            found.graph == Self.hash(of: backfill.setup, controlState),
            found.manifest.clock ?? .min <= dataflow.time ?? .max,
            let frontier = Frontier(token: found.manifest.frontier)
        else { return held?.isDisjoint(with: backfill.names) != false }
        guard held == nil else { return false }
        var spread: Set<OperatorID> = (backfill.setup.spread ?? []).union(found.spread)
        if found.owners != Self.hashOfOwners(dataflow) {
            guard StateMove(controlState.nodes).bound.isEmpty else { return true }
            spread.formUnion(
                StateMove(controlState.nodes).spread.intersection(
                    backfill.setup.nodes.filter { !$0.inputs.isEmpty }.map(\.id)))
        }
        // The rows of a copy must lie where the main dataflow has them.
        if spread.intersection(dataflow.nodes).isSubset(of: dataflow.spread) {
            backfill.resume(from: found, at: frontier, place, spread: spread)
        }
        return true
    }

    /// These nodes, and all that feed them.
    private static func feeders(of ids: [OperatorID], _ controlState: ControlState) -> Set<OperatorID> {
        var found: Set<OperatorID> = []
        var open = ids
        while let id = open.popLast() {
            if found.insert(id).inserted { open += controlState.catalog.node(id)?.inputs ?? [] }
        }
        return found
    }

    private static func hash(of setup: DataflowSetup, _ controlState: ControlState) -> Int64 {
        var hash = StateHash()
        for node in setup.nodes.sorted(by: { $0.id < $1.id }) {
            for id in [node.id] + node.inputs { hash.mix(Int64(id.rawValue)) }
            hash.mix(node.kind.name)
            hash.mix(controlState.catalog[node.owner]?.sequence ?? -1)
        }
        let own: [RelationID] = setup.sources.flatMap(\.tables).filter(\.keepsDeadLetters).map(\.schema.id)
        for id in (own + (setup.copies?.views ?? [])).sorted() { hash.mix(id.rawValue) }
        for flag in [setup.partialBackfill != nil, setup.copies?.departure?.remembersRows == true] {
            hash.mix(Int64(flag ? 1 : 0))
        }
        return Int64(hash.value >> 12)
    }

    private static func hashOfOwners(_ dataflow: MainDataflow) -> Int64 {
        var hash = StateHash()
        for owner in dataflow.owners ?? dataflow.firstOwners { hash.mix(Int64(owner)) }
        return Int64(hash.value >> 12)
    }

    // MARK: Writing

    /// Begins or completes a checkpoint between two steps of a backfill, if one is due. Returns true if the backfill
    /// must wait for it.
    ///
    /// - Parameter isFree: false while a snapshot is written or wanted.
    mutating func advance(_ backfill: inout Backfill, isFree: Bool, _ dataflow: MainDataflow, _ pass: inout Pass)
        -> Bool
    {
        let id = backfill.dataflow
        if let own = writing, own.dataflow == id, own.isOrdered {
            writing?.isOrdered = false
            pass.effects.append(
                .checkpoint(
                    id, draft(of: backfill, dataflow, pass.controlState),
                    SnapshotContent(reports: backfill.reports.all, spread: (backfill.setup.spread ?? []).sorted())))
            return true
        }
        guard backfill.hasCheckpoints, backfill.aborted == nil, !backfill.hasClosed,
            let interval: Int64 = dataflow.settings.snapshotInterval
        else { return false }
        guard var schedule: Schedule = dataflows[id] else {
            dataflows[id] = Schedule(began: pass.now, next: pass.now + interval / 2)
            return false
        }
        guard isFree, writing == nil,
            pass.now >= schedule.next || held != nil && pass.now - schedule.began >= Self.shortTime,
            held != nil || !backfill.hasFewRecordsLeft(to: dataflow.head)
        else { return false }
        let workers = Int64((dataflow.owners ?? dataflow.firstOwners).max() ?? 0) + 1
        guard
            backfill.resumed != nil
                || (pass.now - schedule.began) * workers >= Self.importedRowTime * Int64(backfill.importedRows)
        else {
            backfill.hasCheckpoints = false
            return false
        }
        var plan: StepPlan = backfill.emptyStep()

        schedule.files.insert(Epoch(plan.step), at: 0)
        plan.snapshot = SnapshotOrder(isWhole: schedule.files.count == 1)
        dataflows[id] = schedule
        writing = (id, pass.now, true)
        pass.effects.append(.command(.run(plan), id))
        return true
    }

    private func draft(of backfill: Backfill, _ dataflow: MainDataflow, _ controlState: ControlState) -> Checkpoint {
        let files: [Epoch] = dataflows[backfill.dataflow]?.files ?? []
        var relations: [RelationID: Int64] = [:]
        for name in backfill.names { relations[name] = controlState.number(ofBuild: name) ?? -1 }
        return Checkpoint(
            relations: relations, graph: Self.hash(of: backfill.setup, controlState),
            owners: Self.hashOfOwners(dataflow),
            spread: (backfill.setup.spread ?? []).sorted(),
            progress: backfill.progress(to: dataflow.head.frontier),
            manifest: SnapshotManifest(
                epoch: files[0], frontier: backfill.position.token, clock: backfill.clock,
                controlVersion: controlState.version,
                files: files), purpose: backfill.purpose, place: backfill.place)
    }

    /// Takes the result of writing a checkpoint, and schedules the next one.
    /// - Parameter made: nil if the files could not be written. The backfill then goes on without further checkpoints.
    mutating func written(_ made: Checkpoint?, by backfill: inout Backfill, interval: Int64, now: Instant) {
        let took: Int64 = now - (writing.take()?.began ?? now)
        // Workers may have given up some of its operators.
        guard let made, backfill.hasCheckpoints, backfill.aborted == nil else { return backfill.hasCheckpoints = false }
        let age: Int64 = now - (dataflows[backfill.dataflow]?.began ?? now)
        dataflows[backfill.dataflow]?.next = now + max(interval / 2, Self.workShare * took, age / Self.workShare)
        forget(backfill.names)
        saved.append(made)
        if held != nil { backfill.abort(.outdated) }
    }
}
