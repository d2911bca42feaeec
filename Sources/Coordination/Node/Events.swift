internal import Synchronization

/// Lets a component of a node notify the components that were created after it, without depending on them.
///
/// The sender does not know who listens, and gets no answer. All listeners handle an event before ``send(_:)`` returns,
/// in the order in which they registered. So nothing else runs on ``NodeActor`` between a cause and its effects.
final class Events<Event>: Sendable {
    private let listeners = Mutex<[@NodeActor (Event) -> Void]>([])

    /// Registers a listener. Call this in the initialiser of `part`, which is referenced weakly.
    func listen<Listener: AnyObject & Sendable>(
        _ part: Listener, _ take: @escaping @NodeActor (Listener, Event) -> Void
    ) {
        listeners.withLock { $0.append { [weak part] event in if let part { take(part, event) } } }
    }

    @NodeActor func send(_ event: Event) {
        for listener in listeners.withLock({ $0 }) { listener(event) }
    }
}
