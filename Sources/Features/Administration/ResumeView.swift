internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `ALTER MATERIALIZED VIEW name RESUME`. Dataprism *suspends* a view, that is, stops updating it, if the
/// view endangers the others, for example by outgrowing its memory. Once the cause is fixed, a user runs this statement
/// to let the view continue.
struct ResumeView: CustomStatement {
    static let form = "ALTER MATERIALIZED VIEW name RESUME"
    private let ifExists: Bool
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        name = try parser.name()
        if parser.sees(",") {
            throw .unsupported("RESUME of several views", at: parser.location, hint: "Use a statement for each.")
        }
        try parser.expect("RESUME")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[name] == nil {
            return .nothing(notice: "materialized view \"\(name.text)\" does not exist, skipping")
        }
        let view = try binder.relation(name, "materialized view", where: \.isQueryable).id
        return .action("ALTER MATERIALIZED VIEW ... RESUME", needs: [.steer(view)]) { context in
            _ = try await context.services.resume(view)
            return StatementResult(.session("ALTER MATERIALIZED VIEW"))
        }
    }
}
