package import Dataflow

// Parses and prints the SQL names of *upstream types*: types of a source database that Dataprism holds as text. They
// are written as `upstream_type('money')`, `upstream_enum('severity', 'low', 'high')` or `mysql_enum('small',
// 'large')`.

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
    /// Its type as the definition of a source names it, if the column was found on the source's other side.
    package var foundType: String { modifier?.isFoundInDatabases == true ? declaredType : typeName }
}
