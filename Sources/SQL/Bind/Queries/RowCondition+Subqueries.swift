package import Dataflow

/// A subscription tests rows one by one. So it runs the sub-queries of its policies apart, and puts their results in their places.
extension RowCondition {
    /// For each outermost one: its place, and a query whose one value is the SQL that can stand there.
    package var subqueries: [(place: Range<Int>, query: String)] {
        let bytes = Array(text.utf8)
        let tokens: [Token] = Lexer.tokens(bytes)
        func has(_ words: String..., at place: Int) -> Bool {
            tokens.indices.contains(place) && words.contains { tokens[place].isWord($0, in: bytes) }
        }
        var found: [(place: Range<Int>, query: String)] = []
        for open in tokens.indices where tokens[open].isSymbol("(") && has("select", "with", "table", at: open + 1) {
            let inner: ArraySlice<Token> = tokens[open...].bracketed
            guard found.last?.place.contains(tokens[open].range.lowerBound) != true, inner.endIndex < tokens.count
            else { continue }
            let query: String = "(\(SQLText.text(of: inner, in: bytes))\n)"
            let array: String =
                "'(' || quote_literal(coalesce(array_agg(x ORDER BY x)::text, '{}')) || ')' FROM \(query) s (x)"
            let own: (words: Int, value: String) =
                if has("in", at: open - 1) {
                    has("not", at: open - 2) ? (2, "'<> ALL ' || " + array) : (1, "'= ANY ' || " + array)
                } else if has("any", "some", "all", at: open - 1) {
                    (0, array)
                } else if has("exists", at: open - 1) {
                    (1, "(EXISTS \(query))::text")
                } else {
                    (0, "quote_nullable(\(query)::text) || '::' || pg_typeof(\(query))::text")
                }
            found.append(
                (
                    tokens[open - own.words].range.lowerBound..<tokens[inner.endIndex].range.upperBound,
                    "SELECT " + own.value
                ))
        }
        return found
    }

    /// `results` has the value of each query.
    package func filled(with results: [String: String]) -> RowCondition {
        var bytes = Array(text.utf8)
        for (place, query) in subqueries.reversed() {
            bytes.replaceSubrange(place, with: " \(results[query] ?? "") ".utf8)
        }
        return RowCondition(text: String(decoding: bytes, as: UTF8.self), table: table, columns: columns)
    }
}

extension Relation {
    /// Where the sub-queries of its policies look names up.
    package var policyPath: [String] { [schemaName, Namespace.standard] }
}
