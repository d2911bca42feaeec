package import Dataflow

// The statements that create, alter and drop enum types. The catalog keeps an enum as a relation without rows, and each
// column of the type holds a copy of its labels. So changing an enum gives the tables and views that use it new
// versions.

struct CreateType: CustomStatement {
    static let form: String = "CREATE TYPE name AS ENUM ('label', …)"
    /// The limit on the labels, because each column and each comparison of the type holds all of them.
    private static let labelsMax: Int = 1_000
    private static let labelBytesMax: Int = 63

    private let name: NameSyntax
    private var labels: [String] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name(isNew: true)
        try parser.expect("AS ENUM (")
        if !parser.sees(")") { repeat { labels.append(try parser.string()) } while parser.take(",") }
        try parser.expect(")")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let (catalog, name): (Catalog, NameSyntax) = (binder.catalog, try binder.catalog.placed(name))
        try catalog.checkNew(type: name)
        try Self.check(labels)
        return try binder.create(name, ifNotExists: false) { () throws(Failure) in
            var type: Relation = Relation(
                id: catalog.newID(for: name.text), name: name.text, kind: .type, columns: [], node: nil,
                dependencies: [], statement: binder.text)
            let own: EnumType = EnumType(
                oid: catalog.replaced.flatMap { catalog[$0]?.enumType?.oid } ?? type.numberedOID ?? 0,
                schema: name.qualifier ?? Namespace.standard, name: name.name, labels: labels)
            type.columns = [ColumnSchema(name: "label", type: .text, modifier: .enumeration(own))]
            return (
                Deployment(relation: type, graph: Graph()),
                Lowering(mode: .maintained, owner: type.id, catalog: catalog)
            )
        }
    }

    fileprivate static func check(_ labels: [String]) throws(Failure) {
        guard labels.count <= labelsMax else {
            throw Failure(
                .programLimitExceeded, "an enum has \(labelsMax) labels at most, not \(labels.count)",
                hint: "Use a table and a foreign key.")
        }
        var seen: Set<[UInt8]> = []
        for label in labels {
            guard label.utf8.count <= labelBytesMax else {
                throw Failure(
                    .invalidName, "invalid enum label \"\(label.prefix(100))\"",
                    hint: "A label has \(labelBytesMax) bytes at most.")
            }
            guard seen.insert(Array(label.utf8)).inserted else {
                throw Failure(.duplicateObject, "enum label \"\(label)\" already exists")
            }
        }
    }
}

/// The statement ALTER TYPE. It releases a new version of the type, and the tables and views that use the type follow.
struct AlterType: CustomStatement {
    static let form: String =
        "ALTER TYPE name {ADD VALUE [IF NOT EXISTS] 'label' [{BEFORE | AFTER} 'other'] | RENAME VALUE 'label' TO 'other'}"

    private enum Position { case last, before(String), after(String), instead(of: String) }

    private let name: NameSyntax
    private let label: String
    private var place: Position = .last
    private var ifNotExists: Bool = false

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        if parser.take("RENAME VALUE") {
            place = .instead(of: try parser.string())
            try parser.expect("TO")
            label = try parser.string()
            return
        }
        try parser.expect("ADD VALUE")
        ifNotExists = parser.take("IF NOT EXISTS")
        label = try parser.string()
        if parser.take("BEFORE") {
            place = .before(try parser.string())
        } else if parser.take("AFTER") {
            place = .after(try parser.string())
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let (relation, old): (Relation, EnumType) = try binder.catalog.type(name)
        if ifNotExists, old.place(of: label) != nil {
            return .nothing(notice: "enum label \"\(label)\" already exists, skipping")
        }
        func find(_ other: String) throws(Failure) -> Int {
            if let found: Int = old.place(of: other) { return found }
            throw Failure(.invalidParameterValue, "\"\(other)\" is not an existing enum label")
        }
        var draft: ReleaseDraft = ReleaseDraft(source: "ALTER TYPE \(relation.name)", tag: "ALTER TYPE")
        var new: EnumType = old
        switch place {
        case .last: new.labels.append(label)
        case .before(let other): new.labels.insert(label, at: try find(other))
        case .after(let other): new.labels.insert(label, at: try find(other) + 1)
        case .instead(let other): new.labels[try find(other)] = label
        }
        try CreateType.check(new.labels)
        var changes: [RelationID: ColumnChanges] = [:]
        for table in binder.catalog.relations(with: .reads(relation.id)) where table.schema != nil {
            guard case .instead(let other) = place, table.inactive == nil, !table.isTemporary else { continue }
            changes[table.id] = try renaming(other, of: old, in: table)
        }
        draft.rereads = Array(changes.keys)
        draft.prepare = { [changes] table, catalog in
            guard let table, table.schema != nil else { return }
            catalog.columnChanges = changes[table.id] ?? ColumnChanges(origins: Array(table.columns.indices))
        }
        draft.statements = [ReleaseDraft.Statement(new.statement, replaces: relation.id)]
        return .action(draft)
    }

