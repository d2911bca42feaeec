package import Dataflow

// When Dataprism follows a table of another database, some columns have types that it lacks and holds as text:
// *upstream types*. The table's SQL definition still records the real type, so that comparisons can respect it. This
// file parses and prints the notation for that: `upstream_type('money')`, `upstream_enum('severity', 'low', 'high')` or
// `mysql_enum('small', 'large')`.

extension UpstreamType {
    /// nil if the syntax names another type.
    init?(_ syntax: TypeSyntax) throws(Failure) {
        // Without brackets, the name may be that of a user's enum.
        guard let kind = Kind(rawValue: syntax.name), !syntax.modifiers.isEmpty else { return nil }
        let texts: [String] = syntax.modifiers.compactMap { if case .string(let text) = $0.kind { text } else { nil } }
        guard texts.count == syntax.modifiers.count, kind != .other || texts.count == 1 else {
            throw Failure(
                .syntaxError, "invalid type modifier for type \"\(syntax.name)\"", at: syntax.location,
                hint: "Write upstream_type('name'), upstream_enum('name', 'label', …) or mysql_enum('label', …).")
        }
        switch kind {
        case .other: self.init(named: texts[0])
        case .postgresEnum: self.init(kind, name: texts[0], labels: Array(texts.dropFirst()))
        case .mysqlEnum: self.init(kind, name: "", labels: texts)
        }
    }

    var sql: String {
        let texts: [String] = (kind == .mysqlEnum ? [] : [name]) + labels
        return "\(kind.rawValue)(\(texts.map(SQLText.literal).joined(separator: ", ")))"
    }
}

extension ColumnSchema {
    /// The type as it is written in a source's definition, for a column that was discovered in the external system.
    package var foundType: String { modifier?.isFoundInDatabases == true ? declaredType : typeName }
}
