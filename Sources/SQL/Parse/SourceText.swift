// Finds and edits parts of SQL text by the locations in its syntax tree. Definitions are stored as the user wrote them,
// so a change such as a rename edits the text and keeps everything else.

/// A replacement of some bytes of a ``SourceText``. An empty range inserts.
struct TextEdit {
    var range: Range<Int>
    var replacement: String

    init(_ range: Range<Int>, with replacement: String) {
        self.range = range
        self.replacement = replacement
    }

    init(inserting text: String, at location: Int) { self.init(location..<location, with: text) }
}

/// SQL text that was parsed, and is to be quoted or edited.
///
/// A syntax tree knows only where each node begins. This type finds where a node ends, so that code outside the parser
/// can work with ranges and never sees a token. It does not decide what a word means: callers pass locations from the
/// tree.
struct SourceText {
    /// One identifier of a name such as `shop.orders.id`. The last one may be `*`.
    struct NamePart {
        let name: String
        let range: Range<Int>
    }

    private let bytes: [UInt8]
    private let tokens: [Token]

    init(_ text: String) {
        bytes = Array(text.utf8)
        tokens = Lexer.tokens(bytes)
    }

    var range: Range<Int> { 0..<bytes.count }
    var text: String { self[range] }

    subscript(range: Range<Int>) -> String { String(decoding: bytes[range], as: UTF8.self) }

    /// The tokens as texts, for a digest that blanks, comments and the case of words do not change.
    var words: [String] {
        tokens.map { token in
            guard let name: String = token.identifier(in: bytes) else { return self[token.range] }
            if case .quotedIdentifier = token.kind { return SQLText.typed(name) }
            return name
        }
    }

    /// The text in `range`, or all of it, after these edits. Edits outside of it and within earlier edits are left out.
    func applying(_ edits: [TextEdit], in range: Range<Int>? = nil) -> String {
        let range: Range<Int> = range ?? self.range
        var result: [UInt8] = []
        var copied: Int = range.lowerBound
        for edit in edits.sorted(by: { ($0.range.lowerBound, $0.range.count) < ($1.range.lowerBound, $1.range.count) })
        where edit.range.lowerBound >= copied && edit.range.upperBound <= range.upperBound {
            result += bytes[copied..<edit.range.lowerBound]
            // `SELECT*FROM t` and `t"alias"` need no blanks, but the words that replace `*` or `"alias"` do.
            if Self.isPartOfName(result.last), Self.isPartOfName(edit.replacement.utf8.first) { result.append(0x20) }
            result += edit.replacement.utf8
            copied = edit.range.upperBound
            if copied < range.upperBound, Self.isPartOfName(result.last), Self.isPartOfName(bytes[copied]) {
                result.append(0x20)
            }
        }
        return String(decoding: result + bytes[copied..<range.upperBound], as: UTF8.self)
    }

    private static func isPartOfName(_ byte: UInt8?) -> Bool {
        guard let byte else { return false }
        return (0x61...0x7A).contains(byte | 0x20) || (0x30...0x39).contains(byte) || byte >= 0x80
            || "_$\"".utf8.contains(byte)
    }

    // MARK: Names and constants

    /// The dotted name that begins at `location`. Empty if no name begins there, as for nodes that the binder has made.
    func name(at location: Int) -> [NamePart] {
        guard var index: Int = token(at: location) else { return [] }
        var parts: [NamePart] = []
        while let part: NamePart = part(index) {
            parts.append(part)
            guard has(".", at: index + 1) else { break }
            index += 2
        }
        return parts
    }

    /// The whole range of the dotted name that begins at `location`.
    func rangeOfName(at location: Int) -> Range<Int>? {
        name(at: location).last.map { location..<$0.range.upperBound }
    }

    /// For the `row` in `(row).field`, which ends at `end`, the name of the field.
    func field(after end: Int) -> NamePart? {
        let index: Int = firstToken(from: end)
        return has(")", at: index) && has(".", at: index + 1) ? part(index + 2) : nil
    }

