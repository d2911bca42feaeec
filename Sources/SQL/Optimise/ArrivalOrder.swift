internal import Dataflow

/// Makes the results that depend on the order of rows repeatable, such as those of `row_number()`, `array_agg` and
/// LIMIT. Rows are processed in parallel, so without a complete ORDER BY these could differ each time that a query runs
/// or a view is rebuilt. This type rewrites a plan so that ties under the written order are broken by the order in
/// which the rows arrived. All expressions of one query level see the same order.
///
/// The arrival order depends only on the stored records:
/// - Rows of a table are ordered by append time, position in the request, partition and offset. A replaced row counts
///   as new.
/// - VALUES and functions that return sets keep their own order. A sub-query with ORDER BY keeps that order.
/// - Groups and rows of a materialized view are ordered by their columns, from left to right.
/// - Joined rows are ordered by the left row, then by the right one. UNION ALL gives one part after the other.
///
/// Extra columns carry the order from the rows' source to the operators that need it. Plans without such operators do
/// not change, and neither does a written order that leaves no ties.
///
/// In a view, expressions that a numbering operator does not read are computed after it, so a row whose expression
/// fails still has its number. If the value that a window function reads fails, other rows see NULL there.
struct ArrivalOrder {
    let mode: QueryBinder.Mode

    /// A plan with rows whose order is known.
    struct Ordered {
        var plan: Plan
        /// The new index of each original column.
        var place: [Int]
        /// The order, over the plan's columns. Rows with equal keys are identical.
        var keys: [SortKey]
        /// Whether only the values of columns decide.
        var isByValue: Bool

        /// The original plan.
        var own: Plan { .selecting(plan, place) }
    }

    // MARK: Plans without a needed order

    func apply(_ plan: Plan) -> Plan {
        switch plan {
        case .topN(let input, _, _, Int.max, false): apply(input)
        case .rowNumber, .topN, .analytic(_, .over), .analytic(_, .top): numbered(plan, isOrdered: false).own
        case .aggregate(let input, let groupBy, let calls): aggregate(input, groupBy, calls)
        case .asOf(let left, let right, let join): asOf(left, right, join, isOrdered: false).own
        case .analytic(let input, .process(let process)): self.process(input, process).own
        default: plan.with(inputs: plan.inputs.map(apply))
        }
    }

    private func aggregate(_ input: Plan, _ groupBy: [Int], _ calls: [AggregateCall]) -> Plan {
        guard calls.contains(where: \.takesRowsInOrder) else {
            return .aggregate(apply(input), groupBy: groupBy, calls: calls)
        }
        let rows = ordered(input)
        let groups = groupBy.map { rows.place[$0] }
        return .aggregate(
            rows.plan, groupBy: groups,
            calls: calls.map { call in
                var call = call.mappingColumns { rows.place[$0] }
                guard call.takesRowsInOrder else { return call }
                let keys = Self.completed(call.orderBy ?? [], rows, groups)
                call.orderBy = keys.isEmpty ? nil : keys
                return call
            })
    }

    /// A query's plan with the order of its rows. If the order only depends on values and no LIMIT cuts it, no extra
    /// columns are needed.
    func presented(_ query: BoundQuery) -> (plan: Plan, orderBy: [SortKey]) {
        let rows = ordered(query.plan)
        if rows.isByValue, query.limit == nil, query.offset == 0 { return (apply(query.plan), query.orderBy) }
        let written = query.orderBy.map { $0.mappingColumn { rows.place[$0] } }
        let keys = Self.completed(written, rows, [])
        let shown = project(
            Ordered(plan: rows.plan, place: rows.place, keys: keys, isByValue: rows.isByValue), query.plan.columns)
        return (shown.plan, shown.keys)
    }

    // MARK: Plans with a needed order