    /// Returns the changes that convert a table's existing records, which still have the former label.
    private func renaming(_ former: String, of type: EnumType, in table: Relation) throws(Failure) -> ColumnChanges {
        var changes: ColumnChanges = ColumnChanges(origins: Array(table.columns.indices))
        for (place, column) in table.columns.enumerated() where column.modifier?.enumType == type {
            guard !table.key.contains(place) else {
                throw .unsupported(
                    "renaming a label of an enum in a primary key", at: nil,
                    hint: "Add the new label, and update the rows.")
            }
            changes.values[place] = try .formula(
                column.type == .text ? "CASE a WHEN b THEN c ELSE a END" : "array_replace(a, b, c)",
                .column(place, type: column.type), .literal(.text(former), type: .text),
                .literal(.text(label), type: .text))
        }
        return changes
    }
}

struct DropType: CustomStatement {
    static let form: String = "DROP TYPE [IF EXISTS] name, … [CASCADE]"

    private var drop: DropSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        drop = DropSyntax(kind: .type, names: [], ifExists: parser.take("IF EXISTS"), cascade: false)
        repeat { drop.names.append(try parser.name()) } while parser.take(",")
        drop.cascade = !parser.take("RESTRICT") && parser.take("CASCADE")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        for name in drop.names where !drop.ifExists || binder.catalog[name] != nil {
            try binder.catalog.checkColumns(outlasting: [try binder.catalog.type(name).0.id])
        }
        return try binder.drop(drop)
    }
}

extension Catalog {
    fileprivate func type(_ name: NameSyntax) throws(Failure) -> (Relation, EnumType) {
        if let found: Relation = self[name], let type: EnumType = found.enumType { return (found, type) }
        throw Failure(
            .undefinedObject, "type \"\(name.text)\" does not exist", at: name.location,
            hint: Suggestion.hint(for: name.text, among: relations(with: .type).map(\.name)))
    }

    fileprivate func checkNew(type name: NameSyntax) throws(Failure) {
        guard self[named: name.text] != nil || TypeNames.isBuiltIn(name.name) else { return }
        throw Failure(.duplicateObject, "type \"\(name.name)\" already exists", at: name.location)
    }

    /// Checks that a type can be renamed. Checks and indexes are kept as text, and would no longer find the type.
    package func check(renaming type: Relation, to name: NameSyntax) throws(Failure) {
        try checkNew(type: name)
        for table in relations(with: .reads(type.id)) where !isFormerVersion(table.id) {
            let checks: [String] = (table.allConstraints.map(\.check) + [table.expectation?.check]).compactMap(\.self)
            let expressions: [RowExpression] =
                checks.map { RowExpression($0) } + (table.indexes ?? []).map { RowExpression(index: $0.definition) }
            guard expressions.contains(where: { $0.names(type: type.localName) }) else { continue }
            throw Failure(
                .dependentObjectsStillExist, "a check or an index of \"\(self.name(of: table.id))\" names the type",
                hint: "Drop that first, and add it again afterwards.")
        }
    }

    /// Refuses to drop a type without its tables. CASCADE would take a whole table, where PostgreSQL takes a column.
    func checkColumns(outlasting dropped: [RelationID]) throws(Failure) {
        for id in dropped where self[id]?.kind == .type {
            for table in relations(with: .reads(id))
            where table.schema != nil && !dropped.contains(table.id) && !isFormerVersion(table.id) {
                throw Failure(
                    .dependentObjectsStillExist,
                    "cannot drop type \(name(of: id)) because table \(name(of: table.id)) has a column of it",
                    hint: "Drop that column first, or change its type.")
            }
        }
    }
}
