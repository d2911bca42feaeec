internal import Dataflow

/// Keeps a join without an equality from comparing every pair of rows, where a better way is known.
///
/// Rule: how a join without an equality is done. The first possible way is used:
///
/// - An `OR` of equalities becomes a join for each of them (``AlternativeJoin``).
/// - In a view, if a condition keeps two times within a span, windows of that span become the key (``BandJoin``).
/// - For inequalities, an ordered index finds the rows to compare (``RangeJoin``).
/// - Otherwise every pair is compared.
///
/// If there is no key, one side is sent to all workers.
enum ProductRule {
    static func apply(_ plan: Plan, _ mode: QueryBinder.Mode) -> Plan {
        let plan = plan.with(inputs: plan.inputs.map { apply($0, mode) })
        guard case .join(let left, let right, let join) = plan, join.leftKeys.isEmpty,
            !left.isAtMostOneRow, !right.isAtMostOneRow
        else { return plan }
        if let keyed = keyed(left, right, join, mode) {
            // It names a side more than once. With shared parts in it, the plan of a recursion would double with each
            // level, so ``Lowering`` does it, where a side is one operator.
            return left.hasSharedParts || right.hasSharedParts ? plan : keyed
        }
        return RangeJoin.apply(left, right, join) ?? plan
    }

    /// The join by keys that its condition does not have as they are. nil if there are none. `sides` stand for the
    /// sides in the result.
    static func keyed(
        _ left: Plan, _ right: Plan, _ join: Plan.Join, _ mode: QueryBinder.Mode, over sides: (Plan, Plan)? = nil
    ) -> Plan? {
        guard join.leftKeys.isEmpty, join.range == nil, !left.isAtMostOneRow, !right.isAtMostOneRow else { return nil }
        let (first, second) = sides ?? (left, right)
        if let joined = AlternativeJoin.apply(first, second, join) { return joined }
        let isBounded = join.kind != .full && (left.isConstant || right.isConstant)
        return mode == .maintained && !isBounded ? BandJoin.apply(first, second, join) : nil
    }
}

extension Plan {
    fileprivate var hasSharedParts: Bool {
        if case .shared = self { return true }
        return inputs.contains(where: \.hasSharedParts)
    }
}
