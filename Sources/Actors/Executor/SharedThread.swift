internal import Synchronization

/// Runs all of a node's workers on one thread while there is little to do.
///
/// Each worker normally has a thread of its own, and in every step of the pipeline (an *epoch*) the workers wait for
/// each other several times. If an epoch has only a few records, waking all these threads each time costs more than the
/// work. So for such an epoch, this thread calls each worker in turn to do a slice of its work.
///
/// A worker whose own thread is awake stays there. If the epoch turns out long, all go back to their own threads.
final class SharedThread: Sendable {
    private let workers: [WorkerExecutor]
    /// The shared thread, which is started for the first small epoch.
    private let thread = Mutex<WorkerExecutor?>(nil)
    private let nanosecondsLeft = Atomic<Int64>(0)

    /// Beyond this much work in one epoch, more cores save more time than waking them takes.
    private static let nanosecondsMax: Int64 = 10_000_000

    init(_ workers: [WorkerExecutor]) { self.workers = workers }

    deinit { thread.withLock { $0?.stop() } }

    /// From now on, waking a worker wakes this thread.
    func takeWorkers() {
        guard workers.count > 1 else { return }
        nanosecondsLeft.store(Self.nanosecondsMax, ordering: .relaxed)
        let host: WorkerExecutor = thread.withLock { thread in
            if let thread { return thread }
            let started = WorkerExecutor(index: -1, name: "small epochs")
            started.attach { [weak self] in self?.step() ?? false }
            thread = started
            return started
        }
        for worker in workers { worker.setHost(host) }
    }

    func releaseWorkers() { for worker in workers { worker.setHost(nil) } }

    private func step() -> Bool {
        let began = MonotonicClock.nanoseconds
        var hasMore = false
        for worker in workers where worker.stepOnHost() { hasMore = true }
        let spent = MonotonicClock.nanoseconds - began
        if nanosecondsLeft.subtract(spent, ordering: .relaxed).newValue < 0 { releaseWorkers() }
        return hasMore
    }
}
