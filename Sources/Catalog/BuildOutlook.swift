/// What it takes to build a new version of a relation.
package struct BuildOutlook: Sendable {
    /// Operators with state that it shares with relations that are there.
    package var kept: [GraphNode] = []
    /// Its own operators with state.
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
        var shared: Set<OperatorID> = Set(own.flatMap(\.inputs)).subtracting(own.map(\.id))
        for node in nodes.reversed() where shared.contains(node.id) && self[node.owner]?.schema == nil {
            if case .view = node.kind { continue }
            shared.formUnion(node.inputs)
            if node.kind.keepsState { outlook.kept.insert(node, at: 0) }
        }
        if let heir: Inheritance = relation.inheritance {
            (outlook.fromState, outlook.lacksBefore) = ([heir.from], self[heir.from]?.since)
            return outlook
        }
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
        return deployment.relation.sharesState == true
            ? outlook(of: deployment).lacksBefore : since(deployment.relation)
    }
}
