internal import Dataflow

// Query plans know only a few plain types (`DataType`): an `oid` is a bigint there, and a `varchar(20)` or an enum is a
// text. But clients expect the exact SQL type in the description of a result, and the binder needs it to choose
// operators. So after an expression has been compiled, the code in this file walks its syntax again and works out the
// exact type, which is called its *label*. For example, `min(x)` has the label of `x`.

/// What clients are told about the type of a value besides its ``DataType``: that a bigint is an `oid`, or that a text
/// is a `varchar(20)`. Plans know nothing of it.
struct TypeLabel: Hashable {
    /// The type that clients are told. For an array that is not a vector, it is the type of the elements.
    var alias: PostgresType?
    var modifier: TypeModifier?
    var origin: ColumnSchema.Origin?
    /// Whether the value is a row of `_pg_expandarray`, held as an array of the element and its number.
    var isNumbered: Bool = false

    var ownType: TypeModifier? {
        modifier?.isVector == true ? .vector(nil) : modifier?.isOwnType == true ? modifier : nil
    }

    /// Whether the value is printed differently from other values of its ``DataType``, as a `regclass` is.
    var printsOtherwise: Bool { alias.map { $0.isReference || $0.isVector || $0.name == "tid" } ?? false }

    /// See ``UpstreamType/ofComputedValue``.
    fileprivate var ofComputedValue: TypeLabel {
        modifier?.upstreamType.map { TypeLabel(modifier: .upstream($0.ofComputedValue)) } ?? self
    }

    /// The label of an array of such values.
    var ofArray: TypeLabel { modifier?.isVector == true ? TypeLabel(modifier: .vectorText) : self }

    /// This label, or an empty one for a vector, because array functions turn a vector into a plain array.
    fileprivate var unlessVector: TypeLabel { modifier?.isVector == true ? TypeLabel() : self }

    /// The label of an array's elements.
    fileprivate var ofElements: TypeLabel {
        guard let alias, alias.isVector else { return TypeLabel(alias: alias, modifier: ownType) }
        return TypeLabel(alias: alias.name == "oidvector" ? PostgresType[named: "oid"] : nil)
    }

    /// Returns this label if a value of `type` can have it, and otherwise an empty label.
    func fitted(to type: DataType) -> TypeLabel {
        if modifier == .vectorText, type.element != .text { return TypeLabel(modifier: .vector(nil)).fitted(to: type) }
        if modifier?.isVector == true { return type == VectorFunctions.type ? self : TypeLabel() }
        if ownType != nil, type != .text, type.element != .text || ownType == .searchVector || ownType == .searchQuery {
            return TypeLabel()
        }
        guard let alias, alias.type != type, alias.type != type.element else { return self }
        return TypeLabel()
    }

    /// The label of a column that combines the columns of two queries, as in UNION. A quoted literal or NULL does not
    /// affect the label.
    static func common(_ first: BoundQuery.Column, _ second: BoundQuery.Column) -> TypeLabel {
        let own: TypeLabel = TypeLabel(alias: first.label.alias, modifier: first.label.modifier)
        if own == TypeLabel(alias: second.label.alias, modifier: second.label.modifier) { return own.ofComputedValue }
        if let rows: TypeModifier = .common(of: [own.ownType, second.label.ownType]) {
            return TypeLabel(modifier: rows)
        }
        if first.isOpen || second.isOpen {
            return TypeLabel(
                alias: first.label.alias ?? second.label.alias, modifier: first.label.ownType ?? second.label.ownType)
        }
        // Mixed with another text type, a label is lost. An OID mixed with whole numbers stays an OID.
        return first.label.alias?.type == .bigint ? own : TypeLabel()
    }
}

extension TypeLabel {
    init(_ column: ColumnSchema) {
        self.init(alias: column.alias.flatMap { PostgresType[oid: $0] }, modifier: column.modifier)
    }
}

/// Finds labels from the text of an expression, after that was bound.
extension ExpressionBinder {
    /// Functions whose value is one of their first argument's values, or is made of these.
    private static let passing: Set<String> = [
        "min", "max", "unnest", "array_agg", "first_value", "last_value", "nth_value", "lag", "lead", "array_remove",
        "array_append", "array_cat", "array_replace", "array_fill", "trim_array", "array_shuffle", "array_sample",
        "array_reverse", "enum_first", "enum_last",
    ]

    func label(of syntax: ExpressionSyntax) -> TypeLabel {
        if case .column(nil, let name) = syntax.kind, let row: TypeModifier = rowTypes[syntax.location],
            table(name) != nil
        {
            return TypeLabel(modifier: row)
        }
        if case .column(let qualifier, let name) = syntax.kind { return label(ofColumn: name, in: qualifier) }
        var label: TypeLabel = label(ofComputed: syntax)
        label.origin = nil
        switch syntax.kind {
        case .cast, .input: return label
        default: return label.ofComputedValue
        }
    }

