internal import Dataflow

// The step of compiling a view's new version that chooses where its state comes from. It prefers the former version's
// state to a replay of the log, and tries further sources if the log has lost records that a replay would need.

extension ViewBinder {
    /// Lets a view's new version take the state of the former one. Returns the shared operators that it must not share, and
    /// then the view has to be planned again.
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

    /// Whether operators that run already have all of its state, and can give it its rows. Then it needs no snapshot.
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
