package import Dataflow

/// A statement about the session, not about relations.
package enum SessionCommand: Sendable {
    case transaction(TransactionCommand)
    /// All of its work is in ``ParsedStatement/transfer``.
    case transfer
    /// `SET`. A value of nil means the default.
    case set(name: String, String?, isLocal: Bool)
    /// `RESET`. A name of nil means all settings.
    case reset(name: String?)
    case discardAll
    /// `UNLISTEN`. nil means all channels.
    case unlisten(String?)
    case discardTemporary
    /// It concerns what a session never has here.
    case nothing(tag: String)
    /// The statement's text, with `$1` and so on for its arguments.
    case prepare(name: String, text: String, types: [ColumnSchema])
    case execute(name: String, [ExpressionSyntax])
    /// `DEALLOCATE`. A name of nil means all prepared statements.
    case deallocate(name: String?)
}
