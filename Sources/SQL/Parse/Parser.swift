internal import CPgQuery
internal import Dataflow

/// Parses text with libpg_query. This is PostgreSQL 15's own grammar. It also accepts sub-queries in FROM without an
/// alias, as PostgreSQL 16 does.
enum Parser {
    /// Splits the text at the semicolons that end statements.
    static func split(_ text: [UInt8]) -> [(range: Range<Int>, tokens: [Token])] {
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
        for token in Lexer.tokens(text) {
            if token.isSymbol(";") {
                finish()
            } else {
                current.append(token)
            }
        }
        finish()
        return statements
    }

    /// Parses one statement, and records the necessary edits in `map`. `arguments` replace `$1` and so on.
    static func parse(
        _ tokens: [Token], _ map: inout SourceMap, arguments: [String?] = []
    ) throws(Failure) -> StatementSyntax {
        try Limits.check(tokens, text: map.original)
        if let command = try preparation(tokens, map) { return .session(command) }
        if let zero = map.original.firstIndex(of: 0) {
            throw Failure(.characterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00", at: zero)
        }
        let rewrite = try Rewrite.make(tokens, &map)
        var result = parse(map)
        defer { pg_query_free_protobuf_parse_result(result) }
        var unnamed = 0
        while let error = result.error?.pointee {
            let message = TreeReader.string(error.message)
            // The cursor is 1-based and counts characters.
            let location = error.cursorpos > 0 ? byte(ofCharacter: Int(error.cursorpos) - 1, in: map.rewritten) : nil
            guard message.hasSuffix("in FROM must have an alias"), unnamed < Limits.unnamedMax, let location,
                let end = end(ofBracketAt: map.originalByte(of: location), tokens)
            else {
                throw Failure(
                    ParserError.code(message: message, function: TreeReader.string(error.funcname)), message,
                    at: location)
            }
            unnamed += 1
            map.replace(end..<end, with: " \"\(TreeReader.unnamed)\"")
            pg_query_free_protobuf_parse_result(result)
            result = parse(map)
        }
        let tree = result.parse_tree
        let unpacked = tree.data.withMemoryRebound(to: UInt8.self, capacity: tree.len) {
            pg_query__parse_result__unpack(nil, tree.len, $0)
        }
        guard let unpacked else { throw Failure(.internalError, "the parse tree could not be read") }
        defer { pg_query__parse_result__free_unpacked(unpacked, nil) }
        guard unpacked.pointee.n_stmts == 1, let raw = unpacked.pointee.stmts?[0], let node = raw.pointee.stmt else {
            throw Failure(.syntaxError, "one statement was expected", at: 0)
        }
        var reader = TreeReader(arguments: arguments)
        let statement = try reader.statement(node, rewrite)
        return rewrite.isExplain ? .explain(statement, isAnalyze: rewrite.isAnalyze) : statement
    }

    private static func parse(_ map: SourceMap) -> PgQueryProtobufParseResult {
        var text = map.rewritten.map { CChar(bitPattern: $0) }
        text.append(0)
        return text.withUnsafeBufferPointer { pg_query_parse_protobuf($0.baseAddress) }
    }

    /// Where the bracket that begins at this byte ends.
    private static func end(ofBracketAt start: Int, _ tokens: [Token]) -> Int? {
        guard let first = tokens.firstIndex(where: { $0.range.lowerBound == start }) else { return nil }
        var depth = 0
        for token in tokens[first...] {
            if token.isSymbol("(") { depth += 1 }
            if token.isSymbol(")") { depth -= 1 }
            if depth == 0 { return token.range.upperBound }
        }
        return nil
    }

    /// Parses a statement that was accepted before.
    static func parseStored(_ statement: String) throws(Failure) -> StatementSyntax {
        let text = Array(statement.utf8)
        guard let first = split(text).first else { throw Failure(.internalError, "a stored statement is empty") }
        var map = SourceMap(original: Array(text[first.range]), charactersBefore: 0)
        return try parse(first.tokens, &map)
    }

    private static func byte(ofCharacter index: Int, in text: [UInt8]) -> Int {
        var remaining = index
        for (position, byte) in text.enumerated() where byte & 0xC0 != 0x80 {
            if remaining == 0 { return position }
            remaining -= 1
        }
        return text.count
    }
}
