internal import Dataflow

/// The syntax of a `MATCH_RECOGNIZE (…)` clause, which finds sequences of rows that match a pattern. PostgreSQL's
/// grammar lacks the clause, so this type parses it itself. It also compiles the pattern into the steps of a
/// ``RowPattern``.
struct PatternSyntax: Sendable {
    indirect enum Term: Sendable {
        case variable(Int)
        case sequence([Term])
        case either(Term, Term)
        /// `most` is nil without a bound.
        case repeated(Term, least: Int, most: Int?, isGreedy: Bool)
    }

    let location: Int
    private(set) var partitionBy: [ExpressionSyntax] = []
    private(set) var orderBy: [SortSyntax] = []
    private(set) var measures: [(value: ExpressionSyntax, name: String)] = []
    private(set) var showsAllRows: Bool = false
    private(set) var skip: RowPattern.Skip = .pastLastRow
    private(set) var variables: [String] = []
    private(set) var term: Term = .sequence([])
    private(set) var within: ExpressionSyntax?
    /// The conditions of DEFINE, by pattern variable.
    private(set) var definitions: [Int: ExpressionSyntax] = [:]

    static let stepsMax: Int = 2_000

    private static let form: String =
        "MATCH_RECOGNIZE ([PARTITION BY …] ORDER BY time [MEASURES … AS name] [ONE ROW | ALL ROWS PER MATCH] [AFTER MATCH SKIP …] PATTERN (…) [WITHIN interval] DEFINE a AS …)"

    init(_ parser: inout StatementParser) throws(Failure) {
        location = parser.location
        do { try read(&parser) } catch {
            var failure: Failure = error
            if failure.code == .syntaxError { failure.hint = failure.hint ?? Self.form }
            throw failure
        }
    }

    private mutating func read(_ parser: inout StatementParser) throws(Failure) {
        try parser.expect("MATCH_RECOGNIZE (")
        while parser.take(partitionBy.isEmpty ? "PARTITION BY" : ",") {
            partitionBy.append(try parser.expression(before: ",", "ORDER BY"))
        }
        try parser.expect("ORDER BY")
        orderBy = try parser.postgres(
            parser.count(before: ["MEASURES", "ONE ROW", "ALL ROWS", "AFTER MATCH", "PATTERN ("]),
            after: "SELECT ORDER BY"
        ) { reader, node throws(Failure) in
            try reader.query(node).orderBy
        }
        var hasFinal: Bool = false
        while parser.take(measures.isEmpty ? "MEASURES" : ",") {
            if !["RUNNING AS", "RUNNING .", "FINAL AS", "FINAL ."].contains(where: { parser.sees($0) }),
                !parser.take("RUNNING"), parser.take("FINAL")
            {
                hasFinal = true
            }
            let value: ExpressionSyntax = try parser.expression(before: "AS")
            try parser.expect("AS")
            measures.append((value, try parser.identifier(allowsKeywords: true)))
        }
        showsAllRows = !parser.take("ONE ROW PER MATCH") && parser.take("ALL ROWS PER MATCH")
        _ = parser.take("OMIT EMPTY MATCHES") || parser.take("SHOW EMPTY MATCHES")
        if showsAllRows, hasFinal || parser.sees("WITH UNMATCHED") {
            throw .unsupported(
                "ALL ROWS PER MATCH with FINAL or unmatched rows", at: parser.location,
                hint: "Use a window over MATCH_NUMBER(), or a left join.")
        }
        // The clause AFTER MATCH may name a pattern variable, so it is read after the pattern.
        var after: StatementParser = parser
        if parser.sees("AFTER MATCH") { parser.rest.removeFirst(parser.count(before: ["PATTERN ("])) }
        try parser.expect("PATTERN (")
        term = try alternatives(&parser)
        try parser.expect(")")
        if after.take("AFTER MATCH") { try readSkip(&after) }
        if parser.take("WITHIN") { within = try parser.expression(before: "DEFINE") }
        while parser.take(definitions.isEmpty ? "DEFINE" : ",") {
            let place: Int = parser.location
            let own: Int = try variable(&parser)
            try parser.expect("AS")
            guard definitions.updateValue(try parser.expression(before: ","), forKey: own) == nil else {
                throw Failure(.duplicateAlias, "pattern variable \"\(variables[own])\" is defined twice", at: place)
            }
        }
        try parser.expect(")")
    }

    private func variable(_ parser: inout StatementParser) throws(Failure) -> Int {
        let place: Int = parser.location
        let name: String = try parser.identifier()
        guard let index: Int = variables.firstIndex(of: name) else {
            throw Failure(
                .undefinedObject, "the pattern has no variable \"\(name)\"", at: place,
                hint: Suggestion.hint(for: name, among: variables))
        }
        return index
    }

