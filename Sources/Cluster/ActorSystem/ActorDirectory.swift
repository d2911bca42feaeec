internal import Distributed
internal import Synchronization

/// The bookkeeping of ``ClusterActorSystem``. It finds this node's distributed actors by name, so that an incoming call
/// reaches its target. It also tracks the incarnations of other nodes (an incarnation is one run of a node, from
/// joining until leaving), so that a call to a run that has ended fails at once, and watchers learn of the end.
final class ActorDirectory: Sendable {
    private struct WeakActor {
        weak var actor: (any DistributedActor)?
    }

    private struct Watch {
        var node: NodeID
        var continuation: AsyncStream<ActorTermination>.Continuation
    }

    private struct State {
        var node: NodeID
        var actors: [String: WeakActor] = [:]
        var made = 0
        /// The newest known incarnation of each name, and whether it has ended.
        var incarnations: [NodeName: (incarnation: Incarnation, hasEnded: Bool)] = [:]
        var watches: [Int: Watch] = [:]
        var nextWatch = 0
    }

    private let state: Mutex<State>

    init(node: NodeID) { state = Mutex(State(node: node)) }

    var node: NodeID {
        get { state.withLock { $0.node } }
        set { state.withLock { $0.node = newValue } }
    }

    // MARK: - Actors

    /// A name for a new actor: the wanted one, or else its type and a number.
    func assign(_ wished: String?, type: String) -> ClusterActorID {
        state.withLock { state in
            state.made += 1
            let name = wished ?? "\(type)-\(state.made)"
            precondition(
                state.actors[name]?.actor == nil, "the name \(name) is already used by another actor of this node")
            return ClusterActorID(node: state.node, name: name)
        }
    }

    func add(_ actor: any DistributedActor, name: String) {
        state.withLock { $0.actors[name] = WeakActor(actor: actor) }
    }

    func remove(_ id: ClusterActorID) {
        state.withLock { state in
            if state.actors[id.name]?.actor == nil { state.actors[id.name] = nil }
        }
    }

    func actor(named name: String) -> (any DistributedActor)? { state.withLock { $0.actors[name]?.actor } }

    // MARK: - Incarnations

    /// Why calls can no longer reach that incarnation of a node. nil if it may still be alive.
    func ended(_ node: NodeID) -> ActorTermination? { state.withLock { Self.ended(node, $0) } }

    private static func ended(_ node: NodeID, _ state: State) -> ActorTermination? {
        guard let known = state.incarnations[node.name] else { return nil }
        if known.incarnation > node.incarnation { return .replaced(by: known.incarnation) }
        return known.incarnation == node.incarnation && known.hasEnded ? .removed : nil
    }

    /// Notes that an incarnation was seen or has ended. A report about an older incarnation is ignored.
    func note(_ node: NodeID, hasEnded: Bool) {
        let ready = state.withLock { state -> [(Watch, ActorTermination)] in
            if let known = state.incarnations[node.name] {
                guard node.incarnation >= known.incarnation else { return [] }
                state.incarnations[node.name] = (
                    node.incarnation, hasEnded || (known.incarnation == node.incarnation && known.hasEnded)
                )
            } else {
                state.incarnations[node.name] = (node.incarnation, hasEnded)
            }
            var ready: [(Watch, ActorTermination)] = []
            for (number, watch) in state.watches where watch.node.name == node.name {
                if let reason = Self.ended(watch.node, state) {
                    ready.append((watch, reason))
                    state.watches[number] = nil
                }
            }
            return ready
        }
        for (watch, reason) in ready {
            watch.continuation.yield(reason)
            watch.continuation.finish()
        }
    }

    /// Gives the reason once when the incarnation ends, or at once if it has ended. Then it finishes.
    func watch(_ node: NodeID) -> AsyncStream<ActorTermination> {
        let (stream, continuation) = AsyncStream<ActorTermination>.makeStream(bufferingPolicy: .bufferingOldest(1))
        let (number, reason) = state.withLock { state -> (Int, ActorTermination?) in
            if let reason = Self.ended(node, state) { return (0, reason) }
            state.nextWatch += 1
            state.watches[state.nextWatch] = Watch(node: node, continuation: continuation)
            return (state.nextWatch, nil)
        }
        if let reason {
            continuation.yield(reason)
            continuation.finish()
        } else {
            continuation.onTermination = { _ in self.state.withLock { $0.watches[number] = nil } }
        }
        return stream
    }
}
