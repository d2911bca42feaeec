internal import Dataflow
internal import Foundation
internal import Logging
internal import Plugins

/// Views can call a user's Python functions, and each function declares a version. If the user edits a function and
/// forgets to raise its version, the views still hold results of the old code. This type notices that at a node's
/// start, so that the node can warn or rebuild the views. It compares digests of the loaded code with those of the last
/// start, which it keeps in `python.json` in the data directory.
struct EditedCode: Sendable {
    /// The keys of the edited functions.
    private(set) var keys: Set<String> = []
    private let file: URL
    private let logger: Logger

    /// Compares the loaded code with the stored digests. A function counts as edited until ``forget()``, even if this
    /// start fails.
    init(data: String, _ logger: Logger) {
        (file, self.logger) = (URL(filePath: data + "/python.json"), logger)
        var now: [String: Int] = PluginLibrary.digests
        if let stored: Data = FileManager.default.contents(atPath: file.path) {
            do {
                keys = Set(
                    try JSONDecoder().decode([String: Int].self, from: stored).filter { now[$0] ?? $1 != $1 }.keys)
            } catch { report(error) }
        }
        for key in keys { now[key] = 0 }
        store(now)
    }

    /// Notes that the views have the results of the code that is loaded now.
    func forget() { store(PluginLibrary.digests) }

    /// Logs a warning about the edited functions, and forgets them. The operator decides whether to rebuild the views.
    func warn() {
        guard !keys.isEmpty else { return }
        logger.warning(
            "a function was edited and has kept its version. If its results differ, raise its version, or replay the views that call it",
            metadata: ["function": "\(PluginSignature.titles(keys))"])
        forget()
    }

    private func store(_ digests: [String: Int]) {
        guard !digests.isEmpty else { return }
        do { try JSONEncoder().encode(digests).write(to: file, options: .atomic) } catch { report(error) }
    }

    private func report(_ error: any Error) {
        logger.warning(
            "edits of Python functions cannot be noticed", metadata: ["file": "\(file.path)", "error": "\(error)"])
    }
}
