import Threads
import Glibc
import Synchronization

/// Performs this process's writes to the embedded log, the SQLite database that stores all records. A sync of the disk
/// is slow, so this uses group commit: callers submit ``Job``s to one thread, and all jobs that are waiting share one
/// transaction and one sync. That thread also copes with a full disk, and reopens the database after a failed write.
///
/// A second thread makes *checkpoints*: it copies SQLite's write-ahead log (WAL) into the database while commits
/// continue. The WAL can start over at its beginning only when all of it is copied, and under steady load the second
/// thread never catches up. So if the WAL gets too long, the committing thread copies the rest between two
/// transactions.
final class Committer: Sendable {
    struct Job: Sendable {
        /// The bytes of the payload, which count towards the limit of a transaction.
        var bytes: Int
        /// Whether the job appends users' records, which may not use up the disk's reserve.
        var isForUsers: Bool
        /// Whether the job appends to the control log, the topic with the changes of the cluster's definitions.
        var isForControl: Bool = false
        var work: @Sendable (SQLiteConnection) throws(LogError) -> Void
        var finish: @Sendable (LogError?) -> Void
    }

    typealias Offered = Mutexed<(offer: AppendOffer, job: Job)?>

    /// The job of an ``AppendOffer``. It runs last in the next transaction that has users' records.
    let offered = Offered(nil)
    private let thread: LogThread<Job>
    private let checkpointer: LogThread<@Sendable (Checkpoint) -> Void>
    private let progress = CommitProgress()
    private static let checkpointsWaitingMax = 4

    /// - Parameter opening: holds the lock `open` of this committer's log.
    init(
        path: String, locksPath: String, opening: LogLocks, options: EmbeddedLogOptions, notifier: ChangeNotifier,
        reserve: DiskReserve
    ) throws(LogError) {
        let progress = progress
        let checkpoint = ThreadOwned(
            Checkpoint(
                connection: try GroupCommit.open(path, options), locks: try LogLocks(path: locksPath), options: options)
        )
        let checkpointer = LogThread<@Sendable (Checkpoint) -> Void>(
            name: "log-checkpoint", jobsMax: Self.checkpointsWaitingMax,
            loop: { jobs in for job in jobs { job(checkpoint.value) } }, end: { checkpoint.value.connection.close() })
        self.checkpointer = checkpointer
        let committing = ThreadOwned(
            try GroupCommit(
                path: path, locks: LogLocks(path: locksPath), options: options, reserve: reserve, offered: offered))
        thread = LogThread<Job>(
            name: "log-commit", jobsMax: options.waitingMax,
            loop: { jobs in
                committing.value.run(jobs) { bytes in
                    notifier.signal(isAlone: opening.isFree(.open))
                    guard progress.isCopyDue(bytes, options) else { return }
                    _ = checkpointer.submit { checkpoint in
                        do throws(LogError) {
                            _ = try checkpoint.copy()
                        } catch {
                            // The error is ignored: the log is complete without a copy, and the next copy is due soon.
                            return
                        }
                    }
                }
            }, end: { committing.value.close(opening) })
    }

    /// How many transactions were committed. Each was one sync.
    var commitCount: Int { progress.commits }

    func submit(_ job: Job) -> Bool { thread.submit(job) }

    /// Makes a checkpoint now. See ``EmbeddedLog/checkpoint(startingOver:)``.
    func checkpoint(startingOver: Bool) async throws(LogError) -> Bool {
        try await onCheckpointer { checkpoint throws(LogError) in
            try startingOver ? checkpoint.startOver(truncating: true) : checkpoint.copy()
        }
    }

    /// Runs `work` on the thread of checkpoints. Returns false if too many wait for it.
    func onCheckpointer(_ work: @escaping @Sendable (Checkpoint) throws(LogError) -> Bool) async throws(LogError)
        -> Bool
    {
        let result: Result<Bool, LogError> = await withCheckedContinuation { continuation in
            let isAccepted = checkpointer.submit { checkpoint in
                do throws(LogError) {
                    continuation.resume(returning: .success(try work(checkpoint)))
                } catch {
                    continuation.resume(returning: .failure(error))
                }
            }
            if !isAccepted { continuation.resume(returning: .success(false)) }
        }
        return try result.get()
    }

    func close() async {
        await checkpointer.close()
        await thread.close()
    }
}

/// The committing thread's progress, for other threads to read.
private final class CommitProgress: Sendable {
    private let state = Mutex((commits: 0, copiedBytes: 0))

    var commits: Int { state.withLock { $0.commits } }

    /// Counts a commit. Returns true if the write-ahead log, which now has this many bytes, has grown enough for
    /// another copy.
    func isCopyDue(_ bytes: Int, _ options: EmbeddedLogOptions) -> Bool {
        state.withLock { state in
            state.commits += 1
            // The log has started over.
            if bytes < state.copiedBytes { state.copiedBytes = 0 }
            guard bytes - state.copiedBytes >= options.checkpointBytes else { return false }
            state.copiedBytes = bytes
            return true
        }
    }
}

