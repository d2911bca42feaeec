internal import Dataflow

/// An ASOF join matches each left row with the one right row that is nearest in time, such as a trade with the last
/// price before it. The optimiser cannot treat it like other joins: filtering out a right row early, for example, would
/// make another row the nearest. This file has the optimiser's special cases for that join: which columns it reads,
/// which conditions may be checked before it, and how ties between right rows with the same time are broken. It also
/// has a helper that sets the right columns to NULL where a match fails a further condition.
extension OperatorKind.AsOf {
    var leftRead: Set<Int> { Set(leftKeys + [leftTime] + [leftCommit].compactMap(\.self)) }
    var rightRead: Set<Int> { Set(rightKeys + [rightTime] + tieBy.map(\.column) + [rightCommit].compactMap(\.self)) }

    func mappingColumns(left: (Int) -> Int, right: (Int) -> Int) -> OperatorKind.AsOf {
        var join: OperatorKind.AsOf = self
        (join.leftKeys, join.leftTime) = (leftKeys.map(left), left(leftTime))
        (join.rightKeys, join.rightTime) = (rightKeys.map(right), right(rightTime))
        join.leftCommit = leftCommit.map(left)
        join.rightCommit = rightCommit.map(right)
        join.tieBy = tieBy.map { $0.mappingColumn(right) }
        return join
    }
}

extension FilterPushdown {
    /// Conditions on the left row go below the join. If one fixes a key, the right side needs only that key.
    static func push(
        _ conditions: [Expression], _ left: Plan, _ right: Plan, _ join: OperatorKind.AsOf
    ) throws(Failure) -> Plan {
        let width: Int = left.types.count
        func isBelow(_ condition: Expression) -> Bool {
            !condition.mayFail && condition.columnsUsed.allSatisfy { $0 < width }
        }
        let below: [Expression] = conditions.filter(isBelow)
        let fixed: [Expression] = below.compactMap { condition in
            guard let (column, value, _) = JoinSides.equality(condition), value.isConstant, !value.readsClock,
                let place: Int = column.columnIndex.flatMap(join.leftKeys.firstIndex)
            else { return nil }
            return condition.mappingColumns { _ in join.rightKeys[place] }
        }
        return .filtered(
            .asOf(try push(below, into: left), try push(fixed, into: right), join), conditions.filter { !isBelow($0) })
    }
}

extension ArrivalOrder {
    /// Rows keep the order of the left side. Of right rows with the same time, the one that came last counts.
    func asOf(_ left: Plan, _ right: Plan, _ join: OperatorKind.AsOf, isOrdered: Bool) -> Ordered {
        let first: Ordered =
            isOrdered || join.followsCommits == true
            ? ordered(left) : Ordered(plan: apply(left), place: Array(left.types.indices), keys: [], isByValue: true)
        let second: Ordered = ordered(right)
        var moved: OperatorKind.AsOf = join.mappingColumns(left: { first.place[$0] }, right: { second.place[$0] })
        moved.tieBy = Self.completed([], second, moved.rightKeys + [moved.rightTime])
        if join.followsCommits == true { moved.leftCommit = Self.commit(in: first, beside: moved.leftTime) }
        let shift: Int = first.plan.types.count
        return Ordered(
            plan: .asOf(first.plan, second.plan, moved), place: first.place + second.place.map { $0 + shift },
            keys: first.keys, isByValue: first.isByValue)
    }

    /// Returns the column that numbers the transactions of the events whose append time is in the column `time`. In the
    /// sort keys of the arrival order, that column directly follows the append time.
    private static func commit(in rows: Ordered, beside time: Int) -> Int? {
        let types: [DataType] = rows.plan.types
        func origin(_ column: Int) -> (table: RelationID, name: String)? {
            rows.plan.leafColumn(behind: .column(column, type: types[column])).map {
                ($0.leaf.id, $0.leaf.names[$0.column])
            }
        }
        let columns: [Int] = rows.keys.map(\.column)
        let pairs: [(time: Int, commit: Int)] = zip(columns, columns.dropFirst()).filter { _, next in
            origin(next).map { $0.name == "_place" && $0.table == origin(time)?.table } == true
        }
        return (pairs.first { $0.time == time } ?? pairs.first)?.commit
    }
}

extension Plan {
    /// The rows, with NULL in some columns where the conditions do not hold.
    func emptying(_ columns: Range<Int>, unless conditions: [Expression]) -> Plan {
        guard let test: Expression = Plan.conjunction(conditions) else { return self }
        return .project(
            self,
            self.columns.enumerated().map { place, value in
                guard columns.contains(place) else { return value }
                return .branches(
                    [Expression.Branch(condition: test, value: value)], otherwise: .literal(.null, type: value.type),
                    type: value.type)
            })
    }
}
