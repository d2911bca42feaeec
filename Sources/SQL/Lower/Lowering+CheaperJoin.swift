internal import Dataflow

/// A join in a materialized view is slow if it compares each changed row with all rows of the other side that have the
/// same key, or with all rows if there is no key. While a plan is turned into operators (*lowered*), this extension
/// tries three rewrites that avoid this: ``AlternativeJoin``, ``ArrayJoin`` and ``ExtremePartner``. It takes a rewrite
/// only if the guarantees that later steps rely on still hold: that rows are only ever added, and that old windows no
/// longer change.
extension Lowering {
    /// Returns the cheaper form of a join, or nil if the written one is the best. `plain` is the join as it is written,
    /// over the lowered sides `first` and `second`.
    func cheaper(
        _ left: Plan, _ right: Plan, _ join: Plan.Join, over first: Lowered, _ second: Lowered, than plain: Lowered
    ) throws(Failure) -> Lowered? {
        guard mode == .maintained, !isRewriting, let condition: Expression = join.condition,
            !left.hasFewRows(by: join.leftKeys), !right.hasFewRows(by: join.rightKeys)
        else { return nil }
        let (own, other) = (standIn(first), standIn(second))
        let columns: [Expression] = Plan.cross(own, other, location: -1).columns
        let equalities: [Expression] = join.leftKeys.indices.map { place in
            let pair: [Expression] = [columns[join.leftKeys[place]], columns[own.types.count + join.rightKeys[place]]]
            let types: String = "(\(pair[0].type.name),\(pair[1].type.name))"
            return join.nullSafe.contains(place)
                ? .not(.call("is_distinct" + types, pair, type: .boolean)) : .call("=" + types, pair, type: .boolean)
        }
        let keyless = Plan.Join(
            kind: join.kind, condition: Plan.conjunction(equalities + condition.conjuncts), location: join.location)
        let expiries = IntervalJoin.expiries(condition, first, second)
        // The steps that find rows without a partner would keep them for ever.
        guard join.kind == .inner || expiries.left == nil && expiries.right == nil else { return nil }
        // A key is computed for every row, also where the condition would not have been.
        let alternatives: Plan? =
            condition.conjuncts.contains(where: Self.mayFailInOr) ? nil : AlternativeJoin.apply(own, other, keyless)
        guard
            let plan: Plan = alternatives ?? ArrayJoin.apply(own, other, keyless)
                ?? ExtremePartner.apply(own, other, join)
        else { return nil }
        var result: Lowered = try lower(rewritten: plan)
        // Sinks and further views may rely on the join's staying append-only, and on the windows that it joins by.
        let windows: [EventTimeColumn] = plain.eventTimes.filter {
            join.leftKeys.contains($0.column) || join.rightKeys.contains($0.column - first.types.count)
        }
        guard windows.allSatisfy(result.eventTimes.contains) else { return nil }
        guard result.isAppendOnly || !plain.isAppendOnly else {
            if expiries.left == nil { note(cost: "a new row is compared with all rows of its key", of: plain.id) }
            return nil
        }
        result.keys = plain.keys
        result.isNullable = plain.isNullable
        return result
    }

    private static func mayFailInOr(_ condition: Expression) -> Bool {
        if case .or = condition { condition.mayFail } else { false }
    }

    /// Lowers a rewritten plan, whose inputs are stand-ins. No rewriting rule is applied to it again.
    func lower(rewritten plan: Plan) throws(Failure) -> Lowered {
        let wasRewriting: Bool = Swift.exchange(&isRewriting, with: true)
        defer { isRewriting = wasRewriting }
        return try lower(ProjectMerge.apply(ColumnPruning.apply(plan)))
    }
}
