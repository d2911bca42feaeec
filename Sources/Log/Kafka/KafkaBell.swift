internal import Dispatch
internal import Synchronization

/// Wakes the caller that waits for one of librdkafka's queues.
final class KafkaBell: Sendable {
    private struct State {
        var hasRung = false
        var waiter: (continuation: CheckedContinuation<Void, Never>, until: ContinuousClock.Instant)?
    }

    private let state = Mutex(State())
    /// It rings too.
    private let shared: KafkaBell?

    init(with shared: KafkaBell? = nil) { self.shared = shared }

    func ring() {
        let waiter = state.withLock { state in
            let waiter = state.waiter
            state.hasRung = waiter == nil
            state.waiter = nil
            return waiter
        }
        waiter?.continuation.resume()
        shared?.ring()
    }

    private func ringIfLate(_ now: ContinuousClock.Instant) {
        let isLate = state.withLock { state in state.waiter.map { $0.until <= now } ?? false }
        if isLate { ring() }
    }

    /// Waits for a ring, but no longer than this. Only one caller may wait.
    func wait(until: ContinuousClock.Instant) async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let hasRung = state.withLock { state in
                    precondition(state.waiter == nil, "two wait for one cursor")
                    if state.hasRung || Task.isCancelled {
                        state.hasRung = false
                        return true
                    }
                    state.waiter = (continuation, until)
                    return false
                }
                if hasRung { return continuation.resume() }
                let delay: DispatchTimeInterval = .nanoseconds(Int((until - .now) / .nanoseconds(1)))
                DispatchQueue.global().asyncAfter(deadline: .now() + delay) { [weak self] in self?.ringIfLate(until) }
            }
        } onCancel: {
            ring()
        }
    }
}
