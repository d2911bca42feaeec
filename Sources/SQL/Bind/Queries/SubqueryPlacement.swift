internal import Dataflow

/// Query plans have no operator that runs a sub-query for each row. So after the binder has collected an expression's
/// sub-queries (`uses`), this type turns each into a join with the rows of the outer query, and replaces the
/// sub-query's placeholder in the expression with the joined value. The outer values that a sub-query reads are its
/// *correlations*; ``Unnesting`` turns them into columns to join by.
///
/// In WHERE or HAVING, conditions that are just IN or EXISTS become semi and anti joins. Elsewhere, each sub-query adds
/// the columns that its value needs.
///
/// In a materialized view, a row of a sub-query may be missing because it failed, or because it waits for the answer of
/// an external service. Such a sub-query gets only joins that look for matching rows, and no counts. ``UnknownRows``
/// then holds back just the outer rows whose value a missing row could change.
struct SubqueryPlacement {
    let uses: [SubqueryUse]
    /// Translates an outer expression for the rows that the sub-queries are joined to.
    let translate: (Expression) throws(Failure) -> Expression
    /// The outer rows before other sub-queries of the same clause were joined to them. A sub-query reads its outer
    /// values from these rows, or the plan would double with each sub-query. If nil, the plan that is passed in is
    /// used.
    var base: Plan?
    /// Tests that are true of the rows that need the present sub-query's value.
    var guards: [Expression] = []

    /// The rows that fulfil the condition.
    func filter(_ plan: Plan, _ condition: Expression) throws(Failure) -> Plan {
        let conjuncts = condition.conjuncts
        var result = Plan.filtered(plan, conjuncts.filter(\.subqueries.isEmpty))
        for conjunct in conjuncts where !conjunct.subqueries.isEmpty {
            if let joined = try match(result, conjunct) {
                result = joined
            } else {
                let (wider, values) = try place(result, [conjunct])
                result = .filtered(wider, values)
            }
        }
        return result
    }

    /// The plan with more columns, and the expressions over it. Sub-queries in `except` stay unchanged.
    func place(_ plan: Plan, _ expressions: [Expression], except: Set<Int> = []) throws(Failure) -> (
        plan: Plan, expressions: [Expression]
    ) {
        var result = plan
        var placement = self
        var values: [Int: Expression] = [:]
        for expression in expressions {
            for number in expression.subqueries where values[number] == nil && !except.contains(number) {
                placement.guards = expressions.guards(of: number)
                placement.base = .filtered(base ?? plan, uses[number].plan.mayFailOfOuterValues ? placement.guards : [])
                var (use, own): (SubqueryUse, SubqueryPlacement) = (uses[number], placement)
                // The argument of a function in SQL may have a sub-query itself, which is added first.
                if !use.correlations.slots(.subquery).isEmpty {
                    (result, use.correlations) = try place(result, try translated(use.correlations))
                    own = SubqueryPlacement(uses: uses) { (expression) throws(Failure) in expression }
                    own.guards = placement.guards
                    own.base = .filtered(result, use.plan.mayFailOfOuterValues ? own.guards : [])
                }
                if let rows: SubqueryUse = use.counted, expressions.onlyCompareWithZero(number) {
                    values[number] = try .formula("a::integer::bigint", try own.exists(&result, rows))
                    continue
                }
                values[number] = try own.value(&result, use)
                try Limits.check(result, at: use.location)
            }
        }
        guard !values.isEmpty else { return (plan, expressions) }
        return (result, expressions.map { $0.filling(.subquery) { values[$0] } })
    }

    /// A sub-query over the rows of `plan`.
    private struct Placed {
        var correlations: [Expression]
        var unnested: Unnested
    }

    private func unnest(_ plan: Plan, _ inner: Plan, _ use: SubqueryUse) throws(Failure) -> Placed {
        let correlations = Unnesting.identified(try translated(use.correlations))
        do throws(Failure) {
            try Limits.check(correlated: inner)
            return Placed(
                correlations: correlations,
                unnested: try Unnesting(outer: base ?? plan, correlations: correlations).unnest(inner))
        } catch {
            var failure = error
            failure.location = failure.location ?? use.location
            throw failure
        }
    }

