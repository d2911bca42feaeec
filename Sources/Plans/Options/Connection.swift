/// The address of another system and the way to log in there, for several sources and sinks.
package struct Connection: Hashable, Sendable, Codable {
    package static let countMax: Int = 1_000
    /// The option by which tables and sinks name one.
    package static let option: String = "connection"

    package var name: String
    /// The connection's number, which is never used again.
    package var number: Int
    package var connector: String
    /// They say where secrets are, and hold none.
    package var options: [String: String]
    /// The role that owns the connection. nil stands for `admin`.
    package var owner: String?

    package init(name: String, number: Int, connector: String, options: [String: String]) {
        (self.name, self.number, self.connector, self.options) = (name, number, connector, options)
    }

    /// The id by which grants refer to the connection.
    package var id: String { "connection \(number)" }
}
