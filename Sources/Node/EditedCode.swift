internal import Dataflow
internal import Foundation
internal import Logging
internal import Plugins

/// Finds Python functions that were edited since the last start, and have kept their version.
struct EditedCode: Sendable {
    /// The keys of these items.
    private(set) var keys: Set<String> = []

    /// Also notes the code that is loaded now, in the data directory.
    init(data: String, _ logger: Logger) {
        let (file, now): (URL, [String: Int]) = (URL(filePath: data + "/python.json"), PluginLibrary.digests)
        guard !now.isEmpty else { return }
        do {
            if let stored: Data = FileManager.default.contents(atPath: file.path) {
                keys = Set(
                    try JSONDecoder().decode([String: Int].self, from: stored).filter { now[$0] ?? $1 != $1 }.keys)
            }
            try JSONEncoder().encode(now).write(to: file, options: .atomic)
        } catch {
            logger.warning(
                "edits of Python functions cannot be noticed", metadata: ["file": "\(file.path)", "error": "\(error)"])
        }
    }

    func warn(_ logger: Logger) {
        guard !keys.isEmpty else { return }
        logger.warning(
            "a function was edited and has kept its version. If its results differ, raise that, or replay its views",
            metadata: ["function": "\(PluginSignature.titles(keys))"])
    }
}
