package import SQL

/// A client may send several SQL statements in one text, separated by semicolons. This sequence gives the client's
/// connection their results in order. It is lazy: the session runs a statement only when the connection asks for the
/// next result.
package struct StatementResults: AsyncSequence, AsyncIteratorProtocol {
    let session: SQLSession
    var rest: ArraySlice<ParsedStatement>
    private var ready: ArraySlice<StatementResult> = []

    init(session: SQLSession, rest: ArraySlice<ParsedStatement>) {
        self.session = session
        self.rest = rest
    }

    /// Makes the results of a text whose only statement has run already.
    init(session: SQLSession, answered result: StatementResult) {
        self.init(session: session, rest: [])
        ready = [result]
    }

    /// Whether the text had no statement, or all results were taken.
    package var isEmpty: Bool { rest.isEmpty && ready.isEmpty }

    /// The cursor or COPY command of the next statement, if it is one. The connection must take part in it.
    package var transfer: Transfer? { ready.isEmpty ? rest.first?.transfer : nil }

    /// The text of the next statement.
    package var text: String { rest.first?.text ?? "" }

    package func makeAsyncIterator() -> StatementResults { self }

    package mutating func next() async throws(SessionError) -> StatementResult? {
        try await next(isolation: #isolation)
    }

    package mutating func next(
        isolation actor: isolated (any Actor)?
    ) async throws(SessionError) -> StatementResult? {
        if ready.isEmpty {
            ready = try await session.executeForClient(rest)[...]
            rest = rest.dropFirst(ready.count)
        }
        return ready.popFirst()
    }
}
