/// A named connection, as made by `CREATE CONNECTION`: the address of another system and the way to log in there.
/// Several sources and sinks can share it, instead of repeating these options.
package struct Connection: Hashable, Sendable, Codable {
    package static let countMax: Int = 1_000
    /// The option by which tables and sinks name a connection.
    package static let option: String = "connection"

    package var name: String
    /// The connection's number, which is never used again.
    package var number: Int
    package var connector: String
    /// The connection's options. They say where secrets are, and never hold a secret.
    package var options: [String: String]
    /// The role that owns the connection. nil stands for `admin`.
    package var owner: String?

    package init(name: String, number: Int, connector: String, options: [String: String]) {
        (self.name, self.number, self.connector, self.options) = (name, number, connector, options)
    }

    /// The id by which grants refer to the connection.
    package var id: String { "connection \(number)" }
}
