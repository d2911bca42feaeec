internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

extension Generations {
    /// How long a planned move waits for its check and for its snapshot, and how often it looks.
    private static let (checkLimit, moveLimit) = (Duration.milliseconds(250), Duration.milliseconds(750))
    private static let moveInterval = Duration.milliseconds(5)
    /// Microseconds for which a check counts.
    private static let checkLife: Int64 = 30_000_000

    /// Whether a planned move can count on a snapshot.
    enum MoveCheck {
        case due, running
        case passed(Instant)
    }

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

    /// Reads the snapshots in the background until one is whole. Each check serves one move.
    private func hasSoundSnapshot() async -> Bool {
        if case .passed(let time) = moveCheck, context.now - time > Self.checkLife { moveCheck = .due }
        if case .due = moveCheck {
            moveCheck = .running
            Task { [node] in await node.generations.checkSnapshots() }
        }
        await wait(Self.checkLimit) { if case .running = moveCheck { false } else { true } }
        guard case .passed = moveCheck else { return false }
        moveCheck = .due
        return true
    }

    private func checkSnapshots() async {
        var reason = "there is none"
        for manifest in state.snapshots.reversed() {
            do throws(CoordinationError) {
                _ = try await node.snapshots.verify(manifest.epoch, replays: false)
                moveCheck = .passed(context.now)
                return
            } catch {
                reason = error.message
            }
        }
        moveCheck = .due
        context.logger.warning("work moves only when a snapshot can be read", metadata: ["reason": "\(reason)"])
    }

    private func wait(_ limit: Duration, until isDone: () -> Bool) async {
        let deadline = ContinuousClock.now + limit
        while !isDone(), .now < deadline {
            do { try await Task.sleep(for: Self.moveInterval) } catch { return }
        }
    }
}
