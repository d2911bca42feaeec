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
}
