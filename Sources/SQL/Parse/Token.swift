// Dataprism's own tokeniser for SQL. PostgreSQL's parser reads whole standard statements, but Dataprism must also split
// a text into statements, parse the statements that it adds, and find positions for editing stored SQL. This file has
// the `Token`, the `Lexer` that makes tokens, and helpers that split lists of tokens at brackets and commas.

/// One token of SQL text: its kind, and its byte range in the text.
struct Token {
    enum Kind {
        /// An identifier or keyword without quotes.
        case word
        case quotedIdentifier
        /// A string constant of any form, including dollar quotes.
        case string
        case number
        /// A single character. Operators of several characters are not combined.
        case symbol(UInt8)
    }

    var kind: Kind
    /// The token's bytes in the text.
    var range: Range<Int>

    /// Words that are names only in quotes.
    static let reserved = Set(
        """
        all analyse analyze and any array as asc asymmetric authorization binary both case cast check collate collation \
        column concurrently constraint create cross current_catalog current_date current_role current_schema \
        current_time current_timestamp current_user default deferrable desc distinct do else end except false fetch for \
        foreign freeze from full grant group having ilike in initially inner intersect into is isnull join lateral \
        leading left like limit localtime localtimestamp natural not notnull null offset on only or order outer \
        overlaps placing primary references returning right select session_user similar some symmetric table \
        tablesample then to trailing true union unique user using variadic verbose when where window with
        """.split(separator: " ").map(String.init))

    /// Whether the token is this word, in any case.
    func isWord(_ word: String, in text: [UInt8]) -> Bool {
        guard case .word = kind, range.count == word.utf8.count else { return false }
        return zip(text[range], word.utf8).allSatisfy { ($0 >= 0x41 && $0 <= 0x5A ? $0 | 0x20 : $0) == $1 }
    }

    var isString: Bool {
        if case .string = kind { return true }
        return false
    }

    func isSymbol(_ character: Unicode.Scalar) -> Bool {
        if case .symbol(let byte) = kind { return UInt32(byte) == character.value }
        return false
    }

    /// The name of an identifier token, in lower case unless it is quoted, as in PostgreSQL. nil for other tokens.
    func identifier(in text: [UInt8]) -> String? {
        switch kind {
        case .word:
            String(decoding: text[range].map { $0 >= 0x41 && $0 <= 0x5A ? $0 | 0x20 : $0 }, as: UTF8.self)
        case .quotedIdentifier:
            {
                var name: [UInt8] = []
                var index = range.lowerBound + 1
                while index < range.upperBound - 1 {
                    name.append(text[index])
                    index += text[index] == UInt8(ascii: "\"") ? 2 : 1
                }
                return String(decoding: name, as: UTF8.self)
            }()
        case .string, .number, .symbol: nil
        }
    }
}

/// Splits SQL text into tokens as PostgreSQL's scanner does. It never fails. A token without an end reaches to the end
/// of the text, and the parser reports the error.
struct Lexer {
    private let text: [UInt8]
    private var position = 0
    /// Where an unfinished comment begins.
    private var openComment: Int?

    init(_ text: [UInt8]) { self.text = text }

    static func tokens(_ text: [UInt8]) -> [Token] {
        var lexer = Lexer(text)
        var tokens: [Token] = []
        while let token = lexer.next() { tokens.append(token) }
        // The parser must see an unfinished comment, so that it can report it.
        if let open = lexer.openComment {
            tokens.append(Token(kind: .symbol(UInt8(ascii: "/")), range: open..<text.count))
        }
        return tokens
    }

    /// Splits the text at the semicolons that end statements.
    static func statements(_ text: [UInt8]) -> [(range: Range<Int>, tokens: [Token])] {
        var statements: [(range: Range<Int>, tokens: [Token])] = []
        var current: [Token] = []
        func finish() {
            guard let first = current.first, let last = current.last else { return }
            let start = first.range.lowerBound
            let moved = current.map {
                Token(kind: $0.kind, range: $0.range.lowerBound - start..<$0.range.upperBound - start)
            }
            statements.append((start..<last.range.upperBound, moved))
            current = []
        }
        // Between `BEGIN ATOMIC` and its `END`, semicolons belong to the body of a function.
        var open: Int = 0
        for token in tokens(text) {
            if open > 0 {
                open += token.isWord("case", in: text) ? 1 : token.isWord("end", in: text) ? -1 : 0
            } else if token.isWord("atomic", in: text), current.last?.isWord("begin", in: text) == true,
                current.first?.isWord("create", in: text) == true
            {
                open = 1
            }
            if token.isSymbol(";"), open == 0 {
                finish()
            } else {
                current.append(token)
            }
        }
        finish()
        return statements
    }

    private func byte(_ ahead: Int = 0) -> UInt8 {
        position + ahead < text.count ? text[position + ahead] : 0
    }

