package import SQL
internal import Session

/// Plugs the statement `SUBSCRIBE` (``Subscribe``) into the SQL sessions, which learn of such statements only through a
/// `Feature`. With it, a client gets the rows of a view or a query, and then a live stream of their changes.
package struct SubscriptionFeature: Feature {
    package let statements: [any CustomStatement.Type] = [Subscribe.self]

    package init() {}
}
