internal import Dataflow

/// Finds the SQLSTATE for an error of PostgreSQL's parser, because libpg_query does not return it.
enum ParserError {
    /// Parts of messages. The first one that occurs decides.
    static let codes: [(part: String, code: SQLState)] = [
        ("stack depth limit exceeded", .statementTooComplex),
        ("memory exhausted", .statementTooComplex),
        ("out of memory", .outOfMemory),
        ("syntax error", .syntaxError),
        ("unterminated", .syntaxError),
        ("trailing junk", .syntaxError),
        ("zero-length delimited identifier", .syntaxError),
        ("invalid Unicode surrogate pair", .syntaxError),
        ("invalid Unicode escape", .invalidEscapeSequence),
        ("Unicode escape value", .invalidEscapeSequence),
        ("unsafe use of", .nonstandardUseOfEscapeCharacter),
        ("invalid byte sequence", .characterNotInRepertoire),
        ("operator too long", .syntaxError),
        ("LIMIT #,# syntax", .syntaxError),
        ("cannot be specified without ORDER BY", .syntaxError),
        ("not yet implemented", .featureNotSupported),
        ("not implemented", .featureNotSupported),
        ("not supported", .featureNotSupported),
        ("are not permitted", .featureNotSupported),
        ("precision for type float", .invalidParameterValue),
        ("frame starting from", .windowingError),
        ("frame end cannot", .windowingError),
        ("frame start cannot", .windowingError),
        ("invalid hexadecimal", .invalidTextRepresentation),
        ("is not a valid hexadecimal", .invalidTextRepresentation),
        ("is not a valid binary", .invalidTextRepresentation),
        ("parameter number too large", .numericValueOutOfRange),
        ("invalid name syntax", .invalidName),
    ]

    /// `function` is the function that raised the error. Two functions raise the same message with different codes.
    static func code(message: String, function: String) -> SQLState {
        if function == "str_udeescape" { return .syntaxError }
        return codes.first { message.contains($0.part) }?.code ?? .syntaxError
    }
}
