internal import Cluster
internal import Dataflow
internal import Log

extension Generations {
    /// How long a planned move waits for its check and for its snapshot, and how often it looks.
    private static let (checkLimit, moveLimit) = (Duration.milliseconds(250), Duration.milliseconds(750))
    private static let moveInterval = Duration.milliseconds(5)

    /// Before a join or a drain: makes a snapshot while the epochs go on, so that next to nothing is replayed. If that
    /// takes too long, the move goes by the snapshot before.
    ///
    /// Returns false if the move must wait. The coordinator then decides it again a moment later.
    func prepareMove(to next: Assignment) async -> Bool {
        let cluster = state.cluster
        guard let part, part.generation == next.generation - 1, state.readsSnapshots,
            let nodes = cluster.assignment?.nodes, nodes != next.nodes,
            nodes.allSatisfy({
                cluster.isCurrent($0) && (next.contains($0) || cluster.life($0.incarnation)?.isDraining == true)
            })
        else { return true }
        // Nothing could be replayed, so the nodes' memory may be the last copy of the state.
        if state.hasCutTables, await !hasSoundSnapshot() { return false }
        guard leads, driver.isCaughtUp, driver.settings.snapshotInterval != nil, !state.catalog.relations.isEmpty,
            node.snapshots.isBehind
        else { return true }
        let last = state.snapshots.last?.epoch
        tellDriver(.moving)
        await wait(Self.moveLimit) { state.snapshots.last?.epoch != last }
        return true
    }

    private func hasSoundSnapshot() async -> Bool {
        moveCheck.begin(node)
        await wait(Self.checkLimit) { !moveCheck.isRunning }
        return moveCheck.takePass()
    }

    private func wait(_ limit: Duration, until isDone: () -> Bool) async {
        let deadline = ContinuousClock.now + limit
        while !isDone(), .now < deadline {
            do { try await Task.sleep(for: Self.moveInterval) } catch { return }
        }
    }
}
