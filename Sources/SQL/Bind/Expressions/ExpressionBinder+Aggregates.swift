internal import Dataflow

// In `SELECT sum(price) + 1 … GROUP BY shop`, the sum is computed by a grouping operator, and only the `+ 1` by the
// expression. This file binds (type-checks and compiles) such calls of aggregate functions, with DISTINCT, FILTER,
// ORDER BY and WITHIN GROUP, and also `GROUPING(…)`. Each call is checked and typed as in PostgreSQL, and collected as
// an `AggregateUse`. In the expression, a placeholder (`Slot`) stands for the result until `QueryBinder` adds the
// grouping operator.

extension ExpressionBinder {
    /// An aggregate call over the rows of the FROM clause.
    struct AggregateUse: Hashable {
        var function: AggregateCall.Function
        var arguments: [Expression]
        var isDistinct = false
        var filter: Expression?
        /// The ORDER BY of an ordered aggregate. It is empty for other aggregates.
        var orderBy: [SortUse] = []
        var fractions: [Double?]?
        var type: DataType
        /// The type of the final result. For example, a sum of reals is computed as a double.
        var shownAs: DataType?
        /// Set for a type, such as an enum, whose values do not sort like their texts. The aggregate then takes and
        /// returns sort keys (*ranks*), which are converted back to values of this type.
        var ranked: TypeModifier?
        /// The function key, if the aggregate comes from a plug-in.
        var key: String?

        /// Every expression in the call.
        var expressions: [Expression] { arguments + [filter].compactMap { $0 } + orderBy.map(\.expression) }

        /// The same aggregate, but its arguments are evaluated only for rows that pass the filter. So other rows cause
        /// neither errors nor costs.
        var guarded: AggregateUse {
            guard let filter else { return self }
            var use = self
            func wrap(_ value: Expression) -> Expression {
                if value.children.isEmpty, value.subqueries.isEmpty { return value }
                return .branches(
                    [Expression.Branch(condition: filter, value: value)], otherwise: .literal(.null, type: value.type),
                    type: value.type)
            }
            use.arguments = arguments.map(wrap)
            for index in orderBy.indices { use.orderBy[index].expression = wrap(orderBy[index].expression) }
            return use
        }

        /// The call with every expression rewritten.
        func rewriting<E>(_ rewrite: (Expression) throws(E) -> Expression) throws(E) -> AggregateUse {
            var use = self
            for index in use.arguments.indices { use.arguments[index] = try rewrite(use.arguments[index]) }
            if let filter { use.filter = try rewrite(filter) }
            for index in use.orderBy.indices {
                use.orderBy[index].expression = try rewrite(use.orderBy[index].expression)
            }
            return use
        }

        /// The call with columns instead of expressions. `place` gives the column of each expression.
        func call(_ place: (Expression) -> Int) -> AggregateCall {
            let columns = arguments.map(place)
            var call: AggregateCall = AggregateCall(
                function: function, argument: columns.first,
                others: columns.count > 1 ? Array(columns.dropFirst()) : nil,
                isDistinct: isDistinct, filter: filter.map(place),
                orderBy: orderBy.isEmpty ? nil : orderBy.map { $0.key(place) }, fractions: fractions, type: type)
            call.key = key
            return call
        }
    }

    /// A bound key of an ORDER BY.
    struct SortUse: Hashable {
        var expression: Expression
        var descending: Bool
        var nullsFirst: Bool

        func key(_ place: (Expression) -> Int) -> SortKey {
            SortKey(column: place(expression), descending: descending, nullsFirst: nullsFirst)
        }
    }

    func sortUses(_ items: [SortSyntax]) throws(Failure) -> [SortUse] {
        var keys: [SortUse] = []
        for item in items {
            let key = try bind(item.expression).sortKey
            try Resolution.checkOrder(of: key.type, at: item.expression.location)
            keys.append(
                SortUse(
                    expression: key, descending: item.descending,
                    nullsFirst: item.nullsFirst ?? item.descending))
        }
        return keys
    }

