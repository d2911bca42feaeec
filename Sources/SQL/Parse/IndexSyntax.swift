internal import Dataflow

/// The catalog stores an index's definition as text (``RelationIndex/definition``), such as `USING btree (a, lower(b)
/// DESC) INCLUDE (c) WHERE d`. Code that needs the parts, for example to rename a column in them, uses this type to
/// find the keys, the included columns and the predicate.
///
/// The parts are byte ranges of the text and not syntax trees, because an index that is not unique may have expressions
/// that Dataprism cannot parse.
struct IndexSyntax {
    /// The columns and expressions, without their orders.
    private(set) var keys: [Range<Int>] = []
    private(set) var included: [Range<Int>] = []
    /// Whether it says `NULLS NOT DISTINCT`.
    private(set) var hasEqualNulls: Bool = false
    private(set) var predicate: Range<Int>?

    init(_ definition: String) {
        let text: [UInt8] = Array(definition.utf8)
        let tokens: [Token] = Lexer.tokens(text)
        let list: ArraySlice<Token> = tokens.drop { !$0.isSymbol("(") }.bracketed
        let tail: ArraySlice<Token> = tokens[list.endIndex...].prefix { !$0.isWord("where", in: text) }
        keys = list.items.map { item in
            let last: Int = item.lastIndex { $0.isSymbol(")") } ?? item.startIndex
            return item[item.startIndex].range.lowerBound..<item[last].range.upperBound
        }
        if let keyword: Int = tail.firstIndex(where: { $0.isWord("include", in: text) }) {
            included = tail[(keyword + 1)...].bracketed.items.compactMap(\.first?.range)
        }
        hasEqualNulls = tail.contains { $0.isWord("not", in: text) }
        if tail.endIndex + 1 < tokens.endIndex {
            predicate = tokens[tail.endIndex + 1].range.lowerBound..<tokens[tokens.count - 1].range.upperBound
        }
    }

    /// All parts that may name columns.
    var expressions: [Range<Int>] { keys + included + [predicate].compactMap(\.self) }
}
