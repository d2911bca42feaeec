package import Dataflow

/// Rows to append to a table's topic.
package struct InsertPlan: Hashable, Sendable {
    package var table: RelationID
    /// The declared columns that each row gives, in order. All others are NULL.
    package var columns: [Int]
    package var rows: [[Datum]]

    package init(table: RelationID, columns: [Int], rows: [[Datum]]) {
        self.table = table
        self.columns = columns
        self.rows = rows
    }
}

/// INSERT INTO t [(columns)] VALUES …
enum InsertBinder {
    /// `clock` is the value of now(), in microseconds since 1970.
    static func bind(
        _ insert: InsertSyntax, catalog: Catalog, _ connectors: [ConnectorDescription], clock: Int64
    ) throws(Failure) -> InsertPlan {
        let schema = try table(insert.table, catalog, connectors)
        let named = try self.columns(insert, schema)
        // The given columns are followed by those with a default.
        let others = schema.columns.indices.filter { !named.contains($0) && schema.columns[$0].defaultValue != nil }
        let columns = named + others
        let binder = ExpressionBinder(scope: Scope(), clause: "VALUES")
        var rows: [[Datum]] = []
        rows.reserveCapacity(insert.rows.count)
        for row in insert.rows {
            guard row.count == insert.rows[0].count else {
                throw Failure(.syntaxError, "VALUES lists must all be the same length", at: row.first?.location)
            }
            guard row.count <= named.count else {
                throw Failure(
                    .syntaxError, "INSERT has more expressions than target columns", at: row[named.count].location)
            }
            guard insert.columns.isEmpty || row.count == named.count else {
                throw Failure(
                    .syntaxError, "INSERT has more target columns than expressions",
                    at: insert.columns[row.count].location)
            }
            var values: [Datum] = []
            for (syntax, index) in zip(row, named) {
                let value = try value(syntax, schema.columns[index], schema.name, binder, clock)
                if value.hasShape, schema.rules < ReadingRules.lenient {
                    throw .unsupported(
                        "an array with several dimensions or a first index other than 1 in table \"\(schema.name)\"",
                        at: start(of: syntax),
                        hint: "The table has the reading rules of an earlier version. Create it again.")
                }
                values.append(value)
            }
            // Without a column list, a short row leaves out the last columns.
            for index in columns.dropFirst(row.count) {
                values.append(try defaultValue(of: schema.columns[index], schema.name, clock))
            }
            rows.append(values)
        }
        for (index, column) in schema.columns.enumerated() where !columns.contains(index) {
            try refuseNull(.null, column, schema.name)
        }
        return InsertPlan(table: schema.id, columns: columns, rows: rows)
    }

    private static func table(
        _ name: NameSyntax, _ catalog: Catalog, _ connectors: [ConnectorDescription]
    ) throws(Failure) -> TableSchema {
        guard let relation = catalog[name] else {
            throw Failure(
                .undefinedTable, "relation \"\(name.text)\" does not exist", at: name.location,
                hint: Suggestion.hint(for: name.text, among: catalog.names))
        }
        switch relation.kind {
        case .table(var schema):
            try catalog.check(.write, relation.id, at: name.location)
            (schema.name, schema.id) = (relation.name, relation.id)
            let pushed = connectors.filter { $0.source?.isPushed == true }.map(\.name)
            guard pushed.contains(schema.connector) else {
                throw .unsupported(
                    "INSERT into table \"\(name.text)\", whose rows come from connector \"\(schema.connector)\",",
                    at: name.location,
                    hint: "INSERT goes to tables with connector '\(pushed.joined(separator: "' or '"))'.")
            }
            return schema
        case .materializedView:
            throw Failure(.wrongObjectType, "cannot change materialized view \"\(name.text)\"", at: name.location)
        case .view:
            throw Failure(.objectNotInPrerequisiteState, "cannot insert into view \"\(name.text)\"", at: name.location)
        case .sink: throw Failure(.wrongObjectType, "cannot insert into sink \"\(name.text)\"", at: name.location)
        }
    }

    private static func columns(_ insert: InsertSyntax, _ schema: TableSchema) throws(Failure) -> [Int] {
        if insert.columns.isEmpty { return Array(schema.columns.indices) }
        var columns: [Int] = []
        for (name, location) in insert.columns {
            guard let index = schema.columns.firstIndex(where: { $0.name == name }) else {
                throw Failure(
                    .undefinedColumn, "column \"\(name)\" of relation \"\(schema.name)\" does not exist", at: location,
                    hint: Suggestion.hint(for: name, among: schema.columns.map(\.name)))
            }
            guard !columns.contains(index) else {
                throw Failure(.duplicateColumn, "column \"\(name)\" specified more than once", at: location)
            }
            columns.append(index)
        }
        return columns
    }

    /// The constant in `TIMESTAMP '…'`, because PostgreSQL gives that place.
    private static func start(of syntax: ExpressionSyntax) -> Int {
        if case .cast(let operand, _) = syntax.kind, case .string = operand.kind { return operand.location }
        return syntax.location
    }

    private static func value(
        _ syntax: ExpressionSyntax, _ column: ColumnSchema, _ table: String, _ binder: ExpressionBinder,
        _ clock: Int64
    ) throws(Failure) -> Datum {
        if case .defaultValue = syntax.kind { return try defaultValue(of: column, table, clock) }
        let bound = try binder.bind(syntax, for: column.type)
        guard let assigned = try Coercion.coerce(bound, to: column.type, .assignment, modifier: column.modifier) else {
            throw Failure(
                .datatypeMismatch,
                "column \"\(column.name)\" is of type \(column.type.name) but expression is of type \(bound.typeName)",
                at: start(of: syntax), hint: "You will need to rewrite or cast the expression.")
        }
        let fitted = Coercion.applying(column.modifier, to: assigned, isExplicit: false)
        switch ConstantFolding.value(of: fitted.at(clock: .timestamptz(clock))) {
        case .success(let value):
            // In a record, the JSON value null is SQL's NULL.
            let datum = value.isJSONNull ? .null : value
            try refuseNull(datum, column, table)
            return datum
        case .failure(let error): throw Failure(error.code, error.message, at: syntax.location)
        }
    }

    /// The value of a column that an INSERT leaves out.
    private static func defaultValue(of column: ColumnSchema, _ table: String, _ clock: Int64) throws(Failure) -> Datum
    {
        var datum = Datum.null
        if let expression = column.defaultValue {
            switch ConstantFolding.value(of: expression.at(clock: .timestamptz(clock))) {
            case .success(let value): datum = value
            case .failure(let error): throw Failure(error.code, error.message)
            }
        }
        try refuseNull(datum, column, table)
        return datum
    }

    private static func refuseNull(_ datum: Datum, _ column: ColumnSchema, _ table: String) throws(Failure) {
        guard datum.isNull, !column.isNullable else { return }
        throw Failure(
            .notNullViolation,
            "null value in column \"\(column.name)\" of relation \"\(table)\" violates not-null constraint")
    }
}
