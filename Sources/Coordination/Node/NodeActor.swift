/// The global actor to which the components of a node are isolated. A process is one node.
///
/// Because the components share one actor, each can read the state of the others synchronously, and none of that state
/// changes between two suspension points.
@globalActor package actor NodeActor {
    package static let shared = NodeActor()
}
