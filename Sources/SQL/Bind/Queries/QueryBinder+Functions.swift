internal import Dataflow

// Binds functions in FROM, such as `unnest(t.tags)` and `generate_series(1, 10)`, into the operator that expands each
// row into the functions' rows. As in PostgreSQL, a function may use the columns of earlier elements of FROM, with or
// without LATERAL.

extension QueryBinder {
    /// A join whose right side is a function.
    func expand(
        _ left: Source, _ syntax: TableFunctionSyntax, _ alias: AliasSyntax?, _ location: Int,
        _ kind: FromSyntax.JoinKind, _ condition: FromSyntax.JoinCondition, seeing earlier: [Earlier] = []
    ) throws(Failure) -> Source {
        func rows(for left: Source, keepsEmpty: Bool) throws(Failure) -> Source {
            try seeing(earlier) { () throws(Failure) in
                try expand(left, syntax, alias, location, keepsEmpty: keepsEmpty)
            }
        }
        let before: Source = (.selecting(left.plan, Array(left.scope.columns.indices)), left.scope)
        switch (kind, condition) {
        case (.inner, .cross): return try rows(for: before, keepsEmpty: false)
        case (.inner, .on(let test)):
            let (plan, scope) = try rows(for: before, keepsEmpty: false)
            let binder = ExpressionBinder(scope: scope, clause: "JOIN conditions", queries: self)
            return (try filtered(plan, try binder.condition(test, "JOIN/ON"), binder), scope)
        case (.left, .on(let test)) where Self.isTrue(test):
            return try rows(for: before, keepsEmpty: true)
        default:
            return try lateral(before, kind, condition, at: location) { () throws(Failure) in
                try rows(for: (.values([[]], types: []), Scope()), keepsEmpty: false)
            }
        }
    }

    private static func isTrue(_ syntax: ExpressionSyntax) -> Bool {
        switch syntax.kind {
        case .boolean(let value): value
        case .cast(let operand, _): isTrue(operand)
        default: false
        }
    }

    /// `unnest` of several arrays becomes one call for each. They advance together.
    private static func unnested(_ calls: [CallSyntax]) -> [CallSyntax] {
        calls.flatMap { call in
            guard call.name == "unnest", call.arguments.count > 1 else { return [call] }
            return call.arguments.map { argument in
                var one = call
                one.arguments = [argument]
                return one
            }
        }
    }

    /// Whether a call returns one value. Unknown functions are reported elsewhere.
    private func isScalar(_ call: CallSyntax) -> Bool {
        TableFunctionRegistry.candidates(named: call.name).isEmpty
            && (ExpressionBinder.isClock(call) || ExpressionBinder.isSearch(call.name)
                || catalog.system.functions[call.name] != nil
                || FunctionRegistry.functionNames.contains(call.name) || !functions(for: call).isEmpty
                || !PluginRegistry.candidates(named: call.name, kind: .scalar).isEmpty)
            && PluginRegistry.candidates(named: call.name, kind: .table).isEmpty
    }

