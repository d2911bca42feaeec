internal import Dataflow

// Binds (type-checks and compiles) calls of functions that return a set of rows, such as `unnest` and
// `generate_series`. It chooses the function's overload, both in FROM and in a select list, and refuses such calls in
// other clauses. An expression yields only one value for each row, so in a select list a placeholder (`Slot`) stands
// for the call's value until `QueryBinder` adds the operator that expands the rows.

extension ExpressionBinder {
    /// Binds a call of a set-returning function in a select list.
    func set(_ call: CallSyntax, _ location: Int) throws(Failure) -> Expression {
        guard allowsSets, !isInAggregate, setRefusal == nil else {
            throw Failure(
                .featureNotSupported,
                isInAggregate
                    ? "aggregate function calls cannot contain set-returning function calls"
                    : setRefusal ?? "set-returning functions are not allowed in \(clause)", at: location,
                hint: "Move the function into FROM, as a LATERAL item.")
        }
        if QueryBinder.recordFunctions.contains(call.name) {
            throw Failure(
                .featureNotSupported, "could not determine row type for result of \(call.name)", at: location,
                hint: "Call the function in FROM, with the columns that it is to give: AS t(id bigint, name text).")
        }
        let (function, key, arguments) = try tableFunction(call, location)
        guard function.columns.count == 1 else {
            throw .unsupported(
                "\(call.name), which gives \(function.columns.count) columns, in a list of expressions", at: location,
                hint: "Move the function into FROM, as a LATERAL item.")
        }
        return add(
            OperatorKind.Expand.Call(
                key: key, arguments: arguments,
                types: function.columns.map(\.type)))
    }

    /// Functions that give an object's members, and those that give the value of a key.
    private static let ofMembers = [
        "jsonb_each": "jsonb_extract_path", "jsonb_each_text": "jsonb_extract_path_text",
    ]

    static func givesMembers(_ call: CallSyntax) -> Bool { ofMembers[call.name] != nil && call.arguments.count == 1 }

    /// `(jsonb_each(x)).key` or `.value`, written with functions that give one column. nil for other expressions.
    static func member(_ name: String, of base: ExpressionSyntax) -> ExpressionSyntax? {
        guard case .call(let call) = base.kind, givesMembers(call), let value = ofMembers[call.name] else { return nil }
        func made(_ name: String, _ arguments: [ExpressionSyntax]) -> ExpressionSyntax {
            ExpressionSyntax(kind: .call(CallSyntax(name: name, arguments: arguments)), location: base.location)
        }
        let key = made("jsonb_object_keys", call.arguments)
        switch name {
        case "key": return key
        case "value": return made(value, call.arguments + [key])
        default: return nil
        }
    }

    /// Binds an expression that must not contain functions that return sets.
    func withoutSets<Result>(_ construct: String, _ body: () throws(Failure) -> Result) throws(Failure) -> Result {
        let before = setRefusal
        setRefusal = before ?? "set-returning functions are not allowed in \(construct)"
        defer { setRefusal = before }
        return try body()
    }

    /// The function for this call by PostgreSQL's rules, with the arguments converted to its types.
    func tableFunction(_ call: CallSyntax, _ location: Int) throws(Failure) -> (
        function: TableFunction, key: String, arguments: [Expression]
    ) {
        if call.isVariadic { throw .unsupported("VARIADIC in \(call.name)()", at: location) }
        if call.isStar || call.isDistinct || call.filter != nil || call.isWithinGroup || !call.orderBy.isEmpty {
            throw Failure(.wrongObjectType, "\(call.name) is not an aggregate function", at: location)
        }
        if try isPlugin(call, .table) {
            let (entry, arguments): (PluginRegistry.Entry, [Expression]) = try plugin(call, .table, location)
            guard let function: TableFunction = entry.body as? TableFunction else {
                preconditionFailure("its kind says so")
            }
            return (function, entry.signature.key, arguments)
        }
        let operands = try placed(call, try bindAll(call.arguments), location)
        let candidates = TableFunctionRegistry.candidates(named: call.name)
        let signatures = candidates.map { candidate in
            ScalarFunction(candidate.name, candidate.arguments, .text, "A set's signature.") { _, count, _, _ in
                .repeating(.null, type: .text, count: count)
            }
        }
        switch Resolution.choose(signatures, operands.map(\.type), isOperator: false) {
        case .found(let signature):
            guard let found = candidates.first(where: { $0.arguments == signature.arguments }) else {
                preconditionFailure("a signature is of a candidate")
            }
            try checkPath(call.name, operands)
            let values: [Expression] = try arguments(operands, signature)
            return (found, Expression.zonedKey(found.key, values, found.columns[0].type), values)
        case .ambiguous:
            throw Failure(
                .ambiguousFunction, "function \(callSignature(call.name, operands)) is not unique", at: location,
                hint: "Could not choose a best candidate function. You might need to add explicit type casts.")
        case .none:
            throw Failure(
                .undefinedFunction, "function \(callSignature(call.name, operands)) does not exist", at: location,
                hint:
                    "No function matches the given name and argument types. You might need to add explicit type casts."
            )
        }
    }
}
