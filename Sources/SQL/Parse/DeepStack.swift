internal import Dataflow
import Glibc
import Synchronization
internal import Threads

/// Parsing and compiling SQL recurses over the statement's tree, and a deeply nested statement would overflow an
/// ordinary thread's stack. This type runs such work on a small pool of threads with very large stacks. For a client's
/// statement, it also stops the work when the client cancels or the memory budget is used up, and turns a trap in the
/// compiler into an error for that statement.
///
/// The threads stay alive. The reason is that libpg_query, the PostgreSQL parser, creates a thread-specific key in
/// every thread that parses, and never deletes it. A process has only 1 024 of them.
enum DeepStack {
    /// This is address space, not memory. A page counts only once it is used. libpg_query and protobuf-c take up to 3
    /// KiB for a level of the parse tree, and debug builds of the binder about 6 KiB. ``Limits/chainMax`` limits the
    /// levels.
    private static let stackBytes = 256 << 20
    /// How many statements of each size are compiled at once. Others wait.
    private static let threadsMax = 4
    /// Longer texts have their own threads, so that ordinary ones do not wait for them.
    private static let ordinaryBytesMax = 64 << 10

    private final class Job<Result> {
        let body: () throws(Failure) -> Result
        var outcome: Swift.Result<Result, Failure>?

        init(_ body: @escaping () throws(Failure) -> Result) { self.body = body }

        func run() {
            do throws(Failure) {
                outcome = .success(try body())
            } catch {
                outcome = .failure(error)
            }
        }
    }

    /// Runs `body` on one of the threads and waits for it. If this is one of them, it runs here.
    static func run<Result>(_ body: () throws(Failure) -> Result) throws(Failure) -> Result {
        if pthread_getspecific(current) != nil { return try body() }
        let outcome = withoutActuallyEscaping(body) { body -> Swift.Result<Result, Failure>? in
            let job = Job(body)
            guard pool.run({ job.run() }) else { return nil }
            return job.outcome
        }
        guard let outcome else {
            throw Failure(.insufficientResources, "no thread could be started to compile the statement")
        }
        return try outcome.get()
    }

