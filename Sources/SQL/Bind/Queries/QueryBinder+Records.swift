internal import Dataflow

// Binds the functions in FROM whose result columns the query defines, as in `jsonb_to_recordset(…) AS t(a integer, b
// text)`, and `unnest` of an array of rows. Such a function gives each record as one value, and this file builds the
// expressions that read the columns from it.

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
        guard syntax.calls.count == 1, recordFunctions.contains(syntax.calls[0].name) || unnestsOneArray(syntax)
        else {
            throw Failure(
                .syntaxError, "a column definition list is only allowed for functions returning \"record\"",
                at: first.location)
        }
        if syntax.hasOrdinality {
            throw Failure(
                .syntaxError, "WITH ORDINALITY cannot be used with a column definition list", at: first.location)
        }
    }

    static func unnestsOneArray(_ syntax: TableFunctionSyntax) -> Bool {
        syntax.calls.count == 1 && syntax.calls[0].name == "unnest" && syntax.calls[0].arguments.count == 1
    }

    /// The columns that a column of `unnest` stands for: the fields of its rows, if these have names of their own or
    /// from a definition. nil if it stays one column.
    static func fields(ofUnnested column: Scope.Column, at place: Int, _ definition: [ColumnSyntax]) throws(Failure)
        -> [RecordField]?
    {
        guard let fields = column.label.ownType?.recordFields else {
            guard let first: ColumnSyntax = definition.first else { return nil }
            throw Failure(
                .syntaxError, "a column definition list is only allowed for functions returning \"record\"",
                at: first.location)
        }
        if definition.isEmpty, fields.map(\.name) == fields.indices.map({ "f\($0 + 1)" }) { return nil }
        guard definition.isEmpty || definition.count == fields.count else {
            throw Failure(
                .datatypeMismatch, "the rows have \(fields.count) fields, but \(definition.count) columns are defined",
                at: definition[0].location)
        }
        let row = RecordValue(.column(place, type: .text), fields)
        return try fields.indices.map { index throws(Failure) in
            let field: Bound = try row.field(index, at: -1)
            guard !definition.isEmpty else {
                let label = TypeLabel(modifier: field.ownType)
                return RecordField(
                    column: Scope.Column(
                        name: fields[index].name, type: fields[index].type, isNullable: true, label: label),
                    value: field.expression)
            }
            let target: SQLType = try TypeNames.resolve(definition[index].type)
            guard let value: Expression = try Coercion.coerce(field, to: target.type, .explicit) else {
                throw Failure(
                    .datatypeMismatch,
                    "field \(index + 1) of the rows has type \(field.typeName), not \(target.type.name)",
                    at: definition[index].location)
            }
            let label = TypeLabel(modifier: target.modifier)
            return RecordField(
                column: Scope.Column(name: definition[index].name, type: target.type, isNullable: true, label: label),
                value: Coercion.applying(target.modifier, to: value, isExplicit: false))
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
