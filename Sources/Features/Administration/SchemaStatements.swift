internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// Three small statements: `ALTER … SET SCHEMA` moves a relation, `SHOW CREATE` prints a relation's definition, and `SET
// CONSTRAINTS` says when a transaction checks its keys.

/// The statement `ALTER … SET SCHEMA`, which moves a relation into another schema. As with a rename, its rows, its
/// readers and a table's topic stay.
struct SetSchema: CustomStatement {
    static let form: String = "ALTER {TABLE | VIEW | MATERIALIZED VIEW | SINK} name SET SCHEMA schema"
    private let kind: AlteredKind
    private let ifExists: Bool
    private let name: NameSyntax
    private let schema: String

    init(_ parser: inout StatementParser) throws(Failure) {
        kind = try AlteredKind(&parser)
        ifExists = parser.take("IF EXISTS")
        name = try parser.name()
        try parser.expect("SET SCHEMA")
        schema = try parser.identifier()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "relation \"\(name.text)\" does not exist, skipping")
        }
        let relation: Relation = try kind.relation(name, binder)
        _ = try binder.catalog.namespace(schema, at: nil)
        guard relation.schemaName != schema else {
            return .nothing(notice: "relation \"\(name.name)\" is in schema \"\(schema)\" already, skipping")
        }
        return .change([try binder.move(relation, to: schema)], tag: kind.tag)
    }
}

/// The statement `SHOW CREATE`, which prints a relation's definition. A definition may reveal what a view hides, so
/// only the relation's owner and operators may see it.
struct ShowCreate: CustomStatement {
    static let form: String = "SHOW CREATE [TABLE | VIEW | MATERIALIZED VIEW | SINK] name"
    private let kind: DefinitionKind?
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        var ahead: StatementParser = parser
        let word: DefinitionKind? = ahead.relationKind()
        // A relation may be called `source` or `view`.
        kind = ahead.isAtEnd || ahead.sees(".") ? nil : word
        if kind != nil { parser = ahead }
        name = try parser.name()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let isView: Bool = kind == .view && binder.catalog[name]?.isQueryable == true
        let relation: Relation = try binder.relation(name, ofKind: isView ? nil : kind)
        let text: String = SQLText.definition(of: relation, in: binder.catalog)
        return .action("SHOW CREATE", needs: [.steer(relation.id)], isReadOnly: true) { _ in
            StatementResult(.shown([("name", .text), ("statement", .text)], [[.text(relation.name), .text(text)]]))
        }
    }
}

/// Says when the transaction checks its deferrable unique and foreign keys.
struct SetConstraints: CustomStatement {
    static let form: String = "SET CONSTRAINTS {ALL | name, …} {DEFERRED | IMMEDIATE}"

    /// The names of the constraints. An empty list stands for ALL.
    private var names: [String] = []
    private let areDeferred: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        if !parser.take("ALL") {
            repeat { names.append(try parser.name(allowsKeywords: true).name) } while parser.take(",")
        }
        areDeferred = parser.take("DEFERRED")
        if !areDeferred { try parser.expect("IMMEDIATE") }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let tag: String = "SET CONSTRAINTS"
        var action: Action = Action(
            name: tag, needs: [.logIn], isReadOnly: true, body: { _ in StatementResult(.session(tag)) })
        action.onSession = { (session) async throws(SessionError) in
            try await session.setConstraints(names, areDeferred: areDeferred)
        }
        return .action(action)
    }
}