    /// Runs `body`, which compiles this many bytes of text, on one of the threads. Returns nil if the caller's task is
    /// cancelled first, or if there is no thread. Running work stops at its next ``checkWanted()`` after a
    /// cancellation, or once it takes more memory than `budget` allows.
    static func run<Value: Sendable>(
        bytes: Int, budget: MemoryBudget?, _ body: @escaping @Sendable () -> Result<Value, SQLError>
    ) async -> Result<Value, SQLError>? {
        let pool = bytes > ordinaryBytesMax ? largePool : pool
        let job = Awaited<Value>()
        return await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                guard job.begin(continuation) else { return }
                let isTaken: Bool = pool.submit {
                    ThreadTrapHandler.run {
                        job.run(body, budget)
                    } onTrap: {
                        // The new thread would inherit that the handler blocks its signal.
                        var traps = sigset_t()
                        for number in [SIGILL, SIGTRAP] { sigaddset(&traps, number) }
                        pthread_sigmask(SIG_UNBLOCK, &traps, nil)
                        pool.replaceThread()
                        job.fail()
                    }
                }
                if !isTaken { job.end(nil) }
            }
        } onCancel: {
            job.end(nil)
        }
    }

    /// - Throws: 57014 if nobody waits for this thread's work any more.
    static func checkWanted() throws(Failure) {
        guard let job = pthread_getspecific(current) else { return }
        guard Unmanaged<Wanted>.fromOpaque(job).takeUnretainedValue().isOver else { return }
        throw Failure(.queryCanceled, "canceling statement due to user request or time limit")
    }

    /// The ``Wanted`` that a thread works for.
    private static let current: pthread_key_t = {
        var key = pthread_key_t()
        precondition(pthread_key_create(&key, nil) == 0, "no thread-specific key is left")
        return key
    }()

    private class Wanted {
        var isOver: Bool { false }
    }

    // SAFETY: only the thread that runs it uses `memory`.
    private final class Awaited<Success: Sendable>: Wanted, @unchecked Sendable {
        typealias Value = Result<Success, SQLError>

        private enum State {
            case new
            case waited(CheckedContinuation<Value?, Never>)
            case over
        }

        private let state = Mutex(State.new)
        private var memory: CompilerMemory?

        override var isOver: Bool {
            memory?.isExceeded() == true || state.withLock { if case .over = $0 { true } else { false } }
        }

        /// Returns false if it was cancelled before. The continuation then has its answer.
        func begin(_ continuation: CheckedContinuation<Value?, Never>) -> Bool {
            let isNew = state.withLock { state in
                guard case .new = state else { return false }
                state = .waited(continuation)
                return true
            }
            if !isNew { continuation.resume(returning: nil) }
            return isNew
        }

        func end(_ value: Value?) {
            let waiting = state.withLock { state -> CheckedContinuation<Value?, Never>? in
                defer { state = .over }
                if case .waited(let continuation) = state { return continuation }
                return nil
            }
            waiting?.resume(returning: value)
        }

        func fail() {
            memory = nil
            end(
                .failure(
                    SQLError(code: .internalError, message: "the statement could not be planned", hint: PlanCheck.hint))
            )
        }

        func run(_ body: () -> Value, _ budget: MemoryBudget?) {
            guard !isOver else { return }
            memory = budget.map(CompilerMemory.init)
            pthread_setspecific(DeepStack.current, Unmanaged.passUnretained(self).toOpaque())
            // Constants are computed here, with functions that may take long.
            let value = LongWork.run(until: { self.isOver }, body)
            pthread_setspecific(DeepStack.current, nil)
            guard let refusal: SQLError = memory.take()?.refusal else { return end(value) }
            // Otherwise the next try would get these pages uncounted.
            ProcessMemory.giveBackFree()
            end(.failure(refusal))
        }
    }

    private static let pool = Pool()
    private static let largePool = Pool()

    /// Threads and the work that waits for them. Every caller waits for its own work, so there is never more work than
    /// callers.
    // SAFETY: all properties but the two primitives, which never move, are used with the mutex held.
    private final class Pool: @unchecked Sendable {
        private final class Work {
            let body: () -> Void
            var isDone = false

            init(_ body: @escaping () -> Void) { self.body = body }
        }

        private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
        /// Signals new and finished work.
        private let change = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
        private var waiting: [Work] = []
        private var threads = 0
        private var idle = 0

        init() {
            pthread_mutex_init(mutex, nil)
            pthread_cond_init(change, nil)
        }

        deinit {
            pthread_cond_destroy(change)
            pthread_mutex_destroy(mutex)
            change.deallocate()
            mutex.deallocate()
        }

        /// Returns when `body` is done. Returns false if no thread exists and none can be started.
        func run(_ body: @escaping () -> Void) -> Bool {
            pthread_mutex_lock(mutex)
            defer { pthread_mutex_unlock(mutex) }
            guard let work = add(body) else { return false }
            while !work.isDone { pthread_cond_wait(change, mutex) }
            return true
        }

        /// Returns at once. Returns false if no thread exists and none can be started.
        func submit(_ body: @escaping () -> Void) -> Bool {
            pthread_mutex_lock(mutex)
            defer { pthread_mutex_unlock(mutex) }
            return add(body) != nil
        }

        /// Starts a thread to replace the calling one, which is about to end.
        func replaceThread() {
            pthread_mutex_lock(mutex)
            if !start() { threads -= 1 }
            pthread_mutex_unlock(mutex)
        }

        /// Call this with the mutex held.
        private func add(_ body: @escaping () -> Void) -> Work? {
            if idle <= waiting.count, threads < DeepStack.threadsMax, start() { threads += 1 }
            guard threads > 0 else { return nil }
            let work = Work(body)
            waiting.append(work)
            pthread_cond_broadcast(change)
            return work
        }

        private func start() -> Bool {
            do { _ = try SystemThread(stackBytes: DeepStack.stackBytes, work) } catch { return false }
            return true
        }

        private func work() {
            pthread_mutex_lock(mutex)
            while true {
                guard !waiting.isEmpty else {
                    idle += 1
                    pthread_cond_wait(change, mutex)
                    idle -= 1
                    continue
                }
                let work = waiting.removeFirst()
                pthread_mutex_unlock(mutex)
                work.body()
                pthread_mutex_lock(mutex)
                work.isDone = true
                pthread_cond_broadcast(change)
            }
        }
    }
}
