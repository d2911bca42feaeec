package import Dataflow

/// Columns in which statements let no two rows have the same values, unless one of them is NULL.
package struct UniqueKey: Sendable {
    /// Of its constraint or index.
    package let name: String
    package let columns: [Int]
}

extension Constraint {
    /// Whether it is a UNIQUE constraint that is checked at the end of each statement.
    package var isCheckedUnique: Bool { kind == .unique && deferral?.hasSuffix("DEFERRED") != true }
}

extension RelationIndex {
    /// Whether it is unique over plain columns of all rows, and NULLs differ in it.
    package var isCheckedUnique: Bool {
        let words: [Substring] = definition.uppercased().split { $0.isWhitespace || $0 == "(" || $0 == ")" }
        return isUnique && !keys.isEmpty && !words.contains("WHERE") && !words.contains("DISTINCT")
    }
}

extension Relation {
    /// The primary key, and then those of constraints and indexes.
    var uniqueKeys: [UniqueKey] {
        var all: [UniqueKey] = key.isEmpty ? [] : [UniqueKey(name: primaryKeyName ?? "", columns: key)]
        for constraint in constraints ?? [] where constraint.isCheckedUnique {
            all.append(UniqueKey(name: constraint.name, columns: constraint.columns))
        }
        for index in indexes ?? [] where index.isCheckedUnique {
            all.append(UniqueKey(name: index.name, columns: index.keys.map(\.column)))
        }
        return all
    }
}

extension WriteTarget {
    /// The `shown` columns of the rows that have given values in a key. The query must be given these values, each once,
    /// and a place. It needs no right, because the client sees none of its rows.
    package func rows(having values: [Delta], in key: UniqueKey, shown: [Int], _ catalog: Catalog) throws(SQLError)
        -> WritePlan.Query
    {
        func name(_ index: Int) -> String { SQLText.typed(schema.columns[index].name) }
        let columns: [Scope.Column] = relation.scopeColumns(as: "g")
        var (open, given): (Catalog, [Scope.Column]) = (catalog, key.columns.map { columns[$0] })
        open.refusal = nil
        // An index may have a column twice.
        for place in given.indices { given[place].name = "v\(place)" }
        var equalities: [String] = key.columns.enumerated().map { "t.\(name($1)) = g.v\($0)" }
        // A few values are also written out, because only constants lead to an index.
        if values.count == 1, values[0].count <= 1_000, values[0].byteCount <= 128 << 10 {
            for (index, column) in zip(key.columns, values[0].columns) {
                let list: [String] = (0..<column.count).map { SQLText.literal(TextFormat.string(column.datum(at: $0))) }
                equalities.append("t.\(name(index)) IN (\(list.joined(separator: ", ")))")
            }
        }
        let text: String =
            "SELECT \(shown.map { "t.\(name($0))" }.joined(separator: ", ")) WHERE \(equalities.joined(separator: " AND "))"
        do throws(Failure) {
            guard case .query(let query) = try StatementParser.stored(text), case .select(let select) = query.body
            else { throw Failure(.internalError, "\(text) is no query") }
            let binder: QueryBinder = QueryBinder(catalog: open, mode: .adHoc)
            binder.give(given)
            let table: NameSyntax = NameSyntax(qualifier: relation.schemaName, name: relation.localName, location: -1)
            let from: [FromSyntax] = [.given, .relation(table, AliasSyntax(name: "t", columns: []))]
            return try binder.query(QuerySyntax(items: select.items, from: from, where: select.condition)).query
        } catch {
            throw SQLError(code: error.code, message: error.message)
        }
    }
}
