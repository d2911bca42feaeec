internal import CPgQuery
internal import Dataflow

// A statement that Dataprism parses itself may end with a clause such as `SET name = value` or `RESET name`. That
// clause must have exactly the syntax of PostgreSQL's SET and RESET statements. So this extension hands the rest of the
// text to PostgreSQL's parser, and returns the result as a `SessionCommand`.

extension StatementParser {
    /// Reads the rest of the statement as a SET or a RESET of the session, which must come next. nil for other
    /// commands.
    package mutating func settingCommand() throws(Failure) -> SessionCommand? {
        guard sees("SET") || sees("RESET") else { throw unexpected() }
        return try postgres(rest.count) { reader, node throws(Failure) in try reader.sessionCommand(node) }
    }
}
