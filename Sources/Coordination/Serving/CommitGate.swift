internal import Actors
internal import Log
internal import Synchronization

/// Lets a query wait until the views have processed its client's own writes. The writes are named by a frontier, which
/// is an offset for each partition. The wait ends when an epoch (a numbered step of the pipeline) that has read up to
/// these offsets is committed.
///
/// ``Served``, which tracks the epoch that this node's queries see, calls ``commit(_:isOpen:)`` for each epoch. Any
/// thread may call ``wait(for:atMost:)``. A wait succeeds only while the gate is *open*, which means that the node has
/// rows to serve. It has none before its first epoch, or after it has discarded its rows, and waits then go on. In
/// contrast, ``close()`` is final, and fails all waits.
final class CommitGate: Sendable {
    struct Committed: Sendable {
        var epoch: Epoch
        var frontier: Frontier
    }

    private struct Waiter {
        var frontier: Frontier
        var continuation: CheckedContinuation<Bool, Never>
    }

    private struct State {
        var frontier = Frontier()
        /// Whether queries may see the epoch of `frontier`. This can change back and forth.
        var isOpen = false
        /// Whether ``close()`` was called. This is not the opposite of `isOpen`.
        var isClosed = false
        var waiters: [Int: Waiter] = [:]
        var cancelled: Set<Int> = []
        var nextID = 0
    }

    private let state = Mutex(State())
    /// Notified when a task begins to wait, so that the driver (the node that begins and commits the epochs) can start
    /// the next epoch sooner.
    let demand = AsyncSignal()

    /// Sets the committed frontier. If `isOpen`, queries may see it, and the waiters that it covers are resumed.
    func commit(_ frontier: Frontier, isOpen: Bool) {
        let woken = state.withLock { state in
            state.frontier = frontier
            state.isOpen = isOpen
            guard isOpen else { return [Waiter]() }
            let ids = state.waiters.filter { frontier.covers($0.value.frontier) }.map(\.key)
            return ids.compactMap { state.waiters.removeValue(forKey: $0) }
        }
        for waiter in woken { waiter.continuation.resume(returning: true) }
    }

    /// Fails all waits, because nothing more will be committed.
    func close() {
        let woken = state.withLock { state in
            state.isClosed = true
            let waiters = Array(state.waiters.values)
            state.waiters = [:]
            return waiters
        }
        for waiter in woken { waiter.continuation.resume(returning: false) }
    }

    /// Waits until an epoch that covers `frontier` is committed and open. Returns false if that takes too long.
    func wait(for frontier: Frontier, atMost timeout: Duration) async -> Bool {
        if state.withLock({ $0.isOpen && $0.frontier.covers(frontier) }) { return true }
        demand.notify()
        return await withTaskGroup(of: Bool.self) { group in
            group.addTask { await self.wait(for: frontier) }
            group.addTask {
                await AsyncSignal().wait(atMost: timeout)
                return false
            }
            let isCovered = await group.next() ?? false
            group.cancelAll()
            return isCovered
        }
    }

    private func wait(for frontier: Frontier) async -> Bool {
        let id = state.withLock { state in
            state.nextID += 1
            return state.nextID
        }
        // A cancellation that comes after the answer leaves its id in `cancelled`, so the id is removed here.
        defer { state.withLock { _ = $0.cancelled.remove(id) } }
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let answer = state.withLock { state -> Bool? in
                    if state.isOpen && state.frontier.covers(frontier) { return true }
                    if state.isClosed || state.cancelled.remove(id) != nil { return false }
                    state.waiters[id] = Waiter(frontier: frontier, continuation: continuation)
                    return nil
                }
                if let answer { continuation.resume(returning: answer) }
            }
        } onCancel: {
            let waiter = state.withLock { state in
                let waiter = state.waiters.removeValue(forKey: id)
                if waiter == nil { state.cancelled.insert(id) }
                return waiter
            }
            waiter?.continuation.resume(returning: false)
        }
    }
}
