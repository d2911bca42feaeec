/// The executor of everything that a node decides, keeps and answers. It does one thing at a time.
///
/// A process is one node. Values without I/O decide, and types that are isolated to this actor carry out the decisions.
/// So a part sees the state of the parts below it without waiting, and nothing changes between two suspensions.
@globalActor package actor NodeActor {
    package static let shared = NodeActor()
}