    /// The operands of a sub-query over the plan. Sub-queries inside them are added first.
    private func operands(_ plan: inout Plan, _ use: SubqueryUse) throws(Failure) -> [Expression] {
        let (wider, operands) = try place(plan, try translated(use.operands).map { $0.guarded(by: guards) })
        plan = wider
        // The join names the operands several times, so large operands are computed once, as columns.
        guard operands.contains(where: { $0.exceeds(Self.operandNodesMax) }) else { return operands }
        let columns: [Expression] = wider.columns
        plan = .project(wider, columns + operands)
        return operands.enumerated().map { .column(columns.count + $0, type: $1.type) }
    }

    private static let operandNodesMax: Int = 100

    /// Adds the row of an aggregate without groups where it is missing.
    private func whole(_ placed: Placed, over plan: Plan) -> Unnested {
        guard let empty = placed.unnested.emptyRow else { return placed.unnested }
        return Unnesting(outer: base ?? plan, correlations: placed.correlations).materialised(placed.unnested, empty)
    }

    private func translated(_ expressions: [Expression]) throws(Failure) -> [Expression] {
        var result: [Expression] = []
        for expression in expressions { result.append(try translate(expression)) }
        return result
    }

    // MARK: Semi and anti joins

    /// Handles a condition that is just IN, EXISTS or their negation. nil for others.
    private func match(_ plan: Plan, _ conjunct: Expression) throws(Failure) -> Plan? {
        var (test, isAnti) = (conjunct, false)
        while case .not(let operand) = test { (test, isAnti) = (operand, !isAnti) }
        guard case .slot(.subquery, let number, _) = test else { return nil }
        let use = uses[number]
        switch use.kind {
        case .exists where !use.correlations.isEmpty: return try partners(plan, use, [], isAnti)
        case .member:
            var plan = plan
            let operands = try self.operands(&plan, use)
            if !isAnti { return try partners(plan, use, operands, false) }
            guard use.isNullable || operands.contains(where: { isNullable($0, in: plan) }) else {
                return try partners(plan, use, operands, true)
            }
            guard !use.plan.mayLackRows else { return nil }
            // A NULL on either side might be equal. Then it is unknown whether the row has a partner.
            guard operands.count == 1 else { return strangers(plan, use, operands) }
            var rest = try partners(plan, use, operands, true)
            let counts = try counted(&rest, use)
            let isEmpty = Expression.isNull(counts.rows)
            let known = Expression.and([
                .not(.isNull(operands[0])), Self.compare("=", counts.rows, counts.values),
            ])
            rest = .filter(rest, .or([isEmpty, Self.compare("=", counts.rows, Self.zero), known]))
            return .selecting(rest, Array(plan.types.indices))
        default: return nil
        }
    }

    /// The most columns of NOT IN that may be NULL. Each set of them needs its own join.
    private static let openColumnsMax = 3

    /// `(a, b) NOT IN (SELECT …)` with columns that may be NULL. The row stays if no row of the sub-query is or might
    /// be equal. nil if there is no special plan.
    ///
    /// For each set of columns that a NULL on either side may leave open, there is an anti join by the other columns.
    /// If all columns are open, there is nothing to join by. It then counts which NULLs occur together in the
    /// sub-query's rows.
    private func strangers(_ plan: Plan, _ use: SubqueryUse, _ operands: [Expression]) -> Plan? {
        let count = operands.count
        guard use.correlations.isEmpty, count <= Self.openColumnsMax else { return nil }
        let (width, types) = (plan.types.count, use.plan.types)
        let all = (1 << count) - 1
        var rest = plan
        for open in 0..<all {
            let tests = operands.indices.map { index -> Expression in
                let other = Expression.column(width + index, type: types[index])
                return open >> index & 1 == 0
                    ? Unnested.equal(operands[index], other, isStrict: true)
                    : .or([.isNull(operands[index]), .isNull(other)])
            }
            rest = .join(rest, use.plan, Plan.Join(kind: .anti, condition: .and(tests), location: use.location))
        }
        /// Whether exactly these columns are NULL, or, for the sub-query's rows, at least these.
        func areNull(_ set: Int, _ values: [Expression], exactly: Bool) -> Expression {
            let tests = values.indices.compactMap { index -> Expression? in
                if set >> index & 1 == 1 { return .isNull(values[index]) }
                return exactly ? .not(.isNull(values[index])) : nil
            }
            return Plan.conjunction(tests) ?? .literal(.boolean(true), type: .boolean)
        }
        let others = operands.indices.map { Expression.column($0, type: types[$0]) }
        let marks = (0...all).map { set in areNull(all & ~set, others, exactly: false) }
        let counts = Plan.aggregate(
            .project(use.plan, marks), groupBy: [],
            calls: marks.indices.map { AggregateCall(function: .count, argument: nil, filter: $0, type: .bigint) })
        let shift = attach(&rest, Self.steady(counts, counts.columns.map(Self.sign)), [], isAlways: true)
        let tests = marks.indices.map { set -> Expression in
            .or([
                .not(areNull(set, operands, exactly: true)),
                Self.compare("=", .column(shift + set, type: .bigint), Self.zero),
            ])
        }
        return .selecting(.filter(rest, .and(tests)), Array(0..<width))
    }

