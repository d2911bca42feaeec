internal import Actors
internal import Cluster
internal import Log
internal import Logging

/// When a node fails, the other nodes take over its share of the keys, and load the state for these keys from the
/// newest snapshot. If snapshots are in a bucket, that download prolongs the recovery. So after each new snapshot,
/// ``run()`` downloads in advance the parts that this node would need if any one other node failed.
@NodeActor struct SnapshotPrefetch {
    let context: NodeContext
    let control: ControlLog
    let membership: NodeMembership
    let served: Served
    let store: SnapshotStore?

    private struct Need: Equatable {
        let files: [String]
        let cold: [String]
        let epoch: Epoch
        let owners: [Int]
        let nodes: [NodeID]
    }

    /// After a change of the nodes, the download waits this long, or for the next snapshot. A failed node is often back
    /// by then.
    private static let settleTime: Duration = .seconds(30)
    private static let retryPause: Duration = .seconds(10)

    /// What to download now. This is nil during a recovery or a move, which take priority.
    private var need: Need? {
        let cluster: ClusterState = control.state.cluster
        guard let assignment: Assignment = cluster.assignment, cluster.move == nil,
            assignment.nodes.allSatisfy(cluster.isCurrent),
            served.serving?.group.placement.generation == assignment.generation
        else { return nil }
        let snapshot: SnapshotManifest? = control.state.snapshots.last
        return Need(
            files: snapshot?.stateFiles.flatMap(\.self) ?? [], cold: snapshot?.cold ?? [], epoch: snapshot?.epoch ?? 0,
            owners: assignment.owners,
            nodes: assignment.nodes)
    }

    /// Runs until the task is cancelled.
    func run() async {
        guard let store, store.bucket != nil else { return }
        var met: Need?
        var begun: Need?
        while !Task.isCancelled, await EventWatch(.catalog, context).wait(until: { need != nil && need != met }),
            let due: Need = need
        {
            let delay: Duration = due.files == begun?.files && due != begun ? Self.settleTime : .zero
            begun = due
            let work: Task<Bool, Never> = Task { await fetch(due, into: store, after: delay) }
            let watch: Task<Void, Never> = Task {
                _ = await EventWatch(.catalog, context).wait { need != due }
                work.cancel()
            }
            if await withTaskCancellationHandler(operation: { await work.value }, onCancel: work.cancel) { met = due }
            watch.cancel()
        }
    }

    /// Returns whether the node has all that it needs.
    private func fetch(_ due: Need, into store: SnapshotStore, after delay: Duration) async -> Bool {
        await AsyncSignal().wait(atMost: delay)
        guard !Task.isCancelled else { return false }
        let vnodes: [Bool] = possibleVNodes
        do throws(SnapshotError) {
            if vnodes.contains(true) {
                try await store.keepAhead(due.files, cold: due.cold, of: due.epoch, vnodes: vnodes)
            } else {
                await store.dropCopies()
            }
            return true
        } catch {
            guard !Task.isCancelled else { return false }
            context.logger.debug("parts of a snapshot were not fetched ahead", metadata: ["error": "\(error)"])
            await store.dropCopies()
            await AsyncSignal().wait(atMost: Self.retryPause)
            return false
        }
    }

    /// For each vnode (a fixed share of all keys), whether this node has it, or gets it when one other node fails. All
    /// are false for a node that is alone.
    private var possibleVNodes: [Bool] {
        let cluster: ClusterState = control.state.cluster
        var vnodes: [Bool] = Array(repeating: false, count: cluster.vnodeCount)
        guard let assignment: Assignment = cluster.assignment, let own: NodeID = membership.own,
            assignment.contains(own)
        else {
            return vnodes
        }
        let registrations: [ClusterState.Registration] = cluster.registrations.filter { assignment.contains($0.node) }
        for lost in registrations where lost.node != own {
            let next: Assignment = AssignmentPlanner.planRecovery(
                survivors: registrations.filter { $0.node != lost.node }.map(AssignmentPlanner.Candidate.init),
                tasks: [],
                previous: assignment, start: .beginning)
            for vnode in next.vnodes(of: own) { vnodes[vnode] = true }
        }
        return vnodes
    }
}
