internal import Dataflow
internal import SQL
internal import Session

/// The statement `CREATE EXTENSION vector`. Applications written for PostgreSQL run it before they use the type
/// `vector`. That type is built into Dataprism, so the statement is accepted and installs nothing. Other extensions are
/// refused.
struct CreateExtension: CustomStatement {
    static let form: String = "CREATE EXTENSION [IF NOT EXISTS] vector"

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("IF NOT EXISTS")
        guard try parser.identifier() == "vector" else {
            throw .unsupported("CREATE EXTENSION", at: nil, hint: "Only vector is built in. Plug-ins add functions.")
        }
    }

    func bind(_ binder: StatementBinder) -> BoundStatement {
        .nothing(notice: "extension \"vector\" already exists, skipping")
    }
}
