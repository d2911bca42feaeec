internal import Dataflow

/// When a user redeploys a materialized view whose query still means the same, the new version should take over the old
/// version's operator state, such as its running sums. That state may be irreplaceable, because the log may have
/// deleted the records that it was computed from. But the state fits only the operators that built it, and today's
/// planner may choose different ones than the software that planned the old version.
///
/// This type checks that both versions mean the same (`init`), and then gives the new version copies of the operators
/// stored for the old one (`carried`), even if a fresh plan would be better.
struct StoredPlan {
    private let old: Relation
    private let catalog: Catalog
    /// The equivalent operators of the two plans that the previous and the new version would get if both were planned
    /// now.
    private let equivalents: OperatorEquivalence

    /// An operator's copy, and the place there of each of its columns.
    private typealias Copy = (id: OperatorID, columns: [Int?])

    /// nil unless both versions mean the same. They do if today's planner gives them the same operators.
    init?(of old: Relation, for create: CreateViewSyntax, _ query: BoundQuery, _ catalog: Catalog) {
        guard old.kind == .materializedView, let state: CatalogState = catalog.beforeRelease else { return nil }
        var before: Catalog = catalog
        before.state = state
        before.refusal = nil
        before.restriction = nil
        do throws(Failure) {
            guard let stored: CreateViewSyntax = try StatementParser.stored(old.statement).view else { return nil }
            let binder = QueryBinder(catalog: before, mode: .maintained)
            binder.seesAllRows = stored.seesAllRows
            let rows: Plan = try binder.inlined(old, at: -1).plan
            let new: Lowering = try Self.plan(
                .shared(query.visiblePlan, isFence: false), create, catalog, from: catalog.nextOperator)
            let former: Lowering = try old.style.apply { () throws(Failure) in
                try Self.plan(rows, stored, before, from: new.nextID)
            }
            guard let own: OperatorID = new.root, let other: OperatorID = former.root else { return nil }
            equivalents = OperatorEquivalence(of: own, after: other, added: new.nodes + former.nodes, catalog)
            guard equivalents.isSamePlan(own, as: other) else { return nil }
        } catch {
            // The compiler now refuses the old statement but has accepted the new one, so the two differ.
            return nil
        }
        self.old = old
        self.catalog = catalog
    }

    /// Plans a view without statistics and without sharing other views' operators, so that the result depends on its
    /// query alone.
    private static func plan(_ rows: Plan, _ create: CreateViewSyntax, _ given: Catalog, from first: Int)
        throws(Failure)
        -> Lowering
    {
        var catalog: Catalog = given
        catalog.sharing = .nothing
        catalog.statistics = nil
        var options = try ViewOptions(create)
        let lowering = Lowering(mode: .maintained, owner: "", catalog: catalog)
        lowering.nextID = first
        lowering.recursionLimit = options.recursionLimit
        let plan: Plan = try Planning(.maintained, catalog).optimise(ArrivalOrder(mode: .maintained).apply(rows))
        let result: Lowered = try options.windows(of: try options.knownRows(of: plan, lowering), lowering)
        lowering.finish(lowering.node(.view(OperatorKind.View(id: "", key: [])), [result.id], result.types, ""))
        return lowering
    }

    /// `planned` with the stored operators. nil if these need a column that has changed.
    func carried(to planned: Deployment, unshared: Set<OperatorID> = []) -> Deployment? {
        var new: Deployment = planned
        let lowering = Lowering(mode: .maintained, owner: new.relation.id, catalog: catalog, unshared: unshared)
        var copies: [OperatorID: Copy] = [:]
        guard let root: OperatorID = old.node.flatMap({ copy($0, lowering, &copies) })?.id else { return nil }
        lowering.finish(root)
        let lost: Set<OperatorID> = ImportPlan(for: lowering.nodes, catalog.state).lost
        guard lost.isEmpty else {
            return lost.isSubset(of: unshared) ? nil : carried(to: planned, unshared: unshared.union(lost))
        }
        new.graph = Graph(nodes: lowering.nodes)
        new.relation.node = root
        if let place: Int = new.graph.nodes.firstIndex(where: { $0.id == root }),
            case .view(var view) = new.graph.nodes[place].kind
        {
            view.failureHold = planned.graph.nodes.first { $0.id == planned.relation.node }?.kind.failureHold
            new.graph.nodes[place].kind = .view(view)
        }
        // The key and the other facts about the rows follow from the operators, so they are taken from the old version
        // too.
        new.relation.key = old.key
        new.relation.isAppendOnly = old.isAppendOnly
        new.relation.eventTimes = old.eventTimes.map {
            EventTimeColumn(column: $0.column, offset: $0.offset, sources: successors($0.sources))
        }
        new.relation.joinOrders = old.joinOrders
        new.relation.onlyCalls = old.onlyCalls
        for place in old.columns.indices { new.relation.columns[place].isNullable = old.columns[place].isNullable }
        new.relation.inheritance = new.inheritance(from: old, catalog)
        return new.relation.inheritsAllState ? new : nil
    }

    private func successors(_ tables: [RelationID]) -> [RelationID] {
        tables.map { equivalents.tables[$0] ?? $0 }.sorted()
    }

    private func copy(_ id: OperatorID, _ lowering: Lowering, _ copies: inout [OperatorID: Copy]) -> Copy? {
        if let known: Copy = copies[id] { return known }
        guard let node: GraphNode = catalog.state.node(id) else { return nil }
        let same: [Int?] = Array(node.types.indices)
        if catalog[node.owner]?.schema != nil {
            guard let successor: Relation = equivalents.tables[node.owner].flatMap({ catalog[$0] }) else {
                return (id, same)
            }
            guard id == catalog[node.owner]?.node, let own: OperatorID = successor.node,
                let origins: [Int?] = equivalents.columns(of: successor.id, after: node.owner)
            else { return nil }
            return (own, same.map(origins.firstIndex))
        }
        if case .view = node.kind, id != old.node {
            return (equivalents.successor(of: id) ?? id, same)
        }
        var inputs: [Copy] = []
        for input in node.inputs {
            guard let own: Copy = copy(input, lowering, &copies) else { return nil }
            inputs.append(own)
        }
        var kind: OperatorKind = node.kind.moved(toTables: { equivalents.tables[$0] ?? $0 }, of: lowering.owner)
        var types: [DataType] = node.types
        var columns: [Int?] = same
        switch kind {
        case .filter, .project:
            let places: [Int?] = inputs[0].columns
            guard kind.expressions.flatMap(\.columns).allSatisfy({ places[$0] != nil }) else { return nil }
            kind = kind.mapping { $0.mappingColumns { places[$0] ?? -1 } }
            guard case .filter = kind else { break }
            columns = places
            types = (catalog.state.node(inputs[0].id) ?? lowering.nodes.last { $0.id == inputs[0].id })?.types ?? []
        default: guard inputs.allSatisfy({ $0.columns == Array($0.columns.indices) }) else { return nil }
        }
        copies[id] = (lowering.node(kind, inputs.map(\.id), types, ""), columns)
        return copies[id]
    }
}
