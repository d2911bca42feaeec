package import Dataflow

// PostgreSQL client libraries and database tools send queries that use the functions and types of PostgreSQL's system
// catalog, such as `current_user`, `oid` and `'orders'::regclass`. This file compiles those calls and casts. Their
// results depend on the session and the catalog, so they become placeholders in the plan (*system calls*), which
// `replacingSystemCalls` later replaces by their results. A *reference* is a type like `regclass`, which is held as an
// OID and printed as a name.

extension ExpressionBinder {
    /// nil if ``SystemObjects`` has no function with this name.
    func systemCall(_ call: CallSyntax, _ location: Int) throws(Failure) -> Bound? {
        if call.name == "age", call.arguments.count == 1, label(of: call.arguments[0]).alias?.name == "xid" {
            // The age of a transaction ID is always 0. Tools then take every object for changed, and read it again.
            return Bound(expression: try .formula("(a * 0)::integer", try value(call.arguments[0])), location: location)
        }
        if let row: ExpressionSyntax = RecordCalls.numbered(call, at: location) { return try bind(row) }
        if let known: Expression = try (reader ?? queries?.reader)?.value(of: call, self) {
            return Bound(expression: known, location: location)
        }
        if queries == nil,
            ["current_user", "session_user", "user", "current_role", "current_setting"].contains(call.name)
        {
            throw .unsupported(
                "\(call.name) in \(clause)", at: location, hint: "Give its value in the statement that writes the row.")
        }
        guard let queries, let function: SystemSignature = queries.catalog.system.functions[call.name] else {
            return nil
        }
        try queries.useSystem("\(call.name)()", at: location)
        let operands: [Bound] = try bindAll(call.arguments)
        var values: [Expression] = []
        for (operand, parameter) in zip(operands, function.parameters) {
            let own: DataType = operand.type ?? .text
            let type: DataType = parameter ?? (own == .smallint || own == .integer ? .bigint : own)
            if let value: Expression = try Coercion.coerce(operand, to: type) { values.append(value) }
        }
        guard values.count == operands.count, values.count >= function.required else {
            throw Failure(
                .undefinedFunction, "function \(callSignature(call.name, operands)) does not exist", at: location,
                hint:
                    "No function matches the given name and argument types. You might need to add explicit type casts.")
        }
        // The call's location becomes an argument, so that two calls of `nextval` are not merged into one.
        if call.name == "nextval" {
            values.append(.literal(.integer(Int32(truncatingIfNeeded: location &+ queries.callPlace)), type: .integer))
        }
        return Bound(expression: .system(call.name, values, type: function.result.type), location: location)
    }

    /// A cast to `oid`, `name`, `"char"`, `regclass` and their kin. nil for other types.
    func systemCast(_ operand: ExpressionSyntax, _ syntax: TypeSyntax, _ location: Int) throws(Failure) -> Bound? {
        guard let alias: PostgresType = PostgresType.ofCatalogue(syntax.name) else { return nil }
        if alias.name == "tid" { return try rowID(operand, isArray: syntax.isArray, at: location) }
        guard alias.isReference else {
            var plain: TypeSyntax = syntax
            plain.name = alias.type == .text ? "varchar" : alias.name == "int2vector" ? "int2" : "int8"
            plain.isArray = syntax.isArray || alias.isVector
            if alias.name == "char" { plain.modifiers = [ExpressionSyntax(kind: .integer(1), location: location)] }
            var operand: ExpressionSyntax = operand
            if alias.isVector, case .string(let text) = operand.kind {
                let parts: [Substring] = text.split(separator: " ")
                operand.kind = .string(
                    parts.isEmpty ? "{}" : "[0:\(parts.count - 1)]={\(parts.joined(separator: ","))}")
            }
            if case .parameter(let number) = operand.kind, !alias.isVector {
                Parameters.current?.deduce(number - 1, as: alias, isArray: syntax.isArray)
            }
            return try bind(ExpressionSyntax(kind: .cast(operand, plain), location: location))
        }
        let bound: Bound = try bind(operand)
        let (names, oids): (DataType, DataType) =
            syntax.isArray ? (.array(of: .text), .array(of: .bigint)) : (.text, .bigint)
        if let text: Expression = try Coercion.coerce(bound, to: names) {
            return try reference(SystemSignature.toOID, text, alias, oids, location)
        }
        guard let oid: Expression = try Coercion.coerce(bound, to: oids) else {
            throw Failure(.cannotCoerce, "cannot cast type \(bound.typeName) to \(alias.name)", at: location)
        }
        try useSystem(alias, at: location)
        return Bound(expression: oid, location: location)
    }

