internal import Dataflow

/// SQL can use a row as a single value, as in `ROW(a, b)`. Query plans have no row type, so the row is held as its
/// text, such as `(1,x)`. This type builds the expressions that make that text, read fields back from it, and derive
/// the key by which rows are sorted (their *rank*). The extensions below use it to compile row constructors, `IS NULL`
/// and conversions of rows to JSON. ``RecordFunctions`` has the functions that run in the plan.
struct RecordValue {
    let text: Expression
    let fields: [RecordField]

    init(_ text: Expression, _ fields: [RecordField]) {
        self.text = text
        self.fields = fields
    }

    init(_ values: [Bound], names: [String]? = nil) throws(Failure) {
        fields = values.enumerated().map {
            RecordField(name: names?[$0] ?? "f\($0 + 1)", type: $1.expression.type, ownType: $1.ownType)
        }
        var parts: [Expression] = try values.map { value throws(Failure) in
            let own: Expression = try .formula(
                value.type == .boolean ? "left(a::text, 1)" : "a::text", value.asElement.expression)
            return .coalesce(
                [.call("\(RecordFunctions.quote)(text)", [own], type: .text), .literal(.text(""), type: .text)],
                type: .text)
        }
        // The parts are joined in pairs, so that the expression tree stays shallow.
        while parts.count > 1 {
            parts = try stride(from: 0, to: parts.count, by: 2).map { [parts] index throws(Failure) in
                index + 1 < parts.count ? try .formula("a || ',' || b", parts[index], parts[index + 1]) : parts[index]
            }
        }
        text = ConstantFolding.foldAll(try .formula("'(' || a || ')'", parts.first ?? .literal(.text(""), type: .text)))
    }

    func field(_ index: Int, at location: Int) throws(Failure) -> Bound {
        let all: Expression = .call("\(RecordFunctions.fields)(text)", [text], type: .text)
        let own = Bound(expression: try .formula("(a::text[])[\(index + 1)]", all), location: location)
        let value: Expression = try Coercion.coerce(own, to: fields[index].type, .explicit) ?? own.expression
        return Bound(expression: value, location: location, ownType: fields[index].ownType)
    }

    /// The expression by which the row is compared. It also works for an array of rows.
    var rank: Expression {
        get throws(Failure) {
            if text.type == .text, fields.contains(where: { $0.ownType != nil }) { return try rankByRanksOfFields }
            return .call("\(RecordFunctions.rank)(\(text.type.name),text)", [text, try letters], type: text.type)
        }
    }

    /// For an array of rows, returns the array with the text of `row` in place of each element that equals `row`.
    func unified(with row: Expression) throws(Failure) -> Expression {
        let key: String = "\(RecordFunctions.unify)(\(text.type.name),text,text)"
        return .coalesce([.call(key, [text, try letters, row], type: text.type), text], type: text.type)
    }

    /// The literal that says as which type each field is compared.
    private var letters: Expression {
        get throws(Failure) {
            let letters: [String] = try fields.map { field throws(Failure) in
                guard field.ownType == nil,
                    let letter: String = RecordFunctions.letter(for: field.type == .character ? .text : field.type)
                else {
                    throw .unsupported(
                        "a comparison of rows with a field of type \(Bound(expression: .literal(.null, type: field.type), location: -1, ownType: field.ownType).typeName)",
                        at: nil, hint: "Compare their fields.")
                }
                return letter
            }
            return .literal(.text(letters.joined()), type: .text)
        }
    }

    /// The sort key of a row with a field that is itself a row, an address or an enum. Each field is first replaced by
    /// its own sort key.
    private var rankByRanksOfFields: Expression {
        get throws(Failure) {
            try .sharing([Bound(expression: text, location: -1)], uses: fields.count + 1) { row throws(Failure) in
                let keys: [Bound] = try fields.indices.map { index throws(Failure) in
                    let field: Bound = try RecordValue(row[0].expression, fields).field(index, at: -1)
                    return Bound(expression: try field.sortKey, location: -1)
                }
                return try .formula("CASE WHEN a IS NOT NULL THEN b END", row[0].expression, try RecordValue(keys).rank)
            }
        }
    }
}

extension TypeModifier {
    /// Whether it is a row that may equal one with another text, as `(1.0)` equals `(1.00)`.
    var isRowWithSeveralEncodings: Bool {
        recordFields?.contains { $0.type.hasSeveralEncodings || $0.ownType?.isRowWithSeveralEncodings == true } == true
    }

