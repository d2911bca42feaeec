internal import Dataflow

// Inlines the functions that users write in SQL. The binder puts the function's body in the place of each call, as an
// expression, a sub-query or rows in FROM, so the dataflow never calls such a function at run time.

/// The body of a function that is written in SQL, with what the binder needs in order to inline it in place of a call.
struct FunctionBody {
    let syntax: FunctionSyntax
    let head: FunctionHead
    let columns: [ColumnSchema]

    init(_ syntax: FunctionSyntax, _ head: FunctionHead, _ columns: [ColumnSchema]) {
        (self.syntax, self.head, self.columns) = (syntax, head, columns)
    }

    /// The qualifier under which the parameters have the names `$1` and so on.
    static let numbered: String = "$"

    /// The names that the body can use. Each parameter is there twice: by its name, and by its number.
    fileprivate var scope: Scope {
        let named: [Scope.Column] = head.parameters.map {
            Scope.Column(table: head.name, name: $0.name ?? "", type: $0.type, isNullable: true)
        }
        return Scope(
            columns: named
                + named.enumerated().map {
                    Scope.Column(table: Self.numbered, name: "$\($0 + 1)", type: $1.type, isNullable: true)
                })
    }

    /// The expression, if the query has nothing else.
    fileprivate var item: ExpressionSyntax? {
        let query: QuerySyntax = syntax.body
        guard query.with.isEmpty, query.orderBy.isEmpty, query.limit == nil, query.offset == nil,
            case .select(let select) = query.body, select.items.count == 1, select.from.isEmpty,
            select.condition == nil,
            select.groupBy.isEmpty, select.groupingSets == nil, select.having == nil, select.windows.isEmpty
        else { return nil }
        return select.items[0].expression
    }

    fileprivate func mismatch(_ detail: String) -> Failure {
        let type: String = columns.count == 1 ? columns[0].type.name : "record"
        return Failure(
            .invalidFunctionDefinition, "return type mismatch in function declared to return \(type)", detail: detail)
    }

    fileprivate func converted(_ value: Bound, column: Int, _ context: Cast.Context = .assignment) throws(Failure)
        -> Expression
    {
        guard let result: Expression = try Coercion.coerce(value, to: columns[column].type, context) else {
            throw mismatch(
                "Final statement returns \(value.typeName) instead of \(columns[column].type.name) at column \(column + 1)."
            )
        }
        return result
    }

    /// Whether a STRICT function is called at all. nil if it always is.
    fileprivate func condition(_ arguments: [Expression]) -> Expression? {
        let tests: [Expression] = arguments.map { ConstantFolding.foldAll(.not(.isNull($0))) }
        return head.isStrict ? Plan.conjunction(tests.filter { $0.literalValue != .boolean(true) }) : nil
    }
}

/// Inlines functions in SQL. Their arguments are expressions of the query that calls them.
extension QueryBinder {
    /// The limit on the size of inlined calls. A call doubles an argument that its body names twice, so a few nested
    /// calls could fill the memory.
    private static let nodesMax: Int = 20_000

    /// Binds a new function's body, to find its errors and the relations that it reads.
    func check(_ body: FunctionBody) throws(Failure) {
        try withoutCall(of: body) { frame throws(Failure) in _ = try rows(of: body, inside: frame) }
    }

    /// Resolves the names in a function's query for the ``recorder``, whatever the function is declared to return.
    func resolveNames(ofFunction syntax: FunctionSyntax) throws(Failure) {
        try withoutCall(of: FunctionBody(syntax, syntax.head(in: Namespace.standard), [])) { frame throws(Failure) in
            _ = try inside(frame) { () throws(Failure) in try bind(syntax.body, isTop: false, keepsOrder: true) }
        }
    }

    /// Calls `bindQuery` with a frame in which the parameters stand for any arguments.
    private func withoutCall(of body: FunctionBody, _ bindQuery: (OuterFrame) throws(Failure) -> Void) throws(Failure) {
        isInFunction = true
        _ = try defaults(
            of: body, for: body.head.parameters.map { $0.standard == nil ? .literal(.null, type: $0.type) : nil })
        func bind(_ arguments: [Expression]) throws(Failure) {
            try bindQuery(OuterFrame(parameters(of: body, arguments)))
        }
        do throws(Failure) {
            try bind(body.head.parameters.enumerated().map { .column($0, type: $1.type) })
        } catch let first {
            // The body may need a constant, such as a window's size. Its calls must then give constants, too.
            let samples: [Expression] = body.head.parameters.map { parameter in
                let sample = Result { () throws(Failure) in try Coercion.parse("1", as: parameter.type, at: nil) }
                guard case .success(let value) = sample else { return .literal(.null, type: parameter.type) }
                return .literal(value, type: parameter.type)
            }
            do throws(Failure) { try bind(samples) } catch { throw first }
        }
    }

