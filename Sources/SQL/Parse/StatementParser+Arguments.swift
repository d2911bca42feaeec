// Gives statements that are implemented outside of this module access to the values of their parameters.

extension StatementParser {
    /// The values of `$1` and so on, for a statement that keeps a part of its text and parses it again later.
    package var givenArguments: [String?] { arguments ?? [] }
}
