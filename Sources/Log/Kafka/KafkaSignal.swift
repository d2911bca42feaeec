internal import Dispatch
internal import Synchronization

/// Lets a Swift task wait, with a deadline, until one of librdkafka's queues has something new. librdkafka's thread
/// calls ``notify()``, so no thread of Swift's pool has to block.
final class KafkaSignal: Sendable {
    private struct State {
        var wasNotified = false
        var waiter: (continuation: CheckedContinuation<Void, Never>, until: ContinuousClock.Instant)?
    }

    private let state = Mutex(State())
    /// Another signal that is notified whenever this one is.
    private let shared: KafkaSignal?

    init(with shared: KafkaSignal? = nil) { self.shared = shared }

    func notify() {
        let waiter = state.withLock { state in
            let waiter = state.waiter
            state.wasNotified = waiter == nil
            state.waiter = nil
            return waiter
        }
        waiter?.continuation.resume()
        shared?.notify()
    }

    private func notifyIfLate(_ now: ContinuousClock.Instant) {
        let isLate = state.withLock { state in state.waiter.map { $0.until <= now } ?? false }
        if isLate { notify() }
    }

    /// Waits for a notification, but no longer than this. Only one caller may wait.
    func wait(until: ContinuousClock.Instant) async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let wasNotified = state.withLock { state in
                    precondition(state.waiter == nil, "two wait for one cursor")
                    if state.wasNotified || Task.isCancelled {
                        state.wasNotified = false
                        return true
                    }
                    state.waiter = (continuation, until)
                    return false
                }
                if wasNotified { return continuation.resume() }
                let delay: DispatchTimeInterval = .nanoseconds(Int((until - .now) / .nanoseconds(1)))
                DispatchQueue.global().asyncAfter(deadline: .now() + delay) { [weak self] in self?.notifyIfLate(until) }
            }
        } onCancel: {
            notify()
        }
    }
}
