internal import Dataflow

/// The statement CREATE EXPECTATION, which declares a rule about the quality of data, such as `ON orders CHECK (amount
/// > 0)`. An expectation is stored as a materialized view of the rows that violate it. `ON VIOLATION` says whether such
/// rows are only counted, or also have an effect: `EXCLUDE`, for example, keeps them from the relation's readers.
///
/// The file also replaces and drops expectations, and prints their definitions.
struct CreateExpectation: CustomStatement {
    static let form: String =
        "CREATE EXPECTATION name {ON relation CHECK (condition) [ON VIOLATION {COUNT | EXCLUDE | HOLD}] | [ON relation, …] [ON VIOLATION {COUNT | HOLD}] [WITH (grace = '…')] AS query}"
    /// The view of the violations, without the grace time.
    let view: CreateViewSyntax
    private(set) var action: Expectation.Action = .count
    private(set) var targets: [NameSyntax] = []
    private var check: String?
    private(set) var options: [OptionSyntax] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        let ifNotExists: Bool = parser.take("IF NOT EXISTS")
        let name: NameSyntax = try parser.name(isNew: true)
        if !Self.seesAction(parser), parser.take("ON") {
            repeat { targets.append(try parser.name()) } while parser.take(",")
        }
        var query: QuerySyntax?
        if targets.count == 1, parser.take("CHECK") {
            try parser.expect("(")
            let tokens: ArraySlice<Token> = parser.rest
            let condition: ExpressionSyntax = try parser.expression()
            check = try Self.text(of: tokens[..<parser.rest.startIndex], on: targets[0], parser.text)
            try parser.expect(")")
            query = QuerySyntax(targets[0], where: Self.opposite(of: condition))
        }
        let location: Int = parser.location
        if parser.take("ON VIOLATION") {
            guard let found = Expectation.Action.allCases.first(where: { parser.take($0.rawValue) }) else {
                throw parser.unexpected()
            }
            action = found
        }
        if query == nil {
            guard action != .exclude else {
                throw .unsupported(
                    "EXCLUDE with a query", at: location, hint: "Use a CHECK on a view that joins the relations.")
            }
            if parser.take("WITH") { options = try parser.options() }
            try parser.expect("AS")
        }
        let rows: QuerySyntax = if let query { query } else { try parser.query() }
        view = CreateViewSyntax(name: name, ifNotExists: ifNotExists, columns: [], query: rows, isMaterialized: true)
    }

    /// Returns the test that is true where the condition is false. A comparison stays a comparison, so that it may have
    /// `now()`.
    private static func opposite(of condition: ExpressionSyntax) -> ExpressionSyntax {
        var result: ExpressionSyntax = condition
        result.kind = .isTruth(condition, false, negated: false)
        if case .binary(let symbol, let left, let right) = condition.kind,
            let other: String = ["<": ">=", "<=": ">", ">": "<=", ">=": "<"][symbol]
        {
            result.kind = .binary(other, left, right)
        }
        return result
    }

    private static func seesAction(_ parser: StatementParser) -> Bool {
        Expectation.Action.allCases.contains { parser.sees("ON VIOLATION \($0.rawValue)") }
    }

    /// The condition without its relation's name before the columns, because that name may change.
    private static func text(of tokens: ArraySlice<Token>, on target: NameSyntax, _ text: [UInt8]) throws(Failure)
        -> String
    {
        if let inner: Token = tokens.first(where: { $0.isWord("select", in: text) || $0.isWord("table", in: text) }) {
            throw .unsupported(
                "a sub-query in CHECK", at: inner.range.lowerBound,
                hint: "Write a query whose rows are the violations: CREATE EXPECTATION name AS SELECT …")
        }
        var (bytes, from): ([UInt8], Int) = ([], tokens.first?.range.lowerBound ?? 0)
        for place in tokens.indices.dropLast(2) where tokens[place + 1].isSymbol(".") {
            let word: String? = tokens[place].identifier(in: text)
            let isSchema: Bool = tokens[place + 2].identifier(in: text) == target.name && place + 3 < tokens.endIndex
            guard word == target.name || isSchema && tokens[place + 3].isSymbol(".") else { continue }
            bytes += text[from..<tokens[place].range.lowerBound]
            from = tokens[place + 2].range.lowerBound
        }
        return String(decoding: bytes + text[from..<(tokens.last?.range.upperBound ?? from)], as: UTF8.self)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var view: CreateViewSyntax = view
        view.name = try binder.catalog.placed(view.name)
        let bound: BoundStatement = try binder.create(view.name, ifNotExists: view.ifNotExists) { () throws(Failure) in
            view.query = try withGrace(view.query, binder.catalog)
            view.seesAllRows = check != nil
            var made: (Deployment, Lowering) = try ViewBinder.bind(view, binder.text, catalog: binder.catalog)
            if action == .exclude, let check, let target: Relation = binder.catalog[targets[0]],
                try QueryBinder(catalog: binder.catalog, mode: .maintained).readsClock(check, on: target)
            {
                throw .unsupported("EXCLUDE with now()", at: nil, hint: "Compare with the row's _append_time instead.")
            }
            made.0.relation.kind = .expectation(
                Expectation(
                    action: action,
                    targets: try targets(
                        among: made.0.relation.dependencies.filter { binder.catalog[$0]?.kind != .type }, binder),
                    check: check.map(binder.catalog.withQualifiedTypes)))
            return made
        }
        guard case .create(let new, _) = bound, action == .exclude,
            binder.catalog.hasReaders(new.relation.dependencies)
        else { return bound }
        return binder.release("CREATE EXPECTATION \(view.name.text)", replacing: nil, tag: "CREATE EXPECTATION")
    }

    private func targets(among inputs: [RelationID], _ binder: StatementBinder) throws(Failure) -> [RelationID] {
        var ids: Set<RelationID> = []
        for name in targets {
            let target: Relation = try binder.relation(name)
            guard inputs.contains(target.id) else {
                throw Failure(
                    .invalidTableDefinition, "the query does not name \"\(name.text)\"", at: name.location,
                    hint: "ON takes some of the relations that the query names. Without ON, it is about all of them.")
            }
            ids.insert(target.id)
        }
        return targets.isEmpty ? inputs : ids.sorted()
    }

    /// Applies the option `grace`: wraps the query so that a row counts as a violation only once its time is older than
    /// the grace time. The log's clock decides, so computing the view again from the log gives the same result.
    private func withGrace(_ query: QuerySyntax, _ catalog: Catalog) throws(Failure) -> QuerySyntax {
        if let other: OptionSyntax = options.first(where: { $0.name != "grace" }) {
            throw Failure(
                .invalidParameterValue, "unknown option \"\(other.name)\" of an expectation", at: other.location,
                hint: "Its option is grace = '1 minute'.")
        }
        guard let grace: OptionSyntax = options.last else { return query }
        let length: Int64 = try grace.length()
        let columns: [BoundQuery.Column] = try QueryBinder(catalog: catalog, mode: .maintained)
            .bind(query, isTop: true).columns.filter { ClockTypes.all.contains($0.type) }
        guard
            let time = columns.first(where: { $0.name == "since" })
                ?? columns.first(where: { $0.name == "_append_time" })
        else {
            throw Failure(
                .undefinedColumn, "a grace time needs a timestamp \"since\" in each row", at: grace.location,
                hint: "Select the time at which the violation began, such as p._append_time AS since.")
        }
        let now: String = time.type == .timestamp ? "(now() AT TIME ZONE 'UTC')" : "now()"
        let test: String = "\(time.name) <= \(now) - interval '\(length / 1_000) milliseconds'"
        guard case .query(var outer) = try StatementParser.stored("SELECT * FROM q WHERE \(test)"),
            case .select(var select) = outer.body
        else { preconditionFailure("a query is a query") }
        select.from = [.subquery(query, AliasSyntax(name: "q", columns: []), isLateral: false)]
        outer.body = .select(select)
        return outer
    }
}

