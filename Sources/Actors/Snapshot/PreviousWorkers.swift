internal import Dataflow
internal import Synchronization

/// Speeds up recovery by passing state in memory from a node's old workers to its new ones. Whenever a node comes, goes
/// or fails, the cluster assigns its work anew (a new *generation*), and every node replaces its workers. The new
/// workers would have to load all operator state from a snapshot, although the old ones had most of it in memory. So
/// each worker leaves its state in its ``Slot`` when it closes, and the next worker with that number takes it out once.
package final class PreviousWorkers: Sendable {
    // SAFETY: the former worker has stopped, and one new worker takes all of it. Queries may still read the views'
    // tables, and then these are only read.
    struct State: @unchecked Sendable {
        let worker: Worker
        let views: [RelationID: ViewShard.Rows]
        let undos: [StateUndo]
        /// Memory for copies of the views.
        let spare: SpareMemory
    }

    /// A dataflow that has paused for a change of nodes.
    // SAFETY: the next generation's worker runs on the same thread.
    struct Paused: @unchecked Sendable {
        let dataflow: WorkerDataflow
    }

    private let paused = Mutex<[Int: Paused]>([:])
    /// The states that workers have left, by the worker's number on its node.
    private let states = Mutex<[Int: State]>([:])
    /// How many tables were taken over since the process began.
    private let taken = Atomic(0)

    package init() {}

    package var tablesTaken: Int { taken.load(ordering: .relaxed) }

    /// Frees everything that was left. Call it when the node has no part in the next generation.
    package func removeAll() {
        states.withLock { $0 = [:] }
        paused.withLock { $0 = [:] }
    }

    /// One worker's access to the state that is left under its number.
    struct Slot: Sendable {
        let all: PreviousWorkers
        let number: Int

        func leave(_ state: State) { all.states.withLock { $0[number] = state } }

        func take() -> State? { all.states.withLock { $0.removeValue(forKey: number) } }

        func leave(_ dataflow: Paused) { all.paused.withLock { $0[number] = dataflow } }

        func takePaused() -> Paused? { all.paused.withLock { $0.removeValue(forKey: number) } }

        func count(tables: Int) { all.taken.add(tables, ordering: .relaxed) }
    }
}
