internal import Actors
internal import Foundation

/// The file `copy`, which marks a log as a restore or a copy of another log. The first node that starts on that log
/// finds the marker and acts on it (see ``LogOpening``).
struct CopyMarker {
    enum Kind: String {
        /// The log takes the place of its original, on which no node runs any more.
        case moved
        /// No node used the original during the copy, but one may do so again.
        case copied
        /// The original may have gone on since.
        case restored
        /// The log was restored only to test a backup.
        case drill
        /// The log was bootstrapped from a snapshot alone.
        case founded
    }

    private static let name = "copy"

    let kind: Kind
    /// A random text that tells this marker from all others.
    let token: String

    init(_ kind: Kind) { (self.kind, token) = (kind, String(UInt64.random(in: .min ... .max), radix: 36)) }

    /// Reads the marker of a log. Returns nil if the log has none. An unknown kind, from a later release, counts as a
    /// test restore (`drill`), which harms nothing.
    init?(in directory: String) {
        guard let data = FileManager.default.contents(atPath: "\(directory)/\(Self.name)") else { return nil }
        let words = String(decoding: data, as: UTF8.self).split(whereSeparator: \.isWhitespace).map(String.init)
        (kind, token) = (words.first.flatMap(Kind.init) ?? .drill, words.last ?? "")
    }

    func write(in directory: String) async throws {
        try await SnapshotStore(folder: directory).write(Array("\(kind) \(token)\n".utf8), as: Self.name)
    }
}
