package import Dataflow

// A *release* is a deployed change of the pipeline's SQL, and a `ReleaseDraft` lists what it is to change. This file
// builds a draft from the SQL that a user submits. That is either a *pipeline file*, which declares all tables, views
// and sinks, and whose statements are sorted here by kind, or a single CREATE OR REPLACE statement. The file also
// parses GATE rules, such as `GATE totals CHANGES AT MOST 5 PERCENT`, which block a release whose results differ too
// much from the present ones.

extension ReleaseDraft {
    /// Reads a pipeline file. `name` is nil for a text that only adds and changes relations.
    package init(text: String, file name: PipelineName?, own: [any CustomStatement.Type]) throws(SQLError) {
        self.init(source: name?.name ?? "a statement", tag: "APPLY RELEASE")
        file = name?.stored
        for parsed in try SQLCompiler.parse(text, own: own) {
            var statement: Statement = Statement(parsed.text)
            statement.position = parsed.position
            let words: [String] = parsed.words(2)
            if case .own(let gate as GateRule) = parsed.syntax {
                rules.append(gate.rule(parsed.text))
            } else if case .own(let family) = parsed.syntax,
                [["create", "sources"], ["create", "sinks"]].contains(words)
            {
                families.append(family)
            } else if CreateHeader(parsed.text)?.isTemporary == false, !parsed.isWrite {
                if parsed.lacksColumns { lackingColumns[statements.count] = parsed }
                statements.append(statement)
            } else if try parsed.isAboutRights {
                rights.append(parsed)
            } else if parsed.isPrelude {
                schemas.append(statement)
            } else if words.first == "comment" || words == ["create", "index"] || words == ["create", "unique"] {
                additions.append(statement)
            } else {
                throw SQLError(
                    code: .featureNotSupported,
                    message:
                        "a pipeline file may hold only CREATE statements of tables, views, sinks, functions, enums, expectations, alerts, indexes, schemas and connections, comments, roles, grants, policies, and GATE rules",
                    position: parsed.position, hint: "Run other statements with: dataprism sql")
            }
        }
        // Files may come in any order.
        rights =
            rights.filter { $0.words(2) == ["create", "role"] } + rights.filter { $0.words(1) == ["drop"] }
            + rights.filter { $0.words(2) != ["create", "role"] && $0.words(1) != ["drop"] }
        terms = Release.Terms()
        terms?.rights = rights.map(\.text)
        guard statements.isEmpty, families.isEmpty else { return }
        throw SQLError(code: .syntaxError, message: "the file has no statements that create a table, a view or a sink")
    }

    /// The full name and the kind of what each statement creates.
    package var created: [(name: String, kind: DefinitionKind?)] {
        statements.map { CreateHeader($0.text) }.map { ($0?.name.text ?? "", $0?.kind) }
    }

    /// Adds sources without columns, before all that may read them.
    package mutating func add(sources texts: [String]) throws(SQLError) {
        lackingColumns = Dictionary(uniqueKeysWithValues: lackingColumns.map { ($0.key + texts.count, $0.value) })
        for (place, text) in texts.enumerated() { lackingColumns[place] = try SQLCompiler.parse(text).first }
        statements = texts.map { Statement($0) } + statements
    }

    /// The catalog with those of its schemas and connections that can be created.
    package func withPrelude(_ given: Catalog, _ connectors: [ConnectorDescription]) -> Catalog {
        prelude(given, connectors).reduce(into: given) { $0.apply($1) }
    }

    /// Returns the operations that create the draft's schemas and connections. Statements that fail are skipped.
    package func prelude(_ given: Catalog, _ connectors: [ConnectorDescription]) -> [CatalogOperation] {
        var catalog: Catalog = given
        var all: [CatalogOperation] = []
        for statement in schemas {
            guard
                case .success(.change(let operations, _)) = Result(catching: { try statement.bind(catalog, connectors) }
                )
            else { continue }
            for operation in operations { catalog.apply(operation) }
            all += operations
        }
        return all
    }

    /// A hash of the draft's statements. Two drafts with the same words have the same digest.
    package var digest: String {
        let texts: [String] = (schemas + statements + additions).map(\.text) + rules.map(\.text)
        let hash: UInt64 = FNV1a.hash64(SourceText(texts.joined(separator: ";")).words.joined(separator: " ").utf8)
        return String(hash, radix: 16)
    }
}

extension ParsedStatement {
    /// Whether the statement is one of ``Release/Terms/rights``.
    package var isAboutRights: Bool {
        get throws(SQLError) {
            let words: [String] = words(32)
            switch (words.first, words.dropFirst().first) {
            case ("grant", _), ("revoke", _), ("drop", "policy"), ("create", "policy"): return true
            case ("create", "role") where !words.contains("password") && !words.contains("login"): return true
            case ("create", "role"), ("create", "user"):
                throw SQLError(
                    code: .featureNotSupported, message: "users and passwords do not belong in a project",
                    position: position, hint: "Grant to a role here, and create its users with: dataprism sql")
            default: return words.first == "alter" && words.suffix(3) == ["row", "level", "security"]
            }
        }
    }
}

