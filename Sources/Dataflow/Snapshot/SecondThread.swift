internal import Threads

/// Lets a worker use another core for a moment. The shared pool is too small for work that does not yield.
package final class SecondThread {
    private var thread: SystemThread?
    private var waiting: [() -> Void] = []
    private var waitingBytes = 0
    /// Jobs wait until they hold so many bytes. Those before them must be done by then.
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

    /// Has a job done after those before it, while the caller goes on. It holds `bytes` until then.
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
