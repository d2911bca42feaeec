internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// When a release (a deployed change of the pipeline's SQL) adds a constraint to a table, the rows that the table
// already has must meet it. This file checks those rows. The tables stay locked from the check until the change is
// made, so that no write in between can break a new constraint.

extension Releaser {
    /// Runs `change` unless a row breaks a constraint that these operations add. The tables of those constraints stay
    /// locked until `change` returns.
    func checkingRows(
        of release: Release, _ operations: [CatalogOperation], _ catalog: Catalog,
        _ change: () async throws(SessionError) -> Void
    ) async throws(SessionError) {
        let added: [NewConstraint] = NewConstraint.all(of: release, operations, catalog)
        guard !added.isEmpty else { return try await change() }
        try await locking([], checking: added) { _ async throws(SessionError) in try await change() }
    }

    /// Locks `tables` and the tables of the `added` constraints, checks the constraints, and runs `body` with the
    /// session that holds the locks.
    ///
    /// - Parameter holder: a session that has some of the locks already. It gets the others too, and keeps them all.
    /// - Throws: if a row breaks one of the constraints.
    func locking(
        _ tables: [Relation], checking added: [NewConstraint], in holder: SQLSession? = nil,
        _ body: (SQLSession) async throws(SessionError) -> Void
    ) async throws(SessionError) {
        if let holder {
            try await holder.lockAndCheck(added, alsoLocking: tables)
            return try await body(holder)
        }
        var settings: SessionSettings = SessionSettings()
        settings.statementLimit = .seconds(86_400)
        // No policy may hide a row from the check.
        let session: SQLSession = backend.sessions.open(settings, for: .node)
        var failure: SessionError?
        do throws(SessionError) {
            try await session.lockAndCheck(added, alsoLocking: tables)
            try await body(session)
        } catch {
            failure = error
        }
        // The rollback gets a task of its own, because the present task may have been cancelled.
        _ = await Task { try await session.execute("ROLLBACK") }.result
        if let failure { throw failure }
    }
}
