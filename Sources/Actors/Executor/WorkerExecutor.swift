internal import Dataflow
internal import Glibc
internal import Synchronization
internal import Threads

/// A dedicated thread that serves as the executor of Swift actors. Each *worker*, which computes a share of all views,
/// has one, so that its state needs no locks and its long computations block no other task. Other actors that block or
/// compute for long, such as scans and the snapshot store, use one too.
///
/// A ``WorkerActor`` and the ``ViewShard``s that hold its rows share one executor, so they reach each other without a
/// hop. Besides the actors' jobs, the thread runs one *stepper*: a function that does a slice of the work on the views
/// and returns whether there is more. If there is none, the thread sleeps until ``wake()``. Jobs and slices take turns,
/// so a query waits for one slice at most.
///
/// After ``stop()``, the thread ends when it has run all jobs. A later job gets a new thread, so that no task hangs.
// SAFETY: the mutex guards all variables but `onYield`, which only the worker's thread reads once it is set. The
// counters are atomic.
package final class WorkerExecutor: SerialExecutor, @unchecked Sendable {
    /// The worker's number.
    package let index: Int
    /// The name of its thread.
    private let name: String

    private let mutex: UnsafeMutablePointer<pthread_mutex_t>
    private let condition: UnsafeMutablePointer<pthread_cond_t>
    private var jobs: [UnownedJob] = []
    private var isWoken = false
    /// Whether the thread is waiting for work. The thread cannot resume while another thread holds the mutex.
    private var isAsleep: Bool = false
    /// The executor whose thread runs this executor's stepper while this thread sleeps: see ``SharedThread``.
    private var host: WorkerExecutor?
    /// Whether the host is running the stepper now.
    private var isOnHost: Bool = false
    private var isStopping = false
    private var isStopped = false
    private var stepper: (@Sendable () -> Bool)?
    private var onYield: (@Sendable () -> Void)?
    /// How many queries read the worker's shards on threads of their own.
    let slowScans = Atomic<Int>(0)
    private let threadID = Atomic<UInt>(0)
    /// The clock of its own thread's CPU time.
    private let threadClock = Atomic<clockid_t>(0)
    /// Twice the nanoseconds of work. While the thread works, the value is odd and a reader must add the clock's time.
    private let busy = Atomic<Int64>(0)

    package init(index: Int, name: String) {
        self.index = index
        self.name = name
        mutex = .allocate(capacity: 1)
        condition = .allocate(capacity: 1)
        pthread_mutex_init(mutex, nil)
        var attributes = pthread_condattr_t()
        pthread_condattr_init(&attributes)
        pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        pthread_cond_init(condition, &attributes)
        pthread_condattr_destroy(&attributes)
        start()
    }

    deinit {
        pthread_cond_destroy(condition)
        pthread_mutex_destroy(mutex)
        condition.deallocate()
        mutex.deallocate()
    }

    /// The stack size of a thread that runs operators. Each operator calls the next, and takes up to 13 KiB. A page
    /// takes memory only once it is used.
    package static let stackBytes: Int = 64 << 20

    private func start() {
        SystemThread.start(name, stackBytes: Self.stackBytes) { ProcessMemory.reserving { self.run() } }
    }

    /// How many nanoseconds the thread has worked on jobs and slices.
    package var busyNanoseconds: Int64 {
        while true {
            let (value, now): (Int64, Int64) = (busy.load(ordering: .relaxed), MonotonicClock.nanoseconds)
            if value & 1 == 0 { return value >> 1 }
            if value == busy.load(ordering: .relaxed) { return value >> 1 + now }
        }
    }

    /// The CPU time of the executor's thread, or nil if the thread has no work. If the value stays the same, the thread
    /// is blocked.
    var cpuTimeAtWork: Int64? {
        // A thread that hangs may have the mutex.
        if pthread_mutex_trylock(mutex) == 0 {
            defer { pthread_mutex_unlock(mutex) }
            if isStopped || isOnHost || isAsleep && jobs.isEmpty && (!isWoken || host != nil) { return nil }
        }
        var time = timespec()
        guard clock_gettime(threadClock.load(ordering: .relaxed), &time) == 0 else { return nil }
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// Sets the function that the thread calls after each ``wake()``, and again while it returns true. `onYield` is for
    /// long jobs: see ``yieldTimeSlice()``.
    package func attach(_ step: @escaping @Sendable () -> Bool, onYield: (@Sendable () -> Void)? = nil) {
        pthread_mutex_lock(mutex)
        stepper = step
        self.onYield = onYield
        isWoken = true
        pthread_cond_signal(condition)
        pthread_mutex_unlock(mutex)
    }

    /// Makes the thread call the stepper soon. It may be called from any thread and never waits.
    package func wake() {
        pthread_mutex_lock(mutex)
        let isNew = !exchange(&isWoken, with: true)
        let other: WorkerExecutor? = isAsleep ? host : nil
        if isNew, other == nil { pthread_cond_signal(condition) }
        pthread_mutex_unlock(mutex)
        if isNew { other?.wake() }
    }

    func setHost(_ next: WorkerExecutor?) {
        pthread_mutex_lock(mutex)
        if host != nil, next == nil, isWoken { pthread_cond_signal(condition) }
        host = next
        pthread_mutex_unlock(mutex)
    }

    /// Runs a slice on the host's thread, if one is due and this executor's thread sleeps. Returns whether another is
    /// due.
    func stepOnHost() -> Bool {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        guard host != nil, isAsleep, isWoken, let step = stepper else { return false }
        isWoken = false
        isOnHost = true
        let own: UInt = threadID.exchange(UInt(pthread_self()), ordering: .relaxed)
        pthread_mutex_unlock(mutex)
        var hasMore = false
        timed { hasMore = step() }
        pthread_mutex_lock(mutex)
        threadID.store(own, ordering: .relaxed)
        isOnHost = false
        if hasMore { isWoken = true }
        if isStopping || !jobs.isEmpty || isWoken && host == nil { pthread_cond_signal(condition) }
        return isWoken
    }

    /// Runs `work`, adds its time to ``busyNanoseconds``, and returns that time in nanoseconds.
    @discardableResult
    private func timed(_ work: () -> Void) -> Int64 {
        let start = MonotonicClock.nanoseconds
        busy.add(1 - 2 * start, ordering: .relaxed)
        work()
        let end = MonotonicClock.nanoseconds
        busy.add(2 * end - 1, ordering: .relaxed)
        return end - start
    }

    /// Runs a short `body` in the executor's isolation but on the caller's thread, which spares waking the worker.
    /// Returns nil without running `body` if the worker is awake.
    func whileAsleep<Value>(_ body: () -> Value) -> Value? {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        guard isAsleep, !isOnHost else { return nil }
        let own: UInt = threadID.exchange(UInt(pthread_self()), ordering: .relaxed)
        defer { threadID.store(own, ordering: .relaxed) }
        return body()
    }

    /// Whether a job or the stepper was called for while the present job ran.
    var isWanted: Bool {
        pthread_mutex_lock(mutex)
        defer { pthread_mutex_unlock(mutex) }
        return isWoken || !jobs.isEmpty
    }

    /// Lets the dataflow go on, from within a job that takes long.
    func yieldTimeSlice() { onYield?() }

    /// Runs waiting jobs during a long slice of this thread. So queries can read committed rows, and control calls get
    /// through.
    func runWaitingJobs() {
        pthread_mutex_lock(mutex)
        let batch = jobs
        jobs.removeAll(keepingCapacity: false)
        pthread_mutex_unlock(mutex)
        for job in batch { job.runSynchronously(on: asUnownedSerialExecutor()) }
    }

    /// Ends the thread after the jobs in its queue. It may be called from any thread and does not wait for the end.
    package func stop() {
        pthread_mutex_lock(mutex)
        isStopping = true
        pthread_cond_signal(condition)
        pthread_mutex_unlock(mutex)
    }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        pthread_mutex_lock(mutex)
        jobs.append(job)
        if isStopped {
            isStopped = false
            start()
        } else {
            pthread_cond_signal(condition)
        }
        pthread_mutex_unlock(mutex)
    }

    package func asUnownedSerialExecutor() -> UnownedSerialExecutor { UnownedSerialExecutor(ordinary: self) }

    package func checkIsolated() {
        precondition(isOnThread, "not on the thread of worker \(index)")
    }

    package func isIsolatingCurrentContext() -> Bool? { isOnThread }

    private var isOnThread: Bool { threadID.load(ordering: .relaxed) == UInt(pthread_self()) }

    /// After this many nanoseconds of work, free memory is returned to the kernel at the next quiet moment.
    private static let trimmedWorkMin: Int64 = 50_000_000
    /// This many nanoseconds without work are a quiet moment.
    private static let quietMin: Int64 = 200_000_000

    /// Waits until there may be something to do. The mutex must be locked, and is unlocked during the wait. If the wait
    /// is long, it returns free memory.
    private func pause(_ workSinceTrim: inout Int64) {
        isAsleep = true
        defer { isAsleep = false }
        guard workSinceTrim >= Self.trimmedWorkMin else {
            pthread_cond_wait(condition, mutex)
            return
        }
        let end = MonotonicClock.nanoseconds + Self.quietMin
        var time = timespec(tv_sec: Int(end / 1_000_000_000), tv_nsec: Int(end % 1_000_000_000))
        guard pthread_cond_timedwait(condition, mutex, &time) == ETIMEDOUT else { return }
        workSinceTrim = 0
        pthread_mutex_unlock(mutex)
        ProcessMemory.giveBackFree()
        pthread_mutex_lock(mutex)
    }

    fileprivate func run() {
        threadID.store(UInt(pthread_self()), ordering: .relaxed)
        var clock = clockid_t()
        pthread_getcpuclockid(pthread_self(), &clock)
        threadClock.store(clock, ordering: .relaxed)
        var hasMore = false
        var workSinceTrim: Int64 = 0
        while true {
            pthread_mutex_lock(mutex)
            while isOnHost || jobs.isEmpty && !isWoken && !hasMore && !isStopping { pause(&workSinceTrim) }
            let batch = jobs
            jobs.removeAll(keepingCapacity: false)
            isWoken = false
            if isStopping && batch.isEmpty {
                isStopped = true
                stepper = nil
                onYield = nil
                pthread_mutex_unlock(mutex)
                return
            }
            let step = stepper
            pthread_mutex_unlock(mutex)
            workSinceTrim += timed {
                for job in batch { job.runSynchronously(on: asUnownedSerialExecutor()) }
                hasMore = step?() ?? false
            }
        }
    }
}
