internal import Foundation

// The functions through which commands print. Names, rows and errors may come from other people, so these functions
// keep control characters from acting on a terminal, and keep passwords in URLs out of error messages.

/// Prints text that may come from others. On a terminal, its control characters have no effect
/// (``TableText/shown(_:)``). A file gets the text unchanged. In this module it replaces Swift's own function. Use
/// `Swift.print` only for pictures with their own escape sequences.
package func print(_ text: some StringProtocol, terminator: String = "\n") {
    Swift.print(isTerminal ? TableText.shown(text) : String(text), terminator: terminator)
}

/// Prints a JSON document on a line of its own.
package func print(json: JSON) { print(json.text) }

private let isTerminal = isatty(STDOUT_FILENO) == 1

/// Writes a line to standard error, made safe for a terminal. Passwords in URLs are hidden, because people copy errors
/// into reports.
package func complain(_ text: some StringProtocol) {
    writeError(TableText.shown(URLPassword.hidden(String(text))) + "\n")
}

/// Writes to standard error, and ignores failures. Foundation's way would end the process if the disk is full or the
/// pipe is closed.
package func writeError(_ text: String) {
    var rest: ArraySlice<UInt8> = Array(text.utf8)[...]
    while !rest.isEmpty {
        let count: Int = rest.withUnsafeBytes { write(STDERR_FILENO, $0.baseAddress, $0.count) }
        guard count > 0 || errno == EINTR else { return }
        rest = rest.dropFirst(max(count, 0))
    }
}

/// Hides passwords in URLs, which must not appear in messages.
package enum URLPassword {
    /// The text with `***` instead of what is between a URL's `//` and its `@`.
    package static func hidden(_ text: String) -> String {
        let bytes = Array(text.utf8)
        var shown: [UInt8] = []
        var copied = 0
        var position = 0
        while position + 3 <= bytes.count {
            guard bytes[position...].starts(with: "://".utf8) else {
                position += 1
                continue
            }
            // The hidden part goes up to the last @, because a password that is not encoded may hold an @ or a slash.
            let start = position + 3
            let end = bytes[start...].firstIndex { $0 <= 0x20 || $0 == UInt8(ascii: "\"") } ?? bytes.count
            if let at = bytes[start..<end].lastIndex(of: UInt8(ascii: "@")) {
                shown += bytes[copied..<start] + Array("***".utf8)
                copied = at
            }
            position = end
        }
        return copied == 0 ? text : String(decoding: shown + bytes[copied...], as: UTF8.self)
    }
}

extension StringProtocol {
    /// Replaces some of the text's scalars. It does not work by characters, because Swift takes a quote and a combining
    /// mark for one character.
    package func replacingScalars(_ other: (Unicode.Scalar) -> String?) -> String {
        var result = String.UnicodeScalarView()
        for scalar in unicodeScalars {
            if let text = other(scalar) {
                result.append(contentsOf: text.unicodeScalars)
            } else {
                result.append(scalar)
            }
        }
        return String(result)
    }
}
