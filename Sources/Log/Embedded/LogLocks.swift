internal import CFutex
import Glibc
import Synchronization

/// Several processes may share one embedded log, the SQLite database that stores all records. This class coordinates
/// them through the memory-mapped file `locks` in the log's directory. The file says whose turn it is to commit, who
/// copies SQLite's write-ahead log into the database, and how many commits were synced.
///
/// SQLite's write lock is no queue: a process that commits without a pause keeps the others out for seconds. So commits
/// take turns in the order in which they asked. The locks are the kernel's. They cover single bytes of the file and end
/// with their process. The queue is a list of tickets in shared memory that only says who is next. If a process is
/// stopped while it waits, it is passed over. If it is stopped while it commits, it keeps its lock, because nobody can
/// know what it has written.
///
/// Each object has its own place in the queue. Only one thread may use it at a time.
// SAFETY: the descriptor and the mapping never change, shared memory is used through atomics, and the kernel has the
// locks.
final class LogLocks: @unchecked Sendable {
    enum Lock: Int64 {
        /// Shared by all processes that use the log. Exclusive for a process that opens the log while no other uses it.
        case open
        case commit
        /// Held by the process that copies the write-ahead log into the database.
        case checkpoint
        /// Shared by the processes that lend the disk's reserve to a snapshot.
        case lending
    }

    /// Processes that wait without a place in the queue take any turn that is free.
    private static let placesMax = 256
    private static let placesOffset = 64
    private static let bytes = placesOffset + placesMax * 8
    /// How long a turn stays reserved for the next in the queue.
    private static let timeout = Duration.milliseconds(5)
    /// A process that dies notifies no signal, so the others check again after this time.
    private static let lookMilliseconds: Int32 = 20
    /// The locked bytes are beyond the file's end.
    private static let lockOffset: Int64 = 1 << 20
    private static let placeLocks: Int64 = lockOffset + 16

    private let path: String
    private let descriptor: Int32
    private let memory: UnsafeMutableRawPointer
    private let place: Int?

    init(path: String, takesWriteLock: Bool = true) throws(LogError) {
        self.path = path
        descriptor = Glibc.open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else { throw Self.failure(path, errno) }
        // If the disk had no room for a page, a write to it would kill the process.
        let allocated = posix_fallocate(descriptor, 0, Int(Self.bytes))
        let mapped =
            allocated == 0
            ? mmap(nil, Self.bytes, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0) : MAP_FAILED
        guard let mapped, mapped != MAP_FAILED else {
            let reason = allocated == 0 ? errno : allocated
            close(descriptor)
            throw Self.failure(path, reason)
        }
        memory = mapped
        place = (0..<(takesWriteLock ? Self.placesMax : 0)).first { [descriptor] place in
            Self.change(descriptor, Self.placeLocks + Int64(place), F_WRLCK)
        }
        setTicket(0)
    }

    deinit {
        munmap(memory, Self.bytes)
        close(descriptor)
    }

    private static func failure(_ path: String, _ code: Int32) -> LogError {
        LogError(
            code == ENOSPC || code == EDQUOT ? .diskFull : .storage,
            "cannot open \(path): \(String(cString: strerror(code)))")
    }

    // MARK: shared memory

    /// The process that is committing.
    private var holderWord: UnsafeMutablePointer<Atomic<UInt32>> { bind(20) }
    /// Notified when a lock is released.
    private var signal: UnsafeMutablePointer<Atomic<UInt32>> { bind(16) }

    private func bind(_ offset: Int) -> UnsafeMutablePointer<Atomic<UInt32>> {
        (memory + offset).assumingMemoryBound(to: Atomic<UInt32>.self)
    }

    private func word(_ offset: Int) -> UnsafeMutablePointer<Atomic<UInt64>> {
        (memory + offset).assumingMemoryBound(to: Atomic<UInt64>.self)
    }

    /// The number of the newest commit that was synced before this was written. It is not synced itself. So after a
    /// power failure it may be too low, but never too high. 0 if it is unknown.
    var syncedCommit: Int64 {
        get {
            let sealed = word(0).pointee.load(ordering: .sequentiallyConsistent)
            let number = Int64(sealed >> 16)
            return sealed == Self.seal(number) ? number : 0
        }
        set { word(0).pointee.store(Self.seal(newValue), ordering: .sequentiallyConsistent) }
    }

    /// The number of a commit after which no commit has appended to the control log, the topic with the changes of the
    /// cluster's definitions. Earlier versions of Dataprism do not note such appends, so all their commits count as
    /// appends to it.
    var controlCommit: Int64 {
        let synced = syncedCommit
        guard word(48).pointee.load(ordering: .sequentiallyConsistent) >= synced else { return synced }
        return Int64(truncatingIfNeeded: word(56).pointee.load(ordering: .sequentiallyConsistent))
    }

    /// Notes a commit. Call this after the sync, while the write lock is still held. The word at byte 48 has the last
    /// commit that was noted in this way.
    func noteCommit(_ number: Int64, isForControl: Bool) {
        if isForControl || word(48).pointee.load(ordering: .sequentiallyConsistent) != number - 1 {
            word(56).pointee.store(UInt64(number), ordering: .sequentiallyConsistent)
        }
        word(48).pointee.store(UInt64(number), ordering: .sequentiallyConsistent)
        syncedCommit = number
    }

    /// The number with 16 check bits that reveal damage.
    private static func seal(_ number: Int64) -> UInt64 {
        UInt64(number) << 16 | (UInt64(number) &* 0x9E37_79B9_7F4A_7C15) >> 48
    }

