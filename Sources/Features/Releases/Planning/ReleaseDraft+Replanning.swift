internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// A view's query plan, such as its order of joins, is chosen when the view is created, and may become poor as the
// tables grow. This file plans the view again with the present statistics, and tells whether the new plan differs from
// the running one. `REPLAN` uses it to request a rebuild with that plan (a `ReleaseDraft`), and `EXPLAIN WHY` uses it
// to decide whether to advise `REPLAN`.

extension ReleaseDraft {
    /// Makes a draft that rebuilds `view` with the plan that it would get now.
    init(replanning view: Relation, statistics: @escaping @Sendable (RelationID) -> RowStatistics?) {
        self.init(source: "REPLAN \(view.name)", tag: "REPLAN")
        rebuilt = [view.id]
        keep = 0
        prepare = { old, catalog in
            catalog.replans = true
            catalog.statistics = old?.id == view.id ? statistics : nil
        }
    }

    /// The operators that the view's new version adds. nil if both have the same plan.
    func newOperators(of view: Relation, _ catalog: Catalog, _ connectors: [ConnectorDescription])
        throws(SQLError) -> [GraphNode]?
    {
        let plan = try ReleasePlan(self, catalog, connectors, by: Release.Act(user: "", time: 0))
        guard let new: Deployment = plan.versions.first(where: { $0.old?.id == view.id })?.new,
            !new.hasPlan(of: view, catalog)
        else { return nil }
        return new.graph.nodes
    }
}

extension StatisticsCache.Use {
    /// Returns the operators that a new plan would add to the view, or nil if the plan would be the same.
    func newPlan(of view: Relation, _ given: Catalog, _ sessions: Sessions)
        async throws(SessionError) -> [GraphNode]?
    {
        @Sendable func plan() throws(SQLError) -> [GraphNode]? {
            try ReleaseDraft(replanning: view, statistics: statistics).newOperators(
                of: view, given, sessions.services.connectors.descriptions)
        }
        do throws(SQLError) {
            let first: [GraphNode]? = try await SQLCompiler.inBackground(bytes: view.statement.utf8.count, plan)
            guard await sampleMissed(given, sessions) else { return first }
            return try await SQLCompiler.inBackground(bytes: view.statement.utf8.count, plan)
        } catch { throw SessionError(error) }
    }
}
