internal import CPgQuery
internal import Dataflow

// Converts a whole statement from libpg_query's parse tree into Dataprism's `StatementSyntax`. It dispatches on the
// kind of statement, reads CREATE TABLE, CREATE VIEW and DROP itself, and refuses unsupported statements with a hint.

extension TreeReader {
    /// Reads one statement.
    mutating func statement(_ node: Node) throws(Failure) -> StatementSyntax {
        if let command = try sessionCommand(node) { return .session(command) }
        if let write: WriteSyntax = try write(node) { return .write(write) }
        let value = node.pointee
        switch value.node_case {
        case PG_QUERY__NODE__NODE_SELECT_STMT:
            let query: QuerySyntax = try query(node)
            return query.with.contains { $0.write != nil } ? .write(.query(query)) : .query(query)
        case PG_QUERY__NODE__NODE_CREATE_STMT: return try createTable(value.create_stmt.pointee)
        case PG_QUERY__NODE__NODE_CREATE_TABLE_AS_STMT: return try createTableAs(value.create_table_as_stmt.pointee)
        case PG_QUERY__NODE__NODE_VIEW_STMT: return try createView(value.view_stmt.pointee)
        case PG_QUERY__NODE__NODE_DROP_STMT: return try drop(value.drop_stmt.pointee)
        case PG_QUERY__NODE__NODE_VARIABLE_SHOW_STMT:
            return .show(name: Self.string(value.variable_show_stmt.pointee.name), location: 0)
        case PG_QUERY__NODE__NODE_ALTER_TABLE_STMT
        where value.alter_table_stmt.pointee.objtype == PG_QUERY__OBJECT_TYPE__OBJECT_INDEX:
            throw .unsupported(
                "this form of ALTER INDEX", at: 0,
                hint: "An index can only be renamed. Drop it, and create another one.")
        default: throw .unsupported(Self.description(node), at: 0, hint: Alternative.hint(node))
        }
    }

    static func partitionBy(at location: Int?) -> Failure {
        .unsupported("PARTITION BY of a table", at: location, hint: "Use WITH (partitions = '4').")
    }

    private mutating func createTable(_ create: PgQuery__CreateStmt) throws(Failure) -> StatementSyntax {
        guard let relation = create.relation?.pointee else { throw Failure(.syntaxError, "a table name is missing") }
        let name = try relationName(relation, isNew: true)
        if create.partspec != nil || create.partbound != nil { throw Self.partitionBy(at: nil) }
        if create.n_inh_relations > 0 { throw .unsupported("INHERITS", at: nil) }
        if create.of_typename != nil { throw .unsupported("a table OF a type", at: nil) }
        if !Self.string(create.tablespacename).isEmpty { throw .unsupported("TABLESPACE", at: nil) }
        return .createTable(try table(create, named: name))
    }

    mutating func table(_ create: PgQuery__CreateStmt, named name: NameSyntax) throws(Failure) -> CreateTableSyntax {
        var table = CreateTableSyntax(
            name: name, ifNotExists: create.if_not_exists != 0,
            options: try options(Self.list(create.options, create.n_options)))
        for element in Self.list(create.table_elts, create.n_table_elts) {
            switch element.pointee.node_case {
            case PG_QUERY__NODE__NODE_COLUMN_DEF: try addColumn(element.pointee.column_def.pointee, to: &table)
            case PG_QUERY__NODE__NODE_CONSTRAINT: try add(element.pointee.constraint.pointee, of: nil, to: &table)
            case PG_QUERY__NODE__NODE_TABLE_LIKE_CLAUSE:
                let like: PgQuery__TableLikeClause = element.pointee.table_like_clause.pointee
                table.likes.append(LikeSyntax(name: try relationName(like.relation.pointee), options: like.options))
            default: throw .unsupported(Self.description(element), at: nil)
            }
        }
        table.onCommit = try Self.ending(create.oncommit, of: name)
        table.isUnlogged = Self.string(create.relation?.pointee.relpersistence) == "u"
        return table
    }

