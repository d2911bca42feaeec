internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Keeps the pause short when a node joins, or is drained of its work. Usually the state moves while the pipeline runs
/// (``Move``). Where that is not possible, all nodes restart from the last snapshot and process the records after it
/// again. So this type first makes a fresh snapshot.
///
/// ``MembershipLoop`` asks ``allows(_:)`` before it appends the new assignment of work, which is held back until the
/// preparation is done. If the snapshot takes too long or fails, the assignment goes ahead without it. But if old
/// records were deleted from the log, work moves only once some snapshot has been verified, because the nodes' memory
/// may be the last copy of the state.
@NodeActor final class MovePreparation {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    private let snapshots: Snapshots
    private let checks: SnapshotChecks
    private var current: Preparation?
    /// When a move last found no snapshot that can be read, and why.
    private var held: (at: Instant, reason: String)?

    private struct Preparation {
        let next: Assignment
        let task: Task<Void, Never>
        var doneAt: Instant?
    }

    /// How long a drain and a join wait for the snapshot, and how often they check. A drain waits only briefly, because
    /// the node may be about to stop.
    private static let drainLimit = Duration.milliseconds(750)
    private static let joinLimit = Duration.seconds(30)
    private static let interval = Duration.milliseconds(5)
    /// For how many microseconds a finished preparation stays valid.
    private static let lifetime: Int64 = 5_000_000

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        snapshots: Snapshots, checks: SnapshotChecks
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.snapshots = snapshots
        self.checks = checks
    }

    private var state: ControlState { control.state }

    /// Why work cannot move. Empty if it can, or if nobody has asked lately.
    var warnings: [String] {
        guard let held, context.now - held.at <= Self.lifetime else { return [] }
        return ["work moves only when a snapshot can be read: \(held.reason)"]
    }

    /// Whether the assignment may be appended now. If not, a preparation is running, and the coordinator decides again
    /// later, when it may no longer want this assignment.
    func allows(_ next: Assignment) -> Bool {
        guard !next.isHandedOver, isPlanned(next), !generation.isPaused, state.hasCutTables || isWorking(before: next)
        else {
            cancel()
            return true
        }
        if let move = current, move.next.generation == next.generation, move.next.workers == next.workers,
            move.next.owners == next.owners
        {
            guard let doneAt = move.doneAt else { return false }
            if context.now - doneAt <= Self.lifetime { return true }
        }
        cancel()
        current = Preparation(next: next, task: Task { await prepare(next) })
        return false
    }

    func cancel() {
        current?.task.cancel()
        current = nil
    }

    /// Whether the assignment only adds or drains nodes, as opposed to recovering from a failed node.
    private func isPlanned(_ next: Assignment) -> Bool {
        let cluster = state.cluster
        guard generation.part?.generation == next.generation - 1,
            let nodes = cluster.assignment?.nodes, nodes != next.nodes
        else { return false }
        return nodes.allSatisfy {
            cluster.isCurrent($0) && (next.contains($0) || cluster.registration($0.incarnation)?.isDraining == true)
        }
    }

    /// Whether this node drives the epochs, and can make snapshots.
    private func isWorking(before next: Assignment) -> Bool {
        generation.isAtWork && generation.leads && generation.part?.generation == next.generation - 1
            && generation.progress.isCaughtUp && context.configuration.snapshots?.interval != nil
            && !state.catalog.relations.isEmpty && state.cluster.successor == nil
    }

    private func prepare(_ next: Assignment) async {
        // The log can no longer be replayed, so the nodes' memory may be the last copy of the state.
        if state.hasCutTables, await !hasSoundSnapshot() {
            // The coordinator decides again in a moment.
            if !Task.isCancelled { current = nil }
            return
        }
        let nodes = state.cluster.assignment?.nodes ?? []
        let isJoin = nodes.allSatisfy(next.contains)
        let deadline = ContinuousClock.now + (isJoin && !snapshots.isFailing ? Self.joinLimit : Self.drainLimit)
        if !Task.isCancelled, isWorking(before: next), snapshots.isBehind {
            let last = max(state.snapshots.last?.epoch ?? .min, generation.progress.begunSnapshot)
            generation.requestSnapshot()
            await wait(before: next, until: deadline) {
                state.snapshots.last?.epoch ?? .min > last || snapshots.unwritten?.epoch ?? .min > last
            }
        }
        guard !Task.isCancelled else { return }
        current?.doneAt = context.now
        membership.feed(.prepared)
    }

    private func hasSoundSnapshot() async -> Bool {
        var reason = "there is none"
        for manifest in state.snapshots.reversed() where !Task.isCancelled {
            do throws(CoordinationError) {
                _ = try await checks.verify(manifest.epoch, replays: false)
                held = nil
                return true
            } catch {
                reason = error.message
            }
        }
        guard !Task.isCancelled else { return false }
        held = (context.now, reason)
        context.logger.warning("work moves only when a snapshot can be read", metadata: ["reason": "\(reason)"])
        return false
    }

    private func wait(before next: Assignment, until deadline: ContinuousClock.Instant, _ isDone: () -> Bool) async {
        while !isDone(), isWorking(before: next), .now < deadline {
            do { try await Task.sleep(for: Self.interval) } catch { return }
        }
    }
}