    /// The rows that have, or do not have, a matching row in the sub-query.
    private func partners(_ plan: Plan, _ use: SubqueryUse, _ operands: [Expression], _ isAnti: Bool) throws(Failure)
        -> Plan
    {
        let width = plan.types.count
        let (core, outputs, conditions) = Self.peel(use.plan)
        let inner = core.outerColumns.isEmpty ? core : use.plan
        var join = Plan.Join(kind: isAnti ? .anti : .semi, location: use.location)
        var tests: [Expression] = []
        let right: Plan
        if core.outerColumns.isEmpty {
            // The remaining conditions involve both sides, so they belong to the join.
            right = .filtered(inner, conditions.filter(\.outerColumns.isEmpty))
            let correlations = try translated(use.correlations)
            func over(_ expression: Expression) -> Expression {
                expression.mappingColumns { $0 + width }.filling(.outer) { correlations[$0] }
            }
            tests = conditions.filter { !$0.outerColumns.isEmpty }.map(over)
            for (operand, output) in zip(operands, outputs) {
                tests.append(Unnested.equal(operand, over(output), isStrict: true))
            }
        } else {
            let placed = try unnest(plan, use.plan, use)
            right = placed.unnested.plan
            tests = placed.unnested.conditions(placed.correlations, shift: width)
            for (index, operand) in operands.enumerated() {
                tests.append(
                    Unnested.equal(operand, .column(width + index, type: operand.type), isStrict: true))
            }
            if let empty = placed.unnested.emptyRow {
                // An aggregate without groups has a row for every outer row.
                return partners(
                    plan, placed, empty, operands, isAnti, join.location)
            }
        }
        join.condition = Plan.conjunction(tests) ?? .literal(.boolean(true), type: .boolean)
        return .join(plan, right, join)
    }

    private func partners(
        _ plan: Plan, _ placed: Placed, _ empty: [Expression], _ operands: [Expression], _ isAnti: Bool,
        _ location: Int
    ) -> Plan {
        let whole = Unnesting(outer: plan, correlations: placed.correlations).materialised(placed.unnested, empty)
        let width = plan.types.count
        var tests = whole.conditions(placed.correlations, shift: width)
        for (index, operand) in operands.enumerated() {
            tests.append(Unnested.equal(operand, .column(width + index, type: operand.type), isStrict: true))
        }
        return .join(
            plan, whole.plan,
            Plan.Join(
                kind: isAnti ? .anti : .semi,
                condition: Plan.conjunction(tests) ?? .literal(.boolean(true), type: .boolean), location: location))
    }

    /// The plan below its top projections and conditions, with its columns and conditions expressed over it.
    private static func peel(_ plan: Plan) -> (core: Plan, outputs: [Expression], conditions: [Expression]) {
        switch plan {
        case .project(let input, let expressions):
            let (core, outputs, conditions) = peel(input)
            return (core, expressions.map { $0.substituting(outputs) }, conditions)
        case .filter(let input, let condition):
            let (core, outputs, conditions) = peel(input)
            return (core, outputs, conditions + condition.conjuncts.map { $0.substituting(outputs) })
        default: return (plan, plan.columns, [])
        }
    }

    // MARK: Values