    static func ending(_ action: PgQuery__OnCommitAction, of name: NameSyntax) throws(Failure) -> Temporary.Ending? {
        guard
            action == PG_QUERY__ON_COMMIT_ACTION__ONCOMMIT_DROP
                || action == PG_QUERY__ON_COMMIT_ACTION__ONCOMMIT_DELETE_ROWS
        else { return nil }
        guard name.qualifier == Temporary.schema else {
            throw Failure(.invalidTableDefinition, "ON COMMIT can only be used on temporary tables", at: name.location)
        }
        return action == PG_QUERY__ON_COMMIT_ACTION__ONCOMMIT_DROP ? .drop : .deleteRows
    }

    mutating func column(_ definition: PgQuery__ColumnDef) throws(Failure) -> ColumnSyntax {
        let location = Int(definition.location)
        guard let type = definition.type_name else {
            throw Failure(.syntaxError, "a column without a type", at: location)
        }
        if let clause: PgQuery__CollateClause = definition.coll_clause?.pointee,
            !Self.collations.contains(Self.names(clause.collname, clause.n_collname).last ?? "")
        {
            throw .unsupported("COLLATE", at: location, hint: "Text compares by its bytes (collation C).")
        }
        return ColumnSyntax(
            name: Self.string(definition.colname), type: try self.type(type), isNotNull: definition.is_not_null != 0,
            location: location)
    }

    private mutating func addColumn(_ definition: PgQuery__ColumnDef, to table: inout CreateTableSyntax) throws(Failure)
    {
        var column = try column(definition)
        for node in Self.list(definition.constraints, definition.n_constraints) {
            let constraint = node.pointee.constraint.pointee
            Self.endConstraint(of: column, at: constraint, in: &table)
            switch constraint.contype {
            case PG_QUERY__CONSTR_TYPE__CONSTR_NOTNULL: column.isNotNull = true
            case PG_QUERY__CONSTR_TYPE__CONSTR_NULL: break
            case PG_QUERY__CONSTR_TYPE__CONSTR_IDENTITY: column.identity = try Self.identity(constraint)
            case PG_QUERY__CONSTR_TYPE__CONSTR_GENERATED: column.generated = try optional(constraint.raw_expr)
            case PG_QUERY__CONSTR_TYPE__CONSTR_DEFAULT: column.defaultValue = try optional(constraint.raw_expr)
            default: try add(constraint, of: column, to: &table)
            }
        }
        table.columns.append(column)
    }

    /// `WITH (name = value, …)`.
    func options(_ nodes: [Node]) throws(Failure) -> [OptionSyntax] {
        var options: [OptionSyntax] = []
        for node in nodes where node.pointee.node_case == PG_QUERY__NODE__NODE_DEF_ELEM {
            let element = node.pointee.def_elem.pointee
            let space = Self.string(element.defnamespace)
            let name = (space.isEmpty ? "" : space + ".") + Self.string(element.defname)
            let location = Int(element.location)
            var text = "true"
            if let value = element.arg?.pointee {
                switch value.node_case {
                case PG_QUERY__NODE__NODE_STRING: text = Self.string(value.string.pointee.sval)
                case PG_QUERY__NODE__NODE_INTEGER: text = String(value.integer.pointee.ival)
                case PG_QUERY__NODE__NODE_FLOAT: text = Self.string(value.float_.pointee.fval)
                case PG_QUERY__NODE__NODE_BOOLEAN: text = value.boolean.pointee.boolval != 0 ? "true" : "false"
                case PG_QUERY__NODE__NODE_TYPE_NAME:
                    // The grammar reads a bare word as a type name.
                    let type = value.type_name.pointee
                    text = Self.names(type.names, type.n_names).last ?? ""
                default:
                    throw Failure(
                        .invalidParameterValue, "the value of option \"\(name)\" must be a string or a number",
                        at: location)
                }
            }
            if options.contains(where: { $0.name == name }) {
                throw Failure(.syntaxError, "option \"\(name)\" is given twice", at: location)
            }
            options.append(OptionSyntax(name: name, value: text, location: location))
        }
        return options
    }

