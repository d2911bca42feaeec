internal import Dataflow

// A correlated sub-query reads values of the outer query's row, as `(SELECT max(price) FROM items WHERE order_id =
// o.id)` reads `o.id`. These values are its *correlations*. Operators cannot run a query again for each row. So this
// file *unnests* the sub-query: it rewrites it into one plan that computes the result for all outer values at once,
// here by grouping by `order_id`. That plan *carries* the outer values as extra columns, by which `SubqueryPlacement`
// or a LATERAL join then joins it to the outer rows.

/// A correlated plan without its correlations. It has the plan's own columns, and then a column for each outer value
/// that it reads. The latter shows for which outer value a row is valid.
struct Unnested {
    struct Carried {
        /// The correlation's number.
        var outer: Int
        var column: Int
        /// Whether rows match only if their column equals the outer value. Otherwise NULL is treated as an ordinary
        /// value.
        var isStrict: Bool
    }

    var plan: Plan
    /// How many columns the plan itself has. They come first.
    var width: Int
    var carried: [Carried]
    /// The row that an aggregate without groups has when there is no input, over the correlations.
    var emptyRow: [Expression]?

    func column(of outer: Int) -> Carried? { carried.first { $0.outer == outer } }

    /// The conditions that match a row of the plan with an outer row. The plan's columns begin at `shift`.
    func conditions(_ correlations: [Expression], shift: Int) -> [Expression] {
        let types = plan.types
        return carried.map { carry in
            Self.equal(
                correlations[carry.outer], .column(carry.column + shift, type: types[carry.column]),
                isStrict: carry.isStrict)
        }
    }

    static func equal(_ first: Expression, _ second: Expression, isStrict: Bool) -> Expression {
        let type = first.type.name
        return isStrict
            ? .call("=(\(type),\(type))", [first, second], type: .boolean)
            : .not(.call("is_distinct(\(type),\(type))", [first, second], type: .boolean))
    }
}

/// Removes correlations from plans, after Neumann and Kemper, "Unnesting Arbitrary Queries". If a plan reads outer
/// values, it is joined with the set of these values at the place where it reads them. The values are then carried up,
/// and operators above also group and partition by them. If a condition says that a column equals an outer value, the
/// column replaces it and no join is needed.
///
/// Values that are equal in SQL may print differently, such as 1.0 and 1.00, or a month and 30 days. If an outer value
/// is used in a computation, and not only compared, its text is carried, too, as another correlation. So each printed
/// form gets its own result.
struct Unnesting {
    /// The outer rows, with the values that the sub-query reads. ``identified(_:)`` gives these values.
    let outer: Plan
    let correlations: [Expression]

    /// The correlations, followed by the texts of those whose equal values may print differently.
    static func identified(_ correlations: [Expression]) -> [Expression] {
        correlations + correlations.compactMap(\.identity)
    }

    /// The correlation that tells equal values of another one apart.
    private func identity(of outer: Int) -> Int? {
        correlations[outer].identity.flatMap { text in correlations.firstIndex(of: text) }
    }

