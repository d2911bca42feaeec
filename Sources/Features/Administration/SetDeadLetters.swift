internal import Dataflow
internal import SQL
internal import Session

/// The statement `ALTER TABLE name SET (dead_letters = …)`. A table's *dead letters* are the records that it has
/// refused, kept with the reason. The statement says whether they are deleted when the table's retention deletes old
/// records, or stay for ever. PostgreSQL's storage parameters, which have the same syntax, are accepted and ignored.
struct SetDeadLetters: CustomStatement {
    static let form: String = "ALTER TABLE name SET (dead_letters = 'retention' | 'forever')"
    private let name: NameSyntax
    private let options: [OptionSyntax]

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        try parser.expect("SET")
        options = try parser.options()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let table: Relation = try binder.relation(name, "table") { $0.schema != nil }
        var operations: [CatalogOperation] = []
        if let notice: String = StorageParameters.notice(options), options.allSatisfy(StorageParameters.has) {
            return .nothing(notice: notice)
        }
        for option in options {
            guard option.name == "dead_letters", ["retention", "forever"].contains(option.value) else {
                throw Failure(
                    .invalidParameterValue, "option \"\(option.name)\" cannot be set to '\(option.value)'",
                    at: option.location, hint: Self.form)
            }
            if option.value == "retention", let schema: TableSchema = table.schema, schema.retention == nil {
                throw Failure(
                    .invalidParameterValue, "table \"\(table.name)\" has no retention, so its records stay for ever",
                    at: option.location)
            }
            operations.append(.setDeadLetters(table.id, areDropped: option.value == "retention"))
        }
        return .change(operations, tag: "ALTER TABLE")
    }
}
