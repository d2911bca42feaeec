internal import Dataflow

/// An optimiser rule that pulls the conditions which all alternatives of an `OR` share out of that `OR`: `a AND b OR a
/// AND c` becomes `a AND (b OR c)`. ``FilterPushdown`` can then make `a` a join's key, or check it before the join.
///
/// Both forms have the same value. The second one causes no new errors, because `a` is either checked first in all
/// alternatives or cannot fail.
enum OrFactoring {
    static func apply(_ condition: Expression) -> Expression {
        guard case .or(let alternatives) = condition else {
            guard case .and(let operands) = condition else { return condition }
            return .and(operands.map(apply))
        }
        let lists = alternatives.map { apply($0).conjuncts }
        let common = lists[0].filter { conjunct in
            canMove(conjunct) && lists.allSatisfy { $0.contains(conjunct) }
        }
        guard !common.isEmpty else { return condition }
        let rest = lists.map { list in list.filter { !common.contains($0) } }
        if rest.contains(where: \.isEmpty) { return Plan.conjunction(common) ?? condition }
        return .and(common + [.or(rest.map { Plan.conjunction($0) ?? .literal(.boolean(true), type: .boolean) })])
    }

    /// Comparisons of columns and constants cannot fail.
    static func canMove(_ expression: Expression) -> Bool {
        switch expression {
        case .column, .slot, .literal: true
        case .call(let key, let operands, _):
            Expression.comparisons.contains(key.functionName) && operands.allSatisfy(canMove)
        case .and(let operands), .or(let operands): operands.allSatisfy(canMove)
        case .not(let operand), .isNull(let operand): canMove(operand)
        case .branches, .coalesce: false
        }
    }
}
