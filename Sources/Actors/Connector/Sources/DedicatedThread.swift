internal import Dataflow
internal import Glibc
internal import Threads

/// A thread for code that blocks, such as a C library's. The thread ends when this object is released.
///
/// Everything that a task awaits in ``run(_:)`` comes back to this thread, so ordinary `async` code may call the
/// library in between. Child tasks share the thread, and stand still while it blocks.
package final class DedicatedThread: TaskExecutor {
    private let jobs: JobThread = JobThread()

    package init() { jobs.start() }

    deinit { jobs.stop() }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job: UnownedJob = UnownedJob(job)
        jobs.add { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Runs `body` on the thread. If the caller is cancelled, so is `body`.
    package func run<Value: Sendable>(
        _ body: @escaping @Sendable () async throws(ConnectorError) -> Value
    ) async throws(ConnectorError) -> Value {
        let result: Result<Value, ConnectorError>? = await withTaskGroup(of: Result<Value, ConnectorError>.self) {
            $0.addTask(executorPreference: self) {
                do throws(ConnectorError) { return .success(try await body()) } catch { return .failure(error) }
            }
            return await $0.next()
        }
        return try (result ?? .failure(.cancelled)).get()
    }

    /// Blocks until a socket is ready or has failed. Returns false after the timeout.
    ///
    /// - Throws: ``ConnectorError/cancelled``, soon after the task was cancelled.
    package static func wait(
        for socket: Int32, toRead: Bool = true, toWrite: Bool = false, atMost timeout: Duration
    ) throws(ConnectorError) -> Bool {
        let end: ContinuousClock.Instant = .now + timeout
        var entry: pollfd = pollfd(
            fd: socket, events: Int16((toRead ? POLLIN : 0) | (toWrite ? POLLOUT : 0)), revents: 0)
        repeat {
            guard !Task.isCancelled else { throw .cancelled }
            let slice: Duration = min(max(end - .now, .zero), .milliseconds(50))
            if poll(&entry, 1, Int32((slice / .milliseconds(1)).rounded(.up))) > 0 { return true }
        } while .now < end
        return false
    }
}

extension ConnectorError {
    package static let cancelled: ConnectorError = ConnectorError("it was cancelled")

    /// Sleeps without blocking.
    ///
    /// - Throws: ``cancelled``.
    package static func sleep(for time: Duration) async throws(ConnectorError) {
        do { try await Task.sleep(for: time) } catch { throw .cancelled }
    }
}

// SAFETY: the mutex guards all variables.
private final class JobThread: @unchecked Sendable {
    private let mutex: UnsafeMutablePointer<pthread_mutex_t> = .allocate(capacity: 1)
    private let condition: UnsafeMutablePointer<pthread_cond_t> = .allocate(capacity: 1)
    private var waiting: [@Sendable () -> Void] = []
    private var isStopped: Bool = false

    init() {
        pthread_mutex_init(mutex, nil)
        pthread_cond_init(condition, nil)
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    func start() {
        // Otherwise the kernel would clear new pages for each large batch.
        SystemThread.start("a connector") { ProcessMemory.reserving(self.run) }
    }

    func add(_ job: @escaping @Sendable () -> Void) { signal { waiting.append(job) } }

    func stop() { signal { isStopped = true } }

    private func signal(_ change: () -> Void) {
        pthread_mutex_lock(mutex)
        change()
        pthread_cond_signal(condition)
        pthread_mutex_unlock(mutex)
    }

    private func run() {
        while true {
            pthread_mutex_lock(mutex)
            while waiting.isEmpty, !isStopped { pthread_cond_wait(condition, mutex) }
            let jobs: [@Sendable () -> Void] = waiting
            waiting = []
            pthread_mutex_unlock(mutex)
            guard !jobs.isEmpty else { return }
            for job in jobs { job() }
        }
    }
}
