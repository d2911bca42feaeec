internal import Threads

/// Runs some of a worker's work on a temporary thread, so that it can use another core, for example while it loads a
/// snapshot. Swift's shared pool of threads is too small for work that does not yield.
package final class SecondThread {
    private var thread: SystemThread?
    private var waiting: [() -> Void] = []
    private var waitingBytes = 0
    /// Waiting jobs are started once they hold this many bytes together, and after the earlier jobs have finished.
    private static let waitingBytesMax = 1 << 20

    package init() {}

    /// Runs `other` on a new thread and `own` on this one, and waits for both. They must not change the same things.
    package static func run<Failure>(
        _ other: () throws(Failure) -> Void, beside own: () throws(Failure) -> Void
    ) throws(Failure) {
        var otherFailure: Failure?
        var ownFailure: Failure?
        both {
            do throws(Failure) { try other() } catch { otherFailure = error }
        } _: {
            do throws(Failure) { try own() } catch { ownFailure = error }
        }
        if let failure = ownFailure ?? otherFailure { throw failure }
    }

    private static func both(_ other: () -> Void, _ own: () -> Void) {
        withoutActuallyEscaping(other) { other in
            let second = SecondThread()
            second.start([other])
            own()
            second.join()
        }
    }

    /// Queues a job to run after the earlier jobs, while the caller goes on. The job holds `bytes` of memory until it
    /// has run.
    package func add(bytes: Int, _ job: @escaping () -> Void) {
        waiting.append(job)
        waitingBytes += bytes
        guard waitingBytes >= Self.waitingBytesMax else { return }
        join()
        start(waiting)
        (waiting, waitingBytes) = ([], 0)
    }

    /// Returns when all jobs are done.
    package func finish() {
        join()
        for job in waiting { job() }
        (waiting, waitingBytes) = ([], 0)
    }

    /// Runs a job on a thread that nobody waits for.
    static func detach(_ job: @escaping () -> Void) {
        SecondThread().start([job])
    }

    private func start(_ jobs: [() -> Void]) {
        do { thread = try SystemThread { for job in jobs { job() } } } catch { for job in jobs { job() } }
    }

    private func join() {
        thread?.join()
        thread = nil
    }
}
