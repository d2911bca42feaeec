internal import CPgQuery
internal import Dataflow

// Lets one of Dataprism's own statements end with a SET or RESET clause, which PostgreSQL's parser then reads.

extension StatementParser {
    /// Reads the rest of the statement as a SET or a RESET of the session, which must come next. nil for other
    /// commands.
    package mutating func settingCommand() throws(Failure) -> SessionCommand? {
        guard sees("SET") || sees("RESET") else { throw unexpected() }
        return try postgres(rest.count) { reader, node throws(Failure) in try reader.sessionCommand(node) }
    }
}