    func aggregate(_ call: CallSyntax, _ location: Int) throws(Failure) -> Expression {
        let marks = outer?.marks ?? []
        let isNested = isInAggregate
        isInAggregate = true
        defer { isInAggregate = isNested }
        var use: AggregateUse = try aggregateUse(call, location)
        guard use.isDistinct, call.name == "json_agg" || call.name == "jsonb_agg",
            use.arguments.map(\.type) == [.timestamptz], TextStyle.current?.zone != nil
        else { return try aggregate(use, location, since: marks[...], isNested: isNested) }
        // The aggregate operator knows no time zone, and DISTINCT must compare times. So the times are collected in an
        // array, and become JSON afterwards.
        (use.function, use.type) = (.arrayAgg, .array(of: .timestamptz))
        let times: Expression = try aggregate(use, location, since: marks[...], isNested: isNested)
        let json: Expression = try apply("to_jsonb", [Bound(expression: times, location: location)], location)
        guard call.name == "json_agg", let cast: Cast = FunctionRegistry.cast(from: .jsonb, to: .json) else {
            return json
        }
        return .call(cast.functionKey, [json], type: .json)
    }

    /// Adds an aggregate to the query that it belongs to: the innermost one with a column in its arguments.
    func aggregate(
        _ use: AggregateUse, _ location: Int, since marks: ArraySlice<OuterFrame.Position>, isNested: Bool? = nil
    ) throws(Failure) -> Expression {
        if let outer, !outer.hasOnlyParameters(in: use.expressions), try isAround(use, location) {
            return try outer.aggregate(use, location, since: marks)
        }
        // The aggregates in a function's arguments are those of its caller.
        let inner = values != nil ? nil : use.expressions.slots(.aggregate).min().map { aggregatePlaces[$0] }
        if isNested ?? isInAggregate || inner != nil {
            throw Failure(.groupingError, "aggregate function calls cannot be nested", at: inner ?? location)
        }
        guard allowsAggregates else {
            throw Failure(.groupingError, "aggregate functions are not allowed in \(clause)", at: location)
        }
        if !use.expressions.slots(.window).isEmpty {
            throw Failure(.groupingError, "aggregate function calls cannot contain window function calls", at: location)
        }
        return Self.shown(add(use, at: location), use)
    }

    /// Whether an aggregate reads only columns of outer queries.
    private func isAround(_ use: AggregateUse, _ location: Int) throws(Failure) -> Bool {
        let used = use.expressions
        guard !used.allSatisfy({ $0.readsOnly() }), used.allSatisfy({ $0.readsOnly(.outer, .subquery) }) else {
            return false
        }
        let inner = used.slots(.subquery).flatMap { subqueries[$0].expressions }
        if inner.isEmpty { return used.allSatisfy { $0.readsOnly(.outer) } }
        if inner.allSatisfy({ $0.readsOnly(.outer) }) {
            throw .unsupported("an aggregate of the outer query's columns in a sub-query", at: location)
        }
        return false
    }

    static func shown(_ result: Expression, _ use: AggregateUse) -> Expression {
        if let own: TypeModifier = use.ranked { return own.value(ofRank: result) }
        guard let type = use.shownAs, let cast = FunctionRegistry.cast(from: use.type, to: type) else { return result }
        return .call(cast.functionKey, [result], type: type)
    }

