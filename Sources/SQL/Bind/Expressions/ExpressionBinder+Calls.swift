internal import Dataflow

// In SQL, `name(…)` can mean many things: a user's function (from a plug-in or written in SQL), an aggregate, a window
// function, a function that returns rows, the clock, a cast or a built-in scalar function. This file is where
// `ExpressionBinder` finds out which kind a call is, and passes it to the code for that kind. Built-in scalar functions
// are resolved here: named arguments and defaults are put in order, the overload is chosen, and constant arguments that
// would fail for every row are refused.

extension ExpressionBinder {
    /// These functions read the clock. All of them give the same time within a statement.
    private static let clocks: Set<String> = [
        "now", "current_timestamp", "localtimestamp", "statement_timestamp", "transaction_timestamp", "current_date",
        "localtime", "current_time",
    ]
    static func isClock(_ call: CallSyntax) -> Bool { clocks.contains(call.name) && call.arguments.isEmpty }

    private static let otherClocks: Set<String> = [
        "clock_timestamp", "timeofday",
    ]

    func call(_ written: CallSyntax, _ location: Int) throws(Failure) -> Bound {
        let call = try withoutWholeRows(try Self.withoutNulls(Self.exact(written), location), location)
        if let own: Expression = try pluginCall(call, location) { return Bound(expression: own, location: location) }
        if let own: Expression = try recordedCall(call, location) { return Bound(expression: own, location: location) }
        if let own: Bound = try callInSQL(call, location) { return own }
        if let own: Bound = try foreignAggregate(call, location) { return own }
        if call.isVariadic {
            return Bound(expression: ConstantFolding.fold(try variadic(call, location)), location: location)
        }
        if call.over != nil { return Bound(expression: try window(call, location), location: location) }
        if AggregateNames.isKnown(call.name) {
            return Bound(expression: try aggregate(call, location), location: location)
        }
        if WindowNames.all.contains(call.name) {
            if call.isWithinGroup {
                throw .unsupported(
                    "\(call.name)(…) WITHIN GROUP", at: location,
                    hint: "Count the rows before the value: count(*) FILTER (WHERE x < 10).")
            }
            throw Failure(.wrongObjectType, "window function \(call.name) requires an OVER clause", at: location)
        }
        if !TableFunctionRegistry.candidates(named: call.name).isEmpty, !call.name.hasPrefix("hop_") {
            return Bound(expression: try set(call, location), location: location)
        }
        if Self.isClock(call) {
            if call.name == SystemSignature.statementTime, let queries, queries.mode == .adHoc,
                !queries.catalog.system.functions.isEmpty
            {
                queries.readsSystem = true
                return Bound(expression: .system(call.name, [], type: .timestamptz), location: location)
            }
            return Bound(expression: try clock(call.name, location), location: location)
        }
        if call.name == "pg_typeof", call.arguments.count == 1 {
            let operand = try bind(call.arguments[0])
            let alias: PostgresType? = label(of: call.arguments[0]).fitted(to: operand.expression.type).alias
            let name: String? = alias.flatMap {
                $0.type == operand.type ? PostgresType.ofCatalogue($0.name)?.title : nil
            }
            return Bound(expression: .literal(.text(name ?? operand.typeName), type: .text), location: location)
        }
        if let drawn: Bound = try volatileCall(call, location) { return drawn }
        if call.name == "setseed" || call.name == "nextval" && queries == nil {
            throw .unsupported(
                "function \(call.name)()", at: location,
                hint: call.name == "nextval"
                    ? "Give the column the type serial or bigserial."
                    : "A view must give the same rows each time it is computed. Put the random value into the records, for example with a column's DEFAULT."
            )
        }
        if Self.otherClocks.contains(call.name) {
            throw .unsupported(
                "function \(call.name)()", at: location, hint: "now() is the time that the query or view has reached.")
        }
        if call.isStar {
            throw Failure(
                .undefinedFunction, "function \(call.name)() does not exist", at: location,
                hint: "\(call.name)(*) is not an aggregate, so write its arguments out.")
        }
        if call.isDistinct || call.filter != nil || call.isWithinGroup || !call.orderBy.isEmpty {
            let what =
                call.isDistinct
                ? "DISTINCT specified"
                : call.isWithinGroup
                    ? "WITHIN GROUP specified"
                    : call.filter == nil ? "ORDER BY specified" : "FILTER specified"
            throw Failure(.wrongObjectType, "\(what), but \(call.name) is not an aggregate function", at: location)
        }
        if let own: Bound = try systemCall(call, location) { return own }
        return Bound(expression: ConstantFolding.fold(try function(call, location)), location: location)
    }

    /// Turns `approx_percentile(x, 0.9)` into the exact percentile, also with WITHIN GROUP.
    private static func exact(_ written: CallSyntax) -> CallSyntax {
        guard written.name == "approx_percentile", written.over == nil,
            written.arguments.count + written.orderBy.count != 3
        else { return written }
        var call = written
        call.name = "percentile_disc"
        if !call.isWithinGroup, call.arguments.count == 2 {
            call.orderBy = [SortSyntax(expression: call.arguments.removeFirst(), descending: false, nullsFirst: nil)]
            (call.argumentNames, call.isWithinGroup) = ([], true)
        }
        return call
    }

