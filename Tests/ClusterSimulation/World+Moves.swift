internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// Moves of vnodes, and the handovers around them.
///
/// M1: every vnode's state is where a notice, a snapshot or the next generation says. M2: a move ends.
extension World {
    mutating func measure(_ index: Int) {
        guard let cluster = machines[index].core?.state.cluster, let assignment = cluster.assignment else { return }
        var nodes: [NodeID: NodeLoad] = [:]
        for machine in machines where !machine.isPaused && cuts[index * plan.nodes + machine.index] == 0 {
            guard let own = machine.core?.own else { continue }
            nodes[own] = NodeLoad(room: 1 << 30, hasDisk: false)
            nodes[own]?.drives = machine.drive?.isReady == true
        }
        feed(index, .measured(ClusterLoad(nodes, in: assignment, at: machines[index].local(now))))
    }

    /// At each kind of step, any of the nodes may crash: one that gives, one that takes, or the driver.
    mutating func mayCrash(in order: MoveOrder, _ drive: Drive) {
        let state: RareState =
            switch order.action {
            case .copy: .killedInTakeover
            case .prepare, .spread: .killedInPreparation
            case .transfer(let owners, _): owners.split == nil ? .killedInTransfer : .killedInSplit
            case .empty: .killedInEmptying
            case .pause: .killedInPause
            }
        mayCrash(state, drive, chance: 40, after: 0)
    }

    private mutating func mayCrash(_ state: RareState, _ drive: Drive, chance: Int, after delay: Int64) {
        guard plan.hasCrashes, plan.workers == nil, now < plan.safety - 5_000_000, changeRandom.chance(chance),
            let victim = machine(named: drive.nodes[changeRandom.below(drive.nodes.count)].name),
            let driver = machine(named: drive.own.name)
        else { return }
        step(driver, .crashInMove(victim, state), in: delay + changeRandom.below(30_000 as Int64))
    }

    mutating func crashInMove(_ victim: Int, _ state: RareState) {
        guard machines[victim].isUp, !machines[victim].isPaused, now < plan.safety - 5_000_000 else { return }
        occurred(state)
        kill(victim)
        impair(victim, until: now + 2_000_000)
        queue.push(.boot(victim), at: now + 2_000_000)
    }

    /// Appends the record and reads it back.
    mutating func noteMove(_ index: Int, _ drive: Drive, _ given: ClusterRecord.Moved, _ handover: Handover?) {
        guard machines[index].logCuts == 0 else { return step(index, .noteMove(given, handover), in: 300_000) }
        var record = given
        if mutant == .handOverToTarget, let target = machines[index].core?.state.cluster.move?.target,
            target.workers == record.next?.workers
        {
            record.next?.owners = target.owners
        }
        if let handover { handovers[drive.generation] = (handover, drive.shards.saved) }
        append(.control(.cluster(.moved(record))))
        readControl(index)
        if machines[index].drive === drive { self.drive(index, .moveNoted) }
    }

    /// nil unless the generation goes on with the state of the one before.
    mutating func handedOverStart(_ index: Int, _ drive: Drive, _ written: [RelationID: SinkRecord]) -> SnapshotStart? {
        guard let (handover, shards) = handovers[drive.generation - 1], let state = machines[index].core?.state,
            handover.fits(assignment(of: drive.generation), after: ledger.last) || mutant == .takeOverAfterFailure
        else { return nil }
        sinks.saved[""] = shards
        occurred(.stateHandedOver)
        do throws(CoordinationError) { return try SnapshotStart(handover, state, sinks: written) } catch {
            fail("M1", error.message)
            return nil
        }
    }

    func assignment(of generation: Generation) -> Assignment { assignments[Int(generation.rawValue) - 1].assignment }

    /// What a node's workers find in memory. Those that join need only what all have.
    mutating func keptState(of own: NodeID, in generation: Generation, at epoch: Epoch) -> SavedState? {
        let before = assignment(of: generation - 1)
        let now = assignment(of: generation)
        guard let paused = progress[generation - 1]?[before.contains(own) ? own : before.nodes[0]], paused.hasPaused,
            paused.epoch == epoch
        else {
            fail("M1", "\(own) goes on with workers that have not paused at epoch \(epoch)")
            return nil
        }
        for (vnode, holder) in owners(in: generation - 1, paused, at: epoch).enumerated()
        where before.workers[Int(holder)] != now.owner(ofVNode: vnode) {
            fail(
                "M1",
                "generation \(generation) looks for vnode \(vnode) on \(now.owner(ofVNode: vnode)), which lacks it")
            return nil
        }
        return paused.saved?.state
    }

    private func owners(in generation: Generation, _ workers: Workers, at epoch: Epoch) -> [Int32] {
        workers.transfers.last { $0.epoch <= epoch }?.owners.vnodes
            ?? assignment(of: generation).owners.map { Int32($0) }
    }

    /// - Parameter told: nil for the owners that the generation began with.
    mutating func checkOwners(
        _ told: [Int32]?, split: VNode.Split? = nil, in generation: Generation, at epoch: Epoch, by what: String
    ) {
        guard let workers = progress[generation]?[assignment(of: generation).nodes[0]],
            told != nil || !workers.transfers.isEmpty
        else { return }
        if owners(in: generation, workers, at: epoch) != told ?? assignment(of: generation).owners.map({ Int32($0) }) {
            fail("M1", "\(what) of epoch \(epoch) names workers that lack the vnodes")
        }
        if workers.transfers.last(where: { $0.epoch <= epoch })?.owners.split != split {
            fail("M1", "\(what) of epoch \(epoch) names a worker that lacks some parts of a vnode")
        }
    }

    /// Each file that a worker's state adds to must be its own.
    mutating func checkChain(of manifest: SnapshotManifest) {
        if manifest.earlier != nil { occurred(.snapshotAddedAcrossHandover) }
        for files in manifest.stateFiles where Set(files.map { writers[$0] }).count > 1 {
            return fail("M1", "\(files[0]) adds to the files of another worker")
        }
    }

    mutating func checkMoveHasEnded() {
        guard let move = folded.cluster.move else { return folded.cluster.assignment.map { checkAssignment($0) } ?? () }
        if now - control[Int(move.number)].time > 30_000_000 {
            fail("M2", "the move for \"\(move.reason)\" does not end")
        }
    }

    // MARK: Checkpoints

    mutating func checkpoint(
        _ index: Int, _ drive: Drive, _ dataflow: DataflowID, _ draft: Checkpoint, _ content: SnapshotContent
    ) {
        var made = draft
        var content = content
        content.owners = drive.progress.owners
        made.manifest.run = "\(drive.writer)-b\(dataflow.rawValue)"
        made.manifest.workers = 1
        contents[made.manifest.allFiles[0]] = content
        disk[made.manifest.stateFiles[0][0]] = progress[drive.generation]?[drive.own]?.state(of: dataflow)
        sinks.saved[made.manifest.stateFiles[0][0]] = drive.shards.saved
        mayCrash(.killedAfterCheckpoint, drive, chance: 300, after: 2_000_000)
        step(index, .event(.checkpointed(dataflow, made)), in: 1_000 + logRandom.below(300_000 as Int64))
    }
}
