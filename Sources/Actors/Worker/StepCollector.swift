internal import Synchronization

/// Lets a task wait until all worker threads of this node have finished a *step*, in which a graph of operators (a
/// *dataflow*) processes one batch of records. Each worker reports from its own thread. The waiting task gets all
/// reports, or the first failure.
package final class StepCollector: Sendable {
    private struct Pending {
        var reports: [StepReport] = []
        var failure: StepFailure?
        var missing: Int
        var waiter: CheckedContinuation<Result<[StepReport], StepFailure>, Never>
    }

    private struct State {
        var pending: [DataflowID: Pending] = [:]
        /// Why no more steps will finish.
        var closed: String?
    }

    private let workerCount: Int
    private let state = Mutex(State())

    package init(workerCount: Int) {
        self.workerCount = workerCount
    }

    /// Calls `begin` and waits until every worker has reported. A dataflow runs one step at a time.
    ///
    /// Cancelling fails the step. That is the only way out if another node never began the step, because this node's
    /// workers would wait for that node's messages for ever.
    package func collect(_ dataflow: DataflowID, begin: () -> Void) async throws(StepFailure) -> [StepReport] {
        let cancelled = "the step was given up"
        let result = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let closed = state.withLock { state -> String? in
                    precondition(state.pending[dataflow] == nil, "dataflow \(dataflow.rawValue) runs two steps at once")
                    let closed = state.closed ?? (Task.isCancelled ? cancelled : nil)
                    if closed == nil { state.pending[dataflow] = Pending(missing: workerCount, waiter: continuation) }
                    return closed
                }
                if let closed {
                    continuation.resume(returning: .failure(StepFailure(partition: nil, message: closed)))
                } else {
                    begin()
                }
            } as Result<[StepReport], StepFailure>
        } onCancel: {
            report(dataflow, .failure(StepFailure(partition: nil, message: cancelled)))
        }
        return try result.get().sorted { $0.worker < $1.worker }
    }

    func report(_ dataflow: DataflowID, _ result: Result<StepReport, StepFailure>) {
        let done = state.withLock { state -> Pending? in
            // Another worker's report has already failed the step.
            guard var entry = state.pending.removeValue(forKey: dataflow) else { return nil }
            entry.missing -= 1
            switch result {
            case .success(let report):
                entry.reports.reserveCapacity(workerCount)
                entry.reports.append(report)
            case .failure(let failure): entry.failure = entry.failure ?? failure
            }
            // A failed worker never sends its barriers, so the others would never finish. The first failure ends the
            // step.
            let isDone = entry.missing == 0 || entry.failure != nil
            state.pending[dataflow] = isDone ? nil : entry
            return isDone ? entry : nil
        }
        guard let done else { return }
        if let failure = done.failure {
            done.waiter.resume(returning: .failure(failure))
        } else {
            done.waiter.resume(returning: .success(done.reports))
        }
    }

    /// Fails all running and later steps.
    func close(_ reason: String) {
        let waiters = state.withLock { state in
            state.closed = reason
            defer { state.pending = [:] }
            return state.pending.values.map(\.waiter)
        }
        for waiter in waiters {
            waiter.resume(returning: .failure(StepFailure(partition: nil, message: reason)))
        }
    }
}
