internal import Dataflow

/// A part of `WHERE`, `HAVING`, `QUALIFY` or `ON` that each row must meet.
struct ViewCondition {
    /// As it is written.
    let text: String
    /// Without comments, blanks and the case of names.
    let words: [String]

    private static let starts: [String] = ["where", "having", "qualify", "on"]
    private static let ends: [String] = [
        "where", "group", "having", "window", "qualify", "order", "limit", "offset", "fetch", "union", "intersect",
        "except", "on", "join", "inner", "left", "right", "full", "cross", "natural", "asof",
    ]

    /// Those of a statement and of its sub-queries.
    static func all(in statement: String) -> [ViewCondition] {
        let text = Array(statement.utf8)
        let tokens: [Token] = Lexer.tokens(text)
        let clauses: [Int] = tokens.indices.dropFirst().filter { place in
            starts.contains { tokens[place].isWord($0, in: text) } && !tokens[place - 1].isWord("distinct", in: text)
        }
        return clauses.flatMap { parts(of: tokens[($0 + 1)...], text) }.map { part in
            ViewCondition(
                text: SQLText.text(of: part, in: text),
                words: part.map { $0.identifier(in: text) ?? String(decoding: text[$0.range], as: UTF8.self) })
        }
    }

    /// Splits the condition that the tokens begin with at each AND, unless an OR joins its parts.
    private static func parts(of tokens: ArraySlice<Token>, _ text: [UInt8]) -> [ArraySlice<Token>] {
        var cuts: [Int] = []
        var end: Int = tokens.endIndex
        var depth: Int = 0
        var isInBetween: Bool = false
        var hasOr: Bool = false
        for (place, token) in zip(tokens.indices, tokens) {
            func isWord(_ word: String) -> Bool { token.isWord(word, in: text) }
            if token.isSymbol("(") || token.isSymbol("[") || isWord("case") { depth += 1 }
            if token.isSymbol(")") || token.isSymbol("]") || isWord("end") { depth -= 1 }
            if depth > 0 { continue }
            let isCall: Bool =
                (isWord("left") || isWord("right")) && tokens[(place + 1)...].first?.isSymbol("(") == true
            let goesOn: Bool = tokens[..<place].last.map { $0.isSymbol(".") || $0.isWord("within", in: text) } == true
            let isNextClause: Bool = !isCall && !goesOn && ends.contains(where: isWord)
            if depth < 0 || token.isSymbol(",") || token.isSymbol(";") || isNextClause {
                end = place
                break
            }
            if isWord("or") { hasOr = true }
            if isWord("between") { isInBetween = true }
            if isWord("and"), !exchange(&isInBetween, with: false) { cuts.append(place) }
        }
        if hasOr { cuts = [] }
        return zip([tokens.startIndex] + cuts.map { $0 + 1 }, cuts + [end]).map { tokens[$0..<$1] }
    }
}
