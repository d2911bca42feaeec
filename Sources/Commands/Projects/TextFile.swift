internal import Foundation

package enum TextFile {
    /// Its UTF-8, without the mark that some editors put first.
    package static func read(_ path: String) throws(CommandFailure) -> String {
        do { return String(try String(contentsOfFile: path, encoding: .utf8).trimmingPrefix("\u{FEFF}")) } catch {
            throw CommandFailure("\(path): cannot be read: \(error.localizedDescription)")
        }
    }
}
