package import Dataflow

// After a write, the client's session must check unique keys and foreign keys, and it does so by running ordinary SQL.
// This file generates and compiles that SQL: queries that look for duplicate or missing values, and the writes of
// actions such as ON DELETE CASCADE. The session supplies the values to check as the rows of a WITH table named
// `_dataprism_given`, each value once, in the first columns. The file also has the queries that check a table's
// existing rows against a new constraint.

extension TableKey {
    fileprivate static let given: String = "_dataprism_given"

    fileprivate static func column(_ place: Int) -> String { "_dataprism_\(place)" }

    private var givenColumns: String { parts.indices.map(Self.column).joined(separator: ", ") }

    /// The condition that pairs the table's rows with the values.
    private func matching(_ values: [Delta]) -> String {
        var tests: [String] = predicate.map { ["(\($0.text))"] } ?? []
        for (place, part) in compared.enumerated() {
            tests.append("\(part) = \(Self.column(place))")
            // A few values are also written out, because only constants lead to an index.
            guard values.count == 1, values[0].count <= 1_000, values[0].byteCount <= 128 << 10, !hasEqualNulls else {
                continue
            }
            let column: Column = values[0].columns[place]
            let isSame: Bool = column.type == expressions[place].type
            guard isSame || [.smallint, .integer, .bigint].contains(column.type) else { continue }
            let list: [String] = (0..<column.count).map { TextFormat.string(column.datum(at: $0)) }
            tests.append("\(part) IN (\((isSame ? list.map(SQLText.literal) : list).joined(separator: ", ")))")
        }
        return tests.joined(separator: " AND ")
    }

    /// The rows that have the values. Without a primary key, their partitions and offsets follow.
    package func rows(having values: [Delta]) -> String {
        "SELECT \(SQLText.typed(table.localName)).*\(table.key.isEmpty ? ", _partition, _offset" : "") FROM \(Self.given), \(SQLText.qualified(table)) WHERE \(matching(values))"
    }

    /// A value that at least `count` rows have.
    package func first(of values: [Delta], inRows count: Int) -> String {
        "SELECT \(givenColumns) FROM \(Self.given), \(SQLText.qualified(table)) WHERE \(matching(values)) GROUP BY \(givenColumns) HAVING count(*) >= \(count) LIMIT 1"
    }

    /// The values that no row has.
    package func missing(_ values: [Delta]) -> String {
        "SELECT \(givenColumns) FROM \(Self.given) WHERE NOT EXISTS (SELECT FROM \(SQLText.qualified(table)) WHERE \(matching(values)))"
    }

    /// Does the action of a foreign key to the rows that have the values. After an update, the new values follow the
    /// old ones.
    package func applying(_ action: String, to values: [Delta]) -> String {
        let rest: String = "\(Self.given) WHERE \(matching(values))"
        if action == "CASCADE", values[0].columns.count == parts.count {
            return "DELETE FROM \(SQLText.qualified(table)) USING \(rest)"
        }
        let list: [String] = parts.enumerated().map { place, part in
            "\(part) = \(action == "CASCADE" ? Self.column(parts.count + place) : String(action.dropFirst(4)))"
        }
        return "UPDATE \(SQLText.qualified(table)) SET \(list.joined(separator: ", ")) FROM \(rest)"
    }
}

extension Relation {
    /// Looks for a row that breaks the constraint or index with this name. `rows` is SQL for the rows, if not the
    /// table's own.
    package func check(of name: String, _ catalog: Catalog, rows: String? = nil) -> ReleaseDraft.Check? {
        let source: String = rows ?? SQLText.qualified(self)
        let from: String = "FROM \(source) AS \(SQLText.typed(localName))"
        if let key: TableKey = uniqueKeys.first(where: { $0.name == name && !$0.coversKey }) {
            let tests: [String] =
                (key.predicate.map { ["(\($0.text))"] } ?? []) + key.compared.map { "\($0) IS NOT NULL" }
            let places: String = key.parts.indices.map { String($0 + 1) }.joined(separator: ", ")
            return ReleaseDraft.Check(
                "SELECT \(key.compared.joined(separator: ", ")) \(from) WHERE \(tests.joined(separator: " AND ")) GROUP BY \(places) HAVING count(*) > 1 LIMIT 1",
                .uniqueViolation, "could not create unique index \"\(name)\"")
        }
        guard let constraint: Constraint = constraints?.first(where: { $0.name == name && $0.isNotValid != true })
        else { return nil }
        if let check: String = constraint.check {
            return ReleaseDraft.Check(
                "SELECT * \(from) WHERE NOT (\(check)) LIMIT 1", .checkViolation,
                "check constraint \"\(name)\" of relation \"\(localName)\" is violated by some row")
        }
        guard let key: ForeignKey = ForeignKey(constraint, of: self, catalog) else { return nil }
        let parent: String = constraint.target == id ? source : SQLText.qualified(key.parent.table)
        let pairs: String = zip(key.parent.parts, key.child.parts).map { "p.\($0) = c.\($1)" }.joined(
            separator: " AND ")
        let present: String = key.child.parts.map { "\($0) IS NOT NULL" }.joined(separator: " AND ")
        return ReleaseDraft.Check(
            "SELECT \(key.child.parts.joined(separator: ", ")) FROM \(source) AS c WHERE \(present) AND NOT EXISTS (SELECT FROM \(parent) AS p WHERE \(pairs)) LIMIT 1",
            .foreignKeyViolation,
            "insert or update on table \"\(localName)\" violates foreign key constraint \"\(name)\"")
    }
}

extension Catalog {
    /// The enforced foreign keys that refer to a table, each with the values that it would miss without these rows.
    package func references(to rows: [Delta], of table: Relation) -> [(key: ForeignKey, values: [Delta])] {
        foreignKeys(to: table.id).map { key in
            let values: [Delta] = rows.map { batch in
                let columns: [Column] = key.constraint.targetColumns.map { batch.columns[$0] }
                return Delta(columns: columns, count: batch.count).kept { row in !columns.contains { $0.isNull(row) } }
            }
            return (key, values.filter { $0.count > 0 })
        }
    }
}

extension SQLCompiler {
    /// Binds one of these statements, which is given rows of these types. It needs no right.
    package static func bind(
        own text: String, given types: [DataType], _ catalog: Catalog, _ connectors: [ConnectorDescription]
    ) throws(SQLError) -> WritePlan {
        let columns: [ColumnSchema] = types.enumerated().map { ColumnSchema(name: TableKey.column($0), type: $1) }
        let given: CommonTableSyntax = CommonTableSyntax(
            name: TableKey.given, columns: [], query: QuerySyntax(given: WritePlan.given, columns), location: -1)
        var open: Catalog = catalog
        open.refusal = nil
        let binder: WriteBinder = WriteBinder(
            statement: StatementBinder(catalog: open, connectors: connectors, text: text))
        do throws(Failure) {
            let syntax: WriteSyntax =
                switch try StatementParser.stored(text) {
                case .query(let query): .query(query)
                case .write(let write): write
                default: throw Failure(.internalError, "\(text) reads no rows")
                }
            return try binder.plan(try syntax.changingTables { tables, _ in tables = [given] })
        } catch {
            throw SQLError(code: error.code, message: error.message, hint: error.hint)
        }
    }
}