    /// The clock's time in the form that this function gives.
    private func clock(_ name: String, _ location: Int) throws(Failure) -> Expression {
        let type: DataType =
            switch name {
            case "localtimestamp": .timestamp
            case "current_date": .date
            // There is no time with time zone. This gives the time of day in the session's zone.
            case "localtime", "current_time": .time
            default: .timestamptz
            }
        let now: Expression = queries?.mode == .adHoc && queries?.guarded.isEmpty == false ? .nowInPolicy : .now
        guard let value = try Coercion.coerce(Bound(expression: now, location: location), to: type, .explicit) else {
            throw .unsupported(name, at: location, hint: "now() and current_timestamp are the clock.")
        }
        return value
    }

    /// Type names that can be called like a function to cast their argument. As in PostgreSQL, this works only if no
    /// function with that name accepts the argument.
    private static let castNames: Set<String> = [
        "bool", "int2", "int4", "int8", "numeric", "float4", "float8", "text", "date", "timestamptz", "jsonb", "uuid",
        "bytea", "int4range", "int8range", "numrange", "daterange", "tsrange", "tstzrange",
    ]

    private func castCall(_ name: String, _ operands: [Bound], _ location: Int) throws(Failure) -> Expression? {
        guard operands.count == 1, Self.castNames.contains(name) else { return nil }
        let type = try TypeNames.resolve(TypeSyntax(name: name, modifiers: [], location: location)).type
        return try Coercion.coerce(operands[0], to: type, .explicit)
    }

    private func function(_ call: CallSyntax, _ location: Int) throws(Failure) -> Expression {
        let name = call.name
        var operands = try placed(call, try printed(try bindAll(call.arguments), call.arguments, for: name), location)
        try UpstreamType.check(function: name, operands, at: location)
        operands = try withOwnElements(try operands.withElements(for: name), for: name, at: location)
        for index in operands.indices { operands[index] = try asJSON(operands[index], for: name) }
        if name == "age", operands.count == 1 {
            // Measured from the last midnight.
            let type = operands[0].type == .timestamp ? DataType.timestamp : .timestamptz
            let today = Bound(expression: try clock("current_date", location), location: location)
            guard let midnight = try Coercion.coerce(today, to: type, .explicit) else {
                throw .unsupported("age() of one time", at: location)
            }
            operands.insert(Bound(expression: midnight, location: location), at: 0)
        }
        if name == "tumble_start" || name == "tumble_end" { try checkWindowSize(operands, name) }
        if let own: Expression = try Coercion.ownType(of: operands)?.enumType?.function(name, operands) { return own }
        if let found: Bound = try Self.ofOwnTypes(name, operands, location) {
            searchTypes[name] = found.ownType
            return found.expression
        }
        return try apply(name, operands, location)
    }

    /// The function that PostgreSQL would choose for this name and these operands.
    func apply(_ name: String, _ operands: [Bound], _ location: Int) throws(Failure) -> Expression {
        let isCallable = !name.hasPrefix("cast_") && !FunctionRegistry.internalNames.contains(name)
        let candidates =
            isCallable && name.first.map { $0.isLetter || $0 == "_" } == true
            ? FunctionRegistry.candidates(named: name, for: operands.map(\.type)) : []
        switch Resolution.choose(candidates, operands.map(\.type), isOperator: false) {
        case .found(let function):
            let expression = Expression.zoned(function.key, try arguments(operands, function), type: function.result)
            try checkTemplate(expression, name, location)
            try checkPath(name, operands)
            return expression
        case .ambiguous:
            throw Failure(
                .ambiguousFunction, "function \(callSignature(name, operands)) is not unique", at: location,
                hint: "Could not choose a best candidate function. You might need to add explicit type casts.")
        case .none:
            if let cast = try castCall(name, operands, location) { return cast }
            if candidates.isEmpty, Self.outward.contains(where: name.hasPrefix) {
                throw .unsupported(
                    "the function \(name)", at: location,
                    hint: "Queries reach no files, large objects or other servers.")
            }
            let hint: String? = candidates.isEmpty ? hint(forUnknown: name) : nil
            throw Failure(
                .undefinedFunction, "function \(callSignature(name, operands)) does not exist", at: location,
                hint: hint
                    ?? "No function matches the given name and argument types. You might need to add explicit type casts."
            )
        }
    }

    private func hint(forUnknown name: String) -> String? {
        let plugins: [String] = PluginRegistry.all.map(\.signature.name)
        guard let catalog: Catalog = queries?.catalog else {
            return Suggestion.hint(for: name, among: FunctionRegistry.functionNames)
                ?? "Only built-in functions can be called in \(clause)."
        }
        if name.contains("@") { return "This node has no such version. dataprism.functions lists the versions." }
        let own: [String] = catalog.state.functions.compactMap(\.function?.name).filter { $0 != name }
        return Suggestion.hint(
            for: name, among: FunctionRegistry.functionNames + AggregateNames.all + own + plugins.filter { $0 != name })
    }

