package import Dataflow
internal import SQL

/// Turns the rows of a write's source, such as VALUES or a query, into rows of the target table. It computes their
/// columns, including generated ones, and checks NOT NULL and CHECK constraints, with PostgreSQL's errors.
struct RowRules {
    private let target: WriteTarget
    let rewrite: WritePlan.Rewrite
    private let values: [CompiledExpression]
    private let generated: [(place: Int, value: CompiledExpression)]
    private let checks: [(name: String, condition: CompiledExpression)]

    init(_ rewrite: WritePlan.Rewrite, _ target: WriteTarget, clock: Int64) throws(SessionError) {
        (self.target, self.rewrite) = (target, rewrite)
        values = try rewrite.row.map(Self.compile)
        generated = try target.schema.columns.enumerated().compactMap { place, column in
            column.generated.map { (place, $0) }
        }.map { place, value throws(SessionError) in (place, try Self.compile(value)) }
        checks = try target.checks.map { check throws(SessionError) in
            (check.name, try Self.compile(check.condition.at(clock: .timestamptz(clock))))
        }
    }

    static func compile(_ expression: Expression) throws(SessionError) -> CompiledExpression {
        do throws(GraphError) {
            return try CompiledExpression(expression)
        } catch { throw SessionError(.execution, .internalError, error.message) }
    }

    static func evaluate(_ expression: CompiledExpression, _ rows: Delta) throws(SessionError) -> Column {
        var errors: [RowError] = []
        let column: Column = expression.evaluate(rows.columns, count: rows.count, errors: &errors)
        if let error: RowError = errors.first { throw SessionError(.statement, error.code, error.message) }
        return column
    }

    /// Rows of VALUES as a batch. There must be at least one.
    static func batch(of rows: ArraySlice<[Expression]>) throws(SessionError) -> Delta {
        let builders: [ColumnBuilder] = rows[rows.startIndex].map { ColumnBuilder(type: $0.type, capacity: rows.count) }
        for row in rows {
            for (builder, value) in zip(builders, row) {
                if case .literal(let datum, _) = value {
                    builder.append(datum)
                } else {
                    builder.append(try evaluate(try compile(value), Delta(columns: [], count: 1)).datum(at: 0))
                }
            }
        }
        return Delta(columns: builders.map { $0.finish() }, count: rows.count)
    }

    /// Computes the table's columns for rows of the source. Serial and identity columns may still have NULLs, which the
    /// caller replaces with numbers.
    func rows(from source: Delta) throws(SessionError) -> Delta {
        var columns: [Column] = []
        for value in values { columns.append(try Self.evaluate(value, source)) }
        return Delta(columns: columns, count: source.count)
    }

    func generate(_ rows: inout Delta) throws(SessionError) {
        for (place, value) in generated { rows.columns[place] = try Self.evaluate(value, rows) }
    }

    func check(_ rows: Delta) throws(SessionError) {
        let name: String = target.relation.localName
        for (column, declared) in zip(rows.columns, target.schema.columns) {
            if !declared.isNullable, column.validity != nil, let row: Int = (0..<rows.count).first(where: column.isNull)
            {
                var error: SessionError = target.violation(
                    .notNullViolation,
                    "null value in column \"\(declared.name)\" of relation \"\(name)\" violates not-null constraint",
                    "Failing row contains (\(WriteTarget.text(rows.columns, row))).")
                error.column = declared.name
                throw error
            }
            guard !target.schema.rules.isLenient, column.type.element != nil,
                (0..<rows.count).contains(where: { column.datum(at: $0).hasShape })
            else { continue }
            throw SessionError(
                .statement, .featureNotSupported,
                "an array with several dimensions or a first index other than 1 in table \"\(name)\" is not supported",
                hint: "The table has the reading rules of an earlier version. Create it again.")
        }
        for (constraint, condition) in checks {
            let holds: Column = try Self.evaluate(condition, rows)
            let failed: Int? = holds.withValues(as: UInt8.self) { values in
                (0..<rows.count).first { values[$0] == 0 && !holds.isNull($0) }
            }
            guard let failed else { continue }
            var error: SessionError = target.violation(
                .checkViolation, "new row for relation \"\(name)\" violates check constraint \"\(constraint)\"",
                "Failing row contains (\(WriteTarget.text(rows.columns, failed))).")
            error.constraint = constraint
            throw error
        }
    }

    /// The error for a row whose key is there already.
    func duplicate(_ rows: Delta, _ row: Int) -> SessionError {
        let constraint: Constraint = Constraint(
            name: target.relation.primaryKeyName ?? "", kind: .primaryKey, columns: [])
        let key: TableKey = TableKey(constraint, target.schema.primaryKey, of: target.relation)
        return key.duplicate(target.schema.primaryKey.map { rows.columns[$0] }, row)
    }
}

extension TableKey {
    /// Returns the error for a duplicate: another row of the table already has the key that is in row `row` of
    /// `values`.
    func duplicate(_ values: [Column], _ row: Int) -> SessionError {
        violation(
            .uniqueViolation, "duplicate key value violates unique constraint \"\(name)\"",
            "\(text(values, row)) already exists.")
    }

    func violation(_ code: SQLState, _ message: String, _ detail: String) -> SessionError {
        var error: SessionError = SessionError(.statement, code, message)
        (error.detail, error.schema, error.table, error.constraint) = (detail, table.schemaName, table.localName, name)
        return error
    }

    package func text(_ values: [Column], _ row: Int) -> String {
        "Key (\(parts.joined(separator: ", ")))=(\(WriteTarget.text(values, row)))"
    }
}

extension WriteTarget {
    fileprivate func violation(_ code: SQLState, _ message: String, _ detail: String) -> SessionError {
        var error: SessionError = SessionError(.statement, code, message)
        (error.detail, error.schema, error.table) = (detail, relation.schemaName, relation.localName)
        return error
    }

    /// Prints a row for an error message. As in PostgreSQL, long values are cut.
    package static func text(_ columns: [Column], _ row: Int) -> String {
        columns.map { column in
            let text: String = column.isNull(row) ? "null" : TextFormat.string(column.datum(at: row))
            return text.count > 64 ? text.prefix(64) + "..." : text
        }.joined(separator: ", ")
    }
}
