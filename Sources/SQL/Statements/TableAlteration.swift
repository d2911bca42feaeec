internal import CPgQuery
package import Dataflow

/// What follows ALTER TABLE in PostgreSQL's grammar.
package struct TableAlteration: Sendable {
    private enum Step: Sendable {
        case add(ConstraintSyntax)
        case drop(String, ifExists: Bool)
        case validate(String)
        /// It is about PostgreSQL's files or triggers. The text says which.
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
        var constraints = ConstraintBinder(
            table: table, catalog: binder.catalog, text: binder.text)
        var (operations, notices): ([CatalogOperation], [String]) = ([], [])
        for step in steps {
            switch step {
            case .add(let syntax) where syntax.constraint.kind == .primaryKey && table.isTemporary && steps.count == 1:
                var next: AlteredTable = try AlteredTable(table, binder)
                let head: String =
                    syntax.constraint.name.isEmpty ? "" : "CONSTRAINT \(SQLText.typed(syntax.constraint.name)) "
                try next.apply(
                    .constraint("\(head)PRIMARY KEY (\(syntax.columns.map(SQLText.typed).joined(separator: ", ")))"))
                return try next.statement()
            case .add(let syntax) where syntax.constraint.kind == .primaryKey:
                throw table.key.isEmpty
                    ? .unsupported(
                        "ADD PRIMARY KEY among other changes", at: syntax.location,
                        hint: "Give it a statement of its own.")
                    : Failure(
                        .invalidTableDefinition,
                        "multiple primary keys for table \"\(table.localName)\" are not allowed", at: syntax.location)
            case .add(let syntax): operations.append(.addConstraint(table.id, try constraints.add(syntax)))
            case .validate(let name):
                guard var known: Constraint = constraints.table.allConstraints.first(where: { $0.name == name }) else {
                    throw Failure(
                        .undefinedObject, "constraint \"\(name)\" of relation \"\(table.localName)\" does not exist")
                }
                known.isNotValid = nil
                operations += [.dropConstraint(table.id, name: name), .addConstraint(table.id, known)]
            case .nothing(let reason): notices.append("\(reason), skipping")
            case .drop(let name, _) where name == table.primaryKeyName:
                throw .unsupported(
                    "dropping a primary key", at: nil, hint: "Create a table without one, and copy the rows.")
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

    /// nil unless the statement only gives a table its first key. `clause` is that key in CREATE TABLE.
    package func newKey(_ binder: StatementBinder) throws(Failure) -> (table: Relation, clause: String)? {
        guard steps.count == 1, case .add(let syntax) = steps[0], syntax.constraint.kind == .primaryKey,
            let table: Relation = binder.catalog[name], table.schema?.primaryKey.isEmpty == true, !table.isTemporary
        else { return nil }
        try binder.catalog.check(.read, table.id, at: name.location)
        var key: Constraint = syntax.constraint
        key.columns = try ConstraintBinder.places(syntax.columns, in: table, syntax)
        key.deferral = nil
        guard binder.connectors.first(where: { $0.name == table.schema?.connector })?.source?.isPushed == true else {
            throw .unsupported(
                "adding a primary key to a table whose rows come from a connector", at: syntax.location,
                hint: "Create a table with the key, and copy the rows with INSERT … SELECT.")
        }
        let head: String = key.name.isEmpty ? "" : "CONSTRAINT \(SQLText.typed(key.name)) "
        return (table, head + key.definition(of: table, in: binder.catalog))
    }
}
