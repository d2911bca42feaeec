internal import CPgQuery
internal import Dataflow

// The statements that create, drop and rename indexes on tables and materialized views.
//
// They accept all of PostgreSQL's syntax, but not every index is really built. The *shards*, which hold a relation's
// rows for queries, build only indexes of plain columns and indexes for text search. Any other index is only recorded
// in the catalog.

struct CreateIndex: CustomStatement {
    static let form: String = "CREATE INDEX [IF NOT EXISTS] [name] ON relation (column [ASC | DESC], …)"
    fileprivate var isUnique: Bool = false
    private let location: Int
    private let ifNotExists: Bool
    private var name: String?
    private let relation: NameSyntax
    private var method: String = "btree"
    private var parts: [Part] = []
    /// `INCLUDE (…)`, `WHERE …` and the like, as written. An index covers all rows and finds all columns, so it needs
    /// none of these clauses.
    private let tail: String

    private struct Part: Sendable {
        /// The name of the indexed column, or nil for an expression.
        var column: String?
        var text: String
        var location: Int
        var descending: Bool = false
        var nullsFirst: Bool = false
    }

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("CONCURRENTLY")
        ifNotExists = parser.take("IF NOT EXISTS")
        location = parser.location
        if ifNotExists || !parser.sees("ON") { name = try parser.identifier() }
        try parser.expect("ON")
        _ = parser.take("ONLY")
        relation = try parser.name()
        if parser.take("USING") { method = try parser.identifier() }
        try parser.expect("(")
        repeat { parts.append(try Self.part(&parser)) } while parser.take(",")
        try parser.expect(")")
        let start: Int = parser.location
        if !parser.isAtEnd { try parser.postgres(parser.rest.count, after: "CREATE INDEX ON t (c)") { _, _ in } }
        tail = String(decoding: parser.text[start...], as: UTF8.self)
    }

    private static func part(_ parser: inout StatementParser) throws(Failure) -> Part {
        var part: Part = Part(text: "", location: parser.location)
        var end: Int = parser.rest.first?.range.upperBound ?? part.location
        if !parser.sees("(") { part.column = try parser.name(allowsKeywords: true).name }
        if parser.sees("(") {
            let count: Int = try parser.bracketCount()
            end = parser.rest.prefix(count).last?.range.upperBound ?? end
            (part.column, parser.rest) = (nil, parser.rest.dropFirst(count))
        }
        part.text = String(decoding: parser.text[part.location..<end], as: UTF8.self)
        // Texts have one order here, whatever the collation and the class of operators are.
        if parser.take("COLLATE") { _ = try parser.name() }
        if !["ASC", "DESC", "NULLS", ",", ")"].contains(where: parser.sees) { _ = try parser.name() }
        part.descending = !parser.take("ASC") && parser.take("DESC")
        part.nullsFirst = parser.take("NULLS FIRST") || !parser.take("NULLS LAST") && part.descending
        return part
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let target: Relation = try binder.relation(relation)
        guard target.schema != nil || target.isQueryable else {
            throw Failure(
                .wrongObjectType, "cannot create index on relation \"\(relation.name)\"", at: relation.location,
                hint: "Only tables and materialized views have indexes.")
        }
        try binder.catalog.check(.read, target.id, at: relation.location)
        func isTaken(_ name: String) -> Bool { binder.catalog.hasRelationOrIndex(name, in: target.schemaName) }
        if let name, isTaken(name) {
            if ifNotExists { return .nothing(notice: "relation \"\(name)\" already exists, skipping") }
            throw Failure(.duplicateTable, "relation \"\(name)\" already exists", at: location)
        }
        guard target.indexes?.count ?? 0 < RelationIndex.countMax else {
            throw Failure(
                .programLimitExceeded, "\"\(relation.name)\" has \(RelationIndex.countMax) indexes, which is the most",
                at: location, hint: "Drop one first.")
        }
        let stem: String = ([relation.name] + parts.map { $0.column ?? "expr" } + ["idx"]).joined(separator: "_")
        var chosen: String = name ?? DerivedName.fitting(stem)
        var number: Int = 0
        while isTaken(chosen) {
            number += 1
            chosen = DerivedName.fitting("\(stem)\(number)")
        }
        var keys: [SortKey] = try self.keys(of: target)
        if let key: SortKey = words(of: target) { keys = [key] }
        let list: String = parts.map { part in
            part.text + (part.descending ? " DESC" : "")
                + (part.nullsFirst == part.descending ? "" : part.nullsFirst ? " NULLS FIRST" : " NULLS LAST")
        }.joined(separator: ", ")
        let index: RelationIndex = RelationIndex(
            name: chosen, keys: keys, isUnique: isUnique,
            coversKey: !target.key.isEmpty && Set(keys.map(\.column)).isSuperset(of: target.key),
            isKept: target.hasShards && !keys.isEmpty,
            definition: RowExpression(index: "USING \(method) (\(list))" + (tail.isEmpty ? "" : " " + tail))
                .renamingTypes(binder.catalog.qualifiedName(ofType:)))
        if isUnique, target.schema == nil, !index.coversKey, !binder.catalog.mayLackStoredTables {
            let key: String = target.key.map { SQLText.typed(target.columns[$0].name) }.joined(separator: ", ")
            throw Failure(
                .featureNotSupported,
                "unique index \"\(chosen)\" cannot be enforced, because the query of \"\(target.name)\" may give equal values",
                at: location,
                hint: (key.isEmpty ? "" : "Its rows are known to be unique in (\(key)). ")
                    + "Leave UNIQUE out, and use CREATE EXPECTATION to report duplicates.")
        }
        if isUnique, target.schema != nil {
            do throws(Failure) {
                let key = try TableKey(index, of: target)
                if !binder.catalog.mayLackStoredTables, try target.dependsOnSession(key.expressionTexts) {
                    throw .dependsOnSession("the unique index", at: nil)
                }
            } catch {
                throw Failure(error.code, error.message, hint: error.hint)
            }
            if !index.coversKey {
                try binder.catalog.refuseBypass(ofConstraint: chosen, on: target, at: location)
            }
        }
        return .change([.index(target.id, name: chosen, index)], tag: "CREATE INDEX")
    }

    /// Returns the key of a text search index. nil unless this is an index for `@@` that shards can keep.
    private func words(of target: Relation) -> SortKey? {
        guard method == "gin" || method == "gist", parts.count == 1, !isUnique else { return nil }
        do {
            let key = SortKey(wordsOf: try target.value(inKey: try ExpressionSyntax(stored: parts[0].text)))
            return key.flatMap { $0.words != .stored || target.columns[$0.column].modifier == .searchVector ? $0 : nil }
        } catch { return nil }
    }

    /// Returns the index's sort keys. Empty if shards cannot keep such an index.
    private func keys(of target: Relation) throws(Failure) -> [SortKey] {
        guard ["btree", "hash", "gist", "spgist", "gin", "brin", "hnsw", "ivfflat"].contains(method) else {
            throw Failure(.undefinedObject, "access method \"\(method)\" does not exist", at: location)
        }
        guard parts.count <= RelationIndex.keysMax else {
            throw Failure(
                .tooManyColumns, "cannot use more than \(RelationIndex.keysMax) columns in an index", at: location)
        }
        var keys: [SortKey] = []
        for part in parts {
            guard let name: String = part.column else { continue }
            guard let column: Int = target.columns.firstIndex(where: { $0.name == name }) else {
                throw Failure(
                    .undefinedColumn, "column \"\(name)\" does not exist", at: part.location,
                    hint: Suggestion.hint(for: name, among: target.columns.map(\.name)))
            }
            let type: DataType = target.columns[column].type
            guard (type.element ?? type) != .json else {
                throw Failure(
                    .undefinedObject,
                    "data type \(type.name) has no default operator class for access method \"\(method)\"",
                    at: part.location, hint: "Use jsonb.")
            }
            keys.append(SortKey(column: column, descending: part.descending, nullsFirst: part.nullsFirst))
        }
        return keys.count == parts.count && (method == "btree" || method == "hash") ? keys : []
    }
}

