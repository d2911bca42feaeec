package import SQL
internal import Session

/// `SUBSCRIBE`, to a view or to a query.
package struct SubscriptionFeature: Feature {
    package let statements: [any CustomStatement.Type] = [Subscribe.self]

    package init() {}
}
