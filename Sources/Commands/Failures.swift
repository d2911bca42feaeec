internal import Foundation

/// The error of a command that has failed. The command prints its message and exits with code 1.
package struct CommandFailure: Error, CustomStringConvertible {
    package var description: String
    /// The node's answer, for users who asked for JSON.
    package var json: String?
    /// The node has asked for a log-in.
    var isUnauthenticated: Bool = false
    /// The node is away or busy, so another attempt may succeed.
    var mayPass: Bool = false

    package init(_ description: String) { self.description = description }

    /// An error answer of a node. `text` is what was sent.
    package init(answer body: String, about text: String? = nil) {
        description = NodeClient.message(body, about: text)
        let line = body.trimmingCharacters(in: .whitespacesAndNewlines)
        if OrderedRow(line[...])?["message"] != nil { json = line }
    }
}

/// Something given wrongly at the start: one line, exit code 78.
package struct ConfigurationFailure: Error, Equatable, CustomStringConvertible {
    package var description: String

    package init(_ description: String) { self.description = description }

    /// The value of a connector's setting. What the connector refuses is given wrongly.
    package static func of<Value>(_ key: String = "", _ make: () throws -> Value) throws(ConfigurationFailure) -> Value
    {
        do {
            return try make()
        } catch {
            throw ConfigurationFailure("\(key)\(error)")
        }
    }
}
