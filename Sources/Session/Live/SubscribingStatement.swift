internal import Dataflow
internal import Log
package import SQL

// Lets sessions and protocols run `SUBSCRIBE` without knowing the module that defines it. PostgreSQL's protocol gets
// the changes as endless rows. A protocol without cursors takes the `Subscription` itself, and sends its events in a
// form of its own.

/// A statement that begins a subscription.
package protocol SubscribingStatement: RowStatement {
    /// Returns the request for the subscription.
    ///
    /// - Parameter catalog: one that the statement was bound to without an error.
    func request(_ settings: SessionSettings, _ catalog: Catalog) throws(Failure) -> LiveRequest
}

extension StatementResults {
    /// Begins the subscription if that is the text's last and next statement, and otherwise returns nil.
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

    /// Runs the first of the statements. A subscription runs in a task of its own, because a task keeps the memory of
    /// its deepest calls until it ends, and the task of a subscriber's connection lasts long.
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

    /// Prepares a SUBSCRIBE. The parameters get their types from the query, and their values are put in as quoted
    /// texts.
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
