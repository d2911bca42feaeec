/// A prepared query that shows columns of the row with a key, and does nothing else. It needs no dataflow.
package final class KeyQuery: Sendable {
    /// Where a part of the key comes from.
    private enum Source {
        case literal(Datum)
        case parameter(Int)
    }

    package let relation: RelationID
    package let columns: [ColumnSchema]
    private let types: [DataType]
    private let key: [(source: Source, type: DataType)]
    private let shown: [Int]

    /// nil for any other query. `parameter` gives the number of a parameter, if the expression is one.
    package init?(_ plan: QueryPlan, of relation: Relation, parameter: (Expression) -> Int?) {
        guard plan.recursions == nil, plan.readsSystem != true, plan.locks == nil, plan.offset == 0, plan.limit != 0,
            !relation.key.isEmpty,
            let scan: GraphNode = plan.graph.nodes.first, case .scan(relation.id) = scan.kind,
            plan.graph.nodes.last?.id == plan.output
        else { return nil }
        // For each column of a node, which column of the relation it is.
        var origins: [Int] = Array(scan.types.indices)
        var sources: [Int: Source] = [:]
        for (input, node) in zip(plan.graph.nodes, plan.graph.nodes.dropFirst()) {
            guard node.inputs == [input.id] else { return nil }
            switch node.kind {
            case .project(let expressions):
                origins = expressions.compactMap { if case .column(let index, _) = $0 { origins[index] } else { nil } }
                guard origins.count == expressions.count else { return nil }
            case .filter(let condition):
                let all: [Expression] = if case .and(let parts) = condition { parts } else { [condition] }
                for part in all {
                    guard let (column, source) = KeyQuery.equality(part, parameter),
                        sources.updateValue(source, forKey: origins[column]) == nil
                    else { return nil }
                }
            default: return nil
            }
        }
        let key: [(source: Source, type: DataType)] = relation.key.compactMap { column in
            sources[column].map { ($0, scan.types[column]) }
        }
        guard key.count == relation.key.count, sources.count == key.count,
            !key.contains(where: \.type.hasSeveralEncodings)
        else { return nil }
        self.key = key
        (self.relation, columns, types, shown) = (
            relation.id, plan.columns, scan.types, Array(origins.prefix(plan.columns.count))
        )
    }

    private static func equality(_ condition: Expression, _ parameter: (Expression) -> Int?) -> (
        column: Int, source: Source
    )? {
        guard case .call(let name, let operands, _) = condition, name.hasPrefix("=("), operands.count == 2,
            operands[0].type == operands[1].type
        else { return nil }
        // Drivers choose the width of a whole number by its value, or by the caller's type.
        let sides: [Expression] = operands.map(\.unwidened)
        for (first, second) in [(sides[0], sides[1]), (sides[1], sides[0])] {
            guard case .column(let column, _) = first else { continue }
            if case .literal(let value, _) = second { return (column, .literal(value)) }
            if let index: Int = parameter(second) { return (column, .parameter(index)) }
        }
        return nil
    }

    /// The key for these values of the parameters. nil if no row can have it.
    package func key(for values: [Datum]) -> [Datum]? {
        var found: [Datum] = []
        for (source, type) in key {
            let value: Datum =
                switch source {
                case .literal(let value): value
                case .parameter(let index): values[index]
                }
            guard let fitted: Datum = value.integer(as: type) else { return nil }
            found.append(fitted)
        }
        return found
    }

    /// The answer, from the relation's rows with the key. nil if they are not what the plan expects.
    package func answer(_ rows: [Delta]) -> QueryResult? {
        guard let row: Delta = rows.first else { return QueryResult(columns: columns, batches: []) }
        guard rows.count == 1, row.count == 1, row.weight(at: 0) == 1,
            shown.allSatisfy({ $0 < row.columns.count && row.columns[$0].type == types[$0] })
        else { return nil }
        return QueryResult(columns: columns, batches: [Delta(columns: shown.map { row.columns[$0] }, count: 1)])
    }
}
