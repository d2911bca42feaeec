internal import Dataflow

/// Compiles SQL's `MATCH_RECOGNIZE`, which finds sequences of rows that match a pattern, such as three failed log-ins
/// followed by a success. The user names *pattern variables*, gives each a condition in DEFINE, and lists the output
/// values as *measures*. ``QueryBinder`` calls this class for such an element of FROM.
///
/// The plan is an ``OperatorKind/Process`` operator that searches the rows of each partition in order. That operator
/// outputs the values that the measures read from a match, and a projection over it computes the measures.
final class PatternBinder {
    private let syntax: PatternSyntax
    private let input: QueryBinder.Source
    private let queries: QueryBinder
    /// What is computed of each row before the search.
    private var arguments: [Expression] = []
    /// The values that a condition or the measures need from the match, such as `LAST(a.price)`. In a bound condition
    /// or measure, column number `n` stands for `reads[n]`.
    private var reads: [(read: RowPattern.Read, type: DataType)] = []
    /// The pattern variable whose condition is being bound. nil while the measures are bound.
    private var defined: Int?
    private var timeType: DataType = .timestamp

    /// The column number that stands for the time of the match in a measure.
    private static let timeColumn: Int = -1

    init(_ syntax: PatternSyntax, over input: QueryBinder.Source, _ queries: QueryBinder) {
        self.syntax = syntax
        self.input = input
        self.queries = queries
    }

    private func rowBinder() -> ExpressionBinder { queries.rowBinder(input.scope.columns, clause: "MATCH_RECOGNIZE") }

    func bind(as alias: AliasSyntax?) throws(Failure) -> QueryBinder.Source {
        let keys: [Bound] = try rowBinder().bindAll(syntax.partitionBy)
        for key in keys { try key.checkEquality() }
        let order: [ExpressionBinder.SortUse] = try rowBinder().sortUses(syntax.orderBy)
        var time: Expression = order[0].expression
        var ties: ArraySlice<ExpressionBinder.SortUse> = order.dropFirst()
        if time.type == .date { time = try .formula("a::timestamp", time) }
        if !ClockTypes.all.contains(time.type) || order[0].descending {
            guard queries.mode == .adHoc, syntax.within == nil else {
                throw Failure(
                    .datatypeMismatch,
                    "in a view or with WITHIN, ORDER BY of MATCH_RECOGNIZE must begin with an ascending time",
                    at: syntax.orderBy.first?.expression.location)
            }
            time = .literal(.timestamp(0), type: .timestamp)
            ties = order[...]
        }
        timeType = time.type
        var pattern: RowPattern = try compiled()
        let results: [(value: Bound, name: String)] = try results(keys: keys, order: order.map(\.expression))
        pattern.results = reads.map(\.read)
        var values: [Expression] = keys.map(\.expression) + [time]
        var process = OperatorKind.Process(
            key: "", partitionBy: Array(keys.indices), time: keys.count,
            arguments: arguments.map { values.place(of: $0) }, types: reads.map(\.type))
        process.tieBy = ties.map { $0.key { values.place(of: $0) } }
        process.pattern = pattern
        let matches: Plan = .analytic(.project(input.plan, values), .process(process))
        // The operator outputs the columns of `values` (first the keys, then the time), a row number, and then `reads`.
        let shown: [Expression] = results.map {
            $0.value.expression.mappingColumns { $0 == Self.timeColumn ? keys.count : values.count + 1 + $0 }
        }
        let columns: [Scope.Column] = (zip(keys, syntax.partitionBy).map { ($0, $1.columnName().name) } + results).map {
            value, name in
            Scope.Column(
                name: name, type: value.expression.type, isNullable: true, label: TypeLabel(modifier: value.ownType))
        }
        return (
            .project(matches, matches.columns.prefix(keys.count) + shown),
            try QueryBinder.scope(columns, alias, default: nil, at: syntax.location)
        )
    }

    /// Returns the compiled pattern, without its results.
    private func compiled() throws(Failure) -> RowPattern {
        guard !syntax.term.mayBeEmpty else {
            throw .unsupported(
                "a pattern that matches no row at all", at: syntax.location,
                hint: "Make the pattern require at least one row, for example with a+ instead of a*.")
        }
        var pattern = RowPattern()
        try syntax.term.compile(into: &pattern.steps, at: syntax.location)
        pattern.steps.append(.accept)
        pattern.skip = syntax.skip
        pattern.showsAllRows = syntax.showsAllRows
        if let within: ExpressionSyntax = syntax.within {
            pattern.within = Int64(try queries.length(within, "WITHIN", rowBinder()).span)
        }
        for variable in syntax.variables.indices {
            defined = variable
            let written: ExpressionSyntax =
                syntax.definitions[variable] ?? ExpressionSyntax(kind: .boolean(true), location: syntax.location)
            let test: Expression = try matchBinder().condition(written, "DEFINE")
            guard !test.isVolatile, !test.callsSystem else {
                throw .unsupported("a volatile or system function in DEFINE", at: written.location)
            }
            pattern.conditions.append(.init(reads: exchange(&reads, with: []).map(\.read), test: test))
        }
        defined = nil
        return pattern
    }

