internal import Dataflow

// The entry point for parsing one statement. It first tries the statements that Dataprism adds (`CustomStatement`), and
// then PostgreSQL's grammar. PREPARE and EXPLAIN may stand before both kinds. If all fail, it reports the error of the
// grammar that came furthest.

extension StatementParser {
    mutating func statement(_ own: [any CustomStatement.Type]) throws(Failure) -> StatementSyntax {
        guard rest.count > 3, begins("prepare"), !sees("PREPARE TRANSACTION") else { return try explainable(own) }
        rest.removeFirst()
        let name = try identifier(allowsKeywords: true)
        let types: [ColumnSchema] = try parameterTypes()
        try expect("AS")
        // The statement is kept as text. But its errors must be reported now, not when it runs.
        let start = location
        arguments = nil
        if case .session = try explainable(own) {
            throw .unsupported("PREPARE of a statement about the session", at: start)
        }
        return .session(.prepare(name: name, text: String(decoding: text[start...], as: UTF8.self), types: types))
    }

    /// Parses a statement that was accepted before.
    static func stored(_ statement: String) throws(Failure) -> StatementSyntax {
        let text = Array(statement.utf8)
        guard let first = Lexer.statements(text).first else {
            throw Failure(.internalError, "a stored statement is empty")
        }
        var parser = try StatementParser(Array(text[first.range]), first.tokens)
        return try parser.statement(SQLCompiler.definitions)
    }

    private func begins(_ word: String) -> Bool { rest.first?.isWord(word, in: text) == true }

    private mutating func explainable(_ own: [any CustomStatement.Type]) throws(Failure) -> StatementSyntax {
        guard begins("explain"), !sees("EXPLAIN WHY"), !sees("EXPLAIN STOP") else { return try plain(own) }
        rest.removeFirst()
        let options: ExplainOptions = try ExplainOptions(&self)
        return .explain(try plain(own), options)
    }

    private mutating func plain(_ own: [any CustomStatement.Type]) throws(Failure) -> StatementSyntax {
        var missed: [(form: String, error: Failure)] = []
        let first: [UInt8] = rest.first.map { text[$0.range].prefix(3).map { $0 & ~0x20 } } ?? []
        // The first letters, in upper case, rule out most forms at little cost.
        for statement in own where statement.form.utf8.starts(with: first) {
            var parser = self
            // Its first words are those in upper case.
            let form: [UInt8] = Array(statement.form.utf8) + [0x20]
            let upper: ArraySlice<UInt8> = form.prefix { $0 == 0x20 || $0 >= 0x41 && $0 <= 0x5A }
            let firstWords: ArraySlice<UInt8> = upper[..<(upper.lastIndex(of: 0x20) ?? 0)]
            guard parser.take(String(decoding: firstWords, as: UTF8.self)) else { continue }
            do throws(Failure) {
                let parsed = try statement.init(&parser)
                guard parser.rest.isEmpty else { throw parser.unexpected() }
                return .own(parsed)
            } catch {
                guard error.code == .syntaxError else { throw error }
                missed.append((statement.form, error))
            }
        }
        let whole: StatementParser = self
        do throws(Failure) {
            return try postgres(rest.count) { reader, node throws(Failure) in try reader.statement(node) }
        } catch {
            if error.code == .syntaxError, let view: StatementSyntax = try whole.viewWithEmit() { return view }
            throw Self.best(of: missed, or: error)
        }
    }

    /// The error of the grammar that came furthest. If that is ours, the hint has the forms that came so far.
    private static func best(of missed: [(form: String, error: Failure)], or postgres: Failure) -> Failure {
        guard let furthest = missed.map({ $0.error.location ?? .max }).max() else { return postgres }
        let nearest = missed.filter { ($0.error.location ?? .max) == furthest }
        let forms = nearest.map(\.form).joined(separator: " or ")
        // PostgreSQL's parser may have understood a statement that Dataprism refuses. That error has the location 0, or
        // none. For CREATE FUNCTION, Dataprism's own error is better, because PostgreSQL's parser does not read the
        // body.
        if postgres.code != .syntaxError, [CreateFunction.form, ReplaceFunction.form].contains(nearest[0].form) {
            return nearest[0].error
        }
        let isUnderstood = postgres.code != .syntaxError || (postgres.location ?? .max) > furthest
        var error = isUnderstood ? postgres : nearest[0].error
        if error.hint == nil, isUnderstood ? error.location == 0 : error.message.hasPrefix("syntax error") {
            error.hint = forms
        }
        return error
    }
}
