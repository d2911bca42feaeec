package import Dataflow
internal import Synchronization

/// The sizes and operator statistics of one worker (a thread that computes views) at one moment, for monitoring.
/// ``WorkerSampler`` fetches these samples.
package struct WorkerSample: Sendable {
    package var views: [RelationID: ViewShard.Size] = [:]
    package var backlogs: [RelationID: ViewShard.Size] = [:]
    package var tables: [RelationID: ViewShard.Size] = [:]
    /// The statistics of the operators that serve the pipeline. `aside` has the statistics of the other dataflows, such
    /// as backfills. An operator may occur twice.
    package var operators: [OperatorStatistics] = []
    package var aside: [OperatorStatistics] = []
    /// Whether the figures are old, because the worker is in the middle of a long batch.
    package var isOld: Bool = false
}

/// Asks a worker for a sample. A worker cannot answer in the middle of a long batch, and monitoring must not hang
/// meanwhile, so the sampler waits only briefly.
final class WorkerSampler: Sendable {
    private let workerActor: WorkerActor
    private let state: Mutex<(last: WorkerSample, waiter: AsyncSignal?)> = Mutex((WorkerSample(), nil))

    private static let timeout: Duration = .milliseconds(500)

    init(_ workerActor: WorkerActor) { self.workerActor = workerActor }

    /// Returns a fresh sample. If the worker does not answer in time, returns its last sample plus the time of the
    /// operator that is running.
    func sample() async -> WorkerSample {
        let signal = AsyncSignal()
        let isFirst: Bool = state.withLock { state in
            defer { state.waiter = signal }
            return state.waiter == nil
        }
        if isFirst { Task { take(await workerActor.sample()) } }
        await signal.wait(atMost: Self.timeout)
        let (last, isOld): (WorkerSample, Bool) = state.withLock { ($0.last, $0.waiter != nil) }
        var sample: WorkerSample = last
        guard isOld, let more: OperatorStatistics = workerActor.activity.uncounted(at: MonotonicClock.nanoseconds)
        else {
            return sample
        }
        sample.isOld = true
        if sample.aside.contains(where: { $0.id == more.id }) {
            sample.aside.append(more)
        } else {
            sample.operators.append(more)
        }
        return sample
    }

    private func take(_ sample: WorkerSample) {
        let waiter: AsyncSignal? = state.withLock { state in
            state.last = sample
            return state.waiter.take()
        }
        waiter?.notify()
    }
}
