internal import Dataflow
internal import Glibc

// A snapshot is the saved state of all operators. State that does not fit into memory is spilled to files on disk, and
// is called *cold*. Writing all of it again for each snapshot would take too long. So each such file (a *run*) is
// hard-linked or uploaded once, and is then shared by all snapshots that need it.
//
// This file stores cold files with a snapshot, and loads them from one. It also has `fetch`, which makes all files of a
// snapshot, cold or not, available to the workers that restore it.

/// The cold files are shared between the workers and any number of snapshots. A worker's newest snapshot file names the
/// cold files that the snapshot needs.
extension SnapshotFile {
    /// The part of a snapshot to read: all state, only the state that was in memory, or only the state that was on
    /// disk.
    enum Share { case all, hot, cold }

    static let coldEnding: String = ".cold" + SnapshotStore.ending

    /// Whether a file of cold state can have this name.
    package static func isCold(_ name: String) -> Bool {
        name.hasSuffix(coldEnding)
            && name.dropLast(coldEnding.count).allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }
    }

    fileprivate static func ending(of run: ColdRun) -> String { "-" + String(run.id, radix: 36) + coldEnding }

    static func run(_ file: OpenFile, _ path: String, on disk: ColdDisk? = nil) throws(SnapshotError) -> ColdRun {
        do throws(StateError) {
            let run: ColdRun = try ColdRun(descriptor: file.descriptor, size: file.size, on: disk)
            withExtendedLifetime(file) {}
            try name(run, after: path)
            return run
        } catch { throw SnapshotError(path, error) }
    }

    static func name(_ run: ColdRun, after path: String) throws(StateError) {
        guard path.hasSuffix(ending(of: run)) else { throw StateError("had another name when it was written") }
        run.name = path.split(separator: "/").last.map(String.init)
    }

    var coldTables: Set<String> { Set(blocks.filter { $0.kind == .cold }.map(\.table)) }

    /// Loads the tables that were on disk, as ``load(_:into:isOver:)`` loads those that were in memory.
    func loadCold(_ tables: [String], into loader: StateLoader, from files: SnapshotStore.Fetched) throws(SnapshotError)
    {
        let all: [String: [Block]] = Dictionary(grouping: blocks.filter { $0.kind == .cold }, by: \.table)
        for table in tables {
            guard let own: [Block] = all[table], loader.wants(table, own[0].vnodes) else { continue }
            var lists: [Int: Delta] = [:]
            for block in own { lists[block.list] = try rows(of: block).first }
            var block: StateBlock = StateBlock(
                table: table, kind: .cold, vnodes: own[0].vnodes, rows: Delta(columns: [], count: 0))
            block.cold = try ColdVersion(lists: lists) { (name) throws(SnapshotError) in
                guard Self.isCold(name) else { throw SnapshotError(path, "names a file that no snapshot has") }
                return try files.cold(name)
            }
            guard block.cold != nil else { throw SnapshotError(path, "has cold state of another kind") }
            do throws(StateError) { try loader.take(block) } catch {
                throw SnapshotError(error.file.map { "\(files.folder)/\($0)" } ?? path, error)
            }
        }
    }
}

extension SnapshotStore {
    /// Stores the cold files of these blocks that the store lacks, and lists all of them in the worker's file.
    ///
    /// - Returns: for each file's name, the bytes that were stored now; 0 if the store had the file already.
    func share(_ blocks: [StateBlock], by writer: SnapshotFileWriter, _ owner: SnapshotFile.Owner)
        async throws(SnapshotError) -> [String: Int]
    {
        var shared: [String: Int] = [:]
        let there: Set<String> = blocks.isEmpty ? [] : try await names()
        for block in blocks {
            let version: ColdVersion = try await written(block)
            for run in version.runs {
                if let name: String = run.name, there.contains(name) || shared[name] != nil {
                    shared[name] = shared[name] ?? 0
                    continue
                }
                let name: String = "\(owner.run)-\(owner.worker)" + SnapshotFile.ending(of: run)
                try await store(run, as: name)
                (run.name, shared[name]) = (name, run.size)
                ColdDisk.shared?.share(run, at: "\(folder)/\(name)")
            }
            for (list, rows) in version.lists {
                try writer.add(
                    StateBlock(table: block.table, kind: .cold, list: list, vnodes: block.vnodes, rows: rows))
            }
        }
        return shared
    }

    private func written(_ block: StateBlock) async throws(SnapshotError) -> ColdVersion {
        do {
            while true {
                if let version: ColdVersion = try block.cold?.written() { return version }
                try await Task.sleep(for: .milliseconds(10))
            }
        } catch { throw SnapshotError("the state on disk cannot be written anew: \(error)") }
    }