    /// Binds a call as an aggregate, wherever it is.
    func aggregateUse(_ call: CallSyntax, _ location: Int) throws(Failure) -> AggregateUse {
        let filter = try call.filter.map { (syntax) throws(Failure) in
            let before = (clause, allowsAggregates)
            (clause, allowsAggregates) = ("FILTER", false)
            defer { (clause, allowsAggregates) = before }
            return try condition(syntax, "FILTER")
        }
        if try isPlugin(call, .aggregate) { return try pluginAggregate(call, filter: filter, location) }
        guard let function = AggregateNames.function(call.name) else {
            throw .unsupported(
                "aggregate function \(call.name)", at: location, hint: "Collect the values with array_agg.")
        }
        if call.isStar {
            guard function == .count, call.name == "count" else { throw missing(call, [], location) }
            return AggregateUse(function: .count, arguments: [], filter: filter, type: .bigint)
        }
        let isOrderedSet = function == .percentileCont || function == .percentileDisc || function == .mode
        if isOrderedSet != call.isWithinGroup {
            // A missing or needless WITHIN GROUP is reported only if the number of arguments is right.
            let count = call.arguments.count + call.orderBy.count
            let wanted =
                isOrderedSet
                ? (function == .mode ? 1 : 2)
                : AggregateNames.signatures(function).first?.arguments.count ?? AggregateNames.arity(function)
            guard count == wanted else {
                throw missing(call, try bindAll(call.arguments + call.orderBy.map(\.expression)), location)
            }
            throw Failure(
                .wrongObjectType,
                isOrderedSet
                    ? "WITHIN GROUP is required for ordered-set aggregate \(call.name)"
                    : "\(call.name) is not an ordered-set aggregate, so it cannot have WITHIN GROUP", at: location)
        }
        if isOrderedSet { return try orderedSet(function, call, filter, location) }
        var arguments = try bindAll(call.arguments).map { own throws(Failure) in try asJSON(own, for: call.name) }
        if function == .arrayAgg { arguments = try arguments.map { own throws(Failure) in try own.asElement } }
        for index in arguments.indices { arguments[index].location = call.arguments[index].location }
        if function == .count, arguments.isEmpty {
            throw Failure(
                .wrongObjectType, "\(call.name)(*) must be used to call a parameterless aggregate function",
                at: location)
        }
        if function == .min || function == .max {
            arguments = try arguments.map { argument throws(Failure) in try argument.forExtremes() }
        }
        let ranked: TypeModifier? =
            function == .min || function == .max ? try arguments.first?.rankedType(in: call.name) : nil
        if ranked != nil { arguments[0] = Bound(expression: try arguments[0].sortKey, location: location) }
        let (values, type) = try typed(function, call, arguments, location)
        var use = AggregateUse(function: function, arguments: values, filter: filter, type: type)
        use.ranked = ranked
        use.isDistinct = call.isDistinct && function != .min && function != .max || call.name == "approx_count_distinct"
        if use.isDistinct, values.count > 1, !function.isOrdered {
            throw .unsupported("DISTINCT in \(call.name)", at: location)
        }
        if use.isDistinct {
            for argument in arguments { try argument.checkEquality() }
        }
        // json_agg writes each row on its own line.
        if call.isOfRows, function == .jsonAgg { use.arguments.append(.literal(.boolean(true), type: .boolean)) }
        var order = try sortUses(call.orderBy)
        // DISTINCT also works for a column type of a source database whose sort order is unknown here.
        let hasOrder = { (value: Bound) -> Bool in
            value.upstreamType.map { $0.order != nil && function != .count } ?? true
        }
        if use.isDistinct, order.isEmpty, hasOrder(arguments[0]), try arguments[0].sortKey != arguments[0].expression {
            order = [SortUse(expression: try arguments[0].sortKey, descending: false, nullsFirst: false)]
        }
        let keys: [Expression] =
            try values
            + arguments.filter { use.isDistinct && $0.ownType != nil && hasOrder($0) }.map { own throws(Failure) in
                try own.sortKey
            }
        if use.isDistinct, let other = order.firstIndex(where: { !keys.contains($0.expression) }) {
            throw Failure(
                .invalidColumnReference,
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list",
                at: call.orderBy[other].expression.location)
        }
        if function.isOrdered { use.orderBy = order }
        if function == .boolAnd || function == .boolOr { use.isDistinct = false }
        if function == .sum, arguments[0].type == .real { use.shownAs = .real }
        return use.guarded
    }