/// A rule that a release must keep. It stands in the pipeline file.
struct GateRule: CustomStatement {
    static let form: String =
        "GATE {view | ALL} {UNCHANGED | CHANGES AT MOST n {ROWS | PERCENT}} [WHERE condition] or GATE {expectation | ALL} {MET | VIOLATED BY AT MOST n ROWS}"
    private var isExpectation: Bool = false
    private var relation: String?
    private var condition: String?
    private var limit: Double = 0
    private var isPercent: Bool = false

    init(_ parser: inout StatementParser) throws(Failure) {
        if !parser.take("ALL") { relation = try parser.name().text }
        if parser.take("MET") || parser.sees("VIOLATED") {
            isExpectation = true
            guard parser.take("VIOLATED") else { return }
            try parser.expect("BY AT MOST")
            limit = Double(try parser.integer(in: 0...(.max)))
            if !parser.take("ROW") { try parser.expect("ROWS") }
            return
        }
        if !parser.take("UNCHANGED") {
            try parser.expect("CHANGES AT MOST")
            guard let token: Token = parser.rest.first, case .number = token.kind,
                let number: Double = Double(String(decoding: parser.text[token.range], as: UTF8.self)), number.isFinite
            else { throw parser.unexpected() }
            parser.rest.removeFirst()
            (limit, isPercent) = (number, parser.take("PERCENT") || parser.take("%"))
            if !isPercent, !parser.take("ROW") { try parser.expect("ROWS") }
        }
        let location: Int = parser.location
        guard parser.take("WHERE") else { return }
        guard relation != nil else {
            throw .unsupported("GATE ALL with a condition", at: location, hint: "Name a view.")
        }
        condition = SQLText.text(of: parser.rest, in: parser.text)
        _ = try parser.expression()
    }

    fileprivate func rule(_ text: String) -> Release.Rule {
        var rule: Release.Rule = Release.Rule(
            relation: relation, condition: condition, limit: limit, isPercent: isPercent, text: text)
        rule.isExpectation = isExpectation ? true : nil
        return rule
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        .nothing(notice: "a GATE rule counts only when its file is released, skipping")
    }
}

/// A release of one materialized view.
struct ReplaceView: CustomStatement {
    static let form: String = "CREATE OR REPLACE MATERIALIZED VIEW name AS query"
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name(allowsKeywords: true)
        // The rest is read when it is compiled.
        parser.rest = []
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try bind(binder, as: .materializedView) }

    /// `kind` is the kind of relation that the statement names.
    func bind(_ binder: StatementBinder, as kind: DefinitionKind) throws(Failure) -> BoundStatement {
        let placed: NameSyntax = try binder.catalog.placed(name)
        guard let old: Relation = binder.catalog[named: placed.text], !binder.isExplained else {
            return try create(binder)
        }
        guard DefinitionKind(old.kind) == kind else {
            throw Failure(.wrongObjectType, "\"\(name.name)\" is not \(DropBinder.one(kind.word))", at: name.location)
        }
        return binder.release(of: old, tag: "CREATE \(kind.rawValue)")
    }

    private func create(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let plain: String = CreateHeader(binder.text)?.plain ?? binder.text
        var inner: StatementBinder = StatementBinder(
            catalog: binder.catalog, connectors: binder.connectors, text: plain)
        inner.isExplained = binder.isExplained
        do throws(Failure) {
            guard !binder.isExplained else { throw Failure.unsupported("EXPLAIN with OR REPLACE", at: nil) }
            return try inner.bind(try StatementParser.stored(plain))
        } catch {
            var failure: Failure = error
            failure.location = error.location.map { $0 < 0 ? $0 : $0 + binder.text.utf8.count - plain.utf8.count }
            throw failure
        }
    }
}

extension StatementBinder {
    /// This CREATE OR REPLACE statement as a release.
    func release(of old: Relation, tag: String) -> BoundStatement {
        release("CREATE OR REPLACE \(old.kind.word.uppercased()) \(old.name)", replacing: old.id, tag: tag)
    }

    func release(_ source: String, replacing old: RelationID?, tag: String) -> BoundStatement {
        var draft: ReleaseDraft = ReleaseDraft(source: source, tag: tag)
        var statement: ReleaseDraft.Statement = ReleaseDraft.Statement(text, replaces: old)
        (statement.position, statement.searchPath, statement.style) = (
            1, catalog.searchPath, TextStyle.current ?? .standard
        )
        draft.statements = [statement]
        return .action(draft)
    }
}
