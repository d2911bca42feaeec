package import Dataflow
package import SQL

/// A `COPY … FROM` that is under way.
package struct CopyTarget: Sendable {
    /// The columns that each batch must have.
    package let columns: [ColumnSchema]
    let table: NameSyntax
}

/// Writes batches of rows that a protocol has read. After an error, call ``failTransaction()``.
extension SQLSession {
    /// Checks that the client may write into the table. No `columns` stand for all.
    package func beginCopy(into table: NameSyntax, columns: [String]) async throws(SessionError) -> CopyTarget {
        throw SessionError(.statement, .featureNotSupported, "COPY is not supported")
    }

    /// Adds rows to the transaction. Their values have the columns' types. Modifiers, defaults and constraints are
    /// applied here.
    package func copy(_ batch: Delta, into target: CopyTarget) async throws(SessionError) {}

    /// The result has the number of rows. They take effect when the transaction ends.
    package func endCopy(_ target: CopyTarget) async throws(SessionError) -> StatementResult {
        StatementResult(.wrote("COPY", 0))
    }
}
