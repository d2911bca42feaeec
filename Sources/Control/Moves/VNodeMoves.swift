internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// When a node joins or leaves, state must shift between workers without stopping the pipeline. The state is divided
/// into vnodes (fixed shares of all keys). This type carries out such a ``Move`` in small portions: a few vnodes, or
/// some parts of one, at the end of each epoch (one step of the pipeline). The set of nodes itself changes only with a
/// new generation (a numbered assignment of work), for which the workers pause briefly and keep their state.
///
/// The ``Pipeline`` calls `review` between epochs, `order` when an epoch begins, and `committed` after it. The steps
/// are:
/// - When nodes join: pause, next generation, copy, prepare, spread, transfer.
/// - When nodes leave: prepare, transfer, empty, pause, next generation.
///
/// Nothing here is durable, and nothing needs to be. After a failure, a snapshot gives each vnode to whoever owns it
/// then.
struct VNodeMoves: Sendable {
    /// The assignment, with the owners at the committed epoch. It is nil on a node that runs without a cluster.
    private var assignment: Assignment?
    private var driver: NodeID?
    /// What the generation's first step does.
    private(set) var first: MoveOrder?
    /// The parts whose rows have still to be spread, and whether that must happen in one step.
    private var unspread: Range<Int> = 0..<0
    private var spreadsAtOnce: Bool = false
    /// The workers that have finished the actions `prepare` and `empty`.
    private var prepared: Set<Int> = []
    private var emptied: Set<Int> = []
    private var running: (order: MoveOrder, began: Instant)?
    private var partsPerStep: Int = Self.firstParts
    private var emptyingSteps: Int = 0
    private var restsUntil = Instant(microseconds: 0)
    /// Since when the move has waited for backfills.
    private var blockedSince: Instant?
    /// When progress may next be recorded in the control log. It is nil while a record is on its way.
    private var tellsAt: Instant? = Instant(microseconds: 0)
    private(set) var hasPaused: Bool = false

    /// About how many bytes and rows one step sends, which takes some milliseconds.
    private static let stepBytes: Int = 1 << 20
    private static let stepRows: Int = 8192
    /// How many parts the first step moves. That step shows how large the parts are.
    private static let firstParts: Int = 16
    private static let tellInterval: Int64 = 500_000
    /// How long a backfill without checkpoints may hold up a join or a drain, in microseconds. The backfill is then
    /// aborted, and begins again after the move.
    private static let joinTimeout: Int64 = 600_000_000
    private static let drainTimeout: Int64 = 5_000_000

    /// Whether some rows are currently not where a snapshot or a new view would look for them.
    func displacesRows(_ dataflow: MainDataflow) -> Bool { isSpreading || dataflow.split != nil }

    private var isSpreading: Bool { !unspread.isEmpty }

    mutating func open(_ opening: EpochDriver.Opening, _ dataflow: MainDataflow, _ controlState: ControlState) {
        guard let own: Assignment = controlState.cluster.assignment, own.generation == dataflow.generation else {
            return
        }
        assignment = own
        driver = controlState.cluster.driver
        guard let start: SnapshotStart = opening.snapshot, let keepers: [NodeID] = start.handover?.keepers else {
            return
        }
        let new = Set(own.workers.indices.filter { !keepers.contains(own.workers[$0].node) })
        first = MoveOrder(.copy(from: own.owners[0], to: new))
        guard start.source.isSpreadFurther == true else { return }
        unspread = 0..<VNode.partCount
        spreadsAtOnce = StateMove.isNested(start.spread.subtracting(start.source.spread ?? []), in: controlState.nodes)
    }

    private func move(_ controlState: ControlState) -> Move? {
        controlState.cluster.generation == assignment?.generation ? controlState.move : nil
    }

    private func leavers(_ controlState: ControlState) -> Set<Int> {
        guard let workers: [WorkerID] = assignment?.workers,
            let staying = move(controlState).map({ Set($0.target.workers) })
        else { return [] }
        return Set(workers.indices.filter { !staying.contains(workers[$0]) })
    }