    /// The operands in the function's order, with named arguments in their places and defaults for missing ones.
    func placed(_ call: CallSyntax, _ operands: [Bound], _ location: Int) throws(Failure) -> [Bound] {
        let isNamed = call.argumentNames.contains { $0 != nil }
        guard let parameters = FunctionParameters.byName[call.name], isNamed || operands.count < parameters.names.count
        else {
            guard isNamed else { return operands }
            throw missing(call, operands, location, hint: "The function's parameters have no names.")
        }
        var places: [Bound?] = parameters.names.indices.map { index in
            parameters.defaults[index].map { Bound(expression: $0, location: location) }
        }
        var given = Set<Int>()
        for (number, operand) in operands.enumerated() {
            let name = number < call.argumentNames.count ? call.argumentNames[number] : nil
            guard let index = name == nil ? number : parameters.names.firstIndex(where: { $0 == name }),
                index < places.count
            else { throw missing(call, operands, location, hint: nil) }
            guard given.insert(index).inserted else {
                throw Failure(
                    .syntaxError, "argument name \"\(name ?? "")\" used more than once",
                    at: call.arguments[number].location)
            }
            places[index] = operand
        }
        var result: [Bound] = []
        for place in places {
            guard let place else {
                // If no argument has a name, other signatures may fit.
                if !isNamed { return operands }
                // The signature without its last parameters.
                if places[result.count...].allSatisfy({ $0 == nil }) { return result }
                throw missing(call, operands, location, hint: nil)
            }
            result.append(place)
        }
        return result
    }

    func missing(_ call: CallSyntax, _ operands: [Bound], _ location: Int, hint: String?) -> Failure {
        let shown = operands.enumerated().map { number, operand in
            let name = number < call.argumentNames.count ? call.argumentNames[number] : nil
            return (name.map { "\($0) => " } ?? "") + operand.typeName
        }
        return Failure(
            .undefinedFunction, "function \(call.name)(\(shown.joined(separator: ", "))) does not exist", at: location,
            hint: hint
                ?? "No function matches the given name and argument types. You might need to add explicit type casts.")
    }

    /// The prefixes of the names of PostgreSQL's functions that reach outside of the database.
    private static let outward: [String] = ["pg_read_", "pg_ls_", "pg_stat_file", "lo_", "dblink"]

    /// Functions with an argument that chooses what they do, such as a unit.
    private static let templates: Set<String> = ["extract", "date_part", "date_trunc", "to_char"]

    /// An unknown unit or template would fail for every row. If it is constant, it is refused here.
    private func checkTemplate(_ expression: Expression, _ name: String, _ location: Int) throws(Failure) {
        guard Self.templates.contains(name) else { return }
        let sample = expression.with(
            children: expression.children.map { operand in
                switch operand.type {
                case .timestamp where operand.literalValue == nil: .literal(.timestamp(0), type: .timestamp)
                case .timestamptz where operand.literalValue == nil: .literal(.timestamptz(0), type: .timestamptz)
                case .date where operand.literalValue == nil: .literal(.date(0), type: .date)
                case .time where operand.literalValue == nil: .literal(.time(0), type: .time)
                case .interval where operand.literalValue == nil: .literal(.interval(Interval()), type: .interval)
                default: operand
                }
            })
        guard sample.isConstant, case .failure(let error) = ConstantFolding.value(of: sample) else { return }
        if error.code == .invalidParameterValue || error.code == .featureNotSupported {
            throw Failure(error.code, error.message, at: location)
        }
    }

    /// An invalid path would fail for every row. If it is constant, it is refused here, with its place.
    func checkPath(_ name: String, _ operands: [Bound]) throws(Failure) {
        guard name.hasPrefix("jsonb_path_") || name == "@?" || name == "@@", operands.count > 1,
            case .literal(.text, _) = operands[1].expression,
            let function = FunctionRegistry.candidates(named: "@?", for: [.jsonb, .text]).first
        else { return }
        let empty = try Coercion.parse("{}", as: .jsonb, at: operands[1].location)
        let sample = Expression.call(
            function.key, [.literal(empty, type: .jsonb), operands[1].expression], type: function.result)
        // Without variables, the path may lack one that it uses.
        guard case .failure(let error) = ConstantFolding.value(of: sample), error.code != .undefinedObject else {
            return
        }
        throw Failure(error.code, error.message, at: operands[1].location)
    }

    func callSignature(_ name: String, _ operands: [Bound]) -> String {
        "\(name)(\(operands.map(\.typeName).joined(separator: ", ")))"
    }

    private func checkWindowSize(_ operands: [Bound], _ name: String) throws(Failure) {
        guard operands.count == 2, !operands[1].isUnknown,
            case .literal(.interval(let size), _) = operands[1].expression
        else { return }
        guard size.months == 0, size.days > 0 || size.days == 0 && size.microseconds > 0 else {
            throw Failure(
                .invalidParameterValue, "a window's size must be positive and without months", at: operands[1].location)
        }
    }
}
