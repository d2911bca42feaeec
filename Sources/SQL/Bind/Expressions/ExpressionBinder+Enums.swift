internal import Dataflow

// Query plans hold an enum value as the text of its label, but enums must sort in the order of their declaration:
// `'low' < 'high'`. So wherever order counts (comparisons, ORDER BY, `min` and `max`), the binder replaces the value by
// its *rank*, a stand-in that sorts correctly. This file builds those ranks and converts them back. It does the same
// for the other *own types*, which are SQL types that plans hold as a plainer type, such as network addresses and rows.
// It also looks up enum types by name, and binds `enum_range` and its relatives.

extension EnumType {
    private var list: Expression { .literal(.array(labels.map(Datum.text), .text), type: .array(of: .text)) }

    private func call(_ function: String, _ value: Expression, _ result: DataType) -> Expression {
        ConstantFolding.fold(
            .call(
                "\(function)(\(value.type.name),text[],text)", [value, list, .literal(.text(name), type: .text)],
                type: value.type.element == nil ? result : .array(of: result)))
    }

    func checking(_ value: Expression) -> Expression { call(EnumFunctions.cast, value, .text) }

    func rank(of value: Expression) -> Expression { call(EnumFunctions.rank, value, .integer) }

    func label(of rank: Expression) -> Expression { .call("[](text[],integer)", [list, rank], type: .text) }

    /// `enum_range`, `enum_first` and `enum_last`. nil for other calls.
    func function(_ name: String, _ operands: [Bound]) throws(Failure) -> Expression? {
        switch (name, operands.count) {
        case ("enum_range", 1): return list
        case ("enum_first", 1): return .literal(labels.first.map(Datum.text) ?? .null, type: .text)
        case ("enum_last", 1): return .literal(labels.last.map(Datum.text) ?? .null, type: .text)
        case ("enum_range", 2) where operands.allSatisfy({ $0.expression.type == .text }):
            return try .formula(
                "a[coalesce(b, 1):coalesce(c, \(labels.count))]", list, rank(of: operands[0].expression),
                rank(of: operands[1].expression))
        default: return nil
        }
    }
}

extension TypeModifier {
    /// The type that values of these own types have together.
    static func common(of types: [TypeModifier?]) -> TypeModifier? {
        if let upstream = UpstreamType.common(of: types) { return .upstream(upstream) }
        let kinds = Set(types)
        return kinds.count == 1 ? types[0] : kinds == [.inet, .cidr] ? .inet : common(ofRows: types)
    }

    /// Returns an expression that sorts as this type does. Returns nil if the value's text already sorts correctly.
    func rank(of value: Expression) throws(Failure) -> Expression? {
        if let upstreamType { return try upstreamType.rank(of: value) }
        if self == .vectorText { return value.type == .text ? try .formula("a::real[]", value) : nil }
        if isAddress { return .network("rank", [value], type: value.type) }
        return try recordFields.map { fields throws(Failure) in try RecordValue(value, fields).rank }
            ?? enumType?.rank(of: value)
    }

    /// Returns the enum label that has this rank. It does not work for row values.
    func value(ofRank rank: Expression) -> Expression {
        (enumType ?? upstreamType?.order)?.label(of: rank)
            ?? .call(
                "split_part(text,text,integer)",
                [rank, .literal(.text(" "), type: .text), .literal(.integer(2), type: .integer)], type: .text)
    }
}

extension Bound {
    var enumType: EnumType? { ownType?.enumType }

    /// The expression by which the value is sorted.
    var sortKey: Expression { get throws(Failure) { try ownType?.rank(of: expression) ?? expression } }

    /// Returns the value as an operand of `min`, `max`, `GREATEST` and `LEAST`. There, MySQL compares an enum by its
    /// texts.
    func forExtremes() throws(Failure) -> Bound {
        try UpstreamType.checkCollation(of: [self], forEquality: false, at: location)
        return upstreamType?.kind == .mysqlEnum ? Bound(expression: expression, location: location) : self
    }

    /// The type to which the rank that `min`, `max` and the like choose must be converted back. nil if the value is
    /// compared as it is.
    func rankedType(in construct: String) throws(Failure) -> TypeModifier? {
        guard let ownType, try sortKey != expression else { return nil }
        guard expression.type != .text || ownType.recordFields != nil else { return ownType }
        let what: String = enumType == nil && upstreamType == nil ? "type \(typeName)" : "arrays of an enum"
        throw .unsupported("\(construct) of \(what)", at: location, hint: "Use ORDER BY with LIMIT 1.")
    }
}

extension ExpressionBinder {
    /// A built-in type, or else an enum. Where no catalog is at hand, only the enums of the columns are known.
    func resolve(_ syntax: TypeSyntax) throws(Failure) -> SQLType {
        try TypeNames.resolve(syntax) { [self] name in
            queries?.enumType(named: name)
                ?? ([assignedType] + scope.columns.map(\.label.modifier)).compactMap { $0?.enumType }.first {
                    $0.name == name.name
                }
        }
    }

    /// Prepares the operands of a comparison of enums, addresses or rows, with ranks where their texts do not suffice.
    /// Other operands stay as they are.
    func compared(_ operands: [Bound], by symbol: String, at location: Int) throws(Failure) -> [Bound] {
        if let upstream: [Bound] = try UpstreamType.compared(operands, by: symbol) { return upstream }
        guard let own: Bound = operands.first(where: { $0.ownType != nil }),
            ["=", "<>", "<", "<=", ">", ">="].contains(symbol),
            operands.allSatisfy({ Coercion.isPossible(from: $0.type, to: own.expression.type) })
        else { return operands }
        let isAddress: Bool = own.ownType?.isAddress == true
        guard
            operands.allSatisfy({
                $0.ownType == nil
                    || $0.enumType?.oid == own.enumType?.oid && $0.ownType?.isAddress == isAddress
                        && $0.ownType?.recordFields?.count == own.ownType?.recordFields?.count
            })
        else {
            throw Failure(
                .undefinedFunction,
                "operator does not exist: \(operands.map(\.typeName).joined(separator: " \(symbol) "))", at: location,
                hint: "Cast both to text.")
        }
        // An address has a different text as a `cidr` than as an `inet`, so mixed operands all become `inet`.
        let common: TypeModifier? = isAddress && operands.contains { $0.ownType != .cidr } ? .inet : own.ownType
        let isTextEnough: Bool = operands.allSatisfy { $0.ownType?.isRowWithSeveralEncodings != true }
        return try operands.map { (operand) throws(Failure) in
            guard var value: Expression = try Coercion.coerce(operand, to: own.expression.type, modifier: common) else {
                return operand
            }
            if isAddress, operand.ownType != common { value = Coercion.applying(common, to: value, isExplicit: false) }
            let rank: Expression? =
                (symbol == "=" || symbol == "<>") && isTextEnough ? nil : try common?.rank(of: value)
            return Bound(expression: rank ?? value, location: operand.location)
        }
    }
}

extension BoundQuery {
    /// Makes the query sort by rank in each key whose type needs that. It is for a query whose ORDER BY can name only
    /// its output columns.
    mutating func orderByRank() throws(Failure) {
        for (place, key) in orderBy.enumerated() {
            guard let rank: Expression = try columns[key.column].label.modifier?.rank(of: plan.columns[key.column])
            else { continue }
            orderBy[place].column = plan.types.count
            plan = .project(plan, plan.columns + [rank])
        }
    }
}
