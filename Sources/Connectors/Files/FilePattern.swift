internal import Glibc

/// Paths with `*` or `?`.
enum FilePattern {
    static func isWild(_ byte: UInt8) -> Bool { byte == UInt8(ascii: "*") || byte == UInt8(ascii: "?") }

    static func isPattern(_ path: String) -> Bool { path.utf8.contains(where: isWild) }

    /// The files that a path stands for, sorted: the path itself, or the matching files if its last part has `*` or
    /// `?`.
    static func files(matching path: String) -> [String] {
        guard isPattern(path) else { return [path] }
        var found = glob_t()
        defer { globfree(&found) }
        guard glob(path, 0, nil, &found) == 0, let names = found.gl_pathv else { return [] }
        return (0..<Int(found.gl_pathc)).compactMap { names[$0].map { String(cString: $0) } }.sorted()
    }
}
