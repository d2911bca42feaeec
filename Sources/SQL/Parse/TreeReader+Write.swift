internal import CPgQuery
internal import Dataflow

// Converts the statements that change rows (INSERT, UPDATE, DELETE, MERGE, TRUNCATE and CREATE TABLE AS) from
// libpg_query's parse tree into Dataprism's `WriteSyntax`.

extension TreeReader {
    private typealias List = (count: Int, items: UnsafeMutablePointer<Node?>?)

    /// nil if the statement changes no rows.
    mutating func write(_ node: Node) throws(Failure) -> WriteSyntax? {
        let value: PgQuery__Node = node.pointee
        switch value.node_case {
        case PG_QUERY__NODE__NODE_INSERT_STMT: return .insert(try insert(value.insert_stmt.pointee))
        case PG_QUERY__NODE__NODE_UPDATE_STMT:
            let update: PgQuery__UpdateStmt = value.update_stmt.pointee
            let target: TargetSyntax = try target(
                update.relation, update.with_clause, from: (update.n_from_clause, update.from_clause),
                where: update.where_clause, returning: (update.n_returning_list, update.returning_list))
            return .update(target, try assignments(Self.list(update.target_list, update.n_target_list)))
        case PG_QUERY__NODE__NODE_DELETE_STMT:
            let delete: PgQuery__DeleteStmt = value.delete_stmt.pointee
            return .delete(
                try target(
                    delete.relation, delete.with_clause, from: (delete.n_using_clause, delete.using_clause),
                    where: delete.where_clause, returning: (delete.n_returning_list, delete.returning_list)))
        case PG_QUERY__NODE__NODE_TRUNCATE_STMT:
            let truncate: PgQuery__TruncateStmt = value.truncate_stmt.pointee
            var names: [NameSyntax] = []
            for table in Self.list(truncate.relations, truncate.n_relations) {
                names.append(try relationName(table.pointee.range_var.pointee))
            }
            return .truncate(
                names, restartsNumbers: truncate.restart_seqs != 0,
                cascades: truncate.behavior == PG_QUERY__DROP_BEHAVIOR__DROP_CASCADE)
        case PG_QUERY__NODE__NODE_MERGE_STMT: return .merge(try merge(value.merge_stmt.pointee))
        case PG_QUERY__NODE__NODE_CREATE_TABLE_AS_STMT:
            let create: PgQuery__CreateTableAsStmt = value.create_table_as_stmt.pointee
            guard create.objtype == PG_QUERY__OBJECT_TYPE__OBJECT_TABLE, let into = create.into?.pointee,
                let source: Node = create.query
            else { return nil }
            return try table(into, as: try query(source), ifNotExists: create.if_not_exists != 0)
        case PG_QUERY__NODE__NODE_SELECT_STMT:
            var select: PgQuery__SelectStmt = value.select_stmt.pointee
            guard let into: PgQuery__IntoClause = select.into_clause?.pointee else { return nil }
            select.into_clause = nil
            return try table(into, as: try query(select: &select), ifNotExists: false)
        default: return nil
        }
    }

    private func table(
        _ into: PgQuery__IntoClause, as query: QuerySyntax, ifNotExists: Bool
    ) throws(Failure) -> WriteSyntax {
        guard let relation: PgQuery__RangeVar = into.rel?.pointee else {
            throw Failure(.syntaxError, "a table name is missing")
        }
        var table: CreateTableSyntax = CreateTableSyntax(
            name: try relationName(relation, isNew: true), ifNotExists: ifNotExists,
            options: try options(Self.list(into.options, into.n_options)))
        table.onCommit = try Self.ending(into.on_commit, of: table.name)
        return .create(
            table, columns: Self.names(into.col_names, into.n_col_names), query, hasData: into.skip_data == 0)
    }