    func unnest(_ plan: Plan) throws(Failure) -> Unnested {
        try DeepStack.checkWanted()
        if !plan.isCorrelated { return Unnested(plan: plan, width: plan.types.count, carried: []) }
        switch plan {
        case .filter(let input, let condition): return try filter(input, condition)
        case .project(let input, let expressions): return try project(input, expressions)
        case .cross(let left, let right, let location):
            let (first, second) = (try whole(left), try whole(right))
            return product(first, second, [], at: location)
        case .join(let left, let right, let join): return try self.join(left, right, join)
        case .aggregate(let input, let groupBy, let calls): return aggregate(try whole(input), groupBy, calls)
        case .rowNumber(let input, let partitionBy, let orderBy, let location):
            return numbered(try whole(input), input.types.count, addsNumber: true) {
                .rowNumber($0, partitionBy: partitionBy + $1, orderBy: orderBy, location: location)
            }
        case .topN(let input, let partitionBy, let orderBy, let limit, let emitsRowNumber):
            return numbered(try whole(input), input.types.count, addsNumber: emitsRowNumber) {
                .topN(
                    $0, partitionBy: partitionBy + $1, orderBy: orderBy, limit: limit, emitsRowNumber: emitsRowNumber)
            }
        case .unionAll(let inputs): return try union(inputs)
        case .repeated(let input):
            let inner = try whole(input)
            let width = input.types.count
            // The count comes after the carried columns.
            let columns = Array(0..<width - 1) + inner.carried.map(\.column) + [width - 1]
            return Unnested(
                plan: .repeated(.selecting(inner.plan, columns)), width: width - 1,
                carried: inner.carried.enumerated().map {
                    Unnested.Carried(outer: $1.outer, column: width - 1 + $0, isStrict: $1.isStrict)
                })
        case .shared(let input, _): return try unnest(input)
        case .analytic(let input, let analytic): return try self.analytic(try whole(input), input.types.count, analytic)
        default: throw .unsupported("an outer column in this place of a sub-query", at: nil)
        }
    }

    /// The unnested plan, with a row even where an aggregate has no input.
    func whole(_ plan: Plan) throws(Failure) -> Unnested {
        let inner = try unnest(plan)
        guard let empty = inner.emptyRow else { return inner }
        return materialised(inner, empty)
    }

    /// The outer rows, each beside the rows that a plan makes of it alone. This needs no join and no state. nil if the
    /// plan reads relations or does more than to compute, filter and expand.
    func beside(_ plan: Plan) -> Plan? {
        let shift = outer.types.count
        func moved(_ expression: Expression) -> Expression {
            expression.mappingColumns { $0 + shift }.filling(.outer) { correlations[$0] }
        }
        switch plan {
        case .values(let rows, let types) where rows.count == 1:
            let values = zip(rows[0], types).map { Expression.literal($0, type: $1) }
            return values.isEmpty ? outer : .project(outer, outer.columns + values)
        case .filter(let input, let condition): return beside(input).map { .filter($0, moved(condition)) }
        case .project(let input, let expressions):
            return beside(input).map { .project($0, outer.columns + expressions.map(moved)) }
        case .analytic(let input, .expand(var expand)):
            for index in expand.functions.indices {
                expand.functions[index].arguments = expand.functions[index].arguments.map(moved)
            }
            return beside(input).map { .analytic($0, .expand(expand)) }
        case .shared(let input, _): return beside(input)
        default: return nil
        }
    }

    // MARK: Outer values

    /// The distinct values of some correlations.
    private func domain(_ outers: [Int]) -> Plan {
        .aggregate(.project(outer, outers.map { correlations[$0] }), groupBy: Array(outers.indices), calls: [])
    }

    /// The plan for each value of the correlations that it does not carry yet.
    private func bound(_ inner: Unnested, to outers: Set<Int>) -> Unnested {
        let missing = outers.filter { inner.column(of: $0) == nil }.sorted()
        guard !missing.isEmpty else { return inner }
        let types = inner.plan.types
        var result = inner
        // The carried columns show already which outer values belong to a row.
        let known = inner.carried.map(\.outer)
        let same = inner.carried.enumerated().map { place, carry -> Expression in
            let type = types[carry.column]
            return Unnested.equal(
                .column(carry.column, type: type), .column(types.count + place, type: type), isStrict: carry.isStrict)
        }
        result.plan = .filtered(.cross(inner.plan, domain(known + missing), location: -1), same)
        for (place, outer) in known.enumerated() where identity(of: outer).map(missing.contains) ?? false {
            // The carried column was only equal to the outer value, and might print differently. The join has brought
            // in the value itself, so that is carried from here on.
            result.carried[place] = Unnested.Carried(outer: outer, column: types.count + place, isStrict: false)
        }
        for (index, outer) in missing.enumerated() {
            result.carried.append(
                Unnested.Carried(outer: outer, column: types.count + known.count + index, isStrict: false))
        }
        return result
    }

