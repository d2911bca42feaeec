internal import Foundation

/// Collects the lines that a user types into the SQL console, until they form a complete statement. A semicolon inside
/// quotes or a comment does not end a statement, so this type tracks where those begin and end. It also splits off
/// backslash commands such as `\watch`.
struct StatementText {
    private enum LexerState: Equatable {
        case plain, lineComment
        case blockComment(depth: Int)
        /// Inside '…' or "…". If `escapes`, a backslash escapes the next character (E'…').
        case quoted(Character, escapes: Bool)
        /// Inside $tag$…$tag$. The value is the tag with its dollars.
        case dollar(String)
    }

    private(set) var text = ""
    /// The same as ``text``, but on one line: without comments, and with blanks instead of line ends outside quotes.
    private(set) var line = ""
    private var place = LexerState.plain
    private var endsWithSemicolon = false
    /// A backslash outside quotes, with the rest of its line.
    private var command: String?

    /// Whether there is nothing but blanks and comments so far.
    var isEmpty: Bool { line.allSatisfy(\.isWhitespace) }

    /// Whether there are only blanks, not even the beginning of a comment.
    var isBlank: Bool { place == .plain && text.allSatisfy(\.isWhitespace) }

    /// Whether the last character outside quotes and comments is a semicolon.
    var isComplete: Bool { place == .plain && endsWithSemicolon }

    /// Adds a line, with its line end.
    mutating func add(_ added: String) {
        text += added
        var rest = Array(added)[...]
        // A line comment ends with the line, even if the line end was not typed.
        while let character = rest.first {
            if place == .plain, character == "\\" {
                command = String(rest).trimmingCharacters(in: .whitespacesAndNewlines)
                text = String(text.dropLast(rest.count)) + "\n"
                break
            }
            take(character, &rest)
        }
        if place == .lineComment, !added.hasSuffix("\n") { place = .plain }
    }

    /// Takes the console command, such as `\watch`, from the end of the last line.
    mutating func takeCommand() -> String? {
        defer { command = nil }
        return command
    }

    private mutating func take(_ character: Character, _ rest: inout ArraySlice<Character>) {
        switch place {
        case .plain: takePlain(character, &rest)
        case .lineComment:
            rest.removeFirst()
            if character.isNewline {
                place = .plain
                line += " "
            }
        case .blockComment(let depth):
            if rest.starts(with: "/*") {
                rest.removeFirst(2)
                place = .blockComment(depth: depth + 1)
            } else if rest.starts(with: "*/") {
                rest.removeFirst(2)
                place = depth > 1 ? .blockComment(depth: depth - 1) : .plain
                if place == .plain { line += " " }
            } else {
                rest.removeFirst()
            }
        case .quoted(let quote, let escapes):
            line.append(rest.removeFirst())
            if escapes, character == "\\", let next = rest.popFirst() {
                line.append(next)
            } else if character == quote {
                if rest.first == quote {
                    line.append(rest.removeFirst())
                } else {
                    place = .plain
                }
            }
        case .dollar(let tag):
            if rest.starts(with: tag) {
                rest.removeFirst(tag.count)
                line += tag
                place = .plain
            } else {
                line.append(rest.removeFirst())
            }
        }
    }

    private mutating func takePlain(_ character: Character, _ rest: inout ArraySlice<Character>) {
        if rest.starts(with: "--") {
            place = .lineComment
            return
        }
        if rest.starts(with: "/*") {
            rest.removeFirst(2)
            place = .blockComment(depth: 1)
            return
        }
        if character == "$", let tag = Self.dollarTag(rest) {
            rest.removeFirst(tag.count)
            line += tag
            endsWithSemicolon = false
            place = .dollar(tag)
            return
        }
        rest.removeFirst()
        if character == "'" || character == "\"" {
            let escapes =
                character == "'" && (line.last == "e" || line.last == "E") && Self.isWordStart(line.dropLast())
            place = .quoted(character, escapes: escapes)
        }
        if !character.isWhitespace { endsWithSemicolon = character == ";" }
        line.append(character.isNewline ? " " : character)
    }

    /// The `$tag$` at the front, if there is one.
    private static func dollarTag(_ rest: ArraySlice<Character>) -> String? {
        let name = rest.dropFirst().prefix { $0.isLetter || $0.isNumber || $0 == "_" }
        guard name.first?.isNumber != true, rest.dropFirst(1 + name.count).first == "$" else { return nil }
        return "$" + String(name) + "$"
    }

    private static func isWordStart(_ before: Substring) -> Bool {
        guard let last = before.last else { return true }
        return !(last.isLetter || last.isNumber || last == "_")
    }
}
