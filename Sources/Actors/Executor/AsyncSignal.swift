internal import Dispatch
internal import Synchronization

/// A signal that one task waits for. Anyone may notify it, at any time and from any thread.
///
/// A notification before the wait is not lost. Several notifications count as one.
package final class AsyncSignal: Sendable {
    private struct State {
        var isNotified = false
        var waiter: CheckedContinuation<Void, Never>?
        /// When the present wait ends. nil if it has no limit.
        var deadline: ContinuousClock.Instant?
        /// When the timer fires. It outlasts a wait, so that many short waits need only one.
        var alarm: ContinuousClock.Instant?
    }

    private let state = Mutex(State())

    package init() {}

    package func notify() {
        let waiter = state.withLock { state in
            let waiter = state.waiter
            state.waiter = nil
            state.isNotified = waiter == nil
            return waiter
        }
        waiter?.resume()
    }

    /// Waits until the signal was notified since the last call, or until the task is cancelled. Only one task may wait
    /// at a time.
    package func wait() async {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isReady = state.withLock { state in
                    precondition(state.waiter == nil, "two tasks wait for one signal")
                    if state.isNotified || Task.isCancelled {
                        state.isNotified = false
                        return true
                    }
                    state.waiter = continuation
                    return false
                }
                if isReady { continuation.resume() }
            }
        } onCancel: {
            notify()
        }
    }

    /// The same as ``wait()``, but for at most `timeout`.
    package func wait(atMost timeout: Duration) async {
        if state.withLock({ exchange(&$0.isNotified, with: false) }) { return }
        let deadline: ContinuousClock.Instant = .now + timeout
        state.withLock { $0.deadline = deadline }
        setAlarm(for: deadline)
        await wait()
        state.withLock { $0.deadline = nil }
    }

    /// The longest time for which a timer is set. A timer takes almost a kilobyte until it fires, even if its signal is
    /// gone.
    private static let alarmMax: Duration = .seconds(2)

    /// The alarms of waits that may last longer than ``alarmMax``. Nearly all such waits end long before, and a timer
    /// for each would wake two threads for nothing. So they share one timer, and may fire early.
    private static let sharedAlarms = Mutex<[@Sendable () -> Void]>([])

    private func setAlarm(for deadline: ContinuousClock.Instant) {
        let time: ContinuousClock.Instant = min(deadline, .now + Self.alarmMax)
        let isEarlier: Bool = state.withLock { state in
            if let alarm = state.alarm, alarm <= time { return false }
            state.alarm = time
            return true
        }
        guard isEarlier else { return }
        let alarm: @Sendable () -> Void = { [weak self] in self?.fire(time) }
        guard time < deadline else { return Self.schedule(at: time, alarm) }
        let isFirst: Bool = Self.sharedAlarms.withLock { alarms in
            alarms.append(alarm)
            return alarms.count == 1
        }
        guard isFirst else { return }
        Self.schedule(at: time) {
            for alarm in Self.sharedAlarms.withLock({ exchange(&$0, with: []) }) { alarm() }
        }
    }

    private static func schedule(at time: ContinuousClock.Instant, _ work: @escaping @Sendable () -> Void) {
        let nanoseconds = Int(max(time - .now, .zero) / .nanoseconds(1)) + 1
        DispatchQueue.global().asyncAfter(deadline: .now() + .nanoseconds(nanoseconds), execute: work)
    }

    private func fire(_ alarm: ContinuousClock.Instant) {
        let deadline: ContinuousClock.Instant? = state.withLock { state in
            guard state.alarm == alarm else { return nil }
            state.alarm = nil
            return state.deadline
        }
        guard let deadline else { return }
        if deadline <= .now { notify() } else { setAlarm(for: deadline) }
    }
}
