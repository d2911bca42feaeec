package import Dataflow
package import SQL

/// A client can subscribe to a relation or a query, and is then sent the changes of its rows. This type describes such
/// a request, whatever its protocol: what to follow, whether to begin with all rows or to resume after a lost
/// connection, and how many bytes may wait for the client. ``LiveGroup`` and ``Subscription`` take it.
package struct LiveRequest: Sendable {
    package enum Subject: Sendable {
        /// The rows of a materialized view or a table with a key. `rows` may choose some of them by a key or a
        /// condition.
        case relation(Relation, rows: RowQuery?)
        /// One SELECT. The arguments replace `$1` and so on, and are never read as SQL.
        case query(String, arguments: [String?])
    }

    /// What the client gets before the changes of later epochs.
    package enum Start: Sendable, Equatable {
        case rows
        case nothing
        /// What has changed since this token.
        case after(String)
    }

    package static let budgetDefault: Int = 64 << 20

    package var subject: Subject
    /// The time zone, the search path, the time limits, and what the first rows must cover.
    package var settings: SessionSettings
    package var start: Start = .rows
    /// The most bytes of changes that may wait for the client, and of rows that the node keeps for the query.
    package var budget: Int = LiveRequest.budgetDefault
    /// Whether the client understands ``LiveUpdate/isReset``. Any other client gets an error where it would get a
    /// reset.
    package var acceptsReset: Bool = false
    /// Whether the changes of a query with ORDER BY come with ``LiveChanges/order``.
    package var keepsOrder: Bool = false

    package init(_ subject: Subject, _ settings: SessionSettings) {
        self.subject = subject
        self.settings = settings
    }
}