    private mutating func target(
        _ relation: UnsafeMutablePointer<PgQuery__RangeVar>?, _ with: UnsafeMutablePointer<PgQuery__WithClause>?,
        from: List = (0, nil), where condition: Node? = nil, returning: List
    ) throws(Failure) -> TargetSyntax {
        var select: PgQuery__SelectStmt = PgQuery__SelectStmt()
        (select.with_clause, select.where_clause) = (with, condition)
        (select.n_from_clause, select.from_clause) = (from.count, from.items)
        (select.n_target_list, select.target_list) = (returning.count, returning.items)
        let query: QuerySyntax = try query(select: &select)
        guard let relation: PgQuery__RangeVar = relation?.pointee, case .select(let clauses) = query.body else {
            throw Failure(.syntaxError, "a table name is missing")
        }
        return TargetSyntax(
            name: try relationName(relation), alias: alias(relation.alias), with: query.with,
            recursive: query.recursive,
            clauses: clauses)
    }

    private mutating func insert(_ insert: PgQuery__InsertStmt) throws(Failure) -> InsertSyntax {
        let target: TargetSyntax = try target(
            insert.relation, insert.with_clause, returning: (insert.n_returning_list, insert.returning_list))
        var made: InsertSyntax = try Self.insert(into: target, Self.list(insert.cols, insert.n_cols), insert.override)
        if let source: Node = insert.select_stmt { made.source = try query(source) }
        if let clause: PgQuery__OnConflictClause = insert.on_conflict_clause?.pointee {
            made.conflict = try conflict(clause)
        }
        return made
    }

    private static func insert(into target: TargetSyntax, _ columns: [Node], _ overriding: PgQuery__OverridingKind)
        throws(Failure) -> InsertSyntax
    {
        var made: InsertSyntax = InsertSyntax(target: target, columns: [], source: nil, overriding: .nothing)
        for node in columns { made.columns.append(try column(node)) }
        if overriding == PG_QUERY__OVERRIDING_KIND__OVERRIDING_SYSTEM_VALUE { made.overriding = .systemValue }
        if overriding == PG_QUERY__OVERRIDING_KIND__OVERRIDING_USER_VALUE { made.overriding = .userValue }
        return made
    }

    private mutating func merge(_ merge: PgQuery__MergeStmt) throws(Failure) -> MergeSyntax {
        var made: MergeSyntax = MergeSyntax(
            target: try target(merge.relation, merge.with_clause, returning: (0, nil)),
            source: try source(merge.source_relation), condition: try expression(merge.join_condition))
        for node in Self.list(merge.merge_when_clauses, merge.n_merge_when_clauses) {
            let clause: PgQuery__MergeWhenClause = node.pointee.merge_when_clause.pointee
            let columns: [Node] = Self.list(clause.target_list, clause.n_target_list)
            let isMatched: Bool = clause.matched != 0
            guard !made.clauses.contains(where: { $0.isMatched == isMatched && $0.condition == nil }) else {
                throw Failure(.syntaxError, "unreachable WHEN clause specified after unconditional WHEN clause")
            }
            let action: MergeSyntax.Action =
                switch clause.command_type {
                case PG_QUERY__CMD_TYPE__CMD_UPDATE: .update(try assignments(columns))
                case PG_QUERY__CMD_TYPE__CMD_DELETE: .delete
                case PG_QUERY__CMD_TYPE__CMD_INSERT:
                    .insert(
                        try Self.insert(into: made.target, columns, clause.override),
                        values: try expressions(Self.list(clause.values, clause.n_values)))
                default: .nothing
                }
            made.clauses.append((isMatched, try optional(clause.condition), action))
        }
        return made
    }