    /// Returns the next action of the move, or nil if nothing is left to do.
    private func action(_ dataflow: MainDataflow, _ controlState: ControlState) -> MoveOrder.Action? {
        guard let assignment else { return nil }
        if isSpreading {
            let all = Set(assignment.workers.indices)
            return prepared == all ? .spread(spreadsAtOnce ? unspread : unspread.prefix(partsPerStep)) : .prepare(all)
        }
        // A vnode that is partly moved is finished first, whatever the plan has become meanwhile.
        if let split: VNode.Split = dataflow.split {
            return transfer([split.vnode: Int(split.taker)], from: split.end, assignment, controlState)
        }
        guard let target: Assignment = move(controlState)?.target else { return nil }
        guard controlState.cluster.lead == driver, Set(assignment.nodes).isSuperset(of: target.nodes),
            let wanted: [Int] = target.owners(among: assignment.workers)
        else { return .pause(leaving: []) }
        guard !target.hasSameOwners(as: assignment) else { return nil }
        // Only a new graph can have the exchanges that spread rows.
        guard StateMove(controlState.nodes).spread.intersection(dataflow.nodes).isSubset(of: dataflow.spread) else {
            return .pause(leaving: [])
        }
        let due: [Int] = wanted.indices.filter { wanted[$0] != assignment.owners[$0] }
        guard !due.isEmpty else {
            let leaving: Set<Int> = leavers(controlState)
            return leaving.isSubset(of: emptied) ? .pause(leaving: leaving) : .empty(leaving)
        }
        let givers = Set(due.map { assignment.owners[$0] })
        guard givers.isSubset(of: prepared) else { return .prepare(givers) }
        let next: ArraySlice<Int> = due.prefix(max(1, partsPerStep / VNode.partsEach))
        let takers = Dictionary(uniqueKeysWithValues: next.map { ($0, wanted[$0]) })
        return transfer(takers, from: due[0] * VNode.partsEach, assignment, controlState)
    }

    /// Gives vnodes to their `takers`. If the first one is too large, only some of its parts go, from `start` on.
    private func transfer(_ takers: [Int: Int], from start: Int, _ assignment: Assignment, _ controlState: ControlState)
        -> MoveOrder.Action
    {
        let (vnode, done) = start.quotientAndRemainder(dividingBy: VNode.partsEach)
        var owners: [Int] = assignment.owners
        if done + partsPerStep < VNode.partsEach, let taker: Int = takers[vnode] {
            let split = VNode.Split(end: start + partsPerStep, taker: Int32(taker))
            return .transfer(owners: KeyOwners(owners.map { Int32($0) }, split: split), isLast: false)
        }
        for (vnode, taker) in takers { owners[vnode] = taker }
        return .transfer(
            owners: KeyOwners(owners.map { Int32($0) }),
            isLast: owners == move(controlState)?.target.owners(among: assignment.workers))
    }

    // MARK: Between two epochs

    /// Asks for an epoch if a step is due, and records the move's progress in the control log. Returns when to review
    /// again.
    ///
    /// - Parameter isFree: whether other work allows a step.
    mutating func review(isFree: Bool, isAmending: Bool, _ dataflow: inout MainDataflow, _ pass: inout Pass) -> Instant?
    {
        guard displacesRows(dataflow) || move(pass.controlState) != nil else {
            dataflow.checkpoints.held = nil
            blockedSince = nil
            return nil
        }
        let hasWork = action(dataflow, pass.controlState) != nil
        dataflow.checkpoints.held = hasWork && !isAmending ? dataflow.checkpoints.held ?? [] : nil
        blockedSince = hasWork && !isAmending && !dataflow.backfills.isEmpty ? blockedSince ?? pass.now : nil
        var obstacle: String? = hasWork && isAmending ? "an amendment has not switched yet" : nil
        if let blockedSince, pass.now - blockedSince >= Self.tellInterval {
            let ids = Set(dataflow.backfills.values.flatMap(\.ids))
            obstacle =
                ids.isEmpty
                ? "a REPLAY is running"
                : "views are being built: \(pass.controlState.catalog.names(of: ids).prefix(3).joined(separator: ", "))"
            let isJoin =
                pass.controlState.cluster.lead == driver
                && Set(move(pass.controlState)?.target.nodes ?? []).isSuperset(of: assignment?.nodes ?? [])
            if pass.now - blockedSince >= (isJoin ? Self.joinTimeout : Self.drainTimeout) {
                dataflow.checkpoints.held?.formUnion(dataflow.backfills.values.flatMap(\.names))
                dataflow.abortBackfills(.outdated) { !$0.hasCheckpoints }
            }
        }
        tell(isDone: !hasWork, obstacle: obstacle, &pass)
        guard hasWork, isFree, dataflow.backfills.isEmpty else { return pass.now + Self.tellInterval }
        if pass.now >= restsUntil { dataflow.isForced = true }
        return restsUntil
    }

    private mutating func tell(isDone: Bool, obstacle: String?, _ pass: inout Pass) {
        guard let move: Move = move(pass.controlState), var record: ClusterRecord.Moved = record,
            let due: Instant = tellsAt,
            isDone
                || pass.now >= due
                    && (obstacle != move.obstacle || record.owners != pass.controlState.cluster.assignment?.owners)
        else { return }
        record.done = isDone ? move.number : nil
        record.obstacle = obstacle
        tellsAt = nil
        pass.effects.append(.noteMove(record, nil))
    }