    private mutating func next() -> Token? {
        skipBlanks()
        guard position < text.count else { return nil }
        let start = position
        let first = byte()
        let kind: Token.Kind
        switch first {
        case UInt8(ascii: "'"):
            quoted(by: first, escapes: false)
            kind = .string
        case UInt8(ascii: "\""):
            quoted(by: first, escapes: false)
            kind = .quotedIdentifier
        case UInt8(ascii: "$"):
            if dollarQuoted() {
                kind = .string
            } else {
                position += 1
                kind = .symbol(first)
            }
        case _ where Self.isDigit(first), UInt8(ascii: ".") where Self.isDigit(byte(1)):
            number()
            kind = .number
        case _ where Self.isWordStart(first):
            kind = word()
        default:
            position += 1
            kind = .symbol(first)
        }
        return Token(kind: kind, range: start..<position)
    }

    private mutating func skipBlanks() {
        while position < text.count {
            let first = byte()
            if first == 0x20 || first >= 0x09 && first <= 0x0D {
                position += 1
            } else if first == UInt8(ascii: "-"), byte(1) == UInt8(ascii: "-") {
                while position < text.count, byte() != 0x0A, byte() != 0x0D { position += 1 }
            } else if first == UInt8(ascii: "/"), byte(1) == UInt8(ascii: "*") {
                skipComment()
            } else {
                return
            }
        }
    }

    /// Comments can be nested.
    private mutating func skipComment() {
        let start = position
        var depth = 0
        defer { if depth > 0 { openComment = start } }
        while position < text.count {
            if byte() == UInt8(ascii: "/"), byte(1) == UInt8(ascii: "*") {
                depth += 1
                position += 2
            } else if byte() == UInt8(ascii: "*"), byte(1) == UInt8(ascii: "/") {
                depth -= 1
                position += 2
                if depth == 0 { return }
            } else {
                position += 1
            }
        }
    }

    private mutating func quoted(by quote: UInt8, escapes: Bool) {
        position += 1
        while position < text.count {
            if escapes, byte() == UInt8(ascii: "\\") {
                position = min(position + 2, text.count)
            } else if byte() == quote {
                position += 1
                if byte() != quote || position >= text.count { return }
                position += 1
            } else {
                position += 1
            }
        }
    }

    /// Reads `$tag$ … $tag$`. Returns false and reads nothing if there is no such quote here.
    private mutating func dollarQuoted() -> Bool {
        var end = position + 1
        while end < text.count, Self.isWordStart(text[end]) || end > position + 1 && Self.isDigit(text[end]) {
            end += 1
        }
        guard end < text.count, text[end] == UInt8(ascii: "$") else { return false }
        let tag = text[position...end]
        var search = end + 1
        while search + tag.count <= text.count {
            if text[search] == UInt8(ascii: "$"), text[search..<search + tag.count].elementsEqual(tag) {
                position = search + tag.count
                return true
            }
            search += 1
        }
        position = text.count
        return true
    }

    private mutating func number() {
        while position < text.count {
            let current = byte()
            let isExponentSign =
                (current == UInt8(ascii: "+") || current == UInt8(ascii: "-"))
                && text[position - 1] | 0x20 == UInt8(ascii: "e")
                && Self.isDigit(byte(1))
            guard Self.isDigit(current) || Self.isWordStart(current) || current == UInt8(ascii: ".") || isExponentSign
            else { return }
            position += 1
        }
    }

    private mutating func word() -> Token.Kind {
        let first = byte() | 0x20
        if byte(1) == UInt8(ascii: "'"),
            first == UInt8(ascii: "e") || first == UInt8(ascii: "b") || first == UInt8(ascii: "x")
                || first == UInt8(ascii: "n")
        {
            position += 1
            quoted(by: UInt8(ascii: "'"), escapes: first == UInt8(ascii: "e"))
            return .string
        }
        if first == UInt8(ascii: "u"), byte(1) == UInt8(ascii: "&"),
            byte(2) == UInt8(ascii: "'") || byte(2) == UInt8(ascii: "\"")
        {
            let quote = byte(2)
            position += 2
            quoted(by: quote, escapes: false)
            return quote == UInt8(ascii: "'") ? .string : .quotedIdentifier
        }
        while position < text.count, Self.isWordStart(byte()) || Self.isDigit(byte()) || byte() == UInt8(ascii: "$") {
            position += 1
        }
        return .word
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte >= 0x30 && byte <= 0x39 }

    private static func isWordStart(_ byte: UInt8) -> Bool {
        byte | 0x20 >= 0x61 && byte | 0x20 <= 0x7A || byte == 0x5F || byte >= 0x80
    }
}

extension SQLText {
    static func text(of tokens: ArraySlice<Token>, in text: [UInt8]) -> String {
        guard let first: Token = tokens.first, let last: Token = tokens.last else { return "" }
        return String(decoding: text[first.range.lowerBound..<last.range.upperBound], as: UTF8.self)
    }
}

extension ArraySlice<Token> {
    /// What is inside the bracket that it begins with.
    var bracketed: ArraySlice<Token> {
        var depth: Int = 0
        return prefix { token in
            depth += token.isSymbol("(") ? 1 : token.isSymbol(")") ? -1 : 0
            return depth > 0
        }.dropFirst()
    }

    /// The parts between commas that are not in brackets.
    var items: [ArraySlice<Token>] {
        var depth: Int = 0
        return split { token in
            if token.isSymbol("(") || token.isSymbol("[") { depth += 1 }
            if token.isSymbol(")") || token.isSymbol("]") { depth -= 1 }
            return depth == 0 && token.isSymbol(",")
        }
    }
}
