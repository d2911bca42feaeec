internal import Dataflow

/// The limits on the size and depth of a statement that keep it from crashing the process. All are far above what
/// people write by hand.
enum Limits {
    /// The most bytes of one statement. Its tree takes up to 100 times as much.
    static let statementBytesMax = 1 << 20
    /// The most nested brackets in the text.
    static let nestingMax = 500
    /// The most levels of the syntax tree. Evaluation recurses over them, also on ordinary stacks.
    static let depthMax = 500
    /// The most operations of a plan that rows pass one after the other. Each calls the next on the same stack.
    static let planDepthMax: Int = 2_500
    /// Limits the depth of the tree that libpg_query builds, because it recurses without a limit of its own. This
    /// counts the tokens between commas, ANDs, ORs and brackets (or CASE and END), summed over the open brackets. Each
    /// JOIN and set operation counts as several. Operands of AND and OR form a list, so they do not add depth.
    static let chainMax = 20_000
    /// The most bytes of an identifier, as in PostgreSQL. Longer ones are refused, not cut.
    static let identifierBytesMax: Int = DerivedName.bytesMax
    /// The most bytes of a full name: a schema, a relation, and words such as `previous` and `dead`.
    static let fullNameBytesMax: Int = 3 * identifierBytesMax
    /// The most relations that a query reads. A relation counts each time it is used, also through views and WITH,
    /// because its plan is copied each time. Otherwise, a chain of views that each use the previous one twice would
    /// double at every step.
    static let relationsMax = 1_000
    /// The most sub-queries in FROM without an alias. Each causes the statement to be parsed again. The next one is
    /// refused, as in PostgreSQL 15.
    static let unnamedMax = 100
    /// The most sets of one GROUP BY, as in PostgreSQL.
    static let groupingSetsMax = 4096
    /// The most columns of a table or query, as in PostgreSQL.
    static let columnsMax = 1600

    /// The most arguments of a prepared statement, as in PostgreSQL.
    static let argumentsMax = 65_535

    /// Words that make the tree deeper, and how many tokens each counts as across AND and OR.
    private static let deepening = ["join", "union", "intersect", "except"]
    private static let deepeningTokens = 4

    /// Checks one statement's tokens.
    static func check(_ tokens: [Token], text: [UInt8]) throws(Failure) {
        guard text.count <= statementBytesMax else {
            throw Failure(
                .programLimitExceeded, "the statement has \(text.count) bytes; the limit is \(statementBytesMax)", at: 0
            )
        }
        // For each open bracket, the tokens since the last comma, and those of them that AND and OR do not end.
        var chains = [0]
        var kept = [0]
        var total = 0
        func open() {
            chains.append(0)
            kept.append(0)
        }
        func close() {
            guard chains.count > 1 else { return }
            total -= chains.removeLast()
            kept.removeLast()
        }
        func end(keeping count: Int) {
            total -= chains[chains.count - 1] - count
            chains[chains.count - 1] = count
            kept[kept.count - 1] = count
        }
        var budget = GrowthBudget(limit: statementBytesMax, used: text.count)
        for token in tokens {
            switch token.kind {
            case .number: try checkNumber(token, text, within: &budget)
            case .symbol(UInt8(ascii: "(")), .symbol(UInt8(ascii: "[")):
                open()
            case .symbol(UInt8(ascii: ")")), .symbol(UInt8(ascii: "]")):
                close()
            case .symbol(UInt8(ascii: ",")): end(keeping: 0)
            case .quotedIdentifier where token.longName(in: text) == nil: try checkIdentifier(token, text)
            case .word:
                try checkIdentifier(token, text)
                if token.isWord("and", in: text) || token.isWord("or", in: text) {
                    end(keeping: kept[kept.count - 1])
                } else if deepening.contains(where: { token.isWord($0, in: text) }) {
                    kept[kept.count - 1] += deepeningTokens
                } else if token.isWord("case", in: text) {
                    open()
                } else if token.isWord("end", in: text) {
                    close()
                }
            default: break
            }
            chains[chains.count - 1] += 1
            total += 1
            if chains.count > nestingMax || total > chainMax { throw tooDeep(at: token.range.lowerBound) }
        }
    }

    /// A number counts with all digits that its exponent stands for, unless a float could have that exponent.
    private static func checkNumber(_ token: Token, _ text: [UInt8], within budget: inout GrowthBudget) throws(Failure)
    {
        guard text[token.range].reversed().prefix(while: { $0 &- 0x30 <= 9 }).count > 3 else { return }
        do throws(RowFailure) {
            try text[token.range].withUnsafeBufferPointer { number throws(RowFailure) in
                try budget.take(exponentOf: number)
            }
        } catch {
            throw Failure(
                .programLimitExceeded,
                "the statement has more than \(statementBytesMax) bytes once the exponents of its numbers are written out",
                at: token.range.lowerBound, hint: "Split it into several statements.")
        }
    }

    /// The most operations of a plan with sub-queries. One that reads an outer query has a copy of that.
    private static let operationsMax: Int = 20_000

    static func check(_ plan: Plan, at location: Int) throws(Failure) {
        try DeepStack.checkWanted()
        var left: Int = operationsMax
        func fits(_ part: Plan) -> Bool {
            left -= 1
            return left >= 0 && part.inputs.allSatisfy(fits)
        }
        guard !fits(plan) else { return }
        throw Failure(
            .statementTooComplex, "the plan of these sub-queries has more than \(operationsMax) operations",
            at: location,
            hint: "Compute the inner ones in a materialized view.")
    }

    /// The most operations of a sub-query that depend on outer values. Each is rewritten for each query around it.
    private static let correlatedMax: Int = 300

    static func check(correlated plan: Plan) throws(Failure) {
        func count(_ part: Plan) -> Int {
            let below: Int = part.inputs.reduce(0) { $0 + count($1) }
            return below > 0 || !part.expressions.slots(.outer).isEmpty ? below + 1 : 0
        }
        guard count(plan) > correlatedMax else { return }
        throw Failure(
            .statementTooComplex, "more than \(correlatedMax) operations of this sub-query depend on outer queries",
            hint: "Compute the inner ones in a materialized view.")
    }

    static func tooDeep(at location: Int?) -> Failure {
        Failure(
            .statementTooComplex, "stack depth limit exceeded", at: location,
            hint:
                "The statement is nested too deeply: at most \(nestingMax) brackets and \(depthMax) levels of an expression."
        )
    }

    static func checkIdentifier(_ token: Token, _ text: [UInt8]) throws(Failure) {
        guard token.range.count > identifierBytesMax, let name = token.identifier(in: text),
            name.utf8.count > identifierBytesMax
        else { return }
        throw Failure(
            .nameTooLong, "identifier \"\(name.prefix(100))\" is too long", at: token.range.lowerBound,
            hint: "An identifier has at most \(identifierBytesMax) bytes.")
    }
}
