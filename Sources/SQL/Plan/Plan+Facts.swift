internal import Dataflow

/// Facts about a plan's rows that follow from its form alone, such as its unique keys, or whether it has at most one
/// row. The optimiser relies on them to choose and simplify joins, and to find joins that are costly to maintain.
extension Plan {
    /// Whether there is never more than one row.
    var isAtMostOneRow: Bool {
        switch self {
        case .values(let rows, _): rows.count <= 1
        case .filter(let input, let condition):
            input.isAtMostOneRow || input.uniqueKeys.contains { $0.allSatisfy(Self.fixed(by: condition).contains) }
        case .project(let input, _), .shared(let input, _), .rowNumber(let input, _, _, _): input.isAtMostOneRow
        case .aggregate(.project(_, let values), let groupBy, []) where !groupBy.isEmpty:
            groupBy.allSatisfy { values[$0].literalValue != nil }
        case .aggregate(_, let groupBy, let calls): groupBy.isEmpty && !calls.isEmpty
        case .topN(let input, let partitionBy, _, let limit, _):
            partitionBy.isEmpty && limit == 1 || input.isAtMostOneRow
        case .cross(let left, let right, _): left.isAtMostOneRow && right.isAtMostOneRow
        case .join(let left, let right, let join):
            join.kind.isWide
                ? join.kind != .full && left.isAtMostOneRow && right.isAtMostOneRow : left.isAtMostOneRow
        default: false
        }
    }

    /// Whether all rows are written in the query, so that they come in the first epoch.
    var isConstant: Bool {
        switch self {
        case .leaf, .analytic(_, .temporal): false
        default: inputs.allSatisfy(\.isConstant)
        }
    }

    /// Whether a join finds few rows for each value of these columns.
    func hasFewRows(by keys: [Int]) -> Bool {
        isConstant || isAtMostOneRow || uniqueKeys.contains(where: Set(keys).isSuperset)
    }

    /// Whether there is always exactly one row.
    var isOneRow: Bool {
        switch self {
        case .values(let rows, _): rows.count == 1
        case .project(let input, _), .shared(let input, _): input.isOneRow
        case .aggregate(_, let groupBy, let calls): groupBy.isEmpty && !calls.isEmpty
        case .cross(let left, let right, _): left.isOneRow && right.isOneRow
        default: false
        }
    }

    /// Sets of columns that identify a row, as far as this is easy to see.
    var uniqueKeys: [[Int]] {
        switch self {
        case .leaf(let leaf): [leaf.key, leaf.arrival].filter { !$0.isEmpty }
        case .filter(let input, _), .shared(let input, _), .asOf(let input, _, _): input.uniqueKeys
        case .topN(let input, let partitionBy, _, let limit, _):
            input.uniqueKeys + (limit == 1 ? [partitionBy] : [])
        case .project(let input, let expressions):
            input.uniqueKeys.compactMap { key in
                let moved = key.compactMap { column in expressions.firstIndex { $0.columnIndex == column } }
                return moved.count == key.count ? moved : nil
            }
        case .aggregate(_, let groupBy, _): groupBy.isEmpty ? [] : [Array(groupBy.indices)]
        case .join(let left, let right, let join):
            join.kind.isWide ? Self.joinedKeys(left, right.uniqueKeys, join) : left.uniqueKeys
        case .cross(let left, let right, _): Self.pairedKeys(left, right.uniqueKeys)
        default: []
        }
    }

    /// The keys of a wide join. Those of its right side are found once: finding them twice would double the work with
    /// each join inside another.
    private static func joinedKeys(_ left: Plan, _ others: [[Int]], _ join: Join) -> [[Int]] {
        // A row of each side may be alone, and have only NULLs in its key.
        if join.kind == .full { return [] }
        let isOne =
            join.nullSafe.isEmpty
            && others.contains { Set($0).isSubset(of: join.rightKeys) }
        return isOne ? left.uniqueKeys : pairedKeys(left, others)
    }

