package import SQL
internal import Session

/// Registers the statement ``Subscribe``.
package struct SubscriptionFeature: Feature {
    package let statements: [any CustomStatement.Type] = [Subscribe.self]

    package init() {}
}