    /// Binds the output columns that follow the partition keys. These are the measures. ALL ROWS PER MATCH adds the
    /// input's columns: those of ORDER BY before the measures, and the others after the measures.
    private func results(keys: [Bound], order: [Expression]) throws(Failure) -> [(value: Bound, name: String)] {
        let measures: [(value: Bound, name: String)] = try syntax.measures.map { own throws(Failure) in
            (try matchBinder().bind(own.value), own.name)
        }
        guard syntax.showsAllRows else { return measures }
        func own(_ index: Int) -> (value: Bound, name: String) {
            let column: Scope.Column = input.scope.columns[index]
            let value = Bound(
                expression: .column(index, type: column.type), location: syntax.location, ownType: column.label.ownType)
            return (read(value, at: RowPattern.Position(variable: nil)), column.name)
        }
        let rest: [Int] = try input.scope.star(nil, at: syntax.location).filter {
            !keys.map(\.expression.columnIndex).contains($0)
        }
        queries.recorder?.note(implied: rest.map { input.scope.columns[$0] })
        let first: [Int] = order.compactMap(\.columnIndex).filter(rest.contains)
        return first.map(own) + measures + rest.filter { !first.contains($0) }.map(own)
    }

    // MARK: Values of a match

    private func matchBinder() -> ExpressionBinder {
        let binder: ExpressionBinder = queries.rowBinder([], clause: "MATCH_RECOGNIZE")
        binder.intercept = valueOfMatch
        return binder
    }

    private func column(for read: RowPattern.Read, _ type: DataType) -> Expression {
        if !reads.contains(where: { $0.read == read }) { reads.append((read, type)) }
        return .column(reads.firstIndex { $0.read == read } ?? 0, type: type)
    }

    private func read(_ value: Bound, at given: RowPattern.Position) -> Bound {
        var place: RowPattern.Position = given
        // The last row of the variable that is being defined is the row under test.
        if place.variable == defined, !place.isFirst, place.offset == 0 { place.variable = nil }
        func read(_ own: Expression) -> Expression {
            column(for: .value(column: arguments.place(of: own), place), own.type)
        }
        guard value.expression.mayFail else {
            return Bound(expression: read(value.expression), location: value.location, ownType: value.ownType)
        }
        // An expression that may fail is computed after the search, so that rows outside of a match cause no error.
        let type: DataType = value.expression.type
        let branch = Expression.Branch(
            condition: read(.literal(.boolean(true), type: .boolean)),
            value: replacingColumns(of: value.expression, by: read))
        return Bound(
            expression: .branches([branch], otherwise: .literal(.null, type: type), type: type),
            location: value.location,
            ownType: value.ownType)
    }

    private func replacingColumns(of value: Expression, by other: (Expression) -> Expression) -> Expression {
        let used: Set<Int> = value.columns
        return value.substituting(input.plan.columns.enumerated().map { used.contains($0) ? other($1) : $1 })
    }

    /// Returns an expression that equals the aggregate's `result`, but fails if the aggregate's `argument` fails for a
    /// row of the match, as `1 / x` does for zero.
    ///
    /// The search computes the argument for every row, and ignores errors, because a row outside of all matches must
    /// not cause one. So the aggregate skips a failing row. To raise the error after all, a second aggregate remembers
    /// the columns of one failing row of the match, and the returned expression evaluates the argument on them again.
    ///
    /// In each formula, `a`, `b` and `c` stand for the operands that follow the formula's text.
    private func failing(_ result: Expression, with argument: Expression, of variable: Int?) throws(Failure)
        -> Expression
    {
        let fails: Expression = .isNull(.attempt(.isNull(argument)))
        var columns: [Expression] = input.plan.columns
        let used: [Int] = argument.columns.sorted()
        // For a failing row, `row` is a text array of the columns that the argument uses. For other rows it is NULL.
        var row: Expression = try .formula("CASE WHEN a THEN '{}'::text[] END", fails)
        for index in used {
            row = try .formula("CASE WHEN a THEN b || (CASE WHEN a THEN c END)::text END", fails, row, columns[index])
        }
        // `min` picks one failing row of the match. Its columns are then cast back to their types.
        let call = AggregateCall(
            function: .min, argument: arguments.place(of: try .formula("a::text", row)), type: .text)
        let found: Expression = column(for: .aggregate(call, variable: variable), .text)
        for (place, index) in used.enumerated() {
            columns[index] = try .formula("(a::text[])[\(place + 1)]::\(columns[index].type.name)", found)
        }
        // Without a failing row, this gives `result`. Otherwise, evaluating `c` raises the argument's error.
        return try .formula(
            "CASE WHEN a IS NULL THEN b WHEN c IS NULL THEN b END", found, result, argument.substituting(columns))
    }