    /// Adds the columns that a sub-query's value needs, and returns the value.
    private func value(_ plan: inout Plan, _ use: SubqueryUse) throws(Failure) -> Expression {
        switch use.kind {
        case .scalar: return try scalar(&plan, use)
        case .exists: return try exists(&plan, use)
        case .answer(_, let value):
            let arguments: [Expression] = try operands(&plan, use)
            let (first, count): (Int, Int) = (plan.types.count, arguments.count)
            plan = .project(plan, plan.columns + arguments)
            let keys: [Expression] = arguments.enumerated().map {
                Unnested.equal(
                    .column(first + $0, type: $1.type), .column(first + count + $0, type: $1.type), isStrict: true)
            }
            _ = attach(&plan, use.plan, keys, isAlways: false)
            return value.mappingColumns { first + $0 }
        case .member: return try member(&plan, use, try operands(&plan, use))
        case .compared(let symbol, _, let key):
            return try compared(&plan, use, symbol, try operands(&plan, use)[0], key)
        }
    }

    /// Joins a sub-query that has at most one row for each outer row. Returns where its columns begin.
    private func attach(_ plan: inout Plan, _ right: Plan, _ given: [Expression], isAlways: Bool) -> Int {
        let width = plan.types.count
        // A row that does not need the value does not wait for it.
        let conditions: [Expression] = given + (right.mayLackRows && !right.isAnswers ? guards : [])
        if isAlways, given.isEmpty {
            plan = .cross(plan, right, location: -1)
        } else {
            plan = .join(
                plan, right,
                Plan.Join(
                    kind: .left, condition: Plan.conjunction(conditions) ?? .literal(.boolean(true), type: .boolean)))
        }
        return width
    }

    /// Computes the value next to its outer row. So its errors belong to that row, and a CASE around it can prevent
    /// them.
    private func scalar(_ plan: inout Plan, _ use: SubqueryUse) throws(Failure) -> Expression {
        var (core, outputs) = Self.peelProjections(use.plan)
        // A volatile value, such as a random number, is computed once for all outer rows.
        if outputs[0].isVolatile, use.correlations.isEmpty {
            core = .shared(use.plan, isFence: true)
            outputs = core.columns
        }
        let value = outputs[0]
        let placed = try unnest(plan, core, use)
        let columns = value.columnsUsed.sorted()
        func over(_ values: [Expression]) -> Expression {
            outer(value, placed) { column in columns.firstIndex(of: column).map { values[$0] } }
        }
        if placed.unnested.emptyRow == nil, !core.isAtMostOneRow {
            return single(&plan, placed, columns, value.type) { over($0) }
        }
        var right = placed.unnested
        let (marker, width) = (right.plan.types.count, plan.types.count)
        let types = right.plan.types
        let isAlways = right.plan.isOneRow && right.carried.isEmpty
        let empty = right.emptyRow.map { row in columns.map { outer(row[$0], placed) { _ in nil } } }
        let isPlain = columns.count == 1 && value.columnIndex == columns[0]
        let needsMark = !isAlways && (empty?.contains { $0.literalValue != .null } ?? !isPlain)
        if needsMark {
            right.plan = .project(right.plan, right.plan.columns + [.literal(.boolean(true), type: .boolean)])
        }
        let shift = attach(
            &plan, right.plan, right.conditions(placed.correlations, shift: width), isAlways: right.plan.isOneRow)
        let isMissing = Expression.isNull(.column(shift + marker, type: .boolean))
        let found = columns.map { Expression.column(shift + $0, type: types[$0]) }
        guard needsMark else { return over(found) }
        guard let empty else {
            return .branches(
                [Expression.Branch(condition: isMissing, value: .literal(.null, type: value.type))],
                otherwise: over(found), type: value.type)
        }
        return over(
            zip(found, empty).map { found, empty in
                if empty.literalValue == .null { return found }
                return .branches(
                    [Expression.Branch(condition: isMissing, value: empty)], otherwise: found, type: found.type)
            })
    }

    /// The value of the only row. Whether there is a second one is checked where the value is used.
    private func single(
        _ plan: inout Plan, _ placed: Placed, _ columns: [Int], _ type: DataType, _ value: ([Expression]) -> Expression
    ) -> Expression {
        let groups = SingleRow.groups(
            placed.unnested.plan, by: placed.unnested.carried.map(\.column), values: columns)
        let keyed = Unnested(
            plan: groups.plan, width: 0,
            carried: placed.unnested.carried.enumerated().map {
                Unnested.Carried(outer: $1.outer, column: $0, isStrict: $1.isStrict)
            })
        let width = plan.types.count
        let shift = attach(
            &plan, keyed.plan, keyed.conditions(placed.correlations, shift: width), isAlways: keyed.plan.isOneRow)
        func moved(_ expression: Expression) -> Expression { expression.mappingColumns { $0 + shift } }
        let rows = moved(groups.rows)
        let null = Expression.literal(.null, type: type)
        return .branches(
            [
                Expression.Branch(condition: Self.compare("=", rows, Self.zero), value: null),
                Expression.Branch(
                    condition: SingleRow.check(rows, message: SingleRow.subquery),
                    value: value(groups.values.map(moved))),
            ], otherwise: null, type: type)
    }

