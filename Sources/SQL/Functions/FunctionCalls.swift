internal import Dataflow

/// Binds the calls of functions that users have written in SQL. It chooses among the overloads as PostgreSQL does, and
/// then has the chosen function's body inlined (see ``FunctionBody``).
extension ExpressionBinder {
    /// Whether a built-in function of this name is more than a scalar one. It then takes all calls without a schema.
    static func isSpecial(_ name: String, _ catalog: Catalog) -> Bool {
        AggregateNames.isKnown(name) || WindowNames.all.contains(name) || QueryBinder.windowNames.contains(name)
            || !TableFunctionRegistry.candidates(named: name).isEmpty || isClock(CallSyntax(name: name, arguments: []))
            || VolatileFunctions.named(name) != nil || catalog.system.functions[name] != nil
    }

    private static let builtInNames = Set<String>(FunctionRegistry.functionNames)

    /// Binds a call of a function in SQL. Returns nil if the call is of another function. A built-in function that
    /// takes the arguments comes first.
    func callInSQL(_ call: CallSyntax, _ location: Int) throws(Failure) -> Bound? {
        guard let queries, case let all:[Relation] = queries.functions(for: call), !all.isEmpty else { return nil }
        try checkPlain(call, location)
        if all.allSatisfy({
            $0.function?.returnsSet == true && $0.columns.count == 1 && $0.columns[0].type.element == nil
        }) {
            return try bind(Self.unnested(call, location))
        }
        // If a built-in function takes the call, the arguments are bound again.
        let operands: [Bound] =
            Self.builtInNames.contains(call.name)
            ? try Repeats.counting { () throws(Failure) in try bindAll(call.arguments) } : try bindAll(call.arguments)
        let builtIn: [ScalarFunction] = FunctionRegistry.candidates(named: call.name, for: operands.map(\.type))
        if case .found = Resolution.choose(builtIn, operands.map(\.type), isOperator: false),
            call.argumentNames.allSatisfy({ $0 == nil })
        {
            return nil
        }
        let (function, arguments): (Relation, [Expression?]) = try choose(among: all, call, operands, location)
        guard function.function?.returnsSet == false, function.columns.count == 1 else {
            throw .unsupported(
                "\(call.name), which returns rows, in a list of expressions", at: location,
                hint: "Move the function into FROM, as a LATERAL item.")
        }
        let value: Expression = try queries.calling(function, arguments, at: location) {
            body, arguments throws(Failure) in
            try queries.value(of: body, arguments, at: location, for: self)
        }
        return Bound(expression: value, location: location)
    }

    /// `unnest(ARRAY(SELECT * FROM call))`.
    private static func unnested(_ call: CallSyntax, _ location: Int) -> ExpressionSyntax {
        let select: SelectSyntax = SelectSyntax(
            isDistinct: false, items: [(ExpressionSyntax(kind: .star(qualifier: nil), location: location), nil)],
            from: [.function(TableFunctionSyntax(calls: [call], hasOrdinality: false), nil, location: location)],
            groupBy: [])
        let all: ExpressionSyntax = ExpressionSyntax(
            kind: .arrayOf(QuerySyntax(with: [], body: .select(select), orderBy: [])), location: location)
        return ExpressionSyntax(kind: .call(CallSyntax(name: "unnest", arguments: [all])), location: location)
    }

    /// Refuses what only aggregates and window functions may have.
    func checkPlain(_ call: CallSyntax, _ location: Int) throws(Failure) {
        if call.isVariadic { throw .unsupported("VARIADIC in \(call.name)()", at: location) }
        guard call.isStar || call.isDistinct || call.filter != nil || !call.orderBy.isEmpty || call.over != nil else {
            return
        }
        throw Failure(.wrongObjectType, "\(call.name) is not an aggregate function", at: location)
    }

