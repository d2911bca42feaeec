internal import Foundation

/// Reads a profile from `~/.aws/credentials` and `~/.aws/config`, so that a node finds its key, region and endpoint
/// where AWS's own tools do.
struct AWSProfile: Sendable {
    let name: String
    /// Whether an environment variable names the profile or its file. If not, the profile is used only when nothing
    /// else is named.
    let isNamed: Bool
    private let credentials: String?
    private let config: String?

    init(_ variables: [String: String]) {
        name = variables["AWS_PROFILE"] ?? "default"
        isNamed = ["AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"].contains { variables[$0] != nil }
        credentials = variables["AWS_SHARED_CREDENTIALS_FILE"] ?? variables["HOME"].map { $0 + "/.aws/credentials" }
        config = variables["AWS_CONFIG_FILE"] ?? variables["HOME"].map { $0 + "/.aws/config" }
    }

    /// The profile's name as messages show it.
    var description: String {
        "profile \"\(name)\" in " + [credentials, config].compactMap { $0 }.joined(separator: " or ")
    }

    /// Returns the profile's settings as the files have them now. The result is empty if the files lack the profile.
    func read() -> [String: String] {
        let sections = name == "default" ? [name, "profile default"] : ["profile \(name)"]
        return Self.settings(of: sections, in: config).merging(Self.settings(of: [name], in: credentials)) { $1 }
    }

    private static func settings(of sections: [String], in path: String?) -> [String: String] {
        let text = String(decoding: path.flatMap(FileManager.default.contents) ?? Data(), as: UTF8.self)
        var (settings, isInside, isNested): ([String: String], Bool, Bool) = ([:], false, false)
        for line in text.split(whereSeparator: \.isNewline) {
            let plain = line.trimmingCharacters(in: .whitespaces)
            if plain.hasPrefix("[") {
                let words = plain.dropFirst().prefix { $0 != "]" }.split(whereSeparator: \.isWhitespace)
                (isInside, isNested) = (sections.contains(words.joined(separator: " ")), false)
            } else if isInside, !plain.hasPrefix("#"), !plain.hasPrefix(";"), let equals = plain.firstIndex(of: "=") {
                // Indented lines below a name without a value belong to that name.
                if isNested, line.first?.isWhitespace == true { continue }
                let value = plain[equals...].dropFirst().trimmingCharacters(in: .whitespaces)
                isNested = value.isEmpty
                settings[plain[..<equals].trimmingCharacters(in: .whitespaces).lowercased()] = isNested ? nil : value
            }
        }
        return settings
    }
}
