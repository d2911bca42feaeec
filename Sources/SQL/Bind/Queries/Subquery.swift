internal import Dataflow

// Compiles the sub-queries inside expressions: scalar ones, EXISTS, IN, ANY, ALL and `ARRAY(SELECT …)`. A plan cannot
// run a query for each row, so each sub-query is only collected here, as a `SubqueryUse`, which `SubqueryPlacement`
// later turns into a join. An `OuterFrame` records the values that a sub-query reads from the query around it, which
// are called its *correlations*: `o.id` in `EXISTS (SELECT FROM items WHERE order_id = o.id)`.

/// A bound sub-query of an expression. A ``Slot`` stands for its value until ``SubqueryPlacement`` joins it to the
/// outer query.
struct SubqueryUse {
    enum Kind: Equatable {
        /// One value, or NULL if there is no row.
        case scalar
        case exists
        /// `x = ANY (…)`, also with several columns. The operands have the same types as the sub-query's columns.
        case member([Expression])
        /// `x < ANY (…)`: the symbol, the operand and the key of the comparison function.
        case compared(String, Expression, key: String)
        /// The call of a recorded function with these arguments. The plan has its answers. The value reads first the
        /// arguments, and then the answer.
        case answer([Expression], value: Expression)
    }

    var kind: Kind
    /// The sub-query's plan. Its slots of the kind `outer` stand for the values that it reads from the outer query.
    var plan: Plan
    /// The outer values that the sub-query reads, as expressions over the outer query's columns.
    var correlations: [Expression]
    var type: DataType
    /// Whether a column may be NULL.
    var isNullable: Bool
    var location: Int
    /// The name of its first column.
    var name = ""

    /// The values that are compared with the sub-query's rows, over the outer query's columns.
    var operands: [Expression] {
        get {
            switch kind {
            case .scalar, .exists: []
            case .member(let operands), .answer(let operands, _): operands
            case .compared(_, let operand, _): [operand]
            }
        }
        set {
            switch kind {
            case .scalar, .exists: break
            case .answer(_, let value): kind = .answer(newValue, value: value)
            case .member: kind = .member(newValue)
            case .compared(let symbol, _, let key): kind = .compared(symbol, newValue[0], key: key)
            }
        }
    }

    /// Everything that it reads of the outer query.
    var expressions: [Expression] { correlations + operands }

    /// The sub-query with everything that it reads rewritten.
    func rewriting<E>(_ rewrite: (Expression) throws(E) -> Expression) throws(E) -> SubqueryUse {
        var use = self
        for index in use.correlations.indices { use.correlations[index] = try rewrite(use.correlations[index]) }
        var operands = use.operands
        for index in operands.indices { operands[index] = try rewrite(operands[index]) }
        use.operands = operands
        return use
    }

    /// Whether both give the same value. They may be at different places.
    func isSame(as other: SubqueryUse) -> Bool {
        kind == other.kind && correlations == other.correlations && name == other.name && plan == other.plan
    }
}

/// The query around a sub-query. The sub-query looks up outer columns through it, and it records each such value as a
/// correlation.
final class OuterFrame {
    /// The binder of the outer query. A join in FROM swaps it, because only the join's lateral parts may see the
    /// elements before the join.
    var binder: ExpressionBinder
    private(set) var correlations: [Expression] = []

    /// Whether it gives the binder's values as they are, because they are made of the columns of a frame further out.
    private let passesOn: Bool

    init(_ binder: ExpressionBinder, passesOn: Bool = false) { (self.binder, self.passesOn) = (binder, passesOn) }

    /// What the outer slots inside this frame stand for, by their numbers. A frame that passes its values on knows only
    /// the types of these slots, so it has a column of that type for each.
    var outerValues: [Expression] {
        guard passesOn else { return correlations }
        var types: [Int: DataType] = [:]
        for value in binder.values ?? [] {
            _ = value.rewriting { part in
                if case .slot(.outer, let number, let type) = part { types[number] = type }
                return nil
            }
        }
        return (0..<(types.keys.max() ?? -1) + 1).map { .column($0, type: types[$0] ?? .boolean) }
    }

    /// A column of an outer query, as the sub-query sees it.
    func column(_ qualifier: String?, _ name: String, _ location: Int) throws(Failure) -> Bound {
        correlated(try binder.named(qualifier, name, location))
    }

    /// The only column of the function with this alias. nil if there is none.
    func whole(_ alias: String, _ location: Int) -> Bound? { binder.whole(alias, location).map(correlated) }

    func label(ofColumn name: String, in qualifier: String?) -> TypeLabel {
        binder.label(ofColumn: name, in: qualifier)
    }

    // MARK: aggregates

    /// How many correlations a frame has recorded, and how many column references its binder has.
    typealias Position = (correlations: Int, references: Int)

    /// The present positions of this frame and all outer ones, so that later entries can be taken back.
    var marks: [Position] { [(correlations.count, binder.references.count)] + (binder.outer?.marks ?? []) }

