internal import Commands
internal import Glibc
internal import Log

/// Keeps two processes from using one directory at the same time, for example when a user starts a second node on the
/// same data. The first process locks a file with `flock`, and writes its process id there. The kernel frees the lock
/// when that process ends. ``holder(_:)`` lets other commands find the process that has the lock.
final class LockFile: Sendable {
    /// Another process holds the file. The value is its number, if known.
    struct Held: Error {
        var pid: pid_t?
    }

    enum Holder: Equatable {
        case nobody
        case process(pid_t)
        /// Somebody holds the file, but the process cannot be identified.
        case unknown
    }

    private let descriptor: Int32

    /// A process that checks the lock holds it for a moment itself. So a file counts as taken only if it is found
    /// locked this many times in a row.
    private static let tries = 3
    private static let pause: Int32 = 20

    /// Makes the file if it is missing, and locks it. A file that is not a lock stays untouched.
    ///
    /// - Throws: ``Held``, or ``ConfigurationFailure`` if the file cannot be made.
    init(_ path: String) throws {
        descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0o600)
        guard descriptor >= 0 else {
            let reason = errno == ELOOP ? "it is a symbolic link" : String(cString: strerror(errno))
            throw ConfigurationFailure("\(path) cannot be opened: \(reason)")
        }
        guard Self.isLock(descriptor) else {
            throw ConfigurationFailure(
                "\(path) is not a Dataprism lock file; use another folder, or move the file away")
        }
        for number in 1...Self.tries where flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
            guard number < Self.tries else {
                // This object owns the descriptor already, and will close it.
                throw Held(pid: Self.written(descriptor))
            }
            poll(nil, 0, Self.pause)
        }
        let text = Array("\(getpid())\n".utf8)
        ftruncate(descriptor, 0)
        _ = pwrite(descriptor, text, text.count, 0)
    }

    deinit { close(descriptor) }

    /// Finds out who holds the file. The number in it counts only while the file is locked and only if that process has
    /// the file open. So neither a number that a killed process left behind, nor a new process with that number, is
    /// taken for the holder.
    static func holder(_ path: String) -> Holder {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
        guard descriptor >= 0 else { return .nobody }
        defer { close(descriptor) }
        for number in 1...tries {
            if flock(descriptor, LOCK_SH | LOCK_NB) == 0 { return .nobody }
            if let pid = written(descriptor), hasOpen(pid, descriptor) { return .process(pid) }
            // The file may have been locked just now, before the process id was written.
            if number < tries { poll(nil, 0, pause) }
        }
        return .unknown
    }

    /// Whether this is a regular file that is empty or holds only a process number.
    private static func isLock(_ descriptor: Int32) -> Bool {
        guard let size = LogAccess.size(ofFile: descriptor) else { return false }
        return size <= textBytesMax
            && text(descriptor).utf8.allSatisfy { (0x30...0x39).contains($0) || $0 == 0x0A }
    }

    private static let textBytesMax = 24

    private static func text(_ descriptor: Int32) -> String {
        var buffer = [UInt8](repeating: 0, count: textBytesMax)
        let size = pread(descriptor, &buffer, buffer.count, 0)
        return String(decoding: buffer.prefix(max(size, 0)), as: UTF8.self)
    }

    private static func written(_ descriptor: Int32) -> pid_t? {
        text(descriptor).split(whereSeparator: \.isWhitespace).first.flatMap { pid_t($0) }.flatMap { $0 > 0 ? $0 : nil }
    }

    private static func hasOpen(_ pid: pid_t, _ descriptor: Int32) -> Bool {
        guard let wanted = target("/proc/self/fd/\(descriptor)"), let directory = opendir("/proc/\(pid)/fd") else {
            return false
        }
        defer { closedir(directory) }
        while let entry = readdir(directory) {
            let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name.first != ".", target("/proc/\(pid)/fd/\(name)") == wanted { return true }
        }
        return false
    }

    /// The target of a symbolic link, as the kernel gives it.
    private static func target(_ link: String) -> [UInt8]? {
        var buffer = [CChar](repeating: 0, count: Int(PATH_MAX))
        let size = readlink(link, &buffer, buffer.count)
        return size > 0 ? buffer.prefix(size).map { UInt8(bitPattern: $0) } : nil
    }
}