    /// Stores one cold file. On the same file system this only makes a hard link, and the folder is synced later, when
    /// the worker's own file is finished.
    private func store(_ run: ColdRun, as name: String) async throws(SnapshotError) {
        let path: String = "\(folder)/\(name)"
        if let descriptor: Int32 = run.descriptor {
            guard bucket != nil || fdatasync(descriptor) == 0 else { run.fail(StateError(number: errno)) }
            if linkat(AT_FDCWD, "/proc/self/fd/\(descriptor)", AT_FDCWD, path, AT_SYMLINK_FOLLOW) == 0 {
                guard bucket != nil || fsync(descriptor) == 0 else {
                    throw SnapshotError(path, "cannot be synced", errno)
                }
                return try await upload(name)
            }
        }
        try await write(name, count: run.size) { (offset) throws(SnapshotError) in
            var bytes: [UInt8] = Array(repeating: 0, count: min(1 << 20, run.size - offset))
            do throws(StateError) {
                try bytes.withUnsafeMutableBufferPointer { (target) throws(StateError) in
                    try run.read(at: offset, into: UnsafeMutableRawBufferPointer(target))
                }
            } catch { run.fail(error) }
            return bytes[...]
        }
    }

    /// The files of a snapshot, made available to the workers that restore it.
    struct Fetched: Sendable {
        fileprivate let local: LocalFiles
        /// The workers' files, if they are in a bucket.
        fileprivate let copies: [String: BucketCopy]
        var folder: String { local.folder }
        let coldBytes: Int
        /// Opens a file of cold state.
        let cold: @Sendable (_ name: String) throws(SnapshotError) -> ColdRun

        /// Opens the file of a worker.
        func file(_ name: String) throws(SnapshotError) -> SnapshotFile {
            guard let copy: BucketCopy = copies[name] else { return try SnapshotFile(path: "\(folder)/\(name)") }
            return try SnapshotFile(copy, path: "\(folder)/\(name)")
        }
    }

    /// Makes a snapshot's files available for a restore.
    ///
    /// Blocks of cold state are normally verified only when they are read. If damaged state has ended the previous
    /// process, they are verified now, so that the damaged snapshot is not restored again.
    func fetch(_ source: SnapshotSource) async throws(SnapshotError) -> Fetched {
        let (hot, cold): ([String], [String]) = (source.files.flatMap { $0 }, source.cold ?? [])
        var copies: [String: BucketCopy] = [:]
        // Only a part of each file may be needed. But each open copy takes a descriptor.
        if let bucket, hot.count <= Int(getdtablesize()) / 4 { copies = try await self.copies(of: hot, from: bucket) }
        let whole: [String] = hot.filter { copies[$0] == nil }
        // Cold files can be downloaded while they are in use only for the main dataflow, which runs the active views.
        // Later snapshots name its files too, so the bucket keeps them for as long as the download may need them.
        if let bucket, let disk: ColdDisk = .shared, !disk.isSuspect, !cold.isEmpty, source.only == nil,
            source.dataflow ?? .main == .main
        {
            let (sizes, folder): ([String: Int], String) = (try await bucket.sizes(prefix: ""), folder)
            let kept: [String: BucketCopy] = keptCopies
            let ahead: Set<String> = Set(vnodesAhead.keys)
            if let lost: String = cold.first(where: { sizes[$0] == nil }) {
                throw SnapshotError(bucket.address + lost, "is missing")
            }
            return Fetched(
                local: try await local(whole), copies: copies, coldBytes: cold.reduce(0) { $0 + (sizes[$1] ?? 0) }
            ) {
                (name) throws(SnapshotError) in
                try disk.run(at: "\(folder)/\(name)") { () throws(SnapshotError) in
                    let copy: BucketCopy =
                        if let known: BucketCopy = kept[name] { known } else {
                            try BucketCopy(name, size: sizes[name] ?? 0, from: bucket, in: folder)
                        }
                    return try ColdDownload.open(copy, on: disk, fillsAll: !ahead.contains(name))
                }
            }
        }
        let files: LocalFiles = try await local(whole + cold)
        var bytes: Int = 0
        for path in cold.map({ "\(files.folder)/\($0)" }) {
            bytes += try SnapshotFile.OpenFile(path).size
            if ColdDisk.shared?.isSuspect == true { _ = try SnapshotFile(path: path).verify() }
        }
        return Fetched(local: files, copies: copies, coldBytes: bytes) { (name) throws(SnapshotError) in
            let path: String = "\(files.folder)/\(name)"
            func open() throws(SnapshotError) -> ColdRun {
                try SnapshotFile.run(try SnapshotFile.OpenFile(path), path, on: .shared)
            }
            guard let disk: ColdDisk = .shared else { return try open() }
            return try disk.run(at: path, open: open)
        }
    }
}

extension SnapshotError {
    init(_ path: String, _ error: StateError) {
        self.init(path, error.number == 0 ? error.message : "cannot be read", error.number)
    }
}
