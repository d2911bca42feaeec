package import SQL
internal import Session

/// `SUBSCRIBE`, to a view or to a query.
package struct SubscriptionFeature: Feature {
    package let statements: [any OwnStatement.Type] = [Subscribe.self]

    package init() {}
}
