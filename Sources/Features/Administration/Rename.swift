internal import Dataflow
internal import SQL
internal import Session

/// The statement `ALTER … RENAME TO`. Only the relation's name changes: its rows, its readers, a table's topic and a
/// sink's files stay as they are.
struct Rename: CustomStatement {
    static let form: String = "ALTER {TABLE | VIEW | MATERIALIZED VIEW | SINK} name RENAME TO new_name"
    private let kind: AlteredKind
    private let ifExists: Bool
    private let name: NameSyntax
    private let newName: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        kind = try AlteredKind(&parser)
        ifExists = parser.take("IF EXISTS")
        name = try parser.name()
        try parser.expect("RENAME TO")
        newName = try parser.name(isNew: true)
        if newName.qualifier != nil, newName.text != newName.name {
            throw .unsupported("a schema in a new name", at: newName.location, hint: "ALTER … SET SCHEMA moves it.")
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "relation \"\(name.text)\" does not exist, skipping")
        }
        let relation: Relation = try kind.relation(name, binder)
        var newName: NameSyntax = newName
        newName.qualifier = relation.schemaName
        try StatementBinder.checkName(newName)
        if relation.kind == .type { try binder.catalog.check(renaming: relation, to: newName) }
        guard binder.catalog[named: newName.text] == nil,
            binder.catalog.index(newName.name, in: relation.schemaName) == nil
        else {
            throw Failure(.duplicateTable, "relation \"\(newName.name)\" already exists", at: newName.location)
        }
        let statement: String = SQLText.definition(relation.statement, named: newName.name, in: relation.schemaName)
        return .change([.bind(relation.id, name: newName.text, statement: statement)], tag: kind.tag)
    }
}
