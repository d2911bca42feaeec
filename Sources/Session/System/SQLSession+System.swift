internal import Coordination
internal import Dataflow
internal import SQL

/// Gives a plan the rows of the system's relations, and the values of its functions.
extension SQLSession {
    /// A plan that names nothing of ``SystemObjects`` any more. It can run as long as the loan is kept.
    func filled(_ plan: QueryPlan) async throws(SessionError) -> (plan: QueryPlan, loan: FunctionLoan?) {
        guard plan.readsSystem == true else { return (plan, nil) }
        let committed: Catalog = await platform.catalogForQueries()
        let catalog: Catalog = transaction?.work.catalog ?? committed
        let context: SystemContext = SystemContext(
            coordinator: platform.coordinator, queries: queries, rights: rights, catalog: catalog.limited(to: rights),
            settings: settings)
        let loan: FunctionLoan = FunctionLoan()
        return (try await context.fill(plan, loan), loan)
    }
}

extension SystemContext {
    fileprivate func fill(_ given: QueryPlan, _ loan: FunctionLoan) async throws(SessionError) -> QueryPlan {
        var plan: QueryPlan = given
        for (place, node) in given.graph.nodes.enumerated() {
            guard case .scan(let id) = node.kind, let table: SystemTable = SystemTable.byID[id] else { continue }
            plan.graph.nodes[place].kind = .values(try await table.rows(self, given.columnsRead(of: node)))
        }
        for (place, recursion) in (given.recursions ?? []).enumerated() {
            plan.recursions?[place].base = try await fill(recursion.base, loan)
            plan.recursions?[place].step = try await fill(recursion.step, loan)
        }
        plan.readsSystem = nil
        return plan
    }
}

extension QueryPlan {
    /// The columns of a node that matter to the answer, as far as filters and projections show it.
    fileprivate func columnsRead(of node: GraphNode) -> Set<Int> {
        if node.id == output { return Set(node.types.indices) }
        var needed: Set<Int> = []
        for reader in graph.nodes where reader.inputs.contains(node.id) {
            switch reader.kind {
            case .filter(let condition): needed.formUnion(condition.columns.union(columnsRead(of: reader)))
            case .project(let expressions): for expression in expressions { needed.formUnion(expression.columns) }
            default: return Set(node.types.indices)
            }
        }
        return needed
    }
}
