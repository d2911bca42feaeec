internal import Foundation

/// Looks up file systems in `/proc/self/mounts`, so that a node can warn if its log would not survive a restart of the
/// machine.
enum Mounts {
    /// Whether a folder, which need not exist yet, is on a file system that keeps its files only in memory.
    static func isInMemory(_ folder: String) -> Bool {
        var place = URL(fileURLWithPath: folder).standardizedFileURL
        while place.path != "/", !FileManager.default.fileExists(atPath: place.path) { place.deleteLastPathComponent() }
        let path: String = place.resolvingSymlinksInPath().path + "/"
        let table = String(decoding: FileManager.default.contents(atPath: "/proc/self/mounts") ?? Data(), as: UTF8.self)
        var nearest: (length: Int, kind: Substring) = (0, "")
        for line in table.split(separator: "\n") {
            let fields: [Substring] = line.split(separator: " ")
            guard fields.count > 2 else { continue }
            let point: String = fields[1] == "/" ? "/" : fields[1].replacing("\\040", with: " ") + "/"
            // A later mount hides an earlier one in the same place.
            if path.hasPrefix(point), point.count >= nearest.length { nearest = (point.count, fields[2]) }
        }
        return ["tmpfs", "ramfs"].contains(nearest.kind)
    }
}
