internal import Dataflow

/// The part of the optimiser's ``FilterPushdown`` that handles outer joins, semi joins (`EXISTS`) and anti joins (`NOT
/// EXISTS`), where moving a condition carelessly would change the result.
///
/// The equalities of the join's condition become its keys (``JoinSides``, below, collects them). A condition on only
/// one side is checked before the join, if that does not affect the rows of the other side. If a later condition
/// rejects the NULL-padded rows of an outer join (``NullRejection``), a full join becomes a left join, and a left join
/// an inner one.
enum JoinPushdown {
    static func push(_ conditions: [Expression], _ left: Plan, _ right: Plan, _ join: Plan.Join) throws(Failure) -> Plan
    {
        let (leftWidth, rightWidth) = (left.types.count, right.types.count)
        func rejects(_ columns: Range<Int>) -> Bool {
            let columns = Set(columns)
            return conditions.contains { NullRejection.isNeverTrue($0, whereNull: columns) }
        }
        switch join.kind {
        case .left where rejects(leftWidth..<leftWidth + rightWidth) && join.leftKeys.isEmpty:
            let product = Plan.cross(left, right, location: join.location)
            return try FilterPushdown.push((join.condition?.conjuncts ?? []) + conditions, into: product)
        case .full where rejects(0..<leftWidth):
            // Rows without a right partner stay, and those without a left partner go. So this is a left join.
            var smaller = join
            smaller.kind = .left
            return try push(conditions, left, right, smaller)
        case .full where rejects(leftWidth..<leftWidth + rightWidth):
            return try mirrored(conditions, left, right, join)
        default: break
        }
        var below: [Expression] = []
        var above: [Expression] = []
        for condition in conditions {
            let isLeft = condition.columnsUsed.allSatisfy { $0 < leftWidth } && join.kind != .full
            if isLeft { below.append(condition) } else { above.append(condition) }
        }
        return .filtered(try keyed(left, right, join, pushing: below), above)
    }

    /// If only the right side of a full join stays complete, it becomes a left join with swapped sides.
    private static func mirrored(_ conditions: [Expression], _ left: Plan, _ right: Plan, _ join: Plan.Join)
        throws(Failure) -> Plan
    {
        let (leftWidth, rightWidth) = (left.types.count, right.types.count)
        var mirror = Plan.Join(
            kind: .left, leftKeys: join.rightKeys, rightKeys: join.leftKeys, nullSafe: join.nullSafe,
            location: join.location)
        func place(_ column: Int) -> Int { column < leftWidth ? column + rightWidth : column - leftWidth }
        mirror.condition = join.condition?.mappingColumns(place)
        let joined = try push(conditions.map { $0.mappingColumns(place) }, right, left, mirror)
        return .selecting(joined, (0..<leftWidth + rightWidth).map(place))
    }

    /// The join with its equalities as keys. Conditions in `pushing` go into the left side.
    private static func keyed(_ left: Plan, _ right: Plan, _ join: Plan.Join, pushing: [Expression]) throws(Failure)
        -> Plan
    {
        let width = left.types.count
        var ownLeft = pushing
        var ownRight: [Expression] = []
        var kept: [Expression] = []
        var sides = JoinSides(left: left, right: right)
        sides.leftKeys = join.leftKeys
        sides.rightKeys = join.rightKeys
        sides.nullSafe = join.nullSafe
        for condition in join.condition?.conjuncts ?? [] {
            let used = condition.columnsUsed
            if condition == .literal(.boolean(true), type: .boolean) { continue }
            if !used.isEmpty, used.allSatisfy({ $0 >= width }), join.kind != .full {
                ownRight.append(condition.mappingColumns { $0 - width })
            } else if !used.isEmpty, used.allSatisfy({ $0 < width }), join.kind == .semi {
                ownLeft.append(condition)
            } else if !sides.add(condition) {
                kept.append(condition)
            }
        }
        var result = join
        result.leftKeys = sides.leftKeys
        result.rightKeys = sides.rightKeys
        result.nullSafe = sides.nullSafe
        let (newLeft, newRight) = (
            try FilterPushdown.push(ownLeft, into: left), try FilterPushdown.push(ownRight, into: right)
        )
        let leftPlan = sides.leftPlan(newLeft)
        let leftCount = leftPlan.types.count
        func place(_ column: Int) -> Int { column < width ? column : column - width + leftCount }
        result.condition = Plan.conjunction(kept.map { $0.mappingColumns(place) })
        var rightPlan = sides.rightPlan(newRight)
        if !join.kind.isWide, result.condition == nil {
            rightPlan = distinctKeys(rightPlan, &result)
        }
        let joined = Plan.join(leftPlan, rightPlan, result)
        if !join.kind.isWide { return .selecting(joined, Array(0..<width)) }
        return .selecting(joined, (0..<width + right.types.count).map(place))
    }

    /// To check for a partner, each key is needed only once.
    private static func distinctKeys(_ right: Plan, _ join: inout Plan.Join) -> Plan {
        if right.uniqueKeys.contains(where: { Set($0).isSubset(of: join.rightKeys) }) { return right }
        let columns = join.rightKeys
        join.rightKeys = Array(columns.indices)
        return .aggregate(.selecting(right, columns), groupBy: join.rightKeys, calls: [])
    }
}

