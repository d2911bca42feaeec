internal import Glibc

/// Expands the option `path` of a file source, which may have the wildcards `*`, `?` and `**`, into the matching files.
enum FilePattern {
    static func isWild(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "*") || byte == UInt8(ascii: "?") }

    static func isPattern(_ path: String) -> Bool { path.utf8.contains(where: isWild) }

    /// The files that a path stands for, sorted: the path itself, or those that match. A part `**` stands for any
    /// number of folders.
    static func files(matching path: String) -> [String] {
        isPattern(path) ? Set(expanded(path) { matches($0, isStrict: false) ?? [] }).sorted() : [path]
    }

    /// Returns the reason why the list of matching files may be incomplete, or nil if all folders can be read.
    static func obstacle(to path: String) -> String? {
        var obstacle: String?
        let found: [String] = expanded(path) { pattern in
            let found: [String]? = matches(pattern, isStrict: true)
            if found == nil { obstacle = "a folder of \"\(pattern)\" cannot be listed" }
            return found ?? []
        }
        return obstacle
            ?? found.first { access($0, F_OK) != 0 && errno != ENOENT }.map { "\"\($0)\" cannot be reached" }
    }

    private static func expanded(_ pattern: String, _ matches: (String) -> [String]) -> [String] {
        let parts: [Substring] = pattern.split(separator: "/", omittingEmptySubsequences: false)
        guard let deep: Int = parts.firstIndex(of: "**") else { return matches(pattern) }
        let rest: String = deep + 1 < parts.count ? parts[(deep + 1)...].joined(separator: "/") : "*"
        var folders: [String] = deep == 0 ? [""] : matches(parts[..<deep].joined(separator: "/") + "/")
        var found: [String] = []
        while let folder: String = folders.popLast() {
            let plain: String = folder.map { "*?[\\".contains($0) ? "\\\($0)" : "\($0)" }.joined()
            found += expanded(plain + rest, matches)
            // Spark keeps drafts in `_temporary`, and a link may lead in a circle.
            folders += matches(plain + "[!_]*/").filter { inner in
                var status: stat = stat()
                return lstat(String(inner.dropLast()), &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
            }
        }
        return found
    }

    /// Calls `glob`. With `isStrict`, it returns nil if a folder cannot be read.
    private static func matches(_ pattern: String, isStrict: Bool) -> [String]? {
        var found = glob_t()
        defer { globfree(&found) }
        let stops: @convention(c) (UnsafePointer<CChar>?, Int32) -> Int32 = { $1 == ENOENT || $1 == ENOTDIR ? 0 : 1 }
        let status: Int32 = glob(pattern, GLOB_NOSORT, isStrict ? stops : nil, &found)
        guard status == 0, let names = found.gl_pathv else { return status == GLOB_ABORTED ? nil : [] }
        return (0..<Int(found.gl_pathc)).compactMap { names[$0].map { String(cString: $0) } }
    }
}
