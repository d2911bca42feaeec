/// What it takes to build a new version of a relation.
package struct BuildOutlook: Sendable {
    /// Operators with state that it shares with relations that are there, or whose state its own operators take.
    package var kept: [GraphNode] = []
    /// Its other operators with state.
    package var built: [GraphNode] = []
    /// The relations whose state or rows it is built from.
    package var fromState: Set<RelationID> = []
    /// The tables whose records are read again.
    package var tablesRead: Set<RelationID> = []
    /// It lacks what came of the records up to this append time, because they were deleted. nil if it lacks nothing.
    package var lacksBefore: Int64?
}

extension CatalogState {
    /// The catalog must have what the deployment reads.
    package func outlook(of deployment: Deployment) -> BuildOutlook {
        guard deployment.relation.schema == nil, let heir: Inheritance = deployment.relation.inheritance else {
            return outlook(ofBuilding: deployment)
        }
        var outlook = BuildOutlook()
        if deployment.relation.inheritsSomeState {
            var after: CatalogState = self
            var rest: Deployment = deployment
            if self[deployment.relation.id] == nil { after.apply(deployment) }
            rest.graph.nodes = after.nodes(of: deployment, builtAfter: heir)
            outlook = after.outlook(ofBuilding: rest)
            outlook.fromState.remove(deployment.relation.id)
        }
        let twins: [GraphNode] = nodes(among: Set(heir.operators.values.map { OperatorID($0) }))
        outlook.kept = sharedState(of: deployment.graph.nodes) + twins.filter(\.kind.keepsState)
        outlook.built = deployment.graph.nodes.filter { $0.kind.keepsState && heir.operators[$0.id.rawValue] == nil }
        outlook.fromState.formUnion(twins.map(\.owner) + [heir.from])
        outlook.lacksBefore = [outlook.lacksBefore, self[heir.from]?.since].compactMap(\.self).max()
        return outlook
    }

    /// The operators with state that feed these, up to the views and tables that they read.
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

    /// The same if no operator of a view takes the state of a former one.
    package func outlook(ofBuilding deployment: Deployment) -> BuildOutlook {
        let (relation, own): (Relation, [GraphNode]) = (deployment.relation, deployment.graph.nodes)
        var outlook: BuildOutlook = BuildOutlook()
        outlook.built = own.filter(\.kind.keepsState)
        if relation.schema != nil {
            outlook.lacksBefore = relation.since ?? relation.lostRows?.time
            if relation.cut != nil, let heir: Inheritance = relation.inheritance, heir.rows != nil {
                outlook.fromState = [heir.from]
            } else {
                outlook.tablesRead = [relation.id]
            }
            return outlook
        }
        outlook.kept = sharedState(of: own)
        let supply: Supply = Supply(for: own, self)
        let tapped: Set<OperatorID> = Set(supply.taps.map(\.node))
        outlook.fromState = Set(nodes.filter { tapped.contains($0.id) }.map(\.owner))
        outlook.tablesRead = supply.tables
        let times: [Int64?] =
            outlook.fromState.union(supply.tables).map { self[$0]?.since }
            + supply.tables.map { self[$0]?.lostRows?.time }
        outlook.lacksBefore = times.compactMap { $0 }.max()
        return outlook
    }

    /// The value of ``Relation/since`` for a relation that is created now.
    package func since(_ deployment: Deployment) -> Int64? {
        if deployment.relation.schema != nil { return deployment.relation.since }
        return deployment.relation.sharesState == true || deployment.relation.inheritance != nil
            ? outlook(of: deployment).lacksBefore : since(deployment.relation)
    }
}
