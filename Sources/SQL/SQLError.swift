package import Dataflow

/// The error with which a statement is refused. It has the fields of a PostgreSQL error: an SQLSTATE, a message, and
/// optionally a position, a hint and a detail.
package struct SQLError: Error, Hashable, Sendable, CustomStringConvertible {
    package var code: SQLState
    package var message: String
    /// The place in the text as the user typed it: characters, counted from 1.
    package var position: Int?
    package var hint: String?
    package var detail: String?

    package init(code: SQLState, message: String, position: Int? = nil, hint: String? = nil, detail: String? = nil) {
        self.code = code
        self.message = message
        self.position = position
        self.hint = hint
        self.detail = detail
    }

    package var description: String {
        var text = "\(code): \(message)"
        if let position { text += " at character \(position)" }
        if let detail { text += "; \(detail)" }
        if let hint { text += " (\(hint))" }
        return text
    }
}

/// An error inside the compiler. Its place is a byte of the statement.
package struct Failure: Error {
    package var code: SQLState
    package var message: String
    /// The byte, counted from 0. Negative or nil if unknown.
    var location: Int?
    package var hint: String?
    var detail: String?

    package init(
        _ code: SQLState, _ message: String, at location: Int? = nil, hint: String? = nil, detail: String? = nil
    ) {
        self.code = code
        self.message = message
        self.location = location
        self.hint = hint
        self.detail = detail
    }

    /// An error about an unsupported part of PostgreSQL's grammar, by name.
    package static func unsupported(_ what: String, at location: Int?, hint: String? = nil) -> Failure {
        Failure(.featureNotSupported, "\(what) is not supported", at: location, hint: hint)
    }
}
