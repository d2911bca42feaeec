internal import Actors

// A lexer for the SQL statements in MySQL's binary log, with helpers for matching tokens. Change data capture reads
// these statements to see which tables they alter.

/// A word, a name in quotes, a string or a symbol of a MySQL statement.
struct StatementToken {
    enum Kind { case word, quotedName, string, symbol }

    let kind: Kind
    /// The token in UTF-8, without its quotes and escapes.
    let text: String
    /// A symbol, or a word in capitals. It is empty for a token that cannot be a keyword.
    let keyword: String

    var isName: Bool { kind == .word || kind == .quotedName }
}

/// The settings of the session that sent a statement. They decide what the statement's bytes mean.
struct ClientSettings {
    /// The bits of `sql_mode`.
    var mode: UInt64 = 0
    /// The name of the client's character set. It is nil for UTF-8.
    var charset: String?
    var isMariaDB: Bool

    static let ansiQuotes: UInt64 = 1 << 2

    var hasANSIQuotes: Bool { mode & Self.ansiQuotes != 0 }
    /// In MariaDB's mode `MSSQL`, a name may stand in square brackets.
    var hasBracketedNames: Bool { isMariaDB && mode & (1 << 10) != 0 }
    var hasBackslashEscapes: Bool { mode & (1 << 20) == 0 }
    /// With `STRICT_TRANS_TABLES` or `STRICT_ALL_TABLES`, an `ALTER TABLE` fails rather than lose a value.
    var isStrict: Bool { mode & (3 << 21) != 0 }
    var readsEmptyStringAsNull: Bool { isMariaDB && mode & (1 << 32) != 0 }

    /// Whether two bytes are one character, in the sets where the second byte may look like a backslash or a backtick.
    func isOneCharacter(_ first: UInt8, _ second: UInt8) -> Bool {
        guard first >= 0x81, second >= 0x40, second != 0x7F else { return false }
        return switch charset {
        case "sjis", "cp932": (first <= 0x9F || (0xE0...0xFC).contains(first)) && second <= 0xFC
        case "gbk", "gb18030": first <= 0xFE && second <= 0xFE
        case "big5": (0xA1...0xF9).contains(first) && (second < 0x7F || (0xA1...0xFE).contains(second))
        default: false
        }
    }
}

/// Cuts a statement into tokens as the server does. It works on the client's bytes, because a conversion to UTF-8 turns
/// some characters of two bytes into backslashes.
struct StatementLexer {
    /// Converts bytes of the named character set to UTF-8.
    typealias Converter = (_ bytes: [UInt8], _ charset: String) throws(ConnectorError) -> String

    private var rest: ArraySlice<UInt8>
    private let client: ClientSettings
    /// Whether it is inside `/*! … */`, whose content the server runs.
    private var isInCodeComment = false

    private static let escapes: [UInt8: UInt8] = [0x30: 0, 0x62: 8, 0x6E: 10, 0x72: 13, 0x74: 9, 0x5A: 26]

    /// The tokens of a statement that is in UTF-8, whatever the client's character set is.
    static func tokens(ofUTF8 bytes: [UInt8], _ client: ClientSettings) -> [StatementToken] {
        var lexer = StatementLexer(
            rest: bytes[...], client: ClientSettings(mode: client.mode, isMariaDB: client.isMariaDB))
        var tokens: [StatementToken] = []
        while let (kind, bytes) = lexer.next() {
            tokens.append(token(kind, String(decoding: bytes, as: UTF8.self), after: tokens.last))
        }
        return tokens
    }

    /// Only the strings of an `ALTER` are converted. No other strings matter, and a logged `INSERT` may have very many.
    static func tokens(of bytes: [UInt8], _ client: ClientSettings, convert: Converter) throws(ConnectorError)
        -> [StatementToken]
    {
        guard let charset: String = client.charset else { return tokens(ofUTF8: bytes, client) }
        var lexer = StatementLexer(rest: bytes[...], client: client)
        var tokens: [StatementToken] = []
        var isAlteration = false
        while let (kind, bytes) = lexer.next() {
            // Only swe7 has letters in the places of ASCII's symbols.
            let isASCII: Bool = charset != "swe7" && bytes.allSatisfy { $0 < 0x80 }
            let matters: Bool = kind == .string ? isAlteration : kind != .symbol
            let text: String =
                isASCII || !matters ? String(decoding: bytes, as: UTF8.self) : try convert(bytes, charset)
            tokens.append(token(kind, text, after: tokens.last))
            if tokens.last?.keyword == "ALTER" { isAlteration = true }
        }
        return tokens
    }

    private static func token(_ kind: StatementToken.Kind, _ text: String, after previous: StatementToken?)
        -> StatementToken
    {
        let mayBeKeyword: Bool = kind == .symbol || kind == .word && previous?.keyword != "."
        return StatementToken(kind: kind, text: text, keyword: mayBeKeyword ? text.uppercased() : "")
    }

