internal import Log
internal import Actors
internal import Foundation
internal import Lake
internal import NIOPosix

// The storage beneath Iceberg tables and the log's archive. `FileStore` hides whether their files lie in a bucket or on
// a disk, and this file implements it for a local folder and for a subfolder of another store.

/// The ``FileStore`` for a local folder. The calls that block on the disk run on other threads.
struct FolderStore: FileStore {
    let address: String
    private let folders: FileFolders

    init(_ path: String, in folders: FileFolders) {
        (address, self.folders) = (URL(fileURLWithPath: path).standardizedFileURL.path + "/", folders)
    }

    private func onDisk<Value: Sendable>(_ name: String, _ work: @escaping @Sendable (String) throws -> Value)
        async throws -> Value
    {
        try await NIOThreadPool.singleton.runIfActive {
            try folders.check(address + name)
            return try LakeError.naming(address + name) { try work(address + name) }
        }
    }

    private static func check(_ isDone: Bool) throws {
        guard isDone else { throw Self.error(code: errno) }
    }

    private static func error(code: Int32) -> LakeError {
        LakeError(code == ENOENT ? .missing : code == EEXIST ? .conflict : .passing, String(cString: strerror(code)))
    }

    private static func parent(_ path: String) -> String {
        "/" + path.split(separator: "/").dropLast().joined(separator: "/")
    }

    private static func make(_ folder: String) throws {
        guard access(folder, F_OK) != 0, folder != "/" else { return }
        try make(parent(folder))
        try check(mkdir(folder, 0o750) == 0 || errno == EEXIST)
        try DurableFile<LakeError>.syncFolder(parent(folder)) { Self.error(code: $0.code) }
    }

    func read(_ name: String, _ range: Range<Int>?) async throws -> [UInt8] {
        try await onDisk(name) { path in
            var status: stat = stat()
            try Self.check(stat(path, &status) == 0)
            let (descriptor, wanted): (Int32, Range<Int>) = (try folders.open(path), range ?? 0..<status.st_size)
            defer { close(descriptor) }
            try wanted.checkSize()
            return try Array(unsafeUninitializedCapacity: wanted.count) { target, count in
                while count < wanted.count, let base = target.baseAddress {
                    let got: Int = pread(descriptor, base + count, wanted.count - count, wanted.lowerBound + count)
                    try Self.check(got >= 0 || errno == EINTR)
                    guard got != 0 else { throw LakeError(.lasting, "the file is truncated") }
                    count += max(got, 0)
                }
            }
        }
    }

    func write(_ bytes: [UInt8], as name: String, isNew: Bool) async throws {
        try await onDisk(name) { path in
            try Self.make(Self.parent(path))
            // A draft that a crash leaves behind has the file's name as its prefix, so the clean-up finds it too.
            let draft: String = "\(path).\(UInt64.random(in: 0 ... .max)).tmp"
            let file = try DurableFile<LakeError>(draft, .new(mode: 0o640)) { Self.error(code: $0.code) }
            defer { unlink(draft) }
            try file.write(bytes[...])
            try file.publish(as: path, replacing: !isNew)
        }
    }

    func list(_ prefix: String) async throws -> [String: Int] {
        let folder: String = prefix.lastIndex(of: "/").map { String(prefix[...$0]) } ?? ""
        return try await onDisk(folder) { path in
            if access(path, F_OK) != 0, errno == ENOENT { return [:] }
            var (sizes, status): ([String: Int], stat) = ([:], stat())
            for name in try FileManager.default.contentsOfDirectory(atPath: path)
            where (folder + name).hasPrefix(prefix) {
                if stat(path + name, &status) == 0, status.st_mode & S_IFMT == S_IFREG {
                    sizes[folder + name] = status.st_size
                }
            }
            return sizes
        }
    }

    func delete(_ name: String) async throws {
        try await onDisk(name) { path in
            try Self.check(unlink(path) == 0 || errno == ENOENT)
            // As in a bucket, a folder goes with its last file.
            var folder: String = Self.parent(path)
            while folder.hasPrefix(address), rmdir(folder) == 0 { folder = Self.parent(folder) }
        }
    }
}

extension Range<Int> {
    /// Refuses a range of more than 1 GiB, because a few bytes of a table's metadata can ask for any amount of memory.
    func checkSize() throws {
        guard count > 1 << 30 else { return }
        throw LakeError(
            .lasting, "\(count) bytes would be read at once, and the limit is 1 GiB; write smaller row groups")
    }
}

/// A ``FileStore`` for the files in one folder of another store.
struct InnerStore: FileStore {
    let outer: any FileStore
    /// The folder's path, which ends with a slash.
    let folder: String

    var address: String { outer.address + folder }

    func read(_ name: String, _ range: Range<Int>?) async throws -> [UInt8] {
        try await outer.read(folder + name, range)
    }

    func write(_ bytes: [UInt8], as name: String, isNew: Bool) async throws {
        try await outer.write(bytes, as: folder + name, isNew: isNew)
    }

    func list(_ prefix: String) async throws -> [String: Int] {
        Dictionary(try await outer.list(folder + prefix).map { (String($0.key.dropFirst(folder.count)), $0.value) }) {
            $1
        }
    }

    func delete(_ name: String) async throws { try await outer.delete(folder + name) }
}

extension FileStore {
    /// Returns the store's name for a path from a table's metadata. Anybody may have written that path, so a path
    /// outside of the store is refused.
    func name(of path: String) throws -> String {
        let plain: String = IcebergTable.plain(path)
        guard plain.hasPrefix(address),
            !plain.utf8.split(separator: 0x2F).contains(where: { $0.elementsEqual("..".utf8) }), !plain.utf8.contains(0)
        else {
            throw LakeError(
                .lasting,
                "the table has the file \(path), which is not in \(address); set \"path\" or \"folder\" to a place that has all its files"
            )
        }
        return String(plain.dropFirst(address.count))
    }
}
