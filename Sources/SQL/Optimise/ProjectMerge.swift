internal import Dataflow

/// An optimiser rule that tidies up projections (the steps that compute a select list), of which sub-queries and other
/// rules leave many. Two projections in a row become one, unless a value would then be computed twice. A projection
/// that changes nothing is removed. Rows then pass through fewer operators.
enum ProjectMerge {
    static func apply(_ plan: Plan) -> Plan {
        let plan = plan.with(inputs: plan.inputs.map(apply))
        guard case .project(let input, let expressions) = plan else { return plan }
        if expressions.map(\.columnIndex) == Array(input.types.indices) { return input }
        guard case .project(let inner, let computed) = input, !computed.contains(where: \.hasEffect) else {
            return plan
        }
        var uses = [Int](repeating: 0, count: computed.count)
        for expression in expressions { count(expression, &uses) }
        for (index, expression) in computed.enumerated() where uses[index] > 1 {
            if expression.columnIndex == nil, expression.literalValue == nil { return plan }
        }
        return apply(.project(inner, expressions.map { ConstantFolding.foldAll($0.substituting(computed)) }))
    }

    private static func count(_ expression: Expression, _ uses: inout [Int]) {
        if let index = expression.columnIndex {
            uses[index] += 1
        } else {
            for child in expression.children { count(child, &uses) }
        }
    }
}