    /// Removes rows that match no outer value because their column is NULL. This is needed before NULL is treated as an
    /// ordinary value.
    private func relaxed(_ inner: Unnested, _ outers: Set<Int>? = nil) -> Unnested {
        let types = inner.plan.types
        var result = inner
        var tests: [Expression] = []
        for (index, carry) in inner.carried.enumerated() where carry.isStrict && outers?.contains(carry.outer) ?? true {
            tests.append(.not(.isNull(.column(carry.column, type: types[carry.column]))))
            result.carried[index].isStrict = false
        }
        result.plan = .filtered(inner.plan, tests)
        return result
    }

    /// Replaces outer columns with the carried ones.
    private func resolve(_ expression: Expression, _ inner: Unnested) -> Expression {
        expression.filling(.outer) { outer in
            inner.column(of: outer).map { .column($0.column, type: correlations[outer].type) }
        }
    }

    /// The correlations that the expressions need.
    private func outers(_ expressions: [Expression]) -> Set<Int> {
        expressions.reduce(into: []) { needed, expression in
            needed.formUnion(expression.outerColumns)
            needed.formUnion(expression.outersComputed.compactMap(identity))
        }
    }

    /// The plan with the row for no input added where it is missing.
    func materialised(_ inner: Unnested, _ empty: [Expression]) -> Unnested {
        let outers = inner.carried.map(\.outer)
        let width = empty.count
        let isThere = inner.plan.types.count
        let marked = Plan.project(inner.plan, inner.plan.columns + [.literal(.boolean(true), type: .boolean)])
        let conditions = inner.carried.enumerated().map { place, carry in
            Unnested.equal(
                .column(place, type: correlations[carry.outer].type),
                .column(outers.count + carry.column, type: correlations[carry.outer].type), isStrict: carry.isStrict)
        }
        let joined = Plan.join(
            domain(outers), marked,
            Plan.Join(
                kind: .left, condition: Plan.conjunction(conditions) ?? .literal(.boolean(true), type: .boolean)))
        let carried = outers.enumerated().map { Unnested.Carried(outer: $1, column: width + $0, isStrict: false) }
        let isMissing = Expression.isNull(.column(outers.count + isThere, type: .boolean))
        let domainRow = Unnested(
            plan: joined, width: 0,
            carried: outers.enumerated().map { Unnested.Carried(outer: $1, column: $0, isStrict: false) })
        let types = inner.plan.types
        let values = empty.enumerated().map { index, value -> Expression in
            let found = Expression.column(outers.count + index, type: types[index])
            if value.literalValue == .null { return found }
            return .branches(
                [Expression.Branch(condition: isMissing, value: resolve(value, domainRow))], otherwise: found,
                type: types[index])
        }
        return Unnested(
            plan: .project(joined, values + outers.indices.map { .column($0, type: correlations[outers[$0]].type) }),
            width: width, carried: carried)
    }

    // MARK: Operators

    private func filter(_ input: Plan, _ condition: Expression) throws(Failure) -> Unnested {
        var inner = try unnest(input)
        var conjuncts = condition.conjuncts
        if let empty = inner.emptyRow {
            // The row for no input must exist if it may pass. Otherwise it would stand in for a row that fails the
            // condition.
            let test = ConstantFolding.foldAll(condition.substituting(empty))
            switch test.literalValue {
            case .boolean(false), .null: inner.emptyRow = nil
            default: inner = materialised(inner, empty)
            }
        }
        for outer in outers(conjuncts).sorted() where inner.column(of: outer) == nil {
            // In `column = outer`, the column replaces the outer value.
            guard let place = conjuncts.firstIndex(where: { Self.equality($0, outer) != nil }),
                let value = Self.equality(conjuncts[place], outer)
            else { continue }
            conjuncts.remove(at: place)
            let width = inner.plan.types.count
            if let column = value.columnIndex {
                inner.carried.append(Unnested.Carried(outer: outer, column: column, isStrict: true))
            } else {
                inner.plan = .project(inner.plan, inner.plan.columns + [value])
                inner.carried.append(Unnested.Carried(outer: outer, column: width, isStrict: true))
            }
        }
        let ready = bound(inner, to: outers(conjuncts))
        return Unnested(
            plan: .filtered(ready.plan, conjuncts.map { resolve($0, ready) }), width: ready.width,
            carried: ready.carried, emptyRow: ready.emptyRow)
    }