    /// Translates an expression of a sub-query for the outer rows. Correlations get their outer expressions, and
    /// `place` translates other columns.
    private func outer(_ expression: Expression, _ placed: Placed, _ place: (Int) -> Expression?) -> Expression {
        expression.rewriting { part in
            if case .slot(.outer, let number, _) = part { return placed.correlations[number] }
            return part.columnIndex.flatMap(place)
        }
    }

    /// The plan below its top projections, with its columns expressed over it.
    private static func peelProjections(_ plan: Plan) -> (core: Plan, outputs: [Expression]) {
        guard case .project(let input, let expressions) = plan else { return (plan, plan.columns) }
        let (core, outputs) = peelProjections(input)
        return (core, expressions.map { ConstantFolding.foldAll($0.substituting(outputs)) })
    }

    private func exists(_ plan: inout Plan, _ use: SubqueryUse) throws(Failure) -> Expression {
        if use.plan.mayLackRows {
            let placed: Placed = try unnest(plan, use.plan, use)
            var keys: Unnested = whole(placed, over: plan)
            let values: [Expression] = [Self.yes] + keys.carried.map { keys.plan.columns[$0.column] }
            keys.plan = .aggregate(.project(keys.plan, values), groupBy: Array(values.indices), calls: [])
            for place in keys.carried.indices { keys.carried[place].column = place + 1 }
            let conditions: [Expression] = keys.conditions(placed.correlations, shift: plan.types.count)
            return .not(.isNull(.column(attach(&plan, keys.plan, conditions, isAlways: false), type: .boolean)))
        }
        let counts = try counted(&plan, use)
        return .coalesce(
            [Self.compare(">", counts.rows, Self.zero), .literal(.boolean(false), type: .boolean)], type: .boolean)
    }

    /// Adds counts for each outer row: how many rows belong to it, and how many of them have a first column that is not
    /// NULL. NULL means none. The counts may only be compared with zero and with each other.
    private func counted(_ plan: inout Plan, _ use: SubqueryUse, extremes: Bool = false) throws(Failure) -> (
        rows: Expression, values: Expression, shift: Int
    ) {
        let placed = try unnest(plan, use.plan, use)
        let unnested = whole(placed, over: plan)
        let types = unnested.plan.types
        let keys = unnested.carried.map(\.column)
        var calls = [AggregateCall(function: .count, argument: nil, type: .bigint)]
        if unnested.width > 0 {
            calls.append(AggregateCall(function: .count, argument: 0, type: .bigint))
            if extremes {
                calls.append(AggregateCall(function: .min, argument: 0, type: types[0]))
                calls.append(AggregateCall(function: .max, argument: 0, type: types[0]))
            }
        }
        let groups: Plan = .aggregate(unnested.plan, groupBy: keys, calls: calls)
        var shown: [Expression] = groups.columns
        if unnested.width > 0 {
            let (rows, values): (Expression, Expression) = (shown[keys.count], shown[keys.count + 1])
            let hasNull: Expression.Branch = Expression.Branch(
                condition: Self.compare(">", rows, values), value: Self.zero)
            shown[keys.count + 1] = .branches([hasNull], otherwise: Self.sign(rows), type: .bigint)
        }
        shown[keys.count] = Self.sign(shown[keys.count])
        let right: Plan = Self.steady(groups, shown)
        let grouped = Unnested(
            plan: right, width: 0,
            carried: unnested.carried.enumerated().map {
                Unnested.Carried(outer: $1.outer, column: $0, isStrict: $1.isStrict)
            })
        let width = plan.types.count
        let shift = attach(
            &plan, right, grouped.conditions(placed.correlations, shift: width), isAlways: right.isOneRow)
        let first = shift + keys.count
        return (.column(first, type: .bigint), .column(first + 1, type: .bigint), first)
    }

