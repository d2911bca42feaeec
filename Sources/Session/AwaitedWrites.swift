internal import Coordination
package import Dataflow
package import Log

/// The value of the setting `wait_for`: the writes that a session's queries must see.
package final class AwaitedWrites: Sendable {
    /// As the client has written it.
    package let text: String

    private init(text: String) { self.text = text }
}

extension SessionSettings {
    /// Whether a read must call ``Platform/awaitWrites(under:_:before:)`` first.
    package var awaitsWrites: Bool { waitsForSources || waitFor != nil }

    /// Adds positions or tokens to those of `wait_for`, for protocols that have no `SET`.
    package mutating func wait(for text: String) throws(SessionError) {}
}

extension Platform {
    /// Waits until this node's newest epoch has the writes that `settings` ask for, as far as they concern `relations`.
    /// It takes at most ``SessionSettings/waitLimit``.
    ///
    /// - Parameter relations: all that the statement reads, including the relations of its policies.
    /// - Returns: the frontier that the read must cover. It includes ``SessionSettings/after``.
    package func awaitWrites(
        under relations: [RelationID], _ settings: SessionSettings, before deadline: ContinuousClock.Instant? = nil
    ) async throws(SessionError) -> Frontier {
        settings.after
    }
}