    private func label(ofComputed syntax: ExpressionSyntax) -> TypeLabel {
        switch syntax.kind {
        case .cast(_, let type): return label(of: type)
        case .row, .star: return TypeLabel(modifier: rowTypes[syntax.location])
        case .unary, .binary: return TypeLabel(modifier: operatorTypes[syntax.location])
        case .ofOneRow(let value, _): return TypeLabel(modifier: label(of: value).ownType)
        case .input(let index): return scope.columns[index].label
        case .collated(let operand), .nullIf(let operand, _): return label(of: operand)
        case .element(let base, _): return label(of: base).ofElements.unlessVector
        case .array(let operands): return label(ofAll: operands).ofArray
        case .subquery, .subqueryColumn, .arrayOf: return subqueryLabels[syntax.location] ?? TypeLabel()
        case .coalesce(let operands), .extreme(_, let operands): return label(ofAll: operands)
        case .branches(_, let branches, let otherwise):
            return label(ofAll: branches.map(\.value) + [otherwise].compactMap { $0 })
        case .field(let base, let name):
            if let field: RecordField = label(of: base).ownType?.recordFields?.first(where: { $0.name == name }) {
                return TypeLabel(modifier: field.ownType)
            }
            switch base.kind {
            case .column(nil, let table), .star(let table?): return label(ofColumn: name, in: table)
            default: return RecordCalls.field(name, of: base).map(label(of:)) ?? TypeLabel()
            }
        case .call(let call):
            guard call.name.hasPrefix("array_"), let own: TypeModifier = operatorTypes[syntax.location] else {
                return label(of: call)
            }
            return TypeLabel(modifier: own)
        default: return TypeLabel()
        }
    }

    func label(of call: CallSyntax) -> TypeLabel {
        if call.name == RecordCalls.expandArray { return TypeLabel(isNumbered: true) }
        if let function: SystemSignature = queries?.catalog.system.functions[call.name] {
            return TypeLabel(function.result)
        }
        if let own: TypeModifier = searchTypes[call.name] { return TypeLabel(modifier: own) }
        if call.name == "array_prepend", call.arguments.last.map(label(of:))?.ownType == .vectorText {
            return TypeLabel(modifier: .vectorText)
        }
        if ["mode", "percentile_disc", "enum_range", "array_prepend"].contains(call.name) {
            let values: [ExpressionSyntax] = call.isWithinGroup ? call.orderBy.map(\.expression) : call.arguments
            return TypeLabel(modifier: label(ofAll: values).ownType)
        }
        guard Self.passing.contains(call.name) || Self.pickers[call.name] != nil,
            let first: ExpressionSyntax = call.arguments.first
        else {
            return TypeLabel()
        }
        let own: TypeLabel = label(of: first).ofElements
        if ["array_agg", "array_fill"].contains(call.name) { return own.ofArray }
        return call.name.contains("array") ? own.unlessVector : own
    }

    func label(ofColumn name: String, in qualifier: String?) -> TypeLabel {
        let found: Scope.Column? = columns(named: name).map { scope.columns[$0] }.first { column in
            qualifier.map(column.belongs) ?? !column.isMerged
        }
        if found == nil, qualifier == nil, let only: Int = scope.whole(name) { return scope.columns[only].label }
        return found?.label ?? SystemColumns.label(of: name, scope, qualifier) ?? outer?.label(
            ofColumn: name, in: qualifier) ?? TypeLabel()
    }

    func label(ofAll operands: [ExpressionSyntax]) -> TypeLabel {
        var (aliases, types): (Set<PostgresType?>, [TypeModifier?]) = ([], [])
        for operand in operands {
            switch operand.kind {
            case .null, .string, .integer: continue
            case .parameter: aliases.insert(nil)
            default:
                let own: TypeLabel = label(of: operand)
                aliases.insert(own.alias)
                types.append(own.ownType)
            }
        }
        return TypeLabel(
            alias: aliases.count == 1 ? aliases.first ?? nil : nil,
            modifier: TypeModifier.common(of: types))
    }

    private func label(of type: TypeSyntax) -> TypeLabel {
        if let alias: PostgresType = PostgresType.ofCatalogue(type.name) { return TypeLabel(alias: alias) }
        let alias: PostgresType? = type.name == "varchar" ? PostgresType[named: "varchar"] : nil
        do throws(Failure) {
            return TypeLabel(alias: alias, modifier: try resolve(type).modifier)
        } catch {
            return TypeLabel()
        }
    }
}

extension PostgresType {
    /// A type that only the catalogue's columns and casts have.
    static func ofCatalogue(_ name: String) -> PostgresType? {
        guard let found: PostgresType = PostgresType[named: name] else { return nil }
        return found.isReference || found.isVector || ["oid", "name", "char", "tid", "xid"].contains(name) ? found : nil
    }
}
