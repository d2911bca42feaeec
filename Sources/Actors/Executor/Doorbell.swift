internal import Synchronization

/// A signal that one task waits for. Anyone may ring it, at any time and from any thread.
///
/// A ring before the wait is not lost. Several rings count as one.
package final class Doorbell: Sendable {
    private struct State {
        var isRung = false
        var waiter: CheckedContinuation<Void, Never>?
    }

    private let state = Mutex(State())

    package init() {}

    package func ring() {
        let waiter = state.withLock { state in
            let waiter = state.waiter
            state.waiter = nil
            state.isRung = waiter == nil
            return waiter
        }
        waiter?.resume()
    }

    /// Waits until the bell has rung since the last call, or until the task is cancelled. Only one task may wait at a
    /// time.
    package func wait() async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isReady = state.withLock { state in
                    precondition(state.waiter == nil, "two tasks wait for one doorbell")
                    if state.isRung || Task.isCancelled {
                        state.isRung = false
                        return true
                    }
                    state.waiter = continuation
                    return false
                }
                if isReady { continuation.resume() }
            }
        } onCancel: {
            ring()
        }
    }

    /// The same as ``wait()``, but for at most `timeout`.
    package func wait(atMost timeout: Duration) async {
        if state.withLock({ state in
            let isRung = state.isRung
            state.isRung = false
            return isRung
        }) {
            return
        }
        await withTaskGroup(of: Void.self) { group in
            group.addTask {
                do {
                    try await Timeout.sleep(for: timeout)
                    self.ring()
                } catch {
                    // Cancelled, because the bell rang first.
                }
            }
            await self.wait()
            group.cancelAll()
        }
    }
}
