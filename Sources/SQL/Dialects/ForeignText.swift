internal import Dataflow

/// Helps users who come from Flink SQL, RisingWave, Materialize or ksqlDB. When a statement has failed, this type reads
/// its tokens loosely as one of these dialects, and gives advice on how to write it for Dataprism. The statement is
/// never run. See `docs/dialects.md`.
struct ForeignText {
    typealias Tokens = ArraySlice<Token>

    let bytes: [UInt8]
    let tokens: Tokens

    private init(_ original: [UInt8]) {
        var own: [UInt8] = original
        for token in Lexer.tokens(original) where token.isSymbol("`") {
            own[token.range.lowerBound] = UInt8(ascii: "\"")
        }
        bytes = own
        tokens = Lexer.tokens(own).filter { !$0.isSymbol(";") }[...]
    }

    /// Returns advice on how to write a failed statement for Dataprism, or nil if it has no syntax of another product.
    static func advice(on failure: Failure, in statement: [UInt8]) -> String? {
        let codes: [SQLState] = [
            .syntaxError, .undefinedObject, .undefinedFunction, .undefinedColumn, .invalidParameterValue,
            .featureNotSupported,
        ]
        guard codes.contains(failure.code), statement.count < 1 << 16 else { return nil }
        let text = ForeignText(statement)
        let definition: String? = ForeignDefinition(text)?.advice
        if let definition, text.after("select", in: text.tokens) == nil { return definition }
        let all: [String] = text.queryAdvice + text.spellingAdvice(on: failure, hasBackticks: text.bytes != statement)
        return all.isEmpty ? definition : all.joined(separator: " ")
    }

    func text(_ part: Tokens) -> String { SQLText.text(of: part, in: bytes) }

    /// Returns a token's text in lower case. A quoted string or name loses its quotes, and keeps its case.
    func value(_ token: Token) -> String {
        let whole = String(decoding: bytes[token.range], as: UTF8.self)
        guard token.isString, whole.first == "'" else { return token.identifier(in: bytes) ?? whole }
        return String(whole.dropFirst().dropLast()).replacing("''", with: "'")
    }

    /// Removes these words from the start, if they are there.
    func take(_ words: String, from part: inout Tokens) -> Bool {
        let wanted: [Substring] = words.split(separator: " ")
        guard part.count >= wanted.count,
            zip(part, wanted).allSatisfy({
                !$0.isString && value($0) == $1 && bytes[$0.range.lowerBound] != UInt8(ascii: "\"")
            })
        else { return false }
        part = part.dropFirst(wanted.count)
        return true
    }

    /// Returns the tokens after the first occurrence of these words, or nil if the words do not occur.
    func after(_ words: String, in part: Tokens) -> Tokens? {
        for start in part.indices {
            var rest: Tokens = part[start...]
            if take(words, from: &rest) { return rest }
        }
        return nil
    }

    /// Removes a name from the start, with all its parts.
    func takeName(from part: inout Tokens) -> String {
        var count: Int = 1
        while part.dropFirst(count).first?.isSymbol(".") == true { count += 2 }
        defer { part = part.dropFirst(count) }
        return text(part.prefix(count))
    }

    /// Removes brackets from the start, and returns what is inside. nil if there are none.
    func takeBrackets(from part: inout Tokens) -> Tokens? {
        guard part.first?.isSymbol("(") == true else { return nil }
        let inner: Tokens = part.bracketed
        part = part.dropFirst(inner.count + 2)
        return inner
    }

    /// `5 seconds`, from `INTERVAL '5' SECOND` or `5 SECONDS`.
    func length(_ part: Tokens) -> String {
        part.map(value).filter { $0 != "interval" }.joined(separator: " ").lowercased()
    }
}
