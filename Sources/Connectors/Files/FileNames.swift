internal import Foundation

/// Derives facts about files from their paths: whether a file is a rotated copy of a log file, and which column values
/// Hive-style folders such as `day=2026-03-01` give to its rows.
enum FileNames {
    static func name(_ path: String) -> Substring { path.split(separator: "/").last ?? "" }

    /// Whether two names may belong to one log, such as `a.log.1` and `a.log.2.gz`.
    static func areRelated(_ first: String, _ second: String) -> Bool {
        let (one, other): (Substring, Substring) = (name(first).prefix { $0 != "." }, name(second).prefix { $0 != "." })
        return !one.isEmpty && !other.isEmpty && (one.hasPrefix(other) || other.hasPrefix(one))
            && values(in: first) == values(in: second)
    }

    /// Whether a rotation would give this name to a copy: `a.log.1`, `a.log.gz` or `a-20260105.log` for `a.log`.
    static func isRotated(_ copy: String, from original: String) -> Bool {
        let (copy, original): (Substring, Substring) = (name(copy), name(original))
        if copy.hasPrefix(original) { return copy.dropFirst(original.count).first.map { ".-_~".contains($0) } ?? false }
        let stem: Substring = original[..<(original.lastIndex(of: ".") ?? original.endIndex)]
        let added: [Character] = Array(copy.dropFirst(stem.count).prefix(2))
        return copy.hasPrefix(stem) && added.count == 2 && ".-_".contains(added[0]) && added[1].isNumber
    }

    /// The values of folders such as `day=2026-03-01`, by their names in lower case. nil is NULL.
    static func values(in path: String) -> [String: String?] {
        var values: [String: String?] = [:]
        for folder in path.split(separator: "/").dropLast() {
            let parts: [String] = folder.split(separator: "=", maxSplits: 1).map {
                String($0).removingPercentEncoding ?? String($0)
            }
            guard parts.count == 2 else { continue }
            values.updateValue(parts[1] == "__HIVE_DEFAULT_PARTITION__" ? nil : parts[1], forKey: parts[0].lowercased())
        }
        return values
    }
}