    /// Binds the body of a function, with its names as they were when it was created.
    func calling<Result>(
        _ function: Relation, _ given: [Expression?], at location: Int,
        _ bind: (FunctionBody, _ arguments: [Expression]) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        inlinedCalls += 1
        guard inlinedCalls <= Self.nodesMax else { throw Self.tooLarge(at: location) }
        let (before, wasInside): (Int, Bool) = (callPlace, exchange(&isInFunction, with: true))
        callPlace = (callPlace &* 31 &+ location &+ 1) &* 1_000_003
        defer { (callPlace, isInFunction) = (before, wasInside) }
        return try inlining(function, at: location) { () throws(Failure) in
            guard let head: FunctionHead = function.function else {
                preconditionFailure("\(function.name) is no function")
            }
            let body: FunctionBody = FunctionBody(
                try FunctionSyntax(stored: function.statement), head, function.columns)
            return try bind(body, try defaults(of: body, for: given))
        }
    }

    private static func tooLarge(at location: Int?) -> Failure {
        Failure(
            .statementTooComplex, "the statement is too large with its functions inlined", at: location,
            hint: "Compute a part of it in a sub-query or a view.")
    }

    private func defaults(of body: FunctionBody, for given: [Expression?]) throws(Failure) -> [Expression] {
        var arguments: [Expression] = []
        for (parameter, value) in zip(body.syntax.name.inputs, given) {
            guard value == nil, let standard: ExpressionSyntax = parameter.standard?.value else {
                arguments.append(value ?? .literal(.null, type: parameter.type))
                continue
            }
            let binder: ExpressionBinder = ExpressionBinder(
                scope: Scope(), clause: "DEFAULT expressions", queries: self)
            let bound: Bound = try binder.bind(standard)
            guard binder.subqueries.isEmpty else {
                throw Failure(.featureNotSupported, "cannot use subquery in DEFAULT expression", at: standard.location)
            }
            guard let own: Expression = try Coercion.coerce(bound, to: parameter.type, .assignment) else {
                throw Failure(
                    .datatypeMismatch,
                    "argument of DEFAULT must be type \(parameter.type.name), not type \(bound.typeName)",
                    at: standard.location)
            }
            arguments.append(own)
        }
        return arguments
    }

    /// A binder whose columns are the parameters.
    private func parameters(of body: FunctionBody, _ arguments: [Expression]) -> ExpressionBinder {
        let binder: ExpressionBinder = ExpressionBinder(scope: body.scope, clause: "SELECT", queries: self)
        binder.values = arguments + arguments
        return binder
    }

    /// The value of a scalar function: an expression where its body is one, else a sub-query for `caller` to add.
    func value(of body: FunctionBody, _ arguments: [Expression], at location: Int, for caller: ExpressionBinder)
        throws(Failure) -> Expression
    {
        let plain: Expression? = try expression(of: body, arguments)
        let value: Expression = if let plain { plain } else { try subquery(of: body, arguments, location, caller) }
        guard !value.exceeds(Self.nodesMax) else { throw Self.tooLarge(at: nil) }
        return value
    }

    private func expression(of body: FunctionBody, _ arguments: [Expression]) throws(Failure) -> Expression? {
        guard let item: ExpressionSyntax = body.item else { return nil }
        let binder: ExpressionBinder = parameters(of: body, arguments)
        (binder.allowsAggregates, binder.allowsWindows, binder.allowsSets) = (true, true, true)
        let bound: Bound = try binder.bind(item)
        guard binder.subqueries.isEmpty, binder.aggregates.isEmpty, binder.windows.isEmpty, binder.sets.isEmpty else {
            return nil
        }
        let value: Expression = try body.converted(bound, column: 0)
        guard let condition: Expression = body.condition(arguments) else { return value }
        return ConstantFolding.fold(
            .branches(
                [.init(condition: condition, value: value)], otherwise: .literal(.null, type: value.type),
                type: value.type))
    }

