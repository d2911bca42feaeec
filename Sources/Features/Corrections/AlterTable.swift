internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Registers the forms of `ALTER TABLE` that add, drop or validate constraints, including the primary key.
/// ``TableAlteration`` does the work. It parses with PostgreSQL's grammar, so the parser must try this statement after
/// Dataprism's own forms of `ALTER TABLE`.
struct AlterTable: RowCheckingStatement {
    static let form: String = "ALTER TABLE [IF EXISTS] name {ADD constraint | DROP CONSTRAINT name}, …"
    private let alteration: TableAlteration

    init(_ parser: inout StatementParser) throws(Failure) { alteration = try TableAlteration(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try alteration.bind(binder) }
}
