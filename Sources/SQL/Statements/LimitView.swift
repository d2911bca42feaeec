internal import Dataflow

/// The statement `ALTER MATERIALIZED VIEW … SET` or `RESET`. It changes or removes a view's memory limit, or its
/// promise of freshness, which says how far the view may lag behind its input.
struct LimitView: CustomStatement {
    static let form = "ALTER MATERIALIZED VIEW name SET (memory = '…', freshness = '…') | RESET (memory, freshness)"
    private let name: NameSyntax
    private var options: [OptionSyntax] = []
    private var (resetsMemory, resetsPromise): (Bool, Bool) = (false, false)

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        if parser.take("RESET") {
            try parser.expect("(")
            repeat {
                if parser.take("FRESHNESS") {
                    resetsPromise = true
                } else {
                    try parser.expect("MEMORY")
                    resetsMemory = true
                }
            } while parser.take(",")
            try parser.expect(")")
        } else {
            try parser.expect("SET")
            options = try parser.options()
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let view = try binder.relation(name, "materialized view", where: \.isQueryable)
        let memory: Int? = try ViewBinder.memory(options.filter { $0.name != Promise.option })
        let freshness: Int64? = try options.last { $0.name == Promise.option }.map(Promise.length)
        var operations: [CatalogOperation] = []
        if freshness != nil || resetsPromise { operations.append(.promise(view.id, freshness: freshness)) }
        if memory != nil || resetsMemory || operations.isEmpty { operations.append(.limit(view.id, memory: memory)) }
        return .change(operations, tag: "ALTER MATERIALIZED VIEW")
    }
}
