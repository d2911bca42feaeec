internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The changes of a view, or what a query makes of each of its rows.
struct ViewFeed: Feed {
    private let subscription: Subscription
    private let query: (each: RowByRow, platform: Platform)?

    init(_ subscription: Subscription, _ query: (each: RowByRow, platform: Platform)? = nil) {
        self.subscription = subscription
        self.query = query
    }

    var hasNews: Bool { subscription.subscriber.hasNews }

    func next() async throws(SessionError) -> ChangeBatches? {
        guard let changes: ViewChanges = try subscription.take() else {
            await subscription.subscriber.wait()
            return nil
        }
        var batches: ChangeBatches
        if let (query, platform) = query {
            guard await !query.mayBeHeld(platform) else {
                throw SessionError(
                    .statement, .objectNotInPrerequisiteState,
                    "a new expectation can hold a view that this query reads",
                    hint: "Subscribe again.")
            }
            batches = ChangeBatches(
                try query.apply(changes.rows), of: query.plan.columns, epoch: changes.epoch, token: changes.token)
        } else {
            batches = changes.shared {
                ChangeBatches($0.rows, of: subscription.view.columns, epoch: $0.epoch, token: $0.token)
            }
            if changes.original != nil { batches.set(token: changes.token) }
        }
        batches.charged = changes
        return batches
    }
}

/// A query whose rows each come from one row of a view. So it can be applied to changes.
struct RowByRow: Sendable {
    let plan: QueryPlan
    private let relation: RelationID
    /// Those of a table's hidden columns.
    private let hidden: [DataType]

    /// Whether an expectation can hold a plain view in the query. The changes of the view's table would pass that hold.
    func mayBeHeld(_ platform: Platform) async -> Bool {
        guard let views: [RelationID] = plan.inlined?.views else { return false }
        return await !platform.catalog().0.state.expectations(holding: views).isEmpty
    }

    /// nil for any other query.
    init?(_ plan: QueryPlan, over relation: Relation) {
        let scan: GraphNode = plan.graph.nodes[0]
        let rest: ArraySlice<GraphNode> = plan.graph.nodes.dropFirst()
        guard plan.limit == nil, plan.offset == 0, plan.recursions == nil, !plan.readsClock,
            rest.allSatisfy({ $0.kind.isRowByRow && !$0.kind.expressions.contains { $0.isVolatile || $0.callsSystem } })
        else { return nil }
        var needs: [Need] = (rest.last ?? scan).types.indices.map { $0 < plan.columns.count ? .whole : .nothing }
        for (node, input) in zip(rest, plan.graph.nodes).reversed() {
            var own: [Need] = input.types.map { _ in .nothing }
            node.kind.addNeeds(needs, to: &own)
            needs = own
        }
        guard needs.dropFirst(relation.columns.count).allSatisfy({ $0 == .nothing }) else { return nil }
        self.plan = plan
        self.relation = relation.id
        hidden = Array(scan.types.dropFirst(relation.columns.count))
    }

    func apply(_ changes: [Delta]) throws(SessionError) -> [Delta] {
        func results(where isWanted: (Int64) -> Bool, negated: Bool) throws(QueryError) -> [Delta] {
            let rows: [Delta] = changes.map { all in
                var own: Delta = all.kept { isWanted(all.weight(at: $0)) }
                own.columns += hidden.map { Column(nulls: own.count, of: $0) }
                return negated ? own.negated() : own
            }
            return try QueryRunner.run(plan, scans: [relation: rows.filter { $0.count > 0 }]).batches
        }
        do throws(QueryError) {
            return try results(where: { $0 < 0 }, negated: true).changes(
                to: try results(where: { $0 > 0 }, negated: false), plan.columns)
        } catch { throw SessionError(.execution, error.code, error.message) }
    }
}
