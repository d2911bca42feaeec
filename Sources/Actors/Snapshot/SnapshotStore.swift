internal import Dataflow
internal import Glibc
package import Log
internal import Synchronization

/// Writes, reads and deletes the files of snapshots, in a folder or a bucket. A snapshot is the saved state of all
/// operators at one *epoch* (a numbered step of the pipeline), from which a node restarts without replaying the whole
/// log. The store has its own thread, so that its blocking I/O delays neither workers nor other tasks.
///
/// A snapshot consists of one ``SnapshotFile`` for each worker, the files of *cold* state (which workers had spilled to
/// disk), and one file of texts that describe the snapshot. A file appears under its name only when it is complete. The
/// callers decide which files are still needed.
///
/// With a bucket, the folder is private to this node, and files have names there only while they are written or read.
/// See ``BucketCopy``.
package actor SnapshotStore {
    package nonisolated let folder: String
    package nonisolated let bucket: (any SnapshotBucket)?
    private nonisolated let executor = WorkerExecutor(index: -1, name: "snapshots")
    /// Whether workers have ever read or written their files here. Until then, the settings may be wrong.
    package private(set) var hasWorked = false

    /// The files that a recovery may need, by name, and whether this node keeps any.
    var keptCopies: [String: BucketCopy] = [:]
    var keepsCopies: Bool = false
    /// For the kept files, the vnodes whose blocks were last fetched in full.
    var vnodesAhead: [String: [Bool]] = [:]
    /// The epoch of the snapshot whose parts have all been prefetched, or nil. Reading this never waits for the store.
    package nonisolated var epochAhead: Epoch? { ahead.withLock { $0 } }
    nonisolated let ahead = Mutex<Epoch?>(nil)

    package nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    /// The end of each file's name.
    static let ending = ".state"

    /// The folder is made when something is written.
    package init(folder: String, bucket: (any SnapshotBucket)? = nil) {
        self.folder = folder
        self.bucket = bucket
    }

    deinit { executor.stop() }

    private func path(_ file: String) -> String { "\(folder)/\(file)" }

    // MARK: Writing

    /// Writes one worker's file from `queue`, and returns when the worker has ended the snapshot.
    func write(_ queue: SnapshotQueue, _ owner: SnapshotFile.Owner) async -> Result<SnapshotPart, SnapshotError> {
        let number = queue.number
        do throws(SnapshotError) {
            try makeFolder()
            let writer = try SnapshotFileWriter(path: path(owner.file), owner: owner)
            while let blocks = await queue.next(number) { for block in blocks { try writer.add(block) } }
            let cold: [String: Int] = try await share(queue.takeCold(number), by: writer, owner)
            if let problem = Task.isCancelled ? "the node is stopping" : queue.problem(number) {
                throw SnapshotError("the snapshot of epoch \(owner.epoch) was given up: \(problem)")
            }
            try writer.finish()
            try await upload(owner.file)
            hasWorked = true
            var part = SnapshotPart(worker: owner.worker, file: owner.file, bytes: writer.size)
            part.grown = Int(Double(writer.size) * queue.growth)
            if !cold.isEmpty { (part.cold, part.coldBytes) = (cold.keys.sorted(), cold.values.reduce(0, +)) }
            return .success(part)
        } catch {
            // The worker goes on, and what it still has to put out is dropped.
            queue.abandon(number)
            return .failure(error)
        }
    }

    /// The texts that belong to a snapshot. Each is a table of one file.
    package enum Text: String, Sendable {
        /// What a start needs besides the workers' files.
        case content = "text"
        /// What a new log needs to go on from the snapshot. Earlier versions of Dataprism leave it out.
        case origin
    }

    /// Writes the texts that belong to a snapshot, as carefully as the state.
    package func write(_ text: String, origin: String? = nil, run: String, epoch: Epoch) async throws(SnapshotError) {
        try makeFolder()
        let owner = SnapshotFile.Owner(run: run, epoch: epoch, worker: -1)
        let writer = try SnapshotFileWriter(path: path(owner.file), owner: owner, packs: false)
        for case (let kind, let text?) in [(Text.content, text), (.origin, origin)] {
            try writer.add(
                StateBlock(table: kind.rawValue, kind: .rows, rows: SnapshotFile.delta([.text], [[.text(text)]])))
        }
        try writer.finish()
        try await upload(owner.file)
    }

    func upload(_ file: String) async throws(SnapshotError) {
        guard let bucket else { return }
        defer { unlink(path(file)) }
        try await bucket.put(file, from: path(file))
        keepWritten(file, from: bucket)
    }

    /// Downloads and imports leave this many bytes of a disk free, or a twentieth of a small disk, for the log. New
    /// snapshots may use all space, because no record can be deleted without them.
    private static let freeBytesMin: UInt64 = 1 << 30

    /// Makes the folder, and checks that its disk has room.
    func makeFolder(for bytes: Int = 0) throws(SnapshotError) {
        try Self.make(folder)
        var disk = statvfs()
        guard bytes > 0, statvfs(folder, &disk) == 0 else { return }
        let (free, all) = (UInt64(disk.f_bavail) * UInt64(disk.f_frsize), UInt64(disk.f_blocks) * UInt64(disk.f_frsize))
        guard free < min(Self.freeBytesMin, all / 20) + UInt64(bytes) else { return }
        throw SnapshotError(
            "the disk of \"\(folder)\" has only \(free >> 20) MB left, too little for \(bytes >> 20) MB and the log; free some space"
        )
    }

    static func make(_ folder: String) throws(SnapshotError) {
        var end = folder.startIndex
        while end < folder.endIndex {
            end = folder[folder.index(after: end)...].firstIndex(of: "/") ?? folder.endIndex
            guard mkdir(String(folder[..<end]), 0o700) != 0, errno != EEXIST else { continue }
            // `mkdir` may refuse a parent that exists with another error. Only a failure for the folder itself counts.
            guard end == folder.endIndex else { continue }
            throw SnapshotError(
                "the folder of snapshots, \"\(folder)\", cannot be made: \(String(cString: strerror(errno)))")
        }
    }

    // MARK: Reading

    /// Files in a local folder. Copies from a bucket go with the last reference.
    final class LocalFiles: Sendable {
        let folder: String
        private let copies: [String]?

        init(folder: String, copies: [String]?) { (self.folder, self.copies) = (folder, copies) }

        deinit {
            guard let copies else { return }
            for name in copies { unlink("\(folder)/\(name)") }
            rmdir(folder)
        }
    }

    /// The most files that are fetched from a bucket at once.
    static let fetchesMax = 8

    func local(_ files: [String]) async throws(SnapshotError) -> LocalFiles {
        guard let bucket else { return LocalFiles(folder: folder, copies: nil) }
        let local = LocalFiles(folder: path("read-\(UInt64.random(in: .min ... .max))"), copies: files)
        try Self.make(local.folder)
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for (number, name) in files.enumerated() {
                    if number >= Self.fetchesMax { try await group.next() }
                    group.addTask { try await bucket.get(name, to: "\(local.folder)/\(name)") }
                }
                for try await _ in group {}
            }
        } catch {
            throw error as? SnapshotError ?? SnapshotError("\(error)", isTemporary: true)
        }
        return local
    }

    /// Opens a file. It stays readable after its downloaded copy has been deleted.
    private func open(_ name: String) async throws(SnapshotError) -> SnapshotFile {
        let local = try await local([name])
        defer { withExtendedLifetime(local) {} }
        return try SnapshotFile(path: "\(local.folder)/\(name)")
    }

    /// A text that belongs to a snapshot.
    package func text(_ kind: Text = .content, run: String, epoch: Epoch) async throws(SnapshotError) -> String {
        let file = try await open(SnapshotFile.Owner(run: run, epoch: epoch, worker: -1).file)
        try file.checkName()
        guard let row = try file.rows(of: kind.rawValue).first, row.count == 1,
            case .text(let text) = row.columns[0].datum(at: 0)
        else { throw SnapshotError("snapshot file \"\(file.path)\" has no \(kind.rawValue)") }
        return text
    }

    /// Notes that workers have read their files.
    func noteRestore() { hasWorked = true }

    /// Whether this store holds the snapshot. It looks for the snapshot's file of texts, which the driver has read.
    package func holds(_ source: SnapshotSource) async -> Bool {
        let text = source.name.dropLast("-0\(Self.ending)".count) + Self.ending
        do { return try await names().contains(String(text)) } catch { return false }
    }

    /// The sizes of those files that are in the folder.
    package func sizes(of files: Set<String>) -> [String: Int] {
        files.reduce(into: [:]) { sizes, file in
            var facts = stat()
            if stat(path(file), &facts) == 0 { sizes[file] = Int(facts.st_size) }
        }
    }

    /// The names of all files in the store.
    package func names() async throws(SnapshotError) -> Set<String> {
        if let bucket { Set(try await bucket.sizes(prefix: "").keys) } else { Set(try Self.files(in: folder)) }
    }

    /// Whether the store has a file of the expected size. Another node may have written it.
    package func has(_ part: SnapshotPart) async throws(SnapshotError) -> Bool {
        if let bucket { return try await bucket.sizes(prefix: part.file)[part.file] == part.bytes }
        var status = stat()
        return stat(path(part.file), &status) == 0 && Int(status.st_size) == part.bytes
    }

    /// Reads files from end to end. Returns how many rows and bytes they have.
    ///
    /// - Throws: ``SnapshotError`` that names the first file that is missing or damaged.
    package func verify(_ files: [String]) async throws(SnapshotError) -> (rows: Int, bytes: Int) {
        var (rows, bytes) = (0, 0)
        for name in files {
            let file = try await open(name)
            try file.checkName()
            rows += try file.verify()
            bytes += file.size
        }
        return (rows, bytes)
    }

    /// Writes a small file, reads it and deletes it.
    ///
    /// - Parameter node: tells the file from those of other nodes.
    package func tryAccess(as node: String) async throws(SnapshotError) {
        let name: String = "check-\(node)"
        try makeFolder()
        let file: Int32 = Glibc.open(path(name), O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw SnapshotError(path(name), "cannot be written", errno) }
        defer {
            close(file)
            unlink(path(name))
        }
        guard Glibc.write(file, "\n", 1) == 1, fdatasync(file) == 0 else {
            throw SnapshotError(path(name), "cannot be written", errno)
        }
        guard let bucket else { return }
        try await bucket.put(name, from: path(name))
        _ = try await bucket.read(name, 0..<1)
        // A store that keeps its files for good still takes snapshots.
        do throws(SnapshotError) { try await bucket.delete(name) } catch {
            guard error.isForbidden else { throw error }
        }
    }

    // MARK: Deleting

    /// Deletes the snapshot files among `files`, except those whose name begins with a later term than `last`. Returns
    /// how many were deleted.
    package func collect(_ files: Set<String>, upTo last: Term) async throws(SnapshotError) -> Int {
        try await delete(
            files.filter { name in
                let isOurs =
                    name.hasSuffix(Self.ending) || name.hasSuffix(Self.ending + SnapshotFileWriter.hiddenEnding)
                guard isOurs, let number = Int64(name.prefix { $0 != "-" }) else { return false }
                return Term(number) <= last
            })
    }

    /// The names in a folder, which may be missing.
    static func files(in folder: String) throws(SnapshotError) -> [String] {
        guard let entries = opendir(folder) else {
            if errno == ENOENT { return [] }
            throw SnapshotError(
                "the folder of snapshots, \"\(folder)\", cannot be read: \(String(cString: strerror(errno)))",
                isTemporary: true)
        }
        defer { closedir(entries) }
        var names: [String] = []
        while let entry = readdir(entries) {
            names.append(
                withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
                    String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
                })
        }
        return names
    }

    /// Deletes these files, as far as they are there. Returns their number.
    package func delete(_ files: [String]) async throws(SnapshotError) -> Int {
        var count = 0
        for file in files {
            if let bucket {
                try await bucket.delete(file)
                count += 1
            } else if unlink(path(file)) == 0 {
                count += 1
            } else if errno != ENOENT {
                throw SnapshotError(
                    "snapshot file \"\(path(file))\" cannot be deleted: \(String(cString: strerror(errno)))")
            }
        }
        return count
    }
}