    /// Whether all that these expressions read of outer queries are a function's parameters. For an aggregate, those
    /// are constants.
    func hasOnlyParameters(in expressions: [Expression]) -> Bool {
        guard binder.values == nil else { return true }
        guard let outer: OuterFrame = binder.outer else { return false }
        let read: [Expression] = expressions.slots(.outer).compactMap { correlations.dropFirst($0).first }
        return !read.isEmpty && read.allSatisfy { $0.readsOnly(.outer) } && outer.hasOnlyParameters(in: read)
    }

    /// Hands an aggregate that reads only outer columns to the outer query that it belongs to. The sub-query then reads
    /// the result instead of the arguments, so the correlations noted since `marks` are taken back.
    func aggregate(_ use: ExpressionBinder.AggregateUse, _ location: Int, since marks: ArraySlice<Position>)
        throws(Failure)
        -> Expression
    {
        let own = use.rewriting { $0.filling(.outer) { correlations[$0] } }
        let result = try binder.aggregate(own, location, since: marks.dropFirst())
        if let mark = marks.first {
            correlations.removeSubrange(mark.correlations...)
            binder.forget(since: mark.references)
        }
        return correlated(Bound(expression: result, location: location)).expression
    }

    /// The columns of a table with this name in the outer queries.
    func table(_ name: String) -> TableColumns? { binder.table(name) }

    /// A plan of the query around, as the sub-query sees it: what it reads of outer queries gets this frame's numbers.
    func movedIn(_ plan: Plan) -> Plan {
        guard !plan.outerColumns.isEmpty else { return plan }
        return plan.with(inputs: plan.inputs.map(movedIn)).mappingExpressions { expression in
            expression.rewriting { part in
                guard case .slot(.outer, _, _) = part else { return nil }
                return correlated(Bound(expression: part, location: 0)).expression
            }
        }
    }

    private func correlated(_ found: Bound) -> Bound {
        // Only the argument of a function can be a constant.
        if passesOn || found.expression.isConstant { return found }
        let place = correlations.firstIndex(of: found.expression) ?? correlations.count
        if place == correlations.count { correlations.append(found.expression) }
        return Bound(expression: .slot(.outer, place, type: found.expression.type), location: found.location)
    }
}

extension ExpressionBinder {
    /// The columns of FROM that expressions read, including their sub-queries.
    func columnsRead(_ expressions: [Expression]) -> Set<Int> {
        let inner = expressions.slots(.subquery).flatMap { subqueries[$0].expressions }
        return expressions.reduce(into: inner.isEmpty ? [] : columnsRead(inner)) { $0.formUnion($1.columnsUsed) }
    }

    // MARK: binding

    /// Binds a query inside an expression. Its correlations refer to this binder's columns.
    private func nested(_ query: QuerySyntax, at location: Int) throws(Failure) -> (
        query: BoundQuery, frame: OuterFrame
    ) {
        guard let queries, readsOtherRows else { throw .unsupported("a sub-query in \(clause)", at: location) }
        let frame = OuterFrame(self)
        var bound = try queries.inside(frame) { () throws(Failure) in try queries.bind(query, isTop: false) }
        bound.plan = bound.plan.unsorted
        return (bound, frame)
    }

    /// One value of the only row. `column` is above 0 only if a row of `count` fields is compared.
    func scalarSubquery(_ query: QuerySyntax, _ location: Int, column: Int = 0, of count: Int = 1) throws(Failure)
        -> Expression
    {
        let (bound, frame) = try nested(query, at: location)
        guard bound.columns.count == count else {
            let few = bound.columns.count < count
            throw Failure(
                .syntaxError,
                count == 1
                    ? "subquery must return only one column" : "subquery has too \(few ? "few" : "many") columns",
                at: location)
        }
        let name = bound.columns[column].name
        subqueryNames[location] = name
        subqueryLabels[location] = bound.columns[column].label
        return add(
            SubqueryUse(
                kind: .scalar, plan: .selecting(bound.visiblePlan, [column]), correlations: frame.correlations,
                type: bound.columns[column].type, isNullable: true, location: location, name: name))
    }

    /// `ARRAY(SELECT …)`: the values of all rows in the query's order. Without rows, the array is empty.
    func arraySubquery(_ query: QuerySyntax, _ location: Int) throws(Failure) -> Expression {
        guard let queries, readsOtherRows else { throw .unsupported("a sub-query in \(clause)", at: location) }
        let frame = OuterFrame(self)
        let bound = try queries.inside(frame) { () throws(Failure) in
            try queries.bind(query, isTop: false, keepsOrder: true)
        }
        guard bound.columns.count == 1 else {
            throw Failure(.syntaxError, "subquery must return only one column", at: location)
        }
        subqueryLabels[location] = bound.columns[0].label.ofArray
        var values: [Expression] = bound.plan.columns
        let element: Expression = try Bound(
            expression: values[0], location: location, ownType: bound.columns[0].label.ownType
        ).asElement.expression
        let place: Int = values.place(of: element)
        let rows: Plan = place == 0 ? bound.plan : .project(bound.plan, values)
        let type = AggregateTypes.collection(.arrayAgg, of: element.type)
        let call = AggregateCall(
            function: .arrayAgg, argument: place, orderBy: bound.orderBy.isEmpty ? nil : bound.orderBy, type: type)
        let all = Expression.coalesce(
            [.column(0, type: type), .literal(.array([], type.element ?? type), type: type)], type: type)
        return add(
            SubqueryUse(
                kind: .scalar, plan: .project(.aggregate(rows, groupBy: [], calls: [call]), [all]),
                correlations: frame.correlations, type: type, isNullable: false, location: location))
    }

