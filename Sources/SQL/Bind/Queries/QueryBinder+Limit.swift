internal import Dataflow

// Compiles LIMIT, OFFSET and FETCH FIRST … WITH TIES. The plan depends on where they stand. At the top of a one-time
// (*ad-hoc*) query, constant counts are only noted, and applied when the answer is handed to the client. In a view or a
// sub-query, they become a top-n operator, which keeps the first rows by the order. Counts that are computed, as in
// `LIMIT (SELECT …)`, become a filter on row numbers.

extension QueryBinder {
    /// The value of LIMIT or OFFSET.
    private enum RowCount {
        /// nil if it is missing, NULL or ALL.
        case constant(Int?)
        /// Contains sub-queries or columns of outer queries.
        case computed(Expression)

        var expression: Expression {
            switch self {
            case .constant(let number):
                .literal(number.map { .bigint(Int64($0)) } ?? .null, type: .bigint)
            case .computed(let value): value
            }
        }
    }

    /// The rows that LIMIT and OFFSET leave. At the top of an ad-hoc query, they only affect the presentation.
    func limited(_ query: BoundQuery, _ syntax: QuerySyntax, isTop: Bool, keepsOrder: Bool) throws(Failure)
        -> BoundQuery
    {
        let binder = ExpressionBinder(scope: query.scope, clause: "LIMIT", queries: self)
        let isPresented = isTop && mode == .adHoc && readsAsClient
        let offsetValue: Expression? = try value(syntax.offset, "OFFSET", binder)
        let limitValue: Expression? = try value(syntax.limit, "LIMIT", binder)
        // Counts that only affect the presentation need no plan of their own.
        let arguments: Parameters? =
            isPresented && !keepsOrder && !syntax.hasTies && offsetValue?.isConstant != false
                && limitValue?.isConstant != false ? Parameters.current : nil
        let counts = (
            offset: try count(offsetValue, "OFFSET", at: syntax.offset?.location, arguments),
            limit: try count(limitValue, "LIMIT", at: syntax.limit?.location, arguments)
        )
        if syntax.hasTies, query.orderBy.isEmpty {
            throw Failure(.syntaxError, "WITH TIES cannot be specified without ORDER BY clause", at: nil)
        }
        guard case .constant(let limit) = counts.limit, case .constant(let skipped) = counts.offset else {
            var result = query
            result.plan = try numbered(
                query, limit: counts.limit.expression, offset: counts.offset.expression, binder.subqueries,
                hasTies: syntax.hasTies)
            return isPresented || keepsOrder ? result : Self.unordered(result)
        }
        let offset = skipped ?? 0
        if syntax.hasTies, limit == nil {
            throw Failure(.invalidRowCountInLimitClause, Self.nullTies, at: syntax.limit?.location)
        }
        let ties = syntax.hasTies ? limit : nil
        var result = query
        if keepsOrder {
            let ordered = BoundQuery(
                plan: query.plan,
                columns: query.plan.types.map { type in
                    BoundQuery.Column(name: "", type: type, isNullable: true, location: -1)
                }, orderBy: query.orderBy)
            result.plan = (ties.map { withTies(ordered, $0, offset) } ?? first(ordered, limit, offset)).plan
            return result
        }
        guard isPresented else { return ties.map { withTies(query, $0, offset) } ?? first(query, limit, offset) }
        if let ties { result.plan = Self.withTies(query, ties, offset) } else { result.limit = limit }
        result.offset = offset
        return result
    }

    private static let nullTies = "row count cannot be null in FETCH FIRST ... WITH TIES clause"

    /// A view or sub-query with ORDER BY. The plan records the order as a top-n without a limit, for operators that
    /// need it.
    private static func unordered(_ query: BoundQuery) -> BoundQuery {
        var result = query
        if !query.orderBy.isEmpty, !query.plan.isAtMostOneRow {
            result.plan = .topN(
                query.plan, partitionBy: [], orderBy: query.orderBy, limit: .max, emitsRowNumber: false)
        }
        result.orderBy = []
        result.plan = result.visiblePlan
        return result
    }

    /// The rows up to the limit, and all rows that are equal to the last one by the order.
    private static func withTies(_ query: BoundQuery, _ limit: Int, _ offset: Int) -> Plan {
        let (total, overflow) = limit.addingReportingOverflow(offset)
        let top = OperatorKind.TopN(
            partitionBy: [], orderBy: query.orderBy, limit: overflow ? .max : total, ranking: .rank,
            emitsRowNumber: false, inputIsAppendOnly: false)
        return limit == 0 ? none(of: query.plan) : .analytic(query.plan, .top(top))
    }

    private func withTies(_ query: BoundQuery, _ limit: Int, _ offset: Int) -> BoundQuery {
        var result = query
        result.plan = Self.withTies(query, limit, offset)
        return first(result, nil, offset)
    }

    private static func none(of plan: Plan) -> Plan { .filter(plan, .literal(.boolean(false), type: .boolean)) }

