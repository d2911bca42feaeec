internal import CPgQuery
internal import Dataflow

/// The forms of ALTER TABLE that add, drop or validate constraints, including the primary key. PostgreSQL's grammar
/// parses them. Forms that concern only PostgreSQL's storage are accepted and do nothing. ``ColumnAlteration`` has the
/// forms that change columns.
package struct TableAlteration: Sendable {
    private enum Step: Sendable {
        case add(ConstraintSyntax)
        case drop(String, ifExists: Bool)
        case validate(String)
        /// A step that concerns PostgreSQL's files or triggers, and has no effect here. The text is the notice for the
        /// client.
        case nothing(String)
    }

    private let name: NameSyntax
    private let ifExists: Bool
    private var steps: [Step] = []

    package init(_ parser: inout StatementParser) throws(Failure) {
        self = try parser.postgres(parser.rest.count, after: "ALTER TABLE") { reader, node throws(Failure) in
            try TableAlteration(node, &reader)
        }
    }

    private init(_ node: TreeReader.Node, _ reader: inout TreeReader) throws(Failure) {
        let refusal: Failure = .unsupported("this form of ALTER TABLE", at: 0, hint: Alternative.hint(node))
        guard node.pointee.node_case == PG_QUERY__NODE__NODE_ALTER_TABLE_STMT else { throw refusal }
        let statement: PgQuery__AlterTableStmt = node.pointee.alter_table_stmt.pointee
        guard let relation: PgQuery__RangeVar = statement.relation?.pointee else { throw refusal }
        (name, ifExists) = (try reader.relationName(relation), statement.missing_ok != 0)
        for item in TreeReader.list(statement.cmds, statement.n_cmds) {
            let command: PgQuery__AlterTableCmd = item.pointee.alter_table_cmd.pointee
            switch command.subtype {
            case PG_QUERY__ALTER_TABLE_TYPE__AT_AddConstraint:
                steps.append(.add(try reader.constraint(command.def.pointee.constraint.pointee, of: nil)))
            case PG_QUERY__ALTER_TABLE_TYPE__AT_DropConstraint:
                steps.append(.drop(TreeReader.string(command.name), ifExists: command.missing_ok != 0))
            case PG_QUERY__ALTER_TABLE_TYPE__AT_ValidateConstraint:
                steps.append(.validate(TreeReader.string(command.name)))
            case PG_QUERY__ALTER_TABLE_TYPE__AT_EnableTrigAll, PG_QUERY__ALTER_TABLE_TYPE__AT_DisableTrigAll:
                steps.append(.nothing("there are no triggers"))
            case PG_QUERY__ALTER_TABLE_TYPE__AT_SetLogged, PG_QUERY__ALTER_TABLE_TYPE__AT_SetUnLogged,
                PG_QUERY__ALTER_TABLE_TYPE__AT_SetStatistics, PG_QUERY__ALTER_TABLE_TYPE__AT_SetStorage,
                PG_QUERY__ALTER_TABLE_TYPE__AT_SetCompression, PG_QUERY__ALTER_TABLE_TYPE__AT_ClusterOn,
                PG_QUERY__ALTER_TABLE_TYPE__AT_DropCluster, PG_QUERY__ALTER_TABLE_TYPE__AT_ReplicaIdentity:
                steps.append(.nothing("settings of PostgreSQL's storage have no effect"))
            case PG_QUERY__ALTER_TABLE_TYPE__AT_AddColumn, PG_QUERY__ALTER_TABLE_TYPE__AT_DropColumn,
                PG_QUERY__ALTER_TABLE_TYPE__AT_AlterColumnType, PG_QUERY__ALTER_TABLE_TYPE__AT_ColumnDefault,
                PG_QUERY__ALTER_TABLE_TYPE__AT_SetNotNull, PG_QUERY__ALTER_TABLE_TYPE__AT_DropNotNull:
                throw .unsupported("adding, dropping or changing a column", at: 0, hint: refusal.hint)
            default: throw refusal
            }
        }
    }

    package func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "relation \"\(name.text)\" does not exist, skipping")
        }
        let table: Relation = try binder.relation(name)
        try binder.catalog.check(.see, table.id, at: name.location)
        guard case .table = table.kind else {
            throw Failure(.wrongObjectType, "\"\(name.text)\" is not a table", at: name.location)
        }
        if steps.contains(where: { changesKey($0, of: table) }) { return try bindKey(of: table, binder) }
        var constraints = ConstraintBinder(
            table: table, catalog: binder.catalog, text: binder.text)
        var (operations, notices): ([CatalogOperation], [String]) = ([], [])
        for step in steps {
            switch step {
            case .add(let syntax): operations.append(.addConstraint(table.id, try constraints.add(syntax)))
            case .validate(let name):
                guard var known: Constraint = constraints.table.allConstraints.first(where: { $0.name == name }) else {
                    throw Failure(
                        .undefinedObject, "constraint \"\(name)\" of relation \"\(table.localName)\" does not exist")
                }
                known.isNotValid = nil
                operations += [.dropConstraint(table.id, name: name), .addConstraint(table.id, known)]
            case .nothing(let reason): notices.append("\(reason), skipping")
            case .drop(let name, let ifExists):
                if let known: Constraint = constraints.table.allConstraints.first(where: {
                    DerivedName.fitting($0.name) == name
                }) {
                    constraints.remove(known.name)
                    operations.append(.dropConstraint(table.id, name: known.name))
                    break
                }
                let message: String = "constraint \"\(name)\" of relation \"\(table.localName)\" does not exist"
                guard ifExists else { throw Failure(.undefinedObject, message) }
                notices.append("\(message), skipping")
            }
        }
        return operations.isEmpty
            ? .nothing(notice: notices.joined(separator: "; ")) : .change(operations, tag: "ALTER TABLE")
    }

    // MARK: The primary key

    private func changesKey(_ step: Step, of table: Relation) -> Bool {
        switch step {
        case .add(let syntax): syntax.constraint.kind == .primaryKey
        case .drop(let name, _): name == table.primaryKeyName
        case .validate, .nothing: false
        }
    }

    private func bindKey(of table: Relation, _ binder: StatementBinder) throws(Failure) -> BoundStatement {
        // As in PostgreSQL, drops come first, whatever their order.
        let drops: Bool = steps.contains { if case .drop = $0 { changesKey($0, of: table) } else { false } }
        var clause: String?
        for step in steps {
            switch step {
            case .add(let syntax) where syntax.constraint.kind == .primaryKey:
                guard clause == nil, drops || table.key.isEmpty else {
                    throw Failure(
                        .invalidTableDefinition,
                        "multiple primary keys for table \"\(table.localName)\" are not allowed", at: syntax.location)
                }
                clause = try self.clause(of: syntax, table, binder)
            case .drop where changesKey(step, of: table): break
            case .drop(let name, true) where !table.allConstraints.contains { DerivedName.fitting($0.name) == name }:
                break
            default:
                throw .unsupported(
                    "changing the primary key among other changes", at: nil, hint: "Give it a statement of its own.")
            }
        }
        try binder.catalog.check(.read, table.id, at: name.location)
        // A node with an older version of Dataprism cannot start a table from copies of its rows.
        if binder.catalog.hasFormerNodes, !table.isTemporary {
            throw Failure(
                .objectNotInPrerequisiteState,
                "the primary key of \"\(table.name)\" cannot change while a node runs a release before 0.7.0",
                hint: "Upgrade all nodes first.")
        }
        if drops { try checkUnreferenced(keyOf: table, binder.catalog) }
        var next: AlteredTable = try AlteredTable(table, binder)
        try next.changeKey(dropping: drops, adding: clause)
        return try next.statement()
    }

    private func checkUnreferenced(keyOf table: Relation, _ catalog: Catalog) throws(Failure) {
        let users: [Relation] = catalog.relations(with: .refers(table.id)).filter { user in
            user.inactive == nil
                && (user.constraints ?? []).contains {
                    $0.target == table.id && Set($0.targetColumns) == Set(table.key)
                }
        }
        guard !users.isEmpty else { return }
        throw Failure(
            .dependentObjectsStillExist,
            "cannot drop constraint \(table.primaryKeyName ?? "") on table \(table.localName) because other objects depend on it",
            hint: "Drop those foreign keys first.",
            detail:
                "Foreign keys of these tables refer to it: \(catalog.names(of: users.map(\.id)).joined(separator: ", "))."
        )
    }

    /// A new key as CREATE TABLE has it.
    private func clause(of syntax: ConstraintSyntax, _ table: Relation, _ binder: StatementBinder) throws(Failure)
        -> String
    {
        let places: [Int] = try ConstraintBinder.places(syntax.columns, in: table, syntax)
        let name: String = syntax.constraint.name
        let columns: String = places.map { SQLText.typed(table.columns[$0].name) }.joined(separator: ", ")
        return (name.isEmpty ? "" : "CONSTRAINT \(SQLText.typed(name)) ") + "PRIMARY KEY (\(columns))"
    }
}
