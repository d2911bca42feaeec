import Glibc
import Synchronization

/// When the disk of the embedded log (the SQLite database that stores all records) is full, even deleting records
/// fails, because a deletion must be written first. So the log keeps a preallocated file, `reserve`, and shrinks that
/// file when room is urgently needed. This class sizes and releases the reserve, and refuses users' appends that would
/// leave too little room.
///
/// Users' records never keep this room. Dataprism's own records, deletions and snapshots (saved states of the views)
/// draw on it when the disk refuses them. All processes of the log share the file, and its size is all that they need
/// to know of each other. docs/decisions/0020-disk-reserve.md has the reasons.
final class DiskReserve: Sendable {
    /// The reserve is as large as the log, between these sizes. So it covers a whole write-ahead log.
    private static let bytesRange = (4 << 20)...(96 << 20)
    /// Room for a few small commits.
    private static let margin = 1 << 20
    /// With this much free, the files are looked at only once in ``lookInterval``.
    private static let plenty = 256 << 20
    private static let lookInterval = Duration.seconds(1)

    private let directory: String
    private let descriptor: Int32
    private let locks: LogLocks
    /// A second handle on the locks, which holds the lock `lending`. ``locks`` could not see a lock that it held
    /// itself.
    private let lender: LogLocks
    /// When the reserve was last seen to be whole.
    private let wholeAt = Mutex<ContinuousClock.Instant?>(nil)
    private let lent = Atomic<Int>(0)

