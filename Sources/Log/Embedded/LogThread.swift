internal import CMalloc
import Glibc
import Synchronization
internal import Threads

/// A thread that runs blocking calls, such as SQLite's, so that they do not block Swift's thread pool. Its queue of
/// jobs is limited.
final class LogThread<Job: Sendable>: Sendable {
    private let queue: JobQueue<Job>

    /// The thread calls `loop` with all waiting jobs, repeatedly, until the queue is closed and empty. Then it calls
    /// `end`.
    init(
        name: String, jobsMax: Int, loop: @escaping @Sendable ([Job]) -> Void, end: @escaping @Sendable () -> Void = {}
    ) {
        let queue = JobQueue<Job>(jobsMax: jobsMax)
        self.queue = queue
        SystemThread.start(name) {
            // The thread's heap keeps some free memory. Otherwise the kernel would clear new pages for each large
            // batch.
            let reserve = memory_reserve(reservedBytes)
            defer { free(reserve) }
            while let jobs = queue.take() { loop(jobs) }
            end()
            queue.end()
        }
    }

    /// Adds a job to the queue. Returns false if the queue is full or closed.
    func submit(_ job: Job) -> Bool { queue.submit(job) }

    /// Runs the waiting jobs and then ends the thread.
    func close() async { await queue.close() }

    /// The same as ``close()``, but does not wait.
    func end() { queue.finish() }
}

/// How much free memory the heap of such a thread keeps until the process is quiet.
private let reservedBytes = 24 << 20

/// Jobs on their way to a thread.
private final class JobQueue<Job: Sendable>: Sendable {
    private struct State {
        var jobs: [Job] = []
        var isClosed = false
        var closeWaiter: CheckedContinuation<Void, Never>?
        var hasEnded = false
    }

    private let state = Mutex(State())
    private let wake = Semaphore()
    private let jobsMax: Int

    init(jobsMax: Int) { self.jobsMax = jobsMax }

    func submit(_ job: Job) -> Bool {
        let accepted = state.withLock { state in
            guard !state.isClosed, state.jobs.count < jobsMax else { return false }
            state.jobs.append(job)
            return true
        }
        if accepted { wake.signal() }
        return accepted
    }

    /// Returns all waiting jobs, and waits until there are some. nil once the queue is closed and empty.
    func take() -> [Job]? {
        while true {
            let (jobs, isClosed) = state.withLock { state in
                let jobs = state.jobs
                state.jobs = []
                return (jobs, state.isClosed)
            }
            if !jobs.isEmpty { return jobs }
            if isClosed { return nil }
            wake.wait()
        }
    }

    func end() {
        let waiter = state.withLock { state in
            state.hasEnded = true
            return state.closeWaiter
        }
        waiter?.resume()
    }

    func finish() {
        state.withLock { $0.isClosed = true }
        wake.signal()
    }

    func close() async {
        await withCheckedContinuation { continuation in
            let hasEnded = state.withLock { state in
                state.isClosed = true
                if !state.hasEnded { state.closeWaiter = continuation }
                return state.hasEnded
            }
            if hasEnded { continuation.resume() } else { wake.signal() }
        }
    }
}

/// A counting semaphore of the C library. It can park one of our own threads.
// SAFETY: sem_post and sem_wait are made to be called from any thread; the memory lives as long as the object.
final class Semaphore: @unchecked Sendable {
    private let semaphore: UnsafeMutablePointer<sem_t>

    init() {
        semaphore = .allocate(capacity: 1)
        sem_init(semaphore, 0, 0)
    }

    deinit {
        sem_destroy(semaphore)
        semaphore.deallocate()
    }

    func signal() { sem_post(semaphore) }

    func wait() { while sem_wait(semaphore) != 0 && errno == EINTR {} }
}
