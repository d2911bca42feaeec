internal import Actors
internal import Cluster
internal import Dataflow
package import Log
internal import Logging

/// Asks a node to prepare for a recovery from a snapshot.
package enum PreparationRequest: Hashable, Sendable, Codable {
    /// The snapshot is not recorded yet. Under a heavy load, the node only fetches its files.
    case offer(SnapshotManifest, in: Generation)
    /// The snapshot of this epoch is recorded, and an operator waits. The node converts it under any load.
    case complete(Epoch)
}

/// Prepares this node for the failure of any one other node, with each snapshot.
///
/// It fetches the parts of the snapshot that the node would need from a bucket, and brings the node's ``PreparedState`` up to date.
/// Nothing depends on either: a recovery that finds them missing fetches and loads the snapshot instead.
@NodeActor final class RecoveryPreparation {
    private let context: NodeContext
    private let control: ControlLog
    private let seat: NodeSeat
    private let generation: CurrentGeneration
    private let served: Served
    private let store: SnapshotStore?
    /// A snapshot whose files are written, and that the driver records once the nodes are prepared for it.
    private var offered: (manifest: SnapshotManifest, generation: Generation)?
    /// The last need on which the node has begun to work.
    private var begun: Need?
    /// The newest snapshots for which the node has done what it does at once, and all that it does.
    private var preparedFor: (atOnce: Epoch, inFull: Epoch) = (.min, .min)
    /// An operator waits until the node has done all for the snapshot of this epoch.
    private var awaited: Epoch = .min
    /// A conversion goes on while later snapshots add to its own. Otherwise, a long one would begin anew for ever.
    private var isConverting: Bool = false
    /// When a snapshot last could not be converted, as for lack of room.
    private var failedAt: ContinuousClock.Instant?

    private struct Need: Equatable {
        /// The snapshot that a recovery would begin with now, and the one to prepare for. They differ while one is offered.
        let recorded: SnapshotManifest?
        let newest: SnapshotManifest
        let owners: [Int]
        let nodes: [NodeID]

        /// Whether the prepared state for an earlier need is a step towards this one.
        func adds(to earlier: Need) -> Bool {
            owners == earlier.owners && nodes == earlier.nodes && newest.files.contains(earlier.newest.epoch)
        }
    }

    /// After a change of the nodes, it waits so long, or for the next snapshot. A node that has failed is often back by then.
    private static let settleTime: Duration = .seconds(30)
    private static let retryPause: Duration = .seconds(10)
    /// A conversion that fails may have written much. So only an operator's snapshot tries it again within this time.
    private static let conversionPause: Duration = .seconds(600)
    /// Neither a snapshot nor an operator waits longer for the nodes.
    private static let waitLimit: Duration = .seconds(60)
    /// A snapshot is light if its new bytes are at most one in so many of the state's bytes in memory.
    private static let lightShare: Int = 64

    nonisolated init(
        _ context: NodeContext, control: ControlLog, seat: NodeSeat, generation: CurrentGeneration, served: Served,
        store: SnapshotStore?
    ) {
        self.context = context
        self.control = control
        self.seat = seat
        self.generation = generation
        self.served = served
        self.store = store
        control.accepted.listen(self) { preparation, _ in
            if preparation.offered?.manifest.epoch ?? .max <= preparation.control.state.snapshots.last?.epoch ?? .min {
                preparation.offered = nil
            }
        }
    }

    /// nil without a snapshot, and during a recovery or a move, which come first.
    private var need: Need? {
        let cluster: ClusterState = control.state.cluster
        guard let assignment: Assignment = cluster.assignment, cluster.move == nil,
            assignment.nodes.allSatisfy(cluster.isCurrent),
            served.serving?.group.placement.generation == assignment.generation
        else { return nil }
        let recorded: SnapshotManifest? = control.state.snapshots.last
        let next: SnapshotManifest? = offered?.generation == assignment.generation ? offered?.manifest : nil
        return (next ?? recorded).map {
            Need(recorded: recorded, newest: $0, owners: assignment.owners, nodes: assignment.nodes)
        }
    }

    /// Runs until the task is cancelled.
    func run() async {
        guard let store else { return }
        var met: Need?
        while !Task.isCancelled, await News(.catalog, context).wait(until: { need != nil && need != met }),
            let due: Need = need
        {
            let work: Task<Bool, Never> = Task { await meet(due, in: store) }
            let watch: Task<Void, Never> = Task {
                _ = await News(.catalog, context).wait { need != due && !(isConverting && need?.adds(to: due) == true) }
                work.cancel()
            }
            if await withTaskCancellationHandler(operation: { await work.value }, onCancel: work.cancel) { met = due }
            watch.cancel()
        }
    }