    /// The function that PostgreSQL would choose, and an argument for each parameter. nil stands for its default.
    func choose(among all: [Relation], _ call: CallSyntax, _ operands: [Bound], _ location: Int) throws(Failure)
        -> (function: Relation, arguments: [Expression?])
    {
        let fitting: [(function: Relation, places: [Int], types: [DataType])] = all.compactMap { function in
            let parameters: [FunctionHead.Parameter] = function.function?.parameters ?? []
            let places: [Int] = operands.indices.compactMap { number in
                guard let name: String = call.argumentNames.dropFirst(number).first ?? nil else { return number }
                return parameters.firstIndex { $0.name == name }
            }
            guard Set(places).count == operands.count, places.allSatisfy(parameters.indices.contains),
                parameters.indices.allSatisfy({ places.contains($0) || parameters[$0].standard != nil })
            else { return nil }
            return (function, places, places.map { parameters[$0].type })
        }
        // Of functions with equal parameters in several schemas, the first hides the others.
        let shown: [Int] = fitting.indices.filter { place in
            !fitting[..<place].contains { $0.types == fitting[place].types }
        }
        let found = fitting[shown[try choose(shown.map { fitting[$0].types }, call, operands, location)]]
        guard
            fitting.count(where: { $0.types == found.types && $0.function.schemaName == found.function.schemaName })
                == 1
        else {
            throw ambiguous(call, operands, location)
        }
        var arguments: [Expression?] = (found.function.function?.parameters ?? []).map { _ in nil }
        for (place, value) in zip(found.places, try converted(operands, to: found.types)) { arguments[place] = value }
        queries?.note(found.function, calledAs: call)
        recorder?.note(.function(found.function.id), at: location)
        return (found.function, arguments)
    }

    /// The place of the signature that PostgreSQL would choose.
    func choose(_ signatures: [[DataType]], _ call: CallSyntax, _ operands: [Bound], _ location: Int) throws(Failure)
        -> Int
    {
        switch Resolution.choose(signatures.map(Self.standIn), operands.map(\.type), isOperator: false) {
        case .found(let found): return signatures.firstIndex(of: found.arguments) ?? 0
        case .ambiguous: throw ambiguous(call, operands, location)
        case .none: throw missing(call, operands, location, hint: nil)
        }
    }

    func converted(_ operands: [Bound], to types: [DataType]) throws(Failure) -> [Expression] {
        try arguments(operands, Self.standIn(types))
    }

    private static func standIn(_ types: [DataType]) -> ScalarFunction {
        ScalarFunction("", types, .text, "A signature.") { _, count, _, _ in Column(nulls: count, of: .text) }
    }

    private func ambiguous(_ call: CallSyntax, _ operands: [Bound], _ location: Int) -> Failure {
        Failure(
            .ambiguousFunction, "function \(callSignature(call.name, operands)) is not unique", at: location,
            hint: "Could not choose a best candidate function. You might need to add explicit type casts.")
    }
}

extension QueryBinder {
    static func name(of call: CallSyntax) -> NameSyntax {
        let parts: [String] = call.name.split(separator: ".").map(String.init)
        return NameSyntax(qualifier: parts.dropLast().last, name: parts.last ?? "", location: -1)
    }

    /// The functions in SQL that a call may mean. Inside an inlined view or function, these are the functions that the
    /// call meant when that view or function was created.
    func functions(for call: CallSyntax) -> [Relation] {
        let name: NameSyntax = Self.name(of: call)
        func bound(in relation: Relation) -> [Relation] {
            let ids: [RelationID] =
                relation.bindings?.filter { $0.key.hasPrefix(call.name + "(") }.map(\.value).sorted()
                ?? relation.dependencies.filter { $0.label.hasPrefix(call.name + "(") }
            return ids.compactMap { catalog[$0] }.filter { $0.function != nil }
        }
        var found: [Relation] = innermostView.map(bound) ?? catalog.functions(name)
        // A view that is rebuilt only because its inputs change calls the new versions of the functions that it called
        // before, whatever the search path is now.
        if innermostView == nil, catalog.keepsPlugins, let old: Relation = catalog.replaced.flatMap({ catalog[$0] }) {
            let successors: [Relation] = bound(in: old).compactMap(successor)
            if !successors.isEmpty, successors.count == bound(in: old).count { found = successors }
        }
        return found.isEmpty || ExpressionBinder.isSpecial(call.name, catalog) ? [] : found
    }

    /// Returns the current version of a relation that a release (a change of the pipeline) has replaced. Returns the
    /// relation itself if it was not replaced.
    func successor(of former: Relation) -> Relation? {
        guard former.inactive != nil else { return former }
        guard var name: NameSyntax = CreateHeader(former.statement)?.name else { return nil }
        name.qualifier = name.qualifier ?? former.function?.schema
        return catalog.relation(name.name, in: name.qualifier)
    }

