internal import Dataflow
internal import SQL
internal import Session

/// The statement `CREATE EXTENSION vector`. The type `vector` is always available, so the statement installs nothing.
/// It is accepted because applications run it first.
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