    private mutating func next() -> (StatementToken.Kind, [UInt8])? {
        while skipBlankOrComment() {}
        guard let first: UInt8 = rest.first else { return nil }
        switch Unicode.Scalar(first) {
        case "`": return (.quotedName, quoted(until: "`", hasEscapes: false))
        case "[" where client.hasBracketedNames: return (.quotedName, quoted(until: "]", hasEscapes: false))
        case "\"" where client.hasANSIQuotes: return (.quotedName, quoted(until: "\"", hasEscapes: false))
        case "\"", "'": return (.string, quoted(until: Unicode.Scalar(first), hasEscapes: client.hasBackslashEscapes))
        default:
            var word: [UInt8] = []
            while let byte: UInt8 = rest.first, isOfWord(byte) { word += takeCharacter() }
            return word.isEmpty ? (.symbol, [rest.removeFirst()]) : (.word, word)
        }
    }

    private func isOfWord(_ byte: UInt8) -> Bool {
        byte >= 0x80 && !isBlank(byte) || byte == 0x24 || byte == 0x5F || Self.isDigit(byte)
            || (byte | 0x20) &- 0x61 <= 25
    }

    private func isBlank(_ byte: UInt8) -> Bool {
        byte <= 0x20 || byte == 0xA0 && ["latin1", "latin2", "cp1250", "greek", "hebrew"].contains(client.charset)
    }

    private static func isDigit(_ byte: UInt8) -> Bool { byte &- 0x30 <= 9 }

    private mutating func takeCharacter() -> ArraySlice<UInt8> {
        let start: Int = rest.startIndex
        let count: Int = rest.count >= 2 && client.isOneCharacter(rest[start], rest[start + 1]) ? 2 : 1
        defer { rest = rest.dropFirst(count) }
        return rest.prefix(count)
    }

    /// Skips a blank or a comment. Returns false if a token or the end of the statement comes next.
    private mutating func skipBlankOrComment() -> Bool {
        guard let first: UInt8 = rest.first else { return false }
        if isBlank(first) {
            rest.removeFirst()
        } else if rest.starts(with: "/*!".utf8) || client.isMariaDB && rest.starts(with: "/*M!".utf8) {
            // A server that skips such a comment for its version logs it as a plain comment.
            rest = rest.drop { $0 != UInt8(ascii: "!") }.dropFirst()
            let digitCount: Int = rest.prefix(6).prefix(while: Self.isDigit).count
            if digitCount >= 5 { rest = rest.dropFirst(digitCount) }
            isInCodeComment = true
        } else if isInCodeComment, rest.starts(with: "*/".utf8) {
            rest = rest.dropFirst(2)
            isInCodeComment = false
        } else if rest.starts(with: "/*".utf8) {
            rest = rest.dropFirst(2)
            while !rest.isEmpty, !rest.starts(with: "*/".utf8) { rest.removeFirst() }
            rest = rest.dropFirst(2)
        } else if first == UInt8(ascii: "#") || rest.starts(with: "--".utf8) && rest.dropFirst(2).first ?? 0 <= 0x20 {
            rest = rest.drop { $0 != 0x0A }
        } else {
            return false
        }
        return true
    }

    private mutating func quoted(until closing: Unicode.Scalar, hasEscapes: Bool) -> [UInt8] {
        let quote = UInt8(ascii: closing)
        var content: [UInt8] = []
        rest.removeFirst()
        while let byte: UInt8 = rest.first {
            if byte == quote {
                rest.removeFirst()
                guard rest.first == quote else { break }
                content.append(rest.removeFirst())
            } else if hasEscapes, byte == 0x5C, rest.count >= 2 {
                rest.removeFirst()
                let escaped: UInt8 = rest.removeFirst()
                // The wildcards of LIKE keep their backslash.
                if escaped == UInt8(ascii: "%") || escaped == UInt8(ascii: "_") { content.append(0x5C) }
                content.append(Self.escapes[escaped] ?? escaped)
            } else {
                content += takeCharacter()
            }
        }
        return content
    }
}

extension RandomAccessCollection<StatementToken> {
    /// The keyword of the token that is so far from the first. It is empty if there is no such token.
    func keyword(at distance: Int) -> String { distance < 0 ? "" : dropFirst(distance).first?.keyword ?? "" }

    func has(_ keyword: String) -> Bool { contains { $0.keyword == keyword } }

    /// Whether a foreign key is defined here that changes rows of its table when the referenced row changes.
    var definesCascade: Bool {
        (0..<count).contains {
            keyword(at: $0) == "ON" && ["DELETE", "UPDATE"].contains(keyword(at: $0 + 1))
                && ["CASCADE", "SET"].contains(keyword(at: $0 + 2))
        }
    }
}

extension ArraySlice<StatementToken> {
    /// Removes these keywords if the tokens begin with all of them, and returns whether they did.
    @discardableResult mutating func skip(_ keywords: String...) -> Bool {
        guard starts(with: keywords, by: { $0.keyword == $1 }) else { return false }
        removeFirst(keywords.count)
        return true
    }

    mutating func takeName() -> String? { first?.isName == true ? removeFirst().text : nil }

    mutating func takeString() -> String? { first?.kind == .string ? removeFirst().text : nil }

    /// Removes the tokens before the next comma outside brackets, and that comma.
    mutating func takeListItem() -> Self {
        var depth = 0
        let item: Self = prefix { token in
            if token.keyword == "(" { depth += 1 }
            if token.keyword == ")" { depth -= 1 }
            return depth > 0 || token.keyword != ","
        }
        self = dropFirst(item.count + 1)
        return item
    }
}