    /// The text of a value that prints otherwise than its ``DataType``. Other values stay as they are.
    func printed(_ bound: Bound, _ label: TypeLabel) throws(Failure) -> Bound {
        if bound.ownType?.isVector == true { return try bound.asElement }
        guard let type: DataType = bound.type, let alias: PostgresType = label.fitted(to: type).alias,
            label.printsOtherwise
        else { return bound }
        if alias.name == "tid" { return try SystemColumns.printed(bound) }
        guard alias.isReference else {
            let blank: Bound = Bound(expression: .literal(.text(" "), type: .text), location: bound.location)
            return Bound(
                expression: try apply("array_to_string", [bound, blank], bound.location), location: bound.location)
        }
        return try reference(
            SystemSignature.toName, bound.expression, alias, type.element == nil ? .text : .array(of: .text),
            bound.location)
    }

    /// Functions and operators that use the texts of values of any type.
    private static let printing: Set<String> = [
        "||", "format", "concat", "concat_ws", "quote_literal", "quote_nullable", "array_to_string", "to_json",
        "to_jsonb", "json_build_object", "jsonb_build_object", "json_build_array", "jsonb_build_array",
    ]

    /// The operands of a function, with names instead of OIDs if it prints them.
    func printed(_ operands: [Bound], _ syntaxes: [ExpressionSyntax], for name: String) throws(Failure) -> [Bound] {
        guard queries?.readsSystem == true, Self.printing.contains(name),
            name != "||" || operands.allSatisfy({ $0.type?.element == nil })
        else { return operands }
        var result: [Bound] = []
        for (operand, syntax) in zip(operands, syntaxes) {
            let label: TypeLabel = label(of: syntax)
            result.append(label.alias?.isReference == true ? try printed(operand, label) : operand)
        }
        return result
    }

    /// `(keys).x` or `(keys).n`, of a column that holds rows of `_pg_expandarray`. nil for other expressions.
    func numberedField(_ name: String, of base: ExpressionSyntax) -> ExpressionSyntax? {
        guard label(of: base).isNumbered, name == "x" || name == "n" else { return nil }
        let place: ExpressionSyntax = ExpressionSyntax(kind: .integer(name == "x" ? 1 : 2), location: base.location)
        return ExpressionSyntax(kind: .element(base, [.index(place)]), location: base.location)
    }

    private func reference(
        _ function: String, _ operand: Expression, _ alias: PostgresType, _ type: DataType, _ location: Int
    ) throws(Failure) -> Bound {
        try useSystem(alias, at: location)
        let kind: Expression = .literal(.text(alias.name), type: .text)
        return Bound(expression: .system(function, [operand, kind], type: type), location: location)
    }

    private func useSystem(_ alias: PostgresType, at location: Int) throws(Failure) {
        guard let queries else { throw .unsupported("type \(alias.name) in \(clause)", at: location) }
        try queries.useSystem("type \(alias.name)", at: location)
    }
}

extension SystemSignature {
    /// The casts of references. Their second operand is the type's name, such as `regclass`.
    package static let toOID: String = "oid_of"
    package static let toName: String = "name_of"
    package static let nextNumber: String = "next_number"
    package static let statementTime: String = "statement_timestamp"
    package static let catalogVersion: String = "catalog_version"
}

extension Expression {
    /// The names of the functions of ``SystemObjects`` that it calls.
    package var systemNames: [String] { [systemName].compactMap { $0 } + children.flatMap(\.systemNames) }

    private var systemName: String? {
        guard case .call(let key, _, _) = self, key.hasPrefix(SystemSignature.keyPrefix) else { return nil }
        return String(key.functionName.dropFirst(SystemSignature.keyPrefix.count))
    }

    /// Replaces the calls of such functions, the innermost first. What becomes constant by that is computed.
    package func replacingSystemCalls(_ replace: (_ name: String, [Expression], DataType) -> Expression) -> Expression {
        guard callsSystem else { return self }
        let operands: [Expression] = children.map { $0.replacingSystemCalls(replace) }
        return systemName.map { replace($0, operands, type) } ?? ConstantFolding.fold(with(children: operands))
    }
}
