internal import Dataflow

// Compiles and checks the generated columns of a new table (`GENERATED ALWAYS AS (…) STORED`), for `TableBinder`.
// Dataprism computes such a column each time it reads a record from its log, so the expression must always give the
// same result. The file also refuses generated columns where the table's connector or format cannot support them.

extension TableBinder {
    static func generate(_ columns: inout [ColumnSchema], of create: CreateTableSyntax) throws(Failure) {
        let scope = Scope(
            columns: columns.map { column in
                var own: Scope.Column = QueryBinder.scopeColumn(column)
                own.table = create.name.name
                return own
            })
        for (place, written) in create.columns.enumerated() {
            guard let syntax: ExpressionSyntax = written.generated else { continue }
            guard written.defaultValue == nil, columns[place].identity == nil else {
                throw Failure(
                    .syntaxError,
                    "both \(written.defaultValue == nil ? "identity" : "default") and generation expression specified for column \"\(written.name)\" of table \"\(create.name.name)\"",
                    at: written.location)
            }
            let binder = ExpressionBinder(scope: scope, clause: "column generation expressions")
            binder.assignedType = columns[place].modifier
            let value: Expression
            do throws(Failure) {
                value = try ExpressionBinder.assigned(
                    try binder.bind(syntax, for: columns[place].type), to: columns[place], at: syntax.location)
            } catch {
                var failure: Failure = error
                if error.code == .undefinedFunction, error.message.hasPrefix("function") {
                    failure.detail = "A generated column can call only built-in functions."
                }
                throw failure
            }
            guard !value.isVolatile, !value.readsClock, !value.callsSystem, !value.hasEffect else {
                throw Failure(
                    .invalidObjectDefinition, "generation expression is not immutable", at: syntax.location,
                    hint: "It is computed each time the record is read. For the time of arrival, write DEFAULT now().")
            }
            if let other: Int = value.columns.filter({ create.columns[$0].generated != nil }).min() {
                throw Failure(
                    .invalidObjectDefinition,
                    "cannot use generated column \"\(columns[other].name)\" in column generation expression",
                    at: syntax.location, detail: "A generated column cannot reference another generated column.")
            }
            columns[place].generated = value
        }
    }

    static func checkGenerated(_ table: TableSchema, _ source: ConnectorDescription.Source, at location: Int)
        throws(Failure)
    {
        guard table.hasGeneratedColumns else { return }
        if table.format == .native {
            throw .unsupported("a generated column in a virtual generator table", at: location)
        }
        for (option, name) in table.options.sorted(by: <) where source.columnOptions.contains(option) {
            guard table.columns.contains(where: { $0.name == name && $0.generated != nil }) else { continue }
            throw Failure(
                .invalidTableDefinition, "option \"\(option)\" names the generated column \"\(name)\"", at: location,
                hint: "The source fills that column. Give it another one.")
        }
        guard table.hasGeneratedKey else { return }
        if table.format == .csv {
            throw .unsupported(
                "a generated key in a table of CSV", at: location, hint: "Make the key of the columns that it reads.")
        }
        if source.copiesTables || ["state", "document"].contains(table.options["mode"]) {
            throw .unsupported(
                "a generated key in this source", at: location,
                hint: "It finds deleted rows by their keys, so these must be columns of the other side.")
        }
    }
}
