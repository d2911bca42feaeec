internal import Coordination

/// Keeps all live queries of a node current.
actor LiveQueries {
    private let coordinator: Coordinator

    init(_ coordinator: Coordinator) { self.coordinator = coordinator }
}
