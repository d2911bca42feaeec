package import Dataflow
internal import FoundationEssentials
internal import Glibc
package import Log
internal import Synchronization

/// What a worker was doing when a crash or a kill ended its process. The node's next process reads the record from the
/// ``CrashFile``, so that a view which keeps ending the process can be found and suspended.
package struct CrashRecord: Hashable, Sendable, Codable {
    /// The relations that need the rows of the operator that was at work.
    package var relations: [RelationID]
    /// The step's epoch, and the frontiers at which it began and was to end, as tokens.
    package var epoch: Epoch
    package var from: String
    package var to: String
    /// The records whose rows the operator had. nil if they came from another worker or from a barrier.
    package var records: Records?
    /// When the record was made, in microseconds since 1970. It tells a second crash from a second report of the first.
    package var time: Int64
    /// Why the ``Watchdog`` expected the process to be killed. nil for a crash in the code.
    package var kill: String?
    /// The generation, if a node of a cluster was killed. All nodes that die in one generation count as one kill.
    package var generation: Generation?

    package struct Records: Hashable, Sendable, Codable {
        package var partition: TopicPartition
        package var offsets: Range<Int64>
    }

    package init(relations: [RelationID], epoch: Epoch, from: Frontier, to: Frontier, time: Int64) {
        (self.relations, self.epoch, self.from, self.to, self.time) = (relations, epoch, from.token, to.token, time)
    }

    /// Whether this crash happened before the workers got past the records of the `earlier` crash.
    package func repeats(_ earlier: CrashRecord) -> Bool {
        if generation != nil, generation == earlier.generation { return false }
        guard let begin = Frontier(token: from), let end = Frontier(token: earlier.to) else { return false }
        return from == earlier.from || !begin.covers(end)
    }

    /// Describes the input records for a message, as exactly as they are known.
    package var place: String {
        func text(_ partition: TopicPartition, _ offsets: Range<Int64>) -> String {
            offsets.count == 1
                ? "record \(offsets.lowerBound) of \(partition)"
                : "records \(offsets.lowerBound) to \(offsets.upperBound - 1) of \(partition)"
        }
        if let records { return text(records.partition, records.offsets) }
        guard let begin = Frontier(token: from), let end = Frontier(token: to) else { return "epoch \(epoch)" }
        let parts = end.partitions.filter { begin[$0] < end[$0] }.map { text($0, begin[$0]..<end[$0]) }
        return parts.isEmpty ? "epoch \(epoch)" : parts.joined(separator: ", ")
    }
}

/// The file in which a signal handler notes a ``CrashRecord`` for the node's next process. A kill runs no handler, so
/// the ``Watchdog`` writes its note beforehand.
package struct CrashFile: Sendable {
    package let crash: CrashRecord
    private let path: String

    /// Deletes the file. Call it once the crash is recorded in the control log.
    package func remove() { unlink(path) }

    /// Makes this process record its crashes at `path`. Returns the record that the previous process left there, if
    /// any.
    package static func watch(path: String) -> CrashFile? {
        target.withLock { $0 = path }
        _ = previous
        do {
            let crash = try JSONDecoder().decode(CrashRecord.self, from: try Data(contentsOf: URL(filePath: path)))
            return CrashFile(crash: crash, path: path)
        } catch {
            // There was no trap, or the process ended before the note was complete.
            return nil
        }
    }

    /// Runs `body`, and attributes a crash in it to the work of `dataflow`. With nil, a crash is not recorded.
    static func blaming<Result>(_ dataflow: WorkerDataflow?, _ body: () -> Result) -> Result {
        let before = pthread_getspecific(key)
        pthread_setspecific(key, dataflow.map { Unmanaged.passUnretained($0).toOpaque() })
        let outer: WorkerDataflow? = before.map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
        outer?.watched.isAtWork = false
        dataflow?.watched.isAtWork = true
        defer {
            dataflow?.watched.isAtWork = false
            outer?.watched.isAtWork = true
            pthread_setspecific(key, before)
        }
        return body()
    }

    /// The dataflow that this thread works for.
    static var dataflow: WorkerDataflow? {
        pthread_getspecific(key).map { Unmanaged.fromOpaque($0).takeUnretainedValue() }
    }

    private static let target = Mutex("")
    /// The process ends after so many seconds even if the handler hangs.
    private static let secondsMax: UInt32 = 10

    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        let result = pthread_key_create(&key, nil)
        precondition(result == 0, "cannot create the thread-specific key for the running dataflow: error \(result)")
        return key
    }()

    /// Installs the handler, and keeps those that were there. Swift's own prints a backtrace.
    private static let previous: [Int32: sigaction] = {
        var previous: [Int32: sigaction] = [:]
        for number in [SIGILL, SIGTRAP, SIGSEGV, SIGBUS, SIGFPE, SIGABRT] {
            var (action, before) = (sigaction(), sigaction())
            action.sa_flags = SA_SIGINFO | SA_ONSTACK
            action.__sigaction_handler.sa_sigaction = { number, info, _ in
                CrashFile.handle(number, info?.pointee.si_code)
            }
            sigaction(number, &action, &before)
            previous[number] = before
        }
        return previous
    }()

    /// Records the crash. This allocates memory, which a signal handler should not do, but it spares the workers from
    /// preparing a record for each batch. If the crash was inside the allocator, only the record is lost.
    private static func handle(_ number: Int32, _ code: Int32?) {
        if number == SIGILL || number == SIGTRAP, code ?? 0 > 0 { ThreadTrapHandler.endThread() }
        var before = previous[number] ?? sigaction()
        sigaction(number, &before, nil)
        // A fault comes again when the handler returns. A signal that was sent does not.
        if code ?? 0 <= 0 || number == SIGTRAP { raise(number) }
        guard code != Int32(SI_USER), let dataflow else { return }
        alarm(secondsMax)
        defer { alarm(0) }
        if let crash: CrashRecord = dataflow.crash { write(crash, isLast: true) }
    }

    /// Replaces the note, or removes it.
    static func write(_ crash: CrashRecord?, isLast: Bool = false) {
        target.withLock { path in
            guard !path.isEmpty else { return }
            defer { if isLast { path = "" } }
            guard let crash else { return _ = unlink(path) }
            do { try JSONEncoder().encode(crash).write(to: URL(filePath: path), options: .atomic) } catch {
                // The disk is full or gone, which the log reports. Only the note is lost.
            }
        }
    }
}