    /// Whether the name that ends at `end` has a list of arguments.
    func hasArguments(after end: Int) -> Bool { has("(", at: firstToken(from: end)) }

    /// The range of the quoted string that begins at `location`.
    func rangeOfString(at location: Int) -> Range<Int>? {
        token(at: location).flatMap { tokens[$0].isString ? tokens[$0].range : nil }
    }

    /// The tree of the expression in `range`, with its locations in the whole text. nil if it is no supported
    /// expression.
    func expression(in range: Range<Int>) -> ExpressionSyntax? {
        let own: ArraySlice<Token> = tokens[firstToken(from: range.lowerBound)..<firstToken(from: range.upperBound)]
        do throws(Failure) {
            return try DeepStack.run { () throws(Failure) in
                var parser = try StatementParser(bytes, Array(own))
                return try parser.expression()
            }
        } catch {
            return nil
        }
    }

    private func part(_ index: Int) -> NamePart? {
        guard tokens.indices.contains(index) else { return nil }
        let name: String? = tokens[index].isSymbol("*") ? "*" : tokens[index].identifier(in: bytes)
        return name.map { NamePart(name: $0, range: tokens[index].range) }
    }

    // MARK: Parts of a query

    /// The range of the keyword in `TABLE name`, if the name at `location` stands in such a query.
    func tableKeyword(before location: Int) -> Range<Int>? {
        let index: Int = firstToken(from: location) - 1
        return has(word: "table", at: index) ? tokens[index].range : nil
    }

    /// Where `[AS] alias [(columns)]` ends, if it follows the name that ends at `end`. nil if something stands between
    /// them.
    func end(of alias: AliasSyntax, after end: Int) -> Int? {
        var index: Int = firstToken(from: end)
        if has(word: "as", at: index) { index += 1 }
        guard let name: NamePart = part(index), name.name == alias.name else { return nil }
        return alias.columns.isEmpty ? name.range.upperBound : brackets(after: name.range.upperBound)?.upperBound
    }

    /// The first pair of round brackets from `location` on, with what is between them.
    func brackets(after location: Int) -> Range<Int>? {
        let rest: ArraySlice<Token> = tokens[firstToken(from: location)...].drop { !$0.isSymbol("(") }
        guard let open: Token = rest.first, rest.bracketed.endIndex < tokens.count else { return nil }
        return open.range.lowerBound..<tokens[rest.bracketed.endIndex].range.upperBound
    }

    private static let wordsAfterSelectList: [String] = [
        "from", "where", "group", "having", "window", "order", "limit", "offset", "fetch", "for", "union", "intersect",
        "except",
    ]

    /// Where the item of a select list ends whose expression has `location`. An alias can be inserted there.
    func endOfSelectItem(containing location: Int) -> Int? {
        guard let first: Int = token(at: location) else { return nil }
        // The location may be inside brackets of the item, as that of the operator in `(a::text)` is.
        var depth: Int = 0
        var closed: Int = 0
        for index in (0..<first).reversed() {
            if closed == 0, has(word: "select", at: index) { break }
            closed -= nesting(at: index)
            if closed < 0 {
                depth += 1
                closed = 0
            }
        }
        for index in first..<tokens.count {
            let endsList: Bool =
                !has(".", at: index - 1) && !has(word: "distinct", at: index - 1)
                && Self.wordsAfterSelectList.contains { has(word: $0, at: index) }
            if depth == 0, index > first, has(",", at: index) || has(")", at: index) || endsList {
                return tokens[index - 1].range.upperBound
            }
            depth += nesting(at: index)
        }
        return tokens.last?.range.upperBound
    }

    /// The range of the query in a CREATE statement: all behind its `AS`, without `WITH [NO] DATA`.
    var rangeOfQuery: Range<Int>? {
        var depth: Int = 0
        let keyword: Int? = tokens.indices.dropLast().first { index in
            depth += nesting(at: index)
            return depth == 0 && has(word: "as", at: index)
        }
        guard let keyword else { return nil }
        let with: Int? =
            has(word: "data", at: tokens.count - 1) ? tokens.indices.suffix(3).first { has(word: "with", at: $0) } : nil
        return tokens[keyword + 1].range.lowerBound..<(with.map { tokens[$0 - 1].range.upperBound } ?? bytes.count)
    }

