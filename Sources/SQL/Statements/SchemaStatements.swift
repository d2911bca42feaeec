package import Dataflow

// The statements that create, drop and alter SQL schemas, which are the namespaces of relations.

struct CreateSchema: CustomStatement {
    static let form: String = "CREATE SCHEMA [IF NOT EXISTS] name [AUTHORIZATION role]"
    private let ifNotExists: Bool
    private let location: Int
    private let name: String
    /// The schema's owner, or nil if that is the client.
    private var owner: String?

    init(_ parser: inout StatementParser) throws(Failure) {
        ifNotExists = parser.take("IF NOT EXISTS")
        location = parser.location
        let given: String? = parser.sees("AUTHORIZATION") ? nil : try parser.identifier()
        let client: [String] = given == nil ? [] : ["CURRENT_USER", "CURRENT_ROLE", "SESSION_USER"]
        var role: String?
        if parser.take("AUTHORIZATION"), !client.contains(where: { parser.take($0) }) { role = try parser.identifier() }
        (name, owner) = (given ?? role ?? "", role)
        if parser.sees("CREATE") || parser.sees("GRANT") {
            throw .unsupported(
                "CREATE SCHEMA with statements in it", at: parser.location, hint: "Put semicolons between them.")
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifNotExists, binder.catalog.namespaces[name] != nil {
            return .nothing(notice: "schema \"\(name)\" already exists, skipping")
        }
        try binder.catalog.checkNew(schema: name, at: location)
        guard binder.catalog.namespaces.count < Namespace.countMax else {
            throw Failure(
                .programLimitExceeded, "there can be \(Namespace.countMax) schemas at most", at: location,
                hint: "Drop some.")
        }
        let new: Namespace = Namespace(name: name, number: binder.catalog.nextOperator, owner: owner)
        return .change([.setSchema(new)], tag: "CREATE SCHEMA")
    }
}

struct DropSchema: CustomStatement {
    static let form: String = "DROP SCHEMA [IF EXISTS] name, … [CASCADE]"
    private let ifExists: Bool
    private var names: [String] = []
    private var cascade: Bool = false

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        repeat {
            let name: String = try parser.identifier()
            if !names.contains(name) { names.append(name) }
        } while parser.take(",")
        cascade = !parser.take("RESTRICT") && parser.take("CASCADE")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let catalog: Catalog = binder.catalog
        let found: [String] = names.filter {
            !ifExists || catalog.namespaces[$0] != nil || Namespace.system.contains($0)
        }
        guard !found.isEmpty else { return .nothing(notice: "schema \"\(names[0])\" does not exist, skipping") }
        var members: [RelationID] = []
        for name in found {
            _ = try catalog.namespace(name, at: nil)
            let own: [Relation] = catalog.relations(in: name)
            guard cascade || own.isEmpty else {
                let lines: [String] = own.prefix(100).map {
                    "\($0.kind.word) \(catalog.name(of: $0.id)) depends on schema \(name)"
                }
                throw Failure(
                    .dependentObjectsStillExist, "cannot drop schema \(name) because other objects depend on it",
                    hint: "Use DROP ... CASCADE to drop the dependent objects too.",
                    detail: lines.joined(separator: "; "))
            }
            members += own.map(\.id)
        }
        try catalog.checkColumns(outlasting: members)
        let ids: [RelationID] = DropBinder.withDependents(members, catalog)
        for id in members where catalog[id]?.isSequence == true {
            guard let user: Relation = catalog.tables(using: id).first(where: { !ids.contains($0.id) }) else {
                continue
            }
            throw Failure(
                .dependentObjectsStillExist,
                "cannot drop sequence \(catalog.name(of: id)) because other objects depend on it",
                hint: "Drop the default in table \(catalog.name(of: user.id)) first.")
        }
        if let id: RelationID = catalog.usedExclusion(among: ids) {
            throw Failure(
                .dependentObjectsStillExist,
                "expectation \"\(catalog.name(of: id))\" keeps rows from views of other schemas",
                hint: "Drop it first, with DROP EXPECTATION.")
        }
        let drops: [CatalogOperation] = ids.isEmpty ? [] : [.drop(DropBinder.withOtherVersions(ids, catalog))]
        return .change(drops + found.map(CatalogOperation.dropSchema), tag: "DROP SCHEMA")
    }
}

struct AlterSchema: CustomStatement {
    static let form: String = "ALTER SCHEMA name {RENAME TO new_name | OWNER TO role}"
    private let name: String
    private let isRename: Bool
    private let location: Int
    private let other: String

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.identifier()
        isRename = parser.take("RENAME")
        try parser.expect(isRename ? "TO" : "OWNER TO")
        location = parser.location
        other = try parser.identifier()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var namespace: Namespace = try binder.catalog.namespace(name, at: nil)
        guard isRename else {
            namespace.owner = other
            return .change([.setSchema(namespace)], tag: "ALTER SCHEMA")
        }
        try binder.catalog.checkNew(schema: other, at: location)
        namespace.name = other
        let moves: [CatalogOperation] = try binder.catalog.relations(in: name).map { relation throws(Failure) in
            try binder.move(relation, to: other)
        }
        return .change([.setSchema(namespace)] + moves + [.dropSchema(name)], tag: "ALTER SCHEMA")
    }
}

extension StatementBinder {
    /// Puts a relation into another schema, if its name and those of its indexes are free there.
    package func move(_ relation: Relation, to schema: String) throws(Failure) -> CatalogOperation {
        let name: NameSyntax = NameSyntax(qualifier: schema, name: relation.localName, location: -1)
        try Self.checkName(name)
        for part in [name.name] + (relation.indexes ?? []).map(\.name) {
            guard catalog.relation(part, in: schema) != nil || catalog.index(part, in: schema) != nil else { continue }
            throw Failure(.duplicateTable, "relation \"\(part)\" already exists in schema \"\(schema)\"")
        }
        let statement: String = SQLText.definition(relation.statement, named: name.name, in: schema)
        return .move(relation.id, schema: schema, name: name.name, statement: statement)
    }
}

extension Catalog {
    fileprivate func checkNew(schema name: String, at location: Int) throws(Failure) {
        guard namespaces[name] == nil, name != "information_schema" else {
            throw Failure(.duplicateSchema, "schema \"\(name)\" already exists", at: location)
        }
        // In a full name, the first point ends the schema.
        let isReserved: Bool =
            name.hasPrefix("pg_") || name.hasPrefix("_dataprism") || Namespace.system.contains(name)
            || name.utf8.contains(UInt8(ascii: ".")) || name.utf8.count > 63
        guard isReserved else { return }
        throw Failure(
            .reservedName, "unacceptable schema name \"\(name.prefix(70))\"", at: location,
            hint:
                "A name has at most 63 bytes and no point. dataprism and names that begin with pg_ are the node's own.")
    }
}