    /// The left side's rows, each with the value of a function that returns one value.
    private func value(
        _ left: Source, _ call: CallSyntax, _ alias: AliasSyntax?, _ location: Int, _ binder: ExpressionBinder
    ) throws(Failure) -> Source {
        let value = try binder.call(call, location).expression
        let own = left.scope.columns.indices.map { Expression.column($0, type: left.scope.columns[$0].type) }
        let (plan, values) = try SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in
            expression
        }.place(left.plan, own + [value])
        let name = alias?.name ?? call.plainName
        var right = try Self.scope(
            [Scope.Column(name: name, type: value.type, isNullable: true, label: binder.label(of: call))], alias,
            default: name, at: location)
        right.columns[0].isWhole = true
        return (.project(plan, values), try Self.combine(left.scope, right))
    }

    /// The left side's rows, each with the rows that the functions return for it.
    private func expand(
        _ left: Source, _ syntax: TableFunctionSyntax, _ alias: AliasSyntax?, _ location: Int, keepsEmpty: Bool
    ) throws(Failure) -> Source {
        if let own: Source = try expandInSQL(left, syntax, alias, location, keepsEmpty: keepsEmpty) { return own }
        try Self.checkDefinition(syntax, location)
        let binder = ExpressionBinder(scope: left.scope, clause: "functions in FROM", queries: self)
        var calls: [OperatorKind.Expand.Call] = []
        var columns: [Scope.Column] = []
        let named = Self.unnested(syntax.calls)
        if named.count == 1, !syntax.hasOrdinality, syntax.definition.isEmpty, isScalar(named[0]) {
            return try value(left, named[0], alias, location, binder)
        }
        for call in named {
            guard try binder.isPlugin(call, .table) || !TableFunctionRegistry.candidates(named: call.name).isEmpty
            else {
                if isScalar(call) {
                    throw .unsupported(
                        "function \(call.name), which returns one value, with others or WITH ORDINALITY in FROM",
                        at: location, hint: "Put it into a sub-query: (SELECT \(call.name)(…)).")
                }
                throw Failure(
                    .undefinedFunction, "function \(call.name) in FROM does not exist", at: location,
                    hint: Suggestion.hint(
                        for: call.name,
                        among: TableFunctionRegistry.names + Self.windowNames
                            + PluginRegistry.all.filter { $0.signature.kind == .processor }.map(\.signature.name)))
            }
            let (function, key, arguments) = try binder.tableFunction(call, location)
            calls.append(
                OperatorKind.Expand.Call(
                    key: key, arguments: arguments,
                    types: function.columns.map(\.type)))
            for column in function.columns {
                // If a function's only column has no name of its own, the function's alias names it, too.
                let isOnly = function.columns.count == 1 && column.name == function.name
                let name = isOnly ? (named.count == 1 ? alias?.name : nil) ?? call.plainName : column.name
                var label: TypeLabel = binder.label(of: call)
                let type: DataType = label.ownType == .vectorText ? VectorFunctions.type : column.type
                if label.ownType != nil { label = label.fitted(to: type) }
                columns.append(Scope.Column(name: name, type: type, isNullable: true, label: label))
            }
        }
        let (plan, arguments) = try SubqueryPlacement(uses: binder.subqueries) { (expression) throws(Failure) in
            expression
        }.place(left.plan, calls.flatMap(\.arguments))
        var rest = arguments[...]
        for index in calls.indices {
            let count = calls[index].arguments.count
            calls[index].arguments = Array(rest.prefix(count))
            rest = rest.dropFirst(count)
        }
        let first: Int = plan.types.count
        var fields: [RecordField] = []
        var isWhole = columns.count == 1 && !syntax.hasOrdinality
        if syntax.definition.isEmpty || Self.unnestsOneArray(syntax) {
            for (place, column) in zip(first..., columns) {
                if let ofRow: [RecordField] = try Self.fields(ofUnnested: column, at: place, syntax.definition) {
                    fields += ofRow
                    isWhole = false
                } else {
                    fields.append(RecordField(column: column, value: try Self.value(of: column, at: place)))
                }
            }
        } else {
            fields = try Self.fields(syntax.definition, record: first)
            isWhole = false
        }
        if syntax.hasOrdinality {
            let ordinality = Scope.Column(name: "ordinality", type: .bigint, isNullable: keepsEmpty)
            fields.append(RecordField(column: ordinality, value: .column(first + columns.count, type: .bigint)))
        }
        var right = try Self.scope(fields.map(\.column), alias, default: syntax.calls.first?.plainName, at: location)
        if isWhole { right.columns[0].isWhole = true }
        for index in right.columns.indices { right.columns[index].isOptional = keepsEmpty }
        if syntax.hasOrdinality { right.columns[right.columns.count - 1].isFirm = true }
        let expanded = Plan.analytic(
            plan,
            .expand(
                OperatorKind.Expand(functions: calls, keepsEmpty: keepsEmpty, hasOrdinality: syntax.hasOrdinality)))
        let scope = try Self.combine(left.scope, right)
        let own: [Expression] = Array(expanded.columns.prefix(left.scope.columns.count))
        let values: [Expression] = own + fields.map(\.value)
        let places: [Int] = values.compactMap(\.columnIndex)
        return (places.count == values.count ? .selecting(expanded, places) : .project(expanded, values), scope)
    }

    /// The value of a function's column. An array holds a vector as its text.
    private static func value(of column: Scope.Column, at place: Int) throws(Failure) -> Expression {
        guard column.label.ownType?.isVector == true else { return .column(place, type: column.type) }
        return try Bound(expression: .column(place, type: .text), location: -1, ownType: .vectorText).outOfArray
            .expression
    }
}
