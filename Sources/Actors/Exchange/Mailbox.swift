package import Dataflow
package import Log
internal import Synchronization

// A worker's inbox. A worker runs on its own thread, so other threads hand it steps, rows and the results of reads
// through this queue.

/// Messages to a worker actor from outside its thread.
package enum WorkerMessage: Sendable {
    /// A step of a dataflow begins.
    indirect case begin(StepPlan)
    /// Rows or a barrier of an exchange edge. The sender added `bytes` to the edge's account.
    case exchange(from: Int, dataflow: DataflowID, step: Int64, message: ExchangeMessage, bytes: Int)
    /// A read that a source reader requested has ended.
    case fetched(dataflow: DataflowID, TopicPartition, FetchResult)
    /// Relations that are no longer wanted, and the operators that end with them. A step may still be working for them.
    case giveUp(Set<RelationID>, Set<OperatorID>)

    /// The message's dataflow. nil if it concerns all dataflows.
    var dataflow: DataflowID? {
        switch self {
        case .begin(let plan): plan.dataflow
        case .exchange(_, let dataflow, _, _, _), .fetched(let dataflow, _, _): dataflow
        case .giveUp: nil
        }
    }
}

/// The queue of messages for one worker. Posting never waits. ``ExchangeFabric`` limits the messages of exchange edges,
/// the node runtime limits commands, and each reader has only one pending read.
package final class Mailbox: Sendable {
    private let executor: WorkerExecutor
    private let messages = Mutex<[WorkerMessage]>([])

    init(executor: WorkerExecutor) {
        self.executor = executor
    }

    /// Queues a message without waking the worker. The caller must call ``wake()`` afterwards.
    func add(_ message: WorkerMessage) { messages.withLock { $0.append(message) } }

    package func post(_ message: WorkerMessage) {
        add(message)
        executor.wake()
    }

    package func post(_ batch: [WorkerMessage]) {
        guard !batch.isEmpty else { return }
        messages.withLock { $0.append(contentsOf: batch) }
        executor.wake()
    }

    /// Swaps the queued messages with an empty array, whose capacity the mailbox then reuses.
    func drain(into empty: inout [WorkerMessage]) {
        empty = messages.withLock { [empty] in exchange(&$0, with: empty) }
    }

    func wake() { executor.wake() }
}
