internal import Foundation

/// The name of a folder for a command's own files. Whoever needs it makes it. It goes with the last reference.
package final class ScratchFolder: Sendable {
    package let path: String

    package init(in parent: String = FileManager.default.temporaryDirectory.path) {
        path = "\(parent)/dataprism-\(String(UInt64.random(in: .min ... .max), radix: 36))"
    }

    deinit {
        guard FileManager.default.fileExists(atPath: path) else { return }
        do {
            try FileManager.default.removeItem(atPath: path)
        } catch {
            complain("warning: \(path) was not deleted: \(error.localizedDescription)")
        }
    }
}
