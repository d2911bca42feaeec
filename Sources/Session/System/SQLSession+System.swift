internal import Coordination
package import Dataflow
internal import SQL
internal import Synchronization

// A query may read system tables such as `pg_catalog.pg_class`, or call functions that look at the session, such as
// `current_setting`. The query engine knows nothing of sessions, so before such a query runs, this file fills the
// tables' rows and the functions' values into its plan. The engine cannot change the session either, so calls of
// `set_config` are collected during the query, and applied to the session afterwards.

extension SQLSession {
    /// Returns the plan with rows and values in place of all system tables and functions. The lease keeps the plan's
    /// system functions callable, so the caller must keep it while the plan runs.
    func filled(_ given: QueryPlan) async throws(SessionError) -> (plan: QueryPlan, lease: FunctionLease?) {
        configured = nil
        let clock: Int64? = settings.asOf == nil ? transaction?.clock : nil
        let plan: QueryPlan = clock == nil ? given : given.at(clock: clock)
        guard plan.readsSystem == true else { return (plan, nil) }
        let committed: Catalog = await backend.catalogForQueries()
        var catalog: Catalog = withTemporary(transaction?.work.catalog ?? committed).limited(to: rights).with(
            backend.sessions.system.objects)
        if settings.isDump { catalog = catalog.dumped }
        // `$user` must not find the system schema `dataprism`, although the default user has the same name.
        catalog.searchPath = settings.searchPath.compactMap { name in
            name != "$user" ? name : catalog.namespaces[settings.user]?.name
        }
        let context: SystemContext = SystemContext(
            runtime: backend.runtime, queries: queries, rights: rights, catalog: catalog,
            settings: shownSettings, sessions: connected, own: connection, prepared: prepared.named,
            changes: SettingChanges(shownSettings), session: self, locks: lockCalls,
            began: clock.map { statementClock ?? $0 }, successors: transaction?.work.successors ?? [:])
        configured = context.changes
        let lease = FunctionLease()
        return (try await backend.sessions.system.fill(plan, in: context, lease), lease)
    }

    /// Does what `set_config` was asked to do in the query that has just run.
    func applyConfigured() throws(SessionError) {
        guard let changes: SettingChanges = configured.take() else { return }
        for change in changes.all { try set(change.name, to: change.value, isLocal: change.isLocal) }
    }
}

/// Collects the calls of `set_config` in one query, which runs apart from its session and cannot change it directly.
package final class SettingChanges: Sendable {
    package typealias Change = (name: String, value: String?, isLocal: Bool)

    private static let countMax: Int = 1_000
    private let state: Mutex<(settings: SessionSettings, changes: [Change])>

    init(_ settings: SessionSettings) { state = Mutex((settings, [])) }

    var all: [Change] { state.withLock { $0.changes } }
    package var settings: SessionSettings { state.withLock { $0.settings } }

    /// Returns the new value as SHOW gives it.
    package func add(_ change: Change) throws(RowFailure) -> String {
        let before: SessionSettings = settings
        let after: SessionSettings
        do {
            after = try before.setting(change.name, to: change.value ?? SessionSettings().text(of: change.name) ?? "")
        } catch { throw RowFailure(error.code, error.message) }
        let count: Int = state.withLock { state in
            state.changes.removeAll { $0.name == change.name && $0.isLocal == change.isLocal }
            state.changes.append(change)
            state.settings = after
            return state.changes.count
        }
        guard count <= Self.countMax else {
            throw RowFailure(.programLimitExceeded, "a query can change \(Self.countMax) settings at most")
        }
        return after.text(of: change.name) ?? ""
    }
}
