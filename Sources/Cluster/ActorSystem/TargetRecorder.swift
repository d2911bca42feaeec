internal import Synchronization

/// ``ActorMethodTable`` needs the compiler's identifier of each distributed method, which Swift reveals only when the
/// method is called on a remote proxy. So while the table is built, each method is called once on a dummy proxy, and
/// ``ClusterActorSystem`` writes the identifier into this box instead of sending the call.
final class TargetRecorder: Sendable {
    private let state = Mutex<String?>(nil)

    var identifier: String? {
        get { state.withLock { $0 } }
        set { state.withLock { $0 = newValue } }
    }
}
