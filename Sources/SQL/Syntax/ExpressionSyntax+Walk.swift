// Walks the syntax tree of an expression, for code that looks for certain nodes, such as casts or sub-queries, before
// the expression is bound.

extension ExpressionSyntax {
    /// The expressions directly below this one. Those of sub-queries and of windows belong to other scopes, and are
    /// left out.
    private var operands: [ExpressionSyntax] {
        switch kind {
        case .column, .star, .null, .boolean, .integer, .number, .string, .parameter, .defaultValue, .input, .subquery,
            .subqueryColumn, .exists, .arrayOf:
            return []
        case .unary(_, let operand), .not(let operand), .isNull(let operand, _), .isTruth(let operand, _, _),
            .field(let operand, _), .cast(let operand, _), .collated(let operand), .quantified(let operand, _, _, _),
            .assigned(let operand, _), .ofOneRow(let operand, _):
            return [operand]
        case .binary(_, let left, let right), .isDistinct(let left, let right, _), .nullIf(let left, let right),
            .arrayQuantified(_, let left, let right, _):
            return [left, right]
        case .and(let all), .or(let all), .coalesce(let all), .extreme(_, let all), .array(let all), .row(let all),
            .grouping(let all):
            return all
        case .isIn(let operand, let items, _): return [operand] + items
        case .between(let operand, let low, let high, _, _): return [operand, low, high]
        case .branches(let operand, let branches, let otherwise):
            return [operand, otherwise].compactMap(\.self) + branches.flatMap { [$0.condition, $0.value] }
        case .element(let base, let subscripts): return [base] + subscripts.flatMap(\.operands)
        case .call(let call): return call.arguments + call.orderBy.map(\.expression) + [call.filter].compactMap(\.self)
        }
    }

    /// This expression and all below it in the same scope.
    var nodes: [ExpressionSyntax] {
        var all: [ExpressionSyntax] = [self]
        var visited: Int = 0
        while visited < all.count {
            all += all[visited].operands
            visited += 1
        }
        return all
    }

    /// The types that its casts name.
    var types: [TypeSyntax] { nodes.compactMap { if case .cast(_, let type) = $0.kind { type } else { nil } } }

    /// One of the expression's sub-queries, or nil if it has none.
    var subquery: ExpressionSyntax? {
        nodes.first { node in
            switch node.kind {
            case .subquery, .subqueryColumn, .exists, .arrayOf, .quantified: true
            default: false
            }
        }
    }
}

extension ExpressionSyntax.Subscript {
    fileprivate var operands: [ExpressionSyntax] {
        switch self {
        case .index(let index): [index]
        case .slice(let low, let high): [low, high].compactMap(\.self)
        }
    }
}