    /// Counts become 0 or 1 before they meet the outer rows, or all of these would change with each row that is
    /// counted.
    private static func steady(_ counts: Plan, _ shown: [Expression]) -> Plan {
        .project(counts, shown)
    }

    private static func sign(_ count: Expression) -> Expression {
        let one: Expression = .literal(.bigint(1), type: .bigint)
        return .branches(
            [Expression.Branch(condition: compare(">", count, zero), value: one)], otherwise: zero, type: .bigint)
    }

    private func member(_ plan: inout Plan, _ use: SubqueryUse, _ operands: [Expression]) throws(Failure) -> Expression
    {
        guard operands.count == 1 else {
            return try anyRow(&plan, use) { index, own, other in
                let type = use.operands[index].type.name
                return .call("=(\(type),\(type))", [own, other], type: .boolean)
            }
        }
        let placed = try unnest(plan, use.plan, use)
        let unnested = whole(placed, over: plan)
        // The distinct values for each set of outer values, with a column `true` that shows a match after the join.
        let columns = [0] + unnested.carried.map(\.column)
        let distinct = Plan.aggregate(
            .selecting(unnested.plan, columns), groupBy: Array(columns.indices), calls: [])
        let right = Plan.project(distinct, distinct.columns + [.literal(.boolean(true), type: .boolean)])
        let keyed = Unnested(
            plan: right, width: 1,
            carried: unnested.carried.enumerated().map {
                Unnested.Carried(outer: $1.outer, column: $0 + 1, isStrict: $1.isStrict)
            })
        let width = plan.types.count
        let equal = Unnested.equal(operands[0], .column(width, type: operands[0].type), isStrict: true)
        let shift = attach(
            &plan, right, keyed.conditions(placed.correlations, shift: width) + [equal], isAlways: false)
        let isFound = Expression.not(.isNull(.column(shift + columns.count, type: .boolean)))
        guard use.isNullable || isNullable(operands[0], in: plan) else { return isFound }
        if use.plan.mayLackRows {
            var own: SubqueryPlacement = self
            var nulls: SubqueryUse = use
            nulls.plan = .filter(use.plan, .isNull(use.plan.columns[0]))
            own.guards = guards + [.not(isFound)]
            let hasNull: Expression = try own.exists(&plan, nulls)
            own.guards = guards + [.attempt(.isNull(operands[0]))]
            return try .formula(
                "CASE WHEN a THEN true WHEN b OR c THEN NULL ELSE false END", isFound, hasNull,
                .and([.isNull(operands[0]), try own.exists(&plan, use)]))
        }
        let counts = try counted(&plan, use)
        return Self.threeValued(isFound, operands[0], counts.rows, counts.values)
    }

    private func compared(
        _ plan: inout Plan, _ use: SubqueryUse, _ symbol: String, _ operand: Expression, _ key: String
    ) throws(Failure) -> Expression {
        guard operand.type != .boolean, Self.ordering.contains(symbol),
            !use.plan.mayWait || !use.operands.slots(.subquery).isEmpty
        else {
            return try anyRow(&plan, use) { _, own, other in .call(key, [own, other], type: .boolean) }
        }
        let counts = try counted(&plan, use, extremes: true)
        let (least, greatest) = (
            Expression.column(counts.shift + 2, type: operand.type),
            Expression.column(counts.shift + 3, type: operand.type)
        )
        func test(_ bound: Expression) -> Expression { .call(key, [operand, bound], type: .boolean) }
        let found: Expression
        switch symbol {
        case "<", "<=": found = test(greatest)
        case ">", ">=": found = test(least)
        default: found = .or([test(least), test(greatest)])
        }
        return Self.threeValued(
            .coalesce([found, .literal(.boolean(false), type: .boolean)], type: .boolean), operand, counts.rows,
            counts.values)
    }

    private static let ordering: Set<String> = ["<", "<=", ">", ">=", "<>"]

