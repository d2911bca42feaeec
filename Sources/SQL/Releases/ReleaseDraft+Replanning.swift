package import Dataflow

extension ReleaseDraft {
    /// The same view with the plan that it would get now.
    package init(replanning view: Relation, statistics: @escaping @Sendable (RelationID) -> RowStatistics?) {
        self.init(source: "REPLAN \(view.name)", tag: "REPLAN")
        rebuilt = [view.id]
        keep = 0
        prepare = { old, catalog in
            catalog.replans = true
            catalog.statistics = old?.id == view.id ? statistics : nil
        }
    }

    /// The operators that the view's new version adds. nil if both have the same plan.
    package func newOperators(of view: Relation, _ catalog: Catalog, _ connectors: [ConnectorDescription])
        throws(SQLError) -> [GraphNode]?
    {
        let plan = try ReleasePlan(self, catalog, connectors, by: Release.Act(user: "", time: 0))
        guard let new: Deployment = plan.versions.first(where: { $0.old?.id == view.id })?.new,
            ViewTwins.inheritance(of: new, from: view, catalog) == nil
        else { return nil }
        return new.graph.nodes
    }
}
