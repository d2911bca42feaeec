internal import Foundation
internal import Glibc

/// The SQL console's history of statements. They are kept in the user's state directory, one per line, in a file that
/// only its owner can read.
///
/// Several sessions may append at once. Line ends inside a statement are written as `\n`, and backslashes are doubled.
struct StatementHistory {
    private let path: String

    /// How many statements are kept. The file is cut to them when a session begins.
    static let statementsMax = 1000
    /// The largest history that is read. A larger file cannot have been written by the console.
    private static let bytesMax = 16 << 20

    /// Makes the file if it is missing. nil if it cannot be written.
    init?(path: String) {
        self.path = path
        let folder = URL(filePath: path).deletingLastPathComponent().path
        do {
            try FileManager.default.createDirectory(
                atPath: folder, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        } catch {
            return nil
        }
        guard let descriptor = open() else { return nil }
        close(descriptor)
    }

    /// The file in the user's state directory.
    static func path(_ environment: [String: String]) -> String? {
        if let state = environment["XDG_STATE_HOME"], state.hasPrefix("/") { return state + "/dataprism/history" }
        guard let home = environment["HOME"], home.hasPrefix("/") else { return nil }
        return home + "/.local/state/dataprism/history"
    }

    private func open() -> Int32? {
        let descriptor = Glibc.open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else { return nil }
        guard fchmod(descriptor, 0o600) == 0 else {
            close(descriptor)
            return nil
        }
        return descriptor
    }

    /// The statements, oldest first. If there are too many, it also shortens the file.
    func load() -> [String] {
        let lines: [Substring]
        do {
            let content = try Data(contentsOf: URL(filePath: path))
            guard content.count <= Self.bytesMax else { return [] }
            lines = String(decoding: content, as: UTF8.self).split(separator: "\n")
            guard lines.count > Self.statementsMax else { return lines.map(Self.decode) }
            let kept = lines.suffix(Self.statementsMax).joined(separator: "\n") + "\n"
            try Data(kept.utf8).write(to: URL(filePath: path + ".new"))
            guard chmod(path + ".new", 0o600) == 0, rename(path + ".new", path) == 0 else { return [] }
        } catch {
            // The console works without a history, too.
            return []
        }
        return lines.suffix(Self.statementsMax).map(Self.decode)
    }

    /// Writes each statement at once, so that a killed session loses none.
    func append(_ statement: String) {
        guard let descriptor = open() else { return }
        defer { close(descriptor) }
        let line = Array((Self.encode(statement) + "\n").utf8)
        _ = write(descriptor, line, line.count)
    }

    private static func encode(_ statement: String) -> String {
        statement.replacingScalars { scalar in
            switch scalar {
            case "\\": "\\\\"
            case "\n": "\\n"
            case "\r": ""
            default: nil
            }
        }
    }

    private static func decode(_ line: Substring) -> String {
        var text = String.UnicodeScalarView()
        var rest = line.unicodeScalars
        while let scalar = rest.popFirst() {
            guard scalar == "\\", let next = rest.popFirst() else {
                text.append(scalar)
                continue
            }
            text.append(next == "n" ? "\n" : next)
        }
        return String(text)
    }
}