    /// Whether the comparison of all operands is true for any row. Unknown if only a NULL prevents the answer.
    private func anyRow(
        _ plan: inout Plan, _ use: SubqueryUse, _ compare: (Int, Expression, Expression) -> Expression
    ) throws(Failure) -> Expression {
        guard use.operands.allSatisfy(\.subqueries.isEmpty) else {
            throw .unsupported("a sub-query compared with a sub-query in this place", at: use.location)
        }
        // The operands are read from inside, as the correlations are.
        let first = use.correlations.count
        let tests = use.operands.enumerated().map { index, operand in
            compare(index, .slot(.outer, first + index, type: operand.type), use.plan.columns[index])
        }
        var own: SubqueryPlacement = self
        func exists(_ conditions: [Expression], _ plan: inout Plan) throws(Failure) -> Expression {
            var inner = use
            inner.kind = .exists
            inner.correlations += use.operands
            inner.plan = .filtered(use.plan, conditions)
            return try own.exists(&plan, inner)
        }
        let isFound = try exists(tests, &plan)
        own.guards.append(.not(isFound))
        let isUnknown = try exists(tests.map { .or([$0, .isNull($0)]) }, &plan)
        let yes = Expression.literal(.boolean(true), type: .boolean)
        return .branches(
            [
                Expression.Branch(condition: isFound, value: yes),
                Expression.Branch(condition: isUnknown, value: .literal(.null, type: .boolean)),
            ], otherwise: .literal(.boolean(false), type: .boolean), type: .boolean)
    }

    // MARK: Expressions

    private static let yes = Expression.literal(.boolean(true), type: .boolean)
    private static let zero = Expression.literal(.bigint(0), type: .bigint)

    private static func compare(_ symbol: String, _ first: Expression, _ second: Expression) -> Expression {
        .call("\(symbol)(bigint,bigint)", [first, second], type: .boolean)
    }

    /// True if a row was found, false if there are no rows, unknown if a NULL might have matched, and otherwise false.
    private static func threeValued(
        _ isFound: Expression, _ operand: Expression, _ rows: Expression, _ values: Expression
    ) -> Expression {
        let (yes, no) = (
            Expression.literal(.boolean(true), type: .boolean), Expression.literal(.boolean(false), type: .boolean)
        )
        let isEmpty = compare("=", .coalesce([rows, zero], type: .bigint), zero)
        let isUnknown = Expression.or([.isNull(operand), compare(">", rows, values)])
        return .branches(
            [
                Expression.Branch(condition: isFound, value: yes), Expression.Branch(condition: isEmpty, value: no),
                Expression.Branch(condition: isUnknown, value: .literal(.null, type: .boolean)),
            ], otherwise: no, type: .boolean)
    }

    /// Whether an expression over the plan may be NULL, as far as the plan shows it.
    private func isNullable(_ expression: Expression, in plan: Plan) -> Bool {
        switch expression {
        case .column(let index, _): return plan.isNullable(index)
        case .literal(let datum, _): return datum.isNull
        case .call(let key, let operands, _) where key.hasPrefix("cast_"): return isNullable(operands[0], in: plan)
        default: return true
        }
    }
}

extension Plan {
    /// Whether a column may be NULL, as far as this is easy to see.
    func isNullable(_ column: Int) -> Bool {
        switch self {
        case .leaf(let leaf): leaf.isNullable[column]
        case .filter(let input, let condition):
            input.isNullable(column)
                && !condition.conjuncts.contains {
                    NullRejection.isNeverTrue($0, whereNull: [column])
                }
        case .project(let input, let expressions):
            switch expressions[column] {
            case .column(let index, _): input.isNullable(index)
            case .literal(let datum, _): datum.isNull
            default: true
            }
        case .shared(let input, _), .topN(let input, _, _, _, _), .rowNumber(let input, _, _, _):
            column < input.types.count && input.isNullable(column)
        case .cross(let left, let right, _):
            column < left.types.count ? left.isNullable(column) : right.isNullable(column - left.types.count)
        case .join(let left, let right, let join):
            switch join.kind {
            case .full: true
            case .left: column >= left.types.count || left.isNullable(column)
            case .inner:
                column < left.types.count ? left.isNullable(column) : right.isNullable(column - left.types.count)
            case .semi, .anti: left.isNullable(column)
            }
        case .aggregate(let input, let groupBy, let calls):
            column < groupBy.count
                ? input.isNullable(groupBy[column]) : calls[column - groupBy.count].function != .count
        case .unionAll(let inputs): inputs.contains { $0.isNullable(column) }
        case .values(let rows, _): rows.contains { $0[column].isNull }
        case .asOf(let left, _, _): column >= left.types.count || left.isNullable(column)
        case .repeated(let input): input.isNullable(column)
        case .analytic(let input, _): column >= input.types.count || input.isNullable(column)
        }
    }
}
