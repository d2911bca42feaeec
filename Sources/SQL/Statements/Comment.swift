package import Dataflow

/// The statement COMMENT ON, which stores or removes the comment of a relation, a column, a constraint, an index, a
/// schema or a function.
struct CommentOn: CustomStatement {
    static let form: String =
        "COMMENT ON {TABLE | VIEW | MATERIALIZED VIEW | SINK | COLUMN | CONSTRAINT | INDEX | SCHEMA | FUNCTION} name IS {'text' | NULL}"
    private static let bytesMax: Int = 8 << 10

    private enum Subject: Sendable {
        /// `kind` is nil if the statement accepts any kind of relation.
        case relation(NameSyntax, kind: DefinitionKind?, RelationPart)
        case index(NameSyntax)
        case schema(String)
        case function(FunctionName)
    }

    private let subject: Subject
    private let text: String?

    init(_ parser: inout StatementParser) throws(Failure) {
        subject = try Self.subject(&parser)
        try parser.expect("IS")
        let location: Int = parser.location
        let given: String = parser.take("NULL") ? "" : try parser.string()
        guard given.utf8.count <= Self.bytesMax else {
            throw Failure(
                .programLimitExceeded, "the comment has \(given.utf8.count) bytes; the limit is \(Self.bytesMax)",
                at: location)
        }
        text = given.isEmpty ? nil : given
    }

    private static func subject(_ parser: inout StatementParser) throws(Failure) -> Subject {
        if let kind: DefinitionKind = parser.relationKind() { return .relation(try parser.name(), kind: kind, .whole) }
        if parser.take("SCHEMA") { return .schema(try parser.identifier()) }
        if parser.take("FUNCTION") { return .function(try FunctionName(&parser)) }
        if parser.take("INDEX") { return .index(try parser.name()) }
        if parser.take("CONSTRAINT") {
            let name: String = try parser.identifier()
            try parser.expect("ON")
            return .relation(try parser.name(), kind: .table, .constraint(name))
        }
        try parser.expect("COLUMN")
        let location: Int = parser.location
        var parts: [String] = [try parser.identifier()]
        while parser.take(".") { parts.append(try parser.identifier(allowsKeywords: true)) }
        let column: String = parts.removeLast()
        guard !parts.isEmpty else { throw Failure(.syntaxError, "column name must be qualified", at: location) }
        return .relation(try NameSyntax(parts: parts, location: location), kind: nil, .column(column))
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        .change([try operation(binder)], tag: "COMMENT")
    }

    private func operation(_ binder: StatementBinder) throws(Failure) -> CatalogOperation {
        switch subject {
        case .schema(let name):
            var namespace: Namespace = try binder.catalog.namespace(name, at: nil)
            namespace.comment = text
            return .setSchema(namespace)
        case .function(let name): return .comment(try binder.catalog.function(name).id, .whole, text: text)
        case .index(let name):
            guard let found = binder.catalog.index(name.name, in: name.qualifier) else {
                throw Failure(.undefinedTable, "relation \"\(name.text)\" does not exist", at: name.location)
            }
            var index: RelationIndex = found.index
            index.comment = text
            return .index(found.relation.id, name: index.name, index)
        case .relation(let name, let kind, let part):
            let relation: Relation = try binder.relation(name, ofKind: kind)
            switch part {
            case .column(let column) where !relation.columns.contains(where: { $0.name == column }):
                throw Failure(
                    .undefinedColumn, "column \"\(column)\" of relation \"\(name.text)\" does not exist",
                    hint: Suggestion.hint(for: column, among: relation.columns.map(\.name)))
            case .constraint(let wanted) where !relation.allConstraints.contains(where: { $0.name == wanted }):
                throw Failure(.undefinedObject, "constraint \"\(wanted)\" for table \"\(name.name)\" does not exist")
            default: return .comment(relation.id, part, text: text)
            }
        }
    }
}

extension StatementParser {
    /// Reads `TABLE`, `SOURCE`, `VIEW`, `MATERIALIZED VIEW` or `SINK`, or the word for an expectation, an alert or a type.
    package mutating func relationKind() -> DefinitionKind? {
        let kinds: [DefinitionKind] = [.table, .view, .materializedView, .sink, .expectation, .alert, .type]
        return take("SOURCE") ? .table : kinds.first { take($0.rawValue) }
    }
}

extension StatementBinder {
    /// Looks up a relation that the client may see, and checks its kind. `kind` comes from
    /// ``StatementParser/relationKind()``, and nil accepts any kind.
    package func relation(_ name: NameSyntax, ofKind kind: DefinitionKind?) throws(Failure) -> Relation {
        let found: Relation = try relation(name)
        try catalog.check(.see, found.id, at: name.location)
        guard let kind, DefinitionKind(found.kind) != kind else { return found }
        throw Failure(.wrongObjectType, "\"\(name.name)\" is not \(DropBinder.one(kind.word))", at: name.location)
    }
}