    private func missing(_ call: CallSyntax, _ arguments: [Bound], _ location: Int) -> Failure {
        Failure(
            .undefinedFunction, "function \(callSignature(call.name, arguments)) does not exist", at: location,
            hint: "No function matches the given name and argument types. You might need to add explicit type casts.")
    }

    /// The arguments converted to the signature that PostgreSQL would choose, and the result type.
    private func typed(
        _ function: AggregateCall.Function, _ call: CallSyntax, _ arguments: [Bound], _ location: Int
    ) throws(Failure) -> (values: [Expression], type: DataType) {
        let signatures = AggregateNames.signatures(function)
        guard signatures.isEmpty else {
            let candidates = signatures.map { signature in
                ScalarFunction(call.name, signature.arguments, signature.result, "An aggregate's signature.") {
                    _, count, _, _ in .repeating(.null, type: signature.result, count: count)
                }
            }
            switch Resolution.choose(candidates, arguments.map(\.type), isOperator: false) {
            case .found(let found): return (try self.arguments(arguments, found), found.result)
            case .ambiguous:
                throw Failure(
                    .ambiguousFunction, "function \(callSignature(call.name, arguments)) is not unique", at: location,
                    hint: "Could not choose a best candidate function. You might need to add explicit type casts.")
            case .none: throw missing(call, arguments, location)
            }
        }
        guard arguments.count == AggregateNames.arity(function) else { throw missing(call, arguments, location) }
        let values = arguments.map(\.expression)
        switch function {
        case .count: return (values, .bigint)
        case .min, .max:
            guard AggregateTypes.hasExtremes(values[0].type) else { throw missing(call, arguments, location) }
            return (values, values[0].type)
        case .firstValue, .lastValue: return (values, values[0].type)
        case _ where function != .arrayAgg && !call.isDistinct && TextStyle.current?.zone != nil:
            // The aggregate operator knows no time zone, so times are converted to JSON before it gets them.
            let (type, last): (DataType, Bound) = (
                AggregateTypes.collection(function, of: values[0].type), arguments[values.count - 1]
            )
            guard ZonedFunctions.dependsOnZone("to_json", [last.expression.type], type) else { return (values, type) }
            return (values.dropLast() + [try apply("to_\(type.name)", [last], location)], type)
        default: return (values, AggregateTypes.collection(function, of: values[0].type))
        }
    }

    // MARK: GROUPING

    /// The most arguments of GROUPING. Their bits must fit into an integer.
    private static let groupingArgumentsMax = 31

    func grouping(_ operands: [ExpressionSyntax], _ location: Int) throws(Failure) -> Expression {
        guard allowsAggregates else {
            throw Failure(.groupingError, "grouping operations are not allowed in \(clause)", at: location)
        }
        if isInAggregate {
            throw Failure(
                .groupingError,
                clause == "FILTER"
                    ? "grouping operations are not allowed in FILTER" : "aggregate function calls cannot be nested",
                at: location)
        }
        guard operands.count <= Self.groupingArgumentsMax else {
            throw Failure(
                .tooManyArguments, "GROUPING must have fewer than \(Self.groupingArgumentsMax + 1) arguments",
                at: location)
        }
        var keys: [Expression] = []
        for operand in operands {
            keys.append(try value(operand))
            groupingArguments.append((keys[keys.count - 1], operand.location))
        }
        return .call(GroupingSets.functionKey, keys, type: .integer)
    }

    /// The error if an argument of GROUPING is not a grouping expression.
    func notGrouped(_ arguments: [Expression], _ keys: [Expression]) -> Failure {
        let place = groupingArguments.first { arguments.contains($0.expression) && !keys.contains($0.expression) }
        return Failure(
            .groupingError, "arguments to GROUPING must be grouping expressions of the associated query level",
            at: place?.location)
    }

    // MARK: WITHIN GROUP