    /// The other side of `expression = outer value`.
    private static func equality(_ condition: Expression, _ outer: Int) -> Expression? {
        guard let (first, second, isNullSafe) = JoinSides.equality(condition), !isNullSafe else { return nil }
        let value = Expression.slot(.outer, outer, type: first.type)
        if first == value, second.outerColumns.isEmpty, !second.columnsUsed.isEmpty { return second }
        if second == value, first.outerColumns.isEmpty, !first.columnsUsed.isEmpty { return first }
        return nil
    }

    private func project(_ input: Plan, _ expressions: [Expression]) throws(Failure) -> Unnested {
        var inner = try unnest(input)
        let needed = outers(expressions)
        let empty = inner.emptyRow.map { row in
            expressions.map { ConstantFolding.foldAll($0.substituting(row)) }
        }
        inner = bound(inner, to: needed)
        let types = inner.plan.types
        let carried = inner.carried.enumerated().map { place, carry in
            Unnested.Carried(outer: carry.outer, column: expressions.count + place, isStrict: carry.isStrict)
        }
        return Unnested(
            plan: .project(
                inner.plan,
                expressions.map { resolve($0, inner) }
                    + inner.carried.map { .column($0.column, type: types[$0.column]) }),
            width: expressions.count, carried: carried, emptyRow: empty)
    }

    /// Pairs from two plans for the same outer values: the columns of both, and then everything that they carry.
    private func product(_ left: Unnested, _ right: Unnested, _ conditions: [Expression], at location: Int) -> Unnested
    {
        let (leftTypes, rightTypes) = (left.plan.types, right.plan.types)
        let shift = leftTypes.count
        var same = conditions
        var carried = left.carried
        for carry in right.carried {
            let moved = Unnested.Carried(outer: carry.outer, column: carry.column + shift, isStrict: carry.isStrict)
            guard let index = carried.firstIndex(where: { $0.outer == carry.outer }) else {
                carried.append(moved)
                continue
            }
            let type = rightTypes[carry.column]
            let isStrict = carried[index].isStrict || carry.isStrict
            same.append(
                Unnested.equal(
                    .column(carried[index].column, type: type), .column(moved.column, type: type), isStrict: isStrict))
            carried[index].isStrict = isStrict
            // The side that carries the value's text also has the value itself.
            if let text = identity(of: carry.outer), left.column(of: text) == nil, right.column(of: text) != nil {
                carried[index].column = moved.column
            }
        }
        return ordered(
            .filtered(.cross(left.plan, right.plan, location: location), same), carried,
            own: Array(0..<left.width) + (shift..<shift + right.width).map { $0 })
    }

    /// Puts the plan's own columns first, and the carried ones after them.
    private func ordered(_ plan: Plan, _ carried: [Unnested.Carried], own: [Int]) -> Unnested {
        Unnested(
            plan: .selecting(plan, own + carried.map(\.column)), width: own.count,
            carried: carried.enumerated().map { place, carry in
                Unnested.Carried(outer: carry.outer, column: own.count + place, isStrict: carry.isStrict)
            })
    }