    /// Returns the relation that a name in a function's body stands for while a release only rebuilds the function over
    /// changed inputs. The relation may have been renamed.
    func inputOfFollower(named name: NameSyntax) -> Relation? {
        guard catalog.keepsPlugins, let old: Relation = catalog.replaced.flatMap({ catalog[$0] }), old.function != nil
        else { return nil }
        return old.bindings?[name.text].flatMap { catalog[$0] }.flatMap(successor)
    }

    fileprivate func note(_ function: Relation, calledAs call: CallSyntax) {
        note(function.id, as: call.name + function.localName.drop { $0 != "(" })
    }

    /// The left side's rows, each with the rows that a function in SQL returns for it. nil if it is another function.
    func expandInSQL(
        _ left: Source, _ syntax: TableFunctionSyntax, _ alias: AliasSyntax?, _ location: Int, keepsEmpty: Bool
    )
        throws(Failure) -> Source?
    {
        guard let call: CallSyntax = syntax.calls.first(where: { !functions(for: $0).isEmpty }) else { return nil }
        let all: [Relation] = functions(for: call)
        guard syntax.calls.count == 1, syntax.definition.isEmpty else {
            throw .unsupported(
                "a function in SQL in ROWS FROM, or with a list of column definitions", at: location,
                hint: "Call it on its own. An alias can rename its columns.")
        }
        let givesRows: Bool = all.contains { $0.function?.returnsSet == true || $0.function?.returnsRow == true }
        guard givesRows || syntax.hasOrdinality else { return nil }
        return try lateral(left, keepsEmpty ? .left : .inner, .cross, at: location) { () throws(Failure) in
            let binder: ExpressionBinder = ExpressionBinder(scope: Scope(), clause: "functions in FROM", queries: self)
            try binder.checkPlain(call, location)
            let (function, given): (Relation, [Expression?]) = try binder.choose(
                among: all, call, try binder.bindAll(call.arguments), location)
            let isWhole: Bool = function.columns.count == 1 && !syntax.hasOrdinality
            var columns: [Scope.Column] = function.columns.map {
                Scope.Column(name: $0.name, type: $0.type, isNullable: true, label: TypeLabel($0))
            }
            if function.function?.returnsRow == false { columns[0].name = alias?.name ?? columns[0].name }
            if syntax.hasOrdinality {
                columns.append(Scope.Column(name: "ordinality", type: .bigint, isNullable: true))
            }
            var scope: Scope = try Self.scope(columns, alias, default: Self.name(of: call).name, at: location)
            scope.columns[0].isWhole = isWhole
            func rows(_ given: [Expression?]) throws(Failure) -> Source {
                let plan: Plan = try calling(function, given, at: location) { body, arguments throws(Failure) in
                    try self.rows(of: body, arguments, areNumbered: syntax.hasOrdinality)
                }
                return (plan, scope)
            }
            return binder.subqueries.isEmpty ? try rows(given) : try after(subqueriesOf: binder, given, location, rows)
        }
    }

    /// Computes arguments that have sub-queries in a row of their own, which the function then reads.
    private func after(
        subqueriesOf binder: ExpressionBinder, _ given: [Expression?], _ location: Int,
        _ rows: ([Expression?]) throws(Failure) -> Source
    ) throws(Failure) -> Source {
        let (plan, values): (Plan, [Expression]) = try SubqueryPlacement(uses: binder.subqueries) {
            value throws(Failure) in
            value
        }.place(.values([[]], types: []), given.map { $0 ?? .literal(.null, type: .text) })
        let scope: Scope = Scope(
            columns: values.enumerated().map { Scope.Column(name: "\($0)", type: $1.type, isNullable: true) })
        let both: Source = try lateral((.project(plan, values), scope), .inner, .cross, at: location) {
            () throws(Failure) in
            var arguments: [Expression?] = given
            for place in given.indices where given[place]?.isConstant == false {
                arguments[place] = try frames.last?.column(nil, "\(place)", location).expression
            }
            return try rows(arguments)
        }
        let own: [Int] = Array(values.count..<both.scope.columns.count)
        return (.selecting(both.plan, own), Scope(columns: own.map { both.scope.columns[$0] }))
    }
}
