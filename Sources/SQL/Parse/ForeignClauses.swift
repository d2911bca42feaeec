internal import CPgQuery
internal import Dataflow

/// Dataprism accepts a few clauses of other SQL dialects, such as `QUALIFY`, but uses PostgreSQL's parser, which lacks
/// them. This type finds the text edits that disguise each clause as valid PostgreSQL, with a special name (`mark`) by
/// which ``TreeReader`` recognises the clause in the tree. The clauses' words are not reserved and may be ordinary
/// names, so ``Excerpt`` makes these edits only after the parser has refused the text.
/// - `QUALIFY x` becomes `WINDOW mark AS (PARTITION BY x)`.
/// - `lag(x) IGNORE NULLS` and `lag(x IGNORE NULLS)` become `lag(x, mark)`.
/// - `t MATCH_RECOGNIZE (…)` becomes `t CROSS JOIN mark()`. ``PatternSyntax`` reads the rest.
/// - A generated column that is `VIRTUAL`, or has no such word, becomes `STORED`. They are the same in Dataprism.
struct ForeignClauses {
    static let mark: String = "? clause"

    let tokens: ArraySlice<Token>
    let text: [UInt8]

    private static let afterQualify: [String] = [
        "window", "order", "limit", "offset", "fetch", "for", "union", "intersect", "except", "emit", "returning", "on",
    ]

    var edits: [TimeJoins.Edit] {
        var edits: [TimeJoins.Edit] = []
        var index: Int = tokens.startIndex + 1
        while index < tokens.endIndex - 1 {
            if has("match_recognize", at: index), tokens[index + 1].isSymbol("(") {
                let last: Int = min(tokens[(index + 1)...].bracketed.endIndex, tokens.endIndex - 1)
                edits.append((span(index, last), "CROSS JOIN \"\(Self.mark)\"()"))
                index = last
            } else if has("qualify", at: index), TimeJoins(tokens: tokens, text: text).endsValue(at: index - 1),
                !has("by", at: index - 1),
                !tokens[index + 1].isSymbol(","), !tokens[index + 1].isSymbol(")"), !has("from", at: index + 1)
            {
                edits += qualify(at: index)
            } else if has("nulls", at: index + 1), has("ignore", at: index) || has("respect", at: index) {
                edits += nulls(at: index)
            } else if has("always", at: index - 1), has("as", at: index), tokens[index + 1].isSymbol("(") {
                let last: Int = min(tokens[(index + 1)...].bracketed.endIndex, tokens.endIndex - 1)
                if !has("stored", at: last + 1) {
                    edits.append((span(last, has("virtual", at: last + 1) ? last + 1 : last), ") STORED"))
                }
            }
            index += 1
        }
        return edits
    }

    private func has(_ word: String, at index: Int) -> Bool {
        tokens.indices.contains(index) && tokens[index].isWord(word, in: text)
    }

    private func span(_ first: Int, _ last: Int) -> Range<Int> {
        tokens[first].range.lowerBound..<tokens[last].range.upperBound
    }

    /// The first of these tokens that passes the test outside of brackets, or that is a bracket around them.
    private func first(in indices: some Sequence<Int>, opening: Unicode.Scalar, where test: (Int) -> Bool) -> Int? {
        var depth: Int = 0
        return indices.first { index in
            if tokens[index].isSymbol("(") || tokens[index].isSymbol(")") {
                depth += tokens[index].isSymbol(opening) ? 1 : -1
            }
            return depth < 0 || depth == 0 && test(index)
        }
    }

    private func qualify(at index: Int) -> [TimeJoins.Edit] {
        let before: Int? = first(in: tokens[..<index].indices.reversed(), opening: ")") {
            has("window", at: $0) || has("select", at: $0)
        }
        let end: Int =
            first(in: index + 1..<tokens.endIndex, opening: "(") { place in
                Self.afterQualify.contains { has($0, at: place) }
                    || has("with", at: place) && !has("time", at: place + 1)
            } ?? tokens.endIndex
        let lead: String = before.map { has("window", at: $0) } == true ? "," : "WINDOW"
        let behind: Int = tokens[end - 1].range.upperBound
        return [
            (tokens[index].range, "\(lead) \"\(Self.mark)\" AS (PARTITION BY "),
            has("window", at: end) ? (tokens[end].range, "),") : (behind..<behind, ")"),
        ]
    }

    private func nulls(at index: Int) -> [TimeJoins.Edit] {
        let argument: String = has("ignore", at: index) ? ", \"\(Self.mark)\"" : " "
        if has("over", at: index + 2), tokens[index - 1].isSymbol(")") {
            return [(span(index - 1, index + 1), argument + ")")]
        }
        return tokens[(index + 2)...].first?.isSymbol(")") == true ? [(span(index, index + 1), argument)] : []
    }
}

extension TreeReader {
    /// nil unless the join stands for `MATCH_RECOGNIZE`.
    mutating func pattern(_ join: PgQuery__JoinExpr) throws(Failure) -> FromSyntax? {
        guard var parser: StatementParser = parser, join.rarg.pointee.node_case == PG_QUERY__NODE__NODE_RANGE_FUNCTION,
            case let range = join.rarg.pointee.range_function.pointee,
            let item: PgQuery__List = Self.list(range.functions, range.n_functions).first?.pointee.list.pointee,
            let node: Node = Self.list(item.items, item.n_items).first,
            node.pointee.node_case == PG_QUERY__NODE__NODE_FUNC_CALL,
            case let call = node.pointee.func_call.pointee,
            Self.names(call.funcname, call.n_funcname) == [ForeignClauses.mark]
        else { return nil }
        parser.rest = parser.rest.drop { $0.range.lowerBound < call.location }
        let pattern = try PatternSyntax(&parser)
        // It belongs to the last relation before it.
        let left: FromSyntax = try source(join.larg)
        guard case .join(let first, let last, let kind, .cross, nil) = left else {
            return .pattern(left, pattern, alias(range.alias))
        }
        return .join(first, .pattern(last, pattern, alias(range.alias)), kind, .cross, nil)
    }
}
