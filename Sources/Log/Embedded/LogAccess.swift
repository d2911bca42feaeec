import Glibc

/// The embedded log's directory holds all of the users' records, so other accounts on the machine must not read it.
/// When the log is opened, this gives its files the mode 0600 and its folder 0700, even if they existed before. It also
/// words a warning for a folder that stays open, and has two small helpers that list a folder and measure a file.
package enum LogAccess {
    private static let database = "log.sqlite"
    /// Other files beside the database. The last two belong to a node, which may keep its data in the same folder.
    private static let others = ["notify", "locks", "reserve", "writer.pid", "lock", "id"]
    private static let forOthers = mode_t(0o077)

    /// Creates the database's file if it is missing, and removes other users' rights. Call it before SQLite opens the
    /// file, because SQLite gives its other files the same mode.
    ///
    /// A folder that holds more than the log belongs to somebody else and keeps its mode. ``problem(_:)`` reports it.
    /// Modes that cannot be changed stay.
    static func restrict(_ directory: String) {
        // This must not open the file. If a process closes a file, all locks that SQLite has on it in this process are
        // lost.
        mknod("\(directory)/\(database)", S_IFREG | 0o600, 0)
        let names = names(directory)
        let own = names.filter { $0.hasPrefix(database) || others.contains($0) }
        for name in own { restrict("\(directory)/\(name)", S_IFREG, 0o600) }
        if own.count == names.count { restrict(directory, S_IFDIR, 0o700) }
    }

    /// Returns a warning, with the remedy, if other users may enter the folder. Otherwise it returns nil.
    package static func problem(_ directory: String) -> String? {
        var status = stat()
        guard stat(directory, &status) == 0, status.st_mode & forOthers != 0 else { return nil }
        return
            "other users can enter the log's folder \(directory), which also holds other files; run chmod 700 on it, or keep the log in a folder of its own"
    }

    /// The size of an open file. nil if it is not a regular file.
    ///
    /// This is here because other modules import Foundation or Dispatch. There, the build decides which module owns the
    /// system's `stat`.
    package static func size(ofFile descriptor: Int32) -> Int? {
        var status = stat()
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else { return nil }
        return Int(status.st_size)
    }

    private static func restrict(_ path: String, _ kind: mode_t, _ mode: mode_t) {
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & S_IFMT == kind, status.st_mode & forOthers != 0 else { return }
        chmod(path, mode)
    }

    static func names(_ directory: String) -> [String] { readableNames(directory) ?? [] }

    static func readableNames(_ directory: String) -> [String]? {
        guard let stream = opendir(directory) else { return nil }
        defer { closedir(stream) }
        var names: [String] = []
        while let entry = readdir(stream) {
            let name = withUnsafeBytes(of: entry.pointee.d_name) { bytes in
                String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return names
    }
}
