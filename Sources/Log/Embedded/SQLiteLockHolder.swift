import Glibc

/// Finds the process that holds one of SQLite's locks, so that an error can name it. It reads the kernel's list of
/// locks, which has all processes, not only nodes.
///
/// SQLite locks single bytes of the file `-shm` (sqlite.org/walformat.html#locks): byte 120 for writing, and bytes 124
/// to 127 for reading a state that is still in the write-ahead log.
enum SQLiteLockHolder {
    static func writer(_ path: String) -> pid_t? { holder(path, 120...120) }

    static func reader(_ path: String) -> pid_t? { holder(path, 124...127) }

    private static func holder(_ path: String, _ bytes: ClosedRange<Int>) -> pid_t? {
        var status = stat()
        // If a process opens and closes this file, it loses all locks that it has on it.
        guard stat(path + "-shm", &status) == 0 else { return nil }
        for line in list().split(separator: "\n") {
            // For example: 7: POSIX  ADVISORY  WRITE 4711 fe:01:1234567 120 120. A waiting process has an arrow after
            // the number.
            let fields = line.split(separator: " ")
            guard fields.count == 8, fields[1] == "POSIX", let pid = pid_t(fields[4]), pid > 0,
                fields[5].split(separator: ":").last == "\(status.st_ino)", let first = Int(fields[6]),
                let last = fields[7] == "EOF" ? Int.max : Int(fields[7]), first <= bytes.upperBound,
                last >= bytes.lowerBound
            else { continue }
            return pid
        }
        return nil
    }

    private static func list() -> String {
        let descriptor = open("/proc/locks", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return "" }
        defer { close(descriptor) }
        var text: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 16384)
        while true {
            let size = read(descriptor, &buffer, buffer.count)
            guard size > 0 else { return String(decoding: text, as: UTF8.self) }
            text += buffer.prefix(size)
        }
    }
}
