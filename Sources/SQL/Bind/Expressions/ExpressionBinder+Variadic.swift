internal import Dataflow

// Binds `f(…, VARIADIC array)`, which passes an array's elements as the last arguments. The built-in functions take a
// fixed list of arguments, so the call is rewritten with a function of arrays, or with the elements written out.

extension ExpressionBinder {
    func variadic(_ call: CallSyntax, _ location: Int) throws(Failure) -> Expression {
        if let named = call.argumentNames.first(where: { $0 != nil }) {
            throw .unsupported("VARIADIC beside the name \(named ?? "") of an argument", at: location)
        }
        let operands = try bindAll(call.arguments)
        let template = FunctionRegistry.templates.first { $0.name == call.name && $0.isVariadic }
        guard let template, operands.count == template.parameters.count, var list = operands.last else {
            throw Failure(
                .undefinedFunction, "function \(callSignature(call.name, operands)) does not exist", at: location,
                hint:
                    "No function matches the given name and argument types. You might need to add explicit type casts."
            )
        }
        if case .type(let element)? = template.parameters.last {
            guard let array = try Coercion.coerce(list, to: .array(of: element)) else {
                throw Failure(
                    .undefinedFunction, "function \(callSignature(call.name, operands)) does not exist", at: location)
            }
            list.expression = array
            list.isUnknown = false
        }
        guard list.type?.element != nil else {
            throw Failure(.datatypeMismatch, "VARIADIC argument must be an array", at: list.location)
        }
        return try spread(call.name, Array(operands.dropLast()), list, location)
    }

    private func spread(_ name: String, _ fixed: [Bound], _ list: Bound, _ location: Int) throws(Failure) -> Expression
    {
        func bound(_ expression: Expression) -> Bound { Bound(expression: expression, location: location) }
        func apply(_ name: String, _ operands: [Bound]) throws(Failure) -> Bound {
            bound(try self.apply(name, operands, location))
        }
        switch name {
        case "concat": return try apply("array_to_string", [list, .unknown("", at: location)]).expression
        case "concat_ws": return try apply("array_to_string", [list, fixed[0]]).expression
        case "jsonb_build_array" where !Self.isNested(list.expression):
            return try apply("to_jsonb", [list]).expression
        case "jsonb_extract_path": return try operation("#>", [fixed[0], list], location)
        case "jsonb_extract_path_text": return try operation("#>>", [fixed[0], list], location)
        case "num_nulls" where !Self.isNested(list.expression), "num_nonnulls" where !Self.isNested(list.expression):
            let all = try apply("cardinality", [list])
            let values = try apply("cardinality", [try apply("array_remove", [list, .unknown(nil, at: location)])])
            return name == "num_nulls" ? try operation("-", [all, values], location) : values.expression
        default:
            guard let elements = Self.elements(list.expression) else {
                throw .unsupported(
                    "VARIADIC in \(name)() of an array whose length is not known", at: list.location,
                    hint: "Write its elements out: \(name)(…, a[1], a[2]).")
            }
            return try self.apply(name, fixed + elements.map(bound), location)
        }
    }

    /// The elements of an array that is written out or constant. Those of further dimensions follow one another.
    private static func elements(_ array: Expression) -> [Expression]? {
        guard let parts = parts(array), isNested(array) else { return parts(array) }
        let all = parts.compactMap(elements)
        // Parts of different lengths are an error of the array itself.
        return all.count == parts.count && Set(all.map(\.count)).count == 1 ? Array(all.joined()) : nil
    }

    /// Whether an array that is written out or constant has several dimensions.
    private static func isNested(_ array: Expression) -> Bool {
        parts(array)?.contains { $0.type.element != nil } ?? false
    }

    private static func parts(_ array: Expression) -> [Expression]? {
        switch array {
        case .literal(.array(let elements, let type, _), _):
            elements.map {
                if case .array = $0 { .literal($0, type: .array(of: type)) } else { .literal($0, type: type) }
            }
        case .call(let key, let elements, _) where key.hasPrefix("{}("): elements
        default: nil
        }
    }
}
