internal import CEdit
internal import Coordination
internal import Foundation

/// Reads the lines of the SQL console: from a person, with editing and history (libedit), or from a pipe.
final class LineEditor {
    let isInteractive = isatty(STDIN_FILENO) == 1
    /// Whether Ctrl-C ended the last line. The line is then empty.
    private(set) var isInterrupted = false
    private let history: StatementHistory?

    /// Loads the statements of earlier sessions, if there is a place to keep them.
    init() {
        let path = StatementHistory.path(ProcessInfo.processInfo.environment)
        history = isInteractive ? path.flatMap { StatementHistory(path: $0) } : nil
        guard isInteractive else { return }
        edit_begin(Int32(StatementHistory.statementsMax))
        for statement in history?.load() ?? [] { edit_remember(statement) }
    }

    /// The next line with its newline; nil at the end of input.
    func line(isContinued: Bool) -> String? {
        guard isInteractive else { return readLine(strippingNewline: false) }
        var interrupted: Int32 = 0
        let text = edit_line(isContinued ? "        -> " : "dataprism=> ", &interrupted)
        isInterrupted = interrupted != 0
        if isInterrupted { return "" }
        return text.map { String(cString: $0) }
    }

    /// How often it checks for Ctrl-C while a statement runs.
    private static let interruptPoll = Duration.milliseconds(50)

    /// How often Ctrl-C was typed while no line was being read.
    static var interruptCount: Int { Int(edit_interrupt_count()) }

    /// Waits until Ctrl-C is typed, the time is over or the task is cancelled. Returns whether Ctrl-C was typed.
    @discardableResult
    static func interrupted(since before: Int = interruptCount, within time: Duration? = nil) async -> Bool {
        let end = time.map { ContinuousClock.now + $0 }
        while interruptCount == before {
            let left = end.map { $0 - ContinuousClock.now } ?? interruptPoll
            guard left > .zero else { return false }
            do { try await Task.sleep(for: min(left, interruptPoll)) } catch { return false }
        }
        return true
    }

    /// Adds a statement, as one line, to the history of this session and of later ones.
    func remember(_ line: String) {
        let entry = line.trimmingCharacters(in: .whitespacesAndNewlines)
        guard isInteractive, !entry.isEmpty else { return }
        edit_remember(entry)
        // No secret is written to a file.
        if !entry.mayHoldSecret, !entry.lowercased().contains("password") { history?.append(entry) }
    }
}
