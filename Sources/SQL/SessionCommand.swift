package import Dataflow

/// A parsed statement that concerns the client's session and not relations, such as BEGIN, SET or PREPARE. The compiler
/// does not bind it, but leaves it to the session.
package enum SessionCommand: Sendable {
    case transaction(TransactionCommand)
    /// A statement of a cursor or of COPY whose whole work is in ``ParsedStatement/transfer``.
    case transfer
    /// `SET`. A value of nil means the default.
    case set(name: String, String?, isLocal: Bool)
    /// `RESET`. A name of nil means all settings.
    case reset(name: String?)
    case discardAll
    /// `UNLISTEN`. nil means all channels.
    case unlisten(String?)
    case discardTemporary
    /// A statement about something that a session never has here. It only answers with its tag.
    case nothing(tag: String)
    /// The statement's text, with `$1` and so on for its arguments.
    case prepare(name: String, text: String, types: [ColumnSchema])
    case execute(name: String, [ExpressionSyntax])
    /// `DEALLOCATE`. A name of nil means all prepared statements.
    case deallocate(name: String?)
}