    /// Where the last word before the `AS` of a CREATE statement ends.
    var endOfHead: Int? {
        rangeOfQuery.flatMap { token(at: $0.lowerBound) }.map { tokens[$0 - 2].range.upperBound }
    }

    /// The range of the `WITH (…)` whose first option is at `location`, with the blanks before it.
    func rangeOfOptions(beginningAt location: Int) -> Range<Int>? {
        guard let index: Int = token(at: location), index >= 3, has("(", at: index - 1),
            has(word: "with", at: index - 2),
            let list: Range<Int> = brackets(after: tokens[index - 1].range.lowerBound)
        else { return nil }
        return tokens[index - 3].range.upperBound..<list.upperBound
    }

    // MARK: Parts of a table

    /// Where the first such keyword from `location` on ends.
    func end(ofKeyword word: String, from location: Int) -> Int? {
        tokens[firstToken(from: location)...].first { $0.isWord(word, in: bytes) }?.range.upperBound
    }

    /// Whether `NOT ENFORCED` follows a foreign key. The tree does not tell, because PostgreSQL 15's grammar lacks
    /// these words.
    func saysNotEnforced(_ constraint: ConstraintSyntax) -> Bool {
        guard constraint.target != nil else { return false }
        let rest: Range<Int> = firstToken(from: constraint.location)..<firstToken(from: constraint.end ?? bytes.count)
        let own: ArraySlice<Token> = tokens[rest].items.first ?? []
        return own.indices.contains { has(word: "not", at: $0) && has(word: "enforced", at: $0 + 1) }
    }

    // MARK: Lists

    /// The ranges of the items between the commas in the first pair of round brackets from `location` on.
    func items(after location: Int) -> [Range<Int>] {
        tokens[firstToken(from: location)...].drop { !$0.isSymbol("(") }.bracketed.items.compactMap(Self.range(of:))
    }

    /// The range without the blanks and comments at its ends. nil if it has nothing else.
    func trimming(_ range: Range<Int>) -> Range<Int>? {
        Self.range(of: tokens[firstToken(from: range.lowerBound)..<firstToken(from: range.upperBound)])
    }

    /// What stands in the first pair of round brackets from `location` on.
    func contentOfBrackets(after location: Int) -> Range<Int>? {
        brackets(after: location).flatMap { trimming($0.dropFirst().dropLast()) }
    }

    private static func range(of tokens: ArraySlice<Token>) -> Range<Int>? {
        guard let first: Token = tokens.first, let last: Token = tokens.last else { return nil }
        return first.range.lowerBound..<last.range.upperBound
    }

    // MARK: Tokens

    /// The index of the first token that begins at or behind `location`.
    private func firstToken(from location: Int) -> Int {
        var candidates: Range<Int> = tokens.indices
        while !candidates.isEmpty {
            let middle: Int = candidates.lowerBound + candidates.count / 2
            candidates =
                tokens[middle].range.lowerBound < location
                ? middle + 1..<candidates.upperBound : candidates.lowerBound..<middle
        }
        return candidates.lowerBound
    }

    private func token(at location: Int) -> Int? {
        let index: Int = firstToken(from: location)
        return index < tokens.count && tokens[index].range.lowerBound == location ? index : nil
    }

    private func has(_ symbol: Unicode.Scalar, at index: Int) -> Bool {
        tokens.indices.contains(index) && tokens[index].isSymbol(symbol)
    }

    private func has(word: String, at index: Int) -> Bool {
        tokens.indices.contains(index) && tokens[index].isWord(word, in: bytes)
    }

    /// 1 for a bracket that opens, −1 for one that closes, and 0 for other tokens.
    private func nesting(at index: Int) -> Int {
        has("(", at: index) || has("[", at: index) ? 1 : has(")", at: index) || has("]", at: index) ? -1 : 0
    }
}