struct CreateUniqueIndex: CustomStatement {
    static let form: String = "CREATE UNIQUE INDEX [IF NOT EXISTS] [name] ON relation (column [ASC | DESC], …)"
    private var index: CreateIndex

    init(_ parser: inout StatementParser) throws(Failure) {
        index = try CreateIndex(&parser)
        index.isUnique = true
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try index.bind(binder) }
}

struct DropIndex: CustomStatement {
    static let form: String = "DROP INDEX [IF EXISTS] name, …"
    private let ifExists: Bool
    private var names: [NameSyntax] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("CONCURRENTLY")
        ifExists = parser.take("IF EXISTS")
        repeat { names.append(try parser.name()) } while parser.take(",")
        _ = parser.take("RESTRICT") || parser.take("CASCADE")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var operations: [CatalogOperation] = []
        for name in names {
            if let (relation, index) = binder.catalog.index(name.name, in: name.qualifier) {
                operations.append(.index(relation.id, name: index.name, nil))
            } else if binder.catalog[name] != nil {
                throw Failure(.wrongObjectType, "\"\(name.name)\" is not an index", at: name.location)
            } else if !ifExists {
                throw Failure(.undefinedObject, "index \"\(name.name)\" does not exist", at: name.location)
            }
        }
        return operations.isEmpty
            ? .nothing(notice: "index \"\(names[0].name)\" does not exist, skipping")
            : .change(operations, tag: "DROP INDEX")
    }
}

