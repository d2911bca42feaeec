internal import CPgQuery
internal import Dataflow

/// ALTER TABLE changes a table by editing its stored CREATE TABLE text. To change only a column's type or default, it
/// needs that column's text in pieces. This type parses one definition, such as `price numeric NOT NULL DEFAULT 0`,
/// into the name, the type and the clauses, each as the user wrote it, and joins the edited pieces again.
struct ColumnDefinition {
    struct Clause {
        enum Kind: Sendable {
            /// `NULL` or `NOT NULL`.
            case nullability
            case defaultValue
            /// A generated column, or an identity.
            case generated
            case primaryKey
            case other
        }

        let kind: Kind
        let text: String
        /// The expression of a default or of a generated column.
        let expression: String?

        /// The clause that generates a column from this expression.
        static func generating(_ expression: String) -> Clause {
            Clause(kind: .generated, text: "GENERATED ALWAYS AS (\(expression)) STORED", expression: expression)
        }
    }

    var name: String
    var type: String
    var clauses: [Clause] = []

    var text: String { ([SQLText.typed(name), type] + clauses.map(\.text)).joined(separator: " ") }

    func expression(of kind: Clause.Kind) -> String? { clauses.first { $0.kind == kind }?.expression }

    /// Parses `name type [clause …]`. `newName` gives another name for a type, or nil to keep the written one.
    init(parsing text: String, renamingTypes newName: (NameSyntax) -> String? = { _ in nil }) throws(Failure) {
        var parser = try StatementParser(text)
        let source = SourceText(text)
        let parts: Parts = try parser.postgres(parser.rest.count, after: "ALTER TABLE t ADD COLUMN") {
            reader, node throws(Failure) in try Parts(node, &reader)
        }
        let edits: [TextEdit] = source.editsRenaming(parts.types, to: newName)
        func written(_ range: Range<Int>?) -> String? {
            range.flatMap(source.trimming).map { source.applying(edits, in: $0) }
        }
        let ends: [Int] = parts.clauses.map(\.location) + [source.range.upperBound]
        name = parts.column.name
        type = written(parts.column.type.location..<ends[0]) ?? ""
        for (clause, end) in zip(parts.clauses, ends.dropFirst()) {
            let expression: Range<Int>? =
                switch clause.kind {
                case _ where clause.expression == nil: nil
                case .defaultValue: source.end(ofKeyword: "default", from: clause.location).map { $0..<end }
                case .generated: source.contentOfBrackets(after: clause.location)
                case .nullability, .primaryKey, .other: nil
                }
            clauses.append(
                Clause(kind: clause.kind, text: written(clause.location..<end) ?? "", expression: written(expression)))
        }
    }

    /// What the tree says about the column.
    private struct Parts {
        let column: ColumnSyntax
        /// The clauses, in the order of the text.
        var clauses: [(kind: Clause.Kind, location: Int, expression: ExpressionSyntax?)] = []

        var types: [TypeSyntax] { [column.type] + clauses.flatMap { $0.expression?.types ?? [] } }

        init(_ node: TreeReader.Node, _ reader: inout TreeReader) throws(Failure) {
            let statement: PgQuery__AlterTableStmt = node.pointee.alter_table_stmt.pointee
            let commands: [TreeReader.Node] = TreeReader.list(statement.cmds, statement.n_cmds)
            guard commands.count == 1, let added: TreeReader.Node = commands[0].pointee.alter_table_cmd.pointee.def,
                added.pointee.node_case == PG_QUERY__NODE__NODE_COLUMN_DEF
            else { throw Failure(.syntaxError, "the text is not a column definition") }
            let definition: PgQuery__ColumnDef = added.pointee.column_def.pointee
            column = try reader.column(definition)
            for item in TreeReader.list(definition.constraints, definition.n_constraints) {
                let constraint: PgQuery__Constraint = item.pointee.constraint.pointee
                let kind: Clause.Kind =
                    switch constraint.contype {
                    case PG_QUERY__CONSTR_TYPE__CONSTR_NULL, PG_QUERY__CONSTR_TYPE__CONSTR_NOTNULL: .nullability
                    case PG_QUERY__CONSTR_TYPE__CONSTR_DEFAULT: .defaultValue
                    case PG_QUERY__CONSTR_TYPE__CONSTR_GENERATED, PG_QUERY__CONSTR_TYPE__CONSTR_IDENTITY: .generated
                    case PG_QUERY__CONSTR_TYPE__CONSTR_PRIMARY: .primaryKey
                    default: .other
                    }
                clauses.append((kind, Int(constraint.location), try reader.optional(constraint.raw_expr)))
            }
            if let collation = definition.coll_clause?.pointee {
                clauses.append((.other, Int(collation.location), nil))
            }
            clauses.sort { $0.location < $1.location }
        }
    }
}
