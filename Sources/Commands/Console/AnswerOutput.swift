internal import Foundation
internal import Glibc

/// Writes the answers of `dataprism sql`: to standard output, to a pager if they are longer than the screen, or to the
/// file that `\o` has named.
final class AnswerOutput {
    /// Whether a pager may be used, because a person is at the terminal.
    var hasPager: Bool
    private var file: UnsafeMutablePointer<FILE>?

    init(hasPager: Bool) { self.hasPager = hasPager && isatty(STDOUT_FILENO) == 1 }

    deinit { if let file { fclose(file) } }

    /// The width that lines are made for. There is no limit if the answers do not go to a terminal.
    var columns: Int { file == nil && isatty(STDOUT_FILENO) == 1 ? Screen.current.columns : .max }

    /// Sends answers to a new file, or back to standard output if `path` is nil.
    func redirect(to path: String?) throws(CommandFailure) {
        var opened: UnsafeMutablePointer<FILE>?
        if let path {
            opened = fopen(path, "we")
            guard opened != nil else {
                throw CommandFailure("\(path): cannot be written: \(String(cString: strerror(errno)).lowercased())")
            }
        }
        if let file { fclose(file) }
        file = opened
    }

    func show(_ lines: [String]) throws(CommandFailure) {
        if let file {
            try Self.write(lines, to: file, "the file of \\o")
            return
        }
        if hasPager, lines.count >= Screen.current.rows, Self.page(lines) { return }
        for line in lines { print(line) }
    }

    private static func write(_ lines: [String], to file: UnsafeMutablePointer<FILE>, _ name: String)
        throws(CommandFailure)
    {
        for line in lines { fputs(line + "\n", file) }
        guard fflush(file) == 0, ferror(file) == 0 else {
            clearerr(file)
            throw CommandFailure("\(name) cannot be written: \(String(cString: strerror(errno)).lowercased())")
        }
    }

    /// Shows the lines with `$PAGER`, or else with `less`. An empty `PAGER` means no pager. Returns false if there is
    /// none.
    private static func page(_ lines: [String]) -> Bool {
        let environment = ProcessInfo.processInfo.environment
        let command = environment["PAGER"] ?? "command -v less >/dev/null && exec less || exec cat"
        guard !command.trimmingCharacters(in: .whitespaces).isEmpty else { return false }
        // less ends by itself if everything fits, and leaves the rows on the screen. Long lines scroll sideways.
        setenv("LESS", "FRSX", 0)
        // SIGPIPE is ignored, because a user who leaves the pager early has simply seen enough.
        let before = signal(SIGPIPE, SIG_IGN)
        defer { signal(SIGPIPE, before) }
        fflush(nil)
        guard let pager = popen(command, "w") else { return false }
        for line in lines where ferror(pager) == 0 { fputs(TableText.shown(line) + "\n", pager) }
        pclose(pager)
        return true
    }
}
