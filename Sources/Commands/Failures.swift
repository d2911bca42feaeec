internal import Foundation

// The two errors with which a command ends. They differ in their exit codes, so that scripts can tell a failure (1)
// from a wrong setting (78).

/// The error of a command that has failed. The command prints its message and exits with code 1.
package struct CommandFailure: Error, CustomStringConvertible {
    package var description: String
    /// The node's answer, for users who asked for JSON.
    package var json: String?
    /// Whether the node has asked for a log-in.
    var isUnauthenticated: Bool = false
    /// Whether the node is away or busy, so that another attempt may succeed.
    var mayPass: Bool = false

    package init(_ description: String) { self.description = description }

    /// An error answer of a node. `text` is what was sent.
    package init(answer body: String, about text: String? = nil) {
        description = NodeClient.message(body, about: text)
        let line = body.trimmingCharacters(in: .whitespacesAndNewlines)
        if OrderedRow(line[...])?["message"] != nil { json = line }
    }
}

/// The error for a wrong flag, setting or file. The command prints its message and exits with code 78.
package struct ConfigurationFailure: Error, Equatable, CustomStringConvertible {
    package var description: String

    package init(_ description: String) { self.description = description }

    /// Runs `make`, which checks a setting, and turns any error into a ``ConfigurationFailure`` whose message begins
    /// with `key`.
    package static func of<Value>(_ key: String = "", _ make: () throws -> Value) throws(ConfigurationFailure) -> Value
    {
        do {
            return try make()
        } catch {
            throw ConfigurationFailure("\(key)\(error)")
        }
    }
}
