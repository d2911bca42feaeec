/// A query that runs on a node.
package struct QueryLine: Hashable, Sendable, Codable {
    package var id: Int
    package var statement: String
    package var seconds: Double
    /// The bytes that it holds.
    package var bytes: Int

    package init(id: Int, statement: String, seconds: Double, bytes: Int) {
        self.id = id
        self.statement = statement
        self.seconds = seconds
        self.bytes = bytes
    }

    /// What stands for a statement that the client may not read, as in PostgreSQL.
    package static let hiddenStatement: String = "<insufficient privilege>"

    /// A statement may have values of rows, and operators may not read these.
    package func shown(toAdministrator isAdministrator: Bool) -> QueryLine {
        isAdministrator ? self : QueryLine(id: id, statement: Self.hiddenStatement, seconds: seconds, bytes: bytes)
    }
}
