internal import Dataflow

// Parses the names of relations and types that arrive as text values, and not as part of a statement. They follow SQL's
// rules for quotes and letter case.

extension SQLText {
    /// A name as a person types it: in quotes it stays as it is, otherwise it becomes lower case. nil if the text is
    /// not a single name.
    package static func name(typed text: String) -> String? {
        let bytes = Array(text.utf8)
        let tokens = Lexer.tokens(bytes)
        guard tokens.count == 1, tokens[0].range == 0..<bytes.count else { return nil }
        if case .quotedIdentifier = tokens[0].kind, bytes.count < 2 || bytes.last != UInt8(ascii: "\"") { return nil }
        return tokens[0].identifier(in: bytes)
    }
}

extension PostgresType {
    private static let spellings: [String: String] = [
        "int": "int4", "decimal": "numeric", "dec": "numeric", "float": "float8", "char": "bpchar",
        "char varying": "varchar",
    ]

    /// The OID of a type as a person writes it, such as `INT[]` or `pg_catalog."timestamp"(3)`.
    package static func oid(written text: String) -> UInt32? {
        let bytes: [UInt8] = Array(text.utf8)
        var (words, depth, isArray, isQuoted): ([String], Int, Bool, Bool) = ([], 0, false, false)
        for token in Lexer.tokens(bytes) {
            if token.isSymbol("(") || token.isSymbol("[") {
                (depth, isArray) = (depth + 1, isArray || token.isSymbol("["))
            } else if token.isSymbol(")") || token.isSymbol("]") {
                depth -= 1
            } else if token.isSymbol("."), words == ["pg_catalog"] {
                (words, isQuoted) = ([], true)
            } else if depth == 0 {
                guard token.range.count > 2, let word: String = token.identifier(in: bytes) else { return nil }
                if case .quotedIdentifier = token.kind { isQuoted = true }
                words.append(word)
            }
        }
        var name: String = words.joined(separator: " ")
        if name.hasPrefix("_"), !isArray { (name, isArray) = (String(name.dropFirst()), true) }
        if !isQuoted { name = spellings[name] ?? all.first { $0.title == name }?.name ?? name }
        guard depth == 0, let found: PostgresType = PostgresType[named: name] else { return nil }
        return !isArray ? found.oid : found.arrayOID == 0 ? nil : found.arrayOID
    }
}
