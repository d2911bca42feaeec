// A query that a client subscribes to should be updated only when rows change that the client may see. With a row
// policy such as `owner = current_user OR project IN (SELECT …)`, these rows are not evident from the query's filter.
// This file derives them for `RowByRowQuery`, as a list of `ShardProbe`s, which describe rows by ranges of column
// values.
//
// The plan attaches the sub-query's rows with a left join, and then tests the joined columns. So a row passes only if
// it has a partner in the sub-query, or if the test holds with NULL in the joined columns. Each case gets its own
// probes.

extension QueryPlan {
    /// Returns the probes of `relation`, or nil unless the plan begins with such left joins.
    ///
    /// - Parameter known: the rows of the other scans.
    func probes(of relation: RelationID, besideLeftJoinsWith known: [RelationID: [Delta]]) -> [ShardProbe]? {
        guard let scan: GraphNode = graph.nodes.first(where: { $0.kind == .scan(relation: relation) }) else {
            return nil
        }
        // `columns` and `conditions` describe the node `last` for a row that has no partners.
        var columns: [Expression] = scan.types.indices.map { .column($0, type: scan.types[$0]) }
        var conditions: [Expression] = []
        var partners: [(column: Int, values: Column, conditions: [Expression])] = []
        var last: GraphNode = scan
        func inlined(_ expression: Expression) -> Expression {
            expression.rewriting { if case .column(let index, _) = $0 { columns[index] } else { nil } }
        }
        walk: while let node: GraphNode = graph.nodes.first(where: { $0.inputs.first == last.id }) {
            switch node.kind {
            case .filter(let condition): conditions.append(inlined(condition))
            case .project(let expressions): columns = expressions.map(inlined)
            case .join(let join):
                guard let other: GraphNode = graph.nodes.first(where: { $0.id == node.inputs[1] }),
                    case .scan(let name) = other.kind, let rows: [Delta] = known[name]?.filter({ $0.count > 0 })
                else { break walk }
                if join.kind == .left, join.nullSafe.isEmpty, let key: Int = join.leftKeys.first,
                    case .column(let column, let type) = columns[key]
                {
                    let values = Column.concatenating(
                        rows.map { $0.columns[join.rightKeys[0]] } + [Column(nulls: 1, of: type)])
                    partners.append((column, values, conditions))
                    columns += other.types.map { .literal(.null, type: $0) }
                } else if join.kind == .inner, join.leftKeys.isEmpty, rows.count == 1, rows[0].count == 1 {
                    columns += rows[0].columns.map { .literal($0.datum(at: 0), type: $0.type) }
                    if let condition: Expression = join.condition { conditions.append(inlined(condition)) }
                } else {
                    break walk
                }
            default: break walk
            }
            last = node
        }
        guard !partners.isEmpty else { return nil }
        func probes(_ conditions: [Expression], wanted: HiddenKeys? = nil) -> [ShardProbe] {
            let all: [Expression] = conditions.flatMap(\.possibleConjuncts)
            let filter = GraphNode(
                id: OperatorID(-1), kind: .filter(.and(all)), inputs: [scan.id], types: scan.types, owner: scan.owner)
            return QueryFragment(nodes: [scan, filter], wanted: wanted).probes(of: relation)
        }
        return probes(conditions)
            + partners.flatMap { probes($0.conditions, wanted: HiddenKeys([$0.values], of: [$0.column])) }
    }
}

extension Expression {
    /// Splits the condition at its ANDs, and removes from its ORs the operands that are never true.
    fileprivate var possibleConjuncts: [Expression] {
        guard mayBeTrue else { return [.literal(.boolean(false), type: .boolean)] }
        switch self {
        case .and(let operands): return operands.flatMap(\.possibleConjuncts)
        case .or(let operands):
            let possible: [Expression] = operands.filter(\.mayBeTrue)
            return possible.count == 1 ? possible[0].possibleConjuncts : [.or(possible)]
        default: return [self]
        }
    }

    private var constant: Datum? { RangeFinder(types: []).constant(self)?.datum(at: 0) }

    private var mayBeTrue: Bool {
        if let constant { return constant == .boolean(true) }
        switch self {
        case .and(let operands): return operands.allSatisfy(\.mayBeTrue)
        case .or(let operands): return operands.contains(where: \.mayBeTrue)
        case .branches(let branches, let otherwise, _):
            for branch in branches where branch.condition.mayBeTrue {
                if branch.value.mayBeTrue { return true }
                if branch.condition.constant != nil { return false }
            }
            return otherwise.mayBeTrue
        default: return true
        }
    }
}
