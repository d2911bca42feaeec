/// Before a change of the pipeline's SQL (a *release*) takes effect or is rolled back, the user is shown what it will
/// do. This type is one item of that list, such as a dropped column or lost rows. A harmful effect blocks the change
/// until the user accepts it by its id. See `docs/decisions/0105-effects.md`.
package struct ReleaseEffect: Hashable, Sendable, Codable {
    package enum Verdict: String, Sendable, Codable {
        case harmless, accepted, blocked
    }

    /// The id that a user names to accept the effect, such as `drop:orders.email`.
    package let id: String
    package var text: String
    package var verdict: Verdict
    /// The ids that a user can accept instead, so that this effect does not occur. nil if there are none.
    package var alternatives: [String]?

    /// A harmful effect is `blocked` until a ``Consent`` covers it.
    package init(_ id: String, _ text: String, _ verdict: Verdict = .harmless) {
        self.id = id
        self.text = text
        self.verdict = verdict
    }
}
