internal import Glibc
internal import Synchronization

/// Manages the folder in which a node keeps *cold* state, the state that has outgrown memory. All ``ColdStore``s of the
/// node share this object, which has their budgets of memory and disk, and their counters. See
/// docs/decisions/0015-state-on-disk.md.
package final class ColdDisk: Sendable {
    /// What was done since the process began.
    package struct Counters: Sendable {
        /// The number of reads for single keys. Neighbouring blocks count as one read.
        package var reads: Int = 0
        package var writtenBytes: Int = 0
        /// The part of `writtenBytes` that compactions have written.
        package var compactedBytes: Int = 0
        /// The compactions that run now.
        package var compactions: Int = 0
        /// The size of the files that are open now.
        package var bytes: Int = 0
        /// The memory of their filters and indexes.
        package var indexBytes: Int = 0
        /// Why the last file could not be written. nil if it could.
        package var problem: String?
        var stores: Int = 0
        var hotSets: Int = 0

        package init() {}
    }

    let folder: String
    /// The bytes of state that may stay in memory.
    package let memoryMax: Int
    private let diskMax: Int
    /// About how much memory is left for the kernel's cache.
    private let cacheBytes: Int
    /// Whether the previous process met a damaged file. If so, a start reads all files completely.
    package let isSuspect: Bool
    /// Called when a file cannot be read. It does not return, because no row can be trusted any more.
    let fail: @Sendable (StateError) -> Never
    private let whenFull: @Sendable (String) -> Void
    private let state: Mutex<Counters> = Mutex(Counters())
    private let opened: Mutex<[String: Opened]> = Mutex([:])
    /// The queue of jobs that rewrite whole stores.
    let rewrites = BackgroundQueue()

    /// The most compactions that run in the background at once.
    static let compactionsMax: Int = 2
    private static let own: Mutex<ColdDisk?> = Mutex(nil)

    /// nil if all state stays in memory.
    package static var shared: ColdDisk? {
        get { own.withLock { $0 } }
        set { own.withLock { $0 = newValue } }
    }

    package init(
        folder: String, memoryMax: Int, diskMax: Int, cacheBytes: Int = .max, isSuspect: Bool = false,
        whenFull: @escaping @Sendable (String) -> Void = { _ in }, fail: @escaping @Sendable (StateError) -> Never
    ) {
        (self.folder, self.memoryMax, self.diskMax, self.isSuspect) = (folder, memoryMax, diskMax, isSuspect)
        (self.whenFull, self.fail) = (whenFull, fail)
        self.cacheBytes = cacheBytes
    }

    package var counters: Counters { state.withLock { $0 } }

    package var isUsed: Bool { counters.stores > 0 }

    var exceedsCache: Bool { counters.bytes > cacheBytes }

    func count(_ change: (inout Counters) -> Void) { state.withLock { change(&$0) } }

    /// The bytes of new rows that one store may keep in memory.
    var bufferBytes: Int { min(max(memoryMax / 3 / max(counters.stores, 8), 16 << 10), 32 << 20) }

    /// The memory of one operator's ``HotKeys``.
    var hotBytes: Int { max(memoryMax / 3 / max(counters.hotSets, 1), 64 << 10) }

    /// How many rows an operator on disk processes in one batch.
    var batchRows: Int { min(max(memoryMax / 4096, 7), Delta.rowsMax) }

    /// Tables smaller than this stay in memory.
    package var tableBytesMin: Int { min(memoryMax / 16, 2 << 20) }

    /// - Throws: if `bytes` more would exceed the disk's budget, or fail ``checkSpace(for:)``.
    func checkRoom(for bytes: Int) throws(StateError) {
        guard counters.bytes + StateDisk.shared.bytes + bytes > diskMax else { return try checkSpace(for: bytes) }
        throw StateError("it would exceed the \(diskMax >> 20) MB of --state-disk")
    }

    /// Checks the free space of the file system, but not the budget. A compaction needs only this check, because a full
    /// budget could otherwise never be freed.
    ///
    /// - Throws: if `bytes` more would leave too little space for the log.
    func checkSpace(for bytes: Int) throws(StateError) {
        var space: statvfs = statvfs()
        guard statvfs(folder, &space) == 0 else { throw StateError(number: errno) }
        let (free, all): (Double, Double) = (
            Double(space.f_bavail) * Double(space.f_frsize), Double(space.f_blocks) * Double(space.f_frsize)
        )
        if free - Double(bytes) < min(0x1p30, all / 20) { throw StateError(number: ENOSPC) }
    }

    private struct Opened { weak var run: ColdRun? }

    /// Returns the run in the file at `path`, and opens it if needed. Workers and replays that read the same file of a
    /// snapshot share one run.
    package func run<Failure>(at path: String, open: () throws(Failure) -> ColdRun) throws(Failure) -> ColdRun {
        if let known: ColdRun = opened.withLock({ $0[path]?.run }) { return known }
        return share(try open(), at: path)
    }

    @discardableResult
    package func share(_ run: ColdRun, at path: String) -> ColdRun {
        opened.withLock { all in
            if let known: ColdRun = all[path]?.run { return known }
            all = all.filter { $0.value.run != nil }
            all[path] = Opened(run: run)
            return run
        }
    }

    /// Notes that a file was written. A small file may fit where others do not, so a problem ends only if there is room
    /// to spare.
    func noteWrite() {
        do throws(StateError) {
            try checkRoom(for: counters.problem == nil ? 0 : min(diskMax / 4, 64 << 20))
            note(problem: nil)
        } catch { note(problem: error.message) }
    }

    /// Why no more state can go to disk. nil if it can.
    package var problem: String? {
        if counters.problem != nil { noteWrite() }
        return counters.problem
    }

    func note(problem: String?) {
        let before: String? = state.withLock { exchange(&$0.problem, with: problem) }
        if let problem, problem != before { whenFull(problem) }
    }

    /// Creates a file without a name, so that the file disappears when the process ends.
    func makeFile() throws(StateError) -> Int32 {
        // Only a file from O_TMPFILE can be linked into a snapshot later. The fallback's file must be copied.
        let linkable: Int32 = open(folder, Self.temporary | O_RDWR | O_CLOEXEC, 0o600)
        if linkable >= 0 { return linkable }
        var path: [CChar] = Array("\(folder)/state-XXXXXX".utf8CString)
        let descriptor: Int32 = mkstemp(&path)
        guard descriptor >= 0 else { throw StateError(number: errno) }
        unlink(path)
        return descriptor
    }

    /// Linux's O_TMPFILE.
    private static let temporary: Int32 = 0o20000000 | O_DIRECTORY
}

extension StateError {
    package init(number: Int32) {
        self.init(String(cString: strerror(number)))
        self.number = number
    }
}
