import Threads
import Glibc
import Synchronization

/// The *embedded* implementation of ``EventLog``, the durable store of all records that Dataprism takes in. It serves
/// deployments on one machine, which then need no Kafka. The records are in a SQLite database in WAL mode, which
/// several processes may share. This file opens the database and checks it for lost commits, and then serves the calls
/// that manage topics and that append, read and trim records.
///
/// Each row is a batch of records in one compressed blob with a checksum. So a few hundred inserts per second are
/// enough for a million records. One thread commits (``Committer``), and a few others read. Encoding and decoding
/// happen outside transactions.
package final class EmbeddedLog: EventLog {
    let path: String
    let committer: Committer
    private let readers: [LogThread<@Sendable (SQLiteConnection) -> Void>]
    private let nextReader = Atomic<Int>(0)
    let notifier: ChangeNotifier
    let opening: LogLocks
    let reserve: DiskReserve
    let options: EmbeddedLogOptions
    let recent: RecentBatches = RecentBatches()
    private let isClosed = Atomic<Bool>(false)

    /// The version of the tables and blobs. Other versions are refused.
    static let formatVersion: Int64 = 1
    /// The page size of a new database. A small append writes a few whole pages, and a large one writes a chain of
    /// them. So small pages reduce writes, and large pages reduce the work of reading.
    static let pageBytes: Int = 2048
    /// How many reads may wait for each reader thread. Further ones are refused as busy.
    private static let readsWaitingMax = 4096
    /// Idempotency keys are kept for a day. A clock may be wrong, so the newest `answersMin` stay at any age.
    static let answerMicroseconds: Int64 = 86_400_000_000
    static let answersMin: Int64 = 100_000
    static let answersMax: Int64 = 1_000_000
    static let keyBytesMax = 128
    private static let controlTopic: String = LogCopy.ownPrefix + "control"

    /// Opens the log in a directory, and creates both if they are missing.
    ///
    /// - Throws: `corrupt` if acknowledged commits are missing. ``acceptLoss(directory:options:)`` continues without
    ///   them.
    package init(directory: String, options: EmbeddedLogOptions = EmbeddedLogOptions()) throws(LogError) {
        path = directory + "/log.sqlite"
        try Self.makeDirectory(directory)
        LogAccess.restrict(directory)
        let locksPath = directory + "/locks"
        opening = try LogLocks(path: locksPath)
        reserve = try DiskReserve(directory: directory)
        var options = options
        reserve.fit(&options)
        self.options = options
        try Self.prepare(path, opening, options, accepting: false)
        while access(path + RawBatch.folderEnding, F_OK) == 0 {
            let connection = try SQLiteConnection(path: path, isReader: false)
            defer { connection.close() }
            do throws(LogError) {
                try Self.foldRawBatches(connection, opening, options)
                break
            } catch  where error.code == .diskFull {
                // Each file that is folded makes room for the next.
                guard reserve.draw(4 << 20, isForUsers: false, connection) else { throw error }
            }
        }
        notifier = try ChangeNotifier(path: directory + "/notify")
        committer = try Committer(
            path: path, locksPath: locksPath, opening: opening, options: options, notifier: notifier, reserve: reserve)
        try Self.sync(directory)
        var readers: [LogThread<@Sendable (SQLiteConnection) -> Void>] = []
        for number in 0..<options.readers {
            let reader = ThreadOwned(try SQLiteConnection(path: path, isReader: true))
            reader.value.setBusyTimeout(milliseconds: options.busyMilliseconds)
            readers.append(
                LogThread(
                    name: "log-read-\(number)", jobsMax: Self.readsWaitingMax,
                    loop: { jobs in for job in jobs { job(reader.value) } }, end: { reader.value.close() }))
        }
        self.readers = readers
        // A process that was killed between its commit and its notification told nobody.
        notifier.signal()
    }

    package static func makeDirectory(_ directory: String) throws(LogError) {
        var made = ""
        for part in directory.split(separator: "/", omittingEmptySubsequences: false) {
            made += made.isEmpty && part.isEmpty ? "/" : (made.isEmpty || made == "/" ? "" : "/") + part
            guard !made.isEmpty, made != "/" else { continue }
            if mkdir(made, 0o700) == 0 {
                try sync(made + "/..")
            } else if errno != EEXIST {
                throw LogError(.storage, "cannot make the log's directory \(made): \(String(cString: strerror(errno)))")
            }
        }
    }

    /// Makes the names of new files durable.
    static func sync(_ directory: String) throws(LogError) {
        try DurableFile<LogError>.syncFolder(directory) { LogError(.storage, "cannot sync \(directory): \($0.reason)") }
    }

    /// Continues with a log in which commits are missing, after a person has accepted the loss. No other process may
    /// have the log open. The damaged write-ahead log is kept beside it as `log.sqlite-wal.damaged`. Returns what is
    /// lost. Empty if nothing is.
    package static func acceptLoss(directory: String, options: EmbeddedLogOptions = EmbeddedLogOptions())
        throws(LogError)
        -> [String]
    {
        let (path, locks) = (directory + "/log.sqlite", try LogLocks(path: directory + "/locks"))
        guard locks.tryLock(.open) else {
            throw LogError(.busy, "\(path) is in use; first stop the processes that use it")
        }
        defer { locks.unlock(.open) }
        let lost = try prepare(path, locks, options, accepting: true)
        let connection = try SQLiteConnection(path: path, isReader: false)
        defer { connection.close() }
        return lost
            + (try Salvage(scan: LogScan(directory: directory), connection: connection) { body throws(LogError) in
                try withWriteLock(connection, locks, options, body)
            }.run())
    }

    /// Creates or checks the database, and keeps the lock `open`: shared, or exclusive for a person who accepts losses.
    /// Returns the accepted losses.
    @discardableResult
    private static func prepare(_ path: String, _ locks: LogLocks, _ options: EmbeddedLogOptions, accepting: Bool)
        throws(LogError) -> [String]
    {
        var lost: [String] = []
        func lose(_ what: String) throws(LogError) {
            guard accepting else { throw loss(what, path) }
            lost.append(what)
        }
        let isAlone = locks.tryLock(.open)
        guard isAlone || locks.lock(.open, shared: true, atMost: options.openingMilliseconds) else {
            throw LogError(.busy, "another process is still opening \(path) after \(options.openingMilliseconds) ms")
        }
        var isPrepared = false
        defer { if !isPrepared { locks.unlock(.open) } }
        // While other processes use the log, its end moves. They checked the earlier part.
        let found = isAlone ? try WriteAheadLogFile.check(path + "-wal") : .whole
        if case .damaged(let byte, let transactions) = found {
            try lose("\(path)-wal is damaged at byte \(byte): \(transactions) acknowledged commits cannot be read")
            try keep(path + "-wal", as: path + "-wal.damaged")
        }
        let connection = try SQLiteConnection(path: path, isReader: false)
        defer { connection.close() }
        connection.setBusyTimeout(milliseconds: options.openingMilliseconds)
        try connection.execute("PRAGMA page_size = \(pageBytes)")
        try connection.shrinkIfNew()
        try useWriteAheadLog(connection, atMost: .milliseconds(options.openingMilliseconds))
        try connection.execute("PRAGMA synchronous = FULL")
        try withWriteLock(connection, locks, options) { () throws(LogError) in
            // This must be read before the commits are counted, because other processes continue to commit.
            let synced = locks.syncedCommit
            try makeTables(connection, path)
            var stored: Int64 = 0
            try connection.run(CommitNumber.read) { row throws(LogError) in stored = row.integer(0) }
            if stored < synced {
                // Commits that cannot be read are missing in this count.
                if lost.isEmpty {
                    try lose(
                        "\(path) ends with commit \(stored), but commit \(synced) was acknowledged; the last \(synced - stored) commits are missing"
                    )
                }
                locks.syncedCommit = stored
            }
        }
        for topic in try Schema.orphans(connection) {
            var isMore = true
            while isMore {
                func delete() throws(LogError) {
                    try withWriteLock(connection, locks, options) { () throws(LogError) in
                        isMore = try Schema.deleteSome(topic, connection)
                    }
                }
                do throws(LogError) {
                    try delete()
                } catch  where error.code == .diskFull {
                    try connection.withoutZeroing(delete)
                }
            }
        }
        if found != .whole {
            // The write-ahead log ends in a torn or damaged write. It is emptied, so that those bytes cannot be
            // mistaken for commits after the next crash.
            _ = try Checkpoint(connection: connection, locks: locks, options: options).startOver(truncating: true)
        }
        isPrepared = true
        if !accepting { _ = locks.tryLock(.open, shared: true) }
        return lost
    }

    /// An error about lost records that says what to do.
    static func loss(_ what: String, _ path: String) -> LogError {
        LogError(
            .corrupt,
            "\(what). Restore a backup, or give them up with: dataprism log accept-loss --log embedded:\(path.dropLast("/log.sqlite".count))"
        )
    }

    private static func makeTables(_ connection: SQLiteConnection, _ path: String) throws(LogError) {
        var version: Int64 = 0
        try connection.run("PRAGMA user_version") { row throws(LogError) in version = row.integer(0) }
        guard (0...rawVersion).contains(version) else {
            throw LogError(
                .formatUnknown, "\(path) has format \(version); this build reads formats up to \(rawVersion)")
        }
        if version == 0 {
            for statement in Schema.statements { try connection.execute(statement) }
            try connection.execute("PRAGMA user_version = \(formatVersion)")
        }
        try connection.run(CommitNumber.make)
    }

    /// Runs one transaction of the start when this process has the write lock.
    static func withWriteLock(
        _ connection: SQLiteConnection, _ locks: LogLocks, _ options: EmbeddedLogOptions,
        _ body: () throws(LogError) -> Void
    ) throws(LogError) {
        guard locks.takeWriteLock(atMost: options.openingMilliseconds) else {
            throw LogError(.busy, "the log's write lock is not free (pid \(locks.holder.map { "\($0)" } ?? "unknown"))")
        }
        defer { locks.releaseWriteLock() }
        try connection.execute("BEGIN IMMEDIATE")
        do throws(LogError) {
            try body()
            try connection.execute("COMMIT")
        } catch {
            if connection.isInTransaction { try connection.execute("ROLLBACK") }
            throw error
        }
        locks.writeAheadBytes = max(locks.writeAheadBytes, connection.writeAheadBytes)
    }

    /// Copies a file aside, and replaces any earlier copy.
    private static func keep(_ path: String, as kept: String) throws(LogError) {
        let source = open(path, O_RDONLY | O_CLOEXEC)
        let target = open(kept, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0o600)
        defer {
            Glibc.close(source)
            Glibc.close(target)
        }
        var buffer = [UInt8](repeating: 0, count: 1 << 20)
        var (size, isWritten) = (0, source >= 0 && target >= 0)
        while isWritten {
            size = Glibc.read(source, &buffer, buffer.count)
            guard size > 0 else { break }
            isWritten = Glibc.write(target, buffer, size) == size
        }
        guard isWritten, size == 0, fsync(target) == 0 else {
            throw LogError(.storage, "cannot copy \(path) to \(kept): \(String(cString: strerror(errno)))")
        }
    }

    /// If several processes change a new file's mode at the same time, SQLite refuses some of them at once, whatever
    /// their busy time-out. The reason is that each reads what another is about to change. So this first waits in a
    /// transaction of its own, and then requests the mode again.
    private static func useWriteAheadLog(_ connection: SQLiteConnection, atMost limit: Duration) throws(LogError) {
        let deadline = ContinuousClock.now + limit
        while true {
            do throws(LogError) {
                return try connection.execute("PRAGMA journal_mode = WAL")
            } catch  where error.code == .busy && ContinuousClock.now < deadline {
                try connection.execute("BEGIN IMMEDIATE")
                try connection.execute("COMMIT")
            }
        }
    }

    // MARK: topics

    package func createTopic(_ name: String, _ configuration: TopicConfiguration) async throws(LogError) {
        try TopicConfiguration.check(name: name)
        try configuration.check(name)
        try await write { connection throws(LogError) in
            if let existing = try Schema.topic(name, connection) {
                guard existing.configuration == configuration else {
                    throw LogError(.topicExists, "topic \(name) exists with another configuration")
                }
                return
            }
            try Schema.insert(name, configuration, connection)
        }
    }

    package func deleteTopic(_ name: String) async throws(LogError) {
        let id = try await write { connection throws(LogError) in
            let topic = try Schema.known(name, connection)
            try Schema.remove(topic.id, connection)
            return topic.id
        }
        // The topic is gone. Its records are deleted in short transactions. After a crash, the next start deletes the
        // rest.
        while try await write({ connection throws(LogError) in try Schema.deleteSome(id, connection) }) {}
    }

    package func topics() async throws(LogError) -> [TopicDescription] {
        try await query { connection throws(LogError) in try Schema.topics(connection) }
    }

    // MARK: writing

    package func openWriter(_ id: String) async throws(LogError) -> any LogWriter {
        let epoch = try await write { connection throws(LogError) -> Int64 in
            let forgotten: Int64 = try Schema.epoch(of: Schema.forgotten, connection) ?? -1
            let epoch: Int64 = (try Schema.epoch(of: id, connection) ?? forgotten) + 1
            try connection.run(
                "INSERT OR REPLACE INTO writers (id, epoch) VALUES (?, ?)", [.text(id), .integer(epoch)])
            return epoch
        }
        return EmbeddedWriter(log: self, id: id, epoch: epoch)
    }

    /// Encodes outside the caller's actor, and then waits for the commit.
    @concurrent
    func append(
        _ appends: [PartitionAppend], idempotency: Idempotency?, writer: String, epoch: Int64
    ) async throws(LogError) -> AppendResult {
        var blobs: [(append: PartitionAppend, blob: UnsealedBlob)] = []
        var bytes = 0
        for append in appends {
            let packedBytes: Int? = append.packed?.unpackedBytes
            try BatchCodec.check(packedBytes ?? append.records.bytes.count + append.records.count * 8, append.partition)
            let blob = append.packed == nil ? BatchCodec.encode(append.records) : []
            bytes += append.packed?.byteCount ?? blob.count
            blobs.append((append, UnsealedBlob(blob)))
        }
        if let idempotency, idempotency.key.utf8.count > Self.keyBytesMax {
            throw LogError(
                .nameInvalid,
                "an idempotency key of \(idempotency.key.utf8.count) bytes; the limit is \(Self.keyBytesMax)")
        }
        let (sealed, now) = (blobs, options.now)
        let isForUsers = appends.contains { !$0.partition.topic.hasPrefix(LogCopy.ownPrefix) }
        let isForControl = appends.contains { $0.partition.topic == Self.controlTopic }
        return try await write(bytes: bytes, isForUsers: isForUsers, isForControl: isForControl) {
            connection throws(LogError) in
            try AppendTransaction(connection: connection, now: now()).run(sealed, idempotency, writer, epoch)
        } committed: { [recent] written in
            for (append, place) in zip(appends, written.places) {
                recent.add(append, at: place)
            }
        }.result
    }

    package func trim(_ partition: TopicPartition, below offset: Int64) async throws(LogError) {
        while try await write({ connection throws(LogError) in
            let topic = try Schema.known(partition, connection)
            return try Schema.trimSome(topic.id, partition.partition, below: offset, connection)
        }) {}
    }

    package func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer? {
        let now = options.now()
        return try await query { connection throws(LogError) in
            guard let known = try Schema.topic(topic, connection) else { return nil }
            return try Schema.answer(known.id, key, now: now, connection)
        }
    }

    package func checkRoom() async throws(LogError) {
        try await query { [reserve] connection throws(LogError) in
            try connection.checkIsThere()
            try reserve.admit(0, connection)
        }
    }

    @concurrent package func lendRoom(toSnapshotsIn folder: String?) async {
        guard let folder else { return reserve.endLending() }
        guard reserve.lend(toSnapshotsIn: folder) else { return }
        do throws(LogError) {
            // The write-ahead log may have grown into the snapshots' room.
            _ = try await checkpoint(startingOver: true)
        } catch {
            // The snapshot will say that it lacks room.
        }
    }

    // MARK: reading

    /// Reads whole batches. The first one may begin before `offset`.
    package func read(_ partition: TopicPartition, from offset: Int64, bytesMax: Int) async throws(LogError)
        -> [RecordBatch]
    {
        try await query { [recent] connection throws(LogError) in
            try Schema.read(partition, from: offset, bytesMax: bytesMax, recent: recent, connection)
        }
    }

    package func bounds(_ partitions: [TopicPartition]) async throws(LogError) -> [TopicPartition: PartitionBounds] {
        try await query { connection throws(LogError) in
            var bounds: [TopicPartition: PartitionBounds] = [:]
            for partition in partitions { bounds[partition] = try Schema.bounds(partition, connection) }
            return bounds
        }
    }

    package func offset(_ partition: TopicPartition, atOrAfter time: Int64) async throws(LogError) -> Int64 {
        try await query { connection throws(LogError) in try Schema.offset(partition, atOrAfter: time, connection) }
    }

    package var recentBatches: RecentBatches? { recent }

    package func changes() -> AsyncStream<Void> { notifier.stream() }

    package func close() async {
        guard isClosed.exchange(true, ordering: .sequentiallyConsistent) == false else { return }
        notifier.close()
        for reader in readers { await reader.close() }
        await committer.close()
        opening.unlock(.open)
    }

    /// Copies the write-ahead log into the database now, without waiting until it has grown enough. With
    /// `startingOver`, it copies everything and empties the file. Returns false if another checkpoint or a reader is in
    /// the way.
    package func checkpoint(startingOver: Bool) async throws(LogError) -> Bool {
        try await committer.checkpoint(startingOver: startingOver)
    }

    /// How many transactions were committed since this log was opened. Each was one sync.
    package var commitCount: Int { committer.commitCount }

    // MARK: threads

    /// Why a thread's queue did not accept a job.
    private func refusal(_ full: String) -> LogError {
        isClosed.load(ordering: .sequentiallyConsistent)
            ? LogError(.closed, "the log is closed") : LogError(.busy, full)
    }

    /// Runs `work` in a transaction. `committed` gets its result before readers are told of the change.
    func write<Value: Sendable>(
        bytes: Int = 0, isForUsers: Bool = false, isForControl: Bool = false,
        _ work: @escaping @Sendable (SQLiteConnection) throws(LogError) -> Value,
        committed: @escaping @Sendable (Value) -> Void = { _ in }
    ) async throws(LogError) -> Value {
        if isClosed.load(ordering: .sequentiallyConsistent) { throw LogError(.closed, "the log is closed") }
        let box = Mutexed<Value?>(nil)
        let error: LogError? = await withCheckedContinuation { continuation in
            let job = Committer.Job(
                bytes: bytes, isForUsers: isForUsers, isForControl: isForControl,
                work: { connection throws(LogError) in
                    let result = try work(connection)
                    box.with { $0 = result }
                },
                finish: { error in
                    if error == nil, let result: Value = box.with({ $0 }) { committed(result) }
                    continuation.resume(returning: error)
                })
            if !committer.submit(job) {
                continuation.resume(returning: refusal("\(options.waitingMax) writes are waiting already"))
            }
        }
        if let error { throw error }
        guard let result = box.with({ $0 }) else { preconditionFailure("a committed job left no result") }
        return result
    }

    /// Runs `work` on a reader thread, in one read transaction.
    func query<Value: Sendable>(
        _ work: @escaping @Sendable (SQLiteConnection) throws(LogError) -> Value
    ) async throws(LogError) -> Value {
        if isClosed.load(ordering: .sequentiallyConsistent) { throw LogError(.closed, "the log is closed") }
        let reader = readers[nextReader.add(1, ordering: .relaxed).newValue % readers.count]
        let result: Result<Value, LogError> = await withCheckedContinuation { continuation in
            let accepted = reader.submit { connection in
                do throws(LogError) {
                    let value = try connection.reading { () throws(LogError) in try work(connection) }
                    continuation.resume(returning: .success(value))
                } catch {
                    continuation.resume(returning: .failure(error))
                }
            }
            if !accepted {
                continuation.resume(returning: .failure(refusal("\(Self.readsWaitingMax) reads are waiting already")))
            }
        }
        return try result.get()
    }
}

/// A writer of an embedded log.
final class EmbeddedWriter: LogWriter {
    private let log: EmbeddedLog
    let id: String
    let epoch: Int64

    init(log: EmbeddedLog, id: String, epoch: Int64) {
        self.log = log
        self.id = id
        self.epoch = epoch
    }

    func append(_ appends: [PartitionAppend], idempotency: Idempotency?) async throws(LogError) -> AppendResult {
        try await log.append(appends, idempotency: idempotency, writer: id, epoch: epoch)
    }

    func offer(_ offer: AppendOffer) { log.offer(offer, writer: id, epoch: epoch) }
}
