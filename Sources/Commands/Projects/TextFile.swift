internal import Foundation

/// Reads a user's text file, such as a project's settings, and turns a failure into a message that names the file.
package enum TextFile {
    /// Returns the file's UTF-8 text, without the byte order mark that some editors put first.
    package static func read(_ path: String) throws(CommandFailure) -> String {
        do { return String(try String(contentsOfFile: path, encoding: .utf8).trimmingPrefix("\u{FEFF}")) } catch {
            throw CommandFailure("\(path): cannot be read: \(error.localizedDescription)")
        }
    }
}
