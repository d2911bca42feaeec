internal import Actors
internal import Synchronization

/// Limits how many subscriptions begin at the same time, so that thousands that arrive at once leave room for the
/// node's other work. Subscriptions are admitted in the order of their arrival. A subscription that takes long to begin
/// stops counting against the limit, and continues beside the others.
final class AdmissionQueue: Sendable {
    private struct AdmissionQueueState {
        var waiting: ArraySlice<AsyncSignal> = []
        var inside: [ObjectIdentifier: ContinuousClock.Instant] = [:]
    }

    private static let width: Int = 4
    private static let placeTime: Duration = .milliseconds(100)

    private let state: Mutex<AdmissionQueueState> = Mutex(AdmissionQueueState())

    /// Waits for admission. Pass the result to ``leave(_:)`` afterwards.
    func enter() async throws(SessionError) -> AsyncSignal {
        let signal = AsyncSignal()
        state.withLock { $0.waiting.append(signal) }
        defer { state.withLock { $0.waiting.first }?.notify() }
        while !Task.isCancelled {
            let (isFirst, isInside): (Bool, Bool) = state.withLock { state in
                guard state.waiting.first === signal else { return (false, false) }
                state.inside = state.inside.filter { .now - $0.value < Self.placeTime }
                guard state.inside.count < Self.width else { return (true, false) }
                state.waiting.removeFirst()
                state.inside[ObjectIdentifier(signal)] = .now
                return (true, true)
            }
            if isInside { return signal }
            if isFirst { await signal.wait(atMost: Self.placeTime) } else { await signal.wait() }
        }
        state.withLock { $0.waiting.removeAll { $0 === signal } }
        throw .cancelled
    }

    func leave(_ signal: AsyncSignal) {
        state.withLock { state in
            state.inside[ObjectIdentifier(signal)] = nil
            return state.waiting.first
        }?.notify()
    }
}
