internal import Coordination
internal import Dataflow
internal import SQL

/// Lets a suspended sink go on.
struct ResumeSink: OwnStatement {
    static let form = "ALTER SINK name RESUME"
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        try parser.expect("RESUME")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let sink = try binder.relation(name, "sink") { $0.kind == .sink }.id
        return .action("ALTER SINK ... RESUME") { context in
            _ = try await context.coordinator.resume(sink)
            return StatementResult(.session("ALTER SINK"))
        }
    }
}