    /// Combines keys of the left and the right row: the first of each, and the last of each.
    private static func pairedKeys(_ left: Plan, _ others: [[Int]]) -> [[Int]] {
        let (own, shift) = (left.uniqueKeys, left.types.count)
        return [(own.first, others.first), (own.last, others.last)].compactMap { first, second in
            guard let first, let second else { return nil }
            return first + second.map { $0 + shift }
        }
    }

    /// The columns that a condition fixes to constants, also to those of the query around.
    private static func fixed(by condition: Expression) -> Set<Int> {
        Set(
            condition.conjuncts.compactMap { conjunct in
                guard let (first, second, _) = JoinSides.equality(conjunct) else { return nil }
                if let column = first.columnIndex, second.readsOnly(.outer) { return column }
                if let column = second.columnIndex, first.readsOnly(.outer) { return column }
                return nil
            })
    }

    static func conjunction(_ conjuncts: [Expression]) -> Expression? {
        guard let first = conjuncts.first else { return nil }
        return conjuncts.count == 1 ? first : .and(conjuncts)
    }
}

extension Plan {
    /// The columns that change with nearly each row that comes, such as a sum.
    fileprivate var restlessColumns: Set<Int> {
        switch self {
        case .aggregate(_, let groupBy, let calls):
            let restless: [Int] = calls.indices.filter {
                ![.min, .max, .boolAnd, .boolOr].contains(calls[$0].function)
            }
            return Set(restless.map { $0 + groupBy.count })
        case .project(let input, let expressions):
            let below: Set<Int> = input.restlessColumns
            func follows(_ value: Expression) -> Bool {
                value.type != .boolean
                    && (value.columnIndex.map(below.contains) ?? value.children.contains(where: follows))
            }
            return Set(expressions.indices.filter { follows(expressions[$0]) })
        case .filter(let input, _), .shared(let input, _): return input.restlessColumns
        default: return []
        }
    }
}

extension Plan.Join {
    /// Returns why each change costs this join as much as all rows of the other side, or nil if the join is cheap.
    ///
    /// - Parameter ends: whether the join's keys are windows of time.
    func cost(_ left: Plan, _ right: Plan, ends: Bool) -> String? {
        guard range == nil, !left.isConstant, !right.isConstant else { return nil }
        guard leftKeys.isEmpty else {
            let isCheap: Bool = ends || left.hasFewRows(by: leftKeys) || right.hasFewRows(by: rightKeys)
            return isCheap || !choosesAmongPairs(width: left.types.count)
                ? nil : "each change meets all rows of its key in a join"
        }
        let singles: [Plan] = [left, right].filter(\.isAtMostOneRow)
        if singles.isEmpty { return "each change meets all rows of a join's other side" }
        guard singles.count == 1, kind.isWide, !singles[0].restlessColumns.isEmpty else { return nil }
        return "all rows are computed again when a total changes"
    }

    /// Whether the condition may be true for few pairs, and has no inequality by which they could be searched.
    private func choosesAmongPairs(width: Int) -> Bool {
        let between: [Expression] = (condition?.conjuncts ?? []).filter {
            Set($0.columnsUsed.map { $0 < width }).count == 2
        }
        func isComparison(_ condition: Expression, _ symbols: [String]) -> Bool {
            guard case .call(let key, let operands, _) = condition, symbols.contains(key.functionName) else {
                return false
            }
            return operands.allSatisfy { Set($0.columnsUsed.map { $0 < width }).count == 1 }
        }
        /// A negation is true for most pairs. So are the tests for NULL that `NOT IN` makes, if for any.
        func choosesFew(_ condition: Expression) -> Bool {
            switch condition {
            case .isNull, .not: false
            case .or(let parts): parts.contains(where: choosesFew)
            default: !isComparison(condition, ["<>", "is_distinct"])
            }
        }
        return !between.contains { isComparison($0, ["<", "<=", ">", ">="]) }
            && between.contains(where: choosesFew)
    }
}
