internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `CREATE SINKS`, with which a user copies many tables to another system without writing a `CREATE SINK`
/// for each. It creates, in one transaction, a sink for each table and materialized view of a schema whose name matches
/// the patterns and that has no such sink yet.
struct CreateSinks: CustomStatement {
    static let form: String =
        "CREATE SINKS [IN SCHEMA name] FOR 'pattern', … [EXCEPT 'pattern', …] WITH (connection = '…', table = '…*')"
    let family: Family

    init(_ parser: inout StatementParser) throws(Failure) {
        var written: [OptionSyntax] = []
        family = try Family(&parser, options: &written)
    }

    func check() throws(Failure) {
        guard Family.targets.contains(where: { family.options[$0]?.contains("*") == true }) else {
            throw Failure(
                .syntaxError, "CREATE SINKS needs the option \"table\" or \"index\", with a * for each input's name",
                hint: "For example: table = 'copies.*'.")
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        try check()
        return .action("CREATE SINKS", needs: [.useConnection(family.options[Connection.option] ?? "")]) {
            [catalog = binder.catalog] context in
            let all: [Relation] = catalog.entries.filter {
                $0.schemaName == family.schema && context.rights?.allows(.see($0.id)) != false
            }
            let inputs: [String] = all.filter { $0.schema != nil || $0.hasShards }.map(\.localName).filter(family.takes)
            guard !inputs.isEmpty else {
                throw SessionError(
                    .statement, .undefinedTable,
                    "schema \"\(family.schema)\" has no table or materialized view like '\(family.patterns.joined(separator: "', '"))'"
                )
            }
            let sinks: Set<String> = Set(all.filter { $0.kind == .sink }.map(\.localName))
            let new: [String] = inputs.filter { !sinks.contains(family.sinkName(for: $0)) }
            try await context.sessions.run(
                new.map { try family.sink(for: $0, in: family.schema) }, as: context.caller.client)
            return StatementResult(.session("CREATE SINKS"), notice: "\(new.count) of \(inputs.count) sinks are new")
        }
    }
}
