internal import Dataflow

/// Functions whose columns the query defines: `jsonb_to_recordset(…) AS t(a integer, b text)`.
extension QueryBinder {
    /// These functions return each record as one `jsonb`.
    static let recordFunctions: Set<String> = [
        "jsonb_to_record", "jsonb_to_recordset", "json_to_record", "json_to_recordset",
    ]

    /// A defined column, and the expression that reads it from a record.
    struct RecordField {
        var column: Scope.Column
        var value: Expression
    }

    /// Checks that a definition is present if, and only if, the function needs one.
    static func checkDefinition(_ syntax: TableFunctionSyntax, _ location: Int) throws(Failure) {
        guard let first = syntax.definition.first else {
            guard syntax.calls.contains(where: { recordFunctions.contains($0.name) }) else { return }
            throw Failure(
                .syntaxError, "a column definition list is required for functions returning \"record\"", at: location,
                hint: "Name the columns and their types: AS t(id bigint, name text).")
        }
        guard syntax.calls.count == 1, recordFunctions.contains(syntax.calls[0].name) else {
            throw Failure(
                .syntaxError, "a column definition list is only allowed for functions returning \"record\"",
                at: first.location)
        }
        if syntax.hasOrdinality {
            throw Failure(
                .syntaxError, "WITH ORDINALITY cannot be used with a column definition list", at: first.location)
        }
    }

    /// The defined columns, read from the record in column `record`.
    static func fields(_ definition: [ColumnSyntax], record: Int) throws(Failure) -> [RecordField] {
        var fields: [RecordField] = []
        for column in definition {
            if fields.contains(where: { $0.column.name == column.name }) {
                throw Failure(
                    .duplicateColumn, "column name \"\(column.name)\" specified more than once", at: column.location)
            }
            let target = try TypeNames.resolve(column.type)
            fields.append(
                RecordField(
                    column: Scope.Column(name: column.name, type: target.type, isNullable: true),
                    value: try member(column, of: .column(record, type: .jsonb), as: target)))
        }
        return fields
    }

    /// Reads a member as PostgreSQL does: JSON stays as it is, an array is read by its elements, and everything else by
    /// its text.
    private static func member(
        _ column: ColumnSyntax, of record: Expression, as target: SQLType
    ) throws(Failure) -> Expression {
        let arguments = [record, Expression.literal(.text(column.name), type: .text)]
        if target.type == .jsonb || target.type == .json {
            let member = Bound(
                expression: .call("record_member(jsonb,text)", arguments, type: .jsonb), location: column.location)
            return try Coercion.coerce(member, to: target.type, .explicit) ?? member.expression
        }
        var text = Expression.call("->>(jsonb,text)", arguments, type: .text)
        if let element = target.type.element {
            if element == .jsonb || element == .json {
                throw .unsupported(
                    "type \(element.name)[] in a column definition list", at: column.type.location,
                    hint: "Use jsonb, and jsonb_array_elements() for its elements.")
            }
            let array = Expression.call("record_member(jsonb,text)", arguments, type: .jsonb)
            text = .call("record_array(jsonb)", [array], type: .text)
        }
        let bound = Bound(expression: text, location: column.location)
        guard let value = try Coercion.coerce(bound, to: target.type, .explicit) else {
            throw Failure(.cannotCoerce, "cannot cast type text to \(target.type.name)", at: column.type.location)
        }
        return Coercion.applying(target.modifier, to: value, isExplicit: false)
    }
}
