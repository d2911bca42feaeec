internal import Dataflow

// When a user replaces a materialized view, the new version needs the state of its joins and aggregates. Replaying all
// logged records is slow, and loses rows if old records were deleted. This step of compiling the view chooses where the
// state comes from. It prefers to take over the former version's state. If a replay is still needed and the log lacks
// records, it tries the former version's stored plan, and then the rows in the former version's joins.

extension ViewBinder {
    /// Lets a view's new version take the state of the former one. Returns the operators of other views that the new
    /// version must not share. If there are any, the caller has to plan the view again without them.
    static func inherit(
        _ deployment: inout Deployment, _ create: CreateViewSyntax, _ query: BoundQuery, _ catalog: Catalog
    ) -> Set<OperatorID> {
        deployment.relation.sharesState = true
        // Neither these operators nor the log can give their rows again.
        let lost: Set<OperatorID> = ImportPlan(for: deployment.graph.nodes, catalog.state).lost
        guard let old: Relation = catalog.replaced.flatMap({ catalog[$0] }) else { return lost }
        func lacksRecords(_ planned: Deployment) -> Bool {
            catalog.state.estimate(of: planned).tablesRead.contains { catalog[$0]?.lostRows != nil }
        }
        if catalog.keepsState {
            deployment.relation.inheritance = deployment.inheritance(from: old, catalog)
            if deployment.relation.inheritsAllState {
                if lost.isEmpty, onlyShares(deployment, catalog) { deployment.relation.inheritance = nil }
                return []
            }
            let unfit: Set<OperatorID> = lost.union(sharedWithLessHistory(by: deployment, than: old, catalog))
            guard unfit.isEmpty else { return unfit }
        } else {
            guard lost.isEmpty else { return lost }
            if lacksRecords(deployment), deployment.hasPlan(of: old, catalog) {
                deployment.relation.inheritance = deployment.inheritance(from: old, catalog)
            }
        }
        if lacksRecords(deployment), let stored = StoredPlan(of: old, for: create, query, catalog),
            let carried: Deployment = stored.carried(to: deployment), !lacksRecords(carried)
        {
            deployment = carried
        }
        if lacksRecords(deployment), let borrowing: Deployment = deployment.borrowingJoinInputs(from: old, catalog),
            !lacksRecords(borrowing)
        {
            deployment = borrowing
        }
        return []
    }

    /// Whether running operators already hold all state that the view needs, and can give the view its rows. The view
    /// then needs no snapshot of the former version.
    private static func onlyShares(_ deployment: Deployment, _ catalog: Catalog) -> Bool {
        let own: [GraphNode] = deployment.graph.nodes
        let inputs: Set<OperatorID> = Set(own.flatMap(\.inputs)).subtracting(own.map(\.id))
        return !own.contains(where: \.kind.keepsState) && inputs.allSatisfy { catalog.beforeRelease?.node($0) != nil }
            && catalog.state.estimate(ofBuilding: deployment).tablesRead.isEmpty
    }

    /// The shared operators that the release builds for other views, which lack records that the former version has seen.
    private static func sharedWithLessHistory(by deployment: Deployment, than old: Relation, _ catalog: Catalog)
        -> Set<OperatorID>
    {
        let inputs: [GraphNode] = catalog.state.nodes(among: Set(deployment.graph.nodes.flatMap(\.inputs)))
        return Set(
            inputs.filter { input in
                guard let owner: Relation = catalog[input.owner], owner.schema == nil, owner.node != input.id else {
                    return false
                }
                return catalog.beforeRelease?.node(input.id) == nil && owner.since ?? .min > old.since ?? .min
            }.map(\.id))
    }
}
