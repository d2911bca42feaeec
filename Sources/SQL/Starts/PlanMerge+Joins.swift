internal import Dataflow

/// A user can change a materialized view *from now on*: earlier records keep the old query's results, and later records
/// get the new query. ``PlanMerge`` combines the queries (the *versions*) into one plan, and this file does so for
/// their joins. A joined row may come from one earlier and one later record, so the file must decide which version
/// applies to it.
///
/// Most joins look up something for each event, such as an order's customer. The event's version then decides all
/// logic, also that of the side which is looked up. In other joins, a joined row belongs to the newer version of its
/// two rows.
extension PlanMerge {
    /// One input of a merged join.
    private struct Side {
        /// The rows of this side. Their columns are plain columns of their plan.
        var rows: Rows
        /// For a side that is looked up: each version's conditions that the join must check, over the side's columns.
        var conditions: [[Expression]]

        func places(_ version: Int) -> [Int] { rows.columns[version].compactMap(\.columnIndex) }
    }

    func pairs(of plans: [Plan], _ hints: Hints) throws(Failure) -> Rows? {
        let lookedUp: Int? = lookedUpPort(of: plans[0])
        guard plans.allSatisfy({ $0.joinKeys != nil && lookedUpPort(of: $0) == lookedUp }) else { return nil }
        var sides: [Side] = []
        for port in 0...1 {
            guard
                let side: Side = try port == lookedUp
                    ? lookedUpSide(plans.map { $0.inputs[port] }) : side(port, of: plans, hints)
            else { return nil }
            sides.append(side)
        }
        let left: Plan = sides[0].rows.plan
        let right: Plan = sides[1].rows.plan
        let width: Int = left.types.count
        func shifted(_ value: Expression) -> Expression { value.mappingColumns { $0 + width } }
        var rows = Rows(
            plan: left, columns: zip(sides[0].rows.columns, sides[1].rows.columns).map { $0 + $1.map(shifted) },
            since: lookedUp.map { $0 == 0 ? sides[1].rows.since.map(shifted) : sides[0].rows.since }
                ?? Self.since(ofPairs: sides[0].rows, sides[1].rows))
        let eventPorts: [Int] = (0...1).filter { hasEvents(plans[0].inputs[$0]) }
        if lookedUp == nil, eventPorts.count == 1 {
            rows.since = try Self.since(ofEventsAt: eventPorts[0], sides.map(\.rows))
        }
        var conditions: [[Expression]] = zip(sides[0].conditions, sides[1].conditions).map { $0 + $1.map(shifted) }
        var merged: [Plan] = []
        for (version, plan) in plans.enumerated() {
            let own: [Int] = sides[0].places(version)
            let other: [Int] = sides[1].places(version)
            if case .asOf(_, _, let join) = plan {
                merged.append(.asOf(left, right, join.mappingColumns(left: { own[$0] }, right: { other[$0] })))
            }
            guard case .join(_, _, let written) = plan else { continue }
            var join: Plan.Join = written.mappingColumns(
                width: own.count, to: width, left: { own[$0] }, right: { other[$0] })
            conditions[version] += try [join.condition.take()].compactMap(\.self).composed(
                with: Plan.cross(left, right, location: -1).columns
            ).flatMap(\.conjuncts)
            join.location = -1
            merged.append(.join(left, right, join))
        }
        guard merged.allSatisfy({ $0 == merged[0] }) else { return nil }
        if hasNewest, Set(conditions[plans.count - 1]) != Set(conditions[plans.count - 2]) {
            findings.changesConditions = true
        }
        let condition: Expression? = Plan.conjunction(try rows.choice(conditions: conditions))
        rows.plan = merged[0]
        guard case .join(_, _, var join) = rows.plan else { return condition == nil ? rows : nil }
        join.condition = condition
        rows.plan = .join(left, right, join)
        rows.births = sides[0].rows.births
        guard join.kind.isWide else {
            rows.columns = sides[0].rows.columns
            rows.since = sides[0].rows.since
            return rows
        }
        for (column, birth) in sides[1].rows.births { rows.births[column + width] = birth }
        return rows
    }

    /// The side of a join in which the rows of the other side are looked up. nil if both sides count alike.
    func lookedUpPort(of plan: Plan) -> Int? {
        guard case .join(let left, let right, let join) = plan else { return plan.joinKeys == nil ? nil : 1 }
        let isLeftUnique: Bool = left.hasFewRows(by: join.leftKeys)
        let isRightUnique: Bool = right.hasFewRows(by: join.rightKeys)
        if join.kind != .full, !hasEvents(right), hasEvents(left) || isRightUnique { return 1 }
        return join.kind == .inner && !hasEvents(left) && (hasEvents(right) || isLeftUnique) ? 0 : nil
    }

    /// Whether the plan reads a table without a key, or a view that only gains rows and has no key.
    private func hasEvents(_ plan: Plan) -> Bool {
        plan.leaves.contains { leaf in
            catalog[leaf.id]?.schema?.primaryKey.isEmpty ?? (leaf.isAppendOnly && leaf.key.isEmpty && hasRecords(leaf))
        }
    }