struct RenameIndex: CustomStatement {
    static let form: String = "ALTER INDEX [IF EXISTS] name RENAME TO new_name"
    private let ifExists: Bool
    private let name: NameSyntax
    private let location: Int
    private let newName: String

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        name = try parser.name()
        try parser.expect("RENAME TO")
        location = parser.location
        newName = try parser.identifier()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        guard case (let relation, var index)? = binder.catalog.index(name.name, in: name.qualifier) else {
            return try renameKey(binder.catalog)
        }
        try checkNewName(for: relation, binder.catalog)
        index.name = newName
        return .change([.index(relation.id, name: name.name, index)], tag: "ALTER INDEX")
    }

    /// The catalogue lists an index for each primary key and UNIQUE constraint.
    private func renameKey(_ catalog: Catalog) throws(Failure) -> BoundStatement {
        for schema in name.qualifier.map({ [$0] }) ?? catalog.searchPath {
            for table in catalog.shown where table.schemaName == schema {
                guard var key: Constraint = table.allConstraints.first(where: { $0.name == name.name }),
                    key.kind == .primaryKey || key.kind == .unique
                else { continue }
                try checkNewName(for: table, catalog)
                key.name = newName
                return .change(
                    [.dropConstraint(table.id, name: name.name), .addConstraint(table.id, key)], tag: "ALTER INDEX")
            }
        }
        let missing: String = "index \"\(name.name)\" does not exist"
        if ifExists { return .nothing(notice: missing + ", skipping") }
        throw Failure(.undefinedTable, missing, at: name.location)
    }

    private func checkNewName(for relation: Relation, _ catalog: Catalog) throws(Failure) {
        guard !catalog.hasRelationOrIndex(newName, in: relation.schemaName),
            !relation.allConstraints.contains(where: { $0.name == newName })
        else { throw Failure(.duplicateTable, "relation \"\(newName)\" already exists", at: location) }
    }
}

extension Catalog {
    fileprivate func hasRelationOrIndex(_ name: String, in schema: String) -> Bool {
        relation(name, in: schema) != nil || index(name, in: schema) != nil
    }
}
