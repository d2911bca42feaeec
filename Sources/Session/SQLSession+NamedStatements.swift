internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Runs SQL's `PREPARE` and `EXECUTE`. They share their named statements with PostgreSQL's extended query protocol,
// which is in SQLSession+Preparing.swift.

extension SQLSession {
    func prepare(_ text: String, named name: String, types: [ColumnSchema]) async throws(SessionError) {
        let made: PreparedStatement
        do {
            // Over HTTP, only the statement's text is kept. It is not bound before it runs, and its arguments act as
            // literals.
            if !beginsImplicitly, types.isEmpty, let statement = try await statements(text, nil).rest.first {
                let parameters: [ColumnSchema] = Array(repeating: Self.anyText, count: statement.parameterCount)
                made = PreparedStatement(text, statement, parameters: parameters, columns: nil, plan: nil)
            } else {
                made = try await prepare(text, declared: types)
            }
        } catch var error {
            error.position = nil
            throw error
        }
        try keep(made, as: name)
    }

    func execute(named name: String, _ arguments: [ExpressionSyntax], explainedBy explain: ParsedStatement? = nil)
        async throws(SessionError) -> StatementResult
    {
        let known: PreparedStatement = try statement(named: name)
        // An EXECUTE of another EXECUTE could lead back to itself.
        let executes: Bool = if case .execute? = known.command { true } else { known.statement?.explainedCall != nil }
        if executes {
            throw SessionError(.statement, .featureNotSupported, "EXECUTE of another EXECUTE is not supported")
        }
        if beginsImplicitly, !known.parameters.isEmpty, arguments.count != known.parameters.count {
            var error: SessionError = SessionError(
                .statement, .syntaxError, "wrong number of parameters for prepared statement \"\(name)\"")
            error.detail = "Expected \(known.parameters.count) parameters but got \(arguments.count)."
            throw error
        }
        guard arguments.count >= known.parameters.count else { throw Self.wrongCount(arguments.count, known) }
        let types: [DataType?] = known.parameters.map { known.plan == nil ? nil : $0.type }
        let style: TextStyle = settings.style.forPlans
        let values: [Datum] = try await compile(bytes: types.isEmpty ? nil : text.utf8.count) { () throws(SQLError) in
            try SQLCompiler.values(of: arguments, as: types, style: style, clock: WallClock.microseconds)
        }
        do throws(SessionError) {
            guard let explain, let statement: ParsedStatement = known.statement else {
                return try await execute(known, arguments: values)
            }
            if known.plan == nil, let whole: ParsedStatement = try await parse(known, with: values) {
                return try await execute([explain.explaining(whole)])[0]
            }
            var explained: ParsedStatement = explain.explaining(statement)
            let catalog: Catalog = await catalogForDescribing()
            explained.parameters = Parameters(
                known.parameters.map(catalog.withPresentLabels), values: values, areLiterals: true)
            return try await execute([explained])[0]
        } catch var error {
            error.position = nil
            throw error
        }
    }
}
