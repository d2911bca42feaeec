internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Writes the history of definitions, which `SHOW CHANGES` shows. Before a change of the catalog is made, a record with
// the SQL before and after, the user and the cause is appended, and the change then links to that record.

extension SessionBackend {
    /// Writes down what a change is about to do to definitions. Returns the link that the change must have, or nil if
    /// no definition changes.
    ///
    /// - Parameter release: the release that the change belongs to, if its operations do not have that release's
    ///   record.
    func appendHistory(
        of operations: [CatalogOperation], _ steps: [AccessOperation], _ before: Catalog, release: Release? = nil
    ) async throws(SessionError) -> HistoryLink? {
        // The link is read first. If the policies change afterwards, the control log refuses this change.
        let previous: HistoryLink? = await runtime.historyEnd.link
        guard await runtime.keepsHistory, let access: Access = runtime.lastPolicy?.access else { return nil }
        let whole: Catalog = before.with(sessions.system.objects)
        let definitions: [DefinitionChange]
        do throws(SQLError) {
            definitions = try await SQLCompiler.binding {
                ChangedDefinitions(operations, whole, access).all(with: steps)
            }
        } catch { throw SessionError(error) }
        guard !definitions.isEmpty else { return nil }
        var record: HistoryRecord = try await record(
            of: release ?? Self.release(exchangedBy: operations, before), after: previous)
        record.definitions = definitions
        do throws(CoordinationError) { return try await runtime.append(history: record) } catch {
            throw SessionError(error)
        }
    }

    /// The release (a deployed change of the pipeline's SQL) that these operations put into service or roll back.
    private static func release(exchangedBy operations: [CatalogOperation], _ before: Catalog) -> Release? {
        for case .job(.release(let release)) in operations.reversed()
        where [.switched, .rolledBack].contains(release.state)
            && before.releases[release.number]?.state != release.state
        {
            return release
        }
        return nil
    }

    /// Says who makes the change, and why.
    private func record(of release: Release?, after previous: HistoryLink?) async throws(SessionError)
        -> HistoryRecord
    {
        var act: Release.Act = try await caller.act()
        var cause: HistoryRecord.Cause = .statement
        if let release, !release.isOfStatement { cause = .release }
        // A schema change that a source follows without findings has not waited for a user.
        if release?.terms?.followsSource == true, release?.terms?.findings == nil { cause = .automatic }
        if release?.state == .rolledBack { cause = .rollback }
        switch caller.client.identity {
        case .node:
            // The node itself, in a background job, finishes a release that a user has begun. The history names that
            // user.
            guard let begun: Release.Act = release?.staged else {
                cause = .automatic
                break
            }
            act.user = begun.user
            act.login = begun.login
        case .owner: cause = .automatic
        case .anyone, .admin, .user, .token, .guest: break
        }
        var record = HistoryRecord(after: previous, act: act, cause: cause)
        record.release = release?.number
        record.source = release?.source
        record.origin = cause == .rollback ? nil : release?.terms?.origin
        return record
    }
}
