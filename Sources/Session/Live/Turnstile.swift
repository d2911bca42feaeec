internal import Actors
internal import Synchronization

/// Lets a few subscriptions begin at a time, in the order in which they came. So thousands that come at once leave room for
/// the node's other work. One that takes long loses its place, and goes on beside the others.
final class Turnstile: Sendable {
    private struct TurnstileState {
        var waiting: ArraySlice<Doorbell> = []
        var inside: [ObjectIdentifier: ContinuousClock.Instant] = [:]
    }

    private static let width: Int = 4
    private static let placeTime: Duration = .milliseconds(100)

    private let state: Mutex<TurnstileState> = Mutex(TurnstileState())

    /// Give the result to ``leave(_:)``.
    func enter() async throws(SessionError) -> Doorbell {
        let bell = Doorbell()
        state.withLock { $0.waiting.append(bell) }
        defer { state.withLock { $0.waiting.first }?.ring() }
        while !Task.isCancelled {
            let (isFirst, isInside): (Bool, Bool) = state.withLock { state in
                guard state.waiting.first === bell else { return (false, false) }
                state.inside = state.inside.filter { .now - $0.value < Self.placeTime }
                guard state.inside.count < Self.width else { return (true, false) }
                state.waiting.removeFirst()
                state.inside[ObjectIdentifier(bell)] = .now
                return (true, true)
            }
            if isInside { return bell }
            if isFirst { await bell.wait(atMost: Self.placeTime) } else { await bell.wait() }
        }
        state.withLock { $0.waiting.removeAll { $0 === bell } }
        throw .cancelled
    }

    func leave(_ bell: Doorbell) {
        state.withLock { state in
            state.inside[ObjectIdentifier(bell)] = nil
            return state.waiting.first
        }?.ring()
    }
}