    private var record: ClusterRecord.Moved? {
        guard let assignment, let driver else { return nil }
        return ClusterRecord.Moved(
            generation: assignment.generation, author: driver.incarnation, owners: assignment.owners)
    }

    /// Notes that the control log has the last progress record.
    mutating func noted(_ pass: inout Pass) {
        tellsAt = pass.now + Self.tellInterval
        pass.effects.append(.hurry)
    }

    // MARK: Epochs

    /// Returns what the epoch that is beginning does for the move. An epoch with many `records` may move more rows.
    mutating func order(records: Int64, _ dataflow: inout MainDataflow, _ pass: Pass) -> MoveOrder? {
        guard dataflow.backfills.isEmpty, pass.now >= restsUntil, let action = action(dataflow, pass.controlState)
        else { return nil }
        // Workers that leave still read their partitions and get new rows, so each step must take more rows from them
        // than they gain.
        var order = MoveOrder(action, rows: Self.stepRows + Int(records) + 64 * emptyingSteps)
        order.leaving = leavers(pass.controlState)
        running = (order, pass.now)
        dataflow.movedAt = dataflow.clock.epoch
        return order
    }

    /// An epoch is committed. Returns its order, if it had one.
    mutating func committed(_ reports: [StepReport], _ dataflow: inout MainDataflow, _ pass: Pass) -> MoveOrder? {
        guard let (order, began) = running.take() else { return nil }
        // The move rests for as long as its step took, up to a limit, so that new input gets its share of the time.
        restsUntil = pass.now + min(pass.now - began, Self.tellInterval)
        let moved: [MoveReport] = reports.compactMap(\.moved)
        let hasMore = moved.contains(where: \.hasMore)
        switch order.action {
        case .copy: break
        case .prepare(let workers): if !hasMore { prepared.formUnion(workers) }
        case .spread(let parts):
            unspread = parts.upperBound..<unspread.upperBound
            adapt(to: moved, parts: parts.count, rows: order.rows)
            if !isSpreading { partsPerStep = Self.firstParts }
        case .transfer(let owners, let isLast):
            let whole: Int = zip(owners.vnodes, assignment?.owners ?? []).count { $0 != $1 }
            let more: Int = (owners.split?.moved.count ?? 0) - (dataflow.split?.moved.count ?? 0)
            adapt(to: moved, parts: whole * VNode.partsEach + more, rows: order.rows)
            assignment?.owners = owners.vnodes.map { Int($0) }
            dataflow.owners = owners.vnodes
            dataflow.split = owners.split
            guard isLast else { break }
            prepared = []
            partsPerStep = Self.firstParts
        case .empty(let workers):
            emptyingSteps += 1
            if !hasMore { emptied = workers }
        case .pause: hasPaused = true
        }
        return order
    }

    /// Sizes the next step by the bytes that the last step sent. If each step must scan whole tables, the steps get
    /// larger and fewer.
    private mutating func adapt(to reports: [MoveReport], parts: Int, rows: Int) {
        let sent: Int = reports.reduce(1) { $0 + $1.sentBytes }
        let wanted: Int = max(Self.stepBytes / Self.stepRows * rows, reports.reduce(0) { $0 + $1.scannedBytes } / 8)
        partsPerStep = max(1, min(parts * wanted / sent, max(partsPerStep, 4 * parts)))
    }

    /// The workers have paused. The coordinator begins the next generation once it has read this.
    func handOver(
        _ manifest: SnapshotManifest, _ snapshots: SnapshotClock, leaving: Set<Int>, _ dataflow: MainDataflow,
        _ pass: inout Pass
    ) {
        guard let assignment, var record else { return }
        let staying: [WorkerID] = assignment.workers.indices.filter { !leaving.contains($0) }.map {
            assignment.workers[$0]
        }
        let nodes = Set(assignment.nodes)
        let joining: [WorkerID] = move(pass.controlState)?.target.workers.filter { !nodes.contains($0.node) } ?? []
        let workers: [WorkerID] = (staying + joining).sorted()
        let next = Assignment(
            generation: assignment.generation + 1, workers: workers, owners: assignment.owners(among: workers) ?? [],
            start: StartingPoint(epoch: manifest.epoch, snapshot: nil))
        var handover = Handover(
            generation: assignment.generation, manifest: manifest, content: dataflow.snapshotContent,
            keepers: next.nodes.filter(nodes.contains))
        handover.content.owners = next.owners.map { Int32($0) }
        let places = Dictionary(uniqueKeysWithValues: zip(assignment.workers, 0...))
        if !snapshots.isDamaged {
            handover.chain = snapshots.chain.handedOver(to: workers.map { places[$0] }, pass.controlState)
        }
        handover.isCaughtUp = dataflow.catchUp.isDone
        record.next = next
        pass.effects.append(.noteMove(record, handover))
    }
}
