/// One row of the list of the queries that are running on a node, with which a user can find slow or large queries. It
/// also hides the statement's text from clients who may not see it.
package struct QueryLine: Hashable, Sendable, Codable {
    package var id: Int
    package var statement: String
    package var seconds: Double
    /// The bytes of memory that the query holds.
    package var bytes: Int

    package init(id: Int, statement: String, seconds: Double, bytes: Int) {
        self.id = id
        self.statement = statement
        self.seconds = seconds
        self.bytes = bytes
    }

    /// What stands for a statement that the client may not read, as in PostgreSQL.
    package static let hiddenStatement: String = "<insufficient privilege>"

    /// Returns the line as a client may see it. Only administrators see the statement, because it may contain values of
    /// rows.
    package func shown(toAdministrator isAdministrator: Bool) -> QueryLine {
        isAdministrator ? self : QueryLine(id: id, statement: Self.hiddenStatement, seconds: seconds, bytes: bytes)
    }
}