    private func valueOfMatch(_ written: ExpressionSyntax) throws(Failure) -> Bound? {
        if case .column = written.kind { return try navigate(written, RowPattern.Position(variable: nil)) }
        guard case .call(let call) = written.kind, call.over == nil else { return nil }
        let value: Expression
        switch (call.name, call.arguments.count) {
        case ("first", 1...2), ("last", 1...2), ("prev", 1...2):
            return try navigate(written, RowPattern.Position(variable: nil))
        case ("lag", 1...2):
            var same: CallSyntax = call
            same.name = "prev"
            return try valueOfMatch(ExpressionSyntax(kind: .call(same), location: written.location))
        case ("next", _), ("lead", _):
            throw .unsupported(
                "NEXT in MATCH_RECOGNIZE", at: written.location,
                hint: "Add a variable for the next row, and use PREV there.")
        case ("match_number", 0): value = column(for: .number, .bigint)
        case ("match_rowtime", 0) where defined == nil: value = .column(Self.timeColumn, type: timeType)
        case ("classifier", 0):
            let names: Expression = .literal(.array(syntax.variables.map(Datum.text), .text), type: .array(of: .text))
            value = try .formula("a[b::integer + 1]", names, column(for: .variable, .bigint))
        case _ where AggregateNames.isKnown(call.name): value = try aggregate(call, written.location)
        default: return nil
        }
        return Bound(expression: value, location: written.location)
    }

    /// Binds an expression that reads one row of the match, such as `a.x`, `FIRST(a.x, 1)` or `PREV(FIRST(a.x, 1), 2)`.
    /// Each recursion takes off one call. `outer` is the position that the enclosing calls have selected, and `allowed`
    /// lists the functions that may still be nested inside them.
    private func navigate(
        _ written: ExpressionSyntax, _ outer: RowPattern.Position, allowed: [String] = ["prev", "first", "last"]
    ) throws(Failure) -> Bound {
        var place: RowPattern.Position = outer
        guard case .call(let call) = written.kind, allowed.contains(call.name), (1...2).contains(call.arguments.count)
        else {
            let value: Bound = try ofOneVariable(&place.variable, written.location) { binder throws(Failure) in
                try binder.bind(written)
            }
            return read(value, at: place)
        }
        guard
            case .integer(let count) = call.arguments.dropFirst().first?.kind ?? .integer(call.name == "prev" ? 1 : 0),
            (0...1_000).contains(count)
        else {
            throw Failure(
                .invalidParameterValue, "the offset of \(call.name) must be a number from 0 to 1000",
                at: call.arguments[1].location)
        }
        if call.name == "prev" { place.back = Int(count) } else { place.offset = Int(count) }
        place.isFirst = call.name == "first"
        return try navigate(call.arguments[0], place, allowed: call.name == "prev" ? ["first", "last"] : [])
    }

    private func aggregate(_ call: CallSyntax, _ location: Int) throws(Failure) -> Expression {
        var variable: Int?
        let use: ExpressionBinder.AggregateUse = try ofOneVariable(&variable, location) { binder throws(Failure) in
            try binder.aggregateUse(call, location)
        }
        guard !use.isDistinct, use.filter == nil, use.orderBy.isEmpty, use.function.argumentsChecked < 2, use.key == nil
        else {
            throw .unsupported(
                "this form of \(call.name) in MATCH_RECOGNIZE", at: location, hint: "Collect the values with array_agg."
            )
        }
        var risky: [Expression] = []
        let own: AggregateCall = use.call { argument in
            guard argument.mayFail else { return arguments.place(of: argument) }
            risky.append(argument)
            return arguments.place(of: .attempt(argument))
        }
        var result: Expression = column(for: .aggregate(own, variable: variable), use.type)
        for argument in risky { result = try failing(result, with: argument, of: variable) }
        return ExpressionBinder.shown(result, use)
    }

    /// Calls `bind` with a binder for one input row, in which `a.x` means the input's column `x` if `a` is a pattern
    /// variable. Sets `variable` to the pattern variable that qualifies the columns, or to nil if none does.
    private func ofOneVariable<Value>(
        _ variable: inout Int?, _ location: Int, _ bind: (ExpressionBinder) throws(Failure) -> Value
    ) throws(Failure) -> Value {
        var named: Set<Int?> = []
        let binder: ExpressionBinder = rowBinder()
        binder.intercept = { [self] written throws(Failure) in
            switch written.kind {
            case .column(let qualifier, let name):
                let own: Int? = syntax.variables.firstIndex { $0 == qualifier }
                named.insert(own)
                return own == nil
                    ? nil
                    : try rowBinder().bind(
                        ExpressionSyntax(kind: .column(qualifier: nil, name: name), location: written.location))
            case .star(let qualifier?) where syntax.variables.contains(qualifier):
                named.insert(syntax.variables.firstIndex(of: qualifier))
                return Bound(expression: .literal(.boolean(true), type: .boolean), location: written.location)
            default: return nil
            }
        }
        let value: Value = try bind(binder)
        guard named.count < 2 else {
            throw Failure(
                .invalidColumnReference, "all columns in this call must be of one pattern variable", at: location)
        }
        variable = named.first ?? nil
        return value
    }
}
