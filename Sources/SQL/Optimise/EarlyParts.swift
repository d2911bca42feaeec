internal import Dataflow

/// Rule: a top-n keeps the parts of a `jsonb` value that are read behind it, instead of the whole value. Then the rest
/// need not even be decoded.
///
/// This is done only if its order has no ties, because the whole value would break them.
enum EarlyParts {
    static func apply(_ plan: Plan) -> Plan {
        let plan: Plan = plan.with(inputs: plan.inputs.map(apply))
        guard
            case .project(.topN(let input, let partitionBy, let orderBy, let limit, let isNumbered), let outputs) = plan,
            input.types.contains(.jsonb)
        else { return plan }
        let ordering: Set<Int> = Set(partitionBy + orderBy.map(\.column))
        guard input.uniqueKeys.contains(where: { ordering.isSuperset(of: $0) }) else { return plan }
        var (whole, parts): (Set<Int>, [Expression]) = (ordering, [])
        func collect(_ value: Expression) {
            if let column: Int = value.columnIndex { whole.insert(column) }
            guard isPart(value) else { return value.children.forEach(collect) }
            if !parts.contains(value) { parts.append(value) }
        }
        outputs.forEach(collect)
        parts.removeAll { !whole.isDisjoint(with: $0.columnsUsed) }
        guard !parts.isEmpty else { return plan }
        let kept: [Int] = input.types.indices.filter(whole.contains)
        // The row's number comes last.
        func place(_ column: Int) -> Int { kept.firstIndex(of: column) ?? kept.count + parts.count }
        func moved(_ value: Expression) -> Expression? {
            let column: Int? = parts.firstIndex(of: value).map { kept.count + $0 } ?? value.columnIndex.map(place)
            return column.map { .column($0, type: value.type) }
        }
        let columns: [Expression] = input.columns
        let top: Plan = .topN(
            .project(input, kept.map { columns[$0] } + parts), partitionBy: partitionBy.map(place),
            orderBy: orderBy.map { $0.mappingColumn(place) }, limit: limit, emitsRowNumber: isNumbered)
        return .project(top, outputs.map { $0.rewriting(moved) })
    }

    /// Whether it is a part of a column that constants name.
    private static func isPart(_ value: Expression) -> Bool {
        guard case .call(let key, let operands, _) = value, ["->", "->>", "#>", "#>>"].contains(key.functionName),
            operands[0].type == .jsonb, operands[1].literalValue != nil
        else { return false }
        return operands[0].columnIndex != nil || isPart(operands[0])
    }
}