    init(directory: String) throws(LogError) {
        self.directory = directory
        locks = try LogLocks(path: directory + "/locks", takesWriteLock: false)
        lender = try LogLocks(path: directory + "/locks", takesWriteLock: false)
        descriptor = open(directory + "/reserve", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        // If the disk has no room even for the empty file, the log goes on without a reserve.
        guard descriptor >= 0 || errno == ENOSPC || errno == EDQUOT else {
            throw LogError(.storage, "cannot open \(directory)/reserve: \(String(cString: strerror(errno)))")
        }
        // A start writes a few small files, also outside the log.
        if let disk, disk.free < Self.margin { _ = release(min(Self.margin - disk.free, lendable(of: disk.size))) }
    }

    deinit { close(descriptor) }

    /// Checks that users' records of this size fit on the disk, besides the reserve and room to write the snapshots
    /// anew. Fills the reserve first.
    func admit(_ bytes: Int, _ connection: SQLiteConnection) throws(LogError) {
        guard descriptor >= 0, let before = disk else { return }
        let isKnownWhole = wholeAt.withLock { $0.map { .now - $0 < Self.lookInterval } ?? false }
        if isKnownWhole, before.free - 2 * bytes - Self.plenty > locks.snapshotBytes { return }
        let pages = try Pages(connection)
        let wanted = wanted(pages, diskBytes: before.size)
        resize(to: wanted, spare: before.free - pages.uncopied - 2 * Self.margin)
        let (held, free) = (held, (disk ?? before).free - pages.uncopied)
        wholeAt.withLock { $0 = held >= wanted ? .now : nil }
        let writeAhead = writeAheadGrowth(bytes)
        // Records that fit into the pages of deleted ones make only the write-ahead log grow, and that starts over.
        if pages.unused >= bytes + Self.margin, held >= Self.floor(wanted) || free >= writeAhead + Self.margin {
            return
        }
        let kept = max(0, wanted - held) + min(locks.snapshotBytes, before.size / 4)
        if free - kept >= bytes + writeAhead + Self.margin { return }
        throw LogError(
            .diskFull,
            "the disk of \(directory) is full: \(bytes) more bytes do not fit besides the reserve. Retention, `dataprism admin trim` and DROP still work"
        )
    }

    /// Releases part of the reserve for a write of this size, which the disk has refused. Returns false if there is
    /// nothing to release.
    func draw(_ bytes: Int, isForUsers: Bool, _ connection: SQLiteConnection) -> Bool {
        let pages: Pages
        do throws(LogError) { pages = try Pages(connection) } catch { return !isForUsers && release(Self.margin) }
        let needed = writeAheadGrowth(bytes) + Self.margin + max(0, pages.uncopied - (disk?.free ?? 0))
        // If the write-ahead log cannot be copied even then, it has to grow.
        guard isForUsers else { return release(needed <= held ? needed : bytes + Self.margin) }
        let floor = Self.floor(wanted(pages, diskBytes: disk?.size ?? .max))
        return pages.unused >= bytes + Self.margin && held - needed >= floor && release(needed)
    }

    /// Lends part of the reserve to a snapshot; see ``EventLog/lendRoom(toSnapshotsIn:)``. Returns whether the snapshot
    /// may still lack room.
    func lend(toSnapshotsIn folder: String) -> Bool {
        var (own, other, existing) = (stat(), stat(), folder)
        // The first snapshot makes its folder.
        while stat(existing.isEmpty ? "." : existing, &other) != 0, !existing.isEmpty {
            existing = String(existing[..<(existing.lastIndex(of: "/") ?? existing.startIndex)])
        }
        let isShared = fstat(descriptor, &own) == 0 && own.st_dev == other.st_dev
        let bytes = isShared ? LogAccess.names(folder).reduce(0) { $0 + Self.size(of: "\(folder)/\($1)") } : 0
        locks.snapshotBytes = bytes
        guard isShared, let disk else { return false }
        // Only the needed bytes are released, because the program that has filled the disk may take them.
        let needed = bytes + Self.margin - disk.free
        let lease = min(needed, lendable(of: disk.size))
        if lease > 0, lender.tryLock(.lending, shared: true), release(lease) { lent.add(lease, ordering: .relaxed) }
        return needed > max(lease, 0)
    }

    /// How many bytes starts and snapshots may take from the reserve. The rest is for the log's own writes.
    private func lendable(of diskBytes: Int) -> Int {
        held - Self.floor(min(Self.bytesRange.lowerBound, diskBytes / 8))
    }

    /// Takes back as much of the lent room as the snapshot has left free.
    func endLending() {
        lender.unlock(.lending)
        resize(to: held + lent.exchange(0, ordering: .relaxed), spare: disk?.free ?? 0)
    }

    /// On a small disk, the write-ahead log must start over before it is larger than the reserve.
    func fit(_ options: inout EmbeddedLogOptions) {
        guard let disk else { return }
        options.writeAheadBytes = min(options.writeAheadBytes, disk.size / 16)
        options.checkpointBytes = min(options.checkpointBytes, disk.size / 32)
        options.keptBytes = min(options.keptBytes, disk.size / 32)
    }

    /// By how much the write-ahead log's file must grow for a commit of this size.
    private func writeAheadGrowth(_ bytes: Int) -> Int {
        max(0, locks.writeAheadBytes + bytes - Self.size(of: directory + "/log.sqlite-wal"))
    }

    private func wanted(_ pages: Pages, diskBytes: Int) -> Int {
        let step = Self.bytesRange.lowerBound
        return min((pages.all / step + 1) * step, Self.bytesRange.upperBound, diskBytes / 8)
    }

    /// The part of the reserve that is never used for users' records, not even for a moment.
    private static func floor(_ wanted: Int) -> Int { wanted / 4 }

    private func resize(to wanted: Int, spare: Int) {
        let held = held
        if held > 2 * wanted { _ = release(held - wanted) }
        guard held < wanted, spare > 0, locks.isFree(.lending) else { return }
        // A quota may refuse the allocation. The file's size then shows how much the reserve has got.
        posix_fallocate(descriptor, held, min(wanted - held, spare))
    }

    private func release(_ bytes: Int) -> Bool {
        let held = held
        wholeAt.withLock { $0 = nil }
        // Some file systems give the blocks to others only after a sync.
        return held > 0 && bytes > 0 && ftruncate(descriptor, max(0, held - bytes)) == 0 && fsync(descriptor) == 0
    }

    private var held: Int { LogAccess.size(ofFile: descriptor) ?? 0 }

    /// The disk's free and total bytes, or nil if the file system does not report them.
    private var disk: (free: Int, size: Int)? {
        var space = statvfs()
        guard fstatvfs(descriptor, &space) == 0, space.f_blocks > 0 else { return nil }
        func bytes(_ blocks: UInt) -> Int { Int(min(Double(blocks) * Double(space.f_frsize), 0x1p60)) }
        return (bytes(space.f_bavail), bytes(space.f_blocks))
    }

    fileprivate static func size(of path: String) -> Int {
        var status = stat()
        return stat(path, &status) == 0 ? Int(status.st_size) : 0
    }
}

/// The pages of the database, in bytes.
private struct Pages {
    var all = 0
    /// Pages of deleted records. New records get them first.
    var unused = 0
    /// By how much the file grows when the write-ahead log is copied into it.
    var uncopied = 0

    init(_ connection: SQLiteConnection) throws(LogError) {
        func bytes(_ pragma: String) throws(LogError) -> Int {
            var count = 0
            try connection.run(pragma) { row throws(LogError) in count = Int(row.integer(0)) }
            return count * connection.pageBytes
        }
        all = try bytes("PRAGMA page_count")
        unused = try bytes("PRAGMA freelist_count")
        uncopied = max(0, all - DiskReserve.size(of: connection.path))
    }
}
