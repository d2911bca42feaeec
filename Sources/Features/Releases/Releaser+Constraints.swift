internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

extension Releaser {
    /// Runs `change` unless a row breaks a constraint that these operations add. Those constraints' tables and the `others` are
    /// locked until it returns.
    func checkingRows(
        of release: Release, _ operations: [CatalogOperation], _ catalog: Catalog, alsoLocking others: [Relation] = [],
        _ change: () async throws(SessionError) -> Void
    ) async throws(SessionError) {
        let added: [NewConstraint] = NewConstraint.all(of: release, operations, catalog)
        guard !added.isEmpty || !others.isEmpty else { return try await change() }
        var settings: SessionSettings = SessionSettings()
        settings.statementLimit = .seconds(86_400)
        // No policy may hide a row from the check.
        let session: SQLSession = platform.sessions.open(settings, for: .node)
        var failure: SessionError?
        do throws(SessionError) {
            try await session.lockAndCheck(added, alsoLocking: others)
            try await change()
        } catch {
            failure = error
        }
        // A task of its own, because this one may have been cancelled.
        _ = await Task { try await session.execute("ROLLBACK") }.result
        if let failure { throw failure }
    }
}
