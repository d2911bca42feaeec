internal import Dataflow

/// Changes the memory limit of a view, or removes it.
struct LimitView: OwnStatement {
    static let form = "ALTER MATERIALIZED VIEW name SET (memory = '…') | RESET (memory)"
    private let name: NameSyntax
    private var options: [OptionSyntax] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        if parser.take("RESET") {
            try parser.expect("( MEMORY )")
        } else {
            try parser.expect("SET")
            options = try parser.options()
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let view = try binder.relation(name, "materialized view", where: \.isQueryable)
        return .change([.limit(view.id, memory: try ViewBinder.memory(options))], tag: "ALTER MATERIALIZED VIEW")
    }
}
