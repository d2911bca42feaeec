internal import Dataflow

/// An optimiser rule for a join without an equality between its sides. Such a join has no key, and would compare every
/// pair of rows (the cross *product*). The rule uses the first of these methods that fits:
/// - An `OR` of equalities becomes a join for each of them (``AlternativeJoin``).
/// - In a view, if a condition keeps two times within a span, windows of that span become the key (``BandJoin``).
/// - For inequalities, an ordered index finds the rows to compare (``RangeJoin``).
/// - Otherwise every pair is compared.
///
/// If the join still has no key, one side is sent to all workers.
enum ProductRule {
    static func apply(_ plan: Plan, _ mode: QueryBinder.Mode) -> Plan {
        let plan = plan.with(inputs: plan.inputs.map { apply($0, mode) })
        guard case .join(let left, let right, let join) = plan, join.leftKeys.isEmpty,
            !left.isAtMostOneRow, !right.isAtMostOneRow
        else { return plan }
        if let keyed = keyed(left, right, join, mode) {
            // The rewritten join names a side more than once. If a side has shared parts, the plan of a recursion would
            // double with each level. So ``Lowering`` does the rewrite then, when each side is just one operator.
            return left.hasSharedParts || right.hasSharedParts ? plan : keyed
        }
        return RangeJoin.apply(left, right, join) ?? plan
    }

    /// Rewrites a join without keys into joins with keys that are derived from its condition. Returns nil if no keys
    /// can be derived. If `sides` is given, the result reads these plans instead of `left` and `right`.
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
