internal import Dataflow

/// A user can change a materialized view *from now on*, so that only later records get the new query. ``PlanMerge``
/// then combines the old and the new query into one plan, which needs the same join in both. But adding a `WHERE` on
/// the optional side of a LEFT JOIN makes the optimiser turn it into an inner join, and perhaps swap its sides.
///
/// This file undoes that difference. It rewrites the inner join as the outer join followed by a filter that drops the
/// rows without a partner, so that both queries can share the outer join.
extension PlanMerge {
    /// The same plans, each with the widest join that any of them has at its top. nil if they have other operators there.
    func withOneJoin(_ stages: [Stage]) throws(Failure) -> [Plan]? {
        let kinds: [OperatorKind.Join.Kind] = stages.compactMap(\.joinKind)
        guard kinds.count == stages.count, kinds.allSatisfy(\.isWide) else { return nil }
        let model: Int = kinds.firstIndex { $0 != .inner } ?? 0
        var plans: [Plan] = []
        for (stage, kind) in zip(stages, kinds) {
            guard kind == .inner else {
                plans.append(stage.plan)
                continue
            }
            guard let turned: Stage = try stage.withSides(of: stages[model]),
                let plan: Plan = turned.plan(withJoinOf: kinds[model])
            else { return nil }
            plans.append(plan)
        }
        return plans
    }
}

extension Stage {
    fileprivate var joinKind: OperatorKind.Join.Kind? {
        if case .join(_, _, let join) = core { join.kind } else { nil }
    }

    /// This inner join with its sides in the order of the model's. nil if that order is not clear.
    fileprivate func withSides(of model: Stage) throws(Failure) -> Stage? {
        func relations(_ stage: Stage) -> [Set<RelationID>] { stage.core.inputs.map { Set($0.leaves.map(\.id)) } }
        let fitting: [Stage] = [self, try swapped()].compactMap(\.self).filter { relations($0) == relations(model) }
        guard fitting.count > 1 else { return fitting.first }
        // Both sides read the same relations, so only the use of their columns tells them apart.
        let wanted: Set<Expression> = try model.usesOfSides()
        let plain: Int = try fitting[0].usesOfSides().intersection(wanted).count
        let turned: Int = try fitting[1].usesOfSides().intersection(wanted).count
        return plain == turned ? nil : fitting[plain > turned ? 0 : 1]
    }

    /// The join's keys, its conditions and the stage's values, in terms of the relations' columns and their sides.
    private func usesOfSides() throws(Failure) -> Set<Expression> {
        guard case .join(let left, let right, let join) = core else { return [] }
        var columns: [Expression] = []
        for (port, input) in [left, right].enumerated() {
            columns += try input.origins().map { .call("side \(port)", [$0], type: $0.type) }
        }
        let keys: [Expression] = (join.leftKeys + join.rightKeys.map { $0 + left.types.count }).map {
            .call("key", [columns[$0]], type: .boolean)
        }
        return Set(try (values + (join.condition?.conjuncts ?? [])).composed(with: columns) + keys)
    }

    /// The same rows from an inner join whose sides are swapped. nil for a join that searches by order.
    private func swapped() throws(Failure) -> Stage? {
        guard case .join(let left, let right, var join) = core, join.range == nil else { return nil }
        let leftWidth: Int = left.types.count
        let rightWidth: Int = right.types.count
        func place(_ column: Int) -> Int { column < leftWidth ? column + rightWidth : column - leftWidth }
        swap(&join.leftKeys, &join.rightKeys)
        join.condition = join.condition?.mappingColumns(place)
        let rows: Plan = .filtered(.join(right, left, join), conditions.map { $0.mappingColumns(place) })
        return try Stage(.project(rows, values.map { $0.mappingColumns(place) }))
    }

    /// The rows of this inner join, from a join of another kind. nil if no key tells which rows have a partner.
    fileprivate func plan(withJoinOf kind: OperatorKind.Join.Kind) -> Plan? {
        guard kind != .inner else { return plan }
        guard case .join(let left, let right, var join) = core,
            let key: Int = join.leftKeys.indices.first(where: { !join.nullSafe.contains($0) })
        else { return nil }
        join.kind = kind
        let optional: [Int] = (kind == .full ? [join.leftKeys[key]] : []) + [left.types.count + join.rightKeys[key]]
        let hasPartner: [Expression] = optional.map { .not(.isNull(core.columns[$0])) }
        return .project(.filtered(.join(left, right, join), hasPartner + conditions), values)
    }
}