    private mutating func createTableAs(_ create: PgQuery__CreateTableAsStmt) throws(Failure) -> StatementSyntax {
        guard let into = create.into?.pointee, let relation = into.rel?.pointee, let query = create.query else {
            throw Failure(.syntaxError, "a view needs a name and a query")
        }
        return .createView(
            CreateViewSyntax(
                name: try relationName(relation, isNew: true), ifNotExists: create.if_not_exists != 0,
                columns: Self.names(into.col_names, into.n_col_names), query: try self.query(query),
                isMaterialized: true, options: try options(Self.list(into.options, into.n_options)),
                waitsForRows: into.skip_data == 0))
    }

    private mutating func createView(_ create: PgQuery__ViewStmt) throws(Failure) -> StatementSyntax {
        guard let relation = create.view?.pointee, let query = create.query else {
            throw Failure(.syntaxError, "a view needs a name and a query")
        }
        if create.n_options > 0 { throw .unsupported("WITH (…) of a view", at: nil) }
        if create.with_check_option == PG_QUERY__VIEW_CHECK_OPTION__LOCAL_CHECK_OPTION
            || create.with_check_option == PG_QUERY__VIEW_CHECK_OPTION__CASCADED_CHECK_OPTION
        {
            throw .unsupported("WITH CHECK OPTION", at: nil)
        }
        return .createView(
            CreateViewSyntax(
                name: try relationName(relation, isNew: true), ifNotExists: false,
                columns: Self.names(create.aliases, create.n_aliases), query: try self.query(query),
                isMaterialized: false, replaces: create.replace != 0))
    }

    private func drop(_ drop: PgQuery__DropStmt) throws(Failure) -> StatementSyntax {
        let kind: DropSyntax.Kind
        switch drop.remove_type {
        case PG_QUERY__OBJECT_TYPE__OBJECT_TABLE: kind = .table
        case PG_QUERY__OBJECT_TYPE__OBJECT_VIEW: kind = .view
        case PG_QUERY__OBJECT_TYPE__OBJECT_MATVIEW: kind = .materializedView
        default:
            // Tools drop these before they create their tables. There are none here.
            let absent: [PgQuery__ObjectType] = [
                PG_QUERY__OBJECT_TYPE__OBJECT_SEQUENCE, PG_QUERY__OBJECT_TYPE__OBJECT_TYPE,
                PG_QUERY__OBJECT_TYPE__OBJECT_DOMAIN, PG_QUERY__OBJECT_TYPE__OBJECT_FUNCTION,
                PG_QUERY__OBJECT_TYPE__OBJECT_PROCEDURE, PG_QUERY__OBJECT_TYPE__OBJECT_TRIGGER,
            ]
            guard drop.missing_ok != 0, absent.contains(drop.remove_type) else {
                throw .unsupported(
                    "DROP of this kind of object", at: 0,
                    hint: "Tables, views, sinks, indexes, schemas and roles can be dropped.")
            }
            return .drop(DropSyntax(kind: .table, names: [], ifExists: true, cascade: false))
        }
        var names: [NameSyntax] = []
        for node in Self.list(drop.objects, drop.n_objects) {
            guard node.pointee.node_case == PG_QUERY__NODE__NODE_LIST else { continue }
            let parts = Self.names(node.pointee.list.pointee.items, node.pointee.list.pointee.n_items)
            names.append(try NameSyntax(parts: parts, location: -1))
        }
        return .drop(
            DropSyntax(
                kind: kind, names: names, ifExists: drop.missing_ok != 0,
                cascade: drop.behavior == PG_QUERY__DROP_BEHAVIOR__DROP_CASCADE))
    }
}