    /// Asks all nodes for ``prepare(_:)``, and returns once they have answered, or have failed to.
    func prepareAllNodes(_ request: PreparationRequest) async {
        guard let actors: ClusterActorSystem = context.cluster?.actors else { return }
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await self.prepare(request) }
            for node in control.state.cluster.assignment?.nodes ?? [] where node != seat.own {
                group.addTask { [limit = Self.waitLimit] in
                    do throws(CoordinationError) {
                        try await actors.callPort(of: node, within: limit) { try await $0.prepareRecovery(request) }
                    } catch {
                        // The snapshot counts, whether or not the node is prepared.
                    }
                }
            }
        }
    }

    /// Returns once this node has done what the request asks for, or has failed to.
    func prepare(_ request: PreparationRequest) async {
        switch request {
        case .offer(let manifest, let generation): offered = (manifest, generation)
        case .complete(let epoch):
            await control.readNews()
            awaited = max(awaited, epoch)
        }
        context.news.announce(.catalog)
        await News(.catalog, context).wait(atMost: Self.waitLimit) {
            guard store != nil, need != nil else { return true }
            return switch request {
            case .offer(let manifest, _): preparedFor.atOnce >= manifest.epoch
            case .complete(let epoch): preparedFor.inFull >= epoch
            }
        }
    }

    /// Returns whether the node has all that it needs.
    private func meet(_ due: Need, in store: SnapshotStore) async -> Bool {
        if let begun, begun.recorded == due.newest, begun.owners != due.owners || begun.nodes != due.nodes {
            await rest(Self.settleTime)
        }
        guard !Task.isCancelled else { return false }
        begun = due
        let shares: [[Bool]] = possibleShares
        let newest: SnapshotManifest = due.newest
        await store.keepPreparedStates(leadingTo: [due.recorded?.stateFiles ?? [], newest.stateFiles], shares: shares)
        do throws(SnapshotError) {
            if shares.isEmpty {
                await store.dropCopies()
            } else {
                try await store.keepAhead(
                    newest.stateFiles.flatMap(\.self), cold: newest.cold ?? [], of: newest.epoch,
                    beside: Set(due.recorded?.allFiles ?? []),
                    vnodes: due.owners.indices.map { vnode in shares.contains { $0[vnode] } })
                await advancePreparedState(to: due, shares: shares, in: store)
            }
            guard !Task.isCancelled else { return false }
            notePrepared(for: due, inFull: true)
            return true
        } catch {
            guard !Task.isCancelled else { return false }
            context.logger.debug("parts of a snapshot were not fetched ahead", metadata: ["error": "\(error)"])
            await store.dropCopies()
            notePrepared(for: due, inFull: true)
            await Doorbell().wait(atMost: Self.retryPause)
            return false
        }
    }

    private func notePrepared(for due: Need, inFull: Bool) {
        preparedFor = (due.newest.epoch, inFull ? due.newest.epoch : preparedFor.inFull)
        context.news.announce(.catalog)
    }

    /// Waits, unless an operator is waiting for this node.
    private func rest(_ time: Duration) async {
        await News(.catalog, context).wait(atMost: time) { awaited > preparedFor.inFull }
    }

    /// Converting a snapshot costs several times as much as writing it, and a long tail is replayed sooner in memory. So under a
    /// heavy load, a snapshot is converted only once no further one has followed it for a while, or with the next light one.
    private func advancePreparedState(to due: Need, shares: [[Bool]], in store: SnapshotStore) async {
        let files: [[String]] = due.newest.stateFiles
        guard store.preparedState(at: files) == nil, let pool: WorkerPool = generation.part?.member.pool else { return }
        if let failedAt, .now - failedAt < Self.conversionPause, awaited <= preparedFor.inFull { return }
        let (units, bytes): ([PreparedUnit], Int) = await pool.chooseUnitsToPrepare()
        guard !units.isEmpty, ColdDisk.shared?.problem == nil else { return await store.dropPreparedStates() }
        // A whole snapshot tells nothing about the load. The load was light if the snapshot before it was converted.
        let isLight: Bool =
            due.newest.files.count == 1
            ? store.preparedState(at: due.recorded?.stateFiles ?? []) != nil
            : due.newest.bytes <= bytes * due.nodes.count / Self.lightShare
        if !isLight {
            notePrepared(for: due, inFull: false)
            await rest((context.configuration.snapshots?.interval ?? .zero) * 3)
        }
        guard !Task.isCancelled else { return }
        isConverting = true
        defer { isConverting = false }
        do throws(SnapshotError) {
            try await store.advancePreparedState(to: files, units: units, shares: shares)
            failedAt = nil
        } catch {
            guard !Task.isCancelled else { return }
            failedAt = .now
            await store.dropPreparedStates()
            context.logger.warning(
                "this node cannot prepare its state, so a recovery will load the snapshot first; prepared state may take half of --state-disk",
                metadata: ["reason": "\(error)"])
        }
    }

    /// For the failure of each other node and for each of this node's workers: which vnodes that worker would have.
    /// A node that is alone has none.
    private var possibleShares: [[Bool]] {
        let cluster: ClusterState = control.state.cluster
        guard let assignment: Assignment = cluster.assignment, let own: NodeID = seat.own, assignment.contains(own)
        else { return [] }
        let lives: [ClusterState.Life] = cluster.lives.filter { assignment.contains($0.node) }
        return lives.filter { $0.node != own }.flatMap { lost in
            let next: Assignment = AssignmentPlanner.planRecovery(
                survivors: lives.filter { $0.node != lost.node }.map(AssignmentPlanner.Candidate.init), tasks: [],
                previous: assignment, start: .beginning)
            return next.workers.indices.filter { next.workers[$0].node == own }.map { worker in
                next.owners.map { $0 == worker }
            }
        }
    }
}
