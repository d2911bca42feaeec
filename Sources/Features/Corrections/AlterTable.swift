internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The forms of ALTER TABLE that PostgreSQL's grammar reads. It must be tried after our own.
struct AlterTable: RowCheckingStatement {
    static let form: String = "ALTER TABLE [IF EXISTS] name {ADD constraint | DROP CONSTRAINT name}, …"
    private let alteration: TableAlteration

    init(_ parser: inout StatementParser) throws(Failure) { alteration = try TableAlteration(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        guard let (table, clause) = try alteration.newKey(binder), let schema: TableSchema = table.schema else {
            return try alteration.bind(binder)
        }
        let job = KeyJob(table: schema, copy: KeyedCopy(of: table, clause: clause, binder.catalog))
        return .action("ALTER TABLE … ADD PRIMARY KEY", needs: [.own(table.id)]) { context in
            try context.policy.checkCopies(table)
            try await context.run(job, source: "ALTER TABLE \(table.name) ADD PRIMARY KEY")
            let topic: String = await context.services.catalog().0[named: table.name]?.schema?.topic ?? job.copy.topic
            return StatementResult(
                .session("ALTER TABLE"),
                notice:
                    "the rows of \"\(table.name)\" were copied to the new topic \"\(topic)\"; pushes must go there now")
        }
    }
}