/// The committing thread's work.
///
/// A transaction has at most ``groupBytesMax`` bytes and ``groupJobsMax`` jobs, so that it stays short. It never
/// includes a suspension point. A job checks before it writes. So a job that refuses has changed nothing, and the
/// others stay valid. Jobs learn their results only after the commit has returned.
private final class GroupCommit {
    private static let groupBytesMax = 8 << 20
    private static let groupJobsMax = 256
    /// A reader of an old state may keep the write-ahead log from starting over. It is then tried again each time the
    /// log has grown by this much.
    private static let retryBytes = 4 << 20
    /// If a process was stopped in the middle of a read, waiting does not help. Above this size, appends are refused
    /// with that process's name.
    private static let writeAheadBytesMax = 1 << 30
    /// How often one job may draw on the disk's reserve.
    private static let drawsMax = 4

    private let path: String
    private let locks: LogLocks
    private let options: EmbeddedLogOptions
    private let reserve: DiskReserve
    private let offered: Committer.Offered
    private var connection: SQLiteConnection
    private var startOverAt = 0

    init(path: String, locks: LogLocks, options: EmbeddedLogOptions, reserve: DiskReserve, offered: Committer.Offered)
        throws(LogError)
    {
        self.offered = offered
        self.reserve = reserve
        self.path = path
        self.locks = locks
        self.options = options
        connection = try Self.open(path, options)
    }

    static func open(_ path: String, _ options: EmbeddedLogOptions) throws(LogError) -> SQLiteConnection {
        let connection = try SQLiteConnection(path: path, isReader: false)
        connection.setBusyTimeout(milliseconds: options.busyMilliseconds)
        try connection.execute("PRAGMA synchronous = \(options.synchronous == .full ? "FULL" : "OFF")")
        try connection.execute("PRAGMA journal_size_limit = \(options.keptBytes)")
        return connection
    }

    /// The last process to leave copies everything and removes the write-ahead log.
    func close(_ opening: LogLocks) {
        defer { connection.close() }
        guard opening.tryLock(.open) else { return }
        do throws(LogError) {
            _ = try Checkpoint(connection: connection, locks: locks, options: options).startOver(truncating: true)
        } catch {
            // Nothing is lost. The next start finds the write-ahead log.
            return
        }
    }

    /// Calls `committed` after each transaction that changed something, with the new length of the write-ahead log.
    func run(_ jobs: [Committer.Job], committed: (Int) -> Void) {
        var rest = jobs[...]
        while !rest.isEmpty {
            var (bytes, count) = (0, 0)
            for job in rest {
                if count > 0, bytes + job.bytes > Self.groupBytesMax || count == Self.groupJobsMax { break }
                bytes += job.bytes
                count += 1
            }
            let group = rest.prefix(count)
            rest = rest.dropFirst(count)
            do throws(LogError) {
                try commit(group, committed)
            } catch  where error.code == .diskFull {
                for job in group { commitOnFullDisk(job, committed) }
            } catch {
                for job in group { job.finish(error) }
                guard error.code == .busy else { continue }
                // The remaining jobs have waited just as long for the same lock, so they fail too.
                for job in rest { job.finish(error) }
                return
            }
        }
    }

    /// Runs one transaction and reports the results to its jobs. If this throws, the jobs have no result yet.
    private func commit(_ group: ArraySlice<Committer.Job>, _ committed: (Int) -> Void) throws(LogError) {
        var outcomes: [LogError?] = []
        var hasWritten = false
        var extra: Committer.Job?
        try connection.checkIsThere()
        let bytes = group.reduce(0) { $0 + $1.bytes }
        try makeRoom(for: bytes)
        if group.contains(where: \.isForUsers) { try reserve.admit(bytes, connection) }
        guard locks.takeWriteLock(atMost: options.busyMilliseconds) else { throw heldUp() }
        do {
            defer { locks.releaseWriteLock() }
            do throws(LogError) {
                try begin()
                let before = connection.changes
                for job in group { outcomes.append(try run(job)) }
                hasWritten = connection.changes > before
                if hasWritten, group.contains(where: \.isForUsers) {
                    extra = offered.with { $0?.offer.take() == true ? $0.take()?.job : nil }
                    if let extra { outcomes.append(try run(extra)) }
                }
                try end(hasWritten, isForControl: group.contains(where: \.isForControl))
            } catch {
                rollBack(error)
                extra?.finish(error)
                throw error
            }
        }
        for (job, outcome) in zip(group, outcomes) { job.finish(outcome) }
        extra?.finish(outcomes[group.count])
        if hasWritten { committed(connection.writeAheadBytes) }
    }

