/// A statement about the session, not about relations.
package enum SessionCommand: Hashable, Sendable {
    case transaction(TransactionCommand)
    /// All of its work is in ``ParsedStatement/transfer``.
    case transfer
    /// nil means the default.
    case set(name: String, String?)
    case resetAll
    /// The statement's text, with `$1` and so on for its arguments.
    case prepare(name: String, text: String)
    /// Arguments are texts, as drivers send them. Their type depends on their place.
    case execute(name: String, [String?])
    /// nil means all.
    case deallocate(name: String?)
}
