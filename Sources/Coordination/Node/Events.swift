internal import Synchronization

/// A stream of what happens in one part of a node, for the parts that are made after it.
///
/// The part that sends does not know who listens, and gets no answer. Listeners take an event before ``send(_:)``
/// returns, in the order in which they were made. So nothing else runs on ``NodeActor`` between a cause and its effects.
final class Events<Event>: Sendable {
    private let listeners = Mutex<[@NodeActor (Event) -> Void]>([])

    /// Call it in the initialiser of `part`. The stream does not keep the part alive.
    func listen<Listener: AnyObject & Sendable>(
        _ part: Listener, _ take: @escaping @NodeActor (Listener, Event) -> Void
    ) {
        listeners.withLock { $0.append { [weak part] event in if let part { take(part, event) } } }
    }

    @NodeActor func send(_ event: Event) {
        for listener in listeners.withLock({ $0 }) { listener(event) }
    }
}