    private func side(_ port: Int, of plans: [Plan], _ hints: Hints) throws(Failure) -> Side? {
        let below: Hints = Self.hints(hints) { version, column in
            let width: Int = plans[version].inputs[0].types.count
            return (column < width) == (port == 0) ? [column - port * width] : []
        }
        guard let rows: Rows = try rows(of: plans.map { $0.inputs[port] }, below) else { return nil }
        // Only a key is stored once for both formulas. A pair may need the earlier formula of a later row.
        let keys: [[Int]] = plans.map { $0.joinKeys?[port] ?? [] }
        let changedKeys: Hints = keys.indices.map { version in
            version == 0 ? [] : zip(keys[version - 1], keys[version]).map { Hint(old: [$0], new: [$1]) }
        }
        if lookedUpPort(of: plans[0]) == nil,
            zip(rows.columns, rows.columns.dropFirst()).contains(where: { old, new in
                old.contains { $0.dependsOnGoodValues && !new.contains($0) }
            })
        {
            throw .noStart("a value that can fail has changed before a join")
        }
        let stored = try StoredColumns([rows], changedKeys)
        return Side(rows: stored.rows(over: stored.plans[0]), conditions: plans.map { _ in [] })
    }

    /// Merges the side that is looked up. The result has all rows and columns that any version needs.
    private func lookedUpSide(_ plans: [Plan]) throws(Failure) -> Side? {
        var stages: [Stage] = []
        for plan in plans { stages.append(try Stage(plan)) }
        guard stages.allSatisfy({ $0.core == stages[0].core }) else { return nil }
        let all: [[Expression]] = stages.map(\.conditions)
        let common: [Expression] = all.allSatisfy { $0 == all[0] } ? all[0] : Self.safeConditions(inAllOf: all)
        var values: [Expression] = []
        func column(of value: Expression) -> Expression { .column(values.place(of: value), type: value.type) }
        let columns: [[Expression]] = stages.map { $0.values.map(column) }
        let conditions: [[Expression]] = all.map { own in
            own.filter { !common.contains($0) }.map { $0.rewriting { $0.columnIndex == nil ? nil : column(of: $0) } }
        }
        guard
            values.allSatisfy({ value in
                !value.dependsOnGoodValues || stages.allSatisfy { $0.values.contains(value) && $0.conditions == common }
            })
        else { throw .noStart("a value that can fail has changed in the side that a join looks up") }
        var rows: Rows = timeless(.project(.filtered(stages[0].core, common), values))
        rows.columns = columns
        return Side(rows: rows, conditions: conditions)
    }

    /// Returns the version tests for a join that also shows the rows without an event. A pair belongs to its event's
    /// version, and a row without an event belongs to its own version.
    private static func since(ofEventsAt port: Int, _ sides: [Rows]) throws(Failure) -> [Expression] {
        let other: Rows = sides[1 - port]
        guard other.columns.joined().allSatisfy({ other.birth(of: $0) == 0 }) else {
            throw .noStart("it needs another column of a table whose rows a join shows even without a partner")
        }
        let width: Int = sides[0].plan.types.count
        return other.since.indices.map { version in
            let flags: [Expression] = [sides[0].since[version], sides[1].since[version].mappingColumns { $0 + width }]
            let own: Expression = .coalesce([flags[1 - port], .boolean(false)], type: .boolean)
            return version == 0 ? .boolean(true) : .coalesce([flags[port], own], type: .boolean)
        }
    }

    /// A pair belongs to a version if one of its rows does, and if both rows have the columns that this version reads.
    private static func since(ofPairs left: Rows, _ right: Rows) -> [Expression] {
        let width: Int = left.plan.types.count
        let flags: [[Expression]] = [left.since, right.since.map { $0.mappingColumns { $0 + width } }]
        var needed: [Int] = [0, 0]
        return left.since.indices.map { version in
            let own: [Expression] = flags.map { $0[version] }.filter { $0 != .boolean(false) }
            guard version > 0, let any: Expression = .any(own.map { .coalesce([$0, .boolean(false)], type: .boolean) })
            else { return .boolean(version == 0) }
            var tests: [Expression] = [any]
            for (port, side) in [left, right].enumerated() {
                needed[port] = max(needed[port], side.columns[version].map(side.birth).max() ?? 0)
                // An outer join may lack the row.
                if needed[port] > 0 {
                    tests.append(.coalesce([flags[port][needed[port]], .boolean(true)], type: .boolean))
                }
            }
            return Plan.conjunction(tests) ?? any
        }
    }
}

extension Plan {
    /// The keys of both sides. nil if the operation is no join.
    var joinKeys: [[Int]]? {
        switch self {
        case .join(_, _, let join): [join.leftKeys, join.rightKeys]
        case .asOf(_, _, let join): [join.leftKeys, join.rightKeys]
        default: nil
        }
    }

    var leaves: [Leaf] {
        if case .leaf(let leaf) = self { [leaf] } else { inputs.flatMap(\.leaves) }
    }
}