    private mutating func readSkip(_ parser: inout StatementParser) throws(Failure) {
        try parser.expect("SKIP")
        if parser.take("TO NEXT ROW") {
            skip = .toNextRow
        } else if !parser.take("PAST LAST ROW") {
            try parser.expect("TO")
            let isFirst: Bool = !parser.take("LAST") && parser.take("FIRST")
            var place = RowPattern.Position(variable: try variable(&parser))
            place.isFirst = isFirst
            skip = .to(place)
        }
        try parser.expect("PATTERN")
    }

    private mutating func alternatives(_ parser: inout StatementParser) throws(Failure) -> Term {
        var terms: [Term] = []
        repeat {
            let term: Term
            if parser.take("(") {
                term = try alternatives(&parser)
                try parser.expect(")")
            } else {
                if parser.sees("PERMUTE (") {
                    throw .unsupported("PERMUTE", at: parser.location, hint: "Write the orders: (a b | b a).")
                }
                let name: String =
                    parser.sees("^") || parser.sees("$") || parser.sees("{") ? "$" : try parser.identifier()
                if name.hasSuffix("$") {
                    throw .unsupported("an anchor or an exclusion in a pattern", at: parser.location)
                }
                term = .variable(variables.firstIndex(of: name) ?? variables.count)
                if !variables.contains(name) { variables.append(name) }
                guard variables.count <= 256 else {
                    throw Failure(.statementTooComplex, "a pattern has 256 variables at most", at: location)
                }
            }
            terms.append(try Self.quantified(term, &parser))
        } while !parser.sees(")") && !parser.sees("|")
        return parser.take("|") ? .either(.sequence(terms), try alternatives(&parser)) : .sequence(terms)
    }

    private static func quantified(_ term: Term, _ parser: inout StatementParser) throws(Failure) -> Term {
        var least: Int = 0
        var most: Int?
        if parser.take("{") {
            if !parser.sees(",") { least = Int(try parser.integer(in: 0...Int64(stepsMax))) }
            most =
                !parser.take(",")
                ? least : parser.sees("}") ? nil : Int(try parser.integer(in: Int64(least)...Int64(stepsMax)))
            try parser.expect("}")
        } else if parser.take("+") {
            least = 1
        } else if parser.take("?") {
            most = 1
        } else if !parser.take("*") {
            return term
        }
        return .repeated(term, least: least, most: most, isGreedy: !parser.take("?"))
    }
}

extension PatternSyntax.Term {
    var mayBeEmpty: Bool {
        switch self {
        case .variable: false
        case .sequence(let terms): terms.allSatisfy(\.mayBeEmpty)
        case .either(let first, let second): first.mayBeEmpty || second.mayBeEmpty
        case .repeated(let term, let least, _, _): least == 0 || term.mayBeEmpty
        }
    }

    func compile(into steps: inout [RowPattern.Step], at location: Int) throws(Failure) {
        guard steps.count <= PatternSyntax.stepsMax else {
            throw Failure(
                .statementTooComplex, "the pattern has more than \(PatternSyntax.stepsMax) steps", at: location,
                hint: "Count rows in DEFINE: count(a.*) <= 5000.")
        }
        /// Appends a placeholder for a step whose target is not known yet, and returns its index.
        func reserve() -> Int {
            steps.append(.accept)
            return steps.count - 1
        }
        switch self {
        case .variable(let variable): steps.append(.row(variable))
        case .sequence(let terms): for term in terms { try term.compile(into: &steps, at: location) }
        case .either(let first, let second):
            let choice: Int = reserve()
            try first.compile(into: &steps, at: location)
            let jump: Int = reserve()
            try second.compile(into: &steps, at: location)
            steps[choice] = .choice(first: choice + 1, second: jump + 1)
            steps[jump] = .jump(steps.count)
        case .repeated(let term, let least, let most, let isGreedy):
            guard !term.mayBeEmpty else {
                throw .unsupported(
                    "repeating a part of a pattern that may be empty", at: location,
                    hint: "Make the repeated part require at least one row, as in (a+ | b)*.")
            }
            for _ in 0..<least { try term.compile(into: &steps, at: location) }
            var choices: [Int] = []
            for _ in least..<(most ?? least + 1) {
                choices.append(reserve())
                try term.compile(into: &steps, at: location)
            }
            if most == nil { steps.append(.jump(choices[0])) }
            for choice in choices {
                steps[choice] =
                    isGreedy
                    ? .choice(first: choice + 1, second: steps.count) : .choice(first: steps.count, second: choice + 1)
            }
        }
    }
}
