package import Dataflow

/// Support for temporary tables and views, which live in the schema `pg_temp` and belong to one session. The session
/// adds its own to the catalog that its statements are bound against, so they never enter the cluster's catalog.
package enum Temporary {
    package static let schema: String = "pg_temp"
    /// The numbers of temporary relations begin here, so that their OIDs are far from those of other relations.
    fileprivate static let firstNumber: Int = 1 << 29
    fileprivate static let endingOption: String = "on_commit"

    /// What COMMIT does to a table.
    package enum Ending: String, Sendable { case drop, deleteRows }
}

extension Relation {
    package var isTemporary: Bool { schemaName == Temporary.schema }

    package var onCommit: Temporary.Ending? { schema?.options[Temporary.endingOption].flatMap(Temporary.Ending.init) }
}

extension ParsedStatement {
    package var createsTemporary: Bool {
        switch syntax {
        case .createTable(let table), .write(.create(let table, _, _, _)): table.name.qualifier == Temporary.schema
        case .createView(let view): view.name.qualifier == Temporary.schema
        default: false
        }
    }
}

extension Catalog {
    /// The catalog against which a relation with this name is compiled.
    func numbering(_ name: NameSyntax) -> Catalog {
        guard name.qualifier == Temporary.schema else { return self }
        let last: Int =
            relations(in: Temporary.schema).compactMap(\.numberedOID).max().map { Int($0) - Relation.firstOID } ?? 0
        var catalog: Catalog = self
        catalog.apply(.setSchema(Namespace(name: Temporary.schema, number: max(last, Temporary.firstNumber))))
        return catalog
    }
}

extension TableSchema {
    /// Makes this a temporary table. Its records stay in its session, under a name that no topic can have.
    mutating func makeTemporary(_ create: CreateTableSyntax, _ catalog: Catalog) throws(Failure) {
        if let option: OptionSyntax = create.options.first(where: { !StorageParameters.has($0) }) {
            throw .unsupported("option \"\(option.name)\" of a temporary table", at: option.location)
        }
        topic = "\(Temporary.schema):\(catalog.nextOperator)"
        hasPlaces = nil
        options["partitions"] = "1"
        options[Temporary.endingOption] = create.onCommit?.rawValue
    }
}

extension StatementBinder {
    /// ALTER TABLE copies a temporary table. `values` is SQL for each column of the new one, or nil for its default.
    func replace(temporary table: Relation, by create: String, under style: TextStyle, values: [String?])
        throws(Failure) -> BoundStatement
    {
        if let key: ForeignKey = catalog.foreignKeys(to: table.id).first(where: { $0.child.table.id != table.id }) {
            throw .unsupported(
                "altering a temporary table that \"\(key.child.name)\" refers to", at: nil,
                hint: "Drop that constraint first.")
        }
        let former: String = "\(Temporary.schema)._dataprism_former"
        var both: Catalog = catalog
        both.apply(.bind(table.id, name: former, statement: table.statement))
        do throws(Failure) {
            guard case .createTable(var syntax) = try StatementParser.stored(create) else {
                throw Failure(.internalError, "\(create) creates no table")
            }
            syntax.onCommit = table.onCommit
            let created: BoundStatement = try style.apply { () throws(Failure) in
                try StatementBinder(catalog: both, connectors: connectors, text: create).create(syntax)
            }
            guard case .create(var new, _) = created else { return created }
            let version: Relation = new.relation
            new.relation.indexes = table.indexes?.compactMap { $0.moved(from: table, to: version) }
            new.succeeds = table.id
            both.apply(new)
            both.refusal = nil
            let names: [String] = zip(version.columns, values).filter { $1 != nil }.map { SQLText.typed($0.0.name) }
            let list: String = values.compactMap { $0 }.joined(separator: ", ")
            let copy: String =
                "INSERT INTO \(SQLText.typed(table)) (\(names.joined(separator: ", "))) OVERRIDING SYSTEM VALUE SELECT \(list) FROM \(former) AS \(SQLText.typed(table.localName))"
            guard
                case .write(let plan) = try StatementBinder(catalog: both, connectors: connectors, text: copy).bind(
                    try StatementParser.stored(copy))
            else { throw Failure(.internalError, "\(copy) writes no rows") }
            return .write(
                WritePlan(
                    verb: .create, targets: plan.targets, rewrite: plan.rewrite,
                    operations: [.drop([table.id]), .create(new)], form: .alter))
        } catch {
            throw Failure(error.code, error.message, hint: error.hint)
        }
    }
}
