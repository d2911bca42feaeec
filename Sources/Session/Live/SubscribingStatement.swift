internal import Dataflow
internal import Log
package import SQL

/// A statement that begins a subscription. A protocol without cursors sends its events in a form of its own.
package protocol SubscribingStatement: RowStatement {
    /// - Parameter catalog: one that the statement was bound to without an error.
    func request(_ settings: SessionSettings, _ catalog: Catalog) throws(Failure) -> LiveRequest
}

extension StatementResults {
    /// Begins the subscription of the last statement. nil if another statement is next.
    package func subscription() async throws(SessionError) -> Subscription? {
        guard rest.count == 1, transfer == nil, let statement: ParsedStatement = rest.first,
            let own = statement.own as? any SubscribingStatement
        else { return nil }
        return try await session.subscribe(by: statement, own)
    }
}

extension SQLSession {
    /// The settings for a subscription whose first rows have all that this session has written and seen.
    package var settingsForSubscription: SessionSettings {
        var own: SessionSettings = settings
        own.after = own.after.merging(seen)
        return own
    }

    /// Runs the first of the statements, and a subscription in a task of its own. A task keeps the memory of its deepest calls
    /// until it ends, and that of a subscriber's connection lasts.
    func executeForClient(_ statements: ArraySlice<ParsedStatement>) async throws(SessionError) -> [StatementResult] {
        guard statements.first?.own is any SubscribingStatement else { return try await execute(statements) }
        let task = Task { () -> Result<[StatementResult], SessionError> in
            do throws(SessionError) { return .success(try await execute(statements)) } catch { return .failure(error) }
        }
        return try await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }.get()
    }

    /// The parameters get their types from the query. Their values are put in as quoted texts.
    func prepare(subscription statement: ParsedStatement, _ text: String, declared: [ColumnSchema?])
        async throws(SessionError) -> PreparedStatement
    {
        var typed: ParsedStatement = statement
        let found = Parameters(declared)
        typed.parameters = found
        let bound: BoundStatement = try await bind(typed, await backend.catalogForQueries())
        let parameters: [ColumnSchema] = found.types.map { $0 ?? ColumnSchema(name: "", type: .text) }
        return PreparedStatement(text, statement, parameters: parameters, columns: bound.columns, plan: nil)
    }

    fileprivate func subscribe(by statement: ParsedStatement, _ own: any SubscribingStatement)
        async throws(SessionError)
        -> Subscription
    {
        try refuseInThePast("SUBSCRIBE")
        let catalog: Catalog = await backend.catalogForQueries()
        _ = try await bind(statement, catalog)
        let request: LiveRequest
        do { request = try own.request(settingsForSubscription, settings.applied(to: catalog)) } catch {
            throw SessionError(.statement, error.code, error.message, hint: error.hint)
        }
        return try await Subscription(request, for: backend.caller.client, backend.sessions)
    }
}
