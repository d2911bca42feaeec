internal import Coordination
internal import Dataflow
internal import SQL

extension Action.Context {
    /// Stages a release without a gate, tells the client how far it is, and switches. Once it is staged, it goes on
    /// even if this node ends. Returns nil if it changes nothing.
    @discardableResult
    func release(_ draft: ReleaseDraft) async throws(SessionError) -> Release? {
        throw SessionError(.statement, .featureNotSupported, "releases are not supported")
    }
}