    private func orderedSet(
        _ function: AggregateCall.Function, _ call: CallSyntax, _ filter: Expression?, _ location: Int
    ) throws(Failure) -> AggregateUse {
        guard call.orderBy.count == 1, call.arguments.count == (function == .mode ? 0 : 1) else {
            throw missing(call, try bindAll(call.arguments + call.orderBy.map(\.expression)), location)
        }
        let item = call.orderBy[0]
        var argument = try bind(item.expression)
        if function == .percentileCont {
            let type: DataType = argument.type == .interval || argument.type == .time ? .interval : .double
            guard let value = try Coercion.coerce(argument, to: type) else {
                throw missing(call, try bindAll(call.arguments) + [argument], location)
            }
            argument.expression = value
        }
        let value = try argument.sortKey
        try Resolution.checkOrder(of: value.type, at: item.expression.location)
        var use = AggregateUse(function: function, arguments: [value], filter: filter, type: value.type)
        use.ranked = try argument.rankedType(in: call.name)
        use.orderBy = [
            SortUse(
                expression: value, descending: item.descending, nullsFirst: item.nullsFirst ?? item.descending)
        ]
        if function != .mode {
            let (fractions, isArray) = try self.fractions(call.arguments[0])
            use.fractions = fractions
            if isArray {
                if AggregateTypes.isArray(value.type) || use.ranked != nil {
                    throw .unsupported(
                        "an array of percentiles of \(use.ranked == nil ? "arrays" : "an enum")", at: location)
                }
                use.type = .array(of: value.type)
            }
        }
        return use.guarded
    }

    /// The fractions of a percentile. They must be constants, because they apply to all rows of all groups.
    private func fractions(_ syntax: ExpressionSyntax) throws(Failure) -> (values: [Double?], isArray: Bool) {
        let bound = try bind(syntax)
        if let type = bound.type, AggregateTypes.isArray(type) { return (try arrayFractions(bound), true) }
        guard let value = try Coercion.coerce(bound, to: .double) else {
            throw Failure(
                .undefinedFunction, "function percentile with a fraction of type \(bound.typeName) does not exist",
                at: syntax.location)
        }
        return ([try fraction(try constant(value, at: syntax.location), at: syntax.location)], false)
    }

    private func constant(_ fraction: Expression, at location: Int) throws(Failure) -> Datum {
        guard fraction.isConstant else {
            throw .unsupported("a percentile's fraction that is not a constant", at: location)
        }
        switch ConstantFolding.value(of: fraction) {
        case .success(let datum): return datum
        case .failure(let error): throw Failure(error.code, error.message, at: location)
        }
    }

    func fraction(_ datum: Datum, at location: Int) throws(Failure) -> Double? {
        guard case .double(let fraction) = datum else { return nil }
        guard fraction >= 0, fraction <= 1 else {
            throw Failure(
                .numericValueOutOfRange, "percentile value \(TextFormat.string(datum)) is not between 0 and 1",
                at: location)
        }
        return fraction
    }

    private func arrayFractions(_ bound: Bound) throws(Failure) -> [Double?] {
        guard let value = try Coercion.coerce(bound, to: .array(of: .double)),
            case let array = try constant(value, at: bound.location), !array.hasShape,
            case .array(let elements, _, _) = array
        else {
            throw .unsupported(
                "an array of fractions that is not one constant list", at: bound.location,
                hint: "Write them as ARRAY[0.5, 0.9].")
        }
        var fractions: [Double?] = []
        for element in elements { fractions.append(try fraction(element, at: bound.location)) }
        return fractions
    }
}

/// The result types of aggregates that accept any type.
enum AggregateTypes {
    static func hasExtremes(_ type: DataType) -> Bool {
        switch type {
        case .boolean, .uuid, .json, .jsonb, .range: false
        default: true
        }
    }

    static func isArray(_ type: DataType) -> Bool { type.element != nil }

    /// The type of a collection of values. A collection of arrays has the type of these arrays.
    static func collection(_ function: AggregateCall.Function, of type: DataType) -> DataType {
        if function == .jsonAgg || function == .jsonObjectAgg { return .json }
        if function != .arrayAgg { return .jsonb }
        return isArray(type) ? type : .array(of: type)
    }
}
