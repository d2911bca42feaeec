package import Dataflow

/// Prints types, defaults and generated columns as PostgreSQL's catalogue does, and gives relations their OIDs. Tools
/// that inspect `pg_catalog` expect exactly these forms.
extension PostgresType {
    /// The name that SQL has for it.
    package var title: String {
        if name == "varchar" { return "character varying" }
        if name == "char" { return "\"char\"" }
        return type.oid == oid ? type.name : name
    }

    /// Returns the name of a type as `format_type` gives it, or nil for a type that Dataprism does not have.
    package static func title(oid: UInt32, typmod: Int?) -> String? {
        guard oid != 0, let found: PostgresType = all.first(where: { $0.oid == oid || $0.arrayOID == oid }) else {
            return nil
        }
        let suffix: String = found.oid == oid ? "" : "[]"
        // Without a length, SQL's `character` would mean one character.
        if found.type == .character, let typmod, typmod < 4 { return found.name + suffix }
        guard let typmod, let modifier: TypeModifier = found.modifier(typmod) else { return found.title + suffix }
        return (modifier.vectorName ?? TypeModifier.describe(found.type, modifier)) + suffix
    }

    /// The reverse of ``ColumnSchema/typmod``.
    private func modifier(_ typmod: Int) -> TypeModifier? {
        guard typmod >= 0 else { return nil }
        switch name {
        case "vector": return .vector(typmod)
        case "varchar", "bpchar": return typmod < 4 ? nil : .length(typmod - 4)
        case "time", "timestamp", "timestamptz": return .fraction(typmod)
        case "numeric":
            let scale: Int = ((typmod - 4) & 0x7FF ^ 0x400) - 0x400
            return typmod < 4 ? nil : .numeric(NumericModifier(precision: (typmod - 4) >> 16 & 0xFFFF, scale: scale))
        case "interval":
            let (mask, digits): (Int, Int) = (typmod >> 16 & 0x7FFF, min(typmod & 0xFFFF, 6))
            let fields: [IntervalFields.Field] = TypeNames.intervalFields.filter { mask & Int($0.bit) != 0 }.map(
                \.field)
            guard mask != 0x7FFF, let first = fields.first, let last = fields.last else { return .fraction(digits) }
            return .fields(IntervalFields(first: first, last: last, digits: digits))
        default: return nil
        }
    }
}

extension SQLText {
    /// The parts of a name such as `sales."Orders"`. nil if it is no such name.
    package static func parts(of text: String) -> [String]? {
        names(listed: text, by: ".").flatMap { $0.isEmpty ? nil : $0 }
    }
}

extension Relation {
    /// PostgreSQL's first OID for the objects of users.
    package static let firstOID: Int = 16_384

    /// The relation's OID, if the number in its id gives it one. Those from 2³⁰ on are for objects without a number.
    package var numberedOID: UInt32? {
        guard hasNumber, let number: Int = id.rawValue.split(separator: "#").last.flatMap({ Int($0) }) else {
            return nil
        }
        return (0..<1 << 30 - Self.firstOID).contains(number) ? UInt32(Self.firstOID + number) : nil
    }

    /// The columns of a table that were declared as `varchar` without a length. They are texts, so only the statement
    /// tells. Tools that compare a table with its model must find the type that they asked for.
    package var varcharColumns: Set<String> {
        // Most statements need not be parsed.
        guard schema != nil, statement.lowercased().contains("var") else { return [] }
        return Set(DefinitionSyntax(statement)?.table?.columns.filter { $0.type.name == "varchar" }.map(\.name) ?? [])
    }
}

extension ColumnSchema {
    /// Returns the column's default as SQL.
    package func defaultText(in catalog: Catalog) -> String? {
        guard var value: Expression = defaultValue ?? drawnDefault else { return nil }
        // The casts of the assignment were not written.
        while case .call(let key, let operands, _) = value, key.hasPrefix("cast_") || key.hasPrefix("numeric_scale(") {
            value = operands[0]
        }
        guard case .literal(let datum, _) = value else { return ExpressionText.describe(value, []) }
        if datum.isNull { return nil }
        let text: String = TextFormat.string(datum)
        if modifier?.isOwnType == true {
            return
                "\(SQLText.literal(text))::\(declaredType.trimmingPrefix(catalog.searchPath.isEmpty ? "" : "public."))"
        }
        if type == .boolean || type.isNumeric && text.utf8.allSatisfy({ (0x2E...0x39).contains($0) }) {
            return ExpressionText.describe(value, [])
        }
        return "\(SQLText.literal(text))::\(PostgresType.title(oid: oid, typmod: -1) ?? type.name)"
    }
}

extension Relation {
    /// The expression of a generated column, as SQL.
    package func generationText(of column: ColumnSchema) -> String? {
        column.generated.map { ExpressionText.describe($0, columns.map { SQLText.typed($0.name) }) }
    }
}
