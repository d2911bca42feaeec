// Two facts about a parsed statement that are read from its tokens, and not from its tree: its first words, and how
// many parameters (`$1` and so on) it has.

extension ParsedStatement {
    /// The first words, in lower case.
    package func words(_ count: Int) -> [String] {
        Lexer.tokens(map.original).prefix(count).compactMap { $0.identifier(in: map.original) }
    }

    /// The highest number after a `$`.
    package var parameterCount: Int {
        guard map.original.contains(UInt8(ascii: "$")) else { return 0 }
        // In the definition of a function, `$1` is a parameter of the function, and not of the statement.
        if case .own(let own) = syntax, own is CreateFunction || own is ReplaceFunction { return 0 }
        let tokens: [Token] = Lexer.tokens(map.original)
        return zip(tokens, tokens.dropFirst()).reduce(0) { count, pair in
            guard pair.0.isSymbol("$") else { return count }
            let number: Int = Int(String(decoding: map.original[pair.1.range], as: UTF8.self)) ?? 0
            return max(count, min(number, Limits.argumentsMax))
        }
    }
}