    private func join(_ left: Plan, _ right: Plan, _ join: Plan.Join) throws(Failure) -> Unnested {
        var (first, second) = (try whole(left), try whole(right))
        let inner = Set(second.carried.map(\.outer))
        let needed = outers(join.condition?.conjuncts ?? [])
        // The side that is kept completely must know the outer values. In a full join, both must.
        first = bound(first, to: inner.union(needed))
        // A recorded function must not get rows that belong to no outer row.
        if right.isAnswers, !first.carried.isEmpty {
            let types: [DataType] = first.plan.types
            let same: [Expression] = first.carried.enumerated().map {
                Unnested.equal(
                    .column($1.column, type: types[$1.column]), .column(types.count + $0, type: types[$1.column]),
                    isStrict: $1.isStrict)
            }
            first.plan = .shared(
                .join(
                    first.plan, domain(first.carried.map(\.outer)),
                    Plan.Join(kind: .semi, condition: Plan.conjunction(same))), isFence: true)
        }
        if join.kind == .full {
            second = relaxed(bound(second, to: Set(first.carried.map(\.outer))))
            first = relaxed(first)
        }
        let (leftWidth, shift) = (left.types.count, first.plan.types.count)
        var conditions = (join.condition?.conjuncts ?? []).map { condition in
            resolve(condition.mappingColumns { $0 < leftWidth ? $0 : $0 - leftWidth + shift }, first)
        }
        let rightTypes = second.plan.types
        for carry in second.carried {
            guard let own = first.column(of: carry.outer) else { continue }
            let type = rightTypes[carry.column]
            conditions.append(
                Unnested.equal(
                    .column(own.column, type: type), .column(carry.column + shift, type: type),
                    isStrict: carry.isStrict || own.isStrict))
        }
        var kept = join
        kept.condition = Plan.conjunction(conditions)
        kept.leftKeys = join.leftKeys
        let joined = Plan.join(first.plan, second.plan, kept)
        let rightWidth = right.types.count
        let own = Array(0..<leftWidth) + (join.kind.isWide ? (shift..<shift + rightWidth).map { $0 } : [])
        guard join.kind == .full else { return ordered(joined, first.carried, own: own) }
        let values = first.carried.map { carry -> Expression in
            let type = correlations[carry.outer].type
            let other = second.column(of: carry.outer)?.column ?? 0
            return .coalesce([.column(carry.column, type: type), .column(other + shift, type: type)], type: type)
        }
        let types = joined.types
        return Unnested(
            plan: .project(joined, own.map { .column($0, type: types[$0]) } + values), width: own.count,
            carried: first.carried.enumerated().map { place, carry in
                Unnested.Carried(outer: carry.outer, column: own.count + place, isStrict: false)
            })
    }

    private func aggregate(_ inner: Unnested, _ groupBy: [Int], _ calls: [AggregateCall]) -> Unnested {
        let keys = groupBy + inner.carried.map(\.column)
        let plan = Plan.aggregate(inner.plan, groupBy: keys, calls: calls)
        let own = Array(groupBy.indices) + calls.indices.map { keys.count + $0 }
        let carried = inner.carried.enumerated().map { place, carry in
            Unnested.Carried(outer: carry.outer, column: groupBy.count + place, isStrict: carry.isStrict)
        }
        var result = ordered(plan, carried, own: own)
        if groupBy.isEmpty, !calls.isEmpty { result.emptyRow = calls.map(\.valueOfNothing) }
        return result
    }