/// The two sides of a join while equalities become its keys. Expressions become extra columns.
struct JoinSides {
    var leftKeys: [Int] = []
    var rightKeys: [Int] = []
    var nullSafe: [Int] = []
    private var left: [Expression]
    private var right: [Expression]
    private let widths: (left: Int, right: Int)
    /// Conditions on one side alone. A row that fails them has no partner, so its keys need not be computed.
    private var guards: (left: [Expression], right: [Expression]) = ([], [])

    init(left: Plan, right: Plan) {
        self.left = left.columns
        self.right = right.columns
        widths = (self.left.count, self.right.count)
    }

    /// Notes a condition that the join checks. If it reads one side alone, it guards that side's later keys.
    mutating func note(_ condition: Expression) {
        let (used, width) = (condition.columnsUsed, widths.left)
        guard !used.isEmpty, condition.readsRowAlone else { return }
        if used.allSatisfy({ $0 < width }) { guards.left.append(condition) }
        if used.allSatisfy({ $0 >= width }) { guards.right.append(condition.mappingColumns { $0 - width }) }
    }

    /// Uses a condition as a key. Returns false if this is not possible.
    mutating func add(_ condition: Expression) -> Bool {
        note(condition)
        guard let (first, second, isNullSafe) = Self.equality(condition) else { return false }
        let width = widths.left
        func isLeft(_ expression: Expression) -> Bool {
            let used = expression.columnsUsed
            return !used.isEmpty && used.allSatisfy { $0 < width }
        }
        func isRight(_ expression: Expression) -> Bool {
            let used = expression.columnsUsed
            return !used.isEmpty && used.allSatisfy { $0 >= width }
        }
        if isLeft(first), isRight(second) {
            add(first, second.mappingColumns { $0 - width }, isNullSafe)
        } else if isRight(first), isLeft(second) {
            add(second, first.mappingColumns { $0 - width }, isNullSafe)
        } else {
            return false
        }
        return true
    }

    /// Adds a key with an expression for each side.
    mutating func add(_ first: Expression, _ second: Expression, _ isNullSafe: Bool) {
        let key = columns(first, second)
        let known = zip(leftKeys, rightKeys).enumerated()
        if let place = known.first(where: { $0.element == (key.left, key.right) })?.offset {
            // If values must be equal in both ways, the stricter one decides.
            if !isNullSafe { nullSafe.removeAll { $0 == place } }
            return
        }
        if isNullSafe { nullSafe.append(leftKeys.count) }
        leftKeys.append(key.left)
        rightKeys.append(key.right)
    }

    /// The columns for an expression on each side. Missing ones are added.
    mutating func columns(_ first: Expression, _ second: Expression) -> OperatorKind.Join.Range.Pair {
        // A key that is made of times alone stays as it is, so that it can still show when state may be deleted.
        func guarded(_ key: Expression, _ tests: [Expression]) -> Expression {
            key.inputs.allSatisfy { ClockTypes.all.contains($0.type) } ? key : key.guarded(by: tests)
        }
        let (first, second) = (guarded(first, guards.left), guarded(second, guards.right))
        return .init(left: Self.column(first, in: &left), right: Self.column(second, in: &right))
    }

    private static func column(_ expression: Expression, in list: inout [Expression]) -> Int {
        if let index = list.firstIndex(of: expression) { return index }
        list.append(expression)
        return list.count - 1
    }

    /// The left side with the columns for its keys.
    func leftPlan(_ plan: Plan) -> Plan { left.count == widths.left ? plan : .project(plan, left) }
    func rightPlan(_ plan: Plan) -> Plan { right.count == widths.right ? plan : .project(plan, right) }

    /// The join by these keys and the other conditions. The conditions and the result use the sides' original columns.
    func joined(_ left: Plan, _ right: Plan, _ join: Plan.Join, where conditions: [Expression]) -> Plan {
        let shift = self.left.count - widths.left
        func place(_ column: Int) -> Int { column < widths.left ? column : column + shift }
        var result = join
        result.leftKeys = leftKeys
        result.rightKeys = rightKeys
        result.nullSafe = nullSafe
        result.condition = Plan.conjunction(conditions.map { $0.mappingColumns(place) })
        let count = join.kind.isWide ? widths.left + widths.right : widths.left
        return .selecting(.join(leftPlan(left), rightPlan(right), result), (0..<count).map(place))
    }

    /// The operands of `a = b` or `a IS NOT DISTINCT FROM b`.
    static func equality(_ condition: Expression) -> (first: Expression, second: Expression, isNullSafe: Bool)? {
        switch condition {
        case .call(let key, let operands, _) where key.hasPrefix("=(") && operands.count == 2:
            operands[0].type == operands[1].type ? (operands[0], operands[1], false) : nil
        case .not(.call(let key, let operands, _)) where key.hasPrefix("is_distinct(") && operands.count == 2:
            operands[0].type == operands[1].type ? (operands[0], operands[1], true) : nil
        default: nil
        }
    }
}
