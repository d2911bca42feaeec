internal import Glibc

/// Paths with `*` or `?`.
enum FilePattern {
    static func isWild(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "*") || byte == UInt8(ascii: "?") }

    static func isPattern(_ path: String) -> Bool { path.utf8.contains(where: isWild) }

    /// The files that a path stands for, sorted: the path itself, or those that match. A part `**` stands for any number
    /// of folders.
    static func files(matching path: String) -> [String] {
        isPattern(path) ? Set(expanded(path)).sorted() : [path]
    }

    private static func expanded(_ pattern: String) -> [String] {
        let parts: [Substring] = pattern.split(separator: "/", omittingEmptySubsequences: false)
        guard let deep: Int = parts.firstIndex(of: "**") else { return matches(pattern) }
        let rest: String = deep + 1 < parts.count ? parts[(deep + 1)...].joined(separator: "/") : "*"
        var folders: [String] = deep == 0 ? [""] : matches(parts[..<deep].joined(separator: "/") + "/")
        var found: [String] = []
        while let folder: String = folders.popLast() {
            let plain: String = folder.map { "*?[\\".contains($0) ? "\\\($0)" : "\($0)" }.joined()
            found += expanded(plain + rest)
            // Spark keeps drafts in `_temporary`, and a link may lead in a circle.
            folders += matches(plain + "[!_]*/").filter { inner in
                var status: stat = stat()
                return lstat(String(inner.dropLast()), &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
            }
        }
        return found
    }

    private static func matches(_ pattern: String) -> [String] {
        var found = glob_t()
        defer { globfree(&found) }
        guard glob(pattern, GLOB_NOSORT, nil, &found) == 0, let names = found.gl_pathv else { return [] }
        return (0..<Int(found.gl_pathc)).compactMap { names[$0].map { String(cString: $0) } }
    }
}
