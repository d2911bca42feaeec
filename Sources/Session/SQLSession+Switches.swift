internal import Coordination
internal import Dataflow
internal import SQL

// Hides a race with releases from the client. When a release switches a table to a narrower version, the former version
// gives its rows away, and has none until it is built again. A statement that was bound to it just before the switch is
// bound again, and a statement that must read this very version waits for it.

extension SQLSession {
    private static let switchDetail: String =
        "A release has replaced this version of the table. Run the statement again."

    /// Returns the error of a read, with a detail added if one of the relations is a table's inactive version.
    func explained(_ error: SessionError, reading relations: [RelationID]) async -> SessionError {
        guard error.origin == .node(.notReady) else { return error }
        let catalog: Catalog = await backend.catalog().0
        guard relations.contains(where: { catalog[$0]?.schema != nil && catalog.standsBy($0) }) else { return error }
        var explained: SessionError = error
        explained.detail = Self.switchDetail
        return explained
    }

    /// Whether to run a statement again after this error. If so, it has waited a moment.
    ///
    /// - Parameter end: when to give up. It is set at the first such error.
    func mayRepeat(after error: SessionError, until end: inout ContinuousClock.Instant?) async throws(SessionError)
        -> Bool
    {
        guard error.detail == Self.switchDetail else { return false }
        guard let known: ContinuousClock.Instant = end else {
            end = min(deadline, .now + settings.waitLimit)
            return true
        }
        guard .now < known else { return false }
        try await backend.runtime.watch(of: .catalog).wait(within: .milliseconds(50))
        return true
    }
}
