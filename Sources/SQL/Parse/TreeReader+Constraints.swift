internal import CPgQuery
internal import Dataflow

// Converts the constraints of a table (keys, foreign keys and checks) from libpg_query's parse tree into Dataprism's
// `ConstraintSyntax`.

/// A key, a foreign key or a check, as written.
struct ConstraintSyntax: Sendable {
    /// Its name is empty if none was given, and it has no columns yet.
    var constraint: Constraint
    var columns: [String]
    var target: NameSyntax?
    var targetColumns: [String] = []
    var check: ExpressionSyntax?
    var location: Int
    /// Where the next part of its column's definition begins. nil if there is none.
    var end: Int?
    var hasEqualNulls: Bool = false
    /// False for MATCH FULL, and for an action that names columns.
    var isEnforceable: Bool = true
}

extension TreeReader {
    private static let actions: [String: String] = [
        "r": "RESTRICT", "c": "CASCADE", "n": "SET NULL", "d": "SET DEFAULT",
    ]

    /// `column` is the one in whose definition it stands.
    mutating func constraint(_ node: PgQuery__Constraint, of column: String?) throws(Failure) -> ConstraintSyntax {
        let location: Int = Int(node.location)
        let kind: Constraint.Kind =
            switch node.contype {
            case PG_QUERY__CONSTR_TYPE__CONSTR_PRIMARY: .primaryKey
            case PG_QUERY__CONSTR_TYPE__CONSTR_UNIQUE: .unique
            case PG_QUERY__CONSTR_TYPE__CONSTR_FOREIGN: .foreignKey
            case PG_QUERY__CONSTR_TYPE__CONSTR_CHECK: .check
            default: throw .unsupported("an EXCLUDE constraint", at: location)
            }
        guard Self.string(node.indexname).isEmpty else {
            throw .unsupported("a constraint USING INDEX", at: location, hint: "Name its columns.")
        }
        var syntax: ConstraintSyntax = ConstraintSyntax(
            constraint: Constraint(name: Self.string(node.conname), kind: kind, columns: []),
            columns: column.map { [$0] }
                ?? Self.names(node.keys, node.n_keys) + Self.names(node.fk_attrs, node.n_fk_attrs),
            targetColumns: Self.names(node.pk_attrs, node.n_pk_attrs), check: try optional(node.raw_expr),
            location: location)
        if let target = node.pktable?.pointee { syntax.target = try relationName(target) }
        syntax.hasEqualNulls = node.nulls_not_distinct != 0
        if node.skip_validation != 0 { syntax.constraint.isNotValid = true }
        if syntax.columns.count > 1, Self.string(node.fk_matchtype) == "f" || node.n_fk_del_set_cols > 0 {
            syntax.isEnforceable = false
        }
        syntax.constraint.onUpdate = Self.actions[Self.string(node.fk_upd_action)]
        syntax.constraint.onDelete = Self.actions[Self.string(node.fk_del_action)]
        if node.deferrable != 0 { syntax.constraint.deferral = Self.deferral(isDeferred: node.initdeferred != 0) }
        return syntax
    }

    private static func deferral(isDeferred: Bool) -> String {
        isDeferred ? "DEFERRABLE INITIALLY DEFERRED" : "DEFERRABLE"
    }

    /// Adds a constraint of the table, or of one of its columns.
    mutating func add(
        _ node: PgQuery__Constraint, of column: ColumnSyntax?, to table: inout CreateTableSyntax
    ) throws(Failure) {
        // In a column's definition, these words come as constraints of their own.
        switch node.contype {
        case PG_QUERY__CONSTR_TYPE__CONSTR_ATTR_NOT_DEFERRABLE, PG_QUERY__CONSTR_TYPE__CONSTR_ATTR_IMMEDIATE: return
        case PG_QUERY__CONSTR_TYPE__CONSTR_ATTR_DEFERRABLE, PG_QUERY__CONSTR_TYPE__CONSTR_ATTR_DEFERRED:
            guard let last: Int = table.constraints.indices.last,
                table.constraints[last].location > column?.location ?? 0
            else { throw Failure(.syntaxError, "misplaced DEFERRABLE clause", at: Int(node.location)) }
            let isDeferred: Bool = node.contype == PG_QUERY__CONSTR_TYPE__CONSTR_ATTR_DEFERRED
            if isDeferred || table.constraints[last].constraint.deferral == nil {
                table.constraints[last].constraint.deferral = Self.deferral(isDeferred: isDeferred)
            }
            return
        default: break
        }
        var syntax: ConstraintSyntax = try constraint(node, of: column?.name)
        // `UNIQUE NULLS NOT DISTINCT` is a primary key in which NULL is a value like any other.
        if syntax.constraint.kind == .primaryKey || node.nulls_not_distinct != 0 {
            guard table.primaryKey.isEmpty else {
                throw Failure(
                    .invalidTableDefinition, "multiple primary keys for table \"\(table.name.name)\" are not allowed",
                    at: syntax.location)
            }
            table.primaryKey = syntax.columns.map { (name: $0, location: column?.location ?? syntax.location) }
            (table.hasNullKeys, syntax.constraint.kind) = (node.nulls_not_distinct != 0, .primaryKey)
        }
        table.constraints.append(syntax)
    }

    /// Notes where the column's last constraint ends, unless `next` still belongs to it.
    static func endConstraint(of column: ColumnSyntax, at next: PgQuery__Constraint, in table: inout CreateTableSyntax)
    {
        guard next.contype.rawValue < PG_QUERY__CONSTR_TYPE__CONSTR_ATTR_DEFERRABLE.rawValue,
            let last: Int = table.constraints.indices.last, table.constraints[last].location > column.location,
            table.constraints[last].end == nil
        else { return }
        table.constraints[last].end = Int(next.location)
    }
}
