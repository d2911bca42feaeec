// The statements that declare a table which a connector fills, and which PostgreSQL's grammar cannot parse: CREATE
// SOURCE, and CREATE TABLE without a list of columns.

/// The statement CREATE SOURCE, which is another name for CREATE TABLE. The list of columns may be left out, as for a
/// connector that has fixed columns.
struct CreateSource: CustomStatement {
    static let form = "CREATE SOURCE [IF NOT EXISTS] name (column type, …) WITH (connector = '…')"
    private(set) var table: CreateTableSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        let ifNotExists = parser.take("IF NOT EXISTS")
        let name = try parser.name(isNew: true)
        if parser.sees("AS") {
            throw .unsupported("CREATE SOURCE … AS", at: parser.location, hint: "Use CREATE MATERIALIZED VIEW … AS.")
        }
        table = parser.sees("WITH") ? CreateTableSyntax(name: name) : try parser.columns(of: name)
        table.ifNotExists = ifNotExists
        if parser.sees("PARTITION BY") { throw TreeReader.partitionBy(at: parser.location) }
        if parser.take("WITH") { table.options = try parser.options() }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try binder.create(table) }
}

/// A CREATE TABLE that has options but no list of columns. PostgreSQL's grammar reads every other CREATE TABLE.
struct CreateTableWithoutColumns: CustomStatement {
    static let form = "CREATE TABLE [IF NOT EXISTS] name [(column type, …)] WITH (connector = '…')"
    private(set) var table: CreateTableSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        let ifNotExists = parser.take("IF NOT EXISTS")
        table = CreateTableSyntax(name: try parser.name(isNew: true), ifNotExists: ifNotExists)
        try parser.expect("WITH")
        table.options = try parser.options()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try binder.create(table) }
}
