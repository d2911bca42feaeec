internal import Actors
internal import Foundation

/// A restored or copied log, Dataprism's store of all records, looks just like its original. A node that started on it
/// unawares would write to the same sinks and snapshot folders as the original's nodes. So the command that makes the
/// new log leaves a small file named `copy` in its directory, which says how the log came about.
///
/// This type reads and writes that file. The first node that starts on the log finds the file, and takes the
/// precautions that its kind needs (see ``LogOpening``).
struct CopyMarker {
    enum Kind: String {
        /// The log takes the place of its original, on which no node runs any more.
        case moved
        /// No node used the original during the copy, but one may do so again.
        case copied
        /// The log was restored from a backup. The original may have taken more records since.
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

    /// Reads the marker of a log. Returns nil if the log has none. An unknown kind, from a later version of Dataprism,
    /// counts as a test restore (`drill`), which harms nothing.
    init?(in directory: String) {
        guard let data = FileManager.default.contents(atPath: "\(directory)/\(Self.name)") else { return nil }
        let words = String(decoding: data, as: UTF8.self).split(whereSeparator: \.isWhitespace).map(String.init)
        (kind, token) = (words.first.flatMap(Kind.init) ?? .drill, words.last ?? "")
    }

    func write(in directory: String) async throws {
        try await SnapshotStore(folder: directory).write(Array("\(kind) \(token)\n".utf8), as: Self.name)
    }
}
