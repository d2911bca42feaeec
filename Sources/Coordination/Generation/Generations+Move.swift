internal import Cluster
internal import Dataflow
internal import Log

extension Generations {
    /// How long a planned move waits for its snapshot, and how often it looks.
    private static let (moveLimit, moveInterval) = (Duration.milliseconds(750), Duration.milliseconds(5))

    /// Before a join or a drain: makes a snapshot while the epochs go on, so that next to nothing is replayed. If that
    /// takes too long, the move goes by the snapshot before.
    func prepareMove(to next: Assignment) async {
        let (cluster, last) = (state.cluster, state.snapshots.last)
        guard let part, part.leads, part.generation == next.generation - 1, driver.isCaughtUp,
            driver.settings.snapshotInterval != nil, state.readsSnapshots, !state.catalog.relations.isEmpty,
            node.snapshots.isBehind, let nodes = cluster.assignment?.nodes, nodes != next.nodes,
            nodes.allSatisfy({
                cluster.isCurrent($0) && (next.contains($0) || cluster.life($0.incarnation)?.isDraining == true)
            })
        else { return }
        tellDriver(.moving)
        let deadline = ContinuousClock.now + Self.moveLimit
        while state.snapshots.last?.epoch == last?.epoch, .now < deadline {
            do { try await Task.sleep(for: Self.moveInterval) } catch { return }
        }
    }
}
