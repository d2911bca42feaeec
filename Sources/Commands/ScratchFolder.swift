internal import Foundation

/// The path of a temporary folder for a command's own files. The caller creates the folder when it needs it. The folder
/// is deleted when this object is deallocated.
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