    private func subquery(of body: FunctionBody, _ arguments: [Expression], _ location: Int, _ caller: ExpressionBinder)
        throws(Failure) -> Expression
    {
        guard caller.readsOtherRows else {
            throw .unsupported("a function that has a query in \(caller.clause)", at: nil)
        }
        guard arguments.slots(.window).isEmpty, arguments.slots(.set).isEmpty else {
            throw .unsupported(
                "a window function or a set as the argument of a function that has a query", at: nil,
                hint: "Compute the argument in a sub-query.")
        }
        let frame: OuterFrame = OuterFrame(parameters(of: body, arguments))
        let plan: Plan = try rows(of: body, inside: frame)
        return caller.add(
            SubqueryUse(
                kind: .scalar, plan: plan, correlations: frame.correlations, type: body.columns[0].type,
                isNullable: true,
                location: location))
    }

    /// The rows of a function in FROM. The arguments may use the columns of outer queries, and so does the plan.
    func rows(of body: FunctionBody, _ arguments: [Expression], areNumbered: Bool) throws(Failure) -> Plan {
        let frame: OuterFrame = OuterFrame(parameters(of: body, arguments), passesOn: true)
        let plan: Plan = try rows(of: body, inside: frame, areNumbered: areNumbered)
        guard !body.head.returnsSet else { return plan }
        // Without a row, the result is a row of NULLs.
        return .join(
            .values([[]], types: []), plan,
            Plan.Join(kind: .left, condition: .literal(.boolean(true), type: .boolean), location: -1))
    }

    /// The query of a function that returns a set, bound as if the client had sent it.
    func presented(_ body: FunctionBody, _ arguments: [Expression]) throws(Failure) -> BoundQuery {
        var query: BoundQuery = try inside(OuterFrame(parameters(of: body, arguments), passesOn: true)) {
            () throws(Failure) in try bind(body.syntax.body, isTop: true)
        }
        let values: [Expression] = try results(of: body, in: query)
        // The order may need the values as they were before their conversion.
        let types: [DataType] = query.plan.types
        if values.map(\.type) != query.columns.map(\.type) {
            let sorted: [Expression] = query.orderBy.map { .column($0.column, type: types[$0.column]) }
            query.plan = .project(query.plan, values + sorted)
            for index in query.orderBy.indices { query.orderBy[index].column = values.count + index }
        }
        query.columns = body.columns.map {
            BoundQuery.Column(name: $0.name, type: $0.type, isNullable: true, location: -1, label: TypeLabel($0))
        }
        return query
    }

    /// The columns of a function's query, converted to the types that the function declares.
    private func results(of body: FunctionBody, in query: BoundQuery) throws(Failure) -> [Expression] {
        guard query.columns.count == body.columns.count else {
            throw body.mismatch(
                "Final statement returns too \(query.columns.count < body.columns.count ? "few" : "many") columns.")
        }
        var values: [Expression] = []
        for (place, column) in query.columns.enumerated() {
            let value: Bound = Bound(expression: .column(place, type: column.type), location: column.location)
            values.append(try body.converted(value, column: place, column.isOpen ? .explicit : .assignment))
        }
        return values
    }

    /// All rows of a function that returns a set, and the first of any other.
    private func rows(of body: FunctionBody, inside frame: OuterFrame, areNumbered: Bool = false) throws(Failure)
        -> Plan
    {
        let needsOrder: Bool = areNumbered || !body.head.returnsSet
        let query: BoundQuery = try inside(frame) { () throws(Failure) in
            try bind(body.syntax.body, isTop: false, keepsOrder: needsOrder)
        }
        var plan: Plan = query.plan
        var values: [Expression] = try results(of: body, in: query)
        if !body.head.returnsSet, !plan.isAtMostOneRow {
            plan = .topN(plan, partitionBy: [], orderBy: query.orderBy, limit: 1, emitsRowNumber: false)
        }
        if areNumbered {
            let number: OverCall = OverCall(function: .rowNumber, arguments: [], frame: .standard, type: .bigint)
            values.append(.column(plan.types.count, type: .bigint))
            plan = .analytic(plan, .over(OperatorKind.Over(partitionBy: [], orderBy: query.orderBy, calls: [number])))
        }
        var arguments: [Expression] = []
        for place in body.head.parameters.indices where body.head.isStrict {
            arguments.append(try frame.column(FunctionBody.numbered, "$\(place + 1)", -1).expression)
        }
        return .project(body.condition(arguments).map { .filter(plan, $0) } ?? plan, values)
    }
}
