internal import Dataflow

// Users who come from other SQL dialects expect aggregates that PostgreSQL lacks: `arg_min` and `arg_max`, approximate
// counts and percentiles with a given error, and `IGNORE NULLS`. This file compiles such calls by rewriting them in
// terms of aggregates that the engine implements. For example, `arg_max(a, b)` becomes `first_value(a ORDER BY b DESC)`
// over the rows without NULLs.

extension ExpressionBinder {
    /// The names of `arg_min` and `arg_max`, and whether each is the latter.
    static let pickers: [String: Bool] = ["arg_min": false, "min_by": false, "arg_max": true, "max_by": true]

    /// In an aggregate, `IGNORE NULLS` is a filter.
    static func withoutNulls(_ call: CallSyntax, _ location: Int) throws(Failure) -> CallSyntax {
        guard call.ignoresNulls,
            call.over == nil || !["lag", "lead", "first_value", "last_value", "nth_value"].contains(call.name)
        else { return call }
        guard AggregateNames.isKnown(call.name) else {
            throw Failure(
                .syntaxError, "\(call.name) cannot IGNORE NULLS", at: location,
                hint: "Aggregates can, and with OVER also lag, lead, first_value, last_value and nth_value.")
        }
        return call.skippingNulls(in: call.arguments.prefix(1), location)
    }

    /// Binds `arg_min`, `arg_max` or an approximate aggregate with a given error. Returns nil for all other calls.
    func foreignAggregate(_ call: CallSyntax, _ location: Int) throws(Failure) -> Bound? {
        let count: Int = call.arguments.count + call.orderBy.count
        guard count == (call.name == "approx_percentile" ? 3 : 2), call.orderBy.isEmpty || call.isWithinGroup,
            Self.pickers[call.name] != nil || ["approx_percentile", "approx_count_distinct"].contains(call.name)
        else { return nil }
        guard call.over == nil else {
            throw .unsupported(
                "this \(call.name) with OVER", at: location,
                hint: "Use GROUP BY, or first_value with an ORDER BY in its window.")
        }
        guard let isMax: Bool = Self.pickers[call.name] else {
            return Bound(expression: try sketch(call, location), location: location)
        }
        var first: CallSyntax = call.skippingNulls(in: call.arguments[...], location)
        first.name = "first_value"
        first.orderBy = [SortSyntax(expression: first.arguments.removeLast(), descending: isMax, nullsFirst: nil)]
        return Bound(expression: try aggregate(first, location), location: location)
    }

    /// Binds an approximate count or percentile, whose last argument is the relative error.
    private func sketch(_ written: CallSyntax, _ location: Int) throws(Failure) -> Expression {
        var call: CallSyntax = written
        guard let last: ExpressionSyntax = call.arguments.popLast(),
            let given: Expression = try Coercion.coerce(try bind(last), to: .double),
            case .double(let error)? = ConstantFolding.settled(given).literalValue, (0.002...0.25).contains(error)
        else {
            throw Failure(
                .invalidParameterValue,
                "the last argument of \(call.name) is its relative error: a constant from 0.002 to 0.25",
                at: written.arguments.last?.location)
        }
        let counts: Bool = call.name == "approx_count_distinct"
        // The count is estimated from a sketch of n = 2^bits rows of cells, whose standard error is 0.7 / √n.
        let bits: Int32 = (0...20).first { Double(1 << $0) >= (counts ? 0.49 / (error * error) : 0.5 / error) } ?? 20
        func apply(_ name: String, _ value: Expression, _ type: DataType) -> Expression {
            .call("\(name)(\(value.type.name),integer)", [value, .literal(.integer(bits), type: .integer)], type: type)
        }
        call.name = counts ? "count" : "percentile_cont"
        if !counts, !exchange(&call.isWithinGroup, with: true) {
            call.orderBy = [SortSyntax(expression: call.arguments.removeFirst(), descending: false, nullsFirst: nil)]
        }
        let marks: [OuterFrame.Position] = outer?.marks ?? []
        let isNested: Bool = exchange(&isInAggregate, with: true)
        defer { isInAggregate = isNested }
        var use: AggregateUse = try aggregateUse(call, location)
        use.isDistinct = false
        use.function = counts ? .sketchCells : .percentileDisc
        if counts {
            use.arguments = [apply(SketchFunctions.cell, try Self.hashable(use.arguments[0]), .integer)]
        } else {
            guard use.arguments[0].type == .double else {
                throw .unsupported(
                    "an approximate percentile of times", at: location, hint: "Use extract(epoch FROM …).")
            }
            use.arguments = [apply(SketchFunctions.round, use.arguments[0], .double)]
            use.orderBy[0].expression = use.arguments[0]
        }
        let result: Expression = try aggregate(use, location, since: marks[...], isNested: isNested)
        return counts ? apply(SketchFunctions.count, result, .bigint) : result
    }

    private static func hashable(_ value: Expression) throws(Failure) -> Expression {
        switch value.type {
        case .smallint, .integer, .bigint: try .formula("a::bigint", value)
        case .numeric: try .formula("trim_scale(a)::text", value)
        default: try .formula("a::text", value)
        }
    }
}

extension CallSyntax {
    fileprivate func skippingNulls(in values: ArraySlice<ExpressionSyntax>, _ location: Int) -> CallSyntax {
        var call: CallSyntax = self
        let tests: [ExpressionSyntax] = values.map {
            ExpressionSyntax(
                kind: .not(.init(kind: .isNull($0, negated: false), location: location)), location: location)
        }
        call.filter = ExpressionSyntax(kind: .and([filter].compactMap(\.self) + tests), location: location)
        call.ignoresNulls = false
        return call
    }
}
