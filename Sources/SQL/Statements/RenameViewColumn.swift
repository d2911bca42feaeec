internal import Dataflow

/// The statement `ALTER VIEW … RENAME COLUMN`, which gives a column of a view another name. As in PostgreSQL, views
/// that read the column keep working. Views are stored as SQL text, so the statement rewrites that text for the view
/// and for its readers, and deploys all the new versions together as one *release*.
///
/// The file also records each column's original name, by which later versions of the view recognise a renamed column.
struct RenameViewColumn: CustomStatement {
    static let form: String = "ALTER {VIEW | MATERIALIZED VIEW} [IF EXISTS] name RENAME [COLUMN] column TO new_name"
    private let name: NameSyntax
    private let ifExists: Bool
    private let column: String
    private let newName: String

    init(_ parser: inout StatementParser) throws(Failure) {
        // Other statements begin with the same words, and have better errors.
        let first: Failure = parser.unexpected()
        guard parser.take("VIEW") || parser.take("MATERIALIZED VIEW") else { throw first }
        ifExists = parser.take("IF EXISTS")
        name = try parser.name()
        guard parser.take("RENAME"), !parser.sees("TO") else { throw first }
        _ = parser.take("COLUMN")
        column = try parser.identifier()
        try parser.expect("TO")
        newName = try parser.identifier()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "relation \"\(name.text)\" does not exist, skipping")
        }
        let view: Relation = try binder.relation(name, "view", where: \.isView)
        return try binder.rename(column: column, to: newName, ofView: view)
    }
}

extension StatementBinder {
    func rename(column: String, to newName: String, ofView view: Relation) throws(Failure) -> BoundStatement {
        try catalog.check(.see, view.id, at: nil)
        var names: [String] = view.columns.map(\.name)
        guard let index: Int = names.firstIndex(of: column) else {
            throw Failure(.undefinedColumn, "column \"\(column)\" does not exist")
        }
        guard !names.contains(newName) else {
            throw Failure(.duplicateColumn, "column \"\(newName)\" of relation \"\(view.localName)\" already exists")
        }
        guard !view.isTemporary else {
            throw .unsupported("renaming a column of a temporary view", at: nil, hint: "Create the view again.")
        }
        guard !catalog.hasFormerNodes else {
            throw Failure(
                .objectNotInPrerequisiteState,
                "a column of a view cannot be renamed while a node runs a release before 0.7.0",
                hint: "Upgrade all nodes first.")
        }
        names[index] = newName
        let tag: String = "ALTER \(DefinitionKind(view.kind).rawValue)"
        var draft = ReleaseDraft(source: "\(tag) \(view.name)", tag: tag)
        let text: String = try DefinitionPrinter(view, catalog).view(namingColumns: Array(names[...index]))
        draft.statements = [ReleaseDraft.Statement(text, replaces: view.id)]
        let changes = ColumnChanges(origins: Array(names.indices))
        draft.prepare = { [id = view.id] old, catalog in if old?.id == id { catalog.columnChanges = changes } }
        let columns: [RelationChange.Column] = names.enumerated().map { .init(name: $1, oldIndex: $0) }
        draft.statements += try catalog.statements(following: RelationChange(old: view, columns: columns))
        return .action(draft)
    }
}

extension Relation {
    /// Whether the relation is a plain or a materialized view.
    var isView: Bool { kind == .view || kind == .materializedView }

    /// Records, in this new version of a view, the name that each renamed column had at first. That name identifies the
    /// column across the view's versions.
    mutating func inheritFirstNames(_ catalog: Catalog) {
        guard let old: Relation = catalog.replaced.flatMap({ catalog[$0] }), old.isView else { return }
        let known: [String: String] = old.firstColumnNames ?? [:]
        var firstNames: [String: String] = [:]
        for (index, column) in columns.enumerated() {
            let origin: Int? =
                catalog.columnChanges.map { $0.origins[index] } ?? old.columns.firstIndex { $0.name == column.name }
            if let name: String = origin.map({ old.columns[$0].name }) {
                firstNames[column.name] = known[name] ?? name
            } else if known.values.contains(column.name) {
                // The new column is not the one that had this name at first, so it gets a first name that no other
                // column has.
                firstNames[column.name] = "\u{1}\(id.rawValue) \(column.name)"
            }
        }
        firstNames = firstNames.filter { $0.key != $0.value }
        firstColumnNames = firstNames.isEmpty ? nil : firstNames
    }
}
