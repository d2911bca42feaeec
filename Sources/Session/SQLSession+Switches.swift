internal import Coordination
internal import Dataflow
internal import SQL

// Hides a race from the client. A deployed change of the pipeline's SQL, a *release*, can replace a table by a new
// version, and the moment at which the new version takes the table's name is the *switch*. If the new version is
// narrower, it takes over the old version's rows, and the old version has none until it is built again. A statement
// that was bound to the old version just before the switch then fails with "not ready".
//
// This file recognises that error, and tells the callers to bind and run the statement again until the session's time
// for waiting is over. A statement that names the old version explicitly thus waits for it to be rebuilt.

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