    /// Commits one job after the disk has refused it or its group. First the write-ahead log starts over, so that its
    /// file is used again. Only if that is not enough, the job draws on the reserve.
    private func commitOnFullDisk(_ job: Committer.Job, _ committed: (Int) -> Void) {
        for draws in 0... {
            do throws(LogError) {
                // Refused pushes may come at any rate, and must not cause a sync each.
                if locks.writeAheadBytes > (job.isForUsers ? 1 << 20 : 0) { try startOver(waitsForReaders: draws > 0) }
                return try connection.withoutZeroing { () throws(LogError) in try commit([job], committed) }
            } catch {
                guard error.code == .diskFull, draws < Self.drawsMax,
                    reserve.draw(job.bytes, isForUsers: job.isForUsers, connection)
                else { return job.finish(error) }
            }
        }
    }

    private func startOver(waitsForReaders: Bool) throws(LogError) {
        do throws(LogError) {
            _ = try Checkpoint(connection: connection, locks: locks, options: options).startOver(
                before: options.writeAheadBytes, waitsForReaders: waitsForReaders)
        } catch  where error.code == .diskFull {
            // The database cannot grow. The write-ahead log may still have room.
        }
    }

    private func makeRoom(for more: Int) throws(LogError) {
        let bytes = locks.writeAheadBytes
        guard bytes + more > options.writeAheadBytes else {
            startOverAt = 0
            return
        }
        // Large reads take their time. Small commits wait for them only once, because the reader may be stopped.
        let limit = options.writeAheadBytes / 2 * 3
        let isUrgent = bytes + more > limit && (bytes <= limit || more > Self.groupBytesMax)
        guard bytes >= startOverAt || isUrgent else { return }
        if try Checkpoint(connection: connection, locks: locks, options: options).startOver(
            before: more, waitsForReaders: isUrgent)
        {
            return
        }
        startOverAt = bytes + Self.retryBytes
        guard bytes < Self.writeAheadBytesMax else {
            startOverAt = 0
            let reader = SQLiteLockHolder.reader(path).map { "pid \($0)" } ?? "its pid is unknown"
            throw LogError(
                .busy,
                "\(path)-wal has \(bytes >> 20) MiB and cannot start over, because a stopped process is in the middle of a read (\(reader)); continue or end that process"
            )
        }
    }

    private func begin() throws(LogError) {
        do throws(LogError) {
            try connection.run("BEGIN IMMEDIATE")
        } catch  where error.code == .busy {
            throw heldUp()
        }
    }

    private func heldUp() -> LogError {
        let pid = SQLiteLockHolder.writer(path) ?? locks.holder
        return LogError(
            .busy,
            "another process has held the log's write lock for too long (\(pid.map { "pid \($0)" } ?? "its pid is unknown"))"
        )
    }

    /// Runs a job. Returns nil if its changes are part of the transaction, or else why it refused. Throws errors that
    /// end the whole transaction.
    private func run(_ job: Committer.Job) throws(LogError) -> LogError? {
        let before = connection.changes
        do throws(LogError) {
            try job.work(connection)
        } catch {
            switch error.code {
            case .storage, .diskFull, .corrupt, .busy: throw error
            default:
                precondition(connection.changes == before, "a write was refused after it had changed rows: \(error)")
                return error
            }
        }
        return nil
    }

    /// Commits. If the last write or sync fails, it is unknown whether the data on disk is complete.
    private func end(_ hasWritten: Bool, isForControl: Bool) throws(LogError) {
        var number: Int64 = 0
        if hasWritten {
            // RETURNING would make a temporary table each time.
            try connection.run(CommitNumber.next)
            number = try connection.number(CommitNumber.read)
        }
        do throws(LogError) {
            try connection.run("COMMIT")
        } catch  where error.code == .storage {
            throw LogError(.indefinite, "the commit failed: \(error.message)")
        }
        guard hasWritten else { return }
        locks.noteCommit(number, isForControl: isForControl)
        locks.writeAheadBytes = connection.writeAheadBytes
    }

    /// After a failed write or sync, nothing in memory can be trusted. So the connection is opened again and reads what
    /// is on disk.
    private func rollBack(_ error: LogError) {
        do throws(LogError) {
            if connection.isInTransaction { try connection.run("ROLLBACK") }
            guard error.code != .busy, error.code != .diskFull else { return }
            let fresh = try Self.open(path, options)
            connection.close()
            connection = fresh
        } catch {
            // The next transaction will meet the same problem and report it.
            return
        }
    }
}

/// A value for the one thread that uses it.
// SAFETY: after the thread is made, only its loop touches the value.
final class ThreadOwned<Value>: @unchecked Sendable {
    let value: Value

    init(_ value: Value) { self.value = value }
}
