/// When a view cannot compute a row, for example because of a division by zero, that row is missing from the view. A
/// query that only lists the view's rows is then incomplete. But a query that counts the rows, or uses `NOT EXISTS` on
/// them, gives a wrong answer.
///
/// This type finds the relations that a query uses in these two ways. Its callers use the result to refuse the query,
/// or to add a notice, if such a relation has failed rows.
package struct MissingRowEffects {
    /// The relations in which a missing row can let a wrong row through: the query shows rows that have no partner
    /// there, or tests an aggregate of them, as `HAVING` and `EXCEPT` do.
    package private(set) var negated: Set<RelationID> = []
    /// The relations whose rows the query aggregates or ranks.
    package private(set) var counted: Set<RelationID> = []

    package init(of plan: QueryPlan) {
        for part in (plan.recursions ?? []).flatMap({ [$0.base, $0.step] }) + [plan] { add(part.graph) }
    }

    private mutating func add(_ graph: Graph) {
        var scans: [OperatorID: Set<RelationID>] = [:]
        // For each operator, the scans that have been aggregated or ranked on the way to it.
        var totals: [OperatorID: Set<RelationID>] = [:]
        for node in graph.nodes {
            let tested: Set<RelationID> = Set(node.inputs.flatMap { totals[$0] ?? [] })
            totals[node.id] = tested
            switch node.kind {
            case .filter, .repeated: negated.formUnion(tested)
            case .join(let join) where !join.leftKeys.isEmpty || join.condition?.columns.isEmpty == false:
                negated.formUnion(tested)
            default: break
            }
            let inputs: [Set<RelationID>] = node.inputs.map { scans[$0] ?? [] }
            scans[node.id] = Set(inputs.joined())
            switch node.kind {
            case .scan(let relation): scans[node.id] = [relation]
            case .join(let join) where join.kind == .full: negated.formUnion(inputs.joined())
            case .join(let join) where join.kind == .left || join.kind == .anti: negated.formUnion(inputs[1])
            case .asOf: negated.formUnion(inputs[1])
            case .aggregate(let aggregate) where !aggregate.calls.isEmpty: totals[node.id] = inputs[0]
            case .topN, .over, .session, .process: totals[node.id] = inputs[0]
            default: break
            }
            counted.formUnion(totals[node.id] ?? [])
        }
    }
}
