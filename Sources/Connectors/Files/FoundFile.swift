internal import Glibc

/// A file's identity, size and time, as they were when its folder was listed. A file source compares two such values to
/// see whether the file has grown, moved or been replaced.
struct FoundFile: Equatable {
    struct ID: Hashable {
        let device: UInt64
        let inode: UInt64
    }

    let path: String
    let id: ID
    let size: Int64
    /// When it last changed, in nanoseconds. No program can set this time back.
    let time: Int
    let isRegular: Bool

    /// Returns nil if there is no file at `path`.
    init?(_ path: String) {
        var status: stat = stat()
        guard stat(path, &status) == 0 else { return nil }
        (self.path, size, isRegular) = (path, Int64(status.st_size), status.st_mode & S_IFMT == S_IFREG)
        id = ID(device: UInt64(status.st_dev), inode: UInt64(status.st_ino))
        time = status.st_ctim.tv_sec &* 1_000_000_000 &+ status.st_ctim.tv_nsec
    }

    /// Whether it is still at its path, and was not truncated.
    var isInPlace: Bool { FoundFile(path).map { $0.id == id && $0.size >= size } ?? false }
}