    private func first(_ query: BoundQuery, _ limit: Int?, _ offset: Int) -> BoundQuery {
        if limit == nil, offset == 0 { return Self.unordered(query) }
        var result = query
        result.orderBy = []
        let limit = limit ?? .max
        if limit == 0 {
            result.plan = Self.none(of: query.visiblePlan)
            return result
        }
        let (total, overflow) = limit.addingReportingOverflow(offset)
        var plan = Plan.topN(
            query.plan, partitionBy: [], orderBy: query.orderBy, limit: overflow ? .max : total,
            emitsRowNumber: offset > 0)
        if offset > 0 {
            let number = Expression.column(query.plan.types.count, type: .bigint)
            plan = .filter(plan, Self.compare(">", number, .literal(.bigint(Int64(offset)), type: .bigint)))
        }
        result.plan = .selecting(plan, Array(query.columns.indices))
        return result
    }

    // MARK: Computed counts

    /// The rows whose numbers are within counts from other rows. All rows are kept, because the counts may change.
    private func numbered(
        _ query: BoundQuery, limit: Expression, offset: Expression, _ uses: [SubqueryUse], hasTies: Bool
    ) throws(Failure) -> Plan {
        let width = query.plan.types.count
        let functions: [OverCall.Function] = hasTies ? [.rowNumber, .rank] : [.rowNumber]
        let calls = functions.map { OverCall(function: $0, arguments: [], frame: .standard, type: .bigint) }
        let ranked = Plan.analytic(
            query.plan, .over(OperatorKind.Over(partitionBy: [], orderBy: query.orderBy, calls: calls)))
        let (plan, counts) = try SubqueryPlacement(uses: uses) { (expression) throws(Failure) in expression }.place(
            ranked, [limit, offset])
        let skipped = Expression.coalesce(
            [
                Self.checked(counts[1], .invalidRowCountInResultOffsetClause, "OFFSET must not be negative"),
                .literal(.bigint(0), type: .bigint),
            ],
            type: .bigint)
        var most = Self.checked(counts[0], .invalidRowCountInLimitClause, "LIMIT must not be negative")
        if hasTies { most = Self.checked(most, .not(.isNull(counts[0])), .invalidRowCountInLimitClause, Self.nullTies) }
        let (number, rank) = (
            Expression.column(width, type: .bigint), Expression.column(hasTies ? width + 1 : width, type: .bigint)
        )
        let left = Expression.call("-(bigint,bigint)", [rank, skipped], type: .bigint)
        let tests = [
            Self.compare(">", number, skipped), Expression.or([.isNull(most), Self.compare("<=", left, most)]),
        ]
        return .selecting(.filtered(plan, tests), Array(0..<width))
    }

    private static func compare(_ symbol: String, _ first: Expression, _ second: Expression) -> Expression {
        .call("\(symbol)(bigint,bigint)", [first, second], type: .boolean)
    }

    /// A count that is an error if it is negative. NULL is allowed.
    private static func checked(_ count: Expression, _ code: SQLState, _ message: String) -> Expression {
        checked(count, compare(">=", count, .literal(.bigint(0), type: .bigint)), code, message)
    }

    private static func checked(_ value: Expression, _ test: Expression, _ code: SQLState, _ message: String)
        -> Expression
    {
        if value.literalValue != nil { return value }
        let texts = [code.text, message].map { Expression.literal(.text($0), type: .text) }
        let check = Expression.call(Expression.checkKey, [test] + texts, type: .boolean)
        return .branches(
            [Expression.Branch(condition: check, value: value)], otherwise: .literal(.null, type: value.type),
            type: value.type)
    }

    /// The expression after LIMIT or OFFSET.
    private func value(_ syntax: ExpressionSyntax?, _ clause: String, _ binder: ExpressionBinder) throws(Failure)
        -> Expression?
    {
        guard let syntax else { return nil }
        binder.clause = clause
        let known = binder.references.count
        let bound = try binder.bind(syntax)
        if binder.references.count > known {
            throw Failure(
                .invalidColumnReference, "argument of \(clause) must not contain variables",
                at: binder.references[known].location)
        }
        guard let value = try Coercion.coerce(bound, to: .bigint, .assignment) else {
            throw Failure(
                .datatypeMismatch, "argument of \(clause) must be type bigint, not type \(bound.typeName)",
                at: syntax.location)
        }
        return value
    }

    /// - Parameter arguments: the statement's parameters, if the count may stay a parameter in the plan.
    private func count(_ value: Expression?, _ clause: String, at location: Int?, _ arguments: Parameters?)
        throws(Failure) -> RowCount
    {
        guard let value else { return .constant(nil) }
        guard value.isConstant else { return .computed(value) }
        if arguments?.takesAsArgument(value, isOffset: clause == "OFFSET") == true { return .constant(1) }
        switch ConstantFolding.value(of: value) {
        case .success(.bigint(let number)):
            guard number >= 0 else {
                throw Failure(
                    clause == "LIMIT" ? .invalidRowCountInLimitClause : .invalidRowCountInResultOffsetClause,
                    "\(clause) must not be negative", at: location)
            }
            return .constant(Int(number))
        case .success: return .constant(nil)
        case .failure(let error): throw Failure(error.code, error.message, at: location)
        }
    }
}