    /// The type for rows of all these types. nil unless all are rows with the same number of fields.
    static func common(ofRows types: [TypeModifier?]) -> TypeModifier? {
        guard var fields: [RecordField] = types.first??.recordFields,
            types.allSatisfy({ $0?.recordFields?.count == fields.count })
        else { return nil }
        for other in types.compactMap({ $0?.recordFields }) {
            // NULL has no type of its own, and counts as a text.
            for index in fields.indices
            where fields[index].type == .text || Coercion.isPossible(from: fields[index].type, to: other[index].type) {
                fields[index].type = other[index].type
            }
        }
        return .record(fields)
    }
}

extension ExpressionBinder {
    /// `ROW(…)`, or a table's whole row.
    func record(_ syntax: ExpressionSyntax, of table: TableColumns? = nil) throws(Failure) -> Bound {
        let row = try RecordValue(try bindAll(try withoutStars(Self.fields(syntax, table) ?? [])), names: table?.names)
        var result = Bound(expression: row.text, location: syntax.location, ownType: .record(row.fields))
        rowTypes[syntax.location] = result.ownType
        if let table, let isThere: ExpressionSyntax = try presence(of: table, syntax.location) {
            result.expression = try .formula("CASE WHEN a THEN b END", try value(isThere), row.text)
        }
        return result
    }

    /// The fields of a row, with the columns of a table in the place of `t.*`.
    private func withoutStars(_ fields: [ExpressionSyntax]) throws(Failure) -> [ExpressionSyntax] {
        var items: [ExpressionSyntax] = []
        for item in fields {
            if case .star = item.kind, let row: TableColumns = try wholeRow(item) {
                items += Self.fields(row, item.location)
            } else {
                items.append(item)
            }
        }
        return items
    }

    /// `IS [NOT] NULL`. For a row, both tests apply to all its fields, but not to the fields of a row inside it.
    func nullTest(_ operand: ExpressionSyntax, negated: Bool) throws(Failure) -> Expression {
        var values: [Expression] = []
        if let fields: [ExpressionSyntax] = operand.rowFields {
            for field in try withoutStars(fields) {
                // `ROW(…)` is never NULL itself.
                values.append(field.rowFields == nil ? try value(field) : .literal(.boolean(true), type: .boolean))
            }
        } else {
            let bound: Bound = try bind(operand)
            let fields: [RecordField] = bound.type == .text ? bound.ownType?.recordFields ?? [] : []
            let row = RecordValue(bound.expression, fields)
            values = try fields.indices.map { index throws(Failure) in
                try row.field(index, at: operand.location).expression
            }
            if values.isEmpty { values = [bound.expression] }
        }
        let tests: [Expression] = values.map { ConstantFolding.fold(.isNull($0)) }
        return ConstantFolding.fold(.and(negated ? tests.map { ConstantFolding.fold(.not($0)) } : tests))
    }

    /// Returns the expressions for the fields of a bound value, or nil if the value is not a row.
    func fields(ofRecord syntax: ExpressionSyntax, _ bound: Bound) -> [(name: String, value: ExpressionSyntax)]? {
        guard bound.type == .text else { return nil }
        return bound.ownType?.recordFields?.map {
            ($0.name, ExpressionSyntax(kind: .field(syntax, $0.name), location: syntax.location))
        }
    }

    /// If `function` is a JSON function, converts a row to a JSON object with its fields' names. All other values stay
    /// as they are.
    func asJSON(_ bound: Bound, for function: String) throws(Failure) -> Bound {
        guard function.contains("json"), let fields: [RecordField] = bound.ownType?.recordFields else { return bound }
        guard bound.type == .text else {
            throw .unsupported(
                "an array of rows in \(function)", at: bound.location, hint: "Collect the rows with json_agg.")
        }
        var members: [Bound] = []
        for (index, field) in fields.enumerated() {
            let value: Bound = try RecordValue(bound.expression, fields).field(index, at: bound.location)
            members += [.unknown(field.name, at: bound.location), try asJSON(value, for: function)]
        }
        let object: Expression = try apply(
            function.contains("jsonb") ? "jsonb_build_object" : "row_to_json", members, bound.location)
        return Bound(
            expression: try .formula("CASE WHEN a IS NOT NULL THEN b END", bound.expression, object),
            location: bound.location)
    }
}
