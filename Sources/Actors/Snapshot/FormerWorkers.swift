internal import Dataflow
internal import Synchronization

/// What a node's workers leave to those of its next generation.
package final class FormerWorkers: Sendable {
    // SAFETY: the former worker has stopped, and one new worker takes all of it. Queries may still read the views' tables,
    // and then these are only read.
    struct State: @unchecked Sendable {
        let worker: Worker
        let views: [RelationID: ViewShard.Rows]
        let undos: [StateUndo]
        /// Memory for copies of the views. nil if no query reads them: then the new worker takes the tables themselves.
        let spare: SpareMemory?
    }

    /// By the worker's number on its node.
    private let states = Mutex<[Int: State]>([:])
    /// How many tables were taken over since the process began.
    private let taken = Atomic(0)

    package init() {}

    package var tablesTaken: Int { taken.load(ordering: .relaxed) }

    /// The node has no part in the next generation.
    package func removeAll() { states.withLock { $0 = [:] } }

    /// One worker's place.
    struct Place: Sendable {
        let all: FormerWorkers
        let number: Int
        /// Whether queries read the worker's views.
        let answers: Bool

        func leave(_ state: State) { all.states.withLock { $0[number] = state } }

        func take() -> State? { all.states.withLock { $0.removeValue(forKey: number) } }

        func count(tables: Int) { all.taken.add(tables, ordering: .relaxed) }
    }
}