    private mutating func conflict(_ clause: PgQuery__OnConflictClause) throws(Failure) -> ConflictSyntax {
        var conflict: ConflictSyntax = ConflictSyntax(
            assignments: try assignments(Self.list(clause.target_list, clause.n_target_list)),
            condition: try optional(clause.where_clause), location: Int(clause.location))
        guard let infer: PgQuery__InferClause = clause.infer?.pointee else {
            guard conflict.assignments.isEmpty else {
                throw Failure(
                    .syntaxError, "ON CONFLICT DO UPDATE requires inference specification or constraint name",
                    at: conflict.location, hint: "For example, ON CONFLICT (column_name).")
            }
            return conflict
        }
        conflict.location = Int(infer.location)
        for node in Self.list(infer.index_elems, infer.n_index_elems) {
            let part: PgQuery__IndexElem = node.pointee.index_elem.pointee
            let column: ExpressionSyntax = ExpressionSyntax(
                .column(qualifier: nil, name: Self.string(part.name)), at: conflict.location)
            conflict.parts.append(try optional(part.expr) ?? column)
        }
        conflict.predicate = try optional(infer.where_clause)
        if conflict.parts.isEmpty { conflict.constraint = Self.string(infer.conname) }
        return conflict
    }

    private static func column(_ node: Node) throws(Failure) -> (name: String, location: Int) {
        let target: PgQuery__ResTarget = node.pointee.res_target.pointee
        guard target.n_indirection == 0 else {
            throw .unsupported(
                "an assignment to a part of a column", at: Int(target.location),
                hint: "Assign the whole value, and name the column without its table.")
        }
        return (string(target.name), Int(target.location))
    }

    private mutating func assignments(_ nodes: [Node]) throws(Failure) -> [AssignmentSyntax] {
        var assignments: [AssignmentSyntax] = []
        for node in nodes {
            let (name, location): (String, Int) = try Self.column(node)
            guard let value: Node = node.pointee.res_target.pointee.val else { continue }
            let isPart: Bool = value.pointee.node_case == PG_QUERY__NODE__NODE_MULTI_ASSIGN_REF
            let syntax: ExpressionSyntax =
                isPart ? try part(value.pointee.multi_assign_ref.pointee) : try expression(value)
            assignments.append(AssignmentSyntax(column: name, value: syntax, location: location))
        }
        return assignments
    }

    /// One column's value in `SET (a, b) = …`.
    private mutating func part(_ part: PgQuery__MultiAssignRef) throws(Failure) -> ExpressionSyntax {
        let (source, place, count): (ExpressionSyntax, Int, Int) = (
            try expression(part.source), Int(part.colno) - 1, Int(part.ncolumns)
        )
        switch source.kind {
        case .row(let fields) where fields.count == count: return fields[place]
        case .row: throw Failure(.syntaxError, "number of columns does not match number of values", at: source.location)
        case .subquery(let query):
            return ExpressionSyntax(kind: .subqueryColumn(query, place, count: count), location: source.location)
        default:
            throw Failure(
                .featureNotSupported,
                "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression",
                at: source.location)
        }
    }

    /// `GENERATED … AS IDENTITY`.
    static func identity(_ constraint: PgQuery__Constraint) throws(Failure) -> ColumnSchema.Identity {
        var identity: ColumnSchema.Identity = ColumnSchema.Identity(
            string(constraint.generated_when) == "a" ? .always : .byDefault)
        for node in list(constraint.options, constraint.n_options) {
            let option: PgQuery__DefElem = node.pointee.def_elem.pointee
            let name: String = string(option.defname)
            let number: Int64? =
                switch option.arg?.pointee.node_case {
                case PG_QUERY__NODE__NODE_INTEGER?: Int64(option.arg.pointee.integer.pointee.ival)
                case PG_QUERY__NODE__NODE_FLOAT?: Int64(string(option.arg.pointee.float_.pointee.fval))
                default: nil
                }
            let isOff: Bool =
                option.arg == nil
                || option.arg.pointee.node_case == PG_QUERY__NODE__NODE_BOOLEAN
                    && option.arg.pointee.boolean.pointee.boolval == 0
            if name == "start", let number {
                identity.start = number
            } else if name == "increment", let number, number > 0 {
                identity.step = number
            } else if !isOff, name != "cache", name != "sequence_name" {
                throw .unsupported(
                    "this option of an identity column", at: Int(option.location),
                    hint: "There are START WITH, and INCREMENT BY a positive number.")
            }
        }
        return identity
    }
}