    /// The length of the write-ahead log after the last commit of any process.
    var writeAheadBytes: Int {
        get { Int(word(24).pointee.load(ordering: .sequentiallyConsistent)) }
        set { word(24).pointee.store(UInt64(newValue), ordering: .sequentiallyConsistent) }
    }

    /// The size of the snapshots on the log's disk, when one was last written.
    var snapshotBytes: Int {
        get { Int(clamping: word(32).pointee.load(ordering: .sequentiallyConsistent)) }
        set { word(32).pointee.store(UInt64(newValue), ordering: .sequentiallyConsistent) }
    }

    /// The process that is committing, if there is one.
    var holder: pid_t? {
        let pid = pid_t(bitPattern: holderWord.pointee.load(ordering: .sequentiallyConsistent))
        return pid == 0 || isFree(.commit) ? nil : pid
    }

    // MARK: locks

    /// Takes a lock if it is free. If this object already holds it, this changes its kind.
    func tryLock(_ lock: Lock, shared: Bool = false) -> Bool {
        Self.change(descriptor, Self.lockOffset + lock.rawValue, shared ? F_RDLCK : F_WRLCK)
    }

    func lock(_ lock: Lock, shared: Bool = false, atMost milliseconds: Int) -> Bool {
        let deadline = ContinuousClock.now + .milliseconds(milliseconds)
        while true {
            let notifications = signal.pointee.load(ordering: .sequentiallyConsistent)
            if tryLock(lock, shared: shared) { return true }
            guard ContinuousClock.now < deadline else { return false }
            futex_wait(UnsafeRawPointer(signal), notifications, Self.lookMilliseconds)
        }
    }

    func unlock(_ lock: Lock) {
        _ = Self.change(descriptor, Self.lockOffset + lock.rawValue, F_UNLCK)
        signal.pointee.add(1, ordering: .sequentiallyConsistent)
        futex_wake_all(UnsafeRawPointer(signal))
    }

    func isFree(_ lock: Lock) -> Bool { isFree(byte: Self.lockOffset + lock.rawValue) }

    private func isFree(byte: Int64) -> Bool {
        var range = Self.range(byte, F_WRLCK)
        return fcntl(descriptor, Self.getLock, &range) == 0 && range.l_type == Int16(F_UNLCK)
    }

    /// These locks belong to the open file, not to the process. So two threads exclude each other just as two processes
    /// do.
    private static let getLock: Int32 = 36
    private static let setLock: Int32 = 37

    private static func change(_ descriptor: Int32, _ offset: Int64, _ type: Int32) -> Bool {
        var range = range(offset, type)
        return fcntl(descriptor, setLock, &range) == 0
    }

    private static func range(_ offset: Int64, _ type: Int32) -> flock {
        flock(l_type: Int16(type), l_whence: Int16(SEEK_SET), l_start: Int(offset), l_len: 1, l_pid: 0)
    }

    // MARK: turns

    /// Waits for this thread's turn to commit. Returns false if it does not come in time.
    func takeWriteLock(atMost milliseconds: Int) -> Bool {
        let deadline = ContinuousClock.now + .milliseconds(milliseconds)
        let ticket = word(8).pointee.add(1, ordering: .sequentiallyConsistent).newValue
        defer { setTicket(0) }
        var idle: (place: Int, ticket: UInt64, notifications: UInt32, since: ContinuousClock.Instant)?
        while true {
            // Set it again each time, because a process that is passed over loses its ticket.
            setTicket(ticket)
            let notifications = signal.pointee.load(ordering: .sequentiallyConsistent)
            if let next = firstWaiting(before: ticket) {
                if !isFree(.commit) {
                    idle = nil
                } else if let seen = idle, seen.place == next.place, seen.ticket == next.ticket,
                    seen.notifications == notifications
                {
                    if ContinuousClock.now - seen.since >= Self.timeout {
                        passOver(next)
                        continue
                    }
                } else {
                    idle = (next.place, next.ticket, notifications, .now)
                }
            } else if tryLock(.commit) {
                holderWord.pointee.store(UInt32(bitPattern: getpid()), ordering: .sequentiallyConsistent)
                return true
            }
            guard ContinuousClock.now < deadline else { return false }
            futex_wait(UnsafeRawPointer(signal), notifications, idle == nil ? Self.lookMilliseconds : 1)
        }
    }

    func releaseWriteLock() {
        holderWord.pointee.store(0, ordering: .sequentiallyConsistent)
        unlock(.commit)
    }

    private func setTicket(_ ticket: UInt64) {
        guard let place else { return }
        word(Self.placesOffset + place * 8).pointee.store(ticket, ordering: .sequentiallyConsistent)
    }

    /// The process that has waited longest, if it has waited longer than the holder of `ticket`.
    private func firstWaiting(before ticket: UInt64) -> (place: Int, ticket: UInt64)? {
        var first: (place: Int, ticket: UInt64)?
        for place in 0..<Self.placesMax {
            let found = word(Self.placesOffset + place * 8).pointee.load(ordering: .sequentiallyConsistent)
            if found != 0, found < first?.ticket ?? ticket { first = (place, found) }
        }
        return first
    }

    private func passOver(_ waiter: (place: Int, ticket: UInt64)) {
        _ = word(Self.placesOffset + waiter.place * 8).pointee.compareExchange(
            expected: waiter.ticket, desired: 0, ordering: .sequentiallyConsistent)
    }
}
