internal import CPgQuery
internal import Dataflow

/// Parses one SQL statement from left to right.
///
/// Dataprism has statements that PostgreSQL's parser (libpg_query) does not know, such as CREATE SINK. Each of them
/// parses itself with the methods of this type, which is a cursor over the statement's tokens. The type reads keywords,
/// names and constants itself. It hands the standard parts (queries, expressions, column lists and options, or a whole
/// PostgreSQL statement) to PostgreSQL's parser.
package struct StatementParser {
    let text: [UInt8]
    var rest: ArraySlice<Token>
    /// The values of `$1` and so on. Without them, the parameters stay.
    var arguments: [String?]?

    init(_ text: [UInt8], _ tokens: [Token], arguments: [String?]? = []) throws(Failure) {
        try Limits.check(tokens, text: text)
        if let zero = text.firstIndex(of: 0) {
            throw Failure(.characterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00", at: zero)
        }
        (self.text, rest, self.arguments) = (text, tokens[...], arguments)
    }

    /// A parser at the start of a text that has no parameters.
    init(_ text: String) throws(Failure) {
        let bytes: [UInt8] = Array(text.utf8)
        try self.init(bytes, Lexer.tokens(bytes))
    }

    // MARK: Words

    /// Where the next token begins, for errors.
    package var location: Int { rest.first?.range.lowerBound ?? text.count }

    package var isAtEnd: Bool { rest.isEmpty }

    /// Whether all these words and symbols come next, such as `"IF NOT EXISTS"` or `"WITH ("`. Case does not matter.
    package func sees(_ words: String) -> Bool { count(of: words, in: rest) != nil }

    /// Reads these words if they all come next.
    package mutating func take(_ words: String) -> Bool {
        guard let count = count(of: words, in: rest) else { return false }
        rest.removeFirst(count)
        return true
    }

    /// Reads these words. The first one that is missing is a syntax error.
    package mutating func expect(_ words: String) throws(Failure) {
        for word in words.split(separator: " ") where !take(String(word)) { throw unexpected() }
    }

    private func count(of words: String, in tokens: ArraySlice<Token>) -> Int? {
        // Most alternatives fail at the first letter.
        guard let first: Token = tokens.first, text[first.range.lowerBound] | 0x20 == (words.utf8.first ?? 0) | 0x20
        else { return nil }
        let words = words.split(separator: " ")
        let fits = zip(words, tokens).allSatisfy { word, token in
            token.isWord(word.lowercased(), in: text) || word.utf8.elementsEqual(text[token.range])
        }
        return fits && words.count <= tokens.count ? words.count : nil
    }

    /// A syntax error at the next token.
    package func unexpected() -> Failure {
        guard let token = rest.first else { return Failure(.syntaxError, Self.earlyEnd, at: text.count) }
        // PostgreSQL knows what is wrong with a token itself, such as a missing quote.
        do throws(Failure) {
            try Excerpt(rest.prefix(1), of: text, after: "SELECT").parse { _ in }
        } catch {
            if !error.message.hasPrefix("syntax error") { return error }
        }
        let number = token.isSymbol("$") ? text[token.range.upperBound...].prefix { (0x30...0x39).contains($0) } : []
        let shown = String(decoding: text[token.range] + number, as: UTF8.self)
        return Failure(.syntaxError, "syntax error at or near \"\(shown)\"", at: location)
    }

    private static let earlyEnd = "syntax error at end of input"

    // MARK: Names and constants

    /// A name of one part, such as a role's. It is in lower case unless it is quoted. Reserved words need quotes,
    /// unless `allowsKeywords`.
    package mutating func identifier(allowsKeywords: Bool = false) throws(Failure) -> String {
        guard let token = rest.first, let name = token.identifier(in: text) else { throw unexpected() }
        if case .word = token.kind {
            guard allowsKeywords || !Token.reserved.contains(name) else { throw unexpected() }
            rest.removeFirst()
            return name
        }
        guard case .column(_, let name) = try expression(quotedCount).kind else { throw unexpected() }
        return name
    }

    /// The name of a relation. Unless it `isNew`, it may be one of the ``LongNames``.
    package mutating func name(allowsKeywords: Bool = false, isNew: Bool = false) throws(Failure) -> NameSyntax {
        let location = location
        var parts: [String] = []
        repeat {
            if !isNew, let long: String = rest.first?.longName(in: text) {
                parts.append(long)
                rest.removeFirst()
            } else {
                parts.append(try identifier(allowsKeywords: allowsKeywords || !parts.isEmpty))
            }
        } while take(".")
        return try NameSyntax(parts: parts, location: location)
    }

    /// A text in quotes of any kind, or an argument such as `$1`. NULL, or an argument that is not known yet, is "".
    package mutating func string() throws(Failure) -> String {
        guard let token = rest.first else { throw unexpected() }
        guard token.isSymbol("$") || token.isString else { throw unexpected() }
        let before = self
        switch try expression(token.isString ? quotedCount : 2).kind {
        case .string(let text): return text
        case .null, .parameter: return ""
        default: throw before.unexpected()
        }
    }

    /// A whole number in this range.
    package mutating func integer(in range: ClosedRange<Int64>) throws(Failure) -> Int64 {
        let location = location
        let sign = take("-") ? "-" : ""
        guard let token = rest.first, text[token.range].allSatisfy({ (0x30...0x39).contains($0) }) else {
            throw unexpected()
        }
        let digits = sign + String(decoding: text[rest.removeFirst().range], as: UTF8.self)
        guard let number = Int64(digits), range.contains(number) else {
            throw Failure(
                .numericValueOutOfRange, "\(digits) is not between \(range.lowerBound) and \(range.upperBound)",
                at: location)
        }
        return number
    }

    /// The tokens of the next thing in quotes. `UESCAPE '!'` belongs to it.
    private var quotedCount: Int { count(of: "UESCAPE", in: rest.dropFirst()) == nil ? 1 : 3 }

    // MARK: PostgreSQL's parts

    /// A query. It ends before one of `stops` outside of brackets, before a closing bracket, or with the statement.
    package mutating func query(before stops: String...) throws(Failure) -> QuerySyntax {
        let first = self
        guard ["SELECT", "WITH", "VALUES", "TABLE", "("].contains(where: sees) else { throw unexpected() }
        return try postgres(count(before: stops)) { reader, node throws(Failure) in
            guard node.pointee.node_case == PG_QUERY__NODE__NODE_SELECT_STMT else { throw first.unexpected() }
            return try reader.query(node)
        }
    }

    /// The text from a ``location`` up to here.
    package func text(from start: Int) -> String { String(decoding: text[start..<location], as: UTF8.self) }

    /// An expression. It ends where a query would.
    package mutating func expression(before stops: String...) throws(Failure) -> ExpressionSyntax {
        try expression(count(before: stops))
    }

    private mutating func expression(_ count: Int) throws(Failure) -> ExpressionSyntax {
        let location = location
        let query = try postgres(count, after: "SELECT WHERE") { reader, node throws(Failure) in try reader.query(node)
        }
        guard query.with.isEmpty, query.orderBy.isEmpty, query.limit == nil, query.offset == nil,
            case .select(let select) = query.body, select.groupBy.isEmpty, select.groupingSets == nil,
            select.having == nil, select.windows.isEmpty, let condition = select.condition
        else { throw Failure(.syntaxError, "this is more than one expression", at: location) }
        return condition
    }

    /// `(column type, …)`, with a primary key and defaults, as a table with this name.
    package mutating func columns(of name: NameSyntax) throws(Failure) -> CreateTableSyntax {
        try postgres(try bracketCount(), after: "CREATE TABLE t") { reader, node throws(Failure) in
            try reader.table(node.pointee.create_stmt.pointee, named: name)
        }
    }

    /// Reads a list of options, `(name = value, …)`.
    package mutating func options() throws(Failure) -> [OptionSyntax] {
        try postgres(try bracketCount(), after: "CREATE TABLE t () WITH") { reader, node throws(Failure) in
            let create = node.pointee.create_stmt.pointee
            return try reader.options(TreeReader.list(create.options, create.n_options))
        }
    }

    /// Hands the next `count` tokens to PostgreSQL's parser.
    mutating func postgres<Value>(
        _ count: Int, after lead: String = "", _ read: (inout TreeReader, TreeReader.Node) throws(Failure) -> Value
    ) throws(Failure) -> Value {
        guard count > 0 else { throw unexpected() }
        var reader = TreeReader(arguments: arguments)
        reader.lists = ConstantLists(rest.prefix(count), of: text, arguments: arguments)
        let excerpt = Excerpt(rest.prefix(count), of: text, after: lead, hiding: reader.lists?.hidden ?? [])
        reader.parser = self
        reader.longNames = LongNames(rest.prefix(count), of: text)
        rest = rest.dropFirst(count)
        do throws(Failure) {
            let value: Value = try excerpt.parse { node throws(Failure) in try read(&reader, node) }
            try reader.longNames?.checkAllTaken()
            try reader.lists?.checkAllTaken()
            return value
        } catch {
            // The part has ended too early, but the statement may go on.
            throw error.message == Self.earlyEnd ? unexpected() : error
        }
    }

    package mutating func skipBrackets() throws(Failure) { rest = rest.dropFirst(try bracketCount()) }

    /// The tokens from the bracket that comes next to the one that closes it.
    func bracketCount() throws(Failure) -> Int {
        guard sees("(") else { throw unexpected() }
        var inside = self
        inside.rest.removeFirst()
        return inside.count(before: []) + 2
    }

    func count(before stops: [String]) -> Int {
        var depth = 0
        for index in rest.indices {
            let token = rest[index]
            if depth == 0, index > rest.startIndex, stops.contains(where: { count(of: $0, in: rest[index...]) != nil })
            {
                return index - rest.startIndex
            }
            if token.isSymbol("(") || token.isSymbol("[") { depth += 1 }
            if token.isSymbol(")") || token.isSymbol("]") { depth -= 1 }
            if depth < 0 { return index - rest.startIndex }
        }
        return rest.count
    }
}