struct ReplaceExpectation: CustomStatement {
    static let form: String = "CREATE OR REPLACE EXPECTATION name …"
    private let replace: ReplaceView

    init(_ parser: inout StatementParser) throws(Failure) { replace = try ReplaceView(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        try replace.bind(binder, as: .expectation)
    }
}

struct DropExpectation: CustomStatement {
    static let form: String = "DROP EXPECTATION [IF EXISTS] name, … [CASCADE]"
    private let drop: DropSyntax

    init(_ parser: inout StatementParser) throws(Failure) { drop = try DropSyntax(.expectation, &parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let bound: BoundStatement = try binder.drop(drop)
        guard case .drop(let ids) = bound, binder.catalog.usedExclusion(among: ids) != nil else { return bound }
        // The views downstream must get the rows that the expectation has kept out, so a release builds new versions of
        // them.
        var draft: ReleaseDraft = ReleaseDraft(
            source: "DROP EXPECTATION \(drop.names.map(\.text).joined(separator: ", "))", tag: "DROP EXPECTATION")
        draft.dropped = Set(ids)
        return .action(draft)
    }
}

extension StatementSyntax {
    /// The view that the statement creates. nil unless it creates a view or an expectation.
    var view: CreateViewSyntax? {
        switch self {
        case .createView(let view): view
        case .own(let expectation as CreateExpectation): expectation.view
        default: nil
        }
    }
}

extension OptionSyntax {
    /// Returns the option's value as a length of time in microseconds.
    func length() throws(Failure) -> Int64 {
        if let length: Int64 = OptionType.microseconds(value) { return length }
        throw Failure(
            .invalidParameterValue, "invalid value for option \"\(name)\": \"\(value)\"", at: location,
            hint: "It is a length of time without months, such as '5 minutes'.")
    }
}

extension Relation {
    /// The CREATE statement of an expectation, with the present names of its relations. `query` gives that part.
    func statement(
        of own: Expectation, in catalog: Catalog, query: () throws(Failure) -> String
    ) throws(Failure) -> String {
        let head: String = "CREATE EXPECTATION \(SQLText.typed(self))"
        let on: String =
            " ON " + own.targets.compactMap { catalog[$0] }.map { SQLText.typed($0) }.joined(separator: ", ")
        let action: String = own.action == .count ? "" : " ON VIOLATION \(own.action.rawValue.uppercased())"
        if let check: String = own.check { return "\(head)\(on) CHECK (\(check))\(action)" }
        guard case .own(let written as CreateExpectation) = try StatementParser.stored(statement) else {
            return statement
        }
        let options: String = DefinitionPrinter.with(written.options.map { ($0.name, $0.value) })
        return "\(head)\(written.targets.isEmpty ? "" : on)\(action)\(options) AS \(try query())"
    }
}
