/// Supports the functions of PostgreSQL's catalog that return sets of records, such as `aclexplode`, which database
/// tools call. Dataprism has no values of a row type, so each such call is rewritten into calls that give one column
/// each.
enum RecordCalls {
    static let expandArray: String = "information_schema._pg_expandarray"

    /// The names and types of their columns. The function with the same name gives all rows as an array of JSON.
    private static let columns: [String: [(name: String, type: String)]] = [
        "pg_options_to_table": [("option_name", "text"), ("option_value", "text")],
        "aclexplode": [("grantor", "oid"), ("grantee", "oid"), ("privilege_type", "text"), ("is_grantable", "bool")],
    ]

    /// Functions without arguments that give the rows of a relation of `pg_catalog`.
    private static let relations: [String: String] = [
        "pg_get_keywords": "pg_keywords", "pg_show_all_settings": "pg_settings",
        "pg_timezone_names": "pg_timezone_names", "pg_available_extensions": "pg_available_extensions",
    ]

    /// A function whose rows are the elements of what the function with the same name gives as an array.
    static func unnested(_ call: CallSyntax, at location: Int) -> CallSyntax {
        guard call.name == "pg_partition_ancestors" || call.name == "pg_listening_channels" else { return call }
        return CallSyntax(name: "unnest", arguments: [ExpressionSyntax(kind: .call(call), location: location)])
    }

    /// `(f(x)).name`. nil if that is none of these functions, or none of its columns.
    static func field(_ name: String, of base: ExpressionSyntax) -> ExpressionSyntax? {
        guard case .call(let call) = base.kind, call.arguments.count == 1 else { return nil }
        func made(_ kind: ExpressionSyntax.Kind) -> ExpressionSyntax {
            ExpressionSyntax(kind: kind, location: base.location)
        }
        func called(_ name: String, _ arguments: [ExpressionSyntax]) -> ExpressionSyntax {
            made(.call(CallSyntax(name: name, arguments: arguments)))
        }
        if call.name == expandArray {
            guard name == "n" else { return name == "x" ? called("unnest", call.arguments) : nil }
            let one: ExpressionSyntax = made(.integer(1))
            let along: [ExpressionSyntax] = call.arguments + [one]
            let skipped: ExpressionSyntax = made(
                .binary("-", called("generate_subscripts", along), called("array_lower", along)))
            return made(.binary("+", skipped, one))
        }
        guard let type: String = columns[call.name]?.first(where: { $0.name == name })?.type else { return nil }
        let text: ExpressionSyntax = made(.binary("->>", called("jsonb_array_elements", [base]), made(.string(name))))
        return made(.cast(text, TypeSyntax(name: type, modifiers: [], location: base.location)))
    }

    /// A whole row of `_pg_expandarray`. nil for other functions.
    static func numbered(_ call: CallSyntax, at location: Int) -> ExpressionSyntax? {
        guard call.name == expandArray else { return nil }
        let base: ExpressionSyntax = ExpressionSyntax(kind: .call(call), location: location)
        let parts: [ExpressionSyntax] = ["x", "n"].compactMap { field($0, of: base) }
        return parts.isEmpty ? nil : ExpressionSyntax(kind: .array(parts), location: location)
    }

    /// The call as an element of FROM. nil for other functions.
    static func source(_ call: CallSyntax, _ alias: AliasSyntax?, at location: Int) -> FromSyntax? {
        let own: String = String(call.name.split(separator: ".").last ?? "")
        let alias: AliasSyntax = alias ?? AliasSyntax(name: own, columns: [])
        if call.arguments.isEmpty, let relation: String = relations[call.name] {
            return .relation(NameSyntax(qualifier: "pg_catalog", name: relation, location: location), alias)
        }
        let base: ExpressionSyntax = ExpressionSyntax(kind: .call(call), location: location)
        let names: [String] = call.name == expandArray ? ["x", "n"] : columns[call.name]?.map(\.name) ?? []
        let items: [(expression: ExpressionSyntax, alias: String?)] = names.compactMap { name in
            field(name, of: base).map { ($0, name) }
        }
        if items.isEmpty { return nil }
        let select: SelectSyntax = SelectSyntax(isDistinct: false, items: items, from: [], condition: nil, groupBy: [])
        return .subquery(QuerySyntax(with: [], body: .select(select), orderBy: []), alias, isLateral: true)
    }
}