    func existsSubquery(_ query: QuerySyntax, _ location: Int) throws(Failure) -> Expression {
        let (bound, frame) = try nested(query, at: location)
        return add(
            SubqueryUse(
                kind: .exists, plan: bound.visiblePlan, correlations: frame.correlations, type: .boolean,
                isNullable: false, location: location))
    }

    private static let opposites = [
        "=": "<>", "<>": "=", "<": ">=", ">=": "<", ">": "<=", "<=": ">", "~~": "!~~", "!~~": "~~", "~~*": "!~~*",
        "!~~*": "~~*", "~": "!~", "!~": "~", "~*": "!~*", "!~*": "~*",
    ]

    /// `x op ANY (…)`. ALL means that no row fulfils the opposite.
    func quantifiedSubquery(
        _ operand: ExpressionSyntax, _ symbol: String, isAll: Bool, _ query: QuerySyntax, _ location: Int
    ) throws(Failure) -> Expression {
        let symbol = symbol == "!=" ? "<>" : symbol
        guard let opposite = Self.opposites[symbol] else {
            throw .unsupported("operator \(symbol) with ANY or ALL of a sub-query", at: location)
        }
        var operands: [Bound] = []
        if case .row(let items) = operand.kind { operands = try bindAll(items) } else { operands = [try bind(operand)] }
        let (bound, frame) = try nested(query, at: location)
        if bound.columns.count != operands.count {
            let few = bound.columns.count < operands.count
            throw Failure(.syntaxError, "subquery has too \(few ? "few" : "many") columns", at: location)
        }
        let used = isAll ? opposite : symbol
        if operands.count > 1, used != "=" {
            throw .unsupported("\(symbol) \(isAll ? "ALL" : "ANY") with a row value", at: location)
        }
        var (lefts, rights): ([Expression], [Expression]) = ([], [])
        var key = ""
        for (index, own) in operands.enumerated() {
            let column = bound.columns[index]
            let other = Bound(
                expression: .column(index, type: column.type), location: location, ownType: column.label.ownType)
            guard case .call(let name, let pair, _) = try operation(used, [own, other], location) else {
                throw Failure(.internalError, "a comparison is not a call", at: location)
            }
            key = name
            lefts.append(pair[0])
            rights.append(pair[1])
        }
        if !lefts.slots(.set).isEmpty {
            throw Failure(.datatypeMismatch, "row comparison operator must not return a set", at: location)
        }
        let plan = Plan.project(bound.visiblePlan, rights)
        let isNullable = rights.indices.contains { index in
            rights[index].columnIndex == nil || bound.columns[index].isNullable && plan.isNullable(index)
        }
        let use = SubqueryUse(
            kind: used == "=" ? .member(lefts) : .compared(used, lefts[0], key: key), plan: plan,
            correlations: frame.correlations, type: .boolean, isNullable: isNullable, location: location)
        let test = add(use)
        return isAll ? .not(test) : test
    }

    func add(_ use: SubqueryUse) -> Expression {
        let index = subqueries.firstIndex { $0.isSame(as: use) } ?? subqueries.count
        if index == subqueries.count { subqueries.append(use) }
        return .slot(.subquery, index, type: use.type)
    }
}

extension Expression {
    /// The numbers of the sub-queries that stand in the expression.
    var subqueries: [Int] { slots(.subquery).sorted() }
}

extension SubqueryUse {
    /// For `(SELECT count(*) …)` over rows that may wait or fail: the sub-query of these rows.
    var counted: SubqueryUse? {
        var rows: Plan = plan
        while case .project(let input, let values) = rows, values.map(\.columnIndex) == [0] { rows = input }
        guard kind == .scalar, plan.mayLackRows, case .aggregate(let input, [], let calls) = rows,
            calls == [AggregateCall(function: .count, argument: nil, type: .bigint)]
        else { return nil }
        var own: SubqueryUse = self
        own.kind = .exists
        own.plan = input
        return own
    }
}

extension [Expression] {
    /// Whether all that matters of a sub-query's count is if it is zero.
    func onlyCompareWithZero(_ number: Int) -> Bool {
        map { expression in
            expression.rewriting { part in
                guard case .call(let key, let operands, _) = part, operands.count == 2,
                    case .slot(.subquery, number, _) = operands[0], let limit: Datum = operands[1].literalValue,
                    ["= 0", "<> 0", "> 0", "<= 0", ">= 1", "< 1"].contains(
                        "\(key.functionName) \(TextFormat.string(limit))")
                else { return nil }
                return .literal(.null, type: .boolean)
            }
        }.allSatisfy { !$0.subqueries.contains(number) }
    }
}