    /// Unnests an analytic operator, which then also partitions by the carried columns. The functions' arguments can
    /// read these columns.
    private func analytic(_ whole: Unnested, _ width: Int, _ analytic: Analytic) throws(Failure) -> Unnested {
        var inner = whole
        var moved = analytic
        switch analytic {
        case .expand(var expand):
            inner = bound(inner, to: outers(expand.functions.flatMap(\.arguments)))
            for index in expand.functions.indices {
                expand.functions[index].arguments = expand.functions[index].arguments.map { resolve($0, inner) }
            }
            moved = .expand(expand)
        case .over(var over):
            over.partitionBy += inner.carried.map(\.column)
            moved = .over(over)
        case .session(var session):
            session.partitionBy += inner.carried.map(\.column)
            moved = .session(session)
        case .process(var process):
            process.partitionBy += inner.carried.map(\.column)
            moved = .process(process)
        case .top(var top):
            top.partitionBy += inner.carried.map(\.column)
            moved = .top(top)
        case .temporal, .recursion: throw .unsupported("an outer column in this place of a sub-query", at: nil)
        }
        let plan = Plan.analytic(inner.plan, moved)
        let added = (inner.plan.types.count..<plan.types.count).map { $0 }
        return ordered(plan, inner.carried, own: Array(0..<width) + added)
    }

    private func numbered(
        _ inner: Unnested, _ width: Int, addsNumber: Bool, _ make: (Plan, [Int]) -> Plan
    ) -> Unnested {
        let plan = make(inner.plan, inner.carried.map(\.column))
        let own = Array(0..<width) + (addsNumber ? [inner.plan.types.count] : [])
        return ordered(plan, inner.carried, own: own)
    }

    private func union(_ inputs: [Plan]) throws(Failure) -> Unnested {
        var parts: [Unnested] = []
        for input in inputs { parts.append(try whole(input)) }
        let all = parts.reduce(into: Set<Int>()) { $0.formUnion($1.carried.map(\.outer)) }.sorted()
        let width = inputs[0].types.count
        let isStrict = all.map { outer in parts.allSatisfy { $0.column(of: outer)?.isStrict == true } }
        let mixed = Set(zip(all, isStrict).filter { !$1 }.map(\.0))
        let same = parts.map { part -> Plan in
            let bound = relaxed(bound(part, to: Set(all)), mixed)
            return .selecting(bound.plan, Array(0..<width) + all.compactMap { bound.column(of: $0)?.column })
        }
        return Unnested(
            plan: .unionAll(same), width: width,
            carried: all.enumerated().map {
                Unnested.Carried(outer: $1, column: width + $0, isStrict: isStrict[$0])
            })
    }
}

extension AggregateCall {
    /// The value if there are no rows.
    var valueOfNothing: Expression {
        function == .count || function == .regrCount ? .literal(.bigint(0), type: .bigint) : .literal(.null, type: type)
    }
}

extension Expression {
    /// The value's text, if equal values may print differently, as 1.0 and 1.00. Otherwise nil.
    var identity: Expression? {
        // A cast would drop the blanks at the end.
        if type == .character, let concat = FunctionRegistry.candidates(named: "concat", for: [type]).first {
            return .call(concat.key, [self], type: .text)
        }
        guard type.hasSeveralEncodings, let cast = FunctionRegistry.cast(from: type, to: .text) else { return nil }
        return .call(cast.functionKey, [self], type: .text)
    }

    /// The correlations that it reads.
    var outerColumns: Set<Int> { slots(.outer) }

    /// The correlations that it computes with or returns, and does not only compare.
    var outersComputed: Set<Int> {
        let parts = children
        if parts.isEmpty { return outerColumns }
        return (isComparison ? parts.filter { !$0.children.isEmpty } : parts).reduce(into: []) {
            $0.formUnion($1.outersComputed)
        }
    }

    private var isComparison: Bool {
        switch self {
        case .isNull: true
        case .call(let key, _, _): Self.comparisons.contains(key.functionName)
        default: false
        }
    }
}

extension Plan {
    /// Whether it has ``outerColumns``. It stops at the first.
    fileprivate var isCorrelated: Bool { !expressions.slots(.outer).isEmpty || inputs.contains(where: \.isCorrelated) }

    /// The correlations that any part of the plan reads.
    var outerColumns: Set<Int> {
        inputs.reduce(into: expressions.slots(.outer)) { $0.formUnion($1.outerColumns) }
    }
}