    func ordered(_ plan: Plan) -> Ordered {
        if plan.isAtMostOneRow {
            return Ordered(plan: apply(plan), place: Array(plan.types.indices), keys: [], isByValue: true)
        }
        switch plan {
        case .leaf(let leaf): return self.leaf(plan, leaf)
        case .values(let rows, let types):
            let numbered = rows.enumerated().map { $1 + [.integer(Int32(truncatingIfNeeded: $0))] }
            return Ordered(
                plan: .values(numbered, types: types + [.integer]), place: Array(types.indices),
                keys: [Self.ascending(types.count)], isByValue: false)
        case .filter(let input, let condition):
            var rows = ordered(input)
            let place = rows.place
            rows.plan = .filter(rows.plan, condition.mappingColumns { place[$0] })
            return rows
        case .project(let input, let expressions): return project(ordered(input), expressions)
        case .shared(let input, let isFence):
            var rows = ordered(input)
            rows.plan = .shared(rows.plan, isFence: isFence)
            return rows
        case .cross(let left, let right, let location):
            let (first, second) = (ordered(left), ordered(right))
            return Self.pairs(first, second, .cross(first.plan, second.plan, location: location))
        case .join(let left, let right, let join): return self.join(left, right, join)
        case .asOf(let left, let right, let join): return asOf(left, right, join, isOrdered: true)
        case .aggregate(_, let groupBy, _):
            return Ordered(
                plan: apply(plan), place: Array(plan.types.indices), keys: groupBy.indices.map(Self.ascending),
                isByValue: true)
        case .topN(let input, _, let orderBy, Int.max, false):
            var rows = ordered(input)
            let place = rows.place
            rows.keys = Self.completed(orderBy.map { $0.mappingColumn { place[$0] } }, rows, [])
            rows.isByValue = false
            return rows
        case .rowNumber, .topN, .analytic(_, .over), .analytic(_, .top): return numbered(plan, isOrdered: true)
        case .unionAll(let inputs): return union(inputs.map(ordered))
        case .repeated(let input):
            var rows = ordered(input)
            // The number of repetitions stays the last column.
            let count = rows.place.removeLast()
            let kept = rows.plan.types.indices.filter { $0 != count }
            func moved(_ column: Int) -> Int { column > count ? column - 1 : column }
            rows.plan = .repeated(.selecting(rows.plan, kept + [count]))
            rows.place = rows.place.map(moved)
            rows.keys = rows.keys.filter { $0.column != count }.map { $0.mappingColumn(moved) }
            return rows
        case .analytic(_, .recursion):
            let columns = Array(plan.types.indices)
            return Ordered(
                plan: apply(plan), place: columns,
                keys: columns.dropLast().filter { plan.types[$0] != .json }.map(Self.ascending), isByValue: true)
        case .analytic(let input, .expand(let expand)): return self.expand(ordered(input), expand)
        case .analytic(let input, .process(let process)): return self.process(input, process)
        case .analytic(let input, let analytic):
            var rows = ordered(input)
            let (place, width) = (rows.place, rows.plan.types.count)
            rows.plan = .analytic(rows.plan, analytic.mappingColumns { place[$0] })
            rows.place += width..<rows.plan.types.count
            return rows
        }
    }

    private func leaf(_ plan: Plan, _ leaf: Plan.Leaf) -> Ordered {
        let columns = Array(leaf.types.indices)
        var rows = Ordered(
            plan: plan, place: columns, keys: leaf.arrival.map(Self.ascending), isByValue: leaf.arrival.isEmpty)
        guard rows.isByValue else { return rows }
        rows.keys = columns.map(Self.ascending)
        guard leaf.key.isEmpty else {
            rows.keys = Self.completed([], rows, [])
            return rows
        }
        // Rows with equal columns may still print differently.
        let texts = plan.columns.compactMap(\.identity)
        if texts.isEmpty { return rows }
        rows.plan = .project(plan, plan.columns + texts)
        rows.keys += texts.indices.map { Self.ascending(columns.count + $0) }
        return rows
    }

    /// The expressions, followed by the columns that the order needs.
    func project(_ input: Ordered, _ expressions: [Expression]) -> Ordered {
        var list = expressions.map { $0.mappingColumns { input.place[$0] } }
        let types = input.plan.types
        let keys = input.keys.map { key in
            key.mappingColumn { column in
                let value = Expression.column(column, type: types[column])
                if let known = list.firstIndex(of: value) { return known }
                list.append(value)
                return list.count - 1
            }
        }
        return Ordered(
            plan: .project(input.plan, list), place: Array(expressions.indices), keys: keys, isByValue: input.isByValue)
    }

    private static func pairs(_ first: Ordered, _ second: Ordered, _ plan: Plan) -> Ordered {
        let shift = first.plan.types.count
        return Ordered(
            plan: plan, place: first.place + second.place.map { $0 + shift },
            keys: first.keys + second.keys.map { $0.mappingColumn { $0 + shift } },
            isByValue: first.isByValue && second.isByValue)
    }

