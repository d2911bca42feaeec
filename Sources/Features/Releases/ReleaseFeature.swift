package import Coordination
package import Dataflow
package import SQL
package import Session

/// Plugs releases into the SQL sessions. A release is a change of the pipeline's SQL that is deployed without downtime:
/// new versions of relations are built beside the running ones, compared, switched to, and can be rolled back.
///
/// This type registers the statements and background jobs of releases. It is also the hook through which sessions hand
/// ordinary changes, such as `ALTER TABLE` or a transaction's `COMMIT`, to ``Releaser``, which does the work.
package struct ReleaseFeature: DraftFeature {
    package let statements: [any CustomStatement.Type] = [
        PlanRelease.self, StageRelease.self, ApplyRelease.self, DiffRelease.self, SwitchRelease.self,
        RollbackRelease.self, DiscardRelease.self, FinishRelease.self, ShowReleases.self, Replan.self,
        CreateSources.self, CreateSinks.self, AcceptChanges.self, DeclineColumns.self, Correct.self, ShowChanges.self,
    ]

    package init() {}

    package func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder] {
        catalog.releases.all.filter(\.isKept).map {
            ReleaseWorkflow(sessions: sessions, number: $0.number).order("release", of: $0.source)
        }
            + [JobOrder("new columns", SchemaWatch(sessions)), JobOrder("new tables", NewTables(sessions))]
            + (catalog.state.relations(with: .unreviewed).isEmpty
                ? [] : [JobOrder("corrections", UpgradeCorrections(sessions))])
    }

    package func operations(of draft: ReleaseDraft, _ catalog: Catalog, _ backend: SessionBackend)
        async throws(SessionError)
        -> [CatalogOperation]?
    {
        try await Releaser(backend).atOnce(draft, catalog)
    }

    package func effects(of operations: [CatalogOperation], _ catalog: Catalog, _ backend: SessionBackend)
        async throws(SessionError) -> [ReleaseEffect]
    {
        let releaser = Releaser(backend)
        let effects: [ReleaseEffect] = try await releaser.effects(onPlanned: TableChange.all(of: operations, catalog))
        var dropped: Set<RelationID> = []
        for case .drop(let ids) in operations { dropped.formUnion(ids) }
        // If the operations contain a release, that release already reports which other releases it ends. So only
        // relations that are in service count here.
        let ended: [ReleaseEffect] = catalog.endedUndos(byDropping: dropped.filter { !catalog.standsBy($0) })
        return try await releaser.countingLosses(effects, ofTransaction: operations, catalog) + ended
    }

    package func tryViews(of operations: [CatalogOperation], after version: Int64, _ backend: SessionBackend)
        async throws(SessionError)
    {
        try await Releaser(backend).tryViews(of: operations, after: version)
    }

    package func commit(
        _ operations: [CatalogOperation], access: [AccessOperation], after version: Int64, in session: SQLSession,
        _ backend: SessionBackend, checkConsent: @Sendable () async throws(SessionError) -> Void
    ) async throws(SessionError) -> [String] {
        try await Releaser(backend).commit(
            operations, access: access, after: version, in: session, checkConsent: checkConsent)
    }

    package func didCommit(creating created: Set<RelationID>, _ backend: SessionBackend) async -> [String] {
        await Releaser(backend.sessions, for: .node).didCommit(creating: created)
    }

    package func run(_ draft: ReleaseDraft, _ context: Action.Context) async throws(SessionError) -> [String]? {
        let (release, notes): (Release?, [String]) = try await context.releaser.runWithNotes(draft)
        return release == nil ? nil : notes
    }

    package func rebuild(_ draft: ReleaseDraft, _ context: Action.Context) async throws(SessionError) -> [String] {
        try await context.rebuild(draft)
    }

    package func newPlan(of view: Relation, _ catalog: Catalog, _ sessions: Sessions) async throws(SessionError)
        -> [GraphNode]?
    {
        let use = StatisticsCache.Use(sessions.statistics, ageMax: StatisticsCache.ageMax)
        return try await use.newPlan(of: view, catalog, sessions)
    }

    package func drop(_ operations: [CatalogOperation], after version: Int64, _ backend: SessionBackend)
        async throws(SessionError)
    {
        try await Releaser(backend).drop(operations, after: version)
    }

    package func awaitEnd(of running: JobRecord, _ backend: SessionBackend) async throws(SessionError) {
        try await Releaser(backend).awaitEnd(of: running)
    }
}

typealias ReleaseServices = any AccessService & AppendService & BuildService & CatalogService & ErasureService
    & ReplayService & RowService & SnapshotService & SourceService & StatusService

extension Sessions {
    var services: ReleaseServices { allServices }
}

extension Action.Context {
    var services: ReleaseServices { sessions.services }
}
