/// A new or changed view must be filled before it can serve. That is quick if the view can reuse the state of running
/// operators, and slow if it must read whole tables again. This estimate tells beforehand which state is kept, which
/// operators must be built and from what, and whether the result will lack records that were already deleted.
package struct BuildEstimate: Sendable {
    /// The stateful operators of existing relations that the new version shares, or whose state it takes over.
    package var kept: [GraphNode] = []
    /// The operators with state that are not in ``kept``, and so must be built.
    package var built: [GraphNode] = []
    /// The relations from whose state or rows the new version is built.
    package var fromState: Set<RelationID> = []
    /// The tables whose records are read again.
    package var tablesRead: Set<RelationID> = []
    /// The new version lacks the effects of the records up to this append time, because they were deleted. nil if it
    /// lacks nothing.
    package var lacksBefore: Int64?
}

extension CatalogState {
    /// Estimates the work of building a deployment. The catalog must have the relations that the deployment reads.
    package func estimate(of deployment: Deployment) -> BuildEstimate {
        guard deployment.relation.schema == nil, let successor: Inheritance = deployment.relation.inheritance else {
            return estimate(ofBuilding: deployment)
        }
        var estimate = BuildEstimate()
        if deployment.relation.inheritsSomeState {
            var after: CatalogState = self
            var rest: Deployment = deployment
            if self[deployment.relation.id] == nil { after.apply(deployment) }
            rest.graph.nodes = after.nodes(of: deployment, builtAfter: successor)
            estimate = after.estimate(ofBuilding: rest)
            estimate.fromState.remove(deployment.relation.id)
        }
        let equivalents: [GraphNode] = nodes(among: Set(successor.operators.values.map { OperatorID($0) }))
        estimate.kept = sharedState(of: deployment.graph.nodes) + equivalents.filter(\.kind.keepsState)
        estimate.built = deployment.graph.nodes.filter {
            $0.kind.keepsState && successor.operators[$0.id.rawValue] == nil
        }
        estimate.fromState.formUnion(equivalents.map(\.owner) + [successor.from])
        estimate.lacksBefore = [estimate.lacksBefore, self[successor.from]?.since].compactMap(\.self).max()
        return estimate
    }

    /// Returns the stateful operators of other relations that feed `own`. The search stops at views and tables.
    private func sharedState(of own: [GraphNode]) -> [GraphNode] {
        var shared: Set<OperatorID> = Set(own.flatMap(\.inputs)).subtracting(own.map(\.id))
        var found: [GraphNode] = []
        for node in nodes(upTo: shared).reversed() where shared.contains(node.id) && self[node.owner]?.schema == nil {
            if case .view = node.kind { continue }
            shared.formUnion(node.inputs)
            if node.kind.keepsState { found.append(node) }
        }
        return found.reversed()
    }

    /// Returns the estimate for the case that no operator of a view takes over the state of a previous one.
    package func estimate(ofBuilding deployment: Deployment) -> BuildEstimate {
        let (relation, own): (Relation, [GraphNode]) = (deployment.relation, deployment.graph.nodes)
        var estimate = BuildEstimate()
        estimate.built = own.filter(\.kind.keepsState)
        if relation.schema != nil {
            estimate.lacksBefore = relation.since ?? relation.lostRows?.time
            if relation.cut != nil, let successor: Inheritance = relation.inheritance, successor.rows != nil {
                estimate.fromState = [successor.from]
            } else {
                estimate.tablesRead = [relation.id]
            }
            return estimate
        }
        estimate.kept = sharedState(of: own)
        let importPlan = ImportPlan(for: own, self)
        let imported: Set<OperatorID> = Set(importPlan.imports.map(\.node))
        estimate.fromState = Set(nodes.filter { imported.contains($0.id) }.map(\.owner))
        estimate.tablesRead = importPlan.tables
        let times: [Int64?] =
            estimate.fromState.union(importPlan.tables).map { self[$0]?.since }
            + importPlan.tables.map { self[$0]?.lostRows?.time }
        estimate.lacksBefore = times.compactMap { $0 }.max()
        return estimate
    }

    /// The value of ``Relation/since`` for a relation that is created now.
    package func since(_ deployment: Deployment) -> Int64? {
        if deployment.relation.schema != nil { return deployment.relation.since }
        return deployment.relation.sharesState == true || deployment.relation.inheritance != nil
            ? estimate(of: deployment).lacksBefore : since(deployment.relation)
    }
}