    private func join(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Ordered {
        let (first, width) = (ordered(left), left.types.count)
        let second =
            join.kind.isWide
            ? ordered(right)
            : Ordered(plan: apply(right), place: Array(right.types.indices), keys: [], isByValue: true)
        let shift = first.plan.types.count
        var moved = join
        moved.leftKeys = join.leftKeys.map { first.place[$0] }
        moved.rightKeys = join.rightKeys.map { second.place[$0] }
        moved.condition = join.condition?.mappingColumns {
            $0 < width ? first.place[$0] : second.place[$0 - width] + shift
        }
        let joined = Plan.join(first.plan, second.plan, moved)
        if join.kind.isWide { return Self.pairs(first, second, joined) }
        return Ordered(plan: joined, place: first.place, keys: first.keys, isByValue: first.isByValue)
    }

    /// The row's order, followed by the number within its results.
    private func expand(_ input: Ordered, _ expand: OperatorKind.Expand) -> Ordered {
        guard case .expand(var moved) = Analytic.expand(expand).mappingColumns({ input.place[$0] }) else {
            preconditionFailure("an expansion stays one")
        }
        moved.hasOrdinality = true
        let plan = Plan.analytic(input.plan, .expand(moved))
        let (width, ordinality) = (input.plan.types.count, plan.types.count - 1)
        return Ordered(
            plan: plan, place: input.place + (width..<(expand.hasOrdinality ? ordinality + 1 : ordinality)),
            keys: input.keys + [Self.ascending(ordinality)], isByValue: false)
    }

    /// The number of the part comes first. Parts with the same kinds of keys share columns for them. The others have
    /// NULL there.
    private func union(_ parts: [Ordered]) -> Ordered {
        struct Slot: Equatable {
            var type: DataType
            var descending: Bool
            var nullsFirst: Bool
        }
        let width = parts[0].place.count
        var slots: [Slot] = []
        let places = parts.map { part -> [Int: Int] in
            let types = part.plan.types
            var next = 0
            var columns: [Int: Int] = [:]
            for key in part.keys {
                let own = Slot(type: types[key.column], descending: key.descending, nullsFirst: key.nullsFirst)
                let slot = (next..<slots.count).first { slots[$0] == own } ?? slots.count
                if slot == slots.count { slots.append(own) }
                columns[slot] = key.column
                next = slot + 1
            }
            return columns
        }
        let plans = zip(parts, places).enumerated().map { number, part -> Plan in
            let (rows, columns) = part
            let types = rows.plan.types
            let order = slots.indices.map { slot -> Expression in
                columns[slot].map { .column($0, type: types[$0]) } ?? .literal(.null, type: slots[slot].type)
            }
            return .project(
                rows.plan,
                rows.place.map { .column($0, type: types[$0]) }
                    + [.literal(.integer(Int32(truncatingIfNeeded: number)), type: .integer)] + order)
        }
        let keys = slots.enumerated().map {
            SortKey(column: width + 1 + $0, descending: $1.descending, nullsFirst: $1.nullsFirst)
        }
        return Ordered(
            plan: .unionAll(plans), place: Array(0..<width), keys: [Self.ascending(width)] + keys,
            isByValue: parts.allSatisfy(\.isByValue))
    }

    // MARK: Keys

    static func ascending(_ column: Int) -> SortKey {
        SortKey(column: column, descending: false, nullsFirst: false)
    }

    /// The written keys, followed by those keys of the rows' order that add something within a partition.
    static func completed(_ written: [SortKey], _ rows: Ordered, _ partitionBy: [Int]) -> [SortKey] {
        let unique = rows.plan.uniqueKeys
        var keys = written
        var known = Set(partitionBy + written.map(\.column))
        for key in rows.keys {
            if unique.contains(where: { known.isSuperset(of: $0) }) { break }
            if known.insert(key.column).inserted { keys.append(key) }
        }
        return keys
    }
}

extension Plan {
    /// The plan without a top ORDER BY that nothing needs.
    var unsorted: Plan {
        switch self {
        case .topN(let input, _, _, Int.max, false): input.unsorted
        case .project(let input, let expressions): .project(input.unsorted, expressions)
        default: self
        }
    }
}

extension SortKey {
    func mappingColumn(_ number: (Int) -> Int) -> SortKey {
        SortKey(column: number(column), descending: descending, nullsFirst: nullsFirst)
    }
}

extension AggregateCall {
    /// Whether the result depends on the order of rows that are equal by the written keys. With DISTINCT, the arguments
    /// decide.
    var takesRowsInOrder: Bool {
        switch function {
        case .stringAgg, .arrayAgg, .jsonbAgg, .jsonbObjectAgg, .jsonAgg, .jsonObjectAgg, .firstValue, .lastValue:
            !isDistinct
        default: false
        }
    }
}

extension OverCall {
    /// Whether the result depends on the order of peers.
    var takesRowsInOrder: Bool {
        switch function {
        case .rank, .denseRank, .percentRank, .cumeDist: false
        case .aggregate(let call): frame.unit == .rows || call.takesRowsInOrder
        default: true
        }
    }
}
