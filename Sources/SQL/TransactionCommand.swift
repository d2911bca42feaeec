/// A parsed statement that begins, ends or configures a transaction, such as BEGIN, COMMIT or SAVEPOINT. The session
/// carries it out.
package enum TransactionCommand: Hashable, Sendable {
    case begin(TransactionModes, tag: String)
    /// With `isChained`, another transaction with the same modes begins.
    case commit(isChained: Bool)
    case rollback(isChained: Bool)
    case savepoint(String)
    case release(String)
    case rollbackTo(String)
    /// `SET TRANSACTION`.
    case set(TransactionModes)
    /// `SET SESSION CHARACTERISTICS AS TRANSACTION`.
    case setDefault(TransactionModes)
}

/// How a transaction runs. nil leaves a mode as it is.
package struct TransactionModes: Hashable, Sendable {
    package enum Isolation: String, Sendable {
        case readUncommitted = "read uncommitted"
        case readCommitted = "read committed"
        case repeatableRead = "repeatable read"
        case serializable

        /// Whether all statements of a transaction read one epoch.
        package var pinsEpoch: Bool { self == .repeatableRead || self == .serializable }
    }

    package var isolation: Isolation?
    package var isReadOnly: Bool?

    package init(isolation: Isolation? = nil, isReadOnly: Bool? = nil) {
        (self.isolation, self.isReadOnly) = (isolation, isReadOnly)
    }
}
