internal import Cluster
internal import Logging

/// Finds out in the background whether a planned move can count on a snapshot. Each check serves one move.
@NodeActor final class MoveCheck {
    private(set) var isRunning = false
    /// When a snapshot was found to be sound.
    private var passed: Instant?
    /// Microseconds for which that counts.
    private static let life: Int64 = 30_000_000

    /// Does nothing if a check is running, or has just passed.
    func begin(_ node: Coordinator) {
        if let passed, node.context.now - passed <= Self.life { return }
        guard !isRunning else { return }
        (isRunning, passed) = (true, nil)
        Task {
            await check(node)
            isRunning = false
        }
    }

    func takePass() -> Bool {
        defer { passed = nil }
        return passed != nil
    }

    /// Reads the snapshots until one is whole.
    private func check(_ node: Coordinator) async {
        var reason = "there is none"
        for manifest in node.control.state.snapshots.reversed() {
            do throws(CoordinationError) {
                _ = try await node.snapshots.verify(manifest.epoch, replays: false)
                passed = node.context.now
                return
            } catch {
                reason = error.message
            }
        }
        node.context.logger.warning("work moves only when a snapshot can be read", metadata: ["reason": "\(reason)"])
    }
}
