internal import CPgQuery
internal import Dataflow

// `ASOF JOIN` and `FOR SYSTEM_TIME AS OF` join each row with the partner row that was valid at its time. Dataprism uses
// PostgreSQL's parser, whose grammar lacks both. So `TimeJoins` rewrites their text into syntax that the parser
// accepts, using a special name (`mark`). The extension of `TreeReader` below recognises that name in the parse tree,
// and restores the join as an `AsOfSyntax`.

/// A join as of a time, as written.
struct AsOfSyntax: Sendable {
    var left: FromSyntax
    var right: FromSyntax
    var kind: FromSyntax.JoinKind
    var condition: FromSyntax.JoinCondition
    /// The time of `FOR SYSTEM_TIME AS OF`, or nil for an `ASOF JOIN`.
    var time: ExpressionSyntax?
}

/// Writes joins as of a time in PostgreSQL's grammar, with names that mark them.
///
/// - `a ASOF JOIN b` becomes `a CROSS JOIN mark JOIN b`.
/// - `t FOR SYSTEM_TIME AS OF x AS r` becomes `t TABLESAMPLE mark(x, r)`.
struct TimeJoins {
    typealias Edit = (range: Range<Int>, replacement: String)

    static let mark: String = "? as of"

    let tokens: ArraySlice<Token>
    let text: [UInt8]

    /// Words that end an expression, and are no alias.
    private static let endings: [String] = [
        "year", "month", "day", "hour", "minute", "second", "zone", "precision", "end", "null",
    ]
    private static let clauses: [String] = [
        "on", "using", "where", "join", "inner", "left", "right", "full", "cross", "natural", "group", "order", "limit",
        "union",
    ]

    static func misplaced(at location: Int) -> Failure {
        .unsupported(
            "FOR SYSTEM_TIME AS OF in this place", at: location,
            hint: "It follows the name of a JOIN's right table. SET as_of reads views as they were at an earlier time.")
    }

    /// The edits for what begins at this token.
    func edits(at index: Int) -> [Edit] {
        if has("asof", at: index), isJoin(at: index) { return [(tokens[index].range, "CROSS JOIN \"\(Self.mark)\"")] }
        guard has("for", at: index), has("system_time", at: index + 1), has("as", at: index + 2),
            has("of", at: index + 3), case let end = end(from: index + 4), end > index + 4
        else { return [] }
        let words: Range<Int> = tokens[index].range.lowerBound..<tokens[index + 3].range.upperBound
        var edits: [Edit] = [(words, "TABLESAMPLE \"\(Self.mark)\"(")]
        if end > index + 6, has("as", at: end - 2) {
            edits.append((tokens[end - 2].range, ","))
        } else if end > index + 5, isAlias(at: end - 1) {
            edits.append((tokens[end - 1].range.lowerBound..<tokens[end - 1].range.lowerBound, ","))
        }
        return edits + [(tokens[end - 1].range.upperBound..<tokens[end - 1].range.upperBound, ")")]
    }

    private func has(_ word: String, at index: Int) -> Bool {
        tokens.indices.contains(index) && tokens[index].isWord(word, in: text)
    }

    /// `asof` is not reserved. It stays a name where one is needed, and where the statement uses it as a table's.
    private func isJoin(at index: Int) -> Bool {
        guard index > tokens.startIndex,
            ["join", "inner", "left", "right", "full"].contains(where: { has($0, at: index + 1) }),
            endsValue(at: index - 1)
        else { return false }
        return !tokens.indices.dropLast().contains { has("asof", at: $0) && tokens[$0 + 1].isSymbol(".") }
    }

    func endsValue(at index: Int) -> Bool {
        switch tokens[index].kind {
        case .symbol: tokens[index].isSymbol(")") || tokens[index].isSymbol("]")
        case .word:
            !Token.reserved.contains(tokens[index].identifier(in: text) ?? "")
                || ["true", "false", "null", "end"].contains { has($0, at: index) }
        case .quotedIdentifier, .string, .number: true
        }
    }

    private func isAlias(at index: Int) -> Bool {
        tokens[index].identifier(in: text) != nil && endsValue(at: index - 1)
            && !Self.endings.contains { has($0, at: index) } && !has("zone", at: index - 1)
    }

    /// The token behind the time and the alias.
    private func end(from start: Int) -> Int {
        var depth: Int = 0
        for index in start..<tokens.endIndex {
            let token: Token = tokens[index]
            if depth == 0, token.isSymbol(",") || Self.clauses.contains(where: { has($0, at: index) }) { return index }
            if token.isSymbol("(") || token.isSymbol("[") { depth += 1 }
            if token.isSymbol(")") || token.isSymbol("]") { depth -= 1 }
            if depth < 0 { return index }
        }
        return tokens.endIndex
    }
}

extension TreeReader {
    /// What stands before `ASOF`, if this is the left side of such a join.
    static func beforeAsOf(_ node: Node?) -> Node? {
        guard let node, node.pointee.node_case == PG_QUERY__NODE__NODE_JOIN_EXPR,
            let right: Node = node.pointee.join_expr.pointee.rarg,
            right.pointee.node_case == PG_QUERY__NODE__NODE_RANGE_VAR,
            string(right.pointee.range_var.pointee.relname) == TimeJoins.mark
        else { return nil }
        return node.pointee.join_expr.pointee.larg
    }

    static func versions(_ node: Node?) -> PgQuery__RangeTableSample? {
        guard let node, node.pointee.node_case == PG_QUERY__NODE__NODE_RANGE_TABLE_SAMPLE else { return nil }
        let sample: PgQuery__RangeTableSample = node.pointee.range_table_sample.pointee
        return names(sample.method, sample.n_method) == [TimeJoins.mark] ? sample : nil
    }

    /// nil if it is an ordinary join.
    mutating func asOf(
        _ join: PgQuery__JoinExpr, _ kind: FromSyntax.JoinKind, _ condition: FromSyntax.JoinCondition
    ) throws(Failure) -> AsOfSyntax? {
        if let left: Node = Self.beforeAsOf(join.larg) {
            return AsOfSyntax(left: try source(left), right: try source(join.rarg), kind: kind, condition: condition)
        }
        guard let sample: PgQuery__RangeTableSample = Self.versions(join.rarg) else { return nil }
        let arguments: [ExpressionSyntax] = try expressions(Self.list(sample.args, sample.n_args))
        var right: FromSyntax = try source(sample.relation)
        if arguments.count > 1 {
            guard case .relation(let name, nil) = right, case .column(nil, let alias) = arguments[1].kind else {
                throw Failure(.syntaxError, "a table has one alias, which is a name", at: arguments[1].location)
            }
            right = .relation(name, AliasSyntax(name: alias, columns: []))
        }
        return AsOfSyntax(
            left: try source(join.larg), right: right, kind: kind, condition: condition, time: arguments[0])
    }
}
